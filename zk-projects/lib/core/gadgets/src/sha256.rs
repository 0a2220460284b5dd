//! The constants of SHA-256 ([FIPS 180-4]), computed from the first primes.
//!
//! [FIPS 180-4]: https://doi.org/10.6028/NIST.FIPS.180-4

/// Number of rounds for each block.
const ROUNDS: usize = 64;

fn primes() -> impl Iterator<Item = u128> {
    (2..).filter(|n| (2..*n).all(|divisor| n % divisor != 0))
}

/// Returns the first 32 bits of the fractional parts of the square roots of the first eight primes
/// (FIPS 180-4, section 5.3.3).
#[must_use]
pub fn initial_state() -> Vec<u32> {
    // The square root of `prime * 2^64` is that of the prime, shifted left by 32 bits.
    let roots = primes().map(|prime| root(prime << 64, 2));
    roots.take(8).collect()
}

/// Returns the first 32 bits of the fractional parts of the cube roots of the first 64 primes (FIPS
/// 180-4, section 4.2.2).
#[must_use]
pub fn round_constants() -> Vec<u32> {
    let roots = primes().map(|prime| root(prime << 96, 3));
    roots.take(ROUNDS).collect()
}

/// Returns the lowest 32 bits of the root of `number`, rounded down. `power` is 2 for the square
/// root and 3 for the cube root.
fn root(number: u128, power: u32) -> u32 {
    // The largest results, the square root of 2^64 * 19 and the cube root of 2^96 * 311, are below
    // 2^35.
    let mut root = 0_u128;
    for bit in (0..36).rev() {
        let candidate = root | 1 << bit;
        if candidate.pow(power) <= number {
            root = candidate;
        }
    }
    root as u32
}
