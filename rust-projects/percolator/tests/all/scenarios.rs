//! Runs every scenario in `tests/scenarios` and compares the output; `tests/all/support/script.rs`
//! lists the commands.
//!
//! `BLESS=1 cargo test -p percolator --test all scenarios` writes the expected output anew; review
//! the difference.

use crate::support;

#[test]
fn every_scenario_has_the_expected_output() {
    test_support::check_scenarios(env!("CARGO_MANIFEST_DIR"), support::script::play);
}
