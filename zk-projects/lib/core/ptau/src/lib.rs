//! Powers of tau, the first phase of a setup: file format, ceremony, verification. Also contains
//! what both phases share.

pub mod binary;
mod blake2b;
pub mod ceremony;
pub mod elements;
mod file;
pub mod powers;
pub mod random;
pub mod ratio;
pub mod source;

pub use file::{
    List, MAX_POWER, MIN_POWER, Powers, PowersContribution, Ptau, STATE_BYTES, SecretProof, write,
};
