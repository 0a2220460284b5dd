//! The changes of a turn that are not submitted to the engine yet.
//!
//! A request that does not read, such as a plain SET, need not wait until earlier changes are in
//! the engine. So consecutive writes form one batch, with one frame in the log. A read submits the
//! pending changes first.
//!
//! ```text
//!   SET a 1   SET b 2   INCR a           SET c 3   end of the turn
//!   `-- pending --'     reads: submit    `-- pending --'  submit
//! ```

use std::cell::RefCell;

use bytes::Bytes;
use executor::Effects;
use resp::Reply;
use storage::{Batch, Direction, Durability, Entries, Error, KeyRange, Keys, Reader, Result};

/// Number and size of the pending changes at which they are submitted. Larger batches are not
/// cheaper per request.
const MAX_OPS: usize = 128;
const MAX_BYTES: usize = 64 << 10;

#[derive(Debug, Default)]
pub(super) struct PendingChanges {
    batch: Batch,
    bytes: usize,
    requests: Vec<PendingRequest>,
    /// The error replies to the requests that the engine has refused, with their indexes.
    refused: Vec<(usize, Reply)>,
    /// True once the engine has said that it is poisoned. It rejects all later batches unchanged.
    is_poisoned: bool,
    /// The encoded messages of the whole turn, with the indexes of their requests' replies.
    messages: Vec<(Option<usize>, Vec<u8>)>,
}

/// A request whose changes are in the pending batch.
#[derive(Debug)]
struct PendingRequest {
    reply_index: usize,
    /// The index in the batch after its last change.
    end: usize,
    /// See [`Effects::needs_space`].
    needs_space: bool,
}

impl PendingChanges {
    /// Discards what a panic has left unfinished.
    pub(super) fn clear(&mut self) {
        self.clear_batch();
        self.refused.clear();
        self.messages.clear();
    }

    /// Takes the messages of a request. A step of expiry or eviction has no `index`.
    #[inline]
    pub(super) fn add_messages(&mut self, index: Option<usize>, effects: &mut Effects) {
        if !effects.messages.is_empty() {
            self.messages
                .push((index, std::mem::take(&mut effects.messages)));
        }
    }

    /// Takes the changes of the request whose reply has this `index`.
    #[inline]
    pub(super) fn add(&mut self, index: usize, effects: &mut Effects, engine: &dyn Durability) {
        self.add_messages(Some(index), effects);
        if effects.batch.is_empty() {
            return;
        }

        self.bytes += effects.written_bytes;
        self.batch.append(&mut effects.batch);
        self.requests.push(PendingRequest {
            reply_index: index,
            end: self.batch.len(),
            needs_space: effects.needs_space,
        });

        if self.batch.len() >= MAX_OPS || self.bytes >= MAX_BYTES {
            self.submit(engine);
        }
    }

    #[inline]
    pub(super) fn submit(&mut self, engine: &dyn Durability) {
        if !self.batch.is_empty() {
            if let Err(error) = engine.submit(&self.batch) {
                self.submit_singly(engine, &error);
            }
            self.clear_batch();
        }
    }

    /// Submits the last changes, and replaces the reply to each refused request by an error.
    /// Returns the messages of the other requests.
    pub(super) fn finish(&mut self, engine: &dyn Durability, replies: &mut [Reply]) -> Vec<u8> {
        self.submit(engine);

        let mut accepted = Vec::new();
        for (index, messages) in self.messages.drain(..) {
            let is_refused = self
                .refused
                .iter()
                .any(|&(refused, _)| Some(refused) == index);
            if !is_refused {
                accepted.extend(messages);
            }
        }

        for (index, reply) in self.refused.drain(..) {
            replies[index] = reply;
        }
        accepted
    }

    /// Submits the changes of each request alone, after the whole batch failed with `error`. So a
    /// change that the engine refuses does not affect other requests.
    #[cold]
    fn submit_singly(&mut self, engine: &dyn Durability, error: &Error) {
        let mut start = 0;
        for request in &self.requests {
            let result = match error {
                Error::KeyTooLarge { .. }
                | Error::ValueTooLarge { .. }
                | Error::BatchTooLarge { .. }
                | Error::TooManyKeys { .. }
                | Error::DiskFull { .. } => {
                    let changes = &self.batch.ops()[start..request.end];
                    let mut own_batch = Batch::from_iter(changes.iter().cloned());
                    own_batch.set_frees_space(!request.needs_space);
                    engine.submit(&own_batch)
                }
                _ => Err(error.clone()),
            };
            if let Err(error) = result {
                let reply = error_reply(&error, self.is_poisoned);
                self.refused.push((request.reply_index, reply));
            }
            start = request.end;
        }
        self.is_poisoned |= matches!(error, Error::Poisoned { .. });
    }

    fn clear_batch(&mut self) {
        self.batch.clear();
        self.bytes = 0;
        self.requests.clear();
    }
}

/// Returns the reply to a request whose changes the engine has refused with `error`.
fn error_reply(error: &Error, was_poisoned: bool) -> Reply {
    Reply::error(match error {
        Error::DiskFull { .. } => format!("ERR disk full: {error}"),
        Error::TooManyKeys { max } => format!(
            "ERR the engine can delete only {max} records at once within --max-memory; nothing was done, delete the keys in batches with SCAN and DEL"
        ),
        // The engine may have failed during this write. Only a restart shows whether it exists.
        Error::Poisoned { .. } if !was_poisoned => format!("UNKNOWN outcome: {error}"),
        _ => format!("ERR {error}"),
    })
}

/// The latest state of the engine. A read submits the pending changes first.
pub(super) struct PendingReader<'a> {
    pub(super) engine: &'a dyn Durability,
    pub(super) pending: &'a RefCell<PendingChanges>,
}

impl<'a> PendingReader<'a> {
    fn reader(&self) -> &'a dyn Reader {
        self.pending.borrow_mut().submit(self.engine);
        self.engine.latest()
    }
}

impl Reader for PendingReader<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.reader().get(key)
    }

    fn multi_get(&self, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>> {
        self.reader().multi_get(keys)
    }

    fn contains(&self, key: &[u8]) -> Result<bool> {
        self.reader().contains(key)
    }

    fn value_len(&self, key: &[u8]) -> Result<Option<usize>> {
        self.reader().value_len(key)
    }

    fn scan(&self, range: &KeyRange, direction: Direction) -> Entries<'_> {
        self.reader().scan(range, direction)
    }

    fn scan_keys(&self, range: &KeyRange, direction: Direction) -> Keys<'_> {
        self.reader().scan_keys(range, direction)
    }

    fn value_lens(&self, range: &KeyRange) -> Result<Vec<(Bytes, usize)>> {
        self.reader().value_lens(range)
    }

    fn nth_key(
        &self,
        range: &KeyRange,
        direction: Direction,
        skipped: usize,
    ) -> Result<Option<Bytes>> {
        self.reader().nth_key(range, direction, skipped)
    }

    fn count_keys(&self, range: &KeyRange) -> Result<u64> {
        self.reader().count_keys(range)
    }

    fn counts_fast(&self) -> bool {
        self.engine.latest().counts_fast()
    }

    fn usage(&self, column: u8) -> Result<storage::Usage> {
        self.reader().usage(column)
    }
}
