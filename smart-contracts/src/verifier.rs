//! Verifier contracts for new keys, created without a compiler.
//!
//! The source template of [`proof::solidity::export`] was compiled once for 1 to 6 public inputs,
//! with unique placeholders instead of the words of a key. [`creation_code`] replaces the
//! placeholders in the bytecode with the words of the new key. The result equals solc's output for
//! the exported source, so a block explorer accepts that source. A test compiles it and compares.
//!
//! A key with another number of inputs gets the contract `GenericVerifier`, which has the same
//! interface and costs slightly more gas. Each key over BLS12-381 gets `Bls12381Verifier`.

use alloy_primitives::{B256, Bytes, Selector, keccak256};
use alloy_sol_types::SolValue;
use proof::key::{Origin, VerifyingKey};
use proof::solidity::{Abi, ExportError, Word, export_for_signals, placeholders, signature, words};
use proof::{Curve, CurveName};

use crate::contracts::{self, Artifact};
use crate::released;
use crate::sources::Creation;

/// Maximum number of public inputs. A larger key exceeds the 24,576 bytes of a contract (EIP-170).
pub const MAX_INPUTS: usize = 375;
/// The same for BLS12-381, whose points are twice as long.
pub const MAX_BLS12_381_INPUTS: usize = 183;

/// Maximum number of public inputs for which a compiled template exists.
pub const MAX_TEMPLATE_INPUTS: usize = 6;

/// The templates, for one public input and more.
const TEMPLATES: [Artifact; MAX_TEMPLATE_INPUTS] = [
    contracts::VERIFIER_1,
    contracts::VERIFIER_2,
    contracts::VERIFIER_3,
    contracts::VERIFIER_4,
    contracts::VERIFIER_5,
    contracts::VERIFIER_6,
];

/// Name of a verifier in the source of [`creation`].
const CONTRACT: &str = "Verifier";

/// The reason why no verifier contract can be created for a key.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum VerifierError {
    /// The key is not secure, or has invalid points.
    #[error(transparent)]
    Key(#[from] ExportError),
    /// The key has more public inputs than the limit, which is the second field.
    #[error(
        "the key has {0} public inputs, but at most {1} fit a contract: make them private, and make their hash public"
    )]
    Inputs(usize, usize),
}

/// Returns the code that creates the verifier of a key.
///
/// # Errors
///
/// [`VerifierError`].
pub fn creation_code<E: Curve>(
    key: &VerifyingKey<E>,
    origin: Origin,
) -> Result<Vec<u8>, VerifierError> {
    Ok(creation(key, origin, &[])?.code)
}

/// Like [`creation_code`], with the source. It names the public inputs after `signals`.
///
/// # Errors
///
/// [`VerifierError`].
pub fn creation<E: Curve>(
    key: &VerifyingKey<E>,
    origin: Origin,
    signals: &[&str],
) -> Result<Creation, VerifierError> {
    let words = words(key, origin)?;
    let inputs = key.num_public();
    let Some(template) = template(inputs).filter(|_| E::NAME == CurveName::Bn254) else {
        return generic(E::NAME, &words, inputs);
    };

    let code = insert_key(template.creation_code(), &words, inputs);
    let source = export_for_signals(Abi::Reverting, key, origin, CONTRACT, signals)?;
    Ok(Creation::generated(code, CONTRACT, source))
}

/// Returns the code with which each release creates the verifier of a key from its template.
///
/// # Errors
///
/// [`VerifierError::Key`].
pub fn released_codes(key: &VerifyingKey, origin: Origin) -> Result<Vec<Vec<u8>>, VerifierError> {
    let words = words(key, origin)?;
    let inputs = key.num_public();
    let templates = template(inputs)
        .into_iter()
        .flat_map(released::creation_codes);
    Ok(templates
        .map(|code| insert_key(code, &words, inputs))
        .collect())
}

fn template(inputs: usize) -> Option<Artifact> {
    TEMPLATES.get(inputs.checked_sub(1)?).copied()
}

fn generic(curve: CurveName, words: &[Word], inputs: usize) -> Result<Creation, VerifierError> {
    let (contract, limit) = match curve {
        CurveName::Bn254 => (contracts::GENERIC_VERIFIER, MAX_INPUTS),
        CurveName::Bls12_381 => (contracts::BLS12_381_VERIFIER, MAX_BLS12_381_INPUTS),
    };
    if inputs > limit {
        return Err(VerifierError::Inputs(inputs, limit));
    }

    let (setup, key) = words.split_last().expect("the setup's name is a word");
    let selector = Selector::from_slice(&keccak256(signature(curve, Abi::Reverting, inputs))[..4]);
    let arguments = (Bytes::from(key.concat()), B256::from(setup), selector);
    let arguments = arguments.abi_encode_params();
    Ok(Creation::new(contract, &arguments))
}

/// Replaces each placeholder in a compiled template with its word.
fn insert_key(mut code: Vec<u8>, words: &[Word], inputs: usize) -> Vec<u8> {
    for (placeholder, word) in placeholders(inputs).iter().zip(words) {
        let windows = code.windows(word.len()).enumerate();
        let found = windows.filter(|(_, window)| window == placeholder);
        let offsets: Vec<usize> = found.map(|(offset, _)| offset).collect();
        assert!(!offsets.is_empty(), "the template lacks a placeholder");

        for offset in offsets {
            code[offset..][..word.len()].copy_from_slice(word);
        }
    }
    code
}
