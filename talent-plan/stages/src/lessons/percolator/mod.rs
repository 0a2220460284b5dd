//! The Percolator lab. The learner's program is a timestamp oracle, a store or a client, and
//! answers JSON events.

mod bank;
mod cluster;
mod faults;
mod hints;
mod isolation;
mod servers;

pub(super) use faults::story;

use crate::{Lesson, Stage};

pub(super) const LESSONS: &[Lesson] = &[Lesson {
    name: "percolator",
    title: "Lab Percolator: transactions",
    page: "lab-percolator.md",
    series: "percolator",
    stages: &[
        Stage {
            name: "oracle",
            title: "the oracle issues increasing timestamps",
            run: servers::oracle,
        },
        Stage {
            name: "versions",
            title: "the store keeps old versions",
            run: servers::versions,
        },
        Stage {
            name: "locks",
            title: "the store reports locks and conflicts",
            run: servers::locks,
        },
        Stage {
            name: "client",
            title: "a client commits a transaction",
            run: isolation::client,
        },
        Stage {
            name: "snapshot",
            title: "a transaction reads one snapshot",
            run: isolation::snapshot,
        },
        Stage {
            name: "conflicts",
            title: "only one of two writers commits",
            run: isolation::conflicts,
        },
        Stage {
            name: "slow-writer",
            title: "a reader finds the lock of a slow writer",
            run: faults::slow_writer,
        },
        Stage {
            name: "lost-message",
            title: "the network loses one message",
            run: faults::lost_message,
        },
        Stage {
            name: "dead-client",
            title: "a client dies during its commit",
            run: faults::dead_client,
        },
        Stage {
            name: "outage",
            title: "the network fails during a commit",
            run: faults::outage,
        },
        Stage {
            name: "late-messages",
            title: "requests arrive after the locks have expired",
            run: faults::late_messages,
        },
        Stage {
            name: "bank",
            title: "a bank, with all faults at once",
            run: bank::run,
        },
        Stage {
            name: "model",
            title: "the store gets random and repeated requests",
            run: servers::model,
        },
    ],
}];
