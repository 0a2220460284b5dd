//! Reads the rank-1 constraint system (R1CS) of a learner's circuit, and tries to forge witnesses
//! that show it to be under-constrained.
//!
//! This is the arithmetic of the circuit lessons. It is a crate of its own, so that debug builds
//! can optimise it.

mod field;
mod forge;
mod poseidon;
mod system;

pub use field::Element;
pub use poseidon::poseidon;
pub use system::{System, read_witness, replace_witness};
