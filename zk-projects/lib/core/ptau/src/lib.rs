//! Powers of tau, the circuit-independent phase 1 of a trusted setup: snarkjs' `.ptau` format, the
//! multi-party ceremony of [BGM17](https://eprint.iacr.org/2017/1050), and its verification. Also
//! contains what phase 2 shares with it, such as random beacons and same-ratio pairing checks.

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

curves::compile_for_each_curve!(E =>
    Ptau::<E>::parse,
    Ptau::<E>::powers,
    write::<E>,
    powers::beacon::<E>,
    powers::contribute::<E>,
    powers::prepare::<E>,
    powers::verify::<E>,
);
