//! Runs the commands of every scenario in `tests/scenarios`, and compares their output with the
//! file. `tests/all/support/script.rs` lists the commands.
//!
//! `BLESS=1 cargo test -p raft scenarios` writes the new output to the files. Review the changes.

use crate::support::script::{MISTAKE, play};

#[test]
fn every_scenario_has_the_expected_output() {
    test_support::check_scenarios(env!("CARGO_MANIFEST_DIR"), |scenario| {
        let played = play(scenario);
        assert!(
            !played.contains(MISTAKE),
            "a command with the output `???` is invalid:\n{played}"
        );
        played
    });
}
