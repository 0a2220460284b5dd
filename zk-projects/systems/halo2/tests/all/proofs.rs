//! The real prover and verifier, and the reference string.

use ark_bn254::Fr;
use ark_ff::Field;
use halo2_axiom::poly::commitment::Params;
use ptau::Ptau;
use ptau::ceremony::Quiet;
use rand::rngs::OsRng;
use systems_common::powers::Powers;
use zk_prove_halo2::keys::{K, Keys, parameters};

use crate::{PROVED, Proved};

#[test]
fn each_changed_public_input_is_refused() {
    let Proved {
        keys,
        public,
        proof,
    } = &*PROVED;
    keys.verify(public, proof).unwrap();
    for input in 0..public.len() {
        let mut changed = public.clone();
        changed[input] += Fr::ONE;
        assert!(keys.verify(&changed, proof).is_err(), "input {input}");
    }
}

#[test]
fn each_changed_byte_of_the_proof_is_refused() {
    let Proved {
        keys,
        public,
        proof,
    } = &*PROVED;
    for byte in 0..proof.len() {
        let mut changed = proof.clone();
        changed[byte] ^= 1 << (byte % 8);
        assert!(keys.verify(public, &changed).is_err(), "byte {byte}");
    }
}

#[test]
fn wrong_sizes_and_zeros_are_refused() {
    let Proved {
        keys,
        public,
        proof,
    } = &*PROVED;
    assert!(keys.verify(public, &[&proof[..], &[0]].concat()).is_err());
    assert!(keys.verify(public, &vec![0; proof.len()]).is_err());
    assert!(keys.verify(&public[..3], proof).is_err());
}

#[test]
fn proof_for_other_powers_is_refused() {
    let other = Keys::new(&Powers::insecure(K)).unwrap();
    assert!(other.verify(&PROVED.public, &PROVED.proof).is_err());
}

#[test]
fn prepared_file_gives_the_same_parameters() {
    let mut powers: ptau::Powers = ptau::powers::new(5).unwrap();
    ptau::powers::contribute(&mut powers, None, &mut OsRng, &Quiet).unwrap();
    let mut plain = Vec::new();
    let mut prepared = Vec::new();
    ptau::write(&powers, &mut plain).unwrap();
    ptau::powers::prepare(
        &Ptau::<ark_bn254::Bn254>::parse(&plain).unwrap(),
        &mut prepared,
        &Quiet,
    )
    .unwrap();

    for k in [4, 5] {
        let [computed, reordered] = [&plain, &prepared].map(|file| {
            let mut bytes = Vec::new();
            let powers = Powers::read(file, &[k]).unwrap().remove(0);
            parameters(&powers).write(&mut bytes).unwrap();
            bytes
        });
        assert!(computed == reordered, "k = {k}");
    }
}
