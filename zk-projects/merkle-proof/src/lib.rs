//! Proofs that a leaf is in a Merkle tree, without showing which leaf.
//!
//! # What it is
//!
//! [`Membership`]: a member sends a message (*signal*) on a subject (*scope*), such as a poll, without showing which member it is. Each
//! member can send one message on each subject. The member's leaf commits to a secret.
//! [`PublicMembership`]: a public value is in the tree; only its position is hidden. [`app`] keeps
//! the tree and its roots.
//!
//! # What it guarantees
//!
//! The module [`statement`] lists the attacks that the proofs prevent, and how.
//!
//! # Limits
//!
//! A member is hidden only among the leaves of the tree. The operator who builds the tree decides
//! who is a member.

pub mod app;
pub mod circuit;
#[cfg(feature = "cli")]
pub mod cli;
mod root_log;
pub mod signal;
pub mod statement;

pub use app::{Group, GroupError};
/// The error for a text that is not a valid identity.
pub use gadgets::encoding::ChecksumTextError;
pub use gadgets::identity::Identity;
pub use statement::{Membership, Private, Public, PublicMembership, PublicValue, ValuePath};
