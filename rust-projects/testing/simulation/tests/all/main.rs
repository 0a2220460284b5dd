//! The tests of the linearizability checker.

#![allow(clippy::unwrap_used, reason = "every function here is part of a test")]

mod histories;
mod properties;
