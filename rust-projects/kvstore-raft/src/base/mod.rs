//! Foundations of all other modules: configuration, security, messages between nodes, metrics.

pub(crate) mod access;
pub(crate) mod admin_client;
mod anonymous_tls;
pub(crate) mod authentication;
pub(crate) mod config;
pub(crate) mod connections;
pub(crate) mod handshake;
pub(crate) mod http_listener;
pub(crate) mod metrics;
pub(crate) mod peer_protocol;
mod request_memory;
pub(crate) mod tls;
pub(crate) mod token;

use std::time::{SystemTime, UNIX_EPOCH};

/// Returns the current time in milliseconds since 1970.
pub(crate) fn now_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    u64::try_from(since.unwrap_or_default().as_millis()).unwrap_or(u64::MAX)
}
