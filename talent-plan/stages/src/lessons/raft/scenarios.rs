//! The stages that run a cluster. While faults last, they check only safety. They ask for progress
//! only on a network that works.

use super::answer::{Role, log_size};
use super::cluster::Cluster;
use super::rules;
use super::{LARGEST_LOG, Lab};
use crate::{Rule, StageResult, Trial};

/// The sizes of a cluster, and the events that happen to it in a run.
pub(super) struct Scenario {
    lab: Lab,
    /// The number of servers for each seed from 1 on. Further seeds repeat the list.
    sizes: &'static [u64],
    play: fn(&mut Cluster<'_>) -> StageResult<()>,
}

/// The time in which a connected majority must elect a leader.
const ELECTION_LIMIT_MS: u64 = 5000;
/// The time in which a connected majority must apply a command, unless the command is lost.
const AGREEMENT_LIMIT_MS: u64 = 3000;

impl Scenario {
    const fn new(
        lab: Lab,
        sizes: &'static [u64],
        play: fn(&mut Cluster<'_>) -> StageResult<()>,
    ) -> Self {
        Self { lab, sizes, play }
    }

    /// Returns the cluster after one run, and the result of the run.
    pub(super) fn run<'a>(&self, trial: &'a Trial, seed: u64) -> (Cluster<'a>, StageResult<()>) {
        let servers = self.sizes[seed.saturating_sub(1) as usize % self.sizes.len()];
        let mut cluster = Cluster::new(trial, self.lab, servers, seed);
        if self.lab >= Lab::Store {
            cluster.start_clients();
        }
        let outcome = cluster.start_all().and_then(|()| (self.play)(&mut cluster));
        (cluster, outcome)
    }

    pub(super) fn judge(&self, trial: &Trial) -> StageResult {
        for seed in trial.seeds(self.sizes.len() as u64) {
            let (_, result) = self.run(trial, seed);
            result?;
        }
        Ok(None)
    }
}

/// Runs until all servers of `group` follow one of them in the same term. Returns this leader.
fn expect_leader(cluster: &mut Cluster<'_>, group: &[u64]) -> StageResult<u64> {
    let accepted = |cluster: &Cluster<'_>| {
        let leader = cluster.leader(group)?;
        let follows = |&id: &u64| {
            let server = cluster.server(id);
            server.term == cluster.server(leader).term && server.role != Role::Candidate
        };
        group.iter().all(follows).then_some(leader)
    };
    cluster.run_until(ELECTION_LIMIT_MS, |cluster| accepted(cluster).is_some())?;

    accepted(cluster).ok_or_else(|| {
        let state = |&id: &u64| {
            format!(
                "server {id} is {} in term {}",
                cluster.server(id).role,
                cluster.server(id).term
            )
        };
        let got: Vec<_> = group.iter().map(state).collect();
        let expected = format!("one leader that the servers {group:?} follow");
        cluster.failure_of(group, &expected, &got.join("\n"), &rules::ELECTS)
    })
}

/// Proposes a command, and runs until all servers of `group` have applied it. Tries again if it is
/// lost, for example with its leader.
fn expect_agreement(cluster: &mut Cluster<'_>, group: &[u64]) -> StageResult<()> {
    for _ in 0..3 {
        let leader = expect_leader(cluster, group)?;
        let command = cluster.propose(leader)?;
        let is_applied = |cluster: &Cluster<'_>| {
            let index = cluster.committed.index_of(&command);
            index.is_some_and(|index| group.iter().all(|&id| cluster.server(id).applied >= index))
        };
        if cluster.run_until(AGREEMENT_LIMIT_MS, is_applied)? {
            return Ok(());
        }
    }

    let state = |&id: &u64| {
        format!(
            "server {id} has applied {} entries",
            cluster.server(id).applied
        )
    };
    let got: Vec<_> = group.iter().map(state).collect();
    let expected =
        format!("the servers {group:?} apply one of three new commands, each within 3 s");
    let rule = if cluster.lab == Lab::Snapshots {
        &rules::CATCH_UP
    } else {
        &rules::AGREES
    };
    Err(cluster.failure_of(group, &expected, &got.join("\n"), rule))
}

