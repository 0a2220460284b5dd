//! Tests of the Poseidon libraries in Solidity, which are generated from the constants of
//! `gadgets`.
//!
//! `BLESS=1 cargo test -p smart-contracts --test evm` writes the sources again; `cargo xtask sol`
//! then compiles them.

mod recurrence;
mod solidity;

use ark_bn254::Fr;
use ark_ff::UniformRand;
use ark_std::rand::SeedableRng;
use gadgets::poseidon;
use rand_chacha::ChaCha20Rng;

use smart_contracts::abi::Hashes;
use smart_contracts::contracts;

use crate::support::{assert_generated, deploy, new_chain, number, view, word};

#[test]
fn poseidon_contract_sources_match_their_generator() {
    for inputs in 2..=4 {
        let path = format!("contracts/generated/Poseidon{inputs}.sol");
        assert_generated(&path, &solidity::source(inputs));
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
