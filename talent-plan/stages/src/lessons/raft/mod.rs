//! The Raft labs. The learner's program is one server; `raft-protocol.md` of the course describes
//! its events and answers.
//!
//! The stages "One server" check the messages of figure 2 in the Raft paper. The stages "Cluster"
//! do not judge the content of messages.

mod answer;
mod blame;
mod clients;
mod cluster;
mod model;
mod observed;
mod one_server;
mod random_events;
mod random_requests;
mod rules;
mod scenarios;
mod script;
mod state_machine;
mod timeline;

use super::Story;
use crate::{Lesson, Stage, Trial};

/// The field `limit` of lab 3B in bytes.
const SNAPSHOT_THRESHOLD: usize = 1000;
/// The size in bytes that a log must not exceed in lab 3B.
const LARGEST_LOG: usize = 8 * SNAPSHOT_THRESHOLD;

/// The labs 2A to 3B. Each lab needs all that the earlier ones need.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Lab {
    Election,
    Log,
    Disk,
    Snapshots,
    Store,
    StoreWithSnapshots,
}

/// Does the work of [`super::story`] for a Raft lab.
pub(super) fn story(lesson: &Lesson, trial: &Trial, seed: u64) -> Option<Story> {
    let scenario = match lesson.name {
        "2a" => scenarios::NEW_LEADER,
        "2b" => scenarios::LOST_LEADER,
        "2c" => scenarios::POWER_CUTS,
        "2d" => scenarios::LONG_ABSENCE,
        "3a" => scenarios::OLD_LEADER,
        "3b" => scenarios::STORE_ABSENCE,
        _ => return None,
    };
    let (cluster, outcome) = scenario.run(trial, seed);
    let run = cluster.view();

    let steps = run.steps.iter().filter(|step| timeline::has_effect(step));
    let lines = steps.map(timeline::line).collect();
    Some(Story::new(lines, run, outcome))
}

