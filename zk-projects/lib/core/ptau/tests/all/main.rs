//! The tests of this crate as one program, so that dependencies are linked once.

#![expect(clippy::duplicate_mod, reason = "each curve compiles the same tests")]
#![allow(clippy::unwrap_used, reason = "every function here is part of a test")]

// The same tests run on each curve `E`. A macro would hide their files from rustfmt.
#[path = "."]
mod bn254 {
    pub(crate) type E = curves::Bn254;

    mod changes;
    mod common;
    mod golden;
}

#[path = "."]
mod bls12_381 {
    pub(crate) type E = curves::Bls12_381;

    mod changes;
    mod common;
    mod golden;
}
