//! The connections and messages of nodes, operators and TiKV clients.

pub(crate) mod addresses;
pub(crate) mod admin_client;
pub(crate) mod client_memory;
pub(crate) mod listener;
pub(crate) mod peer_protocol;
