//! An Ethereum node, reached through JSON-RPC.
//!
//! | module | purpose |
//! |---|---|
//! | `rpc`, `types` | requests, their repetition, and their replies |
//! | `reading`, `events` | snapshots, and the cache of events |
//! | `fees` | the gas limit and the price of gas |
//! | `journal` | the transactions that are not final yet |
//! | `send` | signing, broadcasting and waiting |
//! | `status` | the search for a transaction's outcome |
//! | `settle` | the transactions of earlier commands |

mod events;
mod fees;
mod journal;
mod progress;
mod reading;
mod rpc;
mod send;
mod settle;
mod status;
mod types;

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use alloy_primitives::{Address, B256};
use serde_json::json;

use self::journal::Journal;
use self::rpc::Rpc;
use crate::http::Url;
use crate::{
    Chain, Error, Estimate, Finality, Network, Pending, Prepared, Result, Signer, Snapshot,
    Transaction,
};

/// The user's choices for a [`Node`].
#[derive(Debug, Clone)]
pub struct NodeOptions {
    /// The chain on which the node must be.
    pub chain: Option<Network>,
    /// Number of blocks to wait for, including the transaction's own. The default is 1.
    pub confirmations: u64,
    /// Time to wait for each of these blocks. The default is two minutes.
    pub timeout: Duration,
    /// Gas limit of each transaction. The default is the node's estimate with a margin.
    pub gas_limit: Option<u64>,
    /// Highest price of gas in wei. By default, the offer follows the market.
    pub gas_price: Option<u128>,
}

impl Default for NodeOptions {
    fn default() -> Self {
        Self {
            chain: None,
            confirmations: 1,
            timeout: Duration::from_secs(120),
            gas_limit: None,
            gas_price: None,
        }
    }
}

/// A connection to a node, which is trusted to tell the truth about the chain.
///
/// Any number of threads and processes may use the same directory at once.
#[derive(Debug, Clone)]
pub struct Node {
    rpc: Arc<Rpc>,
    network: Network,
    genesis: B256,
    directory: Option<PathBuf>,
    options: NodeOptions,
    unreported: Arc<Mutex<settle::Unreported>>,
}

impl Node {
    /// Connects to a node. Later calls create `journal/` and `events/` in `directory`. Without a
    /// directory, the node can only be read.
    ///
    /// # Errors
    ///
    /// [`Error::Unreachable`] or [`Error::WrongChain`].
    pub fn connect(url: &Url, directory: Option<&Path>, options: NodeOptions) -> Result<Self> {
        let rpc = Rpc::new(url, options.timeout);
        let found = Network(rpc.number("eth_chainId", json!([]))?);
        if let Some(expected) = options.chain.filter(|expected| *expected != found) {
            return Err(Error::WrongChain { expected, found });
        }
        let genesis = if found.is_local() {
            rpc.genesis()?
        } else {
            B256::ZERO
        };
        Ok(Self {
            rpc: Arc::new(rpc),
            network: found,
            genesis,
            directory: directory.map(Path::to_owned),
            options,
            unreported: Arc::default(),
        })
    }

    /// Returns the node's chain.
    #[must_use]
    pub fn network(&self) -> Network {
        self.network
    }

    /// Returns the hash of block 0 of a local chain, which tells chains with the same id apart.
    /// Returns zero for other chains.
    #[must_use]
    pub fn genesis(&self) -> B256 {
        self.genesis
    }

    /// Locks the journal.
    fn journal(&self) -> Result<Journal> {
        let missing = || Error::Other("a transaction needs a directory for its journal".into());
        let directory = self.directory.as_ref().ok_or_else(missing)?;
        Journal::lock(directory, self.network, self.genesis)
    }

    fn has_journal(&self) -> bool {
        self.directory.as_deref().is_some_and(Journal::exists)
    }

    /// Returns the usual time between two blocks, which sets the pace of all waiting.
    fn block_time(&self) -> Duration {
        Duration::from_secs(if self.network.is_local() { 1 } else { 12 })
    }

    /// Sleeps before the next question about something that has lasted for `waited` so far.
    fn pause(&self, waited: Duration) {
        let block_time = self.block_time();
        std::thread::sleep(waited.clamp(block_time / 50, block_time / 5));
    }
}

impl Chain for Node {
    fn snapshot(&self, finality: Finality) -> Result<Snapshot> {
        reading::snapshot(self, finality)
    }

    fn wait_until_final(&self, block: u64) -> Result<()> {
        reading::wait_until_final(self, block)
    }

    fn next_nonce(&self, sender: Address) -> Result<u64> {
        let first = self.rpc.nonce(sender, "pending")?;
        if self.has_journal() {
            self.journal()?.free_nonce(sender, first)
        } else {
            Ok(first)
        }
    }

    fn estimate(&self, sender: Address, transaction: &Transaction) -> Result<Estimate> {
        fees::estimate(self, sender, transaction)
    }

    fn prepare(&self, signer: &Signer, transaction: Transaction) -> Result<Prepared> {
        if !transaction.is_repeatable {
            self.refuse_repetition(signer, &transaction.what)?;
        }
        Ok(Prepared {
            estimate: fees::affordable_estimate(self, signer.address(), &transaction)?,
            signer: signer.clone(),
            transaction,
        })
    }

    fn send(&self, prepared: Prepared) -> Result<Pending> {
        let entry = send::start(self, &prepared)?;
        let node = self.clone();
        Ok(Pending {
            hash: entry.record.hash().unwrap_or_default(),
            wait: Box::new(move || send::finish(&node, &prepared, entry)),
        })
    }

    fn settle(&self) -> Result<()> {
        settle::settle(self)
    }

    fn refuse_repetition(&self, signer: &Signer, what: &str) -> Result<()> {
        settle::refuse_repetition(self, signer, what)
    }

    fn mark_reported(&self) {
        // After an error, the next command reports the outcomes again.
        let _ = settle::mark_reported(self);
    }
}
