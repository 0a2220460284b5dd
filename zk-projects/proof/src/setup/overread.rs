//! Reproduces a value that snarkjs 0.7.6 computes by mistake, because it is part of the circuit
//! hash of existing keys.
//!
//! For domains of 2^15 and more, snarkjs hashes one point too many
//! ([`hashed_powers`](super::circuit::hashed_powers)). If the powers of tau have exactly the size
//! of the domain, the file lacks the power for this point. snarkjs then reads the next 64 bytes of
//! the file as a point: the header of the next section, and the beginning of the generator of G2.
//!
//! These coordinates are larger than the modulus, so snarkjs' arithmetic wraps around at 2^256.
//! This module does the same operations in the same order. The result is only hashed; it is not a
//! point of the curve, and not a part of the key.

use ark_bn254::{Fq, G1Affine, G2Affine};
use ark_ec::AffineRepr;
use ark_ff::{BigInt, BigInteger, Field, PrimeField};
use bn254::curve::{G2_BYTES, Point};
use ptau::List;

/// A number in the Montgomery form that may be larger than the modulus q.
type Number = BigInt<4>;

/// `-1 / q` modulo 2^256.
const MINUS_INVERSE: Number =
    BigInt!("111032442853175714102588374283752698368366046808579839647964533820976443843465");

/// Returns what snarkjs computes as the missing power minus `low`, for a file of size 2^`power`.
pub(super) fn difference(power: u32, low: G1Affine) -> G1Affine {
    // Rebuild the bytes after the list: the next section's number, length and first point.
    let mut bytes = (List::TauG2 as u32).to_le_bytes().to_vec();
    bytes.extend(((G2_BYTES as u64) << power).to_le_bytes());
    G2Affine::generator().write_montgomery(&mut bytes);
    let (limbs, _) = bytes.as_chunks::<8>();
    let [x1, y1] =
        [0, 4].map(|at| BigInt(std::array::from_fn(|i| u64::from_le_bytes(limbs[at + i]))));
    let x2 = low.x.0;
    let y2 = (-low.y).0;

    // The formulas "mmadd-2007-bl" of the Explicit-Formulas Database, with a result in Jacobian
    // coordinates.
    let h = sub(x2, x1);
    let r = double(sub(y2, y1));
    let i = double(double(mul(h, h)));
    let j = mul(h, i);
    let v = mul(x1, i);
    let x = sub(sub(mul(r, r), j), double(v));
    let y = sub(mul(sub(v, x), r), double(mul(y1, j)));

    let inverse = field_element(double(h)).inverse().unwrap_or_default();
    G1Affine::new_unchecked(
        field_element(x) * inverse.square(),
        field_element(y) * inverse.square() * inverse,
    )
}

fn field_element(mut number: Number) -> Fq {
    while number >= Fq::MODULUS {
        number.sub_with_borrow(&Fq::MODULUS);
    }
    Fq::new_unchecked(number)
}

/// Adds two numbers, and subtracts q at most once.
fn add(mut a: Number, b: Number) -> Number {
    if a.add_with_carry(&b) || a >= Fq::MODULUS {
        a.sub_with_borrow(&Fq::MODULUS);
    }
    a
}

fn double(a: Number) -> Number {
    add(a, a)
}

/// Subtracts two numbers, and adds q at most once.
fn sub(mut a: Number, b: Number) -> Number {
    if a.sub_with_borrow(&b) {
        a.add_with_carry(&Fq::MODULUS);
    }
    a
}

/// Returns the Montgomery product, from which q is subtracted at most once.
fn mul(a: Number, b: Number) -> Number {
    let (low, high) = a.mul(&b);
    let mut correction = low.mul_low(&MINUS_INVERSE).mul_high(&Fq::MODULUS);
    // The low halves of the product and of the multiple of q add up to 2^256, which carries 1,
    // unless both are 0.
    correction.add_with_carry(&Number::from(u64::from(!low.is_zero())));
    add(high, correction)
}

#[cfg(test)]
mod tests {
    use ark_bn254::Fr;
    use ark_ec::CurveGroup;

    use super::*;

    /// The expected bytes were computed by the functions of snarkjs 0.7.6.
    #[test]
    fn point_after_the_end_of_the_powers_matches_snarkjs() {
        for (power, multiple, expected) in [
            (
                16,
                1,
                "24a7e796b2f3392c4fba99e0125ce4966a37ccd32fdd3112a80e5776cf9c991f0db66b1526a1827c36940d12a34dae4390756813bcbddd3b42942c7ecf3165dc",
            ),
            (
                17,
                2,
                "163ae4e68761104a6a3ff550176ce4b4b5eb77f179e2b85f010d08f7bd655ab5299c5db99269522456fc9aa2c256c09b9c31979fe3c8f9f25c834d5505eb98e6",
            ),
            (
                18,
                3,
                "1b1068fe65fb478feb74f4720b5c298ab47319cb044f2320f6a4b04726c0a08c28e98a2e46486bb500e6cf60785dea5a338e2e47aeb4818740ad1607e01f2f5c",
            ),
        ] {
            let low = (G1Affine::generator() * Fr::from(multiple)).into_affine();
            let mut bytes = Vec::new();
            difference(power, low).write_uncompressed(&mut bytes);
            let found: Vec<_> = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
            assert_eq!(found.concat(), expected);
        }
    }
}
