//! The compiled contracts from the directory `artifacts/`.
//!
//! `cargo xtask sol` rebuilds them from `contracts/`; a test without Node compares the hashes of
//! sources and outputs with `artifacts/manifest.json`.

use std::collections::BTreeMap;

use alloy_primitives::{U256, hex, keccak256};
use serde::Deserialize;

/// The data of a revert begins with this many bytes of the hash of the error's signature.
const SELECTOR_BYTES: usize = 4;
/// Each argument follows as one word.
const WORD_BYTES: usize = 32;

/// A contract compiled by solc.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Artifact {
    /// The name of the contract in Solidity.
    pub(crate) name: &'static str,
    json: &'static str,
}

#[derive(Deserialize)]
struct Compiled {
    creation: String,
    /// The signature of each error, with its documentation.
    errors: BTreeMap<String, String>,
}

impl Artifact {
    fn compiled(&self) -> Compiled {
        serde_json::from_str(self.json).expect("solc's output is checked in")
    }

    /// Returns the code that creates the contract, without the constructor's arguments.
    ///
    /// # Panics
    ///
    /// If the JSON is not from `compile.mjs`. A test reads each contract of this crate.
    #[must_use]
    pub fn creation_code(&self) -> Vec<u8> {
        hex::decode(self.compiled().creation).expect("solc writes hexadecimal digits")
    }
}

/// Describes the data of a revert: the error's name, its arguments and its documentation, such as
/// `TreeFull: The tree is full.` Returns the data as hexadecimal digits if no contract of
/// this crate declares the error.
#[must_use]
pub fn describe_revert(data: &[u8]) -> String {
    let mut errors = ALL
        .iter()
        .flat_map(|(_, artifact)| artifact.compiled().errors);
    let found =
        errors.find(|(signature, _)| data.starts_with(&keccak256(signature)[..SELECTOR_BYTES]));
    let Some((signature, meaning)) = found else {
        return format!("unknown error 0x{}", hex::encode(data));
    };

    let mut text = signature.split('(').next().unwrap_or_default().to_owned();
    let words = data[SELECTOR_BYTES..]
        .chunks(WORD_BYTES)
        .map(U256::from_be_slice);
    let arguments: Vec<_> = words.map(|word| format!("{word:#x}")).collect();
    if !arguments.is_empty() {
        text = format!("{text}({})", arguments.join(", "));
    }

    if meaning.is_empty() {
        text
    } else {
        format!("{text}: {meaning}")
    }
}

macro_rules! artifacts {
    ($($name:ident = $file:literal: $description:literal;)*) => {
        $(
            #[doc = $description]
            pub const $name: Artifact = Artifact { name: $file, json: include_str!(concat!("../artifacts/", $file, ".json")) };
        )*
        /// All compiled contracts, each with its name in `artifacts/`.
        pub const ALL: &[(&str, Artifact)] = &[$(($file, $name)),*];
    };
}

artifacts! {
    MIXER = "Mixer": "A pool of equal deposits.";
    SHIELDED_TOKEN = "ShieldedToken": "A pool for private transfers of a token.";
    REGISTRY = "Registry": "A registry of users, who log in with proofs.";
    MEMBERSHIP = "Membership": "A group whose members send signals with proofs.";
    ROOTS = "Roots": "The root of a list from which entries can be removed.";
    PASS = "Pass": "One account for each holder of a credential.";
    VOTE = "Vote": "A vote with encrypted ballots.";
    ROLLUP = "Rollup": "Accounts outside of the chain, whose operations are published.";
    AGGREGATOR = "Aggregator": "The operator and verifier of a rollup whose batches share one proof.";
    VALIDIUM = "Validium": "A rollup whose operator may keep transfers secret, for demonstrations.";
    LIGHT_CLIENT = "LightClient": "Values from a cluster, signed by its nodes.";
    ROOT_IMPORTER = "RootImporter": "The root of a list that a cluster stores.";
    CREATOR = "Creator": "A contract that creates another one at an address which anyone can check.";
    GAS_PROBE = "GasProbe": "Work of a known size, for gas estimates.";
    VERIFIER_1 = "Verifier1": "The template of a verifier with one public input.";
    VERIFIER_2 = "Verifier2": "The template of a verifier with two public inputs.";
    VERIFIER_3 = "Verifier3": "The template of a verifier with three public inputs.";
    VERIFIER_4 = "Verifier4": "The template of a verifier with four public inputs.";
    VERIFIER_5 = "Verifier5": "The template of a verifier with five public inputs.";
    VERIFIER_6 = "Verifier6": "The template of a verifier with six public inputs.";
    GENERIC_VERIFIER = "GenericVerifier": "A verifier for any number of public inputs.";
    BLS12_381_VERIFIER = "Bls12381Verifier": "A verifier for any key over BLS12-381.";
    DEMO_TOKEN = "DemoToken": "A token that anyone can mint, for demonstrations.";
    HOSTILE_TOKEN = "HostileToken": "A token whose errors a test can choose.";
    HOSTILE_RECIPIENT = "HostileRecipient": "A receiver of ether whose errors a test can choose.";
    PLAIN_LIGHT_CLIENT = "PlainLightClient": "A light client without a proof, for the comparison of gas.";
    BATCH = "Batch": "A contract that calls another contract several times, for tests.";
    MINT = "Mint": "A sum that anyone can raise, for tests.";
    HASHES = "Hashes": "The hash libraries as callable functions, for tests.";
    TREE = "Tree": "A contract with only a Merkle tree, for tests.";
}
