//! The tests of this crate as one program, so that dependencies are linked once.

#![expect(clippy::duplicate_mod, reason = "each curve compiles the same tests")]
#![allow(clippy::unwrap_used, reason = "every function here is part of a test")]

mod other_curve;
mod refused;
mod snarkjs;
mod snarkjs_powers;
mod snarkjs_program;
mod snarkjs_setup;

use bn254::{ceremony, common};

// The same tests run on each curve `E`. A macro would hide their files from rustfmt.
#[path = "."]
mod bn254 {
    pub(crate) type E = curves::Bn254;

    #[path = "../../../lib/core/ptau/tests/all/common.rs"]
    pub(crate) mod ceremony;
    #[path = "../common/mod.rs"]
    pub(crate) mod common;
    mod golden;
    mod keys;
    mod prove;
    mod setup;
    mod setup_key;
}

#[path = "."]
mod bls12_381 {
    pub(crate) type E = curves::Bls12_381;

    #[path = "../../../lib/core/ptau/tests/all/common.rs"]
    pub(crate) mod ceremony;
    #[path = "../common/mod.rs"]
    pub(crate) mod common;
    mod golden;
    mod keys;
    mod prove;
    mod setup;
    mod setup_key;
}
