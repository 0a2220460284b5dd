//! Lists the exercises for your editor and for `cargo test --lib`. The stages do not use this file.

#![cfg(test)]

pub mod buffer;
pub mod cache;
pub mod folder;
pub mod interleave;
pub mod longest;
pub mod lookup;
pub mod pair;
pub mod parallel;
pub mod stack;
pub mod sum;
pub mod transfer;
pub mod words;
