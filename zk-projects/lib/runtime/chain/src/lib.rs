//! One interface to the built-in chain and to Ethereum nodes.
//!
//! | type | purpose |
//! |---|---|
//! | [`Chain`] | the interface; all methods block |
//! | [`BuiltIn`] | an EVM whose state is a file |
//! | [`Node`] | any JSON-RPC node, with a transaction journal and an event cache |
//! | [`Snapshot`] | reads the chain at one block |
//! | [`Signer`] | an account that sends transactions |
//!
//! A node may lag or have pruned old data. No method reports that as "absent": it retries, and
//! eventually fails with [`Error::NotKnown`].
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
mod network;
mod node;
mod signer;
mod snapshot;
mod transaction;

use std::time::Duration;

use alloy_primitives::Address;

pub use built_in::BuiltIn;
pub use error::{Error, Result};
pub use network::Network;
pub use node::{Node, NodeOptions};
pub use signer::Signer;
pub use smart_contracts::evm::{Block, Event};
pub use snapshot::{Contract, Finality, Snapshot};
pub use transaction::{
    Estimate, PendingTransaction, Prepared, Receipt, Stage, Transaction, Workload,
};

/// A chain that runs contracts.
pub trait Chain: std::fmt::Debug + Send + Sync {
    /// Returns the chain at its latest or its last final block. It is never older than an earlier
    /// snapshot or receipt.
    ///
    /// # Errors
    ///
    /// If the chain cannot be read.
    fn snapshot(&self, finality: Finality) -> Result<Snapshot>;

    /// Looks for the newest block among a provider's nodes, as the first snapshot does. A server
    /// calls this if a client seems to know a newer block.
    fn catch_up(&self) {}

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

    /// Checks everything that can be checked before a transaction is sent. A transaction with ether
    /// waits until its contract, which must inherit `EventChecksum.sol`, is in a final block.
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
    fn send(&self, prepared: Prepared) -> Result<PendingTransaction>;

    /// Follows up on the transactions of earlier commands: sends those again that the chain has
    /// lost, and prints each outcome that the user does not know yet to standard error. A command
    /// calls this first.
    ///
    /// # Errors
    ///
    /// If the chain or the journal cannot be read.
    fn settle(&self) -> Result<()> {
        Ok(())
    }

    /// Works like [`Self::settle`] for one account, and raises the fees of its stuck transactions.
    /// Waits for them for `patience`, but not beyond the timeout. A server calls this regularly.
    ///
    /// # Errors
    ///
    /// [`Error::Unknown`] if one of them still waits for a block.
    fn settle_account(&self, _signer: &Signer, _patience: Duration) -> Result<()> {
        Ok(())
    }

    /// Returns what the journal says about the last transaction with this call, without asking the
    /// node. Returns `None` if it was never sent, or its outcome is final and was reported.
    ///
    /// # Errors
    ///
    /// If the journal cannot be read.
    fn stage_of(&self, _transaction: &Transaction) -> Result<Option<Stage>> {
        Ok(None)
    }

    /// Fails if [`Self::settle`] has found an interrupted transaction with this
    /// [description](Transaction::what), unless that transaction failed. Waits for its outcome, and
    /// raises its fee if necessary.
    ///
    /// # Errors
    ///
    /// [`Error::AlreadyDone`] or [`Error::Unknown`].
    fn refuse_repetition(&self, _signer: &Signer, _description: &str) -> Result<()> {
        Ok(())
    }

    /// Records that the user has seen all outcomes that are known so far. From then on, an equal
    /// transaction counts as intended. Call it after printing the command's result or error.
    fn mark_reported(&self) {}
}
