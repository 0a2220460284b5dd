//! Verifier contracts for new keys, created without a compiler.
//!
//! The source template of [`proof::solidity::export`] was compiled once for 1 to 6 public inputs,
//! with unique placeholders instead of the words of a key. [`creation_code`] replaces the
//! placeholders in the bytecode with the words of the new key. The result equals solc's output for
//! the exported source, unless a coordinate begins with a zero byte: solc then pushes fewer bytes,
//! to the same effect. A test compiles exported sources and compares.
//!
//! A key with another number of inputs gets the contract `GenericVerifier`, which has the same
//! interface and costs slightly more gas.

use alloy_primitives::{B256, Bytes, Selector, keccak256};
use alloy_sol_types::SolValue;
use proof::key::{Origin, VerifyingKey};
use proof::solidity::{Abi, ExportError, Word, placeholders, signature, words};

use crate::contracts;

/// Maximum number of public inputs. A larger key exceeds the 24,576 bytes of a contract (EIP-170).
pub const MAX_INPUTS: usize = 375;

/// Maximum number of public inputs for which a compiled template exists.
pub const MAX_TEMPLATE_INPUTS: usize = 6;

/// Number of times that the code contains each word of a key: in `verify` and in `keyHash`.
const USES_OF_KEY: usize = 2;

/// The reason why no verifier contract can be created for a key.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum VerifierError {
    /// The key is not secure, or has invalid points.
    #[error(transparent)]
    Key(#[from] ExportError),
    /// The key has more than [`MAX_INPUTS`] public inputs.
    #[error(
        "the key has {0} public inputs, but at most {MAX_INPUTS} fit a contract: make them private, and make their hash public"
    )]
    Inputs(usize),
}

/// Returns the code that creates the verifier of a key.
///
/// # Errors
///
/// [`VerifierError`].
///
/// # Panics
///
/// If a placeholder occurs in the compiled template more or less often than expected. Then the
/// build is broken, which a test detects.
pub fn creation_code(key: &VerifyingKey, origin: Origin) -> Result<Vec<u8>, VerifierError> {
    // The key has one point for the constant 1, and one for each public input.
    let inputs = key.ic.len().saturating_sub(1);
    let words = words(key, origin)?;
    let artifact = match inputs {
        1 => contracts::VERIFIER_1,
        2 => contracts::VERIFIER_2,
        3 => contracts::VERIFIER_3,
        4 => contracts::VERIFIER_4,
        5 => contracts::VERIFIER_5,
        6 => contracts::VERIFIER_6,
        0 | 7..=MAX_INPUTS => return Ok(generic_creation_code(&words, inputs)),
        other => return Err(VerifierError::Inputs(other)),
    };

    let mut code = artifact.creation_code();
    let last = words.len() - 1;
    for (index, (placeholder, word)) in placeholders(inputs).iter().zip(&words).enumerate() {
        // The last word is the setup's name, which is not part of the key.
        let uses = if index == last { 1 } else { USES_OF_KEY };
        assert_eq!(
            replace(&mut code, placeholder, word),
            uses,
            "wrong number of placeholders for word {index} of the key"
        );
    }
    Ok(code)
}

/// Returns the creation code of `GenericVerifier`, followed by its arguments.
fn generic_creation_code(words: &[Word], inputs: usize) -> Vec<u8> {
    let (setup, key) = words.split_last().expect("the setup's name is a word");
    let selector = Selector::from_slice(&keccak256(signature(Abi::Reverting, inputs))[..4]);
    let arguments = (Bytes::from(key.concat()), B256::from(setup), selector);
    let code = contracts::GENERIC_VERIFIER.creation_code();
    [code, arguments.abi_encode_params()].concat()
}

/// Replaces all occurrences of a word in code, and returns their number.
fn replace(code: &mut [u8], old: &Word, new: &Word) -> usize {
    let mut found = 0;
    let mut at = 0;
    while at + old.len() <= code.len() {
        if code[at..at + old.len()] == *old {
            code[at..at + old.len()].copy_from_slice(new);
            found += 1;
            at += old.len();
        } else {
            at += 1;
        }
    }
    found
}
