//! The latest and the last final block. Neither moves back when a lagging node answers.
//!
//! The file `events/head-CHAIN` has the highest block number that a command in this directory has
//! seen. It is only compared with replies, and never sent to the node.

use std::path::PathBuf;
use std::sync::Once;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::{fs, thread};

use alloy_primitives::U64;
use serde_json::json;

use super::Node;
use super::answer::{Answer, known};
use super::types::Header;
use crate::{Error, Finality, Result, files};

/// Number of requests with which [`catch_up`] looks for the newest block. If a third of a
/// provider's nodes lag, one search in 59,000 reaches only those.
const SAMPLES: usize = 10;
/// Number of blocks below which a chain may have no final block but its first.
const YOUNG_CHAIN_BLOCKS: u64 = 128;

/// The highest block numbers that the provider has shown.
#[derive(Debug)]
pub(super) struct HighestSeen {
    latest: AtomicU64,
    finalized: AtomicU64,
    first_search: Once,
}

impl Default for HighestSeen {
    fn default() -> Self {
        Self {
            latest: AtomicU64::new(0),
            finalized: AtomicU64::new(0),
            first_search: Once::new(),
        }
    }
}

impl Node {
    /// Returns the latest or the last final block. It is at least as high as all earlier results.
    pub(super) fn head(&self, finality: Finality) -> Result<Header> {
        self.seen.first_search.call_once(|| catch_up(self));
        let seen = match finality {
            Finality::Latest => &self.seen.latest,
            Finality::Finalized => &self.seen.finalized,
        };

        let lowest = seen.load(Relaxed);
        let header = match self.rpc.until_known(|| ask(self, finality, lowest)) {
            // A developer can roll a local chain back.
            Err(Error::NotKnown(_)) if self.network.is_local() => {
                seen.store(0, Relaxed);
                self.rpc.until_known(|| ask(self, finality, 0))?
            }
            found => found?,
        };

        self.note_block(header.number);
        seen.fetch_max(header.number, Relaxed);
        Ok(header)
    }

    /// Records that the chain has reached a block.
    pub(super) fn note_block(&self, number: u64) {
        let is_new = self.seen.latest.fetch_max(number, Relaxed) < number;
        if is_new && let Some(path) = path(self) {
            // A full disk must not keep the user from reading.
            let _ = files::replace_cache(&path, number.to_string().as_bytes());
        }
    }
}

/// Looks for the newest block that any of the provider's nodes has.
pub(super) fn catch_up(node: &Node) {
    let saved = path(node).and_then(|path| fs::read_to_string(path).ok()?.parse().ok());
    node.seen.latest.fetch_max(saved.unwrap_or(0), Relaxed);

    let sample = || {
        if let Ok(Answer::Known(number)) = node.rpc.ask::<U64>("eth_blockNumber", json!([])) {
            node.note_block(number.to());
        }
    };

    // Simultaneous requests use different connections, which a provider gives to different nodes.
    thread::scope(|scope| {
        for _ in 0..SAMPLES {
            scope.spawn(sample);
        }
    });
}

fn ask(node: &Node, finality: Finality, lowest: u64) -> Result<Answer<Header>> {
    let header = match finality {
        Finality::Latest => known!(node.rpc.header("latest")?),
        Finality::Finalized => known!(ask_finalized(node)?),
    };

    if header.number < lowest {
        return Ok(Answer::not_yet(format_args!(
            "it is at block {}, but block {lowest} was seen before",
            header.number
        )));
    }
    Ok(Answer::Known(header))
}

fn ask_finalized(node: &Node) -> Result<Answer<Header>> {
    match node.rpc.header("finalized")? {
        Answer::NotYet(_) if node.head(Finality::Latest)?.number < YOUNG_CHAIN_BLOCKS => {
            node.rpc.header(U64::ZERO)
        }
        answer => Ok(answer),
    }
}

fn path(node: &Node) -> Option<PathBuf> {
    node.cache_path(&format!("head-{}", node.chain_name()))
}
