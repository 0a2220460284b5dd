//! One interface to the built-in chain and to Ethereum nodes.
//!
//! | type | purpose |
//! |---|---|
//! | [`Chain`] | the interface; all methods block |
//! | [`BuiltIn`] | an EVM whose state is a file |
//! | [`Node`] | any JSON-RPC node, with a journal of transactions and a cache of events |
//! | [`Snapshot`] | reads the chain at one block |
//! | [`Signer`] | an account that sends transactions |
//!
//! A command that pays takes these steps. It may be killed between any two of them.
//!
//! ```no_run
//! # use chain::{Chain, Result, Signer, Transaction};
//! # fn pay(chain: &dyn Chain, signer: &Signer, transaction: Transaction) -> Result<()> {
//! chain.settle()?;
//! let prepared = chain.prepare(signer, transaction)?;
//! let receipt = chain.send(prepared)?.wait()?;
//! println!("paid in block {}", receipt.block);
//! chain.mark_reported();
//! # Ok(())
//! # }
//! ```

mod built_in;
mod error;
mod files;
pub mod http;
mod network;
mod node;
mod signer;
mod snapshot;
mod transaction;

use alloy_primitives::Address;

pub use built_in::BuiltIn;
pub use error::{Error, Result};
pub use network::Network;
pub use node::{Node, NodeOptions};
pub use signer::Signer;
pub use smart_contracts::evm::{Block, Event};
pub use snapshot::{Contract, Finality, Snapshot};
pub use transaction::{Estimate, Pending, Prepared, Receipt, Transaction};

/// A chain that runs contracts.
pub trait Chain: std::fmt::Debug + Send + Sync {
    /// Returns the chain at its latest or its last final block.
    ///
    /// # Errors
    ///
    /// If the chain cannot be read.
    fn snapshot(&self, finality: Finality) -> Result<Snapshot>;

    /// Waits until the block with this number is final, and shows the progress. A reorganisation
    /// may replace the block meanwhile, so read its content afterwards.
    ///
    /// # Errors
    ///
    /// If the chain stops growing.
    fn wait_until_final(&self, block: u64) -> Result<()>;

    /// Returns the nonce that the next transaction of `sender` gets.
    ///
    /// # Errors
    ///
    /// If the chain cannot be read.
    fn next_nonce(&self, sender: Address) -> Result<u64>;

    /// Simulates a transaction, and returns its cost. The sender needs no ether for gas.
    ///
    /// # Errors
    ///
    /// [`Error::NoContract`] or [`Error::Reverted`], or if the chain cannot be read.
    fn estimate(&self, sender: Address, transaction: &Transaction) -> Result<Estimate>;

    /// Checks everything that can be checked before a transaction is sent.
    ///
    /// # Errors
    ///
    /// As [`Self::estimate`] and [`Self::refuse_repetition`], or [`Error::TooLittleEther`].
    fn prepare(&self, signer: &Signer, transaction: Transaction) -> Result<Prepared>;

    /// Sends a transaction, without waiting for a block.
    ///
    /// # Errors
    ///
    /// [`Error::Unknown`]. After any other error, nothing was sent.
    fn send(&self, prepared: Prepared) -> Result<Pending>;

    /// Follows up on the transactions of earlier commands: sends those again that the chain has
    /// lost, and prints each outcome that the user does not know yet to standard error. A command
    /// calls this first, and a server calls it regularly.
    ///
    /// # Errors
    ///
    /// If the chain or the journal cannot be read.
    fn settle(&self) -> Result<()> {
        Ok(())
    }

    /// Fails if [`Self::settle`] has found an interrupted transaction with this
    /// [description](Transaction::what), unless that transaction failed. Waits for its outcome, and
    /// raises its fee if necessary.
    ///
    /// # Errors
    ///
    /// [`Error::AlreadyDone`] or [`Error::Unknown`].
    fn refuse_repetition(&self, _signer: &Signer, _what: &str) -> Result<()> {
        Ok(())
    }

    /// Records that the user has seen all outcomes that are known so far. From then on, an equal
    /// transaction counts as intended. Call it after printing the command's result or error.
    fn mark_reported(&self) {}
}
