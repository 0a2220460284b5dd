//! `deploy` and `verify --contract`: the verifier contract of any circuit.

use std::fmt;

use alloy_primitives::{Address, B256, U256, hex, keccak256};
use application::{Blueprint, DeployArgs, Error, Plan, Report, Result, Snapshot, chain};
use curves::{Curve, CurveName, Fr};
use proof::key::{Origin, VerifyingKey};
use proof::solidity::{Abi, input_words, key_hash};
use proof::verify::{Proof, Verifier};
use serde::{Deserialize, Serialize};
use smart_contracts::abi::{self, IVerifier};
use smart_contracts::contracts::describe_revert;
use smart_contracts::sources::Creation;
use smart_contracts::verifier::creation;
use smart_contracts::words::proof_argument;
use zk_program::KeyDirectory;

use crate::args::keys::Deploy;

/// Name of the contract in its deployment.
const CONTRACT: &str = "verifier";

const NO_PRECOMPILES: &str = "this chain cannot verify proofs over BLS12-381: it lacks the precompiles of EIP-2537, which Ethereum has since its upgrade Prague. Choose another chain, or compile the circuit with `--prime bn128`";

/// The deployment of one verifier.
#[derive(Serialize, Deserialize)]
struct VerifierContract {
    key_hash: B256,
    origin: Origin,
    /// Follows from the key, so it is not recorded.
    #[serde(skip)]
    creation: Creation,
}

impl Blueprint for VerifierContract {
    const APPLICATION: &str = "verifier";
    const HOLDS_MONEY: bool = false;
    const IS_SHARED: bool = false;

    fn plan(&self, plan: &mut Plan) -> Result<()> {
        plan.note_origin(self.origin)?;
        plan.create(CONTRACT, self.creation.clone()).map(drop)
    }
}

impl fmt::Display for VerifierContract {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "key hash: {}", self.key_hash)
    }
}

/// Deploys the verifier of a key directory, once on each chain.
pub(super) fn deploy<E: Curve>(arguments: &Deploy) -> Result<Report> {
    let (verifier, manifest) = KeyDirectory::new(&arguments.keys).load_verifier_for::<E>(None)?;
    let signals = Vec::from_iter(
        manifest
            .public_inputs
            .iter()
            .map(|input| input.name.as_str()),
    );
    let contract = VerifierContract {
        key_hash: key_hash(verifier.key())?.into(),
        origin: manifest.origin,
        creation: creation(verifier.key(), manifest.origin, &signals)?,
    };
    let name = format!(
        "verifier-{}",
        hex::encode(&keccak256(&contract.creation.code)[..4])
    );
    let options = DeployArgs {
        broadcast: arguments.broadcast,
        allow_insecure_keys: arguments.allow_insecure_keys,
        ..DeployArgs::default()
    };

    arguments.profile.with_default_per_node("zk-verifiers")?.run(|profile| {
        if E::NAME == CurveName::Bls12_381 && !profile.latest()?.has_bls12_381()? {
            return Err(Error::new(NO_PRECOMPILES));
        }
        let mut report = profile.deploy(&name, &contract, &options)?;
        if profile.has_deployment(&name) {
            report.text.push_str(if profile.is_built_in() {
                "\nCheck a proof with `zk-prove verify --contract ADDRESS`."
            } else {
                "\nCheck a proof with one of these commands:\n  zk-prove verify --contract ADDRESS --rpc-url URL\n  cast call ADDRESS $(zk-prove export calldata) --rpc-url URL"
            });
        }
        Ok(report)
    })
}

/// Calls a verifier contract. Returns the reason why it refuses the proof, or `None` if it accepts
/// it. Fails if the contract has another key, or decides differently from `verifier`.
pub(super) fn refusal<E: Curve>(
    chain: &Snapshot,
    contract: Address,
    verifier: &Verifier<E>,
    public: &[Fr<E>],
    proof: &Proof<E>,
) -> Result<Option<String>> {
    check_contract(chain, contract, verifier.key())?;

    let call = IVerifier::verifyCall {
        proof: proof_argument(proof),
        publicInputs: input_words(Abi::Reverting, public)
            .into_iter()
            .map(U256::from_be_bytes)
            .collect(),
    };
    let refusal = match chain.view(contract, &call) {
        Ok(_) => None,
        Err(chain::Error::Reverted { data, .. }) => Some(describe_revert(&data)),
        Err(error) => return Err(error.into()),
    };

    // Any contract can return the right key hash, and a node can lie.
    match (verifier.verify(public, proof), refusal) {
        (Err(reason), None) => Err(Error::new(format_args!(
            "the proof is invalid ({reason}), but the contract at {contract} does not refuse it: do not use this contract"
        ))),
        (Ok(()), Some(reason)) => Err(Error::new(format_args!(
            "the proof is valid, but the contract at {contract} refuses it ({reason}). If it was exported with `--abi snarkjs`, use `cast call`"
        ))),
        (_, refusal) => Ok(refusal),
    }
}

/// Checks that an address has a contract which names `key` as its key.
fn check_contract<E: Curve>(
    chain: &Snapshot,
    contract: Address,
    key: &VerifyingKey<E>,
) -> Result<()> {
    let problem = match chain.view(contract, &abi::Verifier::keyHashCall {}) {
        Ok(found) if found == key_hash(key)? => return Ok(()),
        Ok(_) => "is not the verifier of this key: check --contract and --keys",
        Err(chain::Error::NoContract(_)) => "has no contract: check --contract and --rpc-url",
        Err(chain::Error::Reverted { .. }) => {
            "is not a verifier: pass the address that `zk-prove deploy` printed"
        }
        Err(error) => return Err(error.into()),
    };
    Err(Error::new(format_args!("{contract} {problem}")))
}
