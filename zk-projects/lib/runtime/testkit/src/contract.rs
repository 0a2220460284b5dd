//! Support for tests that send proofs of a statement to its contract, in the local EVM.
//!
//! # What it is
//!
//! A [`ContractFixture`] contains a key of one statement, a chain with the verifier of that key,
//! and a prover. A test deploys the statement's contract on a copy of the chain and sends it
//! proofs. The contracts' own tests prove with a circuit that accepts any public inputs; the tests
//! that use this module check statement, circuit, key, verifier and contract together.
//!
//! # How it works
//!
//! Creating the key takes seconds for the largest statement, so all tests of a program share one
//! fixture.
//!
//! ```text
//! static FIXTURE: LazyLock<ContractFixture<Login>> = LazyLock::new(ContractFixture::create);
//!
//! let mut chain = FIXTURE.chain();
//! let registry = create(&mut chain, contracts::REGISTRY, &FIXTURE.verifier());
//! let proof = FIXTURE.prove(&public, &private);
//! chain.call(ALICE, registry, U256::ZERO, &loginCall { proof, .. })
//! ```

use std::marker::PhantomData;

use alloy_primitives::{Address, Bytes, U256};
use alloy_sol_types::{SolError, SolValue};
use proof::circuit::R1csCircuit;
use proof::key::Origin;
use proof::prove::Prover;
use smart_contracts::abi::Verifier;
use smart_contracts::contracts::Artifact;
use smart_contracts::evm::{Block, CallError, Evm};
use smart_contracts::verifier;
use smart_contracts::words::proof_argument;

/// The account that deploys contracts, and the sender of transactions that name no other sender.
pub const ALICE: Address = Address::repeat_byte(0xa1);
/// A second account, such as the recipient of a withdrawal.
pub const BOB: Address = Address::repeat_byte(0xb2);
/// The account that gets fees.
pub const RELAYER: Address = Address::repeat_byte(0xc3);
/// The id of the fixture's chain.
pub const CHAIN_ID: u64 = 31_337;
/// The time of the fixture's block in seconds since 1970.
pub const NOW_S: u64 = 1_700_000_000;
/// Initial balance of each account, in wei.
pub const WEI: u64 = 1_000_000_000;

/// A chain with the verifier of a statement, and a prover.
pub struct ContractFixture<S> {
    chain: Evm,
    verifier: Address,
    prover: &'static Prover,
    statement: PhantomData<fn() -> S>,
}

impl<S: R1csCircuit> ContractFixture<S> {
    /// Creates a key and deploys its verifier.
    ///
    /// # Panics
    ///
    /// If the setup or the deployment fails.
    #[must_use]
    pub fn create() -> Self {
        let prover = crate::prover::<S>();
        let block = Block {
            number: 1,
            timestamp: NOW_S,
        };
        let mut chain = Evm::new(CHAIN_ID, block);
        for person in [ALICE, BOB] {
            chain.fund(person, U256::from(WEI));
        }

        Self {
            verifier: deploy_verifier(&mut chain, prover),
            chain,
            prover,
            statement: PhantomData,
        }
    }

    /// Deploys the verifier on another chain, and returns its address.
    ///
    /// # Panics
    ///
    /// If the deployment fails.
    pub fn deploy_verifier(&self, chain: &mut Evm) -> Address {
        deploy_verifier(chain, self.prover)
    }

    /// Returns the prover.
    #[must_use]
    pub fn prover(&self) -> &Prover {
        self.prover
    }

    /// Returns a copy of the chain, which contains only the verifier.
    #[must_use]
    pub fn chain(&self) -> Evm {
        self.chain.clone()
    }

    /// Returns the verifier's address.
    #[must_use]
    pub fn verifier(&self) -> Address {
        self.verifier
    }

    /// Creates a proof and returns it as the argument of a contract call.
    ///
    /// # Panics
    ///
    /// If the input is refused.
    #[must_use]
    pub fn prove(&self, public: &S::Public, private: &S::Private) -> Bytes {
        proof_argument(&crate::prove::<S>(self.prover, public, private))
    }
}

fn deploy_verifier(chain: &mut Evm, prover: &Prover) -> Address {
    let code = verifier::creation_code(&prover.key().verifying, Origin::Insecure)
        .expect("the key is sound and has few inputs");
    let receipt = chain.deploy(ALICE, &code, &[]);
    receipt.expect("the verifier is deployed").created
}

/// Compares the gas of a call with the figure in the application's README. Zero bytes in a call
/// cost less, so the gas varies a little.
///
/// # Panics
///
/// If the difference is more than 200 gas.
#[track_caller]
pub fn assert_gas(gas: u64, documented: u64) {
    assert!(
        gas.abs_diff(documented) <= 200,
        "the call takes {gas} gas, but {documented} are documented"
    );
}

/// Deploys a contract with the arguments of its constructor.
///
/// # Panics
///
/// If the deployment fails.
pub fn create(chain: &mut Evm, artifact: Artifact, arguments: &impl SolValue) -> Address {
    let receipt = chain.deploy(ALICE, &artifact.creation_code(), &arguments.abi_encode());
    receipt.expect("the contract is deployed").created
}

/// Returns whether the verifier rejected the proof because it is for other public inputs.
pub fn is_rejected<T>(outcome: Result<T, CallError>) -> bool {
    let rejected = Verifier::ProofRejected.abi_encode();
    matches!(outcome, Err(CallError::Reverted { data, .. }) if data == rejected)
}
