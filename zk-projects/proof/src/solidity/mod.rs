//! Generates a Solidity verifier for a key, and calldata for the verifier.
//!
//! # What it is
//!
//! [`export`] writes a contract with the key as a constant and a function `verifyUnpacked(proof,
//! ...)` that takes the public inputs by name. [`Abi`] lists the other interfaces. The contract's
//! design is our own, from the specifications of the precompiles: [EIP-196] (addition and
//! multiplication in G1), [EIP-197] (pairing), [EIP-1108] (their gas). On BLS12-381 it uses those
//! of [EIP-2537]. [`calldata`] writes a call of the contract.
//!
//! # What it guarantees
//!
//! The contract checks `e(-A, B) e(alpha, beta) e(sum, gamma) e(C, delta) = 1` and
//!
//! - refuses an input that is not below r, before anything else: otherwise one nullifier would have
//!   several encodings;
//! - checks the result of every call to a precompile, and the length of the pairing's result: on a
//!   chain without the precompile, the call goes to an empty account and succeeds;
//! - returns no value: it reverts unless the proof is valid, so that a caller cannot forget to
//!   check the result. [`Abi::Snarkjs`] returns a `bool` instead, for existing callers.
//!
//! The precompiles check that coordinates are below q and points on the curve and in the
//! subgroup. If they refuse a point, they consume all gas that they were given. So on BLS12-381,
//! where anyone can send a point of small order, the pairing gets only twice its price. A key with
//! gamma = delta or with a point at infinity is not exported, because anyone could forge proofs for
//! it.
//!
//! # Limits
//!
//! Each public input adds at least 64 bytes of code, so Ethereum's limit of 24,576 bytes allows
//! about 330 inputs. On BLS12-381, an input adds 128 bytes, and about 170 fit.
//!
//! This module cannot find out how a key was created. If the key is marked as an insecure
//! development key, the contract says so ([`Origin`]). Anyone can turn a proof into another proof
//! of the same inputs, so callers must identify a proof by a nullifier, never by its bytes.
//!
//! # How it works
//!
//! ```text
//! words(key)   alpha 2, beta 4, gamma 4, delta 4, one point of 2 for the constant and each input, then the setup's name
//!     |
//! render       the source, with names for the inputs              ->  export: the source of a key's verifier
//!     |
//! template     the same source, with placeholders for the words    ->  compiled once; the words are then replaced in the bytecode,
//!                                                                     so that a new key's verifier needs no compiler
//! ```
//!
//! On BN254, points are in the uncompressed form of [`curves::encoding`], which is EIP-197's: in G2
//! the imaginary part comes first, infinity is zeros. On BLS12-381, each number fills two words,
//! the real part comes first, and the key has [another order](words).
//!
//! [EIP-196]: https://eips.ethereum.org/EIPS/eip-196
//! [EIP-197]: https://eips.ethereum.org/EIPS/eip-197
//! [EIP-1108]: https://eips.ethereum.org/EIPS/eip-1108
//! [EIP-2537]: https://eips.ethereum.org/EIPS/eip-2537

mod source;

use ark_bn254::{Fq, Fq2, G1Affine, G2Affine};
use ark_ec::short_weierstrass::Affine;
use ark_ff::{BigInteger, Field, PrimeField};
use curves::{Curve, CurveName, Fr, Group, ScalarField};
use gadgets::encoding::read_element;
use sha3::{Digest, Keccak256};

use crate::key::{KeyError, Origin, VerifyingKey};
use crate::verify::Proof;
use curves::encoding::Point;

/// 32 bytes, big-endian: a word of the EVM.
pub type Word = [u8; 32];

/// Number of words of a key on BN254 without public inputs: alpha, beta, gamma, delta and the point
/// of the constant 1.
const FIXED_WORDS: usize = 16;

/// Largest number of public inputs that are separate arguments. More are passed as one array,
/// because the EVM reaches only 16 values of its stack.
const MAX_NAMED: usize = 8;

/// Number of bytes of the hashed signature with which a call selects a function.
const SELECTOR_BYTES: usize = 4;

/// Returns the text that a contract returns from `setup()`, which says how the key was created: a
/// `bytes32` of ASCII.
#[must_use]
pub fn origin_word(origin: Origin) -> Word {
    let name: &[u8] = match origin {
        Origin::Insecure => b"local setup, for demonstrations",
        Origin::Ceremony => b"ceremony with contributions",
        Origin::Unknown => b"unknown origin",
    };
    let mut word = [0; 32];
    word[..name.len()].copy_from_slice(name);
    word
}

/// The interface of a verifier contract.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Abi {
    /// `verifyUnpacked(proof, inputs...)`, which reverts unless the proof is valid. The contract
    /// also implements `IVerifier` of `smart-contracts`: `verify(bytes proof, uint256[]
    /// publicInputs)`. The names differ, because ethers cannot choose between such overloads.
    Reverting,
    /// `verifyProof(a, b, c, inputs) returns (bool)`, as in the contracts of snarkjs. The caller
    /// must check the result.
    Snarkjs,
}

