//! Finds a smaller run with the same failure: first with fewer events, then with fewer kinds of
//! faults.

use crate::faults::Fault;
use crate::run::{Options, RunReport, run};

/// Returns the smallest run found that violates the same invariant, and its outcome with the trace.
/// Returns `None` if the run with `options` does not fail.
#[must_use]
pub fn shrink(options: &Options) -> Option<(Options, RunReport)> {
    let mut best = options.clone();
    let invariant = run(&best).violation?.invariant;
    let fails = |options: &Options| {
        let outcome = run(options);
        let same = outcome.violation.as_ref()?.invariant == invariant;
        same.then_some(outcome.events)
    };

    let mut events = fails(&best)?;
    loop {
        let before = best.clone();
        // The run may need fewer events, because the events after the failure do not matter.
        for candidate in [events, best.events * 3 / 4, best.events / 2] {
            let fewer = Options {
                events: candidate,
                ..best.clone()
            };
            if candidate < best.events
                && let Some(seen) = fails(&fewer)
            {
                best = fewer;
                events = seen;
            }
        }

        for &fault in Fault::ALL {
            let mut fewer = best.clone();
            if fewer.without.insert(fault)
                && let Some(seen) = fails(&fewer)
            {
                best = fewer;
                events = seen;
            }
        }

        if best == before {
            break;
        }
    }

    best.record = true;
    let outcome = run(&best);
    Some((best, outcome))
}
