//! The statement that a trustee proves, and its circuit.
//!
//! ```text
//! payload  context, Y, A_0, A_1, D_0, D_1
//! private  x
//!
//! Y = x G,   D_0 = x A_0,   D_1 = x A_1
//! ```
//!
//! A trustee proves it twice. When it joins, x is the first coefficient of its polynomial, and both
//! A are G: this shows that the trustee knows x. After the vote, x is its share of the key, and the
//! A are the first points of the totals. The context names vote, trustee and step, so a proof
//! cannot be copied.

use ark_bn254::Fr;
use ark_ff::{PrimeField, UniformRand};
use ark_std::rand::{CryptoRng, RngCore};
use gadgets::babyjubjub::{
    G, Multiples, Point, PointVariable, SCALAR_BITS, Scalar, coordinates, from_scalar,
    multiply_base, subgroup_point, to_scalar,
};
use gadgets::prelude::*;
use gadgets::range::bits;
use proof::circuit::{R1csCircuit, unpack};
use proof::payload::{self, Payload};
use proof::statement::{InputError, PublicInput, Statement};
use serde::{Deserialize, Serialize};
use zeroize::ZeroizeOnDrop;

/// The statement: two points were multiplied by the secret of a public key.
#[derive(Debug, Clone, Copy)]
pub struct Decryption;

/// The purpose of a proof. The numbers are those of `Step` in `Vote.sol`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// The trustee publishes its polynomial.
    Join = 2,
    /// The trustee publishes its share of the decryption.
    Share = 4,
}

impl Step {
    /// Returns the context of this step of the trustee `number` in the vote `scope`.
    #[must_use]
    pub fn context(self, scope: Fr, number: u8) -> Fr {
        // The scope is a hash, so the scopes of two votes never differ by such a small number.
        scope + Fr::from(u16::from_be_bytes([number, self as u8]))
    }
}

/// Returns the payload of a proof.
#[must_use]
pub fn words(context: Fr, key: Point, bases: [Point; 2], products: [Point; 2]) -> Vec<Fr> {
    let points = [key].into_iter().chain(bases).chain(products);
    [context]
        .into_iter()
        .chain(points.flat_map(coordinates))
        .collect()
}

/// The private inputs of [`Decryption`]. Wiped when dropped.
#[derive(Clone, Serialize, Deserialize, ZeroizeOnDrop)]
#[serde(deny_unknown_fields)]
pub struct Private {
    /// The result of [`Step::context`]. It is public.
    #[serde(with = "proof::field_text")]
    pub context: Fr,
    /// The coordinates of both points A. They are public.
    #[serde(with = "proof::field_text")]
    pub bases: [[Fr; 2]; 2],
    /// The secret x.
    #[serde(with = "proof::field_text")]
    pub secret: Fr,
}

proof::secret_debug!(Private);

impl Private {
    /// Creates the inputs of the proof that `bases` were multiplied by `secret`.
    #[must_use]
    pub fn new(context: Fr, bases: [Point; 2], secret: Scalar) -> Self {
        Self {
            context,
            bases: bases.map(coordinates),
            secret: from_scalar(secret),
        }
    }

    /// Returns the payload.
    ///
    /// # Panics
    ///
    /// If a base is not on the curve.
    #[must_use]
    pub fn words(&self) -> Vec<Fr> {
        let bases = self.bases.map(|[x, y]| Point::new_unchecked(x, y));
        let times = |point: Point| Point::from(point * to_scalar(self.secret));
        words(self.context, times(G), bases, bases.map(times))
    }
}

impl Statement for Decryption {
    const NAME: &'static str = "vote-trustee";
    const PUBLIC_INPUTS: &'static [PublicInput] = payload::PUBLIC_INPUTS;

    type Public = Payload;
    type Private = Private;

    fn public_inputs(public: &Payload) -> Vec<Fr> {
        public.to_vec()
    }

    fn check(public: &Payload, private: &Private) -> Result<(), InputError> {
        if private.secret.into_bigint() >= Scalar::MODULUS {
            return Err(InputError::new(
                "private.secret",
                "is not below the order of G",
            ));
        }
        if private
            .bases
            .iter()
            .any(|base| subgroup_point(*base).is_none())
        {
            return Err(InputError::new("private.bases", "are not multiples of G"));
        }
        public.check(&private.words())
    }

    fn example<R: RngCore + CryptoRng>(random: &mut R) -> (Payload, Private) {
        let bases = [(); 2].map(|()| Point::from(G * Scalar::rand(random)));
        let private = Private::new(Fr::rand(random), bases, Scalar::rand(random));
        (Payload::of(&private.words()), private)
    }
}

impl R1csCircuit for Decryption {
    fn synthesize(
        cs: &ConstraintSystemRef<Fr>,
        public: &[FpVar<Fr>],
        private: &Private,
    ) -> Result<(), SynthesisError> {
        let context = private_input(cs, "context", || Ok(private.context))?;
        let first = PointVariable::private_input(cs, "bases", || Ok(private.bases[0]))?;
        let second = PointVariable::private_input(cs, "bases", || Ok(private.bases[1]))?;
        let secret = private_input(cs, "secret", || Ok(private.secret))?;
        let secret = bits(&secret, SCALAR_BITS)?;

        // Equality of discrete logarithms, the relation of a Chaum-Pedersen proof: all three
        // products use the same bits of x. Otherwise a trustee could publish a false decryption
        // share and shift the tally. In key generation, proving knowledge of x prevents a rogue-key
        // attack, in which the last trustee chooses a point that cancels those of the others.
        let mut points = vec![multiply_base(&secret)?, first.clone(), second.clone()];
        for base in [first, second] {
            points.push(Multiples::new(&base, SCALAR_BITS)?.multiply(&secret)?);
        }

        // Binds the points to the contract's values. The context prevents replay by another
        // trustee, in another step or in another vote.
        let mut words = vec![context];
        words.extend(points.into_iter().flat_map(PointVariable::coordinates));
        gadgets::payload::enforce(unpack(public), &words)
    }
}
