//! Reading all events of a contract.
//!
//! A node that lacks some logs leaves them out without an error. So the events count only when they
//! have the checksum in the contract's state (`EventChecksum.sol`). Until then, they are neither
//! returned nor cached, and the provider is asked again.

mod cache;
mod query;

use std::collections::{BTreeMap, HashMap};
use std::path::PathBuf;
use std::sync::PoisonError;

use alloy_primitives::{Address, Bytes};
use alloy_sol_types::SolCall;
use serde_json::{Value, json};
use smart_contracts::abi::EventChecksum::eventChecksumCall;
use smart_contracts::events::{Checksum, event_checksum};

use self::cache::History;
use self::query::LogReader;
use super::Node;
use super::answer::Answer;
use super::types::BlockId;
use crate::{Contract, Error, Event, Finality, Result};

/// Number of the newest blocks in which lag and reorganisations are expected.
const RECENT_BLOCKS: u64 = 128;
/// Maximum number of attempts from one read of the older blocks to the next.
const FULL_READ_INTERVAL: u32 = 3;
/// Number of blocks by which the cache may fall behind while there is no new event.
const MAX_CACHE_LAG: u64 = 256;
/// Distance between the blocks at which anonymous commands begin to read; 3.4 hours on Ethereum.
const CHECKPOINT_BLOCKS: u64 = 1024;

/// The final events and the provider's limit, which a process keeps between reads.
#[derive(Debug, Default)]
pub(super) struct Memory {
    histories: HashMap<Address, History>,
    logs: LogReader,
}

/// Returns the events of a contract up to the block `until`.
pub(super) fn read(node: &Node, contract: Contract, until: BlockId) -> Result<Vec<Event>> {
    // Ask first: the node may delete this block's state during a long search.
    let Some(checksum) = checksum_at(node, contract.address, until)? else {
        return Ok(Vec::new());
    };

    let mut memory = node.events.lock().unwrap_or_else(PoisonError::into_inner);
    let Memory { histories, logs } = &mut *memory;
    let history = histories
        .entry(contract.address)
        .or_insert_with(|| load(node, contract, until));

    let mut search = Search {
        node,
        logs,
        contract: contract.address,
        until,
        checksum,
    };
    let events = match search.complete(history) {
        // The cache itself is wrong if a local chain has replaced final blocks.
        Err(Error::NotKnown(_)) if history.next_block > contract.first_block => {
            let empty = History::empty(contract);
            let events = search.complete(&empty)?;
            *history = empty;
            events
        }
        events => events?,
    };

    // Cache only the events of final blocks, which a reorganisation does not replace.
    if events.len() > history.events.len() || until.number > history.next_block + MAX_CACHE_LAG {
        let next_block = node.head(Finality::Finalized)?.number.min(until.number) + 1;
        if next_block > history.next_block {
            *history = History::before(next_block, &events);
            history.save(path(node, contract).as_deref());
        }
    }
    Ok(events)
}

/// Returns the part of the cache that this command may use.
///
/// The first block that a command asks for shows when the directory was last used, which may be the
/// time of a deposit. So an anonymous command begins at a block that is the same for all users.
fn load(node: &Node, contract: Contract, until: BlockId) -> History {
    let cached = path(node, contract).and_then(|path| History::load(&path));
    // The last checkpoint but one, so at least `CHECKPOINT_BLOCKS` before `until`, or block 0.
    let checkpoint = (until.number / CHECKPOINT_BLOCKS).saturating_sub(1) * CHECKPOINT_BLOCKS;

    match cached {
        Some(cached) if !node.options.is_anonymous => cached,
        Some(cached) if (contract.first_block..=cached.next_block).contains(&checkpoint) => {
            History::before(checkpoint, &cached.events)
        }
        _ => History::empty(contract),
    }
}

fn path(node: &Node, contract: Contract) -> Option<PathBuf> {
    node.cache_path(&format!("{:x}-{}", contract.address, contract.first_block))
}

/// Returns a contract's checksum, or `None` if the contract does not exist at this block.
fn checksum_at(node: &Node, contract: Address, block: BlockId) -> Result<Option<Checksum>> {
    let rpc = &node.rpc;
    rpc.until_known(|| {
        let returned: Bytes = rpc.state("eth_call", &checksum_call(contract), block)?;
        Ok(match eventChecksumCall::abi_decode_returns(&returned) {
            Ok(checksum) => Answer::Known(Some(checksum)),
            Err(_) if !rpc.has_code(contract, block)? => Answer::Known(None),
            Err(_) => Answer::not_yet(format_args!("it has no checksum of {contract}")),
        })
    })
}