impl Abi {
    /// Returns the number of words for `inputs` public inputs. On BLS12-381, snarkjs passes a zero
    /// instead of an empty list.
    fn count_inputs(self, curve: CurveName, inputs: usize) -> usize {
        match (self, curve) {
            (Self::Snarkjs, CurveName::Bls12_381) => inputs.max(1),
            _ => inputs,
        }
    }

    /// Returns true if this many words of inputs are one array, and not an argument each.
    fn has_array(self, words: usize) -> bool {
        words > MAX_NAMED || (self == Self::Snarkjs && words > 0)
    }
}

/// Reasons why a verifier contract cannot be exported.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ExportError {
    /// The key must not be used.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// The number of names is not the number of public inputs.
    #[error("the key has {inputs} public inputs, but {names} names were given")]
    Names {
        /// Number of names.
        names: usize,
        /// Number of public inputs of the key.
        inputs: usize,
    },
    /// A name that is not valid in Solidity, or is repeated.
    #[error("{0:?} cannot be used as a name in Solidity: it is invalid, reserved, or used twice")]
    Name(String),
}

/// Returns a key as 32-byte words, in the order in which its verifier contract contains them. The
/// last word says how the key was created.
///
/// On BLS12-381 the order is -delta, IC0, -gamma, alpha, -beta, IC1, ..., so that the proof and the
/// start of the key are the input of the pairing check.
///
/// # Errors
///
/// [`ExportError::Key`].
#[inline(never)]
pub fn words<E: Curve>(key: &VerifyingKey<E>, origin: Origin) -> Result<Vec<Word>, ExportError> {
    key.check()?;

    let mut words = Vec::new();
    let out = &mut words;
    match E::NAME {
        CurveName::Bn254 => {
            push_point(key.alpha_g1, out);
            for point in [key.beta_g2, key.gamma_g2, key.delta_g2] {
                push_point(point, out);
            }
            push_point(key.ic[0], out);
        }
        CurveName::Bls12_381 => {
            push_point(-key.delta_g2, out);
            push_point(key.ic[0], out);
            push_point(-key.gamma_g2, out);
            push_point(key.alpha_g1, out);
            push_point(-key.beta_g2, out);
        }
    }
    for point in &key.ic[1..] {
        push_point(*point, out);
    }
    words.push(origin_word(origin));
    Ok(words)
}

/// Appends a point as the precompiles of its curve take it.
fn push_point<P: Group>(point: Affine<P>, out: &mut Vec<Word>) {
    let mut bytes = Vec::new();
    match P::ScalarField::CURVE {
        CurveName::Bn254 => point.write_uncompressed(&mut bytes),
        CurveName::Bls12_381 => {
            let coordinates = [point.x, point.y];
            for number in coordinates
                .iter()
                .flat_map(Field::to_base_prime_field_elements)
            {
                bytes.extend([0; 16]);
                bytes.extend(number.into_bigint().to_bytes_be());
            }
        }
    }
    out.extend(bytes.as_chunks::<32>().0);
}

/// Returns the hash of a key that its contract returns from `keyHash()`: Keccak-256 over the key's
/// words, without the setup's name.
///
/// # Errors
///
/// The errors of [`words`].
pub fn key_hash<E: Curve>(key: &VerifyingKey<E>) -> Result<Word, ExportError> {
    // Any origin will do: its word is the last one, which is not hashed.
    let words = words(key, Origin::Ceremony)?;
    Ok(Keccak256::digest(words[..words.len() - 1].concat()).into())
}

/// Returns the Solidity source of a key's verifier contract. `contract` is the contract's name,
/// `inputs` are the names of the public inputs in order. `snake_case` becomes `camelCase`.
///
/// # Errors
///
/// [`ExportError`].
pub fn export<E: Curve>(
    key: &VerifyingKey<E>,
    origin: Origin,
    contract: &str,
    inputs: &[&str],
) -> Result<String, ExportError> {
    export_as(Abi::Reverting, key, origin, contract, inputs)
}

/// Returns the source of a verifier contract, as [`export`] does, with the given interface.
///
/// # Errors
///
/// [`ExportError`].
pub fn export_as<E: Curve>(
    abi: Abi,
    key: &VerifyingKey<E>,
    origin: Origin,
    contract: &str,
    inputs: &[&str],
) -> Result<String, ExportError> {
    let count = key.num_public();
    if inputs.len() != count {
        return Err(ExportError::Names {
            names: inputs.len(),
            inputs: count,
        });
    }
    source::render(E::NAME, abi, &words(key, origin)?, contract, inputs)
}

/// Like [`export_as`], for the names of a circuit's signals: `return.path[2]` becomes
/// `returnedPath2`. Numbers the inputs if their names are missing, or not allowed in Solidity.
///
/// # Errors
///
/// [`ExportError`] for the key, or for the name of the contract.
pub fn export_for_signals<E: Curve>(
    abi: Abi,
    key: &VerifyingKey<E>,
    origin: Origin,
    contract: &str,
    signals: &[&str],
) -> Result<String, ExportError> {
    let export = |names: Vec<String>| {
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        export_as(abi, key, origin, contract, &names)
    };

    let named = export(signals.iter().copied().map(flatten_signal).collect());
    named.or_else(|_| export(numbered_inputs(key.num_public())))
}

