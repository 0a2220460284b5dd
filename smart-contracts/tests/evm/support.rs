//! Functions for the contracts' tests: chains, accounts, and a prover for any public inputs.
//!
//! The tests of this crate use a circuit that accepts any public inputs, because the contracts only
//! depend on the public inputs of a proof. The tests of the applications use the real circuits.

use std::sync::OnceLock;

use alloy_primitives::{Address, B256, Bytes, U256, address};
use alloy_sol_types::{SolCall, SolValue};
use ark_bn254::Fr;
use ark_ec::CurveGroup;
use ark_ff::{BigInteger, Field, PrimeField};
use ark_std::rand::SeedableRng;
use gadgets::prelude::*;
use proof::circuit::{constraints_of, witness_of};
use proof::key::{Origin, VerifyingKey};
use proof::verify::Proof;
use rand_chacha::ChaCha20Rng;
use smart_contracts::abi::Batch;
use smart_contracts::contracts::Artifact;
pub(crate) use smart_contracts::evm::assert_reverts;
use smart_contracts::evm::{Block, CallError, Evm, Receipt};
use smart_contracts::verifier;
pub(crate) use smart_contracts::words::{number, proof_argument, word};

pub(crate) const ALICE: Address = address!("a11ce00000000000000000000000000000000001");
pub(crate) const BOB: Address = address!("b0b0000000000000000000000000000000000002");
pub(crate) const CAROL: Address = address!("ca40100000000000000000000000000000000003");
pub(crate) const CHAIN_ID: u64 = 31337;

pub(crate) fn ether(amount: u64) -> U256 {
    U256::from(amount) * U256::from(10).pow(U256::from(18))
}

pub(crate) fn new_chain() -> Evm {
    let block = Block {
        number: 7,
        timestamp: 1_700_000_000,
    };
    let mut chain = Evm::new(CHAIN_ID, block);
    for person in [ALICE, BOB, CAROL] {
        chain.fund(person, ether(1000));
    }
    chain
}

pub(crate) fn deploy(chain: &mut Evm, artifact: Artifact, arguments: &impl SolValue) -> Address {
    let code = artifact.creation_code();
    let receipt = chain.deploy(ALICE, &code, &arguments.abi_encode());
    receipt.unwrap().created
}

/// Sends a call from Alice's account without ether. The call must succeed.
pub(crate) fn call<C: SolCall>(chain: &mut Evm, to: Address, call: &C) -> Receipt<C::Return> {
    chain.call(ALICE, to, U256::ZERO, call).unwrap()
}

/// Returns the result of a call from Alice's account, without changing the state.
pub(crate) fn view<C: SolCall>(chain: &Evm, to: Address, call: &C) -> C::Return {
    chain.view(ALICE, to, call).unwrap()
}

/// Returns r, the order of the scalar field.
pub(crate) fn scalar_modulus() -> U256 {
    U256::from_be_slice(&Fr::MODULUS.to_bytes_be())
}

/// Returns `uint256(keccak256(encoded)) % r`.
pub(crate) fn context(encoded: &[u8]) -> U256 {
    let hash: B256 = alloy_primitives::keccak256(encoded);
    U256::from_be_bytes(hash.0) % scalar_modulus()
}

/// Adds a constraint `x * a = b` for each public input x. The prover can choose a and b, so every x
/// is accepted.
fn synthesize(cs: &ConstraintSystemRef<Fr>, public: &[FpVar<Fr>]) -> Result<(), SynthesisError> {
    for x in public {
        let a = private_input(cs, "a", || Ok(Fr::from(3)))?;
        let b = private_input(cs, "b", || Ok(x.value()? * Fr::from(3)))?;
        x.mul_equals(&a, &b)?;
    }
    Ok(())
}

/// A prover that can prove any values of the public inputs.
pub(crate) struct Prover(proof::prove::Prover);

