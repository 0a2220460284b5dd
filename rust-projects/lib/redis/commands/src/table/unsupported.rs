//! The commands of Redis 7.2 that this server does not have, and what to use instead.

use resp::Reply;

/// Names of commands, separated by spaces, and the advice for them.
pub(crate) const UNSUPPORTED: [(&str, &str); 9] = [
    (
        "PSYNC REPLCONF REPLICAOF SLAVEOF SYNC",
        "use `kvs-node` for replication, and `kvs-admin copy` to copy data",
    ),
    ("FAILOVER", "use `kvs-admin cluster transfer`"),
    (
        "ASKING MIGRATE RESTORE-ASKING",
        "slots never move; use `DUMP` and `RESTORE`, or `kvs-admin copy`",
    ),
    ("MODULE", "use `EVAL` for your own operations"),
    ("BGREWRITEAOF", "the server compacts its files by itself"),
    ("SHUTDOWN", "send SIGTERM to the server"),
    (
        "SWAPDB",
        "use `SELECT` to change the database, or `RENAME` to replace keys",
    ),
    ("LATENCY", "use `SLOWLOG` or the Prometheus metrics"),
    (
        "DEBUG PFDEBUG PFSELFTEST",
        "it serves the tests of Redis; use `INFO`, `OBJECT` or `kvs-admin verify`",
    ),
];

/// Commands, and those of their subcommands in Redis 7.2 that this server does not have.
pub(super) const MISSING_SUBCOMMANDS: [(&str, &str); 8] = [
    ("acl", "load log"),
    ("client", "pause unpause"),
    (
        "cluster",
        "addslots addslotsrange bumpepoch count-failure-reports countkeysinslot delslots \
         delslotsrange failover flushslots forget getkeysinslot keyslot links meet replicas \
         replicate reset saveconfig set-config-epoch setslot slaves",
    ),
    ("config", "rewrite"),
    (
        "latency",
        "doctor graph help histogram history latest reset",
    ),
    ("memory", "doctor malloc-stats purge stats"),
    ("module", "help list load loadex unload"),
    ("script", "debug"),
];

/// Returns true if only Redis has the command `name`, such as `shutdown` or `config|rewrite`.
pub(crate) fn is_missing(name: &str) -> bool {
    let Some((command, subcommand)) = name.split_once('|') else {
        return refusal(name.as_bytes()).is_some();
    };
    MISSING_SUBCOMMANDS.iter().any(|(known, subcommands)| {
        *known == command && subcommands.split(' ').any(|known| known == subcommand)
    })
}

/// Returns the error for the command `name` if it is one of these.
pub(crate) fn refusal(name: &[u8]) -> Option<Reply> {
    UNSUPPORTED.iter().find_map(|(names, advice)| {
        let mut names = names.split(' ');
        let name = names.find(|known| name.eq_ignore_ascii_case(known.as_bytes()))?;
        // Client libraries recognise a missing command by the first words.
        Some(Reply::error(format!(
            "ERR unknown command '{name}': {advice}"
        )))
    })
}
