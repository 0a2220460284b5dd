//! Poseidon: a hash of field elements that costs few constraints.
//!
//! # What it is
//!
//! [`hash`] computes the hash of 1 to 16 numbers with circomlib's parameters for BN254: 8 full
//! rounds, 56 to 70 partial rounds, and x^5 as the S-box. The state begins with a 0 before the
//! inputs. The first number of the final state is the result. The paper is [Poseidon]; this
//! module generates the constants with the Grain register that the paper prescribes.
//!
//! # Example
//!
//! A circuit for knowledge of a preimage:
//!
//! ```
//! use ark_bn254::Fr;
//! use ark_relations::gr1cs::ConstraintSystem;
//! use gadgets::poseidon::{hash, hash_variables};
//! use gadgets::prelude::*;
//!
//! let secret = Fr::from(42);
//!
//! let cs = ConstraintSystem::<Fr>::new_ref();
//! let digest = FpVar::<Fr>::new_input(cs.clone(), || Ok(hash(&[secret])))?;
//! let preimage = private_input(&cs, "preimage", || Ok(secret))?;
//! hash_variables(&[preimage])?.enforce_equal(&digest)?;
//! assert!(cs.is_satisfied()?);
//! # Ok::<(), SynthesisError>(())
//! ```
//!
//! # What it guarantees
//!
//! The hashes equal those of circomlib and light-poseidon. Hashes of different numbers of inputs
//! are different functions, so that they separate domains: a hash of two numbers is never a hash of
//! four.
//!
//! # Limits
//!
//! A hash has at most 16 inputs. It hides an input only if an attacker cannot guess the input.
//!
//! # How it works
//!
//! ```text
//! state = [0, inputs]
//! 4 full rounds      add constants to all, x^5 of all,       mix by the matrix
//! ~60 partial        add a constant to the first, x^5 of it, mix by a sparse matrix
//! 4 full rounds      add constants to all, x^5 of all,       mix by the matrix
//! result = state[0]
//! ```
//!
//! Numbers and wires use the same code for the permutation. In a circuit only x^5 adds constraints:
//! three, and none while the state is still the constant 0.
//!
//! [Poseidon]: https://eprint.iacr.org/2019/458

mod circuit;
mod grain;
mod parameters;

use std::convert::Infallible;
use std::sync::OnceLock;

use ark_bn254::Fr;
use ark_ff::{AdditiveGroup, Field};

pub use circuit::hash_variables;
pub use parameters::{FULL_ROUNDS, Parameters, Sparse};

/// Largest number of inputs of a hash.
pub const MAX_INPUTS: usize = 16;

/// Returns the hash of 1 to [`MAX_INPUTS`] numbers.
///
/// # Panics
///
/// If there are no inputs or more than [`MAX_INPUTS`].
#[must_use]
pub fn hash(inputs: &[Fr]) -> Fr {
    let state = std::iter::once(Fr::ZERO).chain(inputs.iter().copied());
    let result = permute(parameters(inputs.len()), state.collect(), |x: Fr| {
        let square = x.square();
        Ok::<_, Infallible>(square.square() * x)
    });
    let Ok(first) = result;
    first
}

/// Returns the round constants of the paper for a state of `width` numbers, in the order in which
/// the rounds use them. Poseidon2 takes its constants from the same endless sequence.
pub fn round_constants(width: u32, partial_rounds: u32) -> impl Iterator<Item = Fr> {
    let mut grain = grain::Grain::new(width, FULL_ROUNDS as u32, partial_rounds);
    std::iter::repeat_with(move || grain.uniform())
}

/// Returns the constants of the permutation that hashes `inputs` numbers. The first call generates
/// the constants, later calls reuse them.
///
/// # Panics
///
/// If `inputs` is not within 1 to [`MAX_INPUTS`].
#[must_use]
pub fn parameters(inputs: usize) -> &'static Parameters {
    static ALL: [OnceLock<Parameters>; MAX_INPUTS] = [const { OnceLock::new() }; MAX_INPUTS];
    assert!(
        (1..=MAX_INPUTS).contains(&inputs),
        "1 to {MAX_INPUTS} inputs, not {inputs}"
    );
    ALL[inputs - 1].get_or_init(|| Parameters::generate(inputs))
}

/// An element of the state: a field element, or a value in a circuit.
trait Element: Clone {
    fn add_constant(&mut self, constant: Fr);
    fn add_multiple(&mut self, other: &Self, factor: Fr);
    fn times(&self, factor: Fr) -> Self;
}

impl Element for Fr {
    fn add_constant(&mut self, constant: Fr) {
        *self += constant;
    }

    fn add_multiple(&mut self, other: &Self, factor: Fr) {
        *self += factor * other;
    }

    fn times(&self, factor: Fr) -> Self {
        factor * self
    }
}

/// Permutes the state and returns its first number. `sbox` computes the fifth power of an element.
fn permute<E: Element, Error>(
    parameters: &Parameters,
    mut state: Vec<E>,
    mut sbox: impl FnMut(E) -> Result<E, Error>,
) -> Result<E, Error> {
    let half = FULL_ROUNDS / 2;
    for (round, constants) in parameters.full[..half].iter().enumerate() {
        state = full_sbox_layer(state, constants, &mut sbox)?;
        state = if round + 1 == half {
            mixed(&state, &parameters.before_partial)
        } else {
            mixed(&state, &parameters.matrix)
        };
    }

    for (constant, matrix) in parameters.partial.iter().zip(&parameters.sparse) {
        let mut first = state[0].clone();
        first.add_constant(*constant);
        let first = sbox(first)?;

        // Multiply by the sparse matrix in place. The first row needs the old value of `other`, so
        // `other` is updated afterwards.
        state[0] = first.times(matrix.corner);
        let (head, rest) = state.split_at_mut(1);
        for ((other, row), column) in rest.iter_mut().zip(&matrix.row).zip(&matrix.column) {
            head[0].add_multiple(other, *row);
            other.add_multiple(&first, *column);
        }
    }

    let (last, rounds) = parameters.full[half..]
        .split_last()
        .expect("there are full rounds");
    for constants in rounds {
        state = full_sbox_layer(state, constants, &mut sbox)?;
        state = mixed(&state, &parameters.matrix);
    }

    // The result is only the first number, so the last round needs only one row of the matrix.
    state = full_sbox_layer(state, last, &mut sbox)?;
    Ok(dot_product(&state, &parameters.matrix[0]))
}

/// Adds its round constant to each element, and applies the S-box to the sum.
fn full_sbox_layer<E: Element, Error>(
    state: Vec<E>,
    constants: &[Fr],
    sbox: &mut impl FnMut(E) -> Result<E, Error>,
) -> Result<Vec<E>, Error> {
    let powers = state.into_iter().zip(constants).map(|(mut x, constant)| {
        x.add_constant(*constant);
        sbox(x)
    });
    powers.collect()
}

fn mixed<E: Element>(state: &[E], matrix: &[Vec<Fr>]) -> Vec<E> {
    matrix.iter().map(|row| dot_product(state, row)).collect()
}

fn dot_product<E: Element>(state: &[E], row: &[Fr]) -> E {
    let mut sum = state[0].times(row[0]);
    for (x, factor) in state.iter().zip(row).skip(1) {
        sum.add_multiple(x, *factor);
    }
    sum
}
