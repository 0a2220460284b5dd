//! The helpers of the starter, and our solutions. The stages create honest and forged proofs with
//! them.

#![allow(
    dead_code,
    unreachable_pub,
    reason = "the files belong to the learner's program"
)]

#[path = "../../../../starters/protocols/rust/src/field.rs"]
pub mod field;
#[path = "../../../../solutions/fri/rust/src/fri.rs"]
pub mod fri;
#[path = "../../../../starters/protocols/rust/src/hash.rs"]
pub mod hash;
#[path = "../../../../starters/protocols/rust/src/messages.rs"]
pub mod messages;
#[path = "../../../../solutions/plonk/rust/src/plonk.rs"]
pub mod plonk;
#[path = "../../../../starters/protocols/rust/src/polynomial.rs"]
pub mod polynomial;
#[path = "../../../../starters/protocols/rust/src/weak.rs"]
pub mod weak;
