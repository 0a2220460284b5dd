//! The code that runs inside the zkVM. The host uses the module [`segment`] too, to compute the
//! result before it proves it.

#![no_std]

pub mod segment;
#[cfg(target_os = "zkvm")]
pub mod vm;

/// Maximum length of a program's input, in bytes.
pub const MAX_INPUT_BYTES: usize = 64 << 10;
