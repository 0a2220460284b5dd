//! Anonymous credentials with selective disclosure: a service learns only a predicate, such as "at
//! least 18, in one of these regions", and a pseudonym that is unlinkable across services.
//!
//! # How it works
//!
//! ```text
//! holder                          issuer                           service
//! Wallet::enrolment   ------->    Issuer::issue
//!                     <-------    the list of all leaves; its root goes to the contract `Roots`
//!                     <--------------------------------------      Service::request
//! Wallet::prepare, and a proof    --------------------------->     Service::log_in
//! ```
//!
//! The module [`statement`] describes the proof. The README lists the attacks that it prevents, and
//! those that it does not.

mod circuit;
#[cfg(feature = "cli")]
pub mod cli;
pub mod day;
pub mod disclosures;
pub mod issuer;
pub mod protocol;
pub mod region;
pub mod service;
pub mod statement;
pub mod wallet;

pub use statement::Credential;
