//! The directives of `redis.conf` up to Valkey 9.1, and what the server does with each.
//!
//! A directive that means the same as one of our options, such as `maxmemory`, is an alias of that
//! option, and is not listed here.

use Treatment::{Needless, Only, Translated};

/// The handling of a `redis.conf` directive: translated, ignored, or restricted to some values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Treatment {
    /// [`Directives::apply`](super::Directives::apply) turns it into options.
    Translated,
    /// It has no effect, for this reason.
    Needless(&'static str),
    /// These values describe what the server does anyway. Any other is an error with this advice.
    Only(&'static [&'static str], &'static str),
}

const USE_A_CLUSTER: &str = "use kvs-node for replication";
const USE_ACL_COMMANDS: &str = "create users with ACL SETUSER, which stores them with the data, \
    and protect the user `default` with --password-file";

/// Names of directives, separated by spaces, and their treatment. A name that ends with `*` stands
/// for all names with that beginning. The first match counts.
pub(super) const TABLE: &[(&str, Treatment)] = &[
    (
        "bind unixsocket tls-port tls-auth-clients tls-ca-cert-file requirepass protected-mode \
         loglevel proto-max-bulk-len databases",
        Translated,
    ),
    ("replicaof slaveof", Only(&["no one"], USE_A_CLUSTER)),
    (
        "min-replicas-to-write min-slaves-to-write",
        Only(&["0"], USE_A_CLUSTER),
    ),
    (
        "cluster-enabled",
        Only(
            &["no"],
            "use kvs-node for replication, and --emulate-cluster for clients of Redis Cluster",
        ),
    ),
    (
        "sentinel",
        Only(&[], "use kvs-node, which is its own Sentinel"),
    ),
    ("user aclfile", Only(&[""], USE_ACL_COMMANDS)),
    (
        "acl-pubsub-default",
        Only(&["resetchannels"], "give each user the rule `allchannels`"),
    ),
    (
        "rename-command",
        Only(
            &[],
            "forbid the command for the application's user, as in ACL SETUSER app -flushall",
        ),
    ),
    (
        "loadmodule",
        Only(
            &[],
            "there are no modules; use EVAL for your own operations",
        ),
    ),
    (
        "daemonize",
        Only(
            &["no"],
            "start the server with `&`, or as a systemd service of the type `exec`",
        ),
    ),
    (
        "supervised",
        Only(&["no", "auto"], "use a systemd service of the type `exec`"),
    ),
    (
        "unixsocketgroup",
        Only(
            &[""],
            "put the socket into a set-group-ID directory of that group",
        ),
    ),
    (
        "tls-protocols",
        Only(
            &["tlsv1.2 tlsv1.3"],
            "the server always offers TLS 1.2 and 1.3, so remove it",
        ),
    ),
    // These are not from Redis. On `kvs-node`, they secure only the connections between nodes.
    (
        "tls-cert tls-key tls-ca",
        Only(
            &[],
            "use --client-tls-cert, --client-tls-key and --client-tls-ca",
        ),
    ),
    (
        "tls-ca-cert-dir",
        Only(&[""], "put the certificates into one --client-tls-ca file"),
    ),
    (
        "tls-key-file-pass",
        Only(&[""], "decrypt the key, and give its file the mode 0600"),
    ),
    (
        "tls-auth-clients-user",
        Only(&["off"], "let clients choose their user with AUTH"),
    ),
    ("rdma-port", Only(&["0"], "use TCP")),
    (
        "save appendonly appendfilename appenddirname rdb* aof* auto-aof-* \
         no-appendfsync-on-rewrite stop-writes-on-bgsave-error bgsave*",
        Needless("every write goes to the data directory, which compacts itself"),
    ),
    (
        "repl* slave* master* primary* min-replicas-* min-slaves-* cluster-* slot-migration-* \
         dual-channel-replication-enabled propagation-error-behavior import-mode \
         availability-zone bind-source-addr tls-cluster tls-replication tls-client-* shutdown-*",
        Needless("kvs-server has no replicas"),
    ),
    (
        "logfile log-format log-timestamp-format syslog-* hide-user-data-from-log crash-* \
         always-show-logo ignore-warnings pidfile set-proc-title proc-title-template",
        Needless("the server logs to standard error, and leaves the rest to its supervisor"),
    ),
    (
        "client-output-buffer-limit client-query-buffer-limit maxmemory-clients \
         tracking-table-max-keys",
        Needless("--max-client-memory-mib limits all clients together"),
    ),
    (
        "lua-time-limit busy-reply-threshold",
        Needless("clients wait for a script until --max-script-time-ms"),
    ),
    (
        "tls-ciphers tls-ciphersuites tls-prefer-server-ciphers tls-dh-params-file tls-session-* \
         tls-auto-reload-interval",
        Needless("TLS uses only modern ciphers, and reloads its files when they change"),
    ),
    (
        "hash-* list-* set-max-* zset-* stream-node-* hll-* lazyfree-* active* lfu-* \
         maxmemory-samples maxmemory-eviction-tenacity hz dynamic-hz io-threads* \
         events-per-io-thread prefetch-* jemalloc-* disable-thp oom-score-* server-cpulist \
         server_cpulist bio* tcp-backlog tcp-keepalive mptcp rdma-* socket-mark-id max-new-* \
         latency-* commandlog-* acllog-* enable-* sanitize-dump-payload locale-collate \
         extended-redis-compatibility",
        Needless("they tune parts of Redis that this server does not have"),
    ),
];

/// The needless directives that take several values, apart from `save`.
pub(super) const LISTS: &[&str] = &[
    "client-output-buffer-limit",
    "ignore-warnings",
    "latency-tracking-info-percentiles",
    "oom-score-adj-values",
    "rdma-bind",
    "shutdown-on-sigint",
    "shutdown-on-sigterm",
];

/// Returns the treatment of the directive `name`, which is in lower case; `None` if it is unknown.
pub(super) fn treatment(name: &str) -> Option<Treatment> {
    let matches = |pattern: &str| match pattern.strip_suffix('*') {
        Some(beginning) => name.starts_with(beginning),
        None => name == pattern,
    };
    let row = TABLE
        .iter()
        .find(|(names, _)| names.split(' ').any(matches));
    row.map(|&(_, treatment)| treatment)
}
