//! Private voting: members of a list vote once each. The ballots are added up while they are
//! encrypted, and any t of n trustees together decrypt the total.
//!
//! | step | module | function of `Vote.sol` |
//! |---|---|---|
//! | The trustees create a key of which each knows only a share | [`trustee`] | `join`, `confirm` |
//! | A voter encrypts one choice, and proves that the ballot is valid | [`ballot`] | `cast` |
//! | After the end, t trustees apply their shares to the totals, and prove it | [`decryption`] | `close`, `share` |
//! | Anyone computes the counts, and checks all proofs again | [`record`] | `tally` |
//!
//! The README lists the attacks that this prevents, and those that it does not.

pub mod ballot;
#[cfg(feature = "cli")]
pub mod cli;
#[cfg(feature = "contract")]
pub mod contract;
pub mod decryption;
pub mod paper;
pub mod record;
pub mod trustee;

pub use ballot::Ballot;
pub use decryption::Decryption;
