//! Reproduces a value that snarkjs computes by mistake, because it is part of the circuit
//! hash of existing keys.
//!
//! For domains of 2^15 and more, snarkjs hashes one point too many
//! ([`hashed_powers`](super::circuit::hashed_powers)). If the powers of tau have exactly the size
//! of the domain, the file lacks the power for this point. snarkjs then reads the next bytes of
//! the file as a point: the header of the next section, and the beginning of the generator of G2.
//!
//! These coordinates are larger than the modulus, so snarkjs' arithmetic wraps around at R, the
//! Montgomery factor.
//! This module does the same operations in the same order. The result is only hashed; it is not a
//! point of the curve, and not a part of the key.

use ark_ec::AffineRepr;
use ark_ff::{BigInteger, Field, PrimeField};
use curves::encoding::Point;
use curves::field::Montgomery;
use curves::{Curve, Fq, G1Affine, G2Affine};
use ptau::List;

/// A number in the Montgomery form that may be larger than the modulus q.
type Number<F> = <F as PrimeField>::BigInt;

/// Returns what snarkjs computes as the missing power minus `low`, for a file of size 2^`power`.
pub(super) fn difference<E: Curve>(power: u32, low: G1Affine<E>) -> G1Affine<E> {
    // Rebuild the bytes after the list: the next section's number, length and first point.
    let mut bytes = (List::TauG2 as u32).to_le_bytes().to_vec();
    bytes.extend(((G2Affine::<E>::BYTES as u64) << power).to_le_bytes());
    G2Affine::<E>::generator().write_montgomery(&mut bytes);
    let (limbs, _) = bytes.as_chunks::<8>();
    let mut limbs = limbs.iter().copied().map(u64::from_le_bytes);
    let [x1, y1] = [(); 2].map(|()| {
        let mut number = Number::<Fq<E>>::default();
        number.as_mut().fill_with(|| limbs.next().unwrap_or(0));
        number
    });
    let x2 = *low.x.words();
    let y2 = *(-low.y).words();

    let [sub, mul] = [sub::<Fq<E>>, mul::<Fq<E>>];
    let double = |number| add::<Fq<E>>(number, number);
    let field_element = field_element::<Fq<E>>;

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
    G1Affine::<E>::new_unchecked(
        field_element(x) * inverse.square(),
        field_element(y) * inverse.square() * inverse,
    )
}

fn field_element<F: Montgomery>(mut number: Number<F>) -> F {
    while number >= F::MODULUS {
        number.sub_with_borrow(&F::MODULUS);
    }
    F::from_words(number)
}

/// Adds two numbers, and subtracts q at most once.
fn add<F: Montgomery>(mut a: Number<F>, b: Number<F>) -> Number<F> {
    if a.add_with_carry(&b) || a >= F::MODULUS {
        a.sub_with_borrow(&F::MODULUS);
    }
    a
}

/// Subtracts two numbers, and adds q at most once.
fn sub<F: Montgomery>(mut a: Number<F>, b: Number<F>) -> Number<F> {
    if a.sub_with_borrow(&b) {
        a.add_with_carry(&F::MODULUS);
    }
    a
}

/// Returns the Montgomery product, from which q is subtracted at most once.
fn mul<F: Montgomery>(a: Number<F>, b: Number<F>) -> Number<F> {
    let (low, high) = a.mul(&b);
    let mut correction = low.mul_low(&minus_inverse::<F>()).mul_high(&F::MODULUS);
    // The low halves of the product and of the multiple of q add up to R, which carries 1,
    // unless both are 0.
    correction.add_with_carry(&F::BigInt::from(u64::from(!low.is_zero())));
    add::<F>(high, correction)
}

/// Returns `-1 / q` modulo R.
fn minus_inverse<F: Montgomery>() -> Number<F> {
    // Newton's method: x (2 + q x) has twice as many correct bits as x.
    (0..9).fold(1_u64.into(), |x: Number<F>, _| {
        let mut factor = F::MODULUS.mul_low(&x);
        factor.add_with_carry(&2_u64.into());
        x.mul_low(&factor)
    })
}

#[cfg(test)]
mod tests {
    use ark_bn254::{Bn254, Fr, G1Affine};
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
            difference::<Bn254>(power, low).write_uncompressed(&mut bytes);
            assert_eq!(hex::encode(bytes), expected);
        }
    }
}
