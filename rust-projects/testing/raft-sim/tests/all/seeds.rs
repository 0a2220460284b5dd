//! Runs the full simulation with a few seeds. `cargo run --release --bin raft-sim --` runs any
//! number of seeds, and writes a trace of a failing run.

use std::thread;

use raft_sim::{Options, run};

/// Number of events in each run after which its faults stop.
const EVENTS: u64 = 10_000;

/// Runs the simulation with this seed. If it fails, returns the violation and the command that
/// reproduces it.
fn violation(seed: u64, rollbacks: bool) -> Option<String> {
    let options = Options {
        rollbacks,
        ..Options::new(seed, EVENTS)
    };
    let violation = run(&options).violation?;
    Some(format!("{violation}: {options}"))
}

#[test]
fn every_invariant_holds_for_all_seeds() {
    check_seeds(false);
}

#[test]
fn rollbacks_cause_no_wrong_reply_and_no_divergence() {
    check_seeds(true);
}

/// The environment variable `KEYPROOF_SIM_SEEDS` sets the number of seeds. The default is 8, or
/// 200 with `KEYPROOF_FULL_TESTS=1`.
fn check_seeds(rollbacks: bool) {
    let seeds = match std::env::var("KEYPROOF_SIM_SEEDS") {
        Ok(text) => text.parse().expect("KEYPROOF_SIM_SEEDS is a number"),
        Err(_) => test_support::size(8, 200),
    };
    assert!(seeds > 0, "KEYPROOF_SIM_SEEDS is 0: no seed would run");

    // Run one seed per core at a time, and report the lowest seed that fails.
    let cores = thread::available_parallelism().map_or(1, |cores| cores.get() as u64);
    for first in (0..seeds).step_by(usize::try_from(cores).unwrap()) {
        let failed = thread::scope(|scope| {
            let runs = (first..seeds.min(first + cores))
                .map(|seed| scope.spawn(move || violation(seed, rollbacks)))
                .collect::<Vec<_>>();
            let mut ended = (first..)
                .zip(runs)
                .map(|(seed, run)| (seed, run.join().unwrap()));
            ended.find_map(|(seed, violation)| Some((seed, violation?)))
        });
        if let Some((seed, violation)) = failed {
            panic!("after {} seeds: {violation}", seed + 1);
        }
    }
}

#[test]
fn same_seed_gives_the_same_run() {
    let hash = |seed| run(&Options::new(seed, 3000)).hash;
    let first: Vec<_> = (100..104).map(hash).collect();
    let again: Vec<_> = (100..104).map(hash).collect();
    assert_eq!(first, again);
    let different: std::collections::BTreeSet<_> = first.iter().collect();
    assert_eq!(different.len(), first.len());
}
