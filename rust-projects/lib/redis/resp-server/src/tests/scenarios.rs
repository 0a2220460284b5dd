//! Runs every scenario in `tests/scenarios` of `commands` and `executor`, and compares the replies.
//!
//! `BLESS=1 cargo test -p resp-server scenarios` writes the expected replies anew; review
//! the difference.

use super::script::play;

const COMMANDS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../commands");
const EXECUTOR: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../executor");

#[test]
fn every_command_scenario_gets_its_expected_replies() {
    test_support::check_scenarios(COMMANDS, play);
}

#[test]
fn scripts_get_the_same_replies_as_in_redis() {
    test_support::check_scenarios(EXECUTOR, play);
}

#[test]
fn every_command_occurs_in_a_test_scenario() {
    let all: String = test_support::scenarios(COMMANDS)
        .iter()
        .map(|(_, text)| text.to_ascii_uppercase())
        .collect();
    let table = play("> COMMAND LIST\n");
    let names: Vec<&str> = table
        .lines()
        .filter_map(|line| line.trim().strip_prefix('"'))
        .filter(|name| !name.contains('|'))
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