/// Proposes `count` commands to a server, without waiting for the result.
fn propose_many(cluster: &mut Cluster<'_>, id: u64, count: u64) -> StageResult<()> {
    for _ in 0..count {
        cluster.propose(id)?;
        cluster.run(20)?;
    }
    Ok(())
}

/// Ends all faults, and checks that the cluster does all that its lab asks for.
fn expect_recovery(cluster: &mut Cluster<'_>) -> StageResult<()> {
    cluster.repair()?;
    let all = cluster.ids();
    expect_leader(cluster, &all)?;
    match cluster.lab {
        Lab::Election => Ok(()),
        Lab::Log | Lab::Disk => expect_agreement(cluster, &all),
        Lab::Snapshots => {
            expect_agreement(cluster, &all)?;
            expect_small_logs(cluster, 4000, &rules::COMPACT)
        }
        Lab::Store => cluster.expect_replies(3),
        Lab::StoreWithSnapshots => {
            cluster.expect_replies(3)?;
            expect_small_logs(cluster, LARGEST_LOG, &rules::LIMIT)
        }
    }
}

fn expect_small_logs(cluster: &mut Cluster<'_>, largest: usize, rule: &Rule) -> StageResult<()> {
    cluster.run(200)?;
    for id in cluster.ids() {
        let size = log_size(&cluster.server(id).disk);
        if size > largest {
            let expected =
                format!("at most {largest} bytes on the disk besides the key `snapshot`");
            return Err(cluster.failure_of(
                &[id],
                &expected,
                &format!("server {id} has {size} bytes"),
                rule,
            ));
        }
    }
    Ok(())
}

/// Runs on a bad network with random partitions, which often cut off the leader. From lab 2C on,
/// servers also lose power.
fn random_faults(cluster: &mut Cluster<'_>) -> StageResult<()> {
    cluster.spoil_network();
    let all = cluster.ids();
    for _ in 0..8 {
        let [any, other] = [(); 2].map(|()| cluster.random.between(1, all.len() as u64));
        let victim = cluster.leader(&all).unwrap_or(any);
        match cluster.random.below(4) {
            0 if cluster.lab >= Lab::Disk => cluster.crash(victim),
            0 | 1 if victim != other && all.len() > 3 => cluster.partition(&[&[victim, other]]),
            0..=2 => cluster.partition(&[&[victim]]),
            _ => cluster.partition(&[]),
        }

        // The last commands follow each other quickly, so that the next fault finds them on their
        // way.
        for pause in [250, 250, 250, 100, 15, 15, 15] {
            cluster.run(pause)?;
            for &id in &all {
                let takes_commands = cluster.lab > Lab::Election && cluster.lab < Lab::Store;
                if takes_commands && cluster.server(id).role == Role::Leader {
                    cluster.propose(id)?;
                }
            }
        }
        cluster.start_all()?;
    }

    expect_recovery(cluster)
}

/// Cuts the power of all servers, and starts them again.
fn restart_all(cluster: &mut Cluster<'_>) -> StageResult<()> {
    cluster.ids().into_iter().for_each(|id| cluster.crash(id));
    expect_recovery(cluster)
}

pub(super) const ONE_LEADER: Scenario = Scenario::new(Lab::Election, &[3, 3, 4], |cluster| {
    let all = cluster.ids();
    expect_leader(cluster, &all)?;

    // An election that began at the same time as the first one may still replace the leader.
    cluster.run(1000)?;
    let leader = expect_leader(cluster, &all)?;
    let term = cluster.server(leader).term;

    let changed = |cluster: &Cluster<'_>| {
        all.iter()
            .copied()
            .find(|&id| cluster.server(id).term != term)
    };
    cluster.run_until(3000, |cluster| changed(cluster).is_some())?;
    let Some(id) = changed(cluster) else {
        return Ok(());
    };

    let expected = format!("server {leader} stays the leader of term {term}");
    let got = format!("server {id} starts a new term");
    Err(cluster.failure_of(&[id], &expected, &got, &rules::STABLE))
});

