//! A mixer: withdraw from a pool of equal deposits without showing which was yours.
//!
//! # What it is
//!
//! Each user deposits the same amount with a commitment, which becomes a leaf of a tree. The holder
//! of the secrets behind a commitment can withdraw once, to any address. [`statement`] describes
//! what is proved, [`circuit`] the constraints, [`note`] the secrets that a depositor keeps.
//! [`app`] keeps a copy of the contract's tree, which a proof needs. The design is that of Tornado
//! Cash, with a hash and a tree that need fewer constraints.
//!
//! # What it guarantees
//!
//! The module [`statement`] lists the attacks that the proofs prevent, and how.
//!
//! # Limits
//!
//! A withdrawal is hidden only among the deposits before it. Amount, time, gas payer and network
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
