//! A small zk-rollup: an operator, who is both sequencer and prover, executes transfers off-chain.
//! The contract keeps the state root and verifies one validity proof per batch. It also publishes
//! every operation (data availability), so that users can exit without the operator (the escape
//! hatch).
//!
//! | module | content |
//! |---|---|
//! | [`operation`] | deposits, transfers and exits, and the wallet that signs transfers |
//! | [`step`] | the state transition function, as native code and as a circuit |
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
