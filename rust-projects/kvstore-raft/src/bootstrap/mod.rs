//! How a node becomes a member: the initial members of a new cluster find each other, and other
//! nodes join the cluster later.

mod error;
pub(crate) mod initial_members;
pub(crate) mod join;

pub use error::BootstrapError;
