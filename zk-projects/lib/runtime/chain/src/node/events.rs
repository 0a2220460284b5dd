//! Reading a contract's events, with a cache for those of final blocks.
//!
//! The cache is the file `events/ADDRESS-FIRST_BLOCK`: a CRC-32, and then [`Cache`] in RLP. It is
//! ignored if it is damaged, or if its last block is no longer part of the chain.

use std::fs;
use std::io::Write;
use std::ops::RangeInclusive;
use std::path::Path;
use std::time::{Duration, Instant};

use alloy_primitives::{Address, B256, Log, U64};
use alloy_rlp::{RlpDecodable, RlpEncodable};
use indicatif::ProgressBar;
use serde_json::json;

use super::rpc::{REPETITIONS, Rpc};
use super::types::{BlockId, MinedLog};
use super::{Node, progress};
use crate::files::{Locked, create_directory, open};
use crate::{Contract, Error, Event, Finality, Result};

/// Number of blocks of the first query: enough for the blocks that are not final.
const FIRST_SPAN: u64 = 128;
/// Number of logs in one reply above which the next query asks for fewer blocks.
const MANY_LOGS: usize = 2000;
/// Number of replies in a row after which a span that was refused is tried again.
const RETRY_SPAN_AFTER: u32 = 64;
/// Time between two saves of a long read, so that an interrupted one can continue.
const SAVE_INTERVAL: Duration = Duration::from_secs(2);

/// Returns the events of a contract up to the block `until`.
pub(super) fn read(node: &Node, contract: Contract, until: BlockId) -> Result<Vec<Event>> {
    let rpc = &*node.rpc;
    let name = format!("events/{:x}-{}", contract.address, contract.first_block);
    let path = node
        .directory
        .as_ref()
        .map(|directory| directory.join(name));
    // Read before the cache is checked, so that any later reorganisation changes this block.
    let finalized = rpc.head(Finality::Finalized)?.id();
    let (mut next, mut events) = match path.as_deref().and_then(load) {
        Some((last, events)) if rpc.is_canonical(last)? => (last.number + 1, events),
        _ => (contract.first_block, Vec::new()),
    };
    let mut query = Query::new(rpc, contract.address, next..=until.number);
    let (mut first_unsaved, mut saved_at) = (next, Instant::now());
    while next <= until.number {
        let last = query.read_from(next, &mut events)?;
        next = last.saturating_add(1);
        let last_final = last.min(finalized.number);
        if let Some(path) = &path
            && last_final >= first_unsaved
            && (last == until.number || saved_at.elapsed() > SAVE_INTERVAL)
        {
            let block = rpc.header(last_final)?.ok_or(Error::Reorganised)?.id();
            rpc.require_canonical(finalized)?;
            // A full disk must not keep the user from reading.
            let _ = save(path, block, up_to(&events, last_final));
            (first_unsaved, saved_at) = (last_final + 1, Instant::now());
        }
    }
    rpc.require_canonical(until)?;
    events.truncate(up_to(&events, until.number).len());
    Ok(events)
}

fn up_to(events: &[Event], block: u64) -> &[Event] {
    &events[..events.partition_point(|event| event.block <= block)]
}

/// A query for logs, in parts that the node accepts. Providers have different limits and report
/// them in different ways, so any failure counts as "too many blocks".
struct Query<'a> {
    rpc: &'a Rpc,
    contract: Address,
    blocks: RangeInclusive<u64>,
    /// Number of blocks of the next part.
    span: u64,
    /// The span that was last refused, and the number of replies since.
    refused: (u64, u32),
    bar: ProgressBar,
}

impl<'a> Query<'a> {
    fn new(rpc: &'a Rpc, contract: Address, blocks: RangeInclusive<u64>) -> Self {
        let bar = progress::bar(
            "reading events",
            blocks.end().saturating_sub(*blocks.start()),
        );
        Self {
            rpc,
            contract,
            blocks,
            span: FIRST_SPAN,
            refused: (u64::MAX, 0),
            bar,
        }
    }

