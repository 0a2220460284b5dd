//! The labs `cluster` and `transactions`: real processes, with sockets, files and clocks.
//!
//! A slow machine can cause an election at any moment. So the stages accept each honest error, and
//! ask for progress only within a long time.

mod clients;
mod network;
mod processes;
mod replication;
mod transactions;

use crate::{Lesson, Stage};

pub(super) const LESSONS: &[Lesson] = &[
    Lesson {
        name: "cluster",
        title: "Lab Cluster: your database on three nodes",
        page: "lab-cluster.md",
        series: "cluster",
        stages: &[
            Stage {
                name: "election",
                title: "three processes elect a leader",
                run: replication::election,
            },
            Stage {
                name: "any-node",
                title: "each node serves Redis clients",
                run: replication::any_node,
            },
            Stage {
                name: "dead-leader",
                title: "the leader is killed, three times",
                run: replication::dead_leader,
            },
            Stage {
                name: "restart",
                title: "all nodes are killed with kill -9",
                run: replication::restart,
            },
            Stage {
                name: "slow-disk",
                title: "a write waits for the disks of a majority",
                run: replication::slow_disk,
            },
            Stage {
                name: "full-disk",
                title: "a node cannot save an entry",
                run: replication::full_disk,
            },
            Stage {
                name: "cut-off",
                title: "the leader is cut off from the others",
                run: replication::cut_off,
            },
            Stage {
                name: "replaced-entry",
                title: "a new leader replaces a waiting request",
                run: replication::replaced_entry,
            },
            Stage {
                name: "lost-reply",
                title: "the reply to a forwarded request is lost",
                run: replication::lost_reply,
            },
            Stage {
                name: "catch-up",
                title: "a lagging node gets a snapshot, and leads",
                run: replication::catch_up,
            },
            Stage {
                name: "torn-snapshot",
                title: "a disk becomes full during a snapshot",
                run: replication::torn_snapshot,
            },
            Stage {
                name: "history",
                title: "concurrent requests stay linearizable in faults",
                run: replication::history,
            },
        ],
    },
    Lesson {
        name: "transactions",
        title: "Lab Transactions: Percolator on your cluster",
        page: "lab-transactions.md",
        series: "transactions",
        stages: &[
            Stage {
                name: "timestamps",
                title: "two coordinators share one oracle",
                run: transactions::timestamps,
            },
            Stage {
                name: "isolation",
                title: "two transactions write the same key",
                run: transactions::isolation,
            },
            Stage {
                name: "waiting",
                title: "a waiting request blocks no other",
                run: transactions::waiting,
            },
            Stage {
                name: "dead-node",
                title: "each node is killed in turn",
                run: transactions::dead_node,
            },
            Stage {
                name: "restart",
                title: "timestamps still grow after all nodes die",
                run: transactions::restart,
            },
            Stage {
                name: "dead-coordinator",
                title: "the coordinator dies at each step of a commit",
                run: transactions::dead_coordinator,
            },
            Stage {
                name: "bank",
                title: "a bank loses no money in crashes and partitions",
                run: transactions::bank,
            },
        ],
    },
];
