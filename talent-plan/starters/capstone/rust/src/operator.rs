//! The operator of the rollup: it keeps the accounts, and prepares the work of the prover.

#![allow(unused_variables, reason = "the functions are not written yet")]

use crate::types::*;

/// The accounts, and the accepted transfers that wait for their proofs. Add the fields.
pub struct Operator {}

impl Operator {
    /// Returns an operator with these accounts, and without waiting transfers.
    pub fn new(accounts: [Account; ACCOUNTS]) -> Self {
        todo!("Operator::new")
    }

    /// Returns the root after all accepted transfers.
    pub fn root(&self) -> Fr {
        todo!("Operator::root")
    }

    /// Executes a transfer, and keeps the input for its proof. A refusal changes nothing.
    pub fn submit(&mut self, transfer: &Transfer) -> Result<(), Refusal> {
        todo!("Operator::submit")
    }

    /// Removes and returns the [`BATCH_SIZE`] oldest inputs. If there are fewer, they keep waiting.
    pub fn next_batch(&mut self) -> Option<Vec<Input>> {
        todo!("Operator::next_batch")
    }
}
