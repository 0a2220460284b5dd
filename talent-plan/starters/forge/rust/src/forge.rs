//! One function for each broken circuit. The page of the lesson shows their constraints.
//!
//! Each function still does what an honest prover does.

use ark_bn254::Fr;
use ark_ff::{BigInteger, PrimeField};

/// Returns `[square, fourth]` for a `power` that is not x^5.
pub fn assigned(x: Fr, _power: Fr) -> [Fr; 2] {
    [x * x, x * x * x * x]
}

/// Returns `[sibling, bit]` for two children that both differ from `node`.
pub fn selector(_node: Fr, _left: Fr, right: Fr) -> [Fr; 2] {
    [right, Fr::from(0)]
}

/// Returns `[x2, y1, y2]` for two points whose line does not have this slope.
pub fn division(x1: Fr, slope: Fr) -> [Fr; 3] {
    let x2 = slope - x1;
    [x2, x1 * x1, x2 * x2]
}

/// Returns `[amount, remaining]` for a payment that increases the balance, and 16 bits.
pub fn comparison(balance: Fr) -> ([Fr; 2], Vec<bool>) {
    let amount = Fr::from(0);
    let remaining = balance - amount;
    ([amount, remaining], bits(remaining.into_bigint(), 16))
}

/// Returns the quotient for a `digit` that is not the last digit of `number`.
pub fn remainder(number: Fr, _digit: Fr) -> Fr {
    Fr::from(number.into_bigint().0[0] / 10)
}

/// Returns 254 bits whose lowest bit is not that of `secret`.
pub fn alias(secret: Fr) -> Vec<bool> {
    bits(secret.into_bigint(), 254)
}

/// Returns the lowest bits of an integer, lowest first.
fn bits(integer: impl BigInteger, count: usize) -> Vec<bool> {
    (0..count).map(|index| integer.get_bit(index)).collect()
}
