//! Groth16 over BN254: statements, snarkjs' files, setup, prove, verify, Solidity.

pub mod arkworks;
pub mod circuit;
pub mod digest;
pub mod field_text;
pub mod files;
pub mod input;
pub mod key;
pub mod payload;
pub mod prove;
pub mod r1cs;
pub mod setup;
pub mod solidity;
pub mod statement;
pub mod verify;
