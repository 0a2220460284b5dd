//! The result of [`crate::Request::execute`]: a reply, and the changes that the request makes.

use bytes::Bytes;
use storage::Batch;

use crate::layout::{default_key, lock_key, write_key};
use crate::{Lock, MvccReader, Timestamp, Write};

/// A reply, and the changes that must be durable before it is sent.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Effects<T> {
    /// Reply for the client, to be sent once `changes` are durable.
    pub reply: T,
    /// Changes to write as one batch. Empty if the request changes nothing, for example when it is
    /// repeated.
    pub changes: Batch,
}

/// The stored data that a request reads, and the changes that the request has made so far.
///
/// Reads do not see the changes. Each request therefore handles each key only once.
pub(crate) struct Draft<'a> {
    pub(crate) columns: MvccReader<'a>,
    changes: Batch,
}

impl<'a> Draft<'a> {
    pub(crate) fn new(columns: MvccReader<'a>) -> Self {
        Self {
            columns,
            changes: Batch::new(),
        }
    }

    pub(crate) fn put_lock(&mut self, key: &[u8], lock: &Lock) {
        self.changes.put(lock_key(key), lock.encode());
    }

    pub(crate) fn delete_lock(&mut self, key: &[u8]) {
        self.changes.delete(lock_key(key));
    }

    pub(crate) fn put_write(&mut self, key: &[u8], commit_ts: Timestamp, write: &Write) {
        self.changes.put(write_key(key, commit_ts), write.encode());
    }

    pub(crate) fn delete_write(&mut self, key: &[u8], commit_ts: Timestamp) {
        self.changes.delete(write_key(key, commit_ts));
    }

    pub(crate) fn put_value(&mut self, key: &[u8], start_ts: Timestamp, value: Bytes) {
        self.changes.put(default_key(key, start_ts), value);
    }

    pub(crate) fn delete_value(&mut self, key: &[u8], start_ts: Timestamp) {
        self.changes.delete(default_key(key, start_ts));
    }

    pub(crate) fn finish<T>(self, reply: T) -> Effects<T> {
        Effects {
            reply,
            changes: self.changes,
        }
    }
}
