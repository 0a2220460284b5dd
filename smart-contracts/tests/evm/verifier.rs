//! Tests that the verifier contract accepts valid proofs, and refuses changed ones.

use alloy_primitives::{Address, Bytes, U256};
use ark_bn254::{Fq, Fq2, G1Affine, G2Affine};
use ark_ec::AffineRepr;
use ark_ff::{BigInteger, PrimeField};
use proof::key::{Element, KeyError, Origin};
use proof::solidity::{self, ExportError};
use proof::verify::Proof;
use smart_contracts::abi::{IVerifier, Verifier};
use smart_contracts::evm::{CallError, Evm, Receipt};
use smart_contracts::verifier::{
    MAX_INPUTS, MAX_TEMPLATE_INPUTS, VerifierError, creation_code, released_codes,
};

use crate::support::{
    ALICE, Prover, arbitrary, arbitrary_inputs, assert_reverts, new_chain, number, scalar_modulus,
    view,
};

/// A number of public inputs that has no template, and whose inputs are passed as an array.
const GENERIC_INPUT_COUNT: usize = 9;

/// Calls `verify` with the words of `proof` and `inputs`, which may be invalid.
fn call_verify(
    chain: &mut Evm,
    verifier: Address,
    proof: &[U256],
    inputs: &[U256],
) -> Result<Receipt, CallError> {
    // The selector depends on the number of inputs. Take it from the call data of a dummy proof.
    let nothing: Proof = Proof {
        a: G1Affine::zero(),
        b: G2Affine::zero(),
        c: G1Affine::zero(),
    };
    let zeros: Vec<_> = inputs.iter().map(|_| number(U256::ZERO)).collect();
    let mut data = solidity::calldata(&nothing, &zeros)[..4].to_vec();

    for word in proof.iter().chain(inputs) {
        data.extend(word.to_be_bytes::<32>());
    }
    chain.send(ALICE, verifier, U256::ZERO, data.into())
}

fn words_of(proof: &Proof) -> [U256; 8] {
    solidity::proof_words(proof).map(U256::from_be_bytes)
}

fn base_modulus() -> U256 {
    U256::from_be_slice(&Fq::MODULUS.to_bytes_be())
}

#[test]
fn valid_proof_is_accepted_within_documented_gas() {
    for count in 1..=MAX_TEMPLATE_INPUTS {
        let mut chain = new_chain();
        let prover = Prover::of(count);
        let inputs = arbitrary_inputs(count);
        let verifier = prover.deploy(&mut chain);
        let receipt =
            call_verify(&mut chain, verifier, &prover.prove_words(&inputs), &inputs).unwrap();
        assert!(receipt.returned.is_empty());

        let n = count as u64;
        let promised = 181_100 + 6_350 * n + 1_000 + 125 * n;
        assert!(
            receipt.execution_gas <= promised,
            "{n}: {} of {promised}",
            receipt.execution_gas
        );
    }
}

#[test]
fn generic_interface_accepts_only_a_valid_proof_of_exact_length() {
    for count in 1..=GENERIC_INPUT_COUNT {
        let mut chain = new_chain();
        let prover = Prover::of(count);
        let inputs = arbitrary_inputs(count);
        let verifier = prover.deploy(&mut chain);
        let verify = |proof: &[u8], inputs: &[U256]| {
            let call = IVerifier::verifyCall {
                proof: proof.to_vec().into(),
                publicInputs: inputs.to_vec(),
            };
            chain.view(ALICE, verifier, &call).map(drop)
        };

        let proof = prover.prove_bytes(&inputs);
        verify(&proof, &inputs).unwrap();

        let mut changed = inputs.clone();
        changed[count - 1] += U256::ONE;
        assert_reverts(verify(&proof, &changed), &Verifier::ProofRejected);

        for outcome in [
            verify(&proof[..255], &inputs),
            verify(&[&proof[..], &[0]].concat(), &inputs),
            verify(&proof, &inputs[1..]),
            verify(&proof, &[&inputs[..], &[U256::ZERO]].concat()),
        ] {
            assert_reverts(outcome, &Verifier::WrongLength);
        }
    }
}

