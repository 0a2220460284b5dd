//! Reads the values of a scan over the whole store, as for a Raft snapshot or a backup.
//!
//! Neighbouring keys have their values anywhere in the log, so each value that is not cached takes
//! a random read. Once a scan has missed the cache often, it reads ahead on several threads, which
//! uses more cores and keeps the disk's queue filled.

use std::collections::VecDeque;
use std::{panic, thread};

use bytes::Bytes;

use super::cache::Allowance;
use super::index::{Scan, ScanItem};
use super::read::Pin;
use crate::Result;

/// Number of threads that read a window, including the caller's.
const THREADS: usize = 4;
/// A window ends when it has this many pairs, or this many bytes of keys and values.
const WINDOW_PAIRS: usize = 8192;
const WINDOW_BYTES: usize = 2 << 20;

type Pair = (Bytes, Bytes);

/// An iterator over the keys of a [`Scan`] and their values.
pub(super) struct FullScan<'a> {
    keys: Scan<'a>,
    pin: Pin,
    allowance: Allowance,
    /// The pairs that were read ahead, in the order of the scan.
    window: VecDeque<Result<Pair>>,
}

impl<'a> FullScan<'a> {
    /// `pin` must keep the versions that `keys` yields.
    pub(super) fn new(keys: Scan<'a>, pin: Pin) -> Self {
        Self {
            keys,
            pin,
            allowance: Allowance::of_scan(),
            window: VecDeque::new(),
        }
    }

    fn should_read_ahead(&self) -> bool {
        self.allowance.is_spent() && self.pin.shared.options.background
    }

    fn next_window(&mut self) -> Vec<ScanItem> {
        let mut items = Vec::new();
        let mut bytes = 0;
        while items.len() < WINDOW_PAIRS
            && bytes < WINDOW_BYTES
            && let Some(item) = self.keys.next()
        {
            bytes += item.key.len() + item.version.value_len().unwrap_or(0);
            items.push(item);
        }
        items
    }

    fn read_ahead(&mut self) {
        let items = self.next_window();
        let read = |part: &[ScanItem]| -> Vec<Result<Bytes>> {
            let value = |item| self.pin.value_of(item, &Allowance::none());
            part.iter().map(value).collect()
        };

        let values = thread::scope(|scope| {
            let mut parts = items.chunks(items.len().div_ceil(THREADS).max(1));
            let own_part = parts.next().unwrap_or_default();
            let spawn = |part| thread::Builder::new().spawn_scoped(scope, move || read(part));
            let readers: Vec<_> = parts.map(|part| (part, spawn(part))).collect();

            let mut values = read(own_part);
            for (part, reader) in readers {
                values.extend(match reader {
                    Ok(reader) => reader
                        .join()
                        .unwrap_or_else(|panic| panic::resume_unwind(panic)),
                    // The process may have reached its limit on threads.
                    Err(_) => read(part),
                });
            }
            values
        });

        let pairs = items.into_iter().zip(values);
        self.window
            .extend(pairs.map(|(item, value)| Ok((item.key, value?))));
    }
}

impl Iterator for FullScan<'_> {
    type Item = Result<Pair>;

    fn next(&mut self) -> Option<Self::Item> {
        if let Some(pair) = self.window.pop_front() {
            return Some(pair);
        }
        if self.should_read_ahead() {
            self.read_ahead();
            return self.window.pop_front();
        }

        let item = self.keys.next()?;
        let value = self.pin.value_of(&item, &self.allowance);
        Some(value.map(|value| (item.key, value)))
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Arc;

    use super::super::{LogEngine, Options};
    use super::*;
    use crate::file::fault::FaultFs;
    use crate::{Batch, Direction, Engine, KeyRange};

    #[test]
    fn reading_ahead_yields_the_pinned_pairs_in_order() {
        for (count, value_len) in [
            (0, 0),
            (1, 0),
            (THREADS + 1, 8),
            (WINDOW_PAIRS, 8),
            (WINDOW_PAIRS + 1, 8),
            (3, WINDOW_BYTES / 2),
        ] {
            let options = Options {
                reserve_bytes: 0,
                files: Arc::new(FaultFs::new()),
                ..Options::default()
            };
            let engine = LogEngine::open(Path::new("/data"), options).unwrap();
            let pair = |number: usize| -> Pair {
                let key = number.to_be_bytes();
                (
                    key.to_vec().into(),
                    key.repeat(value_len / key.len()).into(),
                )
            };
            let mut batch = Batch::new();
            for (key, value) in (0..count).map(pair) {
                batch.put(key, value);
            }
            engine.write(&batch).unwrap();

            let shared = &engine.shared;
            let pin = Pin::new(shared, || shared.visible());
            let keys = shared.scan(&KeyRange::all(), Direction::Reverse, pin.seq);
            let mut scan = FullScan::new(keys, pin);
            scan.allowance = Allowance::none();
            engine.put(&0_usize.to_be_bytes(), b"newer").unwrap();

            assert!(scan.should_read_ahead());
            let expected = (0..count).rev().map(pair);
            assert!(scan.map(Result::unwrap).eq(expected), "{count} pairs");
        }
    }
}
