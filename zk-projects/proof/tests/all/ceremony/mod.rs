//! Helpers for tests of ceremonies.

#[path = "../../../../lib/core/ptau/tests/all/common.rs"]
mod phase_1;
pub(crate) mod snarkjs;

pub(crate) use phase_1::*;
