//! Reads the constraints of a learner's circuit, and forges witnesses for them.
//!
//! This crate has the arithmetic of the circuit lessons. It does not use arkworks, which would make
//! `lesson` slow to build.

mod field;
mod forge;
mod poseidon;
mod system;

pub use field::Element;
pub use poseidon::poseidon;
pub use system::{System, read_witness, replace_witness};
