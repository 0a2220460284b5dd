//! Private transfers of a shielded ERC-20 token.
//!
//! # What it is
//!
//! Users deposit tokens into a contract, transfer them inside it, and withdraw them. Inside, owners
//! and amounts are hidden. Deposits, transfers and withdrawals are proved with the same statement:
//! it spends two notes, creates two notes, and adds or removes a public amount ([`statement`],
//! [`circuit`]). [`note`] encrypts a note for its recipient. [`wallet`] finds the owner's notes
//! among the contract's events and prepares transfers.
//!
//! # What it guarantees
//!
//! The module [`statement`] lists the attacks that the proofs prevent, and how.
//!
//! # Limits
//!
//! Deposited and withdrawn amounts are public, and so are the account that sends the transaction
//! and its time. The holder of a view key can read the notes that were sent to it, but cannot spend
//! them.

pub mod circuit;
#[cfg(feature = "cli")]
pub mod cli;
pub mod keys;
pub mod note;
pub mod statement;
pub mod wallet;

/// The error for a text that is not a valid address or seed.
pub use gadgets::encoding::ChecksumTextError;
pub use keys::{Address, Keys, Pool};
pub use note::Note;
pub use statement::{ExtData, Input, JoinSplit, Output, Private, Public};
pub use wallet::{Event, PreparedTransfer, TransferRequest, Wallet, WalletError};
