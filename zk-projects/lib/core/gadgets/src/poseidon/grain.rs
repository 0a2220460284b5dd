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
    /// Output bits that are not used yet, the oldest highest, and their number.
    output: u64,
    count: u32,
}

impl Grain {
    const LENGTH: u32 = 80;
    /// Number of bits that are discarded after the register is filled.
    const WARM_UP_BITS: u32 = 160;
    /// Number of raw bits of one step. None depends on another, because the last tap is 18 bits
    /// from the register's end.
    const STEP: u32 = 16;

    /// Creates the generator for a permutation of `width` field elements.
    pub(super) fn new(width: u32, full_rounds: u32, partial_rounds: u32) -> Self {
        let mut grain = Self {
            state: 0,
            output: 0,
            count: 0,
        };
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

        for _ in 0..Self::WARM_UP_BITS / Self::STEP {
            grain.step();
        }
        grain
    }

    /// Returns the next raw bits, the oldest lowest.
    fn step(&mut self) -> u16 {
        let tap = |at: u32| (self.state >> at) as u16;
        let new = tap(62) ^ tap(51) ^ tap(38) ^ tap(23) ^ tap(13) ^ tap(0);
        self.state = self.state >> Self::STEP | u128::from(new) << (Self::LENGTH - Self::STEP);
        new
    }

    /// Returns up to 32 output bits. Raw bits come in pairs: if the first one is 1, the second one
    /// is an output.
    fn take(&mut self, count: u32) -> u64 {
        while self.count < count {
            let raw = self.step();
            for pair in (0..Self::STEP).step_by(2) {
                let is_kept = u32::from(raw >> pair & 1);
                self.output =
                    self.output << is_kept | u64::from(u32::from(raw) >> (pair + 1) & is_kept);
                self.count += is_kept;
            }
        }
        self.count -= count;
        self.output >> self.count & ((1 << count) - 1)
    }

    fn bits(&mut self) -> BigInt<4> {
        let mut number = BigInt([0; 4]);
        for (at, word) in (0..4).zip(&mut number.0).rev() {
            let high = self.take((NUMBER_BITS - 64 * at - 32).min(32));
            *word = high << 32 | self.take(32);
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
