//! A rollup whose verifier stores one KZG commitment instead of the accounts.

#![allow(unused_variables, reason = "some functions are not written yet")]

use crate::types::*;

/// Commits to the leaves of all accounts. Returns `None` if the setup is too small.
pub fn commit_accounts(setup: &Setup, accounts: &[Account]) -> Option<G1> {
    todo!("commit_accounts")
}

/// Returns true if the owner of `sender` has signed the transfer with the account's current nonce.
pub fn is_signed(sender: &Account, transfer: &Transfer) -> bool {
    todo!("is_signed")
}

/// Returns the accounts after the transfers, in the same order, or `None` if a transfer breaks a
/// rule. `accounts` may be only a part of all accounts.
pub fn execute(accounts: &[Account], transfers: &[Transfer]) -> Option<Vec<Account>> {
    todo!("execute")
}

/// Builds the operator's batch from all accounts. Returns `None` if a transfer breaks a rule.
pub fn propose(setup: &Setup, accounts: &[Account], transfers: &[Transfer]) -> Option<Batch> {
    todo!("propose")
}

/// Returns the verifier's state after the batch, or `None` if the batch is malformed or breaks a
/// rule. The openings are folded, but not yet checked.
pub fn submit(lagrange: &[G1], state: &State, batch: &Batch) -> Option<State> {
    todo!("submit")
}

/// Returns the commitment after all batches, or `None` if one is invalid. Calls `decide` once.
pub fn settle(setup: &Setup, lagrange: &[G1], commitment: G1, batches: &[Batch]) -> Option<G1> {
    todo!("settle")
}