#[test]
fn proof_with_any_changed_public_input_is_rejected() {
    for count in 1..=GENERIC_INPUT_COUNT {
        let mut chain = new_chain();
        let prover = Prover::of(count);
        let inputs = arbitrary_inputs(count);
        let verifier = prover.deploy(&mut chain);
        let proof = prover.prove_words(&inputs);

        for changed in 0..count {
            let mut inputs = inputs.clone();
            inputs[changed] = arbitrary(100);
            let outcome = call_verify(&mut chain, verifier, &proof, &inputs);
            assert_reverts(outcome, &Verifier::ProofRejected);
        }

        for swapped in 1..count {
            let mut inputs = inputs.clone();
            inputs.swap(swapped - 1, swapped);
            let outcome = call_verify(&mut chain, verifier, &proof, &inputs);
            assert_reverts(outcome, &Verifier::ProofRejected);
        }
    }
}

#[test]
fn public_inputs_must_be_below_the_field_modulus() {
    for count in 1..=GENERIC_INPUT_COUNT {
        let mut chain = new_chain();
        let prover = Prover::of(count);
        let verifier = prover.deploy(&mut chain);

        let largest = vec![scalar_modulus() - U256::ONE; count];
        let proof = prover.prove_words(&largest);
        call_verify(&mut chain, verifier, &proof, &largest).unwrap();

        let inputs: Vec<U256> = (0..count as u64).map(|i| U256::from(i + 1)).collect();
        let proof = prover.prove_words(&inputs);
        for at in 0..count {
            for other in [
                scalar_modulus(),
                inputs[at] + scalar_modulus(),
                base_modulus(),
                U256::MAX,
            ] {
                let mut inputs = inputs.clone();
                inputs[at] = other;
                let outcome = call_verify(&mut chain, verifier, &proof, &inputs);
                let index = U256::from(at);
                assert_reverts(outcome, &Verifier::InputNotInField { index });
            }
        }
    }
}

#[test]
fn changed_or_malformed_proof_is_rejected() {
    for count in [2, GENERIC_INPUT_COUNT] {
        let mut chain = new_chain();
        let prover = Prover::of(count);
        let inputs = arbitrary_inputs(count);
        let verifier = prover.deploy(&mut chain);
        let proof = prover.prove(&inputs);
        let words = words_of(&proof);

        // Valid points in a wrong proof fail the pairing equation.
        for (a, c) in [(proof.c, proof.a), (-proof.a, proof.c), (proof.a, -proof.c)] {
            let words = words_of(&Proof { a, c, ..proof });
            let outcome = call_verify(&mut chain, verifier, &words, &inputs);
            assert_reverts(outcome, &Verifier::ProofRejected);
        }

        // A point outside the curve, or an unreduced coordinate, makes the precompile itself fail.
        for at in 0..8 {
            for changed in [
                words[at] + U256::ONE,
                words[at] + base_modulus(),
                base_modulus(),
                U256::MAX,
            ] {
                let mut words = words;
                words[at] = changed;
                let outcome = call_verify(&mut chain, verifier, &words, &inputs);
                assert_reverts(outcome, &Verifier::PrecompileFailed);
            }
        }

        // Replace points of the proof by the point at infinity, whose coordinates are 0.
        for (from, to) in [(0, 2), (2, 6), (6, 8), (0, 8)] {
            let mut words = words;
            words[from..to].fill(U256::ZERO);
            call_verify(&mut chain, verifier, &words, &inputs).unwrap_err();
        }
    }
}

#[test]
fn curve_point_outside_subgroup_is_refused_on_chain() {
    let mut chain = new_chain();
    let prover = Prover::of(2);
    let inputs = arbitrary_inputs(2);
    let verifier = prover.deploy(&mut chain);

    let mut points = (0_u64..).filter_map(|x| {
        let x = Fq2::new(Fq::from(x), Fq::from(0));
        G2Affine::get_point_from_x_unchecked(x, false)
    });
    let b = points.find(|b| !b.is_in_correct_subgroup_assuming_on_curve());
    let b = b.unwrap();
    assert!(b.is_on_curve());

    let words = words_of(&Proof {
        b,
        ..prover.prove(&inputs)
    });
    let outcome = call_verify(&mut chain, verifier, &words, &inputs);
    assert_reverts(outcome, &Verifier::PrecompileFailed);
}

#[test]
fn rerandomised_proof_is_different_and_valid() {
    let mut chain = new_chain();
    let prover = Prover::of(3);
    let inputs = arbitrary_inputs(3);
    let verifier = prover.deploy(&mut chain);
    let proof = prover.prove(&inputs);
    let other = prover.rerandomize(&proof);
    assert!(proof.a != other.a && proof.b != other.b && proof.c != other.c);
    call_verify(&mut chain, verifier, &words_of(&other), &inputs).unwrap();
}