fn checksum_call(contract: Address) -> Value {
    json!({"to": contract, "data": Bytes::from(eventChecksumCall {}.abi_encode())})
}

/// A search for the events that lead to a checksum.
struct Search<'a> {
    node: &'a Node,
    logs: &'a mut LogReader,
    contract: Address,
    until: BlockId,
    checksum: Checksum,
}

impl Search<'_> {
    /// Returns the events of `history` and all later ones.
    fn complete(&mut self, history: &History) -> Result<Vec<Event>> {
        let last = self.until.number;
        let cached = History::before(last + 1, &history.events).events;
        if event_checksum(&cached) == self.checksum {
            return Ok(cached);
        }

        let mut found = Found {
            cached,
            blocks: BTreeMap::new(),
            first_uncached: history.next_block,
            first_recent: history.next_block.max(last.saturating_sub(RECENT_BLOCKS)),
            attempts: 0,
            recovered_blocks: 0,
        };

        // The longer the history, the more attempts it needs. So go on while they find something.
        let rpc = &self.node.rpc;
        loop {
            let recovered_before = found.recovered_blocks;
            match rpc.until_known(|| self.attempt(&mut found)) {
                Err(Error::NotKnown(_)) if found.recovered_blocks > recovered_before => {}
                events => return events,
            }
        }
    }

    /// Asks for the events once more. The attempts add up, because each may miss other blocks.
    fn attempt(&mut self, found: &mut Found) -> Result<Answer<Vec<Event>>> {
        let begins_anew = found.attempts.is_multiple_of(FULL_READ_INTERVAL);
        if begins_anew {
            // A node may have sent events of a branch that the chain has left.
            found.blocks.split_off(&found.first_recent);
        }

        // Between full reads, ask only for the recent blocks, unless old ones were missing too.
        let first = if begins_anew || found.recovered_blocks > 0 {
            found.first_uncached
        } else {
            found.first_recent
        };
        let blocks = first..=self.until.number;
        found.add(&self.logs.read(&self.node.rpc, self.contract, blocks)?);

        if self.is_expected(event_checksum(found.events()))? {
            return Ok(Answer::Known(found.events().cloned().collect()));
        }
        Ok(Answer::not_yet(format_args!(
            "its events of {} do not match the contract's state",
            self.contract
        )))
    }

    /// Returns whether the contract has the checksum `found`.
    fn is_expected(&mut self, found: Checksum) -> Result<bool> {
        if found == self.checksum {
            return Ok(true);
        }

        let rpc = &self.node.rpc;
        rpc.fail_if_reorganised(self.until)?;

        // While anvil mines a block, it shows the new state under the hash of the previous one.
        let params = json!([checksum_call(self.contract), {"blockHash": self.until.hash}]);
        if let Answer::Known(returned) = rpc.ask::<Bytes>("eth_call", params)?
            && let Ok(checksum) = eventChecksumCall::abi_decode_returns(&returned)
        {
            self.checksum = checksum;
        }
        Ok(found == self.checksum)
    }
}

/// The events that the attempts of a search have found so far.
struct Found {
    cached: Vec<Event>,
    /// The events of each block from `first_uncached` on.
    blocks: BTreeMap<u64, Vec<Event>>,
    first_uncached: u64,
    /// The first block in which lag and reorganisations are expected.
    first_recent: u64,
    attempts: u32,
    /// Number of old blocks that the first attempt has missed. They show that some nodes are
    /// pruned.
    recovered_blocks: usize,
}

impl Found {
    /// Adds the result of an attempt.
    fn add(&mut self, events: &[Event]) {
        for events in events.chunk_by(|left, right| left.block == right.block) {
            let block = events[0].block;
            let is_new = self.blocks.insert(block, events.to_vec()).is_none();
            if is_new && self.attempts > 0 && block < self.first_recent {
                self.recovered_blocks += 1;
            }
        }
        self.attempts += 1;
    }

    fn events(&self) -> impl Iterator<Item = &Event> {
        self.cached.iter().chain(self.blocks.values().flatten())
    }
}
