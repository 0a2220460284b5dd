//! How a node becomes a member: the initial members of a new cluster find each other, and other nodes join the cluster later.

pub(crate) mod initial_members;
pub(crate) mod join;

use crate::base::admin_client::AdminError;
use crate::base::tls::AddressError;
use crate::base::token::TokenError;
use crate::data_dir::DataDirError;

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
    /// Returns true if this node tried to join a cluster, and the cluster has certainly not added it.
    pub(crate) fn is_refused_join(&self) -> bool {
        matches!(self, Self::Join(error) if !matches!(error, AdminError::Cut { .. } | AdminError::Other { .. }))
    }
}
