//! One function for each broken circuit. The page of the lesson shows their constraints.

use ark_bn254::Fr;
use ark_ff::{BigInteger, PrimeField};

/// Returns `[square, fourth]` for a `power` that is not x^5.
///
/// No constraint links `fourth` to `square`, so `fourth` only has to satisfy fourth * x = power.
pub fn assigned(x: Fr, power: Fr) -> [Fr; 2] {
    [x * x, power / x]
}

/// Returns `[sibling, bit]` for two children that both differ from `node`.
///
/// The circuit does not restrict `bit` to 0 or 1, so the forger solves the equations for `bit`.
pub fn selector(node: Fr, left: Fr, right: Fr) -> [Fr; 2] {
    let sibling = left + right - node;
    [sibling, (left - node) / (sibling - node)]
}

/// Returns `[x2, y1, y2]` for two points whose line does not have this slope.
///
/// For two equal points, slope * (x2 - x1) = y2 - y1 holds for every slope.
pub fn division(x1: Fr, _slope: Fr) -> [Fr; 3] {
    let x2 = x1;
    [x2, x1 * x1, x2 * x2]
}

/// Returns `[amount, remaining]` for a payment that increases the balance, and 16 bits.
///
/// Only `remaining` has a range check, so the amount can be negative.
pub fn comparison(balance: Fr) -> ([Fr; 2], Vec<bool>) {
    let amount = Fr::from(-1000);
    let remaining = balance - amount;
    ([amount, remaining], bits(remaining.into_bigint(), 16))
}

/// Returns the quotient for a `digit` that is not the last digit of `number`.
///
/// The quotient has no range check, and in a field every number is divisible by 10.
pub fn remainder(number: Fr, digit: Fr) -> Fr {
    (number - digit) / Fr::from(10)
}

/// Returns 254 bits whose lowest bit is not that of `secret`.
///
/// Adding the odd modulus flips the lowest bit, but gives the same element of the field.
pub fn alias(secret: Fr) -> Vec<bool> {
    let mut integer = secret.into_bigint();
    integer.add_with_carry(&Fr::MODULUS);
    bits(integer, 254)
}

/// Returns the lowest bits of an integer, lowest first.
fn bits(integer: impl BigInteger, count: usize) -> Vec<bool> {
    (0..count).map(|index| integer.get_bit(index)).collect()
}
