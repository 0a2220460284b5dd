//! The tests of this crate as one program, so that dependencies are linked once.

#![allow(clippy::unwrap_used, reason = "every function here is part of a test")]

/// Runs the tests of the listed modules on the curve `E`.
macro_rules! on_curve {
    ($name:ident, $curve:ident) => {
        #[path = "."]
        #[allow(clippy::duplicate_mod, reason = "each curve has its own copy")]
        mod $name {
            pub(crate) type E = curves::$curve;

            mod changes;
            mod common;
            mod golden;
        }
    };
}

on_curve!(bn254, Bn254);
on_curve!(bls12_381, Bls12_381);
