//! A fixed-denomination mixer: a zk-SNARK makes withdrawals unlinkable to deposits.
//!
//! # What it is
//!
//! Each user deposits the same amount with a commitment `Poseidon(nullifier, secret)`, which
//! becomes a leaf of a Merkle tree. A withdrawal, to any address, proves knowledge of some leaf's
//! opening, and reveals the nullifier hash `Poseidon(nullifier)` to prevent double spending. The
//! design is that of Tornado Cash, with a hash and a tree that need fewer constraints.
//!
//! [`statement`] describes what is proved, [`circuit`] the constraints, and [`note`] the secrets
//! that a depositor keeps. [`app`] mirrors the contract's tree, to compute Merkle paths.
//!
//! # What it guarantees
//!
//! The module [`statement`] lists the attacks that the proofs prevent, and how.
//!
//! # Limits
//!
//! A withdrawal's anonymity set is at most the deposits before it. Amount, time, gas payer and IP
//! address are visible. A lost note cannot be replaced: its deposit stays in the contract.

pub mod app;
pub mod circuit;
#[cfg(feature = "cli")]
pub mod cli;
pub mod note;
pub mod statement;

pub use app::{Mixer, MixerError};
/// The error for a text that is not a valid note.
pub use gadgets::encoding::ChecksumTextError;
pub use note::Note;
pub use statement::{ExtData, Private, Public, Withdraw};
