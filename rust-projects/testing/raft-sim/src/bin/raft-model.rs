//! Runs the model checker on all states of one scenario, or of each scenario:
//!
//! ```sh
//! cargo run --release -p raft-sim -F model --bin raft-model -- [SCENARIO [SECONDS]]
//! ```
//!
//! With `SCENARIO nearest TRANSITIONS`, it searches for the shortest counterexample: a sequence of
//! steps that violates an invariant.

use std::num::NonZeroUsize;
use std::process::ExitCode;
use std::time::Duration;

use raft_sim::model::scenarios::{self, Scenario};
use raft_sim::model::{CheckReport, Event, check, check_nearest};

const USAGE: &str = "usage: raft-model [SCENARIO [SECONDS | nearest TRANSITIONS]]\nscenarios:";
const DEFAULT_TIME: Duration = Duration::from_mins(10);

/// The limit of a check: a duration, or a number of transitions.
enum Extent {
    Time(Duration),
    Nearest(usize),
}

impl Extent {
    fn parse(arguments: &[String]) -> Option<Self> {
        match arguments {
            [] | [_] => Some(Self::Time(DEFAULT_TIME)),
            [_, seconds] => Some(Self::Time(Duration::from_secs(seconds.parse().ok()?))),
            [_, word, transitions] if word == "nearest" => {
                Some(Self::Nearest(transitions.parse().ok()?))
            }
            _ => None,
        }
    }
}

fn main() -> ExitCode {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    let chosen: Option<Vec<&Scenario>> = match arguments.first() {
        None => Some(scenarios::ALL.iter().collect()),
        Some(name) => scenarios::find(name).map(|scenario| vec![scenario]),
    };
    let (Some(chosen), Some(extent)) = (chosen, Extent::parse(&arguments)) else {
        eprintln!("{USAGE}");
        for scenario in scenarios::ALL {
            eprintln!("  {:<14}{}", scenario.name, scenario.about);
        }
        return ExitCode::from(2);
    };

    let threads = std::thread::available_parallelism().map_or(1, NonZeroUsize::get);
    let mut failed = false;
    for scenario in chosen {
        println!("{}: {}", scenario.name, scenario.about);
        let model = (scenario.model)();
        let report = match extent {
            Extent::Time(limit) => check(model, threads, limit),
            Extent::Nearest(transitions) => check_nearest(model, transitions),
        };
        print_report(&report);

        for event in scenario.meets {
            if report.count(*event) == 0 {
                println!("  never happened: {event:?}");
                // Missing events are an error only if all states were checked.
                failed |= report.complete;
            }
        }
        failed |= report.violation.is_some();
    }
    ExitCode::from(u8::from(failed))
}

fn print_report(report: &CheckReport) {
    println!(
        "  {} states, {} transitions, depth {}, {:.1} s{}",
        report.states,
        report.transitions,
        report.depth,
        report.time.as_secs_f64(),
        if report.complete { ", complete" } else { "" },
    );

    let counts: Vec<_> = Event::ALL
        .iter()
        .filter(|event| report.count(**event) > 0)
        .map(|event| format!("{event:?} {}", report.count(*event)))
        .collect();
    println!("  events: {}", counts.join(", "));

    if let Some(violation) = &report.violation {
        println!("  VIOLATED: {}", violation.rule);
        for (state, action) in &violation.path {
            print!("{state}");
            if let Some(action) = action {
                println!("then {action:?}");
            }
        }
    }
}
