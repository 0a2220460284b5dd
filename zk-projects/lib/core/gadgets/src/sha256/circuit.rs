//! SHA-256 as a circuit.

use ark_bn254::Fr;
use ark_ff::{Field, PrimeField};

use super::{BLOCK_WORDS, initial_state, round_constants};
use crate::circuit::{from_bits, hint};
use crate::prelude::*;
use crate::range;

/// Number of bits of a word.
const WORD_BITS: usize = 32;

/// A word in both forms that the rounds need.
#[derive(Debug, Clone)]
struct Word {
    /// The bits, lowest first.
    bits: Vec<Boolean<Fr>>,
    /// The sum of the bits times their powers of two.
    number: FpVar<Fr>,
}

impl Word {
    fn constant(value: u32) -> Self {
        let bits = (0..WORD_BITS).map(|bit| Boolean::constant(value >> bit & 1 == 1));
        Self::from_bits(bits.collect())
    }

    fn from_bits(bits: Vec<Boolean<Fr>>) -> Self {
        let number = from_bits(&bits);
        Self { bits, number }
    }

    /// Returns the bit at `position`, which is 0 beyond the end of the word.
    fn bit(&self, position: usize) -> FpVar<Fr> {
        self.bits
            .get(position)
            .cloned()
            .map_or_else(FpVar::zero, FpVar::from)
    }

    /// Returns the bit at `position` of the word rotated right by `by`.
    fn rotated(&self, by: usize, position: usize) -> FpVar<Fr> {
        self.bit((position + by) % WORD_BITS)
    }
}

/// Builds a number of 32 bits. `bit` returns the bit at each position.
fn bitwise(
    bit: impl Fn(usize) -> Result<FpVar<Fr>, SynthesisError>,
) -> Result<FpVar<Fr>, SynthesisError> {
    let bits: Result<Vec<_>, _> = (0..WORD_BITS).map(bit).collect();
    Ok(from_bits(&bits?))
}

/// Returns the hash of a message: eight words, in the order of the digest.
///
/// # Errors
///
/// If arkworks' constraint system returns an error.
pub fn hash_variables(message: &[UInt32<Fr>]) -> Result<Vec<UInt32<Fr>>, SynthesisError> {
    let words = message
        .iter()
        .map(|word| word.to_bits_le().map(Word::from_bits));
    let message = words.collect::<Result<Vec<_>, _>>()?;
    let constants = round_constants();
    let mut state: Vec<Word> = initial_state().into_iter().map(Word::constant).collect();
    for block in padded(&message).chunks_exact(BLOCK_WORDS) {
        state = compress(&state, block, &constants)?;
    }
    Ok(state
        .iter()
        .map(|word| UInt32::from_bits_le(&word.bits))
        .collect())
}

/// Pads a message to whole blocks (FIPS 180-4, section 5.1.1): a bit that is 1, zeros, and the
/// message's length in bits.
fn padded(message: &[Word]) -> Vec<Word> {
    let length = message.len() as u64 * WORD_BITS as u64;
    let mut words = message.to_vec();
    words.push(Word::constant(1 << 31));
    while words.len() % BLOCK_WORDS != BLOCK_WORDS - 2 {
        words.push(Word::constant(0));
    }
    words.push(Word::constant((length >> 32) as u32));
    words.push(Word::constant(length as u32));
    words
}

/// Compresses one block into the state (FIPS 180-4, section 6.2.2).
fn compress(
    state: &[Word],
    block: &[Word],
    constants: &[u32],
) -> Result<Vec<Word>, SynthesisError> {
    let mut working = state.to_vec();
    for (word, constant) in schedule(block)?.iter().zip(constants) {
        working = round(&working, word, *constant)?;
    }
    let sums = state.iter().zip(&working);
    sums.map(|(before, after)| modular_sum(&[&before.number, &after.number]))
        .collect()
}

fn schedule(block: &[Word]) -> Result<Vec<Word>, SynthesisError> {
    let mut words = block.to_vec();
    for at in BLOCK_WORDS..super::ROUNDS {
        let small_0 = shifted_parity(&words[at - 15], [7, 18], 3)?;
        let small_1 = shifted_parity(&words[at - 2], [17, 19], 10)?;
        let [seventh, sixteenth] = [7, 16].map(|back| &words[at - back].number);
        let sum = modular_sum(&[&small_1, seventh, &small_0, sixteenth])?;
        words.push(sum);
    }
    Ok(words)
}

fn round(working: &[Word], scheduled: &Word, constant: u32) -> Result<Vec<Word>, SynthesisError> {
    let [a, b, c, d, e, f, g, h] = working else {
        unreachable!("the state has eight words");
    };
    let large_0 = rotated_parity(a, [2, 13, 22])?;
    let large_1 = rotated_parity(e, [6, 11, 25])?;
    let choice = bitwise(|i| choose(&e.bit(i), &f.bit(i), &g.bit(i)))?;
    let majority = bitwise(|i| majority(&a.bit(i), &b.bit(i), &c.bit(i)))?;
    let constant = FpVar::constant(constant.into());
    let first = [&h.number, &large_1, &choice, &constant, &scheduled.number];
    let second = [&large_0, &majority];
    let new_a = modular_sum(&[&first[..], &second].concat())?;
    let new_e = modular_sum(&[&first[..], &[&d.number]].concat())?;
    Ok([&new_a, a, b, c, &new_e, e, f, g].map(Word::clone).to_vec())
}

