//! Powers of tau: the first phase of a setup, one for all circuits up to a size.
//!
//! # What it is
//!
//! ```text
//! tau^i G1, tau^i G2, alpha tau^i G1, beta tau^i G1, beta G2       for three secrets that are the products of all contributions
//! ```
//!
//! All secrets are 1 at first. A contributor chooses three new secrets tau, alpha and beta, and
//! multiplies the i-th point of each list by tau^i, alpha tau^i or beta tau^i. Then the contributor
//! proves knowledge of the three secrets, and deletes them ([BGM17], section 5; the format is that
//! of snarkjs 0.7.6 and of earlier ceremonies).
//!
//! ```text
//! challenge 0 -> response 1 -> challenge 1 -> response 2 -> ...
//! response  = Blake2b(challenge, all points compressed, proofs)    what a contributor publishes
//! challenge = Blake2b(response, all points uncompressed)           what the next proofs are bound to
//! ```
//!
//! # What it guarantees
//!
//! [`verify`] accepts a file only if every contribution followed from the one before with secrets
//! that its contributor knew, the lists are powers of the last secrets, and the Lagrange points, if
//! there are any, are those of the powers. Then the powers are secure if at least one contributor
//! deleted its secrets.
//!
//! # Limits
//!
//! The points of earlier contributions are not stored: each contributor must check that the file
//! contains the hash that the contributor published.
//!
//! [BGM17]: https://eprint.iacr.org/2017/1050

mod contribute;
mod prepare;
mod public;
mod verify;

pub use contribute::{beacon, contribute, new, response_hash};
pub use prepare::{PrepareError, prepare};
pub use public::public_name;
pub use verify::{InvalidPowers, PowersProblem, Secret, check_secrets, verify};
