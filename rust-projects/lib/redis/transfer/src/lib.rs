//! Moves keys of all types out of and into a server, for `kvs-client` and `kvs-admin`.
//!
//! # What it is
//!
//! The unit is a [`Pair`](commands::Pair). A [`Source`] reads pairs from a server, [`parts`]
//! returns the requests that write one, and [`json`] is the format of exports.
//!
//! # What it guarantees
//!
//! It uses only commands of Redis, so the server can be keyproof, Redis or Valkey. A value may be
//! larger than the server's limit on one request or reply.
//!
//! # Limits
//!
//! Such a value is read or written in several requests, so other clients must not use it
//! meanwhile. A value is always in the memory of this process as a whole.

pub mod json;
mod pages;
mod parts;
mod source;

pub use parts::{PART_WEIGHT, Part, Request, parts};
pub use source::{Cursor, Error, Source};
