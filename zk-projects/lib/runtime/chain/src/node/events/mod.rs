//! Reading all events of a contract, from the newest to the oldest.
//!
//! The checksum in the contract's state (`EventChecksum.sol`) identifies the last event and its
//! block, and each event links to the checksum before it. So the reader skips the blocks between
//! events, and notices when a node omits an event or sends one from another branch.

mod cache;
mod query;

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::PoisonError;

use alloy_primitives::{Address, hex};
use smart_contracts::abi::EventChecksum::eventChecksumCall;
use smart_contracts::events::Checksum;

use self::cache::{Download, History};
use self::query::LogReader;
use super::answer::Answer;
use super::types::BlockId;
use super::{Node, progress};
use crate::{Contract, Event, Finality, Result};

/// Number of blocks by which the cache may fall behind while there is no new event.
const MAX_CACHE_LAG: u64 = 256;
/// Distance between the blocks at which anonymous commands stop reading; 3.4 hours on Ethereum.
const CHECKPOINT_BLOCKS: u64 = 1024;

/// The final events and the provider's limit, which a process keeps between reads.
#[derive(Debug, Default)]
pub(super) struct Memory {
    histories: HashMap<Address, History>,
    logs: LogReader,
}

/// Returns the events of a contract up to the block `until`, whose state the node must have.
pub(super) fn read(node: &Node, contract: Contract, until: BlockId) -> Result<Vec<Event>> {
    let newest = checksum_at(node, contract.address, until)?;

    let mut memory = node.events.lock().unwrap_or_else(PoisonError::into_inner);
    let Memory { histories, logs } = &mut *memory;
    let history = histories
        .entry(contract.address)
        .or_insert_with(|| load(node, contract, until));

    if let Some(events) = history.up_to(newest)
        && until.number <= history.next_block + MAX_CACHE_LAG
    {
        return Ok(events.to_vec());
    }

    // Only events of final blocks are saved, because a reorganisation can replace the others.
    let finalized = node.head(Finality::Finalized)?.number.min(until.number);
    let mut search = Search {
        node,
        logs,
        contract,
        until,
        history,
        download: Download::resume(download_path(node, contract), finalized),
    };
    let events = search.follow_links(newest)?;
    let download = search.download;

    // The cache contradicts the chain if a local node has replaced final blocks.
    let is_stale = history
        .events()
        .iter()
        .zip(&events)
        .any(|(old, new)| old != new);
    if finalized >= history.next_block || is_stale {
        *history = History::before(finalized + 1, &events);
        history.save(history_path(node, contract).as_deref());
    }

    download.finish();
    Ok(events)
}

/// Returns the part of the cache that this command may use.
///
/// The oldest block that a command asks for shows when the directory was last used, which may be
/// the time of a deposit. So an anonymous command stops at a block that is the same for all users.
fn load(node: &Node, contract: Contract, until: BlockId) -> History {
    let cached = history_path(node, contract).and_then(|path| History::load(&path));
    // The last checkpoint but one, so at least `CHECKPOINT_BLOCKS` before `until`, or block 0.
    let checkpoint = (until.number / CHECKPOINT_BLOCKS).saturating_sub(1) * CHECKPOINT_BLOCKS;

    match cached {
        Some(cached) if !node.options.is_anonymous => cached,
        Some(cached) if (contract.first_block..=cached.next_block).contains(&checkpoint) => {
            History::before(checkpoint, cached.events())
        }
        _ => History::before(contract.first_block, &[]),
    }
}

fn history_path(node: &Node, contract: Contract) -> Option<PathBuf> {
    node.cache_path(&format!("{:x}-{}", contract.address, contract.first_block))
}

/// Resuming shows the provider that two commands are from one user. So an anonymous command resumes
/// only another anonymous one, with the same URL and the same proxy.
fn download_path(node: &Node, contract: Contract) -> Option<PathBuf> {
    let reader = if node.options.is_anonymous {
        hex::encode(&node.rpc.route_digest()[..8])
    } else {
        "public".to_owned()
    };
    node.cache_path(&format!("{:x}-download-{reader}", contract.address))
}

fn checksum_at(node: &Node, contract: Address, block: BlockId) -> Result<Checksum> {
    node.rpc.until_known(|| {
        let stored = node.rpc.view(contract, &eventChecksumCall {}, block)?;
        let checksum = stored.map_or(Checksum::EMPTY, Checksum);

        // While anvil mines a block, it shows the new state under the hash of the previous one.
        if checksum.block() > block.number {
            return Ok(Answer::not_yet("its state is from a later block"));
        }
        Ok(Answer::Known(checksum))
    })
}

/// A search for the events that the cache lacks.
struct Search<'a> {
    node: &'a Node,
    logs: &'a mut LogReader,
    contract: Contract,
    until: BlockId,
    history: &'a History,
    download: Download,
}

impl Search<'_> {
    /// Returns all events that lead to the checksum `newest`, the oldest first.
    fn follow_links(&mut self, newest: Checksum) -> Result<Vec<Event>> {
        let blocks = newest.block().saturating_sub(self.history.next_block);
        let bar = progress::bar("reading events", blocks);

        let mut newest_first = Vec::new();
        let mut wanted = newest;
        loop {
            if let Some(cached) = self.history.up_to(wanted) {
                newest_first.reverse();
                return Ok([cached, &newest_first].concat());
            }

            if let Some((previous, event)) = self.download.get(wanted) {
                newest_first.push(event.clone());
                wanted = *previous;
                continue;
            }

            // Most reads need a single query, and neither a bar nor a file.
            if wanted != newest {
                bar.set_position(newest.block().saturating_sub(wanted.block()));
                self.download.save_progress();
            }
            self.fetch(wanted)?;
        }
    }

    /// Downloads the event with this checksum, and as many older ones as one query allows.
    fn fetch(&mut self, wanted: Checksum) -> Result<()> {
        let rpc = &self.node.rpc;
        let address = self.contract.address;
        let last = wanted.block();
        let first = self.history.next_block.min(last);

        rpc.until_known(|| {
            self.download
                .add(&self.logs.read_newest(rpc, address, first..=last)?);
            if self.download.get(wanted).is_some() {
                return Ok(Answer::Known(()));
            }

            rpc.fail_if_reorganised(self.until)?;
            Ok(Answer::not_yet(format_args!(
                "its events of {address} in block {last} do not match the contract's state"
            )))
        })
    }
}
