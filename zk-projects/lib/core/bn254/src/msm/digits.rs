//! Splits scalars into signed digits.

use std::ops::RangeInclusive;

use ark_bn254::Fr;
use ark_ff::{BigInt, BigInteger, PrimeField};
use ark_std::rand::RngCore;
use zeroize::Zeroizing;

/// Number of bits of a scalar below r, plus one for the carry of signed digits.
const BITS: usize = Fr::MODULUS_BIT_SIZE as usize + 1;

/// The supported sizes of a window, in bits. With 16 bits, the digit 2^15 would not fit an `i16`.
const WINDOW_BITS: RangeInclusive<usize> = 2..=15;

/// Scalars in base 2^window with digits between -2^(window-1) and 2^(window-1). Wiped when dropped.
#[derive(Debug, Clone)]
pub struct SignedDigits {
    window: usize,
    windows: usize,
    len: usize,
    /// The digits of all scalars in the lowest window, then those in the next one.
    rows: Zeroizing<Vec<i16>>,
}

impl SignedDigits {
    /// Splits scalars into as many windows of `window` bits as the largest one needs.
    ///
    /// # Panics
    ///
    /// If `window` is not between 2 and 15.
    #[must_use]
    pub fn new(numbers: &[Fr], window: usize) -> Self {
        assert!(WINDOW_BITS.contains(&window), "a window of 2 to 15 bits");
        let numbers = Zeroizing::new(Vec::from_iter(numbers.iter().map(|n| n.into_bigint())));
        let windows_for = |number: &BigInt<4>| (number.num_bits() as usize + 1).div_ceil(window);
        let windows = numbers.iter().map(windows_for).max().unwrap_or(1);

        let mut rows = Zeroizing::new(vec![0; windows * numbers.len()]);
        for (at, number) in numbers.iter().enumerate() {
            let mut carry = 0;
            for index in 0..windows_for(number) {
                let digit = bits(&number.0, index * window, window) + carry;
                // A digit above half the base becomes `digit - base`, and carries 1 into the next
                // window.
                let half = 1 << (window - 1);
                carry = i32::from(digit > half);
                let signed = digit - (carry << window);
                rows[index * numbers.len() + at] =
                    i16::try_from(signed).expect("at most half of 2^15");
            }
        }

        Self {
            window,
            windows,
            len: numbers.len(),
            rows,
        }
    }

    /// Returns random scalars of `windows` digits. Each digit is uniform among its 2^window values.
    ///
    /// # Panics
    ///
    /// If `window` is not between 2 and 15.
    #[must_use]
    pub fn random(len: usize, window: usize, windows: usize, random: &mut impl RngCore) -> Self {
        assert!(WINDOW_BITS.contains(&window), "a window of 2 to 15 bits");
        let lowest = 1 - (1 << (window - 1));
        let digit = |_| {
            let drawn = (random.next_u32() & ((1 << window) - 1)) as i32;
            i16::try_from(lowest + drawn).expect("at most half of 2^15")
        };
        Self {
            window,
            windows,
            len,
            rows: Zeroizing::new((0..windows * len).map(digit).collect()),
        }
    }

    /// Returns the number of bits of a window.
    #[must_use]
    pub fn window(&self) -> usize {
        self.window
    }

    /// Returns the number of windows into which each scalar is split.
    #[must_use]
    pub fn windows(&self) -> usize {
        self.windows
    }

    /// Returns the number of scalars.
    #[must_use]
    pub fn len(&self) -> usize {
        self.len
    }

    /// Returns whether there are no scalars.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the digits of all scalars in one window; the lowest window is 0.
    #[must_use]
    pub fn row(&self, window: usize) -> &[i16] {
        &self.rows[window * self.len..(window + 1) * self.len]
    }
}

/// Returns the number of windows of `window` bits that the largest scalars need.
pub(super) fn max_windows(window: usize) -> usize {
    BITS.div_ceil(window)
}

/// Returns the size of a window, in bits, with which a sum of `points` points takes the least time.
/// Weighting a bucket takes about as long as one and a half additions.
#[must_use]
pub fn best_window(points: usize) -> usize {
    // A window adds each point once, and weights 2^(window - 1) buckets: 3/4 * 2^window additions.
    let additions = |window: usize| max_windows(window) * (points + (3 << window) / 4);
    WINDOW_BITS
        .min_by_key(|window| additions(*window))
        .unwrap_or(2)
}

/// Returns the `count` bits of a scalar that begin at bit `from`. Bits beyond the highest limb are
/// zero.
fn bits(limbs: &[u64; 4], from: usize, count: usize) -> i32 {
    let limb = from / 64;
    let shift = from % 64;
    let low = limbs.get(limb).map_or(0, |limb| limb >> shift);
    let high = match shift {
        0 => 0,
        _ => limbs.get(limb + 1).map_or(0, |limb| limb << (64 - shift)),
    };
    let mask = (1 << count) - 1;
    i32::try_from((low | high) & mask).expect("at most 15 bits")
}

#[cfg(test)]
mod tests {
    use ark_ff::{Field, UniformRand};

    use super::*;

    #[test]
    fn random_digits_take_every_value_equally_often() {
        let mut random = ark_std::test_rng();
        let digits = SignedDigits::random(1000, 3, 40, &mut random);
        assert_eq!((digits.windows(), digits.len()), (40, 1000));
        let mut seen = [0; 8];
        for digit in (0..40).flat_map(|window| digits.row(window)) {
            seen[usize::try_from(digit + 3).expect("at least -3")] += 1;
        }
        // Each value is expected 5000 times. The limits are five standard deviations away.
        assert!(
            seen.iter().all(|times| (4670..5330).contains(times)),
            "{seen:?}"
        );
    }

    #[test]
    fn short_numbers_have_few_windows_and_keep_their_carry() {
        for (window, number) in (2..=5).flat_map(|window| (0..1100).map(move |n| (window, n))) {
            let digits = SignedDigits::new(&[Fr::from(number)], window);
            let all = (0..digits.windows())
                .rev()
                .map(|index| digits.row(index)[0]);
            assert_eq!(all.fold(0, |sum, digit| (sum << window) + digit), number);
            assert!(digits.windows() <= 12_usize.div_ceil(window));
        }
    }

    #[test]
    fn weighted_digits_add_up_to_the_number() {
        let mut random = ark_std::test_rng();
        let mut numbers: Vec<Fr> = (0..50).map(|_| Fr::rand(&mut random)).collect();
        numbers.extend([Fr::from(0), Fr::ONE, -Fr::ONE, Fr::from(1 << 14)]);
        for window in 2..=15 {
            let digits = SignedDigits::new(&numbers, window);
            for (at, number) in numbers.iter().enumerate() {
                let base = Fr::from(1_u64 << window);
                let value = (0..digits.windows()).rev().fold(Fr::from(0), |sum, index| {
                    sum * base + Fr::from(digits.row(index)[at])
                });
                assert_eq!(value, *number, "window of {window}");
            }
        }
    }
}
