//! The replicated state, the state machine that applies the log to it, and its snapshots.

pub(crate) mod apply_state;
pub(crate) mod error;
pub(crate) mod hash;
pub(crate) mod machine;
pub(crate) mod registry;
pub(crate) mod sessions;
pub(crate) mod snapshot;
pub(crate) mod staging;