#[test]
fn a_proof_under_another_key_is_rejected() {
    let mut chain = new_chain();
    let inputs = arbitrary_inputs(2);
    let other = Prover::with_seed(2, 9);
    let verifier = other.deploy(&mut chain);
    let proof = Prover::of(2).prove_words(&inputs);
    let outcome = call_verify(&mut chain, verifier, &proof, &inputs);
    assert_reverts(outcome, &Verifier::ProofRejected);
}

// The addresses of the precompiles for BN254.
const EC_ADD: u8 = 6;
const EC_MUL: u8 = 7;
const EC_PAIRING: u8 = 8;

/// Last byte of the address that [`without_precompile`] writes in place of a precompile's address.
const STAND_IN: u8 = 0x7f;

/// Returns a copy of `code` in which all calls of `precompile` go to the address [`STAND_IN`].
fn without_precompile(code: &Bytes, precompile: u8) -> Bytes {
    let mut code = code.to_vec();
    let call = [0x60, precompile, 0x5a, 0xfa]; // PUSH1 precompile, GAS, STATICCALL
    let places: Vec<usize> = (0..code.len() - 4)
        .filter(|at| code[*at..*at + 4] == call)
        .collect();
    assert!(!places.is_empty(), "the code calls precompile {precompile}");
    for at in places {
        code[at + 1] = STAND_IN;
    }
    code.into()
}

#[test]
fn no_proof_is_accepted_without_precompiles() {
    for count in [2, GENERIC_INPUT_COUNT] {
        let mut chain = new_chain();
        let prover = Prover::of(count);
        let inputs = arbitrary_inputs(count);
        let verifier = prover.deploy(&mut chain);
        let code = chain.code(verifier);
        let honest = prover.prove_words(&inputs);

        // The pairing precompile writes its result over the x coordinate of -A. If this coordinate
        // is 1, it already looks like the result "valid".
        let mut forged = honest;
        forged[0] = U256::ONE;
        forged[1] = U256::from(2);

        for precompile in [EC_ADD, EC_MUL, EC_PAIRING] {
            chain.put_code(verifier, without_precompile(&code, precompile));
            for proof in [&honest, &forged] {
                call_verify(&mut chain, verifier, proof, &inputs).unwrap_err();
            }
        }

        chain.put_code(verifier, without_precompile(&code, EC_PAIRING));
        let outcome = call_verify(&mut chain, verifier, &forged, &inputs);
        assert_reverts(outcome, &Verifier::PrecompileFailed);
    }
}

/// Returns code that calls `precompile` with the received call data, and returns or reverts with
/// the output. `returned` is the length of the output in bytes, and `end` is the opcode of `RETURN`
/// or `REVERT`.
fn stand_in(precompile: u8, returned: u8, end: u8) -> Bytes {
    let code = [
        0x36, 0x5f, 0x5f, 0x37, // CALLDATACOPY
        0x60, returned, 0x5f, 0x36, 0x5f, 0x60, precompile, 0x5a, 0xfa,
        0x50, // STATICCALL, POP
        0x60, returned, 0x5f, end,
    ];
    code.to_vec().into()
}

/// The stand-in for the precompile writes the right output and then reverts.
#[test]
fn verification_fails_if_a_precompile_reverts() {
    for count in [2, GENERIC_INPUT_COUNT] {
        const RETURN: u8 = 0xf3;
        const REVERT: u8 = 0xfd;
        let mut chain = new_chain();
        let prover = Prover::of(count);
        let inputs = arbitrary_inputs(count);
        let verifier = prover.deploy(&mut chain);
        let code = chain.code(verifier);
        let proof = prover.prove_words(&inputs);

        for (precompile, returned) in [(EC_ADD, 0x40), (EC_MUL, 0x40), (EC_PAIRING, 0x20)] {
            chain.put_code(verifier, without_precompile(&code, precompile));
            let mut outcome = |end| {
                let code = stand_in(precompile, returned, end);
                chain.put_code(Address::with_last_byte(STAND_IN), code);
                call_verify(&mut chain, verifier, &proof, &inputs)
            };
            outcome(RETURN).unwrap();
            assert_reverts(outcome(REVERT), &Verifier::PrecompileFailed);
        }
    }
}

