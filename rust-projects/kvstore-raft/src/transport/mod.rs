//! Connections and messages on the peer port, and the limits on them.

pub(crate) mod admin_client;
pub(crate) mod connections;
pub(crate) mod http_listener;
pub(crate) mod peer_protocol;
pub(crate) mod request_memory;
