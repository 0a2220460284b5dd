//! The execution of requests on the leader, before their effects are in the log.

pub(crate) mod alarm;
pub(crate) mod job;
pub(crate) mod pending;
