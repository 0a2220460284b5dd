//! The rules for a new transfer. The sender checks them before signing, and the operator before
//! accepting.
//!
//! A signature names two accounts and a nonce by their numbers, so these must be final. The balance
//! need not be: if a reorganisation takes it away, the transfer waits until the ether is back.
//! In case final blocks are replaced too, a transfer names its
//! [`Parties`](crate::operation::Parties).

use alloy_primitives::utils::format_ether;

use crate::ledger::{Ledger, MissingData};
use crate::operation::{OUTSIDE, Operation, Transfer};

/// Maximum number of transfers of one sender that wait for a batch.
pub const MAX_PENDING: usize = 16;

/// The reason why a transfer must not be signed or accepted now.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// No further batch can come.
    #[error(
        "the rollup is frozen for good: users take their ether out with `zk-prove rollup exit`"
    )]
    Frozen,
    /// The sender's account does not exist, or has another key.
    #[error("the signature is not that of the sender's account in this rollup")]
    Signature,
    /// See [`Ledger::is_stale`].
    #[error("a reorganisation has changed the account of the sender or the receiver")]
    Stale,
    /// The transfer would only cost the operator's gas.
    #[error("the amount is 0")]
    NoAmount,
    /// The transfer does not have this nonce, which is the sender's next one.
    #[error("the sender's next nonce is {0}: try again after the operator's next batch")]
    Nonce(u64),
    /// The exit would cancel the transfer.
    #[error("your exit is waiting for the operator")]
    ExitWaiting,
    /// The sender has [`MAX_PENDING`] transfers.
    #[error("too many of your transfers are waiting: try again after the operator's next batch")]
    TooMany,
    /// No deposit has opened the receiver's account.
    #[error("the receiver has no account in the rollup")]
    UnknownReceiver,
    /// The sender has only so many wei left.
    #[error(
        "after your waiting transfers, you can send at most {} ether. Transfers to you count when a batch contains them",
        format_ether(*.0).trim_end_matches('0').trim_end_matches('.')
    )]
    Balance(u128),
    /// This block has opened one of the accounts, or has changed the sender's nonce by an exit.
    #[error(
        "the transfer depends on a new account or an exit in block {0}, which is not final yet"
    )]
    NotFinal(u64),
    /// The balances are unknown.
    #[error(transparent)]
    MissingData(#[from] MissingData),
}

/// Checks a new transfer, and returns the nonce that it must have. `pending` contains the sender's
/// transfers whose nonces no batch has used.
///
/// # Errors
///
/// [`Refusal`].
pub fn next_nonce(
    ledger: &Ledger,
    pending: &[Transfer],
    operation: Operation,
) -> Result<u64, Refusal> {
    let Operation {
        amount, from, to, ..
    } = operation;
    let sender = ledger.accounts()?.get(from);
    let balance = sender.map_or(0, |account| account.balance);

    let mut nonce = sender.map_or(0, |account| account.nonce);
    while pending.iter().any(|transfer| transfer.nonce == nonce) {
        nonce += 1;
    }

    // Do not count on ether from pending transfers: `exit` concludes from the chain that an empty
    // account has signed nothing.
    let funds = balance.saturating_add(ledger.waiting_deposits(from));
    let spendable = pending
        .iter()
        .map(|transfer| transfer.operation.amount)
        .fold(funds, u128::saturating_sub);

    if ledger.frozen {
        Err(Refusal::Frozen)
    } else if amount == 0 {
        Err(Refusal::NoAmount)
    } else if ledger.has_waiting_exit(from) {
        Err(Refusal::ExitWaiting)
    } else if pending.len() >= MAX_PENDING {
        Err(Refusal::TooMany)
    } else if to != OUTSIDE && ledger.opening(to).is_none() {
        Err(Refusal::UnknownReceiver)
    } else if amount > spendable {
        Err(Refusal::Balance(spendable))
    } else {
        require_final(ledger, operation)?;
        Ok(nonce)
    }
}

/// Checks that no reorganisation can change the numbers in a transfer.
///
/// # Errors
///
/// [`Refusal::NotFinal`].
pub fn require_final(
    ledger: &Ledger,
    Operation { from, to, .. }: Operation,
) -> Result<(), Refusal> {
    let opened = |account| ledger.opening(account).map(|opening| opening.block);
    let last_opening = opened(from).max(opened(to));
    match last_opening.max(ledger.last_exit_block(from)) {
        Some(block) if block > ledger.final_block => Err(Refusal::NotFinal(block)),
        _ => Ok(()),
    }
}
