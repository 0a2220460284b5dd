//! The hash function [Poseidon](https://eprint.iacr.org/2019/458), with the parameters of
//! circomlib.

use std::sync::OnceLock;

use crate::Element;

const FULL_ROUNDS: usize = 8;
/// The number of partial rounds for 1 to 4 inputs.
const PARTIAL_ROUNDS: [usize; 4] = [56, 57, 56, 60];

/// Returns the hash of 1 to 4 numbers.
///
/// # Panics
///
/// Panics for any other number of inputs.
pub fn poseidon(inputs: &[Element]) -> Element {
    static ALL: [OnceLock<Constants>; 4] = [const { OnceLock::new() }; 4];
    let Constants { rounds, matrix } =
        ALL[inputs.len() - 1].get_or_init(|| Constants::new(inputs.len()));
    let partial = FULL_ROUNDS / 2..rounds.len() - FULL_ROUNDS / 2;

    let mut state = [&[Element::ZERO], inputs].concat();
    for (round, constants) in rounds.iter().enumerate() {
        for (index, (number, &constant)) in state.iter_mut().zip(constants).enumerate() {
            *number = *number + constant;
            // The S-box is x^5. A partial round applies it only to the first element.
            if index == 0 || !partial.contains(&round) {
                let square = *number * *number;
                *number = square * square * *number;
            }
        }

        let mix = |row: &Vec<Element>| {
            let pairs = row.iter().zip(&state);
            pairs.fold(Element::ZERO, |sum, (&a, &b)| sum + a * b)
        };
        state = matrix.iter().map(mix).collect();
    }
    state[0]
}

struct Constants {
    rounds: Vec<Vec<Element>>,
    matrix: Vec<Vec<Element>>,
}

impl Constants {
    /// Generates the constants with the paper's shift register (supplementary material F).
    fn new(inputs: usize) -> Self {
        let width = inputs + 1;
        let partial = PARTIAL_ROUNDS[inputs - 1];

        // The register starts with the parameters. Each pair is a value and its number of bits.
        // The first two mean "prime field" and "the S-box is a power"; the last is padding.
        let seed = [(1, 2), (0, 4), (Element::BITS, 12), (width, 12)];
        let seed = seed.into_iter();
        let seed = seed.chain([(FULL_ROUNDS, 10), (partial, 10), ((1 << 30) - 1, 30)]);
        let mut register = seed.fold(0, |all, (value, bits)| all << bits | value as u128);

        let mut step = || {
            // The register has 80 bits, and bit 79 is the oldest. The paper counts from that end,
            // so it calls these taps 0, 13, 23, 38, 51 and 62.
            let taps = [79, 66, 56, 41, 28, 17].iter();
            let bit = taps.fold(0, |bit, tap| bit ^ register >> tap & 1);
            register = register << 1 | bit;
            bit as u8
        };

        // Discard 160 bits. Then the first bit of each pair decides whether the second is used.
        let pairs = std::iter::repeat_with(|| (step(), step())).skip(80);
        let mut bits = pairs.filter_map(|(keep, bit)| (keep == 1).then_some(bit));

        // Returns the next number modulo the prime, and whether it was below the prime.
        let mut number = || {
            let mut number = Element::ZERO;
            let mut bytes = [0; 32];
            for (position, bit) in (0..Element::BITS).rev().zip(&mut bits) {
                number = number + number + [Element::ZERO, Element::ONE][usize::from(bit)];
                bytes[position / 8] |= bit << (position % 8);
            }
            (number, Element::from_bytes(&bytes).is_some())
        };

        // The round constants skip numbers that are not below the prime.
        let mut uniform = std::iter::repeat_with(&mut number)
            .filter_map(|(number, is_below)| is_below.then_some(number));
        let rounds = (0..FULL_ROUNDS + partial).map(|_| (&mut uniform).take(width).collect());
        let rounds = rounds.collect();

        // The matrix is a Cauchy matrix: its entries are 1 / (x + y).
        let [xs, ys] = [(); 2].map(|()| Vec::from_iter((0..width).map(|_| number().0)));
        let row = |&x: &Element| ys.iter().map(|&y| (x + y).inverse()).collect();
        let matrix = xs.iter().map(row).collect();
        Self { rounds, matrix }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hash_is_that_of_circomlib() {
        assert_eq!(
            poseidon(&[1234.into(), 5678.into()]).to_string(),
            "16709914566935178379327070496846935976491125075859220321445044077766330994746"
        );
    }
}
