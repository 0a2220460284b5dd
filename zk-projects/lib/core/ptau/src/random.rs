//! Derives numbers and points from randomness in the same way as snarkjs' ceremonies.
//!
//! Everything is drawn from `ChaCha20` with a seed of eight words. A number consists of 64-bit
//! words, lowest first, each from two 32-bit draws, the higher first. Bits above the modulus'
//! length are cleared; a draw that is not below the modulus is repeated. The drawn value is the
//! number's *Montgomery form*: the number times R.
//!
//! For a point, x is drawn first, then one bit that chooses between y and -y (1: the larger one).
//! This is repeated until x belongs to a point. The point is multiplied by the cofactor,
//! which moves it into the subgroup of order r.
//!
//! This is not a constant-time hash to the curve. All hashed values are public.

use ark_ec::short_weierstrass::Affine;
use ark_ec::{AffineRepr, CurveGroup};
use ark_ff::{BigInteger, Field};
use curves::encoding::is_larger;
use curves::field::Montgomery;
use curves::{Curve, G2Affine, Group};
use rand_chacha::ChaCha20Rng;
use rand_chacha::rand_core::{RngCore, SeedableRng};

/// Creates the generator that is seeded with the first 32 bytes of a hash, as eight big-endian
/// words.
///
/// # Panics
///
/// If there are fewer than 32 bytes.
pub(crate) fn from_hash(hash: &[u8]) -> ChaCha20Rng {
    let mut seed = [0; 32];
    let (words, _) = seed.as_chunks_mut();
    for (word, of_hash) in words.iter_mut().zip(hash[..32].as_chunks().0) {
        *word = u32::from_be_bytes(*of_hash).to_le_bytes();
    }
    ChaCha20Rng::from_seed(seed)
}

/// Draws a random element of the base field or the scalar field.
pub(crate) fn number<F: Montgomery>(random: &mut dyn RngCore) -> F {
    let last = F::BigInt::NUM_LIMBS - 1;
    loop {
        let mut words = F::BigInt::default();
        for word in words.as_mut() {
            let high = u64::from(random.next_u32());
            *word = high << 32 | u64::from(random.next_u32());
        }
        words.as_mut()[last] &= u64::MAX >> F::MODULUS.as_ref()[last].leading_zeros();
        if words < F::MODULUS {
            return F::from_words(words);
        }
    }
}

/// Draws a random point of G1 or G2 whose discrete logarithm is unknown.
#[inline(never)]
pub fn point<P: Group<BaseField: Field<BasePrimeField: Montgomery>>>(
    random: &mut dyn RngCore,
) -> Affine<P> {
    loop {
        let parts = (0..P::BaseField::extension_degree()).map(|_| number(random));
        let x = P::BaseField::from_base_prime_field_elems(parts).unwrap_or_default();
        let larger = random.next_u32() & 1 == 1;
        if let Some(y) = (x.square() * x + P::COEFF_B).sqrt() {
            let y = if is_larger(y) == larger { y } else { -y };
            let on_curve = Affine::<P>::new_unchecked(x, y);
            return on_curve.mul_bigint(P::COFACTOR).into_affine();
        }
    }
}

/// Returns the point of G2 that belongs to a hash. Uses the first 32 bytes.
///
/// # Panics
///
/// If there are fewer than 32 bytes.
pub fn hash_to_g2<E: Curve>(hash: &[u8]) -> G2Affine<E> {
    point(&mut from_hash(hash))
}