    /// Appends the events of the part that begins at block `first`. Returns its last block.
    fn read_from(&mut self, first: u64, events: &mut Vec<Event>) -> Result<u64> {
        loop {
            let last = first.saturating_add(self.span - 1).min(*self.blocks.end());
            if last < *self.blocks.end() {
                self.bar.set_position(first - self.blocks.start());
            }
            match self.logs(first, last) {
                Ok(mut logs) => {
                    self.adapt_to(logs.len());
                    logs.sort_by_key(|log| (log.block_number, log.log_index));
                    events.extend(logs.into_iter().map(Event::from));
                    return Ok(last);
                }
                Err(Error::Refused { .. } | Error::Unreachable(_)) if first < last => {
                    self.refused = (last - first + 1, 0);
                    self.span = self.refused.0 / 2;
                }
                Err(error) => return Err(error),
            }
        }
    }

    fn logs(&self, first: u64, last: u64) -> Result<Vec<MinedLog>> {
        let (from, to) = (U64::from(first), U64::from(last));
        let filter = json!([{"address": self.contract, "fromBlock": from, "toBlock": to}]);
        // A reply that is lost twice may be too slow or too long, so a smaller part is tried next.
        let repetitions = if first < last { 1 } else { REPETITIONS };
        self.rpc.call("eth_getLogs", filter, repetitions)
    }

    /// Chooses the next span after a reply with this many logs.
    fn adapt_to(&mut self, logs: usize) {
        let (refused, replies) = self.refused;
        self.refused = if replies < RETRY_SPAN_AFTER {
            (refused, replies + 1)
        } else {
            (u64::MAX, 0)
        };
        self.span = if logs > MANY_LOGS {
            self.span.div_ceil(2)
        } else {
            self.span.saturating_mul(2).min(self.span.midpoint(refused))
        };
    }
}

#[derive(RlpEncodable, RlpDecodable)]
struct Cache {
    last_number: u64,
    last_hash: B256,
    events: Vec<CachedEvent>,
}

#[derive(RlpEncodable, RlpDecodable)]
struct CachedEvent {
    block: u64,
    block_hash: B256,
    transaction: B256,
    log: Log,
}

/// Returns the last block of a cache and all events up to it, unless it is missing or damaged.
fn load(path: &Path) -> Option<(BlockId, Vec<Event>)> {
    let bytes = fs::read(path).ok()?;
    let (checksum, body) = bytes.split_first_chunk()?;
    if *checksum != crc32fast::hash(body).to_le_bytes() {
        return None;
    }
    let cache: Cache = alloy_rlp::decode_exact(body).ok()?;
    let last = BlockId {
        number: cache.last_number,
        hash: cache.last_hash,
    };
    let event = |cached: CachedEvent| Event {
        block: cached.block,
        block_hash: cached.block_hash,
        transaction: cached.transaction,
        log: cached.log,
    };
    Some((last, cache.events.into_iter().map(event).collect()))
}

/// Replaces a cache. It is not synced, because its checksum reveals any damage.
fn save(path: &Path, last: BlockId, events: &[Event]) -> Result<()> {
    let cached = |event: &Event| CachedEvent {
        block: event.block,
        block_hash: event.block_hash,
        transaction: event.transaction,
        log: event.log.clone(),
    };
    let body = alloy_rlp::encode(Cache {
        last_number: last.number,
        last_hash: last.hash,
        events: events.iter().map(cached).collect(),
    });
    create_directory(path.parent().unwrap_or(path))?;
    let _lock = Locked::wait(&path.with_file_name("LOCK"))?;
    let unfinished = path.with_extension("unfinished");
    let mut file = open(&unfinished)?;
    file.set_len(0)
        .and_then(|()| file.write_all(&crc32fast::hash(&body).to_le_bytes()))
        .and_then(|()| file.write_all(&body))
        .and_then(|()| fs::rename(&unfinished, path))
        .map_err(Error::file(path))
}
