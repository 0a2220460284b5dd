//! The directives of Redis 5 to 8.12 and of Valkey up to 9.2, and what the server does with each.
//!
//! A directive that means the same as one of our options, such as `maxmemory`, is an alias of that
//! option, and is not listed here. A directive is needless only if ignoring it neither weakens
//! security nor loses data.

use Treatment::{Needless, Only, Translated};

/// The handling of a `redis.conf` directive: translated, ignored, or restricted to some values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Treatment {
    /// [`parse_args`](super::parse_args) turns it into options.
    Translated,
    /// It has no effect, for this reason.
    Needless(&'static str),
    /// These values describe what the server does anyway. Any other is an error with this advice.
    Only(&'static [&'static str], &'static str),
}

const USE_A_CLUSTER: &str = "use kvs-node for replication";

/// The names of the directives that become options, separated by spaces.
pub(super) const TRANSLATED: &str = "aclfile bind databases loglevel protected-mode proto-max-bulk-len rename-command \
    requirepass tls-auth-clients tls-ca-cert-file tls-ciphers tls-ciphersuites tls-port \
    tls-protocols unixsocket user";

/// Names of directives, separated by spaces, and their treatment.
pub(super) const TABLE: &[(&str, Treatment)] = &[
    (TRANSLATED, Translated),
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
    // A valid `include` is handled before the table.
    ("include", Only(&[], "name one file")),
    (
        "role",
        Only(&[], "give the role's rules to each of its users"),
    ),
    (
        "acl-pubsub-default",
        Only(&["resetchannels"], "give each user the rule `allchannels`"),
    ),
    (
        "loadmodule",
        Only(
            &[],
            "there are no modules; use EVAL for your own operations",
        ),
    ),
    (
        "preload-file",
        Only(&[""], "move the data in with `kvs-admin copy`"),
    ),
    (
        "import-mode",
        Only(
            &["no"],
            "keys always expire; move the data in with `kvs-admin copy`",
        ),
    ),
    (
        "daemonize",
        Only(
            &["no"],
            "start the server with `&`, or as a systemd service with `--daemonize no`",
        ),
    ),
    (
        "supervised",
        Only(&["no", "auto", "systemd"], "use `supervised systemd`"),
    ),
    (
        "unixsocketgroup",
        Only(
            &[""],
            "put the socket into a set-group-ID directory of that group",
        ),
    ),
    (
        "socket-mark-id",
        Only(&["0"], "let the firewall match the server's user or port"),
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
        "tls-alt-cert-file tls-alt-key-file tls-alt-key-file-pass",
        Only(
            &[""],
            "the server presents one certificate, that of tls-cert-file",
        ),
    ),
    (
        "tls-groups",
        Only(
            &[""],
            "the server always offers X25519, P-256 and P-384, so remove it",
        ),
    ),
    (
        "tls-auth-clients-user",
        Only(&["off"], "let clients choose their user with AUTH"),
    ),
    (
        "client-default-resp",
        Only(&["2"], "let clients send HELLO 3"),
    ),
    ("rdma-port", Only(&["0"], "use TCP")),
    ("gopher-enabled", Only(&["no"], "use RESP")),
    (
        "appendfsync no-appendfsync-on-rewrite",
        Needless("only --sync chooses when writes are synced"),
    ),
    (
        "aof-disable-auto-gc aof-load-corrupt-tail-max-size aof-load-truncated \
         aof-rewrite-cpulist aof-rewrite-incremental-fsync aof-timestamp-enabled \
         aof-use-rdb-preamble aof_rewrite_cpulist appenddirname appendfilename appendonly \
         auto-aof-rewrite-min-size auto-aof-rewrite-percentage backup-sealed-ttl backupdirname \
         bgsave-cpulist bgsave_cpulist forkless-infrastructure-enabled forkless-policy \
         rdb-del-sync-files rdb-key-save-delay rdb-save-incremental-fsync rdb-version-check \
         rdbchecksum rdbcompression save stop-writes-on-bgsave-error",
        Needless("every write goes to the data directory, which compacts itself"),
    ),
    (
        "availability-zone bind-source-addr cluster-allow-pubsubshard-when-down \
         cluster-allow-reads-when-down cluster-allow-replica-migration cluster-announce-bus-port \
         cluster-announce-client-ipv4 cluster-announce-client-ipv6 cluster-announce-client-port \
         cluster-announce-client-tls-port cluster-announce-hostname \
         cluster-announce-human-nodename cluster-announce-ip cluster-announce-port \
         cluster-announce-tls-port cluster-blacklist-ttl cluster-bus-port-protected-mode \
         cluster-compatibility-sample-ratio cluster-config-file cluster-config-save-behavior \
         cluster-databases cluster-link-sendbuf-limit cluster-manual-failover-timeout \
         cluster-message-gossip-perc cluster-migration-barrier cluster-node-timeout \
         cluster-ping-interval cluster-port cluster-preferred-endpoint-type \
         cluster-replica-no-failover cluster-replica-priority cluster-replica-validity-factor \
         cluster-require-full-coverage cluster-slave-no-failover cluster-slave-validity-factor \
         cluster-slot-migration-handoff-max-lag-bytes cluster-slot-migration-log-max-len \
         cluster-slot-migration-max-archived-tasks \
         cluster-slot-migration-sync-buffer-drain-timeout \
         cluster-slot-migration-write-pause-timeout cluster-slot-stats-enabled \
         dual-channel-replication-enabled masterauth masteruser min-replicas-max-lag \
         min-slaves-max-lag primaryauth primaryuser propagation-error-behavior repl-backlog-size \
         repl-backlog-ttl repl-compression repl-compression-max-latency repl-disable-tcp-nodelay \
         repl-diskless-load repl-diskless-sync repl-diskless-sync-delay \
         repl-diskless-sync-max-replicas repl-mptcp repl-ping-replica-period \
         repl-ping-slave-period repl-rdb-channel repl-throttling-enabled repl-timeout \
         replica-announce-ip replica-announce-port replica-announced \
         replica-full-sync-buffer-limit replica-ignore-disk-write-errors replica-ignore-maxmemory \
         replica-lazy-flush replica-priority replica-read-only replica-serve-stale-data \
         shutdown-on-sigint shutdown-on-sigterm shutdown-timeout slave-announce-ip \
         slave-announce-port slave-ignore-maxmemory slave-lazy-flush slave-priority \
         slave-read-only slave-serve-stale-data slot-migration-max-failover-repl-bytes \
         tls-client-cert-file tls-client-key-file tls-client-key-file-pass tls-cluster \
         tls-expected-peer-name tls-replication",
        Needless("kvs-server has no replicas"),
    ),
    (
        "always-show-logo crash-log-enabled crash-memcheck-enabled hide-user-data-from-log \
         ignore-warnings log-format log-timestamp-format logfile pidfile proc-title-template \
         set-proc-title syslog-enabled syslog-facility syslog-ident",
        Needless("the server logs to standard error, and leaves the rest to its supervisor"),
    ),
    (
        "client-output-buffer-limit client-query-buffer-limit maxmemory-clients \
         tracking-table-max-keys",
        Needless("--max-client-memory-mib limits all clients together"),
    ),
    (
        "busy-reply-threshold lua-time-limit",
        Needless("clients wait for a script until --max-script-time-ms"),
    ),
    (
        "tls-auto-reload-interval tls-dh-params-file tls-prefer-server-ciphers \
         tls-session-cache-size tls-session-cache-timeout tls-session-caching",
        Needless(
            "TLS uses only modern ciphers, resumes no sessions, and reloads its files when they change",
        ),
    ),
    (
        "enable-debug-assert enable-debug-command enable-module-command enable-protected-configs \
         lua-enable-deprecated-api lua-enable-insecure-api sanitize-dump-payload",
        Needless(
            "the server has neither DEBUG, MODULE, protected parameters nor insecure Lua functions, and always checks payloads",
        ),
    ),
    (
        "acllog-max-len active-defrag-cycle-max active-defrag-cycle-min active-defrag-cycle-us \
         active-defrag-ignore-bytes active-defrag-max-scan-fields active-defrag-threshold-lower \
         active-defrag-threshold-upper active-expire-effort activedefrag activerehashing \
         array-slice-size array-sparse-kmax array-sparse-kmin bio-cpulist bio_cpulist \
         bitmap-default-roaring commandlog-execution-slower-than commandlog-large-reply-max-len \
         commandlog-large-request-max-len commandlog-reply-larger-than \
         commandlog-request-larger-than commandlog-slow-execution-max-len \
         config-rewrite-source-aware debug-context disable-thp dynamic-hz events-per-io-thread \
         extended-redis-compatibility hash-max-listpack-entries hash-max-listpack-value \
         hash-max-template-entries hash-max-ziplist-entries hash-max-ziplist-value \
         hash-min-template-entries hash-rdb-load-max-template-entries \
         hash-rdb-load-min-template-entries hash-rdb-load-template-disassembly-threshold \
         hash-seed hll-sparse-max-bytes hotkeys-sampling-percentage hotkeys-top-k \
         hotkeys-window-seconds hz io-threads io-threads-always-active io-threads-client-types \
         io-threads-do-reads jemalloc-bg-thread key-load-delay key-memory-histograms \
         latency-monitor-threshold latency-tracking latency-tracking-info-percentiles \
         lazyexpire-nested-arbitrary-keys lazyfree-lazy-eviction lazyfree-lazy-expire \
         lazyfree-lazy-server-del lazyfree-lazy-user-del lazyfree-lazy-user-flush lfu-decay-time \
         lfu-log-factor list-compress-depth list-max-listpack-size list-max-ziplist-entries \
         list-max-ziplist-size list-max-ziplist-value loading-process-events-interval-bytes \
         locale-collate lookahead lua-replicate-commands max-new-connections-per-cycle \
         max-new-tls-connections-per-cycle maxclients-reserved maxmemory-eviction-tenacity \
         maxmemory-samples maxmemory-scripts min-io-threads-avoid-copy-reply \
         min-string-size-avoid-copy-reply min-string-size-avoid-copy-reply-threaded mptcp \
         off-cpu-tracking oom-score-adj oom-score-adj-values prefetch-batch-max-size \
         priority-preemptive-poll-interval-us priority-subnets rdma-bind rdma-completion-vector \
         rdma-rx-size req-res-logfile server-cpulist server_cpulist set-max-intset-entries \
         set-max-listpack-entries set-max-listpack-value slowlog-entry-max-argc \
         slowlog-entry-max-string-len stream-idmp-duration stream-idmp-maxsize \
         stream-node-max-bytes stream-node-max-entries stream-stats tcp-backlog tcp-keepalive \
         use-exit-on-panic vset-force-single-threaded-execution \
         watchdog-period zset-max-listpack-entries zset-max-listpack-value \
         zset-max-ziplist-entries zset-max-ziplist-value",
        Needless("they tune parts of Redis that this server does not have"),
    ),
];

/// The needless directives that take several values, apart from `save`.
pub(super) const LISTS: &[&str] = &[
    "client-output-buffer-limit",
    "ignore-warnings",
    "io-threads-client-types",
    "latency-tracking-info-percentiles",
    "oom-score-adj-values",
    "priority-subnets",
    "rdma-bind",
    "shutdown-on-sigint",
    "shutdown-on-sigterm",
    "tls-expected-peer-name",
];

/// The directives whose value is a password.
pub(super) const PASSWORDS: [&str; 6] = [
    "masterauth",
    "primaryauth",
    "requirepass",
    "tls-alt-key-file-pass",
    "tls-client-key-file-pass",
    "tls-key-file-pass",
];

/// Returns the treatment of the directive `name`, which is in lower case; `None` if it is unknown.
pub(super) fn treatment(name: &str) -> Option<Treatment> {
    let has_name = |names: &str| names.split(' ').any(|known| known == name);
    let row = TABLE.iter().find(|(names, _)| has_name(names));
    row.map(|&(_, treatment)| treatment)
}
