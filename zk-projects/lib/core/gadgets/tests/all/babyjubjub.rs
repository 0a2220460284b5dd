//! Tests of the curve's circuits with the values that have broken other implementations, and of
//! signatures and encryption.

use ark_bn254::Fr;
use ark_ec::{AffineRepr, CurveGroup};
use ark_ff::{AdditiveGroup, Field, MontFp, PrimeField};
use gadgets::babyjubjub::eddsa::{Signature, SignatureVariables, SigningKey, verify};
use gadgets::babyjubjub::elgamal::{encrypt, logarithms};
use gadgets::babyjubjub::{
    G, Multiples, Point, PointVariable, SCALAR_BITS, Scalar, coordinates, multiply_base,
    subgroup_point,
};
use gadgets::prelude::*;
use gadgets::range::{NUMBER_BITS, bits, strict_bits};

use crate::common::{Solved, solve};

const L: Fr = Fr::new(Scalar::MODULUS);

/// Returns the eight points of small order: the multiples 0 to 7 of a point of order 8.
fn small_points() -> Vec<Point> {
    // The generator of the whole curve in EIP-2494.
    let generator = Point::new_unchecked(
        MontFp!("995203441582195749578291179787384436505546430278305826713579947235728471134"),
        MontFp!("5472060717959818805561601436314318772137091100104008585924551046643952123905"),
    );
    assert_eq!(generator.mul_by_cofactor(), G);
    let eighth = generator.mul_bigint(Scalar::MODULUS).into_affine();
    (0..8)
        .map(|k| eighth.mul_bigint([k]).into_affine())
        .collect()
}

fn special_scalars() -> Vec<Fr> {
    let power = |exponent| Fr::from(2).pow([exponent]);
    let around = [Fr::ONE, L, power(249), power(250), power(251) - Fr::from(2)];
    around
        .into_iter()
        .flat_map(|k| [k - Fr::ONE, k, k + Fr::ONE])
        .collect()
}

fn values(point: &PointVariable) -> [Fr; 2] {
    [point.x.value().unwrap(), point.y.value().unwrap()]
}

fn multiplied(point: [Fr; 2], scalar: Fr) -> Solved<PointVariable> {
    solve(|cs| {
        let point = PointVariable::private_input(cs, "point", || Ok(point))?;
        let bits = strict_bits(&private_input(cs, "scalar", || Ok(scalar))?)?;
        Multiples::new(&point, NUMBER_BITS)?.multiply(&bits)
    })
}

#[test]
fn multiples_are_correct_and_unique_for_special_scalars() {
    let of_order_8l = (G + small_points()[1]).into_affine();
    for point in [Point::zero(), G, of_order_8l] {
        for scalar in special_scalars().into_iter().chain([L + L, -Fr::ONE]) {
            let solved = multiplied(coordinates(point), scalar);
            assert_eq!(solved.unsatisfied(), None, "{scalar}");
            assert_eq!(
                values(&solved.result),
                coordinates(point.mul_bigint(scalar.into_bigint()))
            );
            assert_eq!(solved.divisions_by_zero(), 0, "{scalar}");
        }
    }
}

#[test]
fn points_of_small_order_or_off_the_curve_are_not_multiplied() {
    let small = small_points().into_iter().skip(1).map(coordinates);
    for point in small.chain([[Fr::ZERO; 2], [Fr::from(5), Fr::ONE], [G.x, G.x]]) {
        assert!(multiplied(point, Fr::from(3)).unsatisfied().is_some());
        assert_eq!(subgroup_point(point), None);
    }
    assert!(multiplied([Fr::ZERO, -Fr::ONE], Fr::from(3)).divisions_by_zero() > 0);
}

#[test]
fn multiples_of_the_base_point_are_correct() {
    let cases = special_scalars()
        .into_iter()
        .map(|scalar| (scalar, SCALAR_BITS));
    for (scalar, count) in cases.chain([(Fr::ONE, 1), (Fr::from(13), 4), (Fr::from(u32::MAX), 48)])
    {
        let solved =
            solve(|cs| multiply_base(&bits(&private_input(cs, "scalar", || Ok(scalar))?, count)?));
        assert_eq!(solved.unsatisfied(), None);
        assert_eq!(
            values(&solved.result),
            coordinates(G.mul_bigint(scalar.into_bigint()))
        );
    }
}

