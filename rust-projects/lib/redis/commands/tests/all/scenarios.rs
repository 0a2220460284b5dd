//! Runs every scenario in `tests/scenarios` and compares the replies.
//!
//! `BLESS=1 cargo test -p commands --test all scenarios` writes the expected replies anew; review
//! the difference.

use crate::support;

#[test]
fn every_command_scenario_gets_its_expected_replies() {
    test_support::check_scenarios(env!("CARGO_MANIFEST_DIR"), support::script::play);
}

#[test]
fn every_command_occurs_in_a_test_scenario() {
    let all: String = test_support::scenarios(env!("CARGO_MANIFEST_DIR"))
        .iter()
        .map(|(_, text)| text.to_ascii_uppercase())
        .collect();
    let table = support::script::play("> COMMAND LIST\n");
    let names: Vec<&str> = table
        .lines()
        .filter_map(|line| line.trim().strip_prefix('"'))
        .collect();
    assert!(names.len() > 50);
    for name in names {
        let name = name.trim_end_matches('"').to_ascii_uppercase();
        let occurs = all.lines().any(|line| {
            let request = line.split_once("> ").map_or("", |(_, request)| request);
            request.split(' ').next() == Some(&name)
        });
        assert!(occurs, "no scenario sends {name}");
    }
}