impl Prover {
    /// Returns the prover for circuits with `inputs` public inputs. All tests share its key.
    pub(crate) fn of(inputs: usize) -> &'static Self {
        static ALL: [OnceLock<Prover>; 13] = [const { OnceLock::new() }; 13];
        ALL[inputs].get_or_init(|| Self::with_seed(inputs, 1))
    }

    pub(crate) fn with_seed(inputs: usize, seed: u64) -> Self {
        let inputs = vec![Fr::from(0); inputs];
        let constraints = constraints_of(&inputs, synthesize).unwrap();
        let mut random = ChaCha20Rng::seed_from_u64(seed);
        let key = proof::setup::insecure_setup(&constraints, &mut random).unwrap();
        Self(proof::prove::Prover::new(key).unwrap())
    }

    pub(crate) fn verifying_key(&self) -> VerifyingKey {
        self.0.key().verifying.clone()
    }

    pub(crate) fn prove(&self, inputs: &[U256]) -> Proof {
        let inputs: Vec<Fr> = inputs.iter().copied().map(number).collect();
        let wires = witness_of(&inputs, synthesize).unwrap();
        let mut random = ChaCha20Rng::seed_from_u64(2);
        self.0.prove(&wires, &mut random).unwrap()
    }

    /// Returns the calldata for `verify`: a new proof for the public inputs, and the inputs.
    pub(crate) fn calldata(&self, inputs: &[U256]) -> Vec<u8> {
        let numbers: Vec<Fr> = inputs.iter().copied().map(number).collect();
        proof::solidity::calldata(&self.prove(inputs), &numbers)
    }

    /// Changes a valid proof into another valid proof of the same public inputs, without the
    /// witness.
    pub(crate) fn rerandomize(&self, proof: &Proof) -> Proof {
        let t = Fr::from(5);
        let u = Fr::from(7);
        let delta = self.0.key().verifying.delta_g2;
        Proof {
            a: (proof.a * t.inverse().unwrap()).into_affine(),
            b: (proof.b * t + delta * (t * u)).into_affine(),
            c: (proof.c + proof.a * u).into_affine(),
        }
    }

    pub(crate) fn prove_words(&self, inputs: &[U256]) -> [U256; 8] {
        proof::solidity::proof_words(&self.prove(inputs)).map(U256::from_be_bytes)
    }

    pub(crate) fn prove_bytes(&self, inputs: &[U256]) -> Bytes {
        proof_argument(&self.prove(inputs))
    }

    pub(crate) fn deploy(&self, chain: &mut Evm) -> Address {
        let code = verifier::creation_code(&self.verifying_key(), Origin::Insecure).unwrap();
        chain.deploy(ALICE, &code, &[]).unwrap().created
    }
}

/// Calls `target` several times in one transaction: Alice calls the contract `batch`, which makes
/// the calls.
pub(crate) fn through_a_contract(
    chain: &mut Evm,
    batch: Address,
    target: Address,
    calls: &[&impl SolCall],
) -> Result<(), CallError> {
    let calls = calls.iter().map(|call| call.abi_encode().into()).collect();
    let run = Batch::runCall { target, calls };
    chain.call(ALICE, batch, U256::ZERO, &run).map(drop)
}

/// Returns a number below r that depends on the seed.
pub(crate) fn arbitrary(seed: u64) -> U256 {
    context(&seed.to_be_bytes())
}

/// Returns `count` different public inputs below r.
pub(crate) fn arbitrary_inputs(count: usize) -> Vec<U256> {
    (0..count as u64).map(arbitrary).collect()
}

/// Checks that a file of this crate has the content `text`. With `BLESS=1`, writes the file.
pub(crate) fn assert_generated(path: &str, text: &str) {
    if std::env::var_os("BLESS").is_some() {
        std::fs::write(path, text).unwrap();
    }
    let is_current = std::fs::read_to_string(path).unwrap() == text;
    assert!(is_current, "{path} is out of date: run with BLESS=1");
}
