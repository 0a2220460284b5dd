//! Task: this function panics on bad input. Return an error instead, and then change no account.

use std::collections::HashMap;

/// If several errors apply, `transfer` returns the first one in this list.
#[derive(Debug, PartialEq)]
pub enum TransferError {
    /// The name of the missing account. `from` is checked first.
    UnknownAccount(String),
    SameAccount,
    /// The sender needs this many more coins.
    TooPoor {
        missing: u64,
    },
    /// The new balance of the receiver does not fit into a `u64`.
    Overflow,
}

/// Moves `amount` coins from one account to another.
pub fn transfer(
    accounts: &mut HashMap<String, u64>,
    from: &str,
    to: &str,
    amount: u64,
) -> Result<(), TransferError> {
    *accounts.get_mut(from).unwrap() -= amount;
    *accounts.get_mut(to).unwrap() += amount;
    Ok(())
}
