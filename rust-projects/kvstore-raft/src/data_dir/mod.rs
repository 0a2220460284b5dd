//! A node's data directory: its identity, the log, and the engines of the state machine.

pub(crate) mod engines;
mod error;
pub(crate) mod identity;
pub(crate) mod marker;
pub(crate) mod open;
pub(crate) mod restore;
pub(crate) mod safe_points;

pub use error::DataDirError;