/// Runs a scenario twice with the same seed, and compares the timelines.
pub(super) fn repeatable(trial: &Trial) -> StageResult {
    let (first, outcome) = ONE_LEADER.run(trial, 1);
    outcome?;
    let lines = first.timeline.lines();
    drop(first);

    let (second, outcome) = ONE_LEADER.run(trial, 1);
    outcome?;
    let Some((before, after)) = lines
        .iter()
        .zip(second.timeline.lines())
        .find(|(before, after)| *before != after)
    else {
        return Ok(None);
    };

    let program = &trial.program;
    Err(crate::Stop::from(crate::Failure {
        timeline: Vec::new(),
        commands: vec![format!(
            "for f in server-?.jsonl; do diff <({program} < $f) <({program} < $f) | head -n 4; done"
        )],
        expected: format!("as in the first run: {}", before.trim()),
        got: format!("in the second run:   {}", after.trim()),
        why: rules::REPEATABLE.why.to_owned(),
        hint: rules::REPEATABLE.hint,
    }))
}

pub(super) const NEW_LEADER: Scenario = Scenario::new(Lab::Election, &[5, 5, 6], |cluster| {
    let all = cluster.ids();
    let first = expect_leader(cluster, &all)?;
    cluster.run(300)?;

    cluster.partition(&[&[first]]);
    expect_leader(cluster, &cluster.others(&[first]))?;
    cluster.run(300)?;

    cluster.partition(&[]);
    let second = expect_leader(cluster, &all)?;

    // No group is a majority now.
    let rest = cluster.others(&[first, second]);
    cluster.partition(&[&[first, rest[0]], &rest[1..3]]);
    cluster.run(1200)?;
    expect_recovery(cluster)
});

pub(super) const ELECTION_FAULTS: Scenario =
    Scenario::new(Lab::Election, &[5, 5, 4, 3, 4], random_faults);

pub(super) const AGREEMENT: Scenario = Scenario::new(Lab::Log, &[3, 3, 4], |cluster| {
    let all = cluster.ids();
    let leader = expect_leader(cluster, &all)?;
    // A follower must ignore a proposal.
    cluster.propose(cluster.others(&[leader])[0])?;
    (0..3).try_for_each(|_| expect_agreement(cluster, &all))
});

pub(super) const LOST_LEADER: Scenario = Scenario::new(Lab::Log, &[3, 3, 4, 5], |cluster| {
    let all = cluster.ids();
    expect_agreement(cluster, &all)?;

    let first = expect_leader(cluster, &all)?;
    cluster.partition(&[&[first]]);
    propose_many(cluster, first, 4)?;
    let rest = cluster.others(&[first]);
    (0..3).try_for_each(|_| expect_agreement(cluster, &rest))?;

    // The third leader knows nothing about the log of the first one, and must find out where it
    // differs.
    let second = expect_leader(cluster, &rest)?;
    cluster.partition(&[&[second]]);
    expect_agreement(cluster, &cluster.others(&[second]))?;
    expect_recovery(cluster)
});

pub(super) const FEW_MESSAGES: Scenario = Scenario::new(Lab::Log, &[3, 3], |cluster| {
    let all = cluster.ids();
    (0..5).try_for_each(|_| expect_agreement(cluster, &all))?;

    let leader = expect_leader(cluster, &all)?;
    let before = cluster.messages;
    cluster.run(1000)?;
    match cluster.messages - before {
        0..=100 => Ok(()),
        count => {
            let expected = "at most 100 messages in a second without commands";
            Err(cluster.failure_of(
                &[leader],
                expected,
                &format!("{count} messages"),
                &rules::FEW_MESSAGES,
            ))
        }
    }
});

