//! Keyspace notifications.

use storage::Batch;

use crate::Context;
use crate::keyspace::Kind;

/// A group of events that `notify-keyspace-events` turns on or off.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Class {
    Generic,
    String,
    Collection(Kind),
}

impl Context<'_> {
    /// Publishes that `event`, such as `lpush`, has happened to `key`.
    pub(crate) fn notify(&self, _batch: &mut Batch, _class: Class, _event: &str, _key: &[u8]) {}
}
