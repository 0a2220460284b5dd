//! The setup: creates the keys of a circuit by a ceremony, which is secure if at least one
//! contributor was honest.
//!
//! # What it is
//!
//! A Groth16 key is computed from secrets. Anyone who knows them can forge proofs. In a ceremony
//! [BGM17] each contributor multiplies a secret into the key and deletes it, so that an attacker
//! needs the secrets of all contributors.
//!
//! ```text
//! powers of tau   tau, alpha, beta; the same for all circuits      .ptau   ptau::powers::{new, contribute, beacon, prepare, verify}
//!       |
//!       v
//! circuit         sums of Lagrange points, delta = 1               .zkey   circuit::initial_zkey
//!       |
//!       v
//! contributions   delta; one ceremony for each circuit             .zkey   contribute::{contribute, beacon}, verify::verify
//! ```
//!
//! # What it guarantees
//!
//! The files have the format of snarkjs: the initial key is the same byte for byte, snarkjs
//! accepts the files that are created here, and this crate accepts those of snarkjs.
//!
//! # Limits
//!
//! The [local setup](insecure_setup) runs the ceremony with the secrets of one process. Its keys
//! are for development only.
//!
//! [BGM17]: https://eprint.iacr.org/2017/1050

mod basis;
pub mod circuit;
pub mod contribute;
mod local;
mod overread;
pub mod verify;

use ptau::binary::FormatError;

pub use local::{CONTRIBUTOR, insecure_setup, is_insecure};

/// An error from a setup.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SetupError {
    /// The circuit has more constraints and public inputs than the largest domain has room for.
    #[error(
        "the circuit needs a domain of size 2^{domain_log2}, but the maximum is 2^{max}",
        max = crate::key::MAX_DOMAIN_LOG2
    )]
    TooLarge {
        /// log2 of the size of the domain that the circuit needs.
        domain_log2: u32,
    },
    /// The constraint system refers to a wire that does not exist.
    #[error(
        "a constraint or the number of public inputs refers to a wire that the circuit does not have"
    )]
    Wires,
    /// The powers-of-tau file has no Lagrange points yet.
    #[error(
        "the powers of tau are not prepared for phase 2: run `zk-prove powersoftau prepare phase2` first"
    )]
    NotPrepared,
    /// There are fewer powers of tau than the circuit needs.
    #[error(
        "the circuit needs powers of tau of size 2^{needed}, but the file has only 2^{found}: use a larger file, or begin one with `zk-prove powersoftau new {} {needed} FILE`",
        curve.in_snarkjs()
    )]
    PowersTooSmall {
        /// log2 of the size that the circuit needs.
        needed: u32,
        /// log2 of the size of the powers-of-tau file.
        found: u32,
        /// The curve of both.
        curve: curves::CurveName,
    },
    /// The powers-of-tau file has an invalid point.
    #[error(transparent)]
    File(#[from] FormatError),
}
