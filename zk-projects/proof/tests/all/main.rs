//! The tests of this crate as one program, so that dependencies are linked once.

#![allow(clippy::unwrap_used, reason = "every function here is part of a test")]

mod other_curve;
mod refused;
mod snarkjs;
mod snarkjs_powers;
mod snarkjs_program;
mod snarkjs_setup;

use bn254::{ceremony, common};

/// Runs the tests of the listed modules on the curve `E`.
macro_rules! on_curve {
    ($name:ident, $curve:ident) => {
        #[path = "."]
        #[allow(clippy::duplicate_mod, reason = "each curve has its own copy")]
        mod $name {
            pub(crate) type E = curves::$curve;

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
    };
}

on_curve!(bn254, Bn254);
on_curve!(bls12_381, Bls12_381);
