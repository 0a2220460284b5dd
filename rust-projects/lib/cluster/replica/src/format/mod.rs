//! The encoding of requests, log entries and snapshots.

pub(crate) mod attest;
pub(crate) mod codec;
pub(crate) mod member;
pub(crate) mod record;
pub(crate) mod region;
pub(crate) mod request;
pub(crate) mod stream;
