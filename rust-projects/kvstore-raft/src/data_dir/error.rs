//! The errors of a data directory.

use std::io;
use std::path::PathBuf;

use raft::NodeId;
use replica::{OpenError, StateMachineError};

use super::engines::StateError;

use service::redis_files::RedisFiles;

/// The reason why a data directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum DataDirError {
    /// The directory belongs to another node.
    #[error("{} belongs to node {id}: pass `--id {id}`, or choose another directory", dir.display())]
    OtherNode {
        /// The data directory.
        dir: PathBuf,
        /// The node to which the directory belongs.
        id: NodeId,
    },
    /// The directory belongs to a node of another cluster.
    #[error("{} belongs to cluster `{name}`: pass `--cluster {name}`, or choose another directory", dir.display())]
    OtherCluster {
        /// The data directory.
        dir: PathBuf,
        /// The name of the cluster to which the directory belongs.
        name: String,
    },
    /// The directory was not made by `kvs-node`.
    #[error(
        "{} contains data of kvs-server. Start this node with an empty directory; then copy the data: run `kvs-admin copy --from redis://SERVER_HOST:PORT --to redis://NODE_HOST:PORT`",
        .0.display()
    )]
    ServerData(PathBuf),
    /// The directory is new, and has the data of Redis.
    #[error(
        "the cluster would start empty beside the data of Redis: {0}\nStart it with another --data-dir. To move the data in, then stop Redis and run:\n{commands}",
        commands = .0.commands(|file| format!("kvs-admin copy --from {file} --to redis://NODE_HOST:PORT"))
    )]
    RedisData(RedisFiles),
    /// Files of Redis have appeared or changed in the directory of a member.
    #[error(
        "a node does not load files of Redis, and these have appeared or changed in its directory: {0}\nMove them to another directory. To replace the cluster's data by theirs, then start the node, send FLUSHALL, and run `kvs-admin copy --from FILE --to redis://NODE_HOST:PORT`"
    )]
    UnknownRedisFiles(RedisFiles),
    /// The directory has a log, but its identity is missing.
    #[error(
        "{} contains a log, but no file NODE with the node's identity: restore that file, or replace this node with a new one that has an empty directory and another id",
        .0.display()
    )]
    NoIdentity(PathBuf),
    /// The file NODE or BOOT is damaged, or has a format that this version cannot read.
    #[error(
        "{} is damaged or has the format of another version, so nothing was changed: use the version that wrote it, or replace this node",
        .0.display()
    )]
    UnknownIdentity(PathBuf),
    /// The operating system gives no random numbers.
    #[error("cannot get random numbers from the operating system: {0}")]
    Random(io::Error),
    /// A file cannot be written.
    #[error("cannot write {}: {source}", path.display())]
    Write {
        /// The file that cannot be written.
        path: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
    /// A backup cannot be read.
    #[error("cannot read the backup: {0}")]
    Backup(io::Error),
    /// The directory does not belong to a node of a cluster.
    #[error("{} is not the data directory of a node that belongs to a cluster", .0.display())]
    NoNode(PathBuf),
    /// The node is not a member according to its own log.
    #[error(
        "node {0} was removed from its cluster, or has not finished joining it: use the data directory of another node, or restore a backup"
    )]
    NotMember(NodeId),
    /// The log lost entries that this node may have acknowledged.
    #[error(
        "{what}; this node must not vote any more: replace it with a new one that has an empty directory and another id"
    )]
    Damaged {
        /// The damaged file, the offset, and the damage.
        what: String,
    },
    /// A file or the engine failed.
    #[error(transparent)]
    Storage(#[from] storage::Error),
    /// The state cannot be opened.
    #[error(transparent)]
    State(#[from] StateError),
    /// The log failed.
    #[error(transparent)]
    Log(#[from] raft_log::Error),
    /// The state cannot be decoded, for example because a newer version of this program wrote it.
    #[error(transparent)]
    StateMachine(#[from] StateMachineError),
    /// The state and the log do not belong together.
    #[error(transparent)]
    Open(#[from] OpenError),
}

impl DataDirError {
    /// Returns whether the data itself is damaged or missing, so that a restart does not help.
    pub(crate) fn is_fatal(&self) -> bool {
        matches!(
            self,
            Self::Damaged { .. }
                | Self::NoIdentity(_)
                | Self::UnknownIdentity(_)
                | Self::StateMachine(_)
                | Self::State(StateError::NoName(_))
                | Self::Open(_)
        )
    }
}
