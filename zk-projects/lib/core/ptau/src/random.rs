//! Derives numbers and points from randomness in the same way as snarkjs' ceremonies.
//!
//! Everything is drawn from `ChaCha20` with a seed of eight words. A number consists of four 64-bit
//! words, lowest first, each from two 32-bit draws, the higher first. Bits above the modulus'
//! length are cleared; a draw that is not below the modulus is repeated. The drawn value is the
//! number's *Montgomery form*: the number times 2^256.
//!
//! For a point, x is drawn first, then one bit that chooses between y and -y (1: the larger one).
//! This is repeated until x belongs to a point. In G2 the point is multiplied by the cofactor,
//! which moves it into the subgroup of order r.
//!
//! This is not a constant-time hash to the curve. All hashed values are public.

use ark_bn254::{Fq2, Fr, G1Affine, G2Affine};
use ark_ec::short_weierstrass::{Affine, SWCurveConfig};
use ark_ec::{AffineRepr, CurveConfig, CurveGroup};
use ark_ff::{BigInt, Field, Fp, MontBackend, MontConfig, PrimeField};
use bn254::curve::is_larger;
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
pub(crate) fn number<C: MontConfig<4>>(random: &mut impl RngCore) -> Fp<MontBackend<C, 4>, 4> {
    loop {
        let mut limbs = [0; 4];
        for limb in &mut limbs {
            let high = u64::from(random.next_u32());
            *limb = high << 32 | u64::from(random.next_u32());
        }
        limbs[3] &= u64::MAX >> (256 - Fp::<MontBackend<C, 4>, 4>::MODULUS_BIT_SIZE);
        if BigInt(limbs) < C::MODULUS {
            return Fp::new_unchecked(BigInt(limbs));
        }
    }
}

/// Draws a random point of G1 whose discrete logarithm is unknown.
pub fn point_g1(mut random: &mut dyn RngCore) -> G1Affine {
    point(&mut random, number::<ark_bn254::FqConfig>)
}

/// Returns the point of G2 that belongs to a hash. Uses the first 32 bytes.
///
/// # Panics
///
/// If there are fewer than 32 bytes.
pub fn hash_to_g2(hash: &[u8]) -> G2Affine {
    let random = &mut from_hash(hash);
    let x = |random: &mut ChaCha20Rng| {
        let c0 = number::<ark_bn254::FqConfig>(random);
        Fq2::new(c0, number::<ark_bn254::FqConfig>(random))
    };
    let on_curve = point(random, x);
    let cofactor = ark_bn254::g2::Config::COFACTOR;
    on_curve.mul_bigint(cofactor).into_affine()
}

fn point<C: SWCurveConfig<ScalarField = Fr>, R: RngCore>(
    random: &mut R,
    draw_x: impl Fn(&mut R) -> C::BaseField,
) -> Affine<C> {
    loop {
        let x = draw_x(random);
        let larger = random.next_u32() & 1 == 1;
        if let Some(y) = (x.square() * x + C::COEFF_B).sqrt() {
            let y = if is_larger(y) == larger { y } else { -y };
            return Affine::new_unchecked(x, y);
        }
    }
}
