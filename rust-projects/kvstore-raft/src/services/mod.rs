//! The services of a node, one module for each kind of client. These modules do not import each
//! other.

pub(crate) mod admin;
pub(crate) mod http;
pub(crate) mod redis;
pub(crate) mod tikv;
