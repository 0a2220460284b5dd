//! Proves the execution of a Rust program with RISC Zero, a STARK-based zkVM for RISC-V. The guest
//! programs are in the directory `guest`.

pub mod claim;
pub mod receipt;
mod unused_circuits;
