//! Runs the model checker and summarises the result.

use std::time::{Duration, Instant};

use stateright::report::{ReportData, ReportDiscovery, Reporter};
use stateright::{Checker, HasDiscoveries, Model};

use crate::model::rules::Event;
use crate::model::state::State;
use crate::model::transitions::{Action, RaftModel};

/// The result of a run of the model checker.
pub struct CheckReport {
    /// Number of different states that were visited.
    pub states: usize,
    /// Number of transitions between states, including those to states that were visited before.
    pub transitions: usize,
    /// Maximum number of steps from the initial state to a newly found state.
    pub depth: usize,
    /// Duration of the check.
    pub time: Duration,
    /// True if all reachable states were checked. False if the check reached its limit.
    pub complete: bool,
    /// The first violation found.
    pub violation: Option<Violation>,
    counts: Vec<u64>,
}

impl CheckReport {
    /// Returns how often an event happened during the check.
    #[must_use]
    pub fn count(&self, event: Event) -> u64 {
        self.counts[event as usize]
    }
}

/// A violated rule, and the steps from the initial state to the violation.
pub struct Violation {
    /// The violated rule.
    pub rule: &'static str,
    /// Each state on the way to the violation, and the action that leaves it. The last state
    /// violates the rule.
    pub path: Vec<(State, Option<Action>)>,
}

/// Checks the states of `model` in depth-first order, with this number of threads, for at most the
/// time `limit`.
///
/// # Panics
/// If the code under test panics.
#[must_use]
pub fn check(model: RaftModel, threads: usize, limit: Duration) -> CheckReport {
    let begin = Instant::now();
    let checker = model
        .checker()
        // The checker ignores the time limit if it has only one thread.
        .threads(threads.max(2))
        .timeout(limit)
        .finish_when(HasDiscoveries::AnyFailures)
        .spawn_dfs()
        .join_and_report(&mut Progress::default());
    let time = begin.elapsed();
    sum_up(&checker, time, time < limit)
}

/// Checks the states of `model` in breadth-first order, on one thread. Stops after `transitions`
/// transitions. If there is a violation, finds a shortest path to it. Needs about 2 GB of memory
/// per million transitions.
///
/// # Panics
/// If the code under test panics.
#[must_use]
pub fn check_nearest(model: RaftModel, transitions: usize) -> CheckReport {
    let begin = Instant::now();
    let checker = model
        .checker()
        .target_state_count(transitions)
        .finish_when(HasDiscoveries::AnyFailures)
        .spawn_bfs()
        .join_and_report(&mut Progress::default());
    let complete = checker.state_count() < transitions;
    sum_up(&checker, begin.elapsed(), complete)
}

fn sum_up(checker: &impl Checker<RaftModel>, time: Duration, complete: bool) -> CheckReport {
    let violation = checker.discoveries().into_iter().next();
    CheckReport {
        states: checker.unique_state_count(),
        transitions: checker.state_count(),
        depth: checker.max_depth(),
        time,
        complete: violation.is_none() && complete,
        violation: violation.map(|(rule, path)| Violation {
            rule,
            path: path.into_vec(),
        }),
        counts: Event::ALL
            .iter()
            .map(|event| checker.model().seen.count(*event))
            .collect(),
    }
}

/// Prints the progress of the check every ten seconds.
#[derive(Default)]
struct Progress {
    reported: u64,
}

impl Reporter<RaftModel> for Progress {
    fn report_checking(&mut self, data: ReportData) {
        let tens = data.duration.as_secs() / 10;
        if tens > self.reported {
            self.reported = tens;
            eprintln!(
                "  {:>4} s: {} states, {} transitions, depth {}",
                data.duration.as_secs(),
                data.unique_states,
                data.total_states,
                data.max_depth
            );
        }
    }

    fn report_discoveries(
        &mut self,
        _: &RaftModel,
        _: std::collections::BTreeMap<&'static str, ReportDiscovery<RaftModel>>,
    ) {
    }

    fn delay(&self) -> Duration {
        Duration::from_millis(50)
    }
}
