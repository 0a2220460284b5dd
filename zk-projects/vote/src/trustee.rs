//! The trustees' joint key (Pedersen, *A Threshold Cryptosystem without a Trusted Party*, 1991,
//! section 3).
//!
//! Each trustee i chooses a secret polynomial `f_i` with t coefficients. It publishes the
//! coefficients times G, and sends `f_i(j)` to each trustee j, encrypted. The secret key of the
//! vote is the sum of all `f_i(0)`, which no trustee knows. The share of trustee j is the sum
//! of all `f_i(j)`. Any t shares determine the key.
//!
//! A trustee derives all its secrets from one seed and the scope of the vote, so it has to keep
//! only the seed.

use std::str::FromStr;

use ark_bn254::Fr;
use ark_ff::{AdditiveGroup, Field};
use ark_std::rand::{CryptoRng, Rng, RngCore};
use gadgets::babyjubjub::{
    G, Point, ProjectivePoint, Scalar, coordinates, derive_scalar, from_scalar, subgroup_point,
    to_scalar,
};
use gadgets::encoding::{ChecksumTextError, decode_checksummed, encode_checksummed, number_bytes};
use proof::payload::Payload;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use crate::decryption::{self, Step};

/// Maximum number of trustees that `Vote.sol` accepts.
pub(crate) const MAX_TRUSTEES: usize = 16;

const PREFIX: &str = "keyproof-trustee-1-";

/// The seed of a trustee. Wiped when dropped, never printed.
#[derive(Clone)]
pub struct TrusteeKey(Zeroizing<[u8; 32]>);

proof::secret_debug!(TrusteeKey);

/// The public values with which the trustees of one vote create their key.
#[derive(Debug, Clone)]
pub struct Committee {
    /// The number that stands for the vote.
    pub scope: Fr,
    /// Number of trustees that can decrypt together.
    pub threshold: u8,
    /// The [`TrusteeKey::encryption_key`] of each trustee. The first trustee has the number 1.
    pub encryption_keys: Vec<[Fr; 2]>,
}

/// The values that a trustee publishes when it joins.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Dealing {
    /// The coefficients of the trustee's polynomial times G, the constant one first.
    #[serde(with = "proof::field_text")]
    pub coefficients: Vec<[Fr; 2]>,
    /// For each trustee j: the value of the polynomial at j, plus a number that only both trustees
    /// know.
    #[serde(with = "proof::field_text")]
    pub encrypted_shares: Vec<Fr>,
    /// Challenge and response of a Schnorr signature of the other fields, with the trustee's
    /// encryption key. Without it, the organiser could name honest trustees, and publish its
    /// own polynomials in their place.
    #[serde(with = "proof::field_text")]
    pub signature: [Fr; 2],
}

/// The reason why a trustee cannot take part.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum TrusteeError {
    /// The key is not in the committee.
    #[error("this key does not belong to a trustee of the vote")]
    NotTrustee,
    /// The trustee with this number has published an invalid key or share.
    #[error(
        "trustee {0} has published an invalid key or share: open a new vote without this trustee"
    )]
    Dishonest(u8),
    /// A dealing is missing.
    #[error("some trustees have not joined the vote yet")]
    Incomplete,
}

impl Committee {
    /// Returns the values from which a secret is derived. They include the whole committee, because
    /// after a fork of the chain, the same scope could have other trustees.
    fn context<const N: usize>(&self, indexes: [u8; N]) -> Vec<Fr> {
        let small = [self.threshold].into_iter().chain(indexes).map(Fr::from);
        small
            .chain([self.scope])
            .chain(self.encryption_keys.concat())
            .collect()
    }
}