#[test]
fn proof_is_not_accepted_when_a_precompile_runs_out_of_gas() {
    let mut chain = new_chain();
    let prover = Prover::of(1);
    let inputs = arbitrary_inputs(1);
    let verifier = prover.deploy(&mut chain);
    let data = Bytes::from(prover.calldata(&inputs));
    let receipt = chain.send(ALICE, verifier, U256::ZERO, data.clone());
    let enough = receipt.unwrap().gas;
    for limit in [enough - 1, enough - 50_000, 60_000] {
        let outcome = chain.send_with_gas(ALICE, verifier, U256::ZERO, data.clone(), limit);
        outcome.unwrap_err();
    }
}

#[test]
fn verifier_returns_its_key_hash_and_kind_of_setup() {
    for count in [2, GENERIC_INPUT_COUNT] {
        let mut chain = new_chain();
        let key = Prover::of(count).verifying_key();
        for origin in [Origin::Insecure, Origin::Ceremony] {
            let code = creation_code(&key, origin).unwrap();
            let verifier = chain.deploy(ALICE, &code, &[]).unwrap().created;
            let hash = view(&chain, verifier, &Verifier::keyHashCall {});
            assert_eq!(hash.0, solidity::key_hash(&key).unwrap());
            let found = view(&chain, verifier, &Verifier::setupCall {});
            assert_eq!(found.0, solidity::origin_word(origin));
        }
        let other = Prover::with_seed(count, 9).verifying_key();
        assert_ne!(solidity::key_hash(&key), solidity::key_hash(&other));
    }
}

#[test]
fn keys_that_allow_forged_proofs_are_not_exported_as_contracts() {
    let key = Prover::of(1).verifying_key();
    let mut fresh = key.clone();
    fresh.delta_g2 = fresh.gamma_g2;
    let refused = creation_code(&fresh, Origin::Insecure).unwrap_err();
    assert_eq!(
        refused,
        VerifierError::Key(ExportError::Key(KeyError::GammaEqualsDelta))
    );

    let mut infinite = key.clone();
    infinite.delta_g2 = G2Affine::zero();
    let refused = solidity::export(&infinite, Origin::Ceremony, "V", &["root"]).unwrap_err();
    assert_eq!(
        refused,
        ExportError::Key(KeyError::Identity(Element::Delta))
    );

    let mut infinite = key;
    infinite.alpha_g1 = G1Affine::zero();
    let refused = solidity::export(&infinite, Origin::Ceremony, "V", &["root"]).unwrap_err();
    assert_eq!(
        refused,
        ExportError::Key(KeyError::Identity(Element::Alpha))
    );
}

#[test]
#[ignore = "slow"]
fn verifier_exists_from_no_input_up_to_the_size_limit() {
    for count in [0, MAX_INPUTS] {
        let mut chain = new_chain();
        let inputs = arbitrary_inputs(count);
        let prover = Prover::with_seed(count, 1);
        let verifier = prover.deploy(&mut chain);
        let proof = prover.prove(&inputs);
        call_verify(&mut chain, verifier, &words_of(&proof), &inputs).unwrap();

        let forged = words_of(&Proof {
            a: -proof.a,
            ..proof
        });
        let outcome = call_verify(&mut chain, verifier, &forged, &inputs);
        assert_reverts(outcome, &Verifier::ProofRejected);

        // A function that the contract does not have must not look like a valid proof.
        let unknown = [&[0; 4], &prover.calldata(&inputs)[4..]].concat();
        chain
            .send(ALICE, verifier, U256::ZERO, unknown.into())
            .unwrap_err();
    }

    let mut large = Prover::of(1).verifying_key();
    large.ic.resize(MAX_INPUTS + 2, large.ic[0]);
    let refused = creation_code(&large, Origin::Insecure).unwrap_err();
    assert_eq!(refused, VerifierError::Inputs(MAX_INPUTS + 1, MAX_INPUTS));
}

#[test]
fn verifier_of_each_release_accepts_a_proof() {
    for count in 1..=MAX_TEMPLATE_INPUTS {
        let prover = Prover::of(count);
        let inputs = arbitrary_inputs(count);
        let call = IVerifier::verifyCall {
            proof: prover.prove_bytes(&inputs),
            publicInputs: inputs,
        };

        let codes = released_codes(&prover.verifying_key(), Origin::Insecure).unwrap();
        assert_eq!(codes.len(), 2, "the templates of 0.4 and 0.5");
        for code in codes {
            let mut chain = new_chain();
            let verifier = chain.deploy(ALICE, &code, &[]).unwrap().created;
            chain.view(ALICE, verifier, &call).unwrap();
        }
    }
}
