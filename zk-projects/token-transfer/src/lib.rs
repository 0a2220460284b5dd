//! A shielded pool for an ERC-20 token, in the style of Zerocash (Ben-Sasson et al., 2014).
//!
//! # What it is
//!
//! Users deposit tokens into a contract, transfer them inside it, and withdraw them. The pool
//! follows the UTXO model: funds are *notes*, whose commitments hide owner and amount, and spending
//! a note reveals its *nullifier*. All three operations prove the same *join-split* statement,
//! which spends two notes, creates two notes, and adds or removes a public amount ([`statement`],
//! [`circuit`]). [`note`] encrypts a note for its recipient. [`wallet`] finds the owner's notes by
//! trial decryption of the contract's events, and prepares transfers.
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
