//! Lab 2B of the course: log replication. Run it with `cargo test -p raft-sim lab_2b`.

use std::time::Duration;

use raft_sim::Stepped;
use raft_sim::lab::{Lab, Proposed, expect, fail, on_seeds};

const SOON: Duration = Duration::from_secs(2);

/// Checks that each of these commands is applied within two seconds.
fn all_applied(lab: &mut Lab, proposed: &[Proposed]) -> Stepped {
    for proposed in proposed {
        let applied = lab.was_applied(*proposed, SOON)?;
        expect(applied, || {
            format!("the command {proposed:?} was not applied in time")
        })?;
    }
    Ok(())
}

#[test]
fn commands_are_committed_in_order() {
    on_seeds(|seed| {
        let mut lab = Lab::new(3, seed)?;
        let mut last = 0;
        for _ in 0..10 {
            let index = lab.agree(3)?;
            expect(index > last, || {
                format!("entry {index} was committed after entry {last}")
            })?;
            last = index;
        }
        lab.end().map(drop)
    });
}

#[test]
fn disconnected_follower_catches_up_after_reconnecting() {
    on_seeds(|seed| {
        let mut lab = Lab::new(3, seed)?;
        lab.agree(3)?;
        let leader = lab.leader()?;
        let follower = lab.other_than(&[leader]).unwrap_or(1);
        lab.disconnect(follower);
        for _ in 0..4 {
            lab.agree(2)?;
        }
        lab.pass(1000)?;
        lab.agree(2)?;
        lab.connect(follower);
        for _ in 0..3 {
            lab.agree(3)?;
        }
        lab.end().map(drop)
    });
}

#[test]
fn command_is_not_committed_without_a_majority() {
    on_seeds(|seed| {
        let mut lab = Lab::new(5, seed)?;
        lab.agree(5)?;
        let leader = lab.leader()?;
        let mut lost = vec![leader];
        while lost.len() < 4 {
            lost.extend(lab.other_than(&lost));
        }
        lost[1..].iter().for_each(|&id| lab.disconnect(id));
        let Some(proposed) = lab.propose(leader)? else {
            return fail("the leader did not accept a command");
        };
        lab.pass(2000)?;
        let applied = lab.applied(proposed.at.index);
        expect(applied == 0, || {
            format!("a server applied {proposed:?} without a majority")
        })?;
        lost[1..].iter().for_each(|&id| lab.connect(id));
        lab.agree(5)?;
        lab.end().map(drop)
    });
}

#[test]
fn commands_proposed_at_once_are_all_applied() {
    on_seeds(|seed| {
        let mut lab = Lab::new(3, seed)?;
        lab.agree(3)?;
        let leader = lab.leader()?;
        let proposed = lab.propose_many(leader, 5)?;
        expect(proposed.len() == 5, || {
            format!("the leader accepted only the commands {proposed:?}")
        })?;
        let places: Vec<_> = proposed.iter().map(|p| p.at.index).collect();
        let first = places[0];
        expect(places == (first..first + 5).collect::<Vec<_>>(), || {
            format!("the log indexes of the commands are not consecutive: {places:?}")
        })?;
        all_applied(&mut lab, &proposed)?;
        lab.end().map(drop)
    });
}

#[test]
fn entries_of_a_partitioned_leader_are_replaced() {
    on_seeds(|seed| {
        let mut lab = Lab::new(3, seed)?;
        lab.agree(3)?;
        let first = lab.leader()?;
        lab.disconnect(first);
        let lost = lab.propose_many(first, 3)?;
        expect(lost.len() == 3, || {
            "the disconnected leader must still accept commands".to_owned()
        })?;
        let agreed = lab.agree(2)?;
        expect(lost[0].at.index <= agreed, || {
            "the new leader must replace the lost entry".to_owned()
        })?;
        let second = lab.leader()?;
        lab.disconnect(second);
        lab.connect(first);
        lab.agree(2)?;
        lab.connect(second);
        lab.agree(3)?;
        lab.end().map(drop)
    });
}

#[test]
fn long_conflicting_logs_are_repaired_quickly() {
    on_seeds(|seed| {
        let mut lab = Lab::new(5, seed)?;
        lab.agree(5)?;
        let all: Vec<_> = lab.on();
        // A leader and one follower accept commands that they cannot commit, because the other
        // servers are disconnected.
        let first = lab.leader()?;
        let friend = lab.other_than(&[first]).unwrap_or(1);
        let others: Vec<_> = all
            .iter()
            .copied()
            .filter(|id| ![first, friend].contains(id))
            .collect();
        others.iter().for_each(|&id| lab.disconnect(id));
        lab.propose_many(first, 50)?;
        lab.pass(200)?;
        [first, friend]
            .into_iter()
            .for_each(|id| lab.disconnect(id));
        others.iter().for_each(|&id| lab.connect(id));
        // The other three servers commit 50 commands. Then one of them is disconnected, and the
        // other two accept commands that they cannot commit.
        let second = lab.leader()?;
        let agreed = lab.propose_many(second, 50)?;
        all_applied(&mut lab, &agreed)?;
        let left = lab.other_than(&[second]).unwrap_or(1);
        lab.disconnect(left);
        lab.propose_many(second, 50)?;
        lab.pass(200)?;
        // Connect only the first two servers, and the server that was disconnected last. Only this
        // third server has all committed commands, so it must become the leader.
        all.iter().for_each(|&id| lab.disconnect(id));
        [first, friend, left]
            .into_iter()
            .for_each(|id| lab.connect(id));
        let third = lab.leader()?;
        expect(third == left, || {
            format!("server {third} became the leader without all committed entries")
        })?;
        let before = lab.cluster.sent_by_all();
        let agreed = lab.propose_many(third, 50)?;
        all_applied(&mut lab, &agreed)?;
        // With one message for each entry, every follower would need a hundred messages.
        let sent = lab.cluster.sent_by_all() - before;
        expect(sent < 400, || {
            format!(
                "the servers sent {sent} messages to repair two logs and to commit fifty commands"
            )
        })?;
        all.iter().for_each(|&id| lab.connect(id));
        lab.agree(5)?;
        lab.end().map(drop)
    });
}

#[test]
fn commands_are_committed_with_few_messages() {
    on_seeds(|seed| {
        let mut lab = Lab::new(3, seed)?;
        let leader = lab.leader()?;
        let elected = lab.cluster.sent_by_all();
        expect(elected <= 60, || {
            format!("the servers sent {elected} messages to elect a leader")
        })?;
        lab.agree(3)?;
        let before = lab.cluster.sent_by_all();
        let proposed = lab.propose_many(leader, 10)?;
        all_applied(&mut lab, &proposed)?;
        let sent = lab.cluster.sent_by_all() - before;
        expect(sent <= 80, || {
            format!("the servers sent {sent} messages to commit ten commands")
        })?;
        lab.pass(1000)?;
        let pairs: Vec<_> = lab.on().into_iter().filter(|&id| id != leader).collect();
        let before: Vec<_> = pairs
            .iter()
            .map(|&id| lab.cluster.sent(leader, id))
            .collect();
        lab.pass(10_000)?;
        for (follower, before) in pairs.into_iter().zip(before) {
            let sent = lab.cluster.sent(leader, follower) - before;
            expect(sent <= 110, || {
                format!(
                    "the leader sent {sent} messages to server {follower} in ten seconds without commands"
                )
            })?;
        }
        lab.end().map(drop)
    });
}
