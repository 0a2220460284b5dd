//! The values that the operator works with. You do not need to change this file.

#![allow(dead_code, reason = "the first stages do not use everything")]

pub use circuit::Fr;
use circuit::{FieldVar, GR1CSVar, Number, poseidon};

/// The number of accounts.
pub const ACCOUNTS: usize = 4;
/// The number of transfers that one aggregate proves.
pub const BATCH_SIZE: usize = 2;
/// The largest balance that the circuit accepts.
pub const MAX_BALANCE: u64 = (1 << 32) - 1;

/// The content of one leaf.
#[derive(Clone, Copy, Debug)]
pub struct Account {
    /// The hash of the owner's secret.
    pub owner: Fr,
    pub balance: u64,
    /// The number of transfers that this account has sent.
    pub nonce: u64,
}

/// A user's request. Each field can have any value.
pub struct Transfer {
    pub sender: usize,
    pub receiver: usize,
    pub amount: u64,
    /// The sender's nonce before this transfer.
    pub nonce: u64,
    /// The secret of the sender's owner.
    pub secret: Fr,
}

/// The reason why a transfer is invalid.
#[derive(Debug)]
pub enum Refusal {
    UnknownAccount,
    WrongSecret,
    WrongNonce,
    Overdraft,
    Overflow,
}

/// An account, and its path to the root.
#[derive(Clone, Copy, Debug)]
pub struct Opening {
    /// The position of the account, from 0.
    pub number: usize,
    pub account: Account,
    /// The neighbouring leaf, and then the hash of the other two leaves.
    pub siblings: [Fr; 2],
}

/// The input of your circuit for one transfer.
#[derive(Clone, Copy, Debug)]
pub struct Input {
    pub old_root: Fr,
    pub new_root: Fr,
    pub amount: u64,
    pub secret: Fr,
    /// The sender before the debit.
    pub sender: Opening,
    /// The receiver after the debit, and before the credit.
    pub receiver: Opening,
}

/// Returns the Poseidon hash of 1 to 4 values, as in `hash(&[Fr::from(7), secret])`.
pub fn hash(values: &[Fr]) -> Fr {
    // With constants, the circuit's function only computes, and creates no constraints.
    let constants: Vec<Number> = values.iter().copied().map(Number::constant).collect();
    let result = poseidon(&Vec::from_iter(&constants)).expect("there are 1 to 4 values");
    result.value().expect("a constant has a value")
}
