//! Lab 2A of the course: leader election. Run it with `cargo test -p raft-sim lab_2a`.

use raft_sim::lab::{Lab, expect, on_seeds};

#[test]
fn elected_leader_stays_the_same_while_no_server_fails() {
    on_seeds(|seed| {
        let mut lab = Lab::new(3, seed)?;
        let leader = lab.leader()?;
        // Wait until the other servers have learned of the term, too.
        lab.pass(100)?;
        let term = lab.term();
        expect(term >= 1, || {
            "the term must be at least 1 after an election".to_owned()
        })?;
        lab.pass(5000)?;
        expect((lab.leader()?, lab.term()) == (leader, term), || {
            format!(
                "server {leader} led term {term}, but the leader or the term changed without a failure"
            )
        })?;
        lab.end().map(drop)
    });
}

#[test]
fn disconnected_leader_is_replaced_and_returns_as_follower() {
    on_seeds(|seed| {
        let mut lab = Lab::new(3, seed)?;
        let first = lab.leader()?;
        lab.disconnect(first);
        let second = lab.leader()?;
        expect(second != first, || {
            "a disconnected server must not be the leader".to_owned()
        })?;
        let term = lab.term();
        lab.connect(first);
        lab.pass(2000)?;
        expect((lab.leader()?, lab.term()) == (second, term), || {
            format!(
                "server {second} led term {term}, but the leader or the term changed when server {first} was connected again"
            )
        })?;
        lab.end().map(drop)
    });
}

#[test]
fn leader_exists_only_with_a_majority() {
    on_seeds(|seed| {
        let mut lab = Lab::new(3, seed)?;
        let leader = lab.leader()?;
        lab.disconnect(leader);
        let other = lab.leader()?;
        lab.disconnect(other);
        lab.expect_no_leader()?;
        lab.connect(other);
        lab.leader()?;
        lab.connect(leader);
        lab.leader()?;
        lab.end().map(drop)
    });
}

#[test]
fn seven_servers_elect_a_leader_while_three_are_disconnected() {
    on_seeds(|seed| {
        let mut lab = Lab::new(7, seed)?;
        lab.leader()?;
        for _ in 0..10 {
            let mut lost = Vec::new();
            while lost.len() < 3 {
                lost.extend(lab.other_than(&lost));
                lost.iter().for_each(|&id| lab.disconnect(id));
            }
            let leader = lab.leader()?;
            expect(!lost.contains(&leader), || {
                format!("server {leader} is disconnected, but became the leader")
            })?;
            lost.iter().for_each(|&id| lab.connect(id));
        }
        lab.leader()?;
        lab.end().map(drop)
    });
}
