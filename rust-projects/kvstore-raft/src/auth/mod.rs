//! Authentication of nodes, operators and TiKV clients: certificates and the token.

pub(crate) mod access;
mod anonymous_tls;
pub(crate) mod authentication;
pub(crate) mod handshake;
pub(crate) mod tls;
pub(crate) mod tls_config;
pub(crate) mod token;