pub(crate) fn solved_signature(key: [Fr; 2], message: Fr, signature: &Signature) -> Solved<()> {
    solve(|cs| {
        let key = PointVariable::private_input(cs, "key", || Ok(key))?;
        let message = private_input(cs, "message", || Ok(message))?;
        SignatureVariables::private_input(cs, "signature", || Ok(*signature))?
            .enforce_valid(&key, &message)
    })
}

/// Returns whether native code and circuit accept a signature. They must agree.
fn accepts(key: [Fr; 2], message: Fr, signature: Signature) -> bool {
    let accepted = solved_signature(key, message, &signature)
        .unsatisfied()
        .is_none();
    assert_eq!(verify(key, message, &signature), accepted);
    accepted
}

/// The values are from the test "Sign (using Poseidon) a single 10 bytes from 0 to 9" of
/// circomlibjs 0.1.7.
#[test]
fn signature_of_circomlibjs_is_accepted() {
    let key = [
        MontFp!("13277427435165878497778222415993513565335242147425444199013288855685581939618"),
        MontFp!("13622229784656158136036771217484571176836296686641868549125388198837476602820"),
    ];
    let r = [
        MontFp!("11384336176656855268977457483345535180380036354188103142384839473266348197733"),
        MontFp!("15383486972088797283337779941324724402501462225528836549661220478783371668959"),
    ];
    let s = MontFp!("1672775540645840396591609181675628451599263765380031905495115170613215233181");
    let message = Fr::from_le_bytes_mod_order(&[0, 1, 2, 3, 4, 5, 6, 7, 8, 9]);
    assert!(accepts(key, message, Signature { r, s }));
}

#[test]
fn changed_signatures_are_refused() {
    let secret = SigningKey::from_seed(&[1; 32]);
    let other = SigningKey::from_seed(&[2; 32]);
    let has_second_spelling = |message: &Fr| secret.sign(*message).s + L < Fr::from(2).pow([251]);
    let message = (0..100).map(Fr::from).find(has_second_spelling).unwrap();
    let key = secret.public_key();
    let signature = secret.sign(message);
    assert!(accepts(key, message, signature));
    assert!(!accepts(key, message + Fr::ONE, signature));
    assert!(!accepts(other.public_key(), message, signature));
    assert!(!accepts(
        key,
        message,
        Signature {
            s: signature.s + L,
            ..signature
        }
    ));
    for r in [
        [Fr::ZERO; 2],
        [Fr::from(3), Fr::from(4)],
        other.public_key(),
    ] {
        assert!(!accepts(key, message, Signature { r, ..signature }));
    }
}

#[test]
fn keys_of_small_order_or_off_the_curve_sign_nothing() {
    let forged = Signature {
        r: coordinates(G),
        s: Fr::ONE,
    };
    for key in small_points()
        .into_iter()
        .map(coordinates)
        .chain([[Fr::ZERO; 2]])
    {
        assert!(!accepts(key, Fr::from(7), forged));
    }
}

#[test]
fn sum_of_ciphertexts_decrypts_to_the_sum_of_messages() {
    let secret = Scalar::from(12_345);
    let key = (G * secret).into_affine();
    let [a1, b1] = encrypt(key, 1 << 20, 77.into());
    let [a2, b2] = encrypt(key, 5, 99.into());
    let decrypted = (b1 + b2 - (a1 + a2) * secret).into_affine();
    assert_eq!(logarithms([decrypted], 1 << 24), Some([(1 << 20) + 5]));
}

#[test]
fn every_logarithm_up_to_the_limit_is_found() {
    for largest in [0, 1, 2, 15, 16, 17, 40] {
        for m in 0..=largest + 2 {
            let point = (G * Scalar::from(m)).into_affine();
            assert_eq!(logarithms([point], largest), (m <= largest).then_some([m]));
        }
        assert_eq!(logarithms([-G], largest), None);
    }
}
