//! Milestones 3 to 5, and the lesson `metrics`: the program becomes a server when it is started
//! with `--addr IP:PORT`.

mod batch;
mod commit;
mod metrics;
pub(super) mod offsets;
mod protocol;
mod running;
mod session;
mod tasks;
mod threads;
mod trace;

pub use running::{Connection, Incomplete, Server, bulk, request};

use super::library::in_rust;
use crate::{Lesson, Stage};

pub(super) const LESSONS: &[Lesson] = &[
    Lesson {
        name: "3",
        title: "Milestone 3: a server that speaks the Redis protocol",
        page: "project-3.md",
        series: "store",
        stages: &[
            Stage {
                name: "ping",
                title: "the server answers PING",
                run: protocol::ping,
            },
            Stage {
                name: "connections",
                title: "many requests, and one client after another",
                run: protocol::connections,
            },
            Stage {
                name: "commands",
                title: "SET, GET and DEL",
                run: protocol::commands,
            },
            Stage {
                name: "errors",
                title: "wrong commands get errors",
                run: protocol::errors,
            },
            Stage {
                name: "redis-cli",
                title: "the real redis-cli works",
                run: protocol::redis_cli,
            },
            Stage {
                name: "restart",
                title: "the data survives a restart",
                run: protocol::restart,
            },
            Stage {
                name: "pipelining",
                title: "several requests arrive in one piece",
                run: protocol::pipelining,
            },
            Stage {
                name: "split-requests",
                title: "one request arrives in several pieces",
                run: protocol::split_requests,
            },
            Stage {
                name: "binary-safe",
                title: "keys and values contain any characters",
                run: protocol::binary_safe,
            },
            Stage {
                name: "hostile-lengths",
                title: "a client declares absurd lengths",
                run: protocol::hostile_lengths,
            },
            Stage {
                name: "compaction",
                title: "a running server compacts and loses nothing",
                run: protocol::compaction,
            },
            in_rust::CLIENT,
            in_rust::ENGINES,
            in_rust::SLED,
            in_rust::BENCHMARK,
        ],
    },
    Lesson {
        name: "4",
        title: "Milestone 4: a multithreaded server",
        page: "project-4.md",
        series: "store",
        stages: &[
            Stage {
                name: "two-clients",
                title: "two clients are connected at once",
                run: threads::two_clients,
            },
            Stage {
                name: "many-writers",
                title: "eight clients write at once",
                run: threads::many_writers,
            },
            Stage {
                name: "atomic-del",
                title: "only one of eight clients deletes a key",
                run: threads::atomic_del,
            },
            Stage {
                name: "silent-clients",
                title: "clients pause within a request",
                run: threads::silent_clients,
            },
            Stage {
                name: "slow-reader",
                title: "a client does not read its replies",
                run: threads::slow_reader,
            },
            Stage {
                name: "vanishing-clients",
                title: "clients disconnect at any moment",
                run: threads::vanishing_clients,
            },
            Stage {
                name: "panics",
                title: "strange requests harm no other client",
                run: threads::panics,
            },
            in_rust::POOL,
        ],
    },
    Lesson {
        name: "5",
        title: "Milestone 5: group commit and async I/O",
        page: "project-5.md",
        series: "store",
        stages: &[
            Stage {
                name: "incr",
                title: "INCR counts",
                run: commit::incr,
            },
            Stage {
                name: "exact-incr",
                title: "64 clients increment one counter",
                run: commit::exact_incr,
            },
            Stage {
                name: "idle-connections",
                title: "a thousand connections are idle",
                run: commit::idle_connections,
            },
            Stage {
                name: "kill",
                title: "kill -9 loses no acknowledged write",
                run: commit::kill,
            },
            Stage {
                name: "sync-before-reply",
                title: "the reply comes after the sync",
                run: commit::sync_before_reply,
            },
            Stage {
                name: "shared-syncs",
                title: "many writes share one sync",
                run: commit::shared_syncs,
            },
            Stage {
                name: "one-batch",
                title: "two writes of one key share a sync",
                run: batch::one_batch,
            },
            Stage {
                name: "durable-reads",
                title: "GET returns only what is on the disk",
                run: commit::durable_reads,
            },
            Stage {
                name: "few-threads",
                title: "connections are tasks, not threads",
                run: tasks::few_threads,
            },
            Stage {
                name: "slow-clients",
                title: "a task waits for a slow client",
                run: tasks::slow_clients,
            },
            Stage {
                name: "blocking",
                title: "a sync does not stop the tasks",
                run: tasks::blocking,
            },
        ],
    },
    super::library::LESSON,
    super::library::bitcask::LESSON,
    Lesson {
        name: "metrics",
        title: "Options, logs and metrics",
        page: "rust-metrics.md",
        series: "store",
        stages: &[
            Stage {
                name: "arguments",
                title: "--help, and errors for wrong arguments",
                run: metrics::arguments,
            },
            Stage {
                name: "log",
                title: "the user chooses the level of the log",
                run: metrics::log,
            },
            Stage {
                name: "counters",
                title: "requests and errors are counted",
                run: metrics::counters,
            },
            Stage {
                name: "connections",
                title: "a gauge follows the connected clients",
                run: metrics::connections,
            },
            Stage {
                name: "histogram",
                title: "a slow disk shows in a histogram",
                run: metrics::histogram,
            },
            Stage {
                name: "disk-error",
                title: "a failed write shows in the log",
                run: metrics::disk_error,
            },
        ],
    },
];