pub(super) const POWER_CUTS: Scenario = Scenario::new(Lab::Disk, &[3, 3, 3], |cluster| {
    let all = cluster.ids();
    expect_agreement(cluster, &all)?;

    // Only the leader and one follower get the next command. Then only the leader and the other
    // follower can form a majority.
    let leader = expect_leader(cluster, &all)?;
    let followers = cluster.others(&[leader]);
    cluster.crash(followers[0]);
    expect_agreement(cluster, &[leader, followers[1]])?;

    cluster.crash(leader);
    cluster.partition(&[&[followers[1]]]);
    cluster.start_all()?;
    expect_agreement(cluster, &[leader, followers[0]])?;
    restart_all(cluster)
});

pub(super) const DISK_FAULTS: Scenario = Scenario::new(Lab::Disk, &[5, 5, 4, 3, 4], random_faults);

pub(super) const LONG_ABSENCE: Scenario = Scenario::new(Lab::Snapshots, &[3, 3, 4], |cluster| {
    let all = cluster.ids();
    let leader = expect_leader(cluster, &all)?;
    let absent = cluster.others(&[leader])[0];
    cluster.partition(&[&[absent]]);
    propose_many(cluster, leader, 12)?;

    // The leader compacts only applied entries, and may send them only with its next heartbeat.
    expect_agreement(cluster, &cluster.others(&[absent]))?;
    expect_recovery(cluster)
});

pub(super) const SNAPSHOT_FAULTS: Scenario =
    Scenario::new(Lab::Snapshots, &[3, 3, 4, 5], |cluster| {
        (LONG_ABSENCE.play)(cluster)?;
        restart_all(cluster)?;
        random_faults(cluster)
    });

pub(super) const CLIENTS: Scenario =
    Scenario::new(Lab::Store, &[3, 3, 4], |cluster| cluster.expect_replies(10));

/// Cuts the leader off from the other servers. The clients still reach it.
fn isolate_leader(cluster: &mut Cluster<'_>) -> StageResult<()> {
    cluster.expect_replies(2)?;
    let leader = expect_leader(cluster, &cluster.ids())?;
    cluster.partition(&[&[leader]]);
    expect_leader(cluster, &cluster.others(&[leader]))?;
    cluster.run(800)?;
    expect_recovery(cluster)
}

pub(super) const OLD_LEADER: Scenario = Scenario::new(Lab::Store, &[3, 3, 4, 5], isolate_leader);

pub(super) const STORE_FAULTS: Scenario = Scenario::new(Lab::Store, &[3, 3, 4, 5], |cluster| {
    random_faults(cluster)?;
    restart_all(cluster)
});

/// Lets a follower miss many entries, get a snapshot instead, and become the leader. Returns this
/// server.
fn lead_from_snapshot(cluster: &mut Cluster<'_>) -> StageResult<u64> {
    let leader = expect_leader(cluster, &cluster.ids())?;
    let followers = cluster.others(&[leader]);
    cluster.crash(followers[0]);
    cluster.send_single_request(leader)?;
    cluster.expect_replies(8)?;

    // The server chooses when it compacts. The entries of all these rounds exceed `LARGEST_LOG`.
    for _ in 0..25 {
        if cluster.server(leader).disk.contains_key("snapshot") {
            break;
        }
        cluster.expect_replies(4)?;
    }
    cluster.start_all()?;

    // The other follower misses the latest entries, so it cannot win the next election.
    cluster.partition(&[&[followers[1]]]);
    cluster.expect_replies(2)?;
    cluster.partition(&[&[leader]]);
    cluster.expect_replies(3)?;
    Ok(followers[0])
}

pub(super) const STORE_ABSENCE: Scenario =
    Scenario::new(Lab::StoreWithSnapshots, &[3, 3, 3], |cluster| {
        lead_from_snapshot(cluster)?;
        expect_recovery(cluster)
    });

pub(super) const COMPACTION_FAULTS: Scenario =
    Scenario::new(Lab::StoreWithSnapshots, &[3, 3, 4, 3], |cluster| {
        // The new leader knows only from its snapshot that this request was executed.
        let leader = lead_from_snapshot(cluster)?;
        cluster.send_single_request(leader)?;
        // A fault must not remove its entry, which the leader may send only with its next
        // heartbeat.
        cluster.expect_replies(3)?;
        (STORE_FAULTS.play)(cluster)
    });
