//! Verifier contracts for new keys, created without a compiler.
//!
//! The source template of [`proof::solidity::export`] was compiled once for each number of inputs,
//! with unique placeholders instead of the words of a key. [`creation_code`] replaces the
//! placeholders in the bytecode with the words of the new key. The result equals solc's output for
//! the exported source, unless a coordinate begins with a zero byte: solc then pushes fewer bytes,
//! to the same effect. A test compiles exported sources and compares.
use proof::key::{Origin, VerifyingKey};
use proof::solidity::{ExportError, Word, placeholders, words};

use crate::contracts;

/// Maximum number of public inputs for which a compiled template exists. Verifiers with more inputs
/// must be exported as source.
pub const MAX_INPUTS: usize = 6;

/// Number of times that the code contains each word of a key: in `verify` and in `keyHash`.
const USES_OF_KEY: usize = 2;

/// The reason why no verifier contract can be created for a key.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum VerifierError {
    /// The key is not secure, or has invalid points.
    #[error(transparent)]
    Key(#[from] ExportError),
    /// There is no compiled template for this number of inputs.
    #[error(
        "the key has {0} public inputs, but compiled verifier contracts exist only for 1 to {MAX_INPUTS}; export the contract's source with `zk-prove export solidity` instead"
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
    let inputs = key.ic.len().saturating_sub(1);
    let artifact = match inputs {
        1 => contracts::VERIFIER_1,
        2 => contracts::VERIFIER_2,
        3 => contracts::VERIFIER_3,
        4 => contracts::VERIFIER_4,
        5 => contracts::VERIFIER_5,
        6 => contracts::VERIFIER_6,
        other => return Err(VerifierError::Inputs(other)),
    };
    let words = words(key, origin)?;
    let mut code = artifact.creation_code();
    let last = words.len() - 1;
    for (index, (sentinel, word)) in placeholders(inputs).iter().zip(&words).enumerate() {
        let uses = if index == last { 1 } else { USES_OF_KEY };
        assert_eq!(
            replace(&mut code, sentinel, word),
            uses,
            "wrong number of placeholders for word {index} of the key"
        );
    }
    Ok(code)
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
