//! Returns errors as values, and changes nothing before the last check.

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

type Accounts = HashMap<String, u64>;
type TransferResult = Result<(), TransferError>;

/// Moves `amount` coins from one account to another.
pub fn transfer(accounts: &mut Accounts, from: &str, to: &str, amount: u64) -> TransferResult {
    let balance = |name: &str| {
        let unknown = || TransferError::UnknownAccount(name.to_owned());
        accounts.get(name).copied().ok_or_else(unknown)
    };
    let sender = balance(from)?;
    let receiver = balance(to)?;

    if from == to {
        return Err(TransferError::SameAccount);
    }
    if sender < amount {
        let missing = amount - sender;
        return Err(TransferError::TooPoor { missing });
    }

    let sum = receiver
        .checked_add(amount)
        .ok_or(TransferError::Overflow)?;

    accounts.insert(to.to_owned(), sum);
    accounts.insert(from.to_owned(), sender - amount);
    Ok(())
}
