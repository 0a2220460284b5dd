//! Tests of the verifiers for BLS12-381: the one that needs no compiler, and the exported ones.

use alloy_primitives::U256;
use ark_bls12_381::{Bls12_381, Fq, Fr, G1Affine, G2Affine};
use ark_ec::CurveGroup;
use ark_ff::{BigInteger, PrimeField};
use proof::OsRng;
use proof::key::{Origin, VerifyingKey};
use proof::prove::Prover;
use proof::r1cs::R1cs;
use proof::solidity::{Abi, calldata_as, export_for_signals};
use proof::verify::Proof;
use revm::primitives::hardfork::SpecId;
use smart_contracts::evm::CallError;
use smart_contracts::verifier::{MAX_BLS12_381_INPUTS, VerifierError, creation_code};

use crate::exported::{compile, compiler};
use crate::support::{ALICE, new_chain};

/// A key for a circuit without constraints, and a proof of some inputs.
struct Example {
    key: VerifyingKey<Bls12_381>,
    inputs: Vec<Fr>,
    proof: Proof<Bls12_381>,
}

impl Example {
    fn new(count: usize) -> Self {
        let r1cs = R1cs::<Bls12_381> {
            wires: count as u32 + 1,
            public_inputs: count as u32,
            ..R1cs::default()
        };
        let key = proof::setup::insecure_setup(&r1cs, &mut OsRng).unwrap();
        let prover = Prover::new(key).unwrap();
        let wires = Vec::from_iter((1..=count as u64 + 1).map(Fr::from));
        Self {
            key: prover.verifier().key().clone(),
            inputs: wires[1..].to_vec(),
            proof: prover.prove(&wires, &mut OsRng).unwrap(),
        }
    }

    /// Returns calls that must fail.
    fn forgeries(&self, abi: Abi) -> Vec<Vec<u8>> {
        let valid = calldata_as(abi, &self.proof, &self.inputs);
        let mut calls = Vec::new();

        // Change each word of the proof, and the first and the last input.
        for end in (35..valid.len())
            .step_by(32)
            .take(17)
            .chain([valid.len() - 1])
        {
            calls.push(valid.clone());
            calls.last_mut().unwrap()[end] ^= 1;
        }

        // Add q to x of A, and r to the last input.
        let moduli = [
            (68, Fq::MODULUS.to_bytes_be()),
            (valid.len(), Fr::MODULUS.to_bytes_be()),
        ];
        for (end, modulus) in moduli {
            let mut call = valid.clone();
            let mut carry = false;
            for (byte, term) in call[..end].iter_mut().rev().zip(modulus.iter().rev()) {
                (*byte, carry) = byte.carrying_add(*term, carry);
            }
            calls.push(call);
        }

        // (0, 2) has the order 3, and would not change a pairing.
        let small = G1Affine::new_unchecked(0.into(), 2.into());
        let outside = (1_u64..).find_map(|x| G2Affine::get_point_from_x_unchecked(x.into(), true));
        let [mut with_a, mut with_b, mut with_c] = [self.proof; 3];
        with_a.a = (with_a.a + small).into_affine();
        with_b.b = outside.unwrap();
        with_c.c = (with_c.c + small).into_affine();
        calls.extend([with_a, with_b, with_c].map(|proof| calldata_as(abi, &proof, &self.inputs)));
        calls
    }

    /// Checks that the contract with the creation code `code` accepts only the valid proof.
    fn check(&self, abi: Abi, code: &[u8]) {
        let mut chain = new_chain();
        let verifier = chain.deploy(ALICE, code, &[]).unwrap().created;
        let mut call = |fork, data: Vec<u8>| {
            chain.set_hard_fork(fork);
            match chain.send(ALICE, verifier, U256::ZERO, data.into()) {
                Ok(receipt) => (receipt.returned.last() != Some(&0), receipt.gas),
                Err(CallError::Reverted { gas, .. }) => (false, gas),
                Err(error) => panic!("{error}"),
            }
        };

        let valid = calldata_as(abi, &self.proof, &self.inputs);
        let (is_accepted, valid_gas) = call(SpecId::OSAKA, valid.clone());
        assert!(is_accepted);
        assert!(!call(SpecId::CANCUN, valid).0, "there are no precompiles");
        for (index, forgery) in self.forgeries(abi).into_iter().enumerate() {
            let (is_accepted, gas) = call(SpecId::OSAKA, forgery);
            assert!(!is_accepted, "forgery {index}");
            assert!(gas < valid_gas + 170_000, "forgery {index} costs {gas}");
        }
    }
}

#[test]
fn verifier_without_a_compiler_accepts_only_a_valid_proof() {
    for example in [0, 1, 9].map(Example::new) {
        let code = creation_code(&example.key, Origin::Insecure).unwrap();
        example.check(Abi::Reverting, &code);
    }
}

#[test]
fn largest_key_can_be_deployed() {
    let mut key = Example::new(1).key;
    key.ic.resize(MAX_BLS12_381_INPUTS + 1, key.ic[0]);
    let code = creation_code(&key, Origin::Insecure).unwrap();
    new_chain().deploy(ALICE, &code, &[]).unwrap();

    key.ic.push(key.ic[0]);
    let refused = VerifierError::Inputs(MAX_BLS12_381_INPUTS + 1, MAX_BLS12_381_INPUTS);
    assert_eq!(creation_code(&key, Origin::Insecure), Err(refused));
}

#[test]
#[ignore = "needs solc"]
fn exported_verifiers_accept_only_a_valid_proof() {
    let examples = [0, 1, 8, 9, 170].map(Example::new);
    for abi in [Abi::Reverting, Abi::Snarkjs] {
        let source = |(index, example): (usize, &Example)| {
            export_for_signals(
                abi,
                &example.key,
                Origin::Unknown,
                &format!("V{index}"),
                &[],
            )
            .unwrap()
        };
        let sources = Vec::from_iter(examples.iter().enumerate().map(source));
        for (example, code) in examples.iter().zip(compile(&compiler(), &sources)) {
            example.check(abi, &code);
        }
    }
}
