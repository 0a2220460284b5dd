//! A small rollup: accounts and transfers outside of the chain. The contract keeps one Merkle root,
//! checks one proof for each batch of operations, and publishes the data of every operation, so
//! that users can leave without the operator.
//!
//! | module | content |
//! |---|---|
//! | [`operation`] | deposits, transfers and exits, and the wallet that signs transfers |
//! | [`step`] | the rules for one operation, as native code and as a circuit |
//! | [`statement`] | the statement for a batch |
//! | [`state`] | all accounts |
//! | [`ledger`] | the state and the queue, from the contract's events |
//! | [`pending`] | the rules for a new transfer, which its sender and the operator check |
//! | [`operator`] | the operator's store, and the choice of the next batch |
//!
//! The README lists the attacks that this prevents, and those that it does not.

#[cfg(feature = "cli")]
pub mod cli;
pub mod ledger;
pub mod operation;
pub mod operator;
pub mod pending;
pub mod settlement;
pub mod state;
pub mod statement;
pub mod step;

pub use statement::Batch;
