//! The description of the nodes of a development cluster.

use std::net::SocketAddr;

/// The name of the cluster.
pub(super) const CLUSTER: &str = "dev";

/// The id and the addresses of a node.
#[derive(Clone, Copy)]
pub(super) struct Node {
    pub(super) id: u16,
    pub(super) addr: SocketAddr,
    pub(super) peer_addr: SocketAddr,
    pub(super) metrics_addr: Option<SocketAddr>,
}
