//! Logins with a password that the verifier never sees.
//!
//! # What it is
//!
//! A contract, the *registry*, stores a commitment for each user. A login proves knowledge of the
//! committed numbers, for one challenge: [`statement`] describes what is proved, [`circuit`] has
//! its constraints, [`client`] derives the numbers from password and key file, [`salts`] stores
//! their salts.
//!
//! # What it guarantees
//!
//! The module [`statement`] lists the attacks that the proofs prevent, and how.
//!
//! # Limits
//!
//! **The password is hashed outside the circuit**: Argon2id needs much memory by design, which a
//! circuit cannot afford. The proof shows knowledge of the hash. **An attacker who reads the
//! registry, or records one login, can guess passwords**, at the price of one Argon2id for each
//! guess, unless the commitment also hides a key file, which is the default.

pub mod circuit;
#[cfg(feature = "cli")]
pub mod cli;
pub mod client;
pub mod salts;
pub mod statement;

pub use client::{ClientError, Cost, KeyFile, Registration, Secrets};
/// The error for a text that is not a valid key file.
pub use gadgets::encoding::ChecksumTextError;
pub use salts::Salts;
pub use statement::{Action, Challenge, Login, Private, Public, user_word};
