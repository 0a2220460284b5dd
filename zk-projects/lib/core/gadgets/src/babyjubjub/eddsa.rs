//! EdDSA signatures with the hash Poseidon, as circomlib's `EdDSAPoseidonVerifier` checks them.
//!
//! ```text
//! public key A = a G        signature (R, s) of the number M:   s G = R + 8 h A,   h = Poseidon(R.x, R.y, A.x, A.y, M)
//! ```
//!
//! A signature is refused if R or A is not on the curve, if s is not below l, or if A has a small
//! order. Without the last check, 8 h A would be the identity, and (G, 1) would be a signature of
//! every message.
//!
//! circomlibjs and this module accept each other's signatures. They derive different keys from the
//! same seed.

use ark_bn254::Fr;
use ark_ec::{AffineRepr, CurveGroup};
use ark_ff::{Field, PrimeField};
use zeroize::ZeroizeOnDrop;

use super::{
    G, Multiples, Point, PointVariable, SCALAR_BITS, Scalar, coordinates, derive_scalar,
    from_scalar, multiply_base, to_scalar,
};
use crate::circuit::enforce_nonzero;
use crate::poseidon::{hash, hash_variables};
use crate::prelude::*;
use crate::range::{NUMBER_BITS, bits_up_to, strict_bits};

/// A secret key. Wiped when dropped.
#[derive(Clone, ZeroizeOnDrop)]
pub struct SigningKey {
    seed: [u8; 32],
}

/// A signature. Its values may be invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Signature {
    /// Coordinates of the point R, which circomlib calls `R8`.
    pub r: [Fr; 2],
    /// The number s, which is valid only below l.
    pub s: Fr,
}

impl SigningKey {
    /// Creates the key of a secret, random seed.
    #[must_use]
    pub fn from_seed(seed: &[u8; 32]) -> Self {
        Self { seed: *seed }
    }

    fn secret(&self) -> Scalar {
        derive_scalar(&self.seed, "eddsa key", &[])
    }

    /// Returns the coordinates of the public key.
    #[must_use]
    pub fn public_key(&self) -> [Fr; 2] {
        coordinates(G * self.secret())
    }

    /// Signs a number. The same key and message always give the same signature.
    #[must_use]
    pub fn sign(&self, message: Fr) -> Signature {
        let nonce = derive_scalar(&self.seed, "eddsa nonce", &[message]);
        let r = coordinates(G * nonce);
        let challenge = challenge(r, self.public_key(), message);
        let s = from_scalar(nonce + Scalar::from(8) * challenge * self.secret());
        Signature { r, s }
    }
}

fn challenge([rx, ry]: [Fr; 2], [ax, ay]: [Fr; 2], message: Fr) -> Scalar {
    to_scalar(hash(&[rx, ry, ax, ay, message]))
}

/// Returns whether `signature` is a valid signature of `message` for the public key `key`.
#[must_use]
pub fn verify(key: [Fr; 2], message: Fr, signature: &Signature) -> bool {
    let [a, r] = [key, signature.r].map(|[x, y]| Point::new_unchecked(x, y));
    let Some(s) = Scalar::from_bigint(signature.s.into_bigint()) else {
        return false;
    };
    if !a.is_on_curve() || !r.is_on_curve() {
        return false;
    }

    let a8 = a.mul_by_cofactor();
    !a8.is_zero() && (G * s - a8 * challenge(signature.r, key, message)).into_affine() == r
}

/// A signature in a circuit. Its values are allocated, but not constrained yet.
#[derive(Debug, Clone)]
pub struct SignatureVariables {
    r: PointVariable,
    s: FpVar<Fr>,
}

impl SignatureVariables {
    /// Allocates a signature as a private input.
    ///
    /// # Errors
    ///
    /// If `value` fails. It is not called in setup mode.
    pub fn private_input(
        cs: &ConstraintSystemRef<Fr>,
        name: &str,
        value: impl FnOnce() -> Result<Signature, SynthesisError>,
    ) -> Result<Self, SynthesisError> {
        let numbers = private_inputs(cs, name, 3, || {
            value().map(|Signature { r, s }| [r[0], r[1], s])
        })?;
        let [x, y, s] = std::array::from_fn(|index| numbers[index].clone());
        Ok(Self {
            r: PointVariable { x, y },
            s,
        })
    }

    /// Adds constraints that hold only if [`verify`] accepts the signature.
    ///
    /// # Errors
    ///
    /// If arkworks' constraint system returns an error.
    pub fn enforce_valid(
        &self,
        key: &PointVariable,
        message: &FpVar<Fr>,
    ) -> Result<(), SynthesisError> {
        key.enforce_on_curve()?;
        self.r.enforce_on_curve()?;
        let key8 = key.times_cofactor()?;
        enforce_nonzero(&key8.x)?;

        let hashed = [&self.r.x, &self.r.y, &key.x, &key.y, message].map(FpVar::clone);
        let challenge = strict_bits(&hash_variables(&hashed)?)?;
        let product = Multiples::new(&key8, NUMBER_BITS)?.multiply(&challenge)?;
        let s = bits_up_to(&self.s, from_scalar(-Scalar::ONE))?;
        debug_assert_eq!(s.len(), SCALAR_BITS);
        multiply_base(&s)?.enforce_equal(&self.r.add(&product)?)
    }
}
