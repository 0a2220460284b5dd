//! The cache of a contract's events in final blocks.
//!
//! It is the file `events/ADDRESS-FIRST_BLOCK`: a CRC-32, and then [`Stored`] in RLP.

use std::fs;
use std::path::Path;

use alloy_primitives::{B256, Log};
use alloy_rlp::{RlpDecodable, RlpEncodable};

use crate::{Contract, Event, files};

/// All events of a contract before a block.
#[derive(Debug)]
pub(super) struct History {
    pub events: Vec<Event>,
    /// The first block whose events are not included.
    pub next_block: u64,
}

#[derive(RlpEncodable, RlpDecodable)]
struct Stored {
    next_block: u64,
    events: Vec<StoredEvent>,
}

#[derive(RlpEncodable, RlpDecodable)]
struct StoredEvent {
    block: u64,
    block_hash: B256,
    transaction: B256,
    log: Log,
}

impl History {
    pub(super) fn empty(contract: Contract) -> Self {
        Self::before(contract.first_block, &[])
    }

    /// Keeps those of `events` that come before `next_block`.
    pub(super) fn before(next_block: u64, events: &[Event]) -> Self {
        let count = events.partition_point(|event| event.block < next_block);
        Self {
            events: events[..count].to_vec(),
            next_block,
        }
    }

    /// Reads a cache, unless it is missing or damaged.
    pub(super) fn load(path: &Path) -> Option<Self> {
        let bytes = fs::read(path).ok()?;
        let (checksum, body) = bytes.split_first_chunk()?;
        if *checksum != crc32fast::hash(body).to_le_bytes() {
            return None;
        }

        let Stored { next_block, events } = alloy_rlp::decode_exact(body).ok()?;
        let events = events.into_iter().map(|stored| Event {
            block: stored.block,
            block_hash: stored.block_hash,
            transaction: stored.transaction,
            log: stored.log,
        });
        Some(Self {
            events: events.collect(),
            next_block,
        })
    }

    /// Replaces the cache, if there is a path. Ignores errors, because a full disk must not keep
    /// the user from reading.
    pub(super) fn save(&self, path: Option<&Path>) {
        let Some(path) = path else { return };

        let events = self.events.iter().map(|event| StoredEvent {
            block: event.block,
            block_hash: event.block_hash,
            transaction: event.transaction,
            log: event.log.clone(),
        });
        let body = alloy_rlp::encode(Stored {
            next_block: self.next_block,
            events: events.collect(),
        });

        let checksum = crc32fast::hash(&body).to_le_bytes();
        let _ = files::replace_cache(path, &[&checksum, &body[..]].concat());
    }
}
