//! The generator of Poseidon's constants ([Poseidon], supplementary material F): a Grain LFSR in
//! self-shrinking mode. Its initial state encodes field, S-box and size, which leaves no freedom to
//! choose weak constants.
//!
//! [Poseidon]: https://eprint.iacr.org/2019/458

use ark_bn254::Fr;
use ark_ff::{BigInt, PrimeField};

/// Number of bits of a field element.
const NUMBER_BITS: u32 = 254;

/// The shift register: bit 0 is the oldest.
pub(super) struct Grain {
    state: u128,
}

impl Grain {
    const LENGTH: u32 = 80;
    /// Number of bits that are discarded after the register is filled.
    const WARM_UP_STEPS: u32 = 160;

    /// Creates the generator for a permutation of `width` field elements.
    pub(super) fn new(width: u32, full_rounds: u32, partial_rounds: u32) -> Self {
        let mut grain = Self { state: 0 };
        let mut position = 0;
        // Each field is a value and its number of bits. The highest bit enters first.
        let fields = [
            (1, 2), // a prime field
            (0, 4), // the S-box is a power
            (NUMBER_BITS, 12),
            (width, 12),
            (full_rounds, 10),
            (partial_rounds, 10),
            (0x3fff_ffff, 30), // padding with ones
        ];
        for (value, bits) in fields {
            for bit in (0..bits).rev() {
                grain.state |= u128::from(value >> bit & 1) << position;
                position += 1;
            }
        }

        for _ in 0..Self::WARM_UP_STEPS {
            grain.step();
        }
        grain
    }

    fn step(&mut self) -> bool {
        let tap = |at: u32| self.state >> at;
        let new = (tap(62) ^ tap(51) ^ tap(38) ^ tap(23) ^ tap(13) ^ tap(0)) & 1;
        self.state = self.state >> 1 | new << (Self::LENGTH - 1);
        new == 1
    }

    /// Returns the next output bit. Reads raw bits in pairs until the first bit of a pair is 1, and
    /// returns the second bit of this pair.
    fn bit(&mut self) -> bool {
        loop {
            let is_kept = self.step();
            let bit = self.step();
            if is_kept {
                return bit;
            }
        }
    }

    fn bits(&mut self) -> BigInt<4> {
        let mut number = BigInt([0; 4]);
        for position in (0..NUMBER_BITS).rev() {
            number.0[position as usize / 64] |= u64::from(self.bit()) << (position % 64);
        }
        number
    }

    /// Returns the next 254-bit number that is below the modulus r. Skips larger numbers.
    pub(super) fn uniform(&mut self) -> Fr {
        loop {
            if let Some(number) = Fr::from_bigint(self.bits()) {
                return number;
            }
        }
    }

    /// Returns the next 254-bit number modulo r. The mixing matrix is computed from such numbers.
    pub(super) fn reduced(&mut self) -> Fr {
        let bits = self.bits();
        Fr::from_bigint(bits).unwrap_or_else(|| {
            let mut rest = bits;
            // Subtracting r once is enough, because 2^254 is less than 2r.
            ark_ff::BigInteger::sub_with_borrow(&mut rest, &Fr::MODULUS);
            Fr::from_bigint(rest).expect("below 2r - r")
        })
    }
}