impl TrusteeKey {
    /// Creates a random seed.
    pub fn random<R: RngCore + CryptoRng>(random: &mut R) -> Self {
        Self(Zeroizing::new(random.r#gen()))
    }

    /// Returns the seed as text.
    #[must_use]
    pub fn to_text(&self) -> Zeroizing<String> {
        encode_checksummed(PREFIX, &*self.0)
    }

    /// Returns the public key with which the other trustees encrypt their shares for this one.
    #[must_use]
    pub fn encryption_key(&self) -> [Fr; 2] {
        coordinates(G * self.decryption_key())
    }

    fn decryption_key(&self) -> Scalar {
        derive_scalar(&self.0, "vote encryption key", &[])
    }

    /// Returns this trustee's number in a committee, from 1.
    ///
    /// # Errors
    ///
    /// [`TrusteeError::NotTrustee`].
    pub fn number(&self, committee: &Committee) -> Result<u8, TrusteeError> {
        let own = self.encryption_key();
        let mut numbered = (1..=u8::MAX).zip(&committee.encryption_keys);
        let found = numbered.find(|(_, key)| **key == own);
        found
            .map(|(number, _)| number)
            .ok_or(TrusteeError::NotTrustee)
    }

    /// Returns the values to publish, and the inputs of the proof that the trustee knows the first
    /// coefficient.
    ///
    /// # Errors
    ///
    /// [`TrusteeError::NotTrustee`], or [`TrusteeError::Dishonest`] for an invalid encryption key.
    pub fn deal(
        &self,
        committee: &Committee,
    ) -> Result<(Dealing, decryption::Private), TrusteeError> {
        let own = self.number(committee)?;
        let coefficient =
            |i: u8| derive_scalar(&self.0, "vote polynomial", &committee.context([i]));
        let polynomial = Zeroizing::new(Vec::from_iter((0..committee.threshold).map(coefficient)));

        let mut encrypted_shares = Vec::new();
        for receiver in (1..=u8::MAX).take(committee.encryption_keys.len()) {
            let horner = |sum: Scalar, term: &Scalar| sum * Scalar::from(receiver) + term;
            let share = polynomial.iter().rev().fold(Scalar::ZERO, horner);
            let pad = self.pad(committee, receiver, [own, receiver])?;
            encrypted_shares.push(from_scalar(share + pad));
        }

        let mut dealing = Dealing {
            coefficients: polynomial
                .iter()
                .map(|term| coordinates(G * term))
                .collect(),
            encrypted_shares,
            signature: [Fr::ZERO; 2],
        };

        // The dealing depends only on the seed and the committee, so this nonce never signs two
        // different messages.
        let nonce = derive_scalar(&self.0, "vote signature", &committee.context([own]));
        let challenge = dealing.challenge(committee, own, G * nonce);
        let response = nonce + challenge * self.decryption_key();
        dealing.signature = [challenge, response].map(from_scalar);

        let context = Step::Join.context(committee.scope, own);
        let private = decryption::Private::new(context, [G, G], coefficient(0));
        Ok((dealing, private))
    }

    /// Decrypts and checks the share in each trustee's dealing, and returns their sum: this
    /// trustee's share of the vote's key. A trustee must confirm only after this has succeeded.
    ///
    /// # Errors
    ///
    /// [`TrusteeError`].
    pub fn share(
        &self,
        committee: &Committee,
        dealings: &[Dealing],
    ) -> Result<Zeroizing<Scalar>, TrusteeError> {
        let own = self.number(committee)?;
        if dealings.len() != committee.encryption_keys.len() {
            return Err(TrusteeError::Incomplete);
        }

        let mut sum = Zeroizing::new(Scalar::ZERO);
        for (sender, dealing) in (1..=u8::MAX).zip(dealings) {
            let dishonest = TrusteeError::Dishonest(sender);
            let encrypted = dealing
                .encrypted_shares
                .get(usize::from(own) - 1)
                .ok_or(dishonest)?;
            let share = to_scalar(*encrypted) - self.pad(committee, sender, [sender, own])?;
            // Feldman's check: the share must lie on the polynomial that the sender has published.
            if dealing.value_at(own) != Some(G * share) {
                return Err(dishonest);
            }
            *sum += share;
        }
        Ok(sum)
    }

    /// Returns the one-time pad for a share. `route` has the numbers of its sender and its
    /// receiver, and `other` is the one that is not this trustee. Both compute the pad by a
    /// Diffie-Hellman exchange.
    fn pad(
        &self,
        committee: &Committee,
        other: u8,
        route: [u8; 2],
    ) -> Result<Scalar, TrusteeError> {
        let key = subgroup_point(committee.encryption_keys[usize::from(other) - 1]);
        let key = key.ok_or(TrusteeError::Dishonest(other))?;
        let [_, shared_y] = coordinates(key * self.decryption_key());
        let shared = number_bytes(shared_y);
        Ok(derive_scalar(
            &shared,
            "vote share",
            &committee.context(route),
        ))
    }
}

impl FromStr for TrusteeKey {
    type Err = ChecksumTextError;

    fn from_str(text: &str) -> Result<Self, ChecksumTextError> {
        decode_checksummed(PREFIX, text).map(Self)
    }
}

impl Dealing {
    /// Returns the value of the polynomial at `number`, times G. Returns `None` if a coefficient is
    /// not a multiple of G.
    #[must_use]
    pub fn value_at(&self, number: u8) -> Option<ProjectivePoint> {
        let mut terms = self.coefficients.iter().rev();
        terms.try_fold(ProjectivePoint::ZERO, |sum, term| {
            Some(sum * Scalar::from(number) + subgroup_point(*term)?)
        })
    }

    /// Returns whether the trustee `number` has signed this dealing for this committee.
    #[must_use]
    pub fn is_signed(&self, committee: &Committee, number: u8) -> bool {
        let key = committee
            .encryption_keys
            .get(usize::from(number).wrapping_sub(1));
        let Some(key) = key.and_then(|key| subgroup_point(*key)) else {
            return false;
        };

        let [challenge, response] = self.signature.map(to_scalar);
        // A valid response is nonce + challenge * secret key, so this is the nonce times G.
        let commitment = G * response - key * challenge;
        self.challenge(committee, number, commitment) == challenge
    }

    /// Returns the challenge of the signature whose nonce times G is `commitment`.
    fn challenge(&self, committee: &Committee, number: u8, commitment: ProjectivePoint) -> Scalar {
        let lengths = [committee.encryption_keys.len(), self.coefficients.len()]
            .map(|len| Fr::from(len as u64));
        let values = [
            &lengths[..],
            &coordinates(commitment),
            &committee.context([number]),
            self.coefficients.as_flattened(),
            &self.encrypted_shares,
        ];
        // With a fixed seed, this is a hash that every verifier can compute.
        derive_scalar(&[0; 32], "vote dealing", &values.concat())
    }

    /// Returns the public inputs of the proof with which the trustee `number` joined. Returns
    /// `None` if a coefficient is invalid.
    #[must_use]
    pub fn payload(&self, scope: Fr, number: u8) -> Option<Payload> {
        let context = Step::Join.context(scope, number);
        let first = self.value_at(0)?.into();
        let words = decryption::words(context, first, [G, G], [first; 2]);
        Some(Payload::of(&words))
    }
}

/// Returns `x * A`, where x is the secret key of the vote. Takes a pair from each of t different
/// trustees: its number j, and `x_j * A`, where `x_j` is its share of x.
pub fn interpolate(shares: &[(u8, Point)]) -> ProjectivePoint {
    // x is the value at 0 of the polynomial through the shares. By Lagrange, it is the sum of all
    // `x_j`, each times the product of m / (m - j) over the other numbers m. This is linear, so it
    // also works on the points `x_j * A`, without revealing x.
    let terms = shares.iter().map(|(own, point)| {
        let others = shares.iter().filter(|(other, _)| other != own);
        let others = others.map(|(other, _)| Scalar::from(*other));
        let lagrange = others.fold(Scalar::ONE, |product, other| {
            product * other / (other - Scalar::from(*own))
        });
        *point * lagrange
    });
    terms.sum()
}
