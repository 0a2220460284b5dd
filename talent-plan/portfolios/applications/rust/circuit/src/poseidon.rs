//! The hash function Poseidon (https://eprint.iacr.org/2019/458), with the parameters of circomlib.

use std::sync::OnceLock;

use ark_ff::BigInt;

use crate::{BigInteger, Field, FieldVar, Fr, Number, PrimeField, Result};

const FULL_ROUNDS: usize = 8;
/// The number of partial rounds for 1 to 4 inputs.
const PARTIAL_ROUNDS: [usize; 4] = [56, 57, 56, 60];

/// Returns the hash of 1 to 4 numbers. Only the fifth powers cost constraints: three each.
pub fn poseidon(inputs: &[&Number]) -> Result<Number> {
    static ALL: [OnceLock<Constants>; 4] = [const { OnceLock::new() }; 4];
    let constants = ALL
        .get(inputs.len().wrapping_sub(1))
        .ok_or("Poseidon takes 1 to 4 numbers")?;
    let Constants { rounds, matrix } = constants.get_or_init(|| Constants::new(inputs.len()));
    let partial = FULL_ROUNDS / 2..rounds.len() - FULL_ROUNDS / 2;

    let mut state = vec![Number::zero()];
    state.extend(inputs.iter().copied().cloned());
    for (round, constants) in rounds.iter().enumerate() {
        for (index, (number, &constant)) in state.iter_mut().zip(constants).enumerate() {
            *number += constant;
            // The S-box is x^5. A partial round applies it only to the first element.
            if index == 0 || !partial.contains(&round) {
                *number = number.square()?.square()? * &*number;
            }
        }

        state = matrix.iter().map(|row| dot(row, &state)).collect();
    }
    Ok(state.swap_remove(0))
}

/// Returns the sum of each number times its factor.
fn dot(factors: &[Fr], numbers: &[Number]) -> Number {
    let mut sum = Number::zero();
    for (number, &factor) in numbers.iter().zip(factors) {
        sum += number * factor;
    }
    sum
}

struct Constants {
    rounds: Vec<Vec<Fr>>,
    matrix: Vec<Vec<Fr>>,
}

impl Constants {
    /// Generates the constants with the paper's shift register (supplementary material F).
    fn new(inputs: usize) -> Self {
        let width = inputs + 1;
        let partial = PARTIAL_ROUNDS[inputs - 1];

        // The register starts with the parameters. Each pair is a value and its number of bits.
        // The first two mean "prime field" and "the S-box is a power"; the last is padding.
        let seed = [(1, 2), (0, 4), (254, 12), (width, 12)].into_iter();
        let seed = seed.chain([(FULL_ROUNDS, 10), (partial, 10), ((1 << 30) - 1, 30)]);
        let mut register = seed.fold(0, |all, (value, bits)| all << bits | value as u128);

        let mut step = || {
            // The register has 80 bits, and bit 79 is the oldest. The paper counts from that end,
            // so it calls these taps 0, 13, 23, 38, 51 and 62.
            let taps = [79, 66, 56, 41, 28, 17].iter();
            let bit = taps.fold(0, |bit, tap| bit ^ register >> tap & 1);
            register = register << 1 | bit;
            bit == 1
        };

        // Discard 160 bits. Then the first bit of each pair decides whether the second is used.
        let pairs = std::iter::repeat_with(|| (step(), step())).skip(80);
        let mut bits = pairs.filter_map(|(keep, bit)| keep.then_some(bit));
        let mut next = || BigInt::<4>::from_bits_be(&Vec::from_iter((&mut bits).take(254)));

        // The round constants skip numbers that are not below the prime.
        let mut uniform = std::iter::repeat_with(&mut next).filter_map(Fr::from_bigint);
        let rounds = (0..FULL_ROUNDS + partial).map(|_| (&mut uniform).take(width).collect());
        let rounds = rounds.collect();

        // The matrix is a Cauchy matrix: its entries are 1 / (x + y).
        let mut reduced = |_| Fr::from_le_bytes_mod_order(&next().to_bytes_le());
        let [xs, ys] = [(); 2].map(|()| Vec::from_iter((0..width).map(&mut reduced)));
        let entry = |sum: Fr| sum.inverse().expect("no sum of these constants is 0");
        let matrix = xs
            .iter()
            .map(|x| ys.iter().map(|y| entry(x + y)).collect())
            .collect();
        Self { rounds, matrix }
    }
}
