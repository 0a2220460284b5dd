//! The hash [Poseidon](https://eprint.iacr.org/2019/458), with circomlib's parameters.

use std::sync::LazyLock;
use std::{array, iter};

use crypto_bigint::U256;

use super::curve::Element;

const FULL_ROUNDS: usize = 8;
const HASH2_PARTIAL_ROUNDS: usize = 57;
const HASH5_PARTIAL_ROUNDS: usize = 60;
const FIELD_BITS: usize = 254;

pub(super) fn hash2([a, b]: [Element; 2]) -> Element {
    static PERMUTATION: LazyLock<Permutation<3>> =
        LazyLock::new(|| Permutation::new(HASH2_PARTIAL_ROUNDS));
    PERMUTATION.apply([Element::ZERO, a, b])[0]
}

pub(super) fn hash5([a, b, c, d, e]: [Element; 5]) -> Element {
    static PERMUTATION: LazyLock<Permutation<6>> =
        LazyLock::new(|| Permutation::new(HASH5_PARTIAL_ROUNDS));
    PERMUTATION.apply([Element::ZERO, a, b, c, d, e])[0]
}

struct Permutation<const WIDTH: usize> {
    round_constants: Vec<[Element; WIDTH]>,
    matrix: [[Element; WIDTH]; WIDTH],
}

impl<const WIDTH: usize> Permutation<WIDTH> {
    fn new(partial_rounds: usize) -> Self {
        let mut grain = Grain::new(WIDTH, partial_rounds);
        let rounds = iter::repeat_with(|| array::from_fn(|_| grain.uniform()));
        let round_constants = rounds.take(FULL_ROUNDS + partial_rounds).collect();

        // A Cauchy matrix: its entries are 1 / (x + y).
        let xs: [Element; WIDTH] = array::from_fn(|_| Element::new(&grain.number()));
        let ys: [Element; WIDTH] = array::from_fn(|_| Element::new(&grain.number()));
        Self {
            round_constants,
            matrix: xs.map(|x| ys.map(|y| (x + y).invert().expect("no sum is 0"))),
        }
    }

    fn apply(&self, mut state: [Element; WIDTH]) -> [Element; WIDTH] {
        let partial_rounds = FULL_ROUNDS / 2..self.round_constants.len() - FULL_ROUNDS / 2;
        for (round, constants) in self.round_constants.iter().enumerate() {
            for (index, x) in state.iter_mut().enumerate() {
                *x += constants[index];
                // The S-box is x^5. A partial round applies it only to the first element.
                if index == 0 || !partial_rounds.contains(&round) {
                    *x *= x.square().square();
                }
            }

            state = self.matrix.map(|row| {
                iter::zip(row, state).fold(Element::ZERO, |sum, (factor, x)| sum + factor * x)
            });
        }
        state
    }
}

/// The shift register that generates the constants (supplementary material F of the paper). Bit 79
/// is the oldest.
struct Grain(u128);

impl Grain {
    fn new(width: usize, partial_rounds: usize) -> Self {
        let mut grain = Self(0);
        for (value, bits) in [
            (1, 2), // a prime field
            (0, 4), // the S-box is a power
            (FIELD_BITS, 12),
            (width, 12),
            (FULL_ROUNDS, 10),
            (partial_rounds, 10),
            (0x3fff_ffff, 30), // ones, to fill the 80 bits
        ] {
            grain.0 = grain.0 << bits | value as u128;
        }

        // The paper discards the first 160 bits.
        for _ in 0..160 {
            grain.step();
        }
        grain
    }

    fn step(&mut self) -> bool {
        let tap = |age: u32| self.0 >> (79 - age);
        let bit = (tap(0) ^ tap(13) ^ tap(23) ^ tap(38) ^ tap(51) ^ tap(62)) & 1;
        self.0 = self.0 << 1 | bit;
        bit == 1
    }

    /// Returns 254 bits. Of each pair of steps, the first decides whether the second counts.
    fn number(&mut self) -> U256 {
        let pairs = iter::repeat_with(|| (self.step(), self.step()));
        let bits = pairs.filter_map(|(counts, bit)| counts.then_some(U256::from_u8(bit.into())));
        bits.take(FIELD_BITS)
            .fold(U256::ZERO, |number, bit| number << 1 | bit)
    }

    /// Returns a field element by rejection sampling. A reduction would favour small elements.
    fn uniform(&mut self) -> Element {
        loop {
            let number = self.number();
            if number < *Element::MODULUS {
                return Element::new(&number);
            }
        }
    }
}
