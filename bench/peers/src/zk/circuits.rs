//! The circuits of the measurements.
//!
//! All provers use the same key and witness files, which this program creates from the circuits.

use ark_bn254::Fr;
use ark_ff::UniformRand;
use ark_std::rand::RngCore;
use ark_std::rand::rngs::OsRng;
use gadgets::poseidon;
use gadgets::prelude::*;
use gadgets::sha256;
use mixer::Withdraw;
use proof::circuit;
use proof::digest::Digest;
use proof::r1cs::{R1cs, Term};
use proof::statement::Statement;
use serde::{Deserialize, Serialize};

use crate::error::Result;

/// The measured circuits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Circuit {
    /// A withdrawal from the mixer.
    Mixer,
    /// Proves the knowledge of 64 bytes that have a given SHA-256 hash.
    Sha256,
    /// A synthetic circuit, in which each constraint multiplies two sums of wires. It has as many
    /// constraints as fit into a domain of size 2^`domain_log2`.
    Synthetic {
        /// Binary logarithm of the domain size.
        domain_log2: u32,
    },
    /// Proves the knowledge of two numbers that have a given Poseidon hash.
    Poseidon,
}

impl Circuit {
    /// Returns the circuit's name, as used in the names of files and results.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Mixer => "mixer",
            Self::Sha256 => "sha256",
            Self::Synthetic { .. } => "synthetic",
            Self::Poseidon => "poseidon",
        }
    }

    /// Returns the circuit's constraints, and the witness for a random input.
    pub(crate) fn example(self) -> Result<(R1cs, Vec<Fr>)> {
        let numbers = [Fr::rand(&mut OsRng), Fr::rand(&mut OsRng)];
        Ok(match self {
            Self::Mixer => {
                let (public, private) = Withdraw::example(&mut OsRng);
                let r1cs = circuit::constraints::<Withdraw>(&public, &private)?;
                (r1cs, circuit::witness::<Withdraw>(&public, &private)?)
            }
            Self::Sha256 => {
                let message: [u32; 16] = std::array::from_fn(|_| OsRng.next_u32());
                let public = sha256_halves(&message);
                let build = |cs: &_, public: &[_]| sha256_preimage(cs, public, &message);
                let r1cs = circuit::constraints_of(&public, build)?;
                (r1cs, circuit::witness_of(&public, build)?)
            }
            Self::Synthetic { domain_log2 } => {
                let rows = synthetic_rows(domain_log2);
                let r1cs = synthetic_constraints(rows);
                (r1cs, synthetic_witness(rows, numbers))
            }
            Self::Poseidon => {
                let public = [poseidon::hash(&numbers)];
                let build = |cs: &_, public: &[_]| poseidon_preimage(cs, public, numbers);
                let r1cs = circuit::constraints_of(&public, build)?;
                (r1cs, circuit::witness_of(&public, build)?)
            }
        })
    }
}

/// Returns the SHA-256 hash of a message as two numbers of 128 bits.
fn sha256_halves(message: &[u32; 16]) -> [Fr; 2] {
    let bytes: Vec<u8> = message.iter().flat_map(|word| word.to_be_bytes()).collect();
    let digits = Digest::of(&bytes).to_string();

    [&digits[..32], &digits[32..]]
        .map(|half| Fr::from(u128::from_str_radix(half, 16).expect("a digest is hexadecimal")))
}

/// Builds a circuit for the knowledge of 64 bytes with a given SHA-256 hash. The public inputs are
/// two numbers of 128 bits, which are the halves of the hash.
fn sha256_preimage(
    cs: &ConstraintSystemRef<Fr>,
    public: &[FpVar<Fr>],
    message: &[u32; 16],
) -> std::result::Result<(), SynthesisError> {
    let words: Vec<UInt32<Fr>> = mark_private(cs, "message", || {
        Vec::new_witness(cs.clone(), || Ok(&message[..]))
    })?;

    // The second block is the padding: a bit that is 1, zeros, and the message's length in bits.
    let mut padding = [0; 16];
    padding[0] = 1 << 31;
    padding[15] = 512;

    let mut hash = Vec::from_iter(sha256::initial_state().into_iter().map(UInt32::constant));
    sha256_compress(&mut hash, words)?;
    sha256_compress(&mut hash, padding.map(UInt32::constant).to_vec())?;

    for (half, words) in public.iter().zip(hash.chunks_exact(4)) {
        let mut joined = FpVar::zero();
        for word in words {
            joined = joined * Fr::from(1_u64 << 32) + word.to_fp()?;
        }
        joined.enforce_equal(half)?;
    }
    Ok(())
}

