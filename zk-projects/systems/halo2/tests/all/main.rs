//! All tests of the crate, in one program, so that it is linked only once.
#![allow(clippy::unwrap_used)]

mod cli;
mod contract;
mod digests;
mod lookup;
mod outer;
mod proofs;
mod r1cs;
mod rollup;
mod soundness;
mod stored;

use std::sync::LazyLock;

use ark_bn254::Fr;
use merkle_proof::Membership;
use proof::statement::Statement;
use rand::rngs::OsRng;
use systems_common::powers::Powers;
use zk_prove_halo2::keys::{K, Keys};

/// Keys, and a valid proof of a random input.
struct Proved {
    keys: Keys,
    public: Vec<Fr>,
    proof: Vec<u8>,
}

static PROVED: LazyLock<Proved> = LazyLock::new(|| {
    let keys = Keys::new(&Powers::insecure(K)).unwrap();
    let (public, private) = Membership::example(&mut OsRng);
    let proof = keys.prover().unwrap().prove(&public, &private).unwrap();
    let public = Membership::public_inputs(&public);
    Proved {
        keys,
        public,
        proof,
    }
});
