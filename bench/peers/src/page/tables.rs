//! The content of the page: which figures it shows, and under which names.

use crate::queue::{NODES, REPLICATED_VALKEY, SHARED_STORE};
use crate::server::{KVROCKS, KVS, VALKEY};

/// A table with a column for each subject.
pub(super) struct Table {
    /// The name of its place in the page.
    pub(super) name: &'static str,
    /// The comparison that has the figures.
    pub(super) section: &'static str,
    /// The heading of the first column.
    pub(super) heading: &'static str,
    /// Our subjects. The first one is compared with the peers.
    pub(super) ours: &'static [&'static str],
    pub(super) peers: &'static [&'static str],
    pub(super) rows: &'static [Row],
    pub(super) has_plot: bool,
}

pub(super) struct Row {
    pub(super) label: &'static str,
    pub(super) figure: &'static str,
}

pub(super) const fn row(label: &'static str, figure: &'static str) -> Row {
    Row { label, figure }
}

/// A comparison for the beginning of the page.
pub(super) struct Headline {
    pub(super) label: &'static str,
    pub(super) section: &'static str,
    pub(super) figure: &'static str,
    /// Our subject, and the peer.
    pub(super) subjects: [&'static str; 2],
}

const fn headline(
    label: &'static str,
    section: &'static str,
    figure: &'static str,
    subjects: [&'static str; 2],
) -> Headline {
    Headline {
        label,
        section,
        figure,
        subjects,
    }
}

#[rustfmt::skip]
pub(super) const HEADLINES: [Headline; 17] = [
    headline("Durable SET throughput, slow disk", "slow-disk", "busy_set_per_s", [KVS, VALKEY]),
    headline("Durable BullMQ throughput, slow disk", "slow-disk", "jobs_5_per_s", [KVS, VALKEY]),
    headline("Durable SET throughput", "rates", "always_p1_set_per_s", [KVS, VALKEY]),
    headline("Pipelined GET throughput", "rates", "interval_p16_get_per_s", [KVS, VALKEY]),
    headline("CPU time per ZINCRBY", "commands", "zincrby_s", [KVS, VALKEY]),
    headline("CPU time per HSET", "commands", "hset_s", [KVS, KVROCKS]),
    headline("CPU time of overwrites with compaction", "steady-state", "step_processor_s", [KVS, VALKEY]),
    headline("Disk read throughput", "large-data", "get_per_s", [KVS, KVROCKS]),
    headline("Durable BullMQ throughput", "queue", "jobs_per_s", [KVS, VALKEY]),
    headline("Replicated BullMQ throughput", "queue", "jobs_per_s", [NODES, REPLICATED_VALKEY]),
    headline("Memory for a million waiting jobs", "backlog", "memory_bytes", [KVS, VALKEY]),
    headline("Memory for ten million keys", "many-keys", "memory_bytes", [KVS, VALKEY]),
    headline("Disk space for ten million keys", "many-keys", "disk_bytes", [KVS, VALKEY]),
    headline("Restart with ten million keys", "many-keys", "restart_s", [KVS, VALKEY]),
    headline("Node catch-up with ten million keys", "many-keys", "catch_up_s", [KVS, VALKEY]),
    headline("Replicated writes, 1 client", "raft", "put_1_per_s", ["kvs-node", "etcd"]),
    headline("Replicated writes, 64 clients", "raft", "put_64_per_s", ["kvs-node", "etcd"]),
];

/// The values that most tables share.
const BESIDE_VALKEY: Table = Table {
    name: "",
    section: "",
    heading: "",
    ours: &[KVS],
    peers: &[VALKEY],
    rows: &[],
    has_plot: false,
};

const JOB_ROWS: &[Row] = &[
    row("job throughput", "jobs_per_s"),
    row("CPU time per job", "job_processor_s"),
];

const SLOW_DISK_ROWS: &[Row] = &[
    row("GET beside writers, latency", "get_s"),
    row("SET, one client, latency", "one_set_s"),
    row("SET, 50 occasional clients, latency", "occasional_set_s"),
    row("SET, 20 busy clients", "busy_set_per_s"),
    row("BullMQ, 5 jobs at once", "jobs_5_per_s"),
    row("BullMQ, 20 jobs at once", "jobs_20_per_s"),
    row("from LPUSH until BRPOP returns", "hand_over_s"),
];

pub(super) const TABLES: [Table; 21] = [
    Table {
        name: "slow-disk",
        section: "slow-disk",
        heading: "syncs that overlap",
        ours: &[KVS, NODES],
        rows: SLOW_DISK_ROWS,
        ..BESIDE_VALKEY
    },
    Table {
        name: "serial-disk",
        section: "serial-disk",
        heading: "one sync at a time",
        ours: &[KVS, NODES],
        rows: SLOW_DISK_ROWS,
        ..BESIDE_VALKEY
    },
    Table {
        name: "journal",
        section: "journal",
        heading: "ext4 with a journal",
        rows: &[
            row("flushes for each SET", "set_flushes"),
            row("SET, one client", "set_per_s"),
            row("BullMQ, one job at a time", "jobs_per_s"),
        ],
        ..BESIDE_VALKEY
    },
    Table {
        name: "rates",
        section: "rates",
        heading: "throughput",
        rows: &[
            row("SET, fsync before each reply", "always_p1_set_per_s"),
            row("same, pipeline depth 16", "always_p16_set_per_s"),
            row("SET, fsync every second", "interval_p1_set_per_s"),
            row("same, pipeline depth 16", "interval_p16_set_per_s"),
            row("GET", "interval_p1_get_per_s"),
            row("same, pipeline depth 16", "interval_p16_get_per_s"),
        ],
        ..BESIDE_VALKEY
    },
    Table {
        name: "commands",
        section: "commands",
        heading: "CPU time per command",
        peers: &[VALKEY, KVROCKS],
        rows: &[
            row("GET", "get_s"),
            row("INCR", "incr_s"),
            row("SET with an expiry", "set_ex_s"),
            row("HGET", "hget_s"),
            row("HSET", "hset_s"),
            row("HGETALL of 100 fields", "hgetall_s"),
            row("LRANGE of 100 elements", "lrange_s"),
            row("LMOVE", "lmove_s"),
            row("SISMEMBER", "sismember_s"),
            row("ZRANGEBYSCORE of 10 members", "zrange_s"),
            row("ZRANK", "zrank_s"),
            row("ZINCRBY", "zincrby_s"),
            row("XADD", "xadd_s"),
            row("PFADD", "pfadd_s"),
            row("a script with ten INCR", "script_call_s"),
            row("a script that converts JSON", "script_cjson_s"),
        ],
        has_plot: true,
        ..BESIDE_VALKEY
    },
    Table {
        name: "steady-state",
        section: "steady-state",
        rows: &[
            row("CPU time per step", "step_processor_s"),
            row("disk space before overwriting", "filled_disk_bytes"),
            row("peak disk space", "peak_disk_bytes"),
            row("same, divided by the live data", "space_amplification"),
        ],
        ..BESIDE_VALKEY
    },
    Table {
        name: "large-data",
        section: "large-data",
        peers: &[KVROCKS],
        rows: &[
            row("GET throughput", "get_per_s"),
            row("p99 latency", "get_p99_s"),
            row("CPU time per GET", "get_processor_s"),
            row("memory", "memory_bytes"),
        ],
        ..BESIDE_VALKEY
    },
    Table {
        name: "queue",
        section: "queue",
        rows: JOB_ROWS,
        ..BESIDE_VALKEY
    },
    Table {
        name: "replicated-queue",
        section: "queue",
        ours: &[NODES, SHARED_STORE],
        peers: &[REPLICATED_VALKEY],
        rows: JOB_ROWS,
        ..BESIDE_VALKEY
    },
    Table {
        name: "job-reads",
        section: "queue",
        heading: "per job",
        ours: &[SHARED_STORE],
        peers: &[],
        rows: &[
            row("transactions", "store_attempts"),
            row("reads", "store_reads"),
        ],
        has_plot: false,
    },
    Table {
        name: "backlog",
        section: "backlog",
        rows: &[
            row("memory", "memory_bytes"),
            row("disk space", "disk_bytes"),
        ],
        ..BESIDE_VALKEY
    },
    Table {
        name: "many-keys",
        section: "many-keys",
        rows: &[
            row("memory", "memory_bytes"),
            row("memory after overwriting", "overwritten_memory_bytes"),
            row("disk space after overwriting", "disk_bytes"),
            row("restart after SIGKILL", "restart_s"),
            row("new node catch-up", "catch_up_s"),
            row("removal of a million expired keys", "expiry_s"),
        ],
        ..BESIDE_VALKEY
    },
    Table {
        name: "waits",
        section: "many-keys",
        heading: "maximum read latency while",
        rows: &[
            row("all keys are written", "write_wait_s"),
            row("all keys are overwritten", "overwrite_wait_s"),
            row("a new node catches up", "catch_up_wait_s"),
            row("a million keys expire at once", "expiry_wait_s"),
            row("`FLUSHALL ASYNC` runs", "flush_wait_s"),
        ],
        ..BESIDE_VALKEY
    },
    Table {
        name: "raft",
        section: "raft",
        heading: "",
        ours: &["kvs-node"],
        peers: &["etcd"],
        rows: &[
            row("writes, 1 client", "put_1_per_s"),
            row("writes, 64 clients", "put_64_per_s"),
            row("writes, 256 clients", "put_256_per_s"),
            row("reads, 64 clients", "get_64_per_s"),
            row("median write latency, 1 client", "put_1_p50_s"),
            row("p99 write latency, 64 clients", "put_64_p99_s"),
        ],
        has_plot: false,
    },
    Table {
        name: "failover",
        section: "failover",
        heading: "",
        ours: &["kvs-node"],
        peers: &["etcd"],
        rows: &[row("time until the next write", "downtime_s")],
        has_plot: false,
    },
    Table {
        name: "txn",
        section: "txn",
        heading: "throughput",
        ours: &["1 key", "8 keys"],
        peers: &[],
        rows: &[
            row("raw put, without a transaction", "RawPut_per_s"),
            row("one-phase commit", "OnePhase_per_s"),
            row("async commit", "Async_per_s"),
            row("two-phase commit", "TwoPhase_per_s"),
            row("pessimistic, two-phase commit", "Pessimistic_per_s"),
            row("read at a new timestamp", "BeginAndGet_per_s"),
        ],
        has_plot: false,
    },
    Table {
        name: "contention",
        section: "txn",
        heading: "abort rate",
        ours: &["1 key", "8 keys"],
        peers: &[],
        rows: &[
            row("optimistic, 100,000 keys", "TwoPhase_conflicts"),
            row("optimistic, 64 keys", "TwoPhase_contended_conflicts"),
            row("pessimistic, 100,000 keys", "Pessimistic_conflicts"),
            row("pessimistic, 64 keys", "Pessimistic_contended_conflicts"),
        ],
        has_plot: false,
    },
    Table {
        name: "shared-store",
        section: "shared-store",
        heading: "throughput",
        ours: &[SHARED_STORE],
        peers: &["tikv-client"],
        rows: &[
            row("GET", "get_per_s"),
            row("SET", "set_per_s"),
            row("INCR", "incr_per_s"),
        ],
        has_plot: false,
    },
    Table {
        name: "store-reads",
        section: "shared-store",
        heading: "reads per command",
        ours: &[SHARED_STORE],
        peers: &[],
        rows: &[
            row("SET", "set_reads"),
            row("GET", "get_reads"),
            row("MGET of 10 keys", "mget_reads"),
            row("HSET in a small hash", "hset_reads"),
            row("LPUSH", "lpush_reads"),
            row("ZADD to a set of 1,000", "zadd_reads"),
            row("XADD", "xadd_reads"),
            row("a script with three keys", "script_reads"),
        ],
        has_plot: false,
    },
    Table {
        name: "engine",
        section: "engine",
        heading: "",
        ours: &["kvs"],
        peers: &["redb", "fjall", "sled"],
        rows: &[
            row("batched puts", "put_batch_per_s"),
            row("single puts", "put_single_per_s"),
            row("random gets", "get_per_s"),
            row("memory", "rss_after_get_bytes"),
            row("disk space", "disk_bytes"),
        ],
        has_plot: false,
    },
    Table {
        name: "large-pairs",
        section: "engine",
        heading: "",
        ours: &["kvs"],
        peers: &["redb", "sled"],
        rows: &[
            row("puts", "large_put_per_s"),
            row("gets", "large_get_per_s"),
        ],
        has_plot: false,
    },
];
