//! Proves that a Rust program ran with a certain result, with the zkVM RISC Zero. The programs are
//! in the directory `guest`.

pub mod claim;
pub mod receipt;
mod unused_circuits;
