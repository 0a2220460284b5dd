//! Authentication of clients, nodes and operators: passwords, certificates and the token.

pub(crate) mod access;
mod anonymous_tls;
pub(crate) mod authentication;
pub(crate) mod handshake;
mod short_chains;
pub(crate) mod tls;
pub(crate) mod token;
