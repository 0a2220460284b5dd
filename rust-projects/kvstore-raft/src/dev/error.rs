//! The errors of `kvs-node dev`.

use std::io;
use std::path::PathBuf;

use crate::auth::token::TokenError;
use crate::data_dir::DataDirError;

/// The reason why a development cluster does not start, or ends.
#[derive(Debug, thiserror::Error)]
pub enum DevError {
    /// A port cannot be used.
    #[error(
        "cannot listen on port {port}: {source}; choose other ports with {option}, or free ports with {option} 0"
    )]
    Port {
        /// The port that a node would listen on.
        port: u32,
        /// The option that changes the port.
        option: &'static str,
        /// The operating system's error.
        source: io::Error,
    },
    /// The data directory cannot be used, for example because another cluster uses it.
    #[error("{0}; choose another --data-dir, or pass --ephemeral")]
    DataDir(#[from] storage::Error),
    /// The token of a new cluster cannot be created.
    #[error(transparent)]
    Token(#[from] DataDirError),
    /// The stored token cannot be read.
    #[error(transparent)]
    StoredToken(#[from] TokenError),
    /// An action did not reach a cluster in this directory.
    #[error("no cluster answers in {}: {}; pass the --data-dir of a running `kvs-node dev`", .0.display(), .1)]
    NotRunning(PathBuf, #[source] io::Error),
    /// The cluster did not carry out an action.
    #[error("{0}")]
    Refused(String),
    /// The data directory contains a cluster of another size.
    #[error("the cluster in {} was created with `--nodes {}`: pass this option, or choose another --data-dir", .0.display(), .1)]
    OtherSize(PathBuf, usize),
    /// A node has exited during the start, or all nodes have exited.
    #[error("the cluster has stopped, because nodes have exited: see their messages above")]
    Exited,
    /// A process could not be started or stopped.
    #[error("cannot start or stop a node: {0}")]
    Process(#[from] io::Error),
}
