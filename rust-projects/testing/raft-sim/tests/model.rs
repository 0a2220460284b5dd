//! Runs the model checker for a few seconds on each scenario. The program `raft-model` checks
//! all states.

use raft_sim::model::scenarios::{ALL, find};
use raft_sim::model::{Event, check_nearest};

/// Maximum number of transitions for each scenario. They need far less than 1 GB of memory.
const TRANSITIONS: usize = 60_000;

fn assert_rules_hold(name: &str, meets: &[Event]) {
    let scenario = find(name).expect("there is a scenario with this name");
    let report = check_nearest((scenario.model)(), TRANSITIONS);
    let states = report.states;
    let depth = report.depth;
    println!("{name}: {states} states, up to {depth} steps from the beginning");
    if let Some(violation) = report.violation {
        for (state, action) in &violation.path {
            println!("{state}then {action:?}");
        }
        panic!(
            "{name}: violated rule: {} ({states} states, {depth} steps)",
            violation.rule
        );
    }
    for event in meets {
        assert!(report.count(*event) > 0, "{name}: {event:?} never happened");
    }
}

macro_rules! scenarios {
    ($(fn $test:ident() = $name:literal meets $meets:expr;)*) => {
        $(#[test]
        fn $test() {
            assert_rules_hold($name, &$meets);
        })*

        #[test]
        fn every_scenario_has_a_test() {
            let tested = [$($name),*];
            for scenario in ALL {
                assert!(tested.contains(&scenario.name), "{} has no test", scenario.name);
            }
        }
    };
}

scenarios! {
    fn raft_rules_hold_with_one_message_and_one_crash() = "small" meets [Event::ElectedInTerm1, Event::ElectedInTerm2, Event::WriteLost, Event::Lost];
    fn raft_rules_hold_with_two_messages_and_one_crash() = "two" meets [Event::ElectedInTerm1, Event::WriteLost, Event::CleanCrash];
    fn raft_rules_hold_with_a_duplicated_message_and_a_crash() = "full" meets [Event::ElectedInTerm1, Event::WriteLost, Event::CleanCrash, Event::Duplicated];
    fn raft_rules_hold_with_lost_and_duplicated_pre_votes() = "pre-vote" meets [Event::ElectedInTerm1, Event::Lost, Event::Duplicated];
    fn raft_rules_hold_if_a_server_learns_late_of_a_durable_write() = "late" meets [Event::ElectedInTerm1, Event::WriteLost];
    fn raft_rules_hold_if_a_server_lacks_a_committed_entry() = "lagging" meets [Event::ElectedInTerm2, Event::CommandCommitted, Event::WriteLost];
    fn raft_rules_hold_in_figure_8_of_the_raft_paper() = "figure-8" meets [Event::ElectedLater, Event::OlderTermCommitted, Event::Truncated];
    fn raft_rules_hold_during_a_membership_change() = "joint" meets [Event::WriteLost, Event::CleanCrash];
    fn raft_rules_hold_if_the_leader_removes_itself() = "self-removal" meets [Event::ChangeCommitted, Event::SteppedDown, Event::CleanCrash];
    fn raft_rules_hold_if_a_snapshot_conflicts_with_the_log() = "snapshot" meets [Event::Installed, Event::WriteLost];
    fn raft_rules_hold_if_an_old_snapshot_arrives_again() = "old-snapshot" meets [Event::CleanCrash];
    fn raft_rules_hold_for_reads_during_a_leader_change() = "read" meets [Event::ReadAnswered, Event::ReadFailed];
    fn raft_rules_hold_if_a_leader_resigns() = "resign" meets [Event::Forgotten, Event::Restored, Event::ElectedInTerm2, Event::JointCommitted];
    fn raft_rules_hold_if_a_leader_resigns_before_its_first_commit() = "resign-early" meets [Event::Forgotten, Event::Restored, Event::ElectedLater];
}
