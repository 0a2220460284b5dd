//! Zero-knowledge set membership: proofs that a leaf is in a Merkle tree, without revealing which.
//!
//! # What it is
//!
//! [`Membership`] is anonymous signalling in the style of Semaphore. A member, whose leaf is an
//! *identity commitment* to a secret, sends a message (*signal*) on a subject (*scope*), such as a
//! poll. A *nullifier* limits each member to one signal per scope. [`PublicMembership`] proves that
//! a public value is in the tree, and hides only its position. [`list`] prepares their inputs, and
//! [`app`] stores the tree and its roots.
//!
//! # What it guarantees
//!
//! The module [`statement`] lists the attacks that the proofs prevent, and how.
//!
//! # Limits
//!
//! The anonymity set is at most the tree's leaves, and the operator who builds the tree decides who
//! is a member.

#[cfg(not(target_family = "wasm"))]
pub mod app;
pub mod circuit;
#[cfg(feature = "cli")]
pub mod cli;
pub mod list;
#[cfg(not(target_family = "wasm"))]
mod root_log;
pub mod signal;
pub mod statement;

#[cfg(not(target_family = "wasm"))]
pub use app::{Group, GroupError};
/// The error for a text that is not a valid identity.
pub use gadgets::encoding::ChecksumTextError;
pub use gadgets::identity::Identity;
pub use list::{List, ListError};
pub use statement::{Membership, Private, Public, PublicMembership, PublicValue, ValuePath};
