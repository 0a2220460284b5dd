//! The errors of `kvs-node run`, and their exit codes.

use std::net::SocketAddr;
use std::path::PathBuf;

use raft::NodeId;
use resp_server::StartError;

use crate::auth::access::AccessError;
use crate::auth::token::TokenError;
use crate::bootstrap::BootstrapError;
use crate::data_dir::DataDirError;
use crate::node::thread::NodeError;
use crate::transport::addresses::ListenError;
use crate::transport::admin_client::AdminError;

/// Exit code for a failure that may pass.
pub(crate) const FAILURE: u8 = 1;
/// Exit code for an invalid command line.
pub(crate) const MISUSE: u8 = 2;
/// Exit code for a failure of the disk or the data.
const DATA_FAILURE: u8 = 3;
/// Exit code of a node that its cluster does not accept.
const NOT_A_MEMBER: u8 = 4;

/// The reason why a node does not start, or stopped with an error.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// The options that control access cannot be used.
    #[error(transparent)]
    Access(#[from] AccessError),
    /// Other machines can reach the address for metrics, but `--metrics-public` is missing.
    #[error(
        "--metrics-addr {0} can be reached from other machines, and metrics have no password: use a loopback address, or add --metrics-public"
    )]
    MetricsNotLoopback(SocketAddr),
    /// The file of `--token-file` cannot be used.
    #[error(transparent)]
    Token(#[from] TokenError),
    /// The node cannot listen on an address, for example because the port is in use.
    #[error(transparent)]
    Listen(#[from] ListenError),
    /// The node cannot serve Redis clients.
    #[error(transparent)]
    Clients(#[from] StartError),
    /// The data directory cannot be used.
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    /// The node did not become a member of a cluster.
    #[error(transparent)]
    Bootstrap(#[from] BootstrapError),
    /// This node was removed from its cluster.
    #[error(
        "node {0} was removed from its cluster and cannot return: delete its data directory, and start a new node with --join and an --id that was never used"
    )]
    Removed(NodeId),
    /// This node has found evidence of a rollback or of a divergence, now or in an earlier run.
    #[error(
        "node {node} cannot be trusted, and has stopped: {evidence}. Keep {}, because it may hold the only copy of acknowledged writes. To replace the node, run `kvs-admin cluster remove {node}`, start a new node with --join, an empty --data-dir and an --id that was never used, and promote it. See \"Replace an untrusted node\" in docs/store/operator.md", dir.display()
    )]
    Untrusted {
        /// The id of this node.
        node: NodeId,
        /// The data directory.
        dir: PathBuf,
        /// The description of the [`replica::Evidence`].
        evidence: String,
    },
    /// A service failed.
    #[error("a service of the node failed: {0}")]
    Service(String),
    /// The node stopped with an error.
    #[error(transparent)]
    Node(#[from] NodeError),
}

impl RunError {
    /// Returns the exit code of `kvs-node run`: 1 for a failure that may pass, 2 for wrong options,
    /// 3 for a failure of the disk or the data, 4 if the cluster does not accept the node.
    #[must_use]
    pub fn exit_code(&self) -> u8 {
        match self {
            Self::Clients(error) if error.is_misuse() => MISUSE,
            Self::Access(_)
            | Self::Listen(ListenError::Unprotected(..) | ListenError::NotAdvertised(_))
            | Self::MetricsNotLoopback(_)
            | Self::Token(_)
            | Self::DataDir(DataDirError::RedisData(_))
            | Self::Bootstrap(
                BootstrapError::DataDir(DataDirError::RedisData(_))
                | BootstrapError::Token(_)
                | BootstrapError::TokenNeeded
                | BootstrapError::NewTokenNeeded
                | BootstrapError::NoData { .. }
                | BootstrapError::OtherToken(_)
                | BootstrapError::ShortToken,
            ) => MISUSE,
            Self::Node(NodeError::PeerAddress(_) | NodeError::Thread(_)) => FAILURE,
            Self::Node(_) | Self::Untrusted { .. } => DATA_FAILURE,
            Self::DataDir(error) | Self::Bootstrap(BootstrapError::DataDir(error))
                if error.is_fatal() =>
            {
                DATA_FAILURE
            }
            Self::Removed(_)
            | Self::Bootstrap(
                BootstrapError::Refused(_)
                | BootstrapError::OtherCluster { .. }
                | BootstrapError::Conflict(_)
                | BootstrapError::Join(AdminError::Refused(_) | AdminError::Token(_)),
            ) => NOT_A_MEMBER,
            _ => FAILURE,
        }
    }
}
