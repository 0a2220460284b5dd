//! Tests of the Poseidon libraries in Solidity, which are generated from the constants of
//! `gadgets`.
//!
//! `BLESS=1 cargo test -p smart-contracts --test evm` writes the sources again; `cargo xtask sol`
//! then compiles them.

mod recurrence;
mod solidity;

use std::path::PathBuf;

use ark_bn254::Fr;
use ark_ff::UniformRand;
use ark_std::rand::SeedableRng;
use gadgets::poseidon;
use rand_chacha::ChaCha20Rng;

use smart_contracts::abi::Hashes;
use smart_contracts::contracts;

use self::recurrence::Recurrence;
use crate::support::{deploy, new_chain, number, view, word};

#[test]
fn poseidon_hash_in_recurrence_form_equals_the_standard_hash() {
    let mut random = ChaCha20Rng::seed_from_u64(1);
    for inputs in 2..=5 {
        let recurrence = Recurrence::of(poseidon::parameters(inputs));
        for _ in 0..20 {
            let numbers: Vec<Fr> = (0..inputs).map(|_| Fr::rand(&mut random)).collect();
            assert_eq!(recurrence.hash(&numbers), poseidon::hash(&numbers));
        }
    }
}

#[test]
fn poseidon_contract_sources_match_their_generator() {
    for inputs in 2..=4 {
        let path = PathBuf::from(env!("CARGO_MANIFEST_DIR"))
            .join(format!("contracts/generated/Poseidon{inputs}.sol"));
        let source = solidity::source(inputs);
        if std::env::var_os("BLESS").is_some() {
            std::fs::write(&path, &source).unwrap();
        }
        assert!(
            std::fs::read_to_string(&path).unwrap() == source,
            "{} is out of date: run this test with BLESS=1",
            path.display()
        );
    }
}

#[test]
fn poseidon_contract_gives_the_same_hash_as_rust_code() {
    let mut chain = new_chain();
    let hashes = deploy(&mut chain, contracts::HASHES, &());
    let mut random = ChaCha20Rng::seed_from_u64(2);
    let largest = -Fr::from(1);
    let zero = Fr::from(0);
    let mut cases = vec![[zero; 4], [largest; 4], [zero, largest, zero, largest]];
    cases.extend((0..20).map(|_| [(); 4].map(|()| Fr::rand(&mut random))));
    for case in cases {
        let [a, b, c, d] = case.map(word);
        let two = view(&chain, hashes, &Hashes::hash2Call { a, b });
        assert_eq!(number(two), poseidon::hash(&case[..2]));
        let three = view(&chain, hashes, &Hashes::hash3Call { a, b, c });
        assert_eq!(number(three), poseidon::hash(&case[..3]));
        let four = view(&chain, hashes, &Hashes::hash4Call { a, b, c, d });
        assert_eq!(number(four), poseidon::hash(&case));
    }
}