pub(super) const LESSONS: &[Lesson] = &[
    Lesson {
        name: "2a",
        title: "Lab 2A: leader election",
        page: "lab-2a.md",
        series: "raft",
        stages: &[
            Stage {
                name: "follower",
                title: "One server: starts as a follower",
                run: one_server::follower,
            },
            Stage {
                name: "candidate",
                title: "One server: starts an election",
                run: one_server::candidate,
            },
            Stage {
                name: "votes",
                title: "One server: votes once in each term",
                run: one_server::votes,
            },
            Stage {
                name: "leader",
                title: "One server: wins with a majority",
                run: one_server::leader,
            },
            Stage {
                name: "step-down",
                title: "One server: follows a leader",
                run: one_server::step_down,
            },
            Stage {
                name: "timer",
                title: "One server: restarts its timeout",
                run: one_server::timer,
            },
            Stage {
                name: "one-leader",
                title: "Cluster: elects one leader and keeps it",
                run: |trial| scenarios::ONE_LEADER.judge(trial),
            },
            Stage {
                name: "repeatable",
                title: "Cluster: repeats a run with the same seed",
                run: scenarios::repeatable,
            },
            Stage {
                name: "new-leader",
                title: "Cluster: replaces a lost leader",
                run: |trial| scenarios::NEW_LEADER.judge(trial),
            },
            Stage {
                name: "bad-network",
                title: "Cluster: messages are lost and repeated",
                run: |trial| scenarios::ELECTION_FAULTS.judge(trial),
            },
            Stage {
                name: "model",
                title: "One server: random, late and repeated votes",
                run: |trial| random_events::run(trial, Lab::Election),
            },
        ],
    },
    Lesson {
        name: "2b",
        title: "Lab 2B: log replication",
        page: "lab-2b.md",
        series: "raft",
        stages: &[
            Stage {
                name: "entries",
                title: "One server: stores and applies entries",
                run: one_server::entries,
            },
            Stage {
                name: "conflicts",
                title: "One server: replaces conflicting entries",
                run: one_server::conflicts,
            },
            Stage {
                name: "up-to-date",
                title: "One server: compares logs before it votes",
                run: one_server::up_to_date,
            },
            Stage {
                name: "commit",
                title: "One server: commits as the leader",
                run: one_server::commit,
            },
            Stage {
                name: "agreement",
                title: "Cluster: applies the same commands",
                run: |trial| scenarios::AGREEMENT.judge(trial),
            },
            Stage {
                name: "lost-leader",
                title: "Cluster: repairs the log of an old leader",
                run: |trial| scenarios::LOST_LEADER.judge(trial),
            },
            Stage {
                name: "few-messages",
                title: "Cluster: sends few messages when idle",
                run: |trial| scenarios::FEW_MESSAGES.judge(trial),
            },
            Stage {
                name: "model",
                title: "One server: random conflicts and late replies",
                run: |trial| random_events::run(trial, Lab::Log),
            },
        ],
    },
    Lesson {
        name: "2c",
        title: "Lab 2C: persistence",
        page: "lab-2c.md",
        series: "raft",
        stages: &[
            Stage {
                name: "saved-vote",
                title: "One server: keeps term and vote in a crash",
                run: one_server::saved_vote,
            },
            Stage {
                name: "saved-log",
                title: "One server: keeps its log in a crash",
                run: one_server::saved_log,
            },
            Stage {
                name: "power-cuts",
                title: "Cluster: some or all servers lose power",
                run: |trial| scenarios::POWER_CUTS.judge(trial),
            },
            Stage {
                name: "bad-network",
                title: "Cluster: crashes on a bad network",
                run: |trial| scenarios::DISK_FAULTS.judge(trial),
            },
            Stage {
                name: "model",
                title: "One server: a crash after each kind of event",
                run: |trial| random_events::run(trial, Lab::Disk),
            },
        ],
    },
    Lesson {
        name: "2d",
        title: "Lab 2D: log compaction and snapshots",
        page: "lab-2d.md",
        series: "raft",
        stages: &[
            Stage {
                name: "compact",
                title: "One server: replaces entries by a snapshot",
                run: one_server::compact,
            },
            Stage {
                name: "install",
                title: "One server: installs the leader's snapshot",
                run: one_server::install,
            },
            Stage {
                name: "long-absence",
                title: "Cluster: a follower needs a snapshot",
                run: |trial| scenarios::LONG_ABSENCE.judge(trial),
            },
            Stage {
                name: "bad-network",
                title: "Cluster: snapshots, crashes and a bad network",
                run: |trial| scenarios::SNAPSHOT_FAULTS.judge(trial),
            },
            Stage {
                name: "model",
                title: "One server: random snapshots and crashes",
                run: |trial| random_events::run(trial, Lab::Snapshots),
            },
        ],
    },
    Lesson {
        name: "3a",
        title: "Lab 3A: a replicated store",
        page: "lab-3a.md",
        series: "raft",
        stages: &[
            Stage {
                name: "requests",
                title: "One server: replies after the commit",
                run: one_server::requests,
            },
            Stage {
                name: "repeated",
                title: "One server: executes a request only once",
                run: one_server::repeated,
            },
            Stage {
                name: "clients",
                title: "Cluster: serves four clients",
                run: |trial| scenarios::CLIENTS.judge(trial),
            },
            Stage {
                name: "old-leader",
                title: "Cluster: an old leader gives no old values",
                run: |trial| scenarios::OLD_LEADER.judge(trial),
            },
            Stage {
                name: "bad-network",
                title: "Cluster: clients, crashes and a bad network",
                run: |trial| scenarios::STORE_FAULTS.judge(trial),
            },
            Stage {
                name: "model",
                title: "One server: random requests, copies and crashes",
                run: |trial| random_requests::run(trial, Lab::Store),
            },
        ],
    },
    Lesson {
        name: "3b",
        title: "Lab 3B: a replicated store with snapshots",
        page: "lab-3b.md",
        series: "raft",
        stages: &[
            Stage {
                name: "limit",
                title: "One server: keeps its log small",
                run: one_server::limit,
            },
            Stage {
                name: "restart",
                title: "One server: restores the store",
                run: one_server::restored_store,
            },
            Stage {
                name: "long-absence",
                title: "Cluster: a server with a snapshot leads",
                run: |trial| scenarios::STORE_ABSENCE.judge(trial),
            },
            Stage {
                name: "bad-network",
                title: "Cluster: all faults together",
                run: |trial| scenarios::COMPACTION_FAULTS.judge(trial),
            },
            Stage {
                name: "model",
                title: "One server: crashes between its own snapshots",
                run: |trial| random_requests::run(trial, Lab::StoreWithSnapshots),
            },
        ],
    },
];
