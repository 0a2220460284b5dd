//! The errors of founding and joining a cluster.

use crate::auth::tls::AddressError;
use crate::auth::token::{CREATE_TOKEN, MIN_TOKEN_CHARS, TokenError};
use crate::data_dir::DataDirError;
use crate::transport::admin_client::AdminError;

/// The reason why a node does not become a member of a cluster.
#[derive(Debug, thiserror::Error)]
pub enum BootstrapError {
    /// The token file cannot be used.
    #[error(transparent)]
    Token(#[from] TokenError),
    /// The option `--join` was passed without `--token-file`.
    #[error(
        "--join needs --token-file: pass the file TOKEN from a member's data directory, or a copy of that file"
    )]
    TokenNeeded,
    /// An initial member of a new cluster has no `--token-file`, and cannot use the token in the
    /// user's home directory.
    #[error(
        "the new cluster needs a token: create one with `{CREATE_TOKEN}`, and start all initial members with `--token-file token`. If the cluster exists already, check --data-dir"
    )]
    NewTokenNeeded,
    /// The token of `--token-file` is too short.
    #[error(
        "the token in --token-file has fewer than {MIN_TOKEN_CHARS} characters: create a random one with `{CREATE_TOKEN}`"
    )]
    ShortToken,
    /// Neither `--token-file` nor `--previous-token-file` contains the token of the data directory.
    #[error(
        "the token in --token-file differs from the one in {}: omit --token-file. To change the token, pass a copy of that file as --previous-token-file", .0.display()
    )]
    OtherToken(std::path::PathBuf),
    /// This node has created a cluster of one node, but another cluster with the same token has a
    /// member with its number and address. Contains the file that records this.
    #[error(
        "node 1 started without data and created a new cluster, but an existing cluster expects its node 1 at this address: check --data-dir, and that its disk is mounted. To keep the new cluster, choose another --peer-addr and delete {}", .0.display()
    )]
    Conflict(std::path::PathBuf),
    /// A node other than node 1 has no data, and neither `--peer` nor `--join`.
    #[error(
        "{} contains no data of node {id}: check --data-dir, and that its disk is mounted. A new node needs --peer or --join; a new cluster of one node needs --id 1", dir.display()
    )]
    NoData {
        /// The data directory.
        dir: std::path::PathBuf,
        /// The number of the node.
        id: u64,
    },
    /// The cluster, or one of its initial members, refuses this node.
    #[error("{0}")]
    Refused(String),
    /// The option `--join` or its token does not match the cluster of the data directory.
    #[error("{} already belongs to a cluster, and --join {addr} or --token-file does not match that cluster: use an empty --data-dir to join another cluster, or omit --join", dir.display())]
    OtherCluster {
        /// The data directory.
        dir: std::path::PathBuf,
        /// The address of `--join`.
        addr: String,
    },
    /// The cluster could not be joined.
    #[error("this node could not join the cluster: {0}")]
    Join(AdminError),
    /// The address of an initial member cannot be used.
    #[error("the address of a peer cannot be used: {0}")]
    PeerAddress(AddressError),
    /// The identity or the token cannot be stored.
    #[error(transparent)]
    DataDir(#[from] DataDirError),
}

impl BootstrapError {
    /// Returns true if it is certain that no other node has stored this node's identity.
    pub(crate) fn left_no_trace(&self) -> bool {
        match self {
            Self::Join(error) => {
                !matches!(error, AdminError::Cut { .. } | AdminError::Other { .. })
            }
            other => matches!(
                other,
                Self::NewTokenNeeded | Self::ShortToken | Self::NoData { .. }
            ),
        }
    }
}
