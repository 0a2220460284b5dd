//! The tests of this crate as one program, so that dependencies are linked once.

#![allow(clippy::unwrap_used, reason = "every function here is part of a test")]

mod bounds;
mod changes;
mod divergence;
mod execution;
mod forwarding;
mod fuzz;
mod operating;
mod stale;
mod successors;
mod support;
mod unchanged;