/// Returns the sum of numbers below 2^32, modulo 2^32.
fn modular_sum(numbers: &[&FpVar<Fr>]) -> Result<Word, SynthesisError> {
    let sum: FpVar<Fr> = numbers.iter().copied().sum();
    // The sum of n numbers has a carry of at most n - 1.
    let carry = (numbers.len() - 1)
        .checked_ilog2()
        .map_or(0, |log| log as usize + 1);
    let mut bits = range::bits(&sum, WORD_BITS + carry)?;
    bits.truncate(WORD_BITS);
    Ok(Word::from_bits(bits))
}

/// Returns the XOR of three rotations of a word.
fn rotated_parity(word: &Word, by: [usize; 3]) -> Result<FpVar<Fr>, SynthesisError> {
    bitwise(|i| {
        let [a, b, c] = by.map(|by| word.rotated(by, i));
        parity(&a, &b, &c)
    })
}

/// Returns the XOR of two rotations and one shift of a word.
fn shifted_parity(word: &Word, by: [usize; 2], shift: usize) -> Result<FpVar<Fr>, SynthesisError> {
    bitwise(|i| {
        let [a, b] = by.map(|by| word.rotated(by, i));
        parity(&a, &b, &word.bit(i + shift))
    })
}

/// Returns `b` if `a` is 1, else `c`.
fn choose(a: &FpVar<Fr>, b: &FpVar<Fr>, c: &FpVar<Fr>) -> Result<FpVar<Fr>, SynthesisError> {
    Ok(a * (b - c) + c)
}

/// Returns `a xor b xor c`.
fn parity(a: &FpVar<Fr>, b: &FpVar<Fr>, c: &FpVar<Fr>) -> Result<FpVar<Fr>, SynthesisError> {
    function_of_sum(&(a + b + c), |sum| sum % 2 == 1, Fr::from(2), -Fr::ONE)
}

/// Returns the value that at least two of the three bits have.
fn majority(a: &FpVar<Fr>, b: &FpVar<Fr>, c: &FpVar<Fr>) -> Result<FpVar<Fr>, SynthesisError> {
    function_of_sum(&(a + b + c), |sum| sum >= 2, Fr::from(4), Fr::ONE)
}

/// Allocates a bit x with the value `is_one(s)`, and adds the constraint `(factor x - s) (2 s - 3)
/// = sign s`. Here s is `sum`. If s is a constant, returns a constant.
fn function_of_sum(
    sum: &FpVar<Fr>,
    is_one: fn(u64) -> bool,
    factor: Fr,
    sign: Fr,
) -> Result<FpVar<Fr>, SynthesisError> {
    let result = hint(&sum.cs(), || {
        Ok(is_one(sum.value()?.into_bigint().0[0]).into())
    })?;
    let never_zero = sum.double()? - Fr::from(3);
    (&result * factor - sum).mul_equals(&never_zero, &(sum * sign))?;
    Ok(result)
}

#[cfg(test)]
mod tests {
    use ark_relations::gr1cs::ConstraintSystem;

    use super::*;

    type Function = fn(&FpVar<Fr>, &FpVar<Fr>, &FpVar<Fr>) -> Result<FpVar<Fr>, SynthesisError>;

    /// Returns the function's results for all combinations of three bits. Checks that the
    /// constraint refuses every other result.
    fn table(function: Function) -> [u8; 8] {
        std::array::from_fn(|input| {
            let system = ConstraintSystem::new_ref();
            let [a, b, c] = [4, 2, 1].map(|bit| {
                let value = Fr::from(input & bit != 0);
                FpVar::new_witness(system.clone(), || Ok(value)).unwrap()
            });
            let result = function(&a, &b, &c).unwrap();
            assert_eq!(system.num_constraints(), 1);
            assert!(system.is_satisfied().unwrap());
            system.finalize();
            let matrices = system.to_matrices().unwrap();
            let [rows_a, rows_b, rows_c] = matrices["R1CS"].as_slice() else {
                unreachable!("three matrices");
            };
            let wires = system.witness_assignment().unwrap();
            let holds = |last: Fr| {
                let value = |wire: usize| match wire {
                    0 => Fr::ONE,
                    wire if wire == wires.len() => last,
                    wire => wires[wire - 1],
                };
                let [a, b, c] = [rows_a, rows_b, rows_c].map(|rows| {
                    rows[0]
                        .iter()
                        .map(|(k, wire)| *k * value(*wire))
                        .sum::<Fr>()
                });
                a * b == c
            };
            let last = *wires.last().unwrap();
            assert!(holds(last));
            for other in [
                last + Fr::ONE,
                last - Fr::ONE,
                Fr::ONE - last,
                Fr::from(2),
                Fr::from(1) / Fr::from(2),
            ] {
                assert!(other == last || !holds(other), "input {input}");
            }
            u8::from(result.value() == Ok(Fr::ONE))
        })
    }

    #[test]
    fn bitwise_gadgets_of_sha256_are_fully_constrained() {
        assert_eq!(table(parity), [0, 1, 1, 0, 1, 0, 0, 1]);
        assert_eq!(table(majority), [0, 0, 0, 1, 0, 1, 1, 1]);
        // The constraint of `choose` is `a * (b - c) = y`. It determines y even if b and c are
        // equal: then y is 0.
        assert_eq!(table(choose), [0, 1, 0, 1, 0, 0, 1, 1]);
    }

    #[test]
    fn a_message_is_padded_to_whole_blocks() {
        for (words, blocks) in [(0, 1), (13, 1), (14, 2), (16, 2), (29, 2), (30, 3)] {
            let message = vec![Word::constant(7); words];
            assert_eq!(
                padded(&message).len(),
                blocks * BLOCK_WORDS,
                "{words} words"
            );
        }
    }
}
