//! The files in `events/` that keep a contract's events in final blocks.
//!
//! Each is a CRC-32 followed by RLP. Failed writes are ignored, because a full disk must not keep
//! the user from reading, and so are corrupt files.

use std::collections::HashMap;
use std::fs;
use std::path::{Path, PathBuf};

use alloy_primitives::{B128, B256, Log};
use alloy_rlp::{Decodable, Encodable, RlpDecodable, RlpEncodable};
use smart_contracts::events::Checksum;

use crate::{Event, files};

/// Growth after which a download is saved again. This keeps the total of all writes linear.
const SAVE_AFTER_PERCENT: usize = 5;

/// All events of a contract before a block.
#[derive(Debug)]
pub(super) struct History {
    events: Vec<Event>,
    /// The length of the prefix of `events` that has each checksum.
    lengths: HashMap<Checksum, usize>,
    /// The first block whose events are not included.
    pub next_block: u64,
}

impl History {
    /// Keeps those of `events` that come before `next_block`.
    pub(super) fn before(next_block: u64, events: &[Event]) -> Self {
        let count = events.partition_point(|event| event.block < next_block);
        let events = events[..count].to_vec();

        let mut checksum = Checksum::EMPTY;
        let mut lengths = HashMap::from([(checksum, 0)]);
        for (event, length) in events.iter().zip(1..) {
            checksum = checksum.append(event);
            lengths.insert(checksum, length);
        }

        Self {
            events,
            lengths,
            next_block,
        }
    }

    pub(super) fn events(&self) -> &[Event] {
        &self.events
    }

    /// Returns the prefix of the events that has this checksum.
    pub(super) fn up_to(&self, checksum: Checksum) -> Option<&[Event]> {
        Some(&self.events[..*self.lengths.get(&checksum)?])
    }

    pub(super) fn load(path: &Path) -> Option<Self> {
        let StoredHistory { next_block, events } = read(path)?;
        let events = Vec::from_iter(events.into_iter().map(Event::from));
        Some(Self::before(next_block, &events))
    }

    pub(super) fn save(&self, path: Option<&Path>) {
        let stored = StoredHistory {
            next_block: self.next_block,
            events: self.events.iter().map(StoredEvent::from).collect(),
        };
        write(path, &stored);
    }
}

/// The events that a read has received so far. An interrupted read resumes with them.
pub(super) struct Download {
    /// For the checksum after each event, the checksum before it and the event.
    links: HashMap<Checksum, (Checksum, Event)>,
    /// Number of links at the time of the last save.
    saved: usize,
    /// The last block whose events are saved.
    finalized: u64,
    path: Option<PathBuf>,
}

impl Download {
    pub(super) fn resume(path: Option<PathBuf>, finalized: u64) -> Self {
        let stored: Vec<StoredLink> = path.as_deref().and_then(read).unwrap_or_default();
        let mut download = Self {
            links: HashMap::new(),
            saved: stored.len(),
            finalized,
            path,
        };

        for StoredLink { previous, event } in stored {
            download.insert(Checksum(previous), event.into());
        }
        download
    }

    /// Adds the logs of a reply, in which each event is followed by its link.
    pub(super) fn add(&mut self, logs: &[Event]) {
        for (event, next) in logs.iter().zip(logs.iter().skip(1)) {
            if let Some(previous) = Checksum::from_link(next) {
                self.insert(previous, event.clone());
            }
        }
    }

    fn insert(&mut self, previous: Checksum, event: Event) {
        self.links
            .insert(previous.append(&event), (previous, event));
    }

    /// Returns the previous checksum, and the event that has led from it to `checksum`.
    pub(super) fn get(&self, checksum: Checksum) -> Option<&(Checksum, Event)> {
        self.links.get(&checksum)
    }

    pub(super) fn save_progress(&mut self) {
        if self.links.len() <= self.saved + self.saved * SAVE_AFTER_PERCENT / 100 {
            return;
        }

        let links = self.links.values();
        let stored = links
            .filter(|(_, event)| event.block <= self.finalized)
            .map(|(previous, event)| StoredLink {
                previous: previous.0,
                event: event.into(),
            });
        write(self.path.as_deref(), &Vec::from_iter(stored));
        self.saved = self.links.len();
    }

    /// Removes the file of a complete download.
    pub(super) fn finish(self) {
        if let Some(path) = self.path {
            let _ = fs::remove_file(path);
        }
    }
}

#[derive(RlpEncodable, RlpDecodable)]
struct StoredHistory {
    next_block: u64,
    events: Vec<StoredEvent>,
}

#[derive(RlpEncodable, RlpDecodable)]
struct StoredLink {
    previous: B128,
    event: StoredEvent,
}

#[derive(RlpEncodable, RlpDecodable)]
struct StoredEvent {
    block: u64,
    block_hash: B256,
    transaction: B256,
    log: Log,
}

impl From<&Event> for StoredEvent {
    fn from(event: &Event) -> Self {
        Self {
            block: event.block,
            block_hash: event.block_hash,
            transaction: event.transaction,
            log: event.log.clone(),
        }
    }
}

impl From<StoredEvent> for Event {
    fn from(stored: StoredEvent) -> Self {
        Self {
            block: stored.block,
            block_hash: stored.block_hash,
            transaction: stored.transaction,
            log: stored.log,
        }
    }
}

fn read<T: Decodable>(path: &Path) -> Option<T> {
    let bytes = fs::read(path).ok()?;
    let (crc, body) = bytes.split_first_chunk()?;
    if *crc != crc32fast::hash(body).to_le_bytes() {
        return None;
    }

    alloy_rlp::decode_exact(body).ok()
}

fn write(path: Option<&Path>, content: &impl Encodable) {
    let Some(path) = path else { return };

    let body = alloy_rlp::encode(content);
    let crc = crc32fast::hash(&body).to_le_bytes();
    let _ = files::replace_cache(path, &[&crc, &body[..]].concat());
}
