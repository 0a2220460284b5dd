//! The tasks of a server. Each owns its state, works on the [`crate::server::Server`], and knows
//! none of the others.

pub(crate) mod admin;
pub(crate) mod announce;
pub(crate) mod changes;
pub(crate) mod clock;
pub(crate) mod maintenance;
pub(crate) mod proposals;
pub(crate) mod reads;
pub(crate) mod requests;
pub(crate) mod space;
pub(crate) mod stopping;