fn flatten_signal(name: &str) -> String {
    let parts = name.split(['.', '[', ']']).filter(|part| !part.is_empty());
    let parts = parts.map(|part| if part == "return" { "returned" } else { part });
    Vec::from_iter(parts).join("_")
}

fn numbered_inputs(count: usize) -> Vec<String> {
    (0..count).map(|index| format!("input{index}")).collect()
}

/// Returns the source that is compiled once for `inputs` public inputs on BN254. It contains
/// [`placeholders`] instead of a key's words.
///
/// # Panics
///
/// Never: the names are valid.
#[must_use]
pub fn template(inputs: usize) -> String {
    let names = numbered_inputs(inputs);
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    source::render(
        CurveName::Bn254,
        Abi::Reverting,
        &placeholders(inputs),
        &format!("Verifier{inputs}"),
        &names,
    )
    .expect("the names are identifiers and different")
}

/// Returns placeholders for the words of a key with `inputs` public inputs and for the name of the
/// key's setup. Placeholders are hashes, so that they occur in the compiled code only where the
/// source contains them.
#[must_use]
pub fn placeholders(inputs: usize) -> Vec<Word> {
    (0..=FIXED_WORDS + 2 * inputs)
        .map(|index| {
            let text = format!("keyproof: word {index} of a verifying key");
            Keccak256::digest(text).into()
        })
        .collect()
}

/// Returns a proof as the contract takes it: A, B and C in 8 words, or in 16 on BLS12-381.
#[must_use]
pub fn proof_words_for<E: Curve>(proof: &Proof<E>) -> Vec<Word> {
    let mut words = Vec::new();
    push_point(proof.a, &mut words);
    push_point(proof.b, &mut words);
    push_point(proof.c, &mut words);
    words
}

/// Like [`proof_words_for`], for BN254.
#[must_use]
pub fn proof_words(proof: &Proof) -> [Word; 8] {
    let words = proof_words_for(proof);
    std::array::from_fn(|index| words[index])
}

/// Reads the 256 bytes of [`proof_words`]. Returns `None` for another length, or if a coordinate is
/// not a field element. The verifier checks whether the points are on their curves.
#[must_use]
pub fn read_proof_words(bytes: &[u8]) -> Option<Proof> {
    let coordinates = bytes.chunks(32).map(read_element);
    let coordinates: Vec<Fq> = coordinates.collect::<Option<_>>()?;
    let [ax, ay, bx1, bx0, by1, by0, cx, cy] = coordinates.try_into().ok()?;
    Some(Proof {
        a: G1Affine::new_unchecked(ax, ay),
        b: G2Affine::new_unchecked(Fq2::new(bx0, bx1), Fq2::new(by0, by1)),
        c: G1Affine::new_unchecked(cx, cy),
    })
}

/// Returns the data of a call of `verifyUnpacked`: the function selector, the words of the proof,
/// and one word for each public input.
#[must_use]
pub fn calldata<E: Curve>(proof: &Proof<E>, inputs: &[Fr<E>]) -> Vec<u8> {
    calldata_as(Abi::Reverting, proof, inputs)
}

/// Returns the data of a call, as [`calldata`] does, for the given interface. Only the selector
/// differs.
#[must_use]
pub fn calldata_as<E: Curve>(abi: Abi, proof: &Proof<E>, inputs: &[Fr<E>]) -> Vec<u8> {
    let signature = signature(E::NAME, abi, inputs.len());
    let mut data = Keccak256::digest(signature)[..SELECTOR_BYTES].to_vec();
    data.extend(proof_words_for(proof).concat());
    data.extend(input_words(abi, inputs).concat());
    data
}

/// Returns the public inputs as the contract takes them.
#[must_use]
pub fn input_words<F: ScalarField>(abi: Abi, inputs: &[F]) -> Vec<Word> {
    let mut words = vec![[0; 32]; abi.count_inputs(F::CURVE, inputs.len())];
    for (word, input) in words.iter_mut().zip(inputs) {
        word.copy_from_slice(&input.into_bigint().to_bytes_be());
    }
    words
}

/// Returns the signature of the function that verifies a proof with `inputs` public inputs.
#[must_use]
pub fn signature(curve: CurveName, abi: Abi, inputs: usize) -> String {
    let function = match (abi, curve) {
        (Abi::Snarkjs, CurveName::Bn254) => "verifyProof(uint256[2],uint256[2][2],uint256[2]",
        (Abi::Snarkjs, CurveName::Bls12_381) => "verifyProof(uint256[4],uint256[8],uint256[4]",
        (Abi::Reverting, CurveName::Bn254) => "verifyUnpacked(uint256[8]",
        (Abi::Reverting, CurveName::Bls12_381) => "verifyUnpacked(uint256[16]",
    };
    match abi.count_inputs(curve, inputs) {
        count if abi.has_array(count) => format!("{function},uint256[{count}])"),
        count => format!("{function}{})", ",uint256".repeat(count)),
    }
}
