//! The parts that the programs of this workspace share, so that they have the same files, output
//! and exit codes as `zk-prove`.

pub mod demo;
pub mod files;
pub mod keys;
pub mod output;
pub mod powers;
