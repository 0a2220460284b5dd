//! A local EVM with keys, contracts and stores in one directory, and the interface of applications
//! that run on it.
//!
//! # What it is
//!
//! An [`Application`] adds a command to `zk-prove`. The command opens a [`Profile`] with
//! [`ProfileArgs::run`] or [`StoreArgs::run`], which creates keys and deploys contracts when they
//! are first needed.
//!
//! # What it guarantees
//!
//! The parts of a directory belong together: a key is compared with the deployed verifier before it
//! is used, and no transaction goes to an address without code. If a command fails after
//! [`Profile::submit`], its error says that the transaction took effect. A command never writes
//! through a link in the directory, and refuses a path that another user could redirect.
//!
//! # Limits
//!
//! The keys are insecure, and the chain checks no signatures. One command at a time can change a
//! directory; a server reads it with a [`ProfileReader`].
//!
//! # How it works
//!
//! Each command writes in this order, so that a crash loses nothing:
//!
//! ```text
//! 1. secrets that cannot be computed again: a note, a salt, a seed
//! 2. the transaction                                                   Profile::submit
//! 3. trees and wallets, from the chain's events; repeated by the next command
//! ```

mod amount;
mod application;
mod args;
mod demo;
mod profile;
mod error;
mod files;
mod programs;
mod prompt;
mod prover;
mod reader;
mod stores;

pub use amount::Amount;
pub use application::{Application, Report};
pub use args::{ProfileArgs, StoreArgs, Unechoed, checked_keys, parse_address, parse_duration};
pub use demo::{DemoCost, DemoReport, abbreviate};
pub use profile::{Profile, OPERATOR, created_from, is_ahead, now, verifier_name};
pub use error::{Error, ErrorKind, Result};
pub use files::{create_private_directory, read, read_secret, read_secret_text, write_secret};
pub use program::CheckedKeyCache;
pub use programs::find_program;
pub use prompt::ask_secret;
pub use prover::{LoadedProver, TimedProof, milliseconds};
pub use reader::ProfileReader;
pub use serde_json::json;

/// Number of deposits or members below which a command warns that an observer can guess the user.
pub const SMALL_ANONYMITY_SET: u64 = 10;