/// Compresses a block of 16 words into the state of 8 words (FIPS 180-4, section 6.2.2).
fn sha256_compress(
    state: &mut [UInt32<Fr>],
    mut words: Vec<UInt32<Fr>>,
) -> std::result::Result<(), SynthesisError> {
    for t in 16..64 {
        let x = &words[t - 15];
        let y = &words[t - 2];
        let sigma_0 = x.rotate_right(7) ^ x.rotate_right(18) ^ (x >> 3_u8);
        let sigma_1 = y.rotate_right(17) ^ y.rotate_right(19) ^ (y >> 10_u8);
        let terms = [
            sigma_0,
            sigma_1,
            words[t - 7].clone(),
            words[t - 16].clone(),
        ];
        words.push(UInt32::wrapping_add_many(&terms)?);
    }

    let mut working = std::array::from_fn(|index| state[index].clone());
    for (word, constant) in words.into_iter().zip(sha256::round_constants()) {
        let [a, b, c, d, e, f, g, h] = working;
        let sigma_0 = a.rotate_right(2) ^ a.rotate_right(13) ^ a.rotate_right(22);
        let sigma_1 = e.rotate_right(6) ^ e.rotate_right(11) ^ e.rotate_right(25);
        let choice = ((&f ^ &g) & &e) ^ &g;
        let majority = ((&a ^ &b) & (&a ^ &c)) ^ &a;

        let t1 = [h, sigma_1, choice, UInt32::constant(constant), word];
        let next_a = UInt32::wrapping_add_many(&[&t1[..], &[sigma_0, majority]].concat())?;
        let next_e = UInt32::wrapping_add_many(&[&t1[..], &[d]].concat())?;
        working = [next_a, a, b, c, next_e, e, f, g];
    }

    for (word, addend) in state.iter_mut().zip(working) {
        *word = UInt32::wrapping_add_many(&[word.clone(), addend])?;
    }
    Ok(())
}

/// Builds a circuit for the knowledge of two numbers with a given Poseidon hash. The public input
/// is the hash.
fn poseidon_preimage(
    cs: &ConstraintSystemRef<Fr>,
    public: &[FpVar<Fr>],
    numbers: [Fr; 2],
) -> std::result::Result<(), SynthesisError> {
    let [hash] = circuit::unpack(public);
    let numbers = private_inputs(cs, "numbers", 2, || Ok(numbers))?;
    poseidon::hash_variables(&numbers)?.enforce_equal(hash)
}

/// Returns the number of constraints that fill the domain. The domain also needs one row for the
/// constant 1 and one for the public input.
fn synthetic_rows(domain_log2: u32) -> u32 {
    (1 << domain_log2) - 2
}

/// Returns the constraints of the synthetic circuit. Row i is `(x_i + 3 x_(i+1)) * (x_i + 5 x_(i+1)
/// + 7) = x_(i+2)`; the last result is the public input.
///
/// The wires are the constant 1, the public input, x_0, x_1, and so on.
fn synthetic_constraints(rows: u32) -> R1cs {
    let term = |wire: u32, number: u64| Term {
        wire,
        coefficient: Fr::from(number),
    };
    let mut r1cs = R1cs {
        wires: rows + 3,
        public_inputs: 1,
        private_inputs: 2,
        ..R1cs::default()
    };

    for row in 0..rows {
        let current = 2 + row;
        let next = 3 + row;
        let result = if row + 1 == rows { 1 } else { 4 + row };
        r1cs.a.push_row([term(current, 1), term(next, 3)]);
        r1cs.b
            .push_row([term(0, 7), term(current, 1), term(next, 5)]);
        r1cs.c.push_row([term(result, 1)]);
    }
    r1cs
}

fn synthetic_witness(rows: u32, first: [Fr; 2]) -> Vec<Fr> {
    let [mut current, mut next] = first;
    let mut wires = vec![Fr::from(1), Fr::from(0), current, next];
    wires.reserve_exact(rows as usize);
    for _ in 0..rows {
        let result = (current + next * Fr::from(3)) * (current + next * Fr::from(5) + Fr::from(7));
        current = next;
        next = result;
        wires.push(result);
    }

    // The last result is the public input.
    wires[1] = wires.pop().expect("there is at least one row");
    wires
}
