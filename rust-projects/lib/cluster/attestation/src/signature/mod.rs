//! EdDSA on the curve Baby Jubjub with the hash Poseidon, as in circomlib. A circuit checks such a
//! signature with about 4,000 constraints.
//!
//! ```text
//! public key A = a G      signature (R, s) of M:  s G = R + 8 h A,  h = Poseidon(R.x, R.y, A.x, A.y, M)
//! ```
//!
//! The crate `gadgets` has the same scheme on arkworks, whose time depends on the secrets. A node
//! signs for remote clients, who can measure this time. So this module uses the constant-time
//! arithmetic of `crypto-bigint`. The tests of `light-client` compare the two.

mod curve;
mod poseidon;

use std::fmt;

use crypto_bigint::U256;
use crypto_bigint::zeroize::Zeroizing;
use serde::{Deserialize, Serialize};
use sha3::{Digest, Sha3_512};

use crate::{Address, Hash, digest, keccak};
use curve::{Element, G, Point, Scalar};

/// The secret key of a node. Its memory is wiped when it is dropped.
pub struct SigningKey {
    seed: Zeroizing<Hash>,
    public: [Element; 2],
}

impl SigningKey {
    /// Derives a key from a secret with at least 128 random bits.
    #[must_use]
    pub fn derive(secret: &[u8]) -> Self {
        let seed = Zeroizing::new(keccak(secret));
        let public = G.times(&derive_scalar(&seed, b"key").retrieve()).affine();
        Self { seed, public }
    }

    /// Returns the address of the public key.
    #[must_use]
    pub fn address(&self) -> Address {
        address(self.public)
    }

    /// Signs a message for the cluster with the id `cluster`. The signature is deterministic.
    #[must_use]
    pub fn sign(&self, cluster: u128, message: &Hash) -> Signature {
        let digest = digest(cluster, message);
        // The nonce depends on the digest, because one nonce for two digests would reveal the key.
        let nonce = derive_scalar(&self.seed, &digest);
        let r = G.times(&nonce.retrieve()).affine();
        let h = Scalar::new(&challenge(r, self.public, &digest));
        let cofactor = Scalar::new(&U256::from_u8(8));
        let s = nonce + cofactor * h * derive_scalar(&self.seed, b"key");

        let coordinates = self.public.iter().chain(&r).map(Element::retrieve);
        let mut bytes = [0; 160];
        for (word, number) in bytes.chunks_mut(32).zip(coordinates.chain([s.retrieve()])) {
            word.copy_from_slice(&number.to_be_bytes());
        }
        Signature(bytes)
    }
}

impl fmt::Debug for SigningKey {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("SigningKey(..)")
    }
}

/// A signature with its public key: A.x, A.y, R.x, R.y and s, each as 32 big-endian bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Signature(#[serde(with = "serde_bytes")] pub [u8; 160]);

impl Signature {
    /// Returns A.x, A.y, R.x, R.y and s.
    #[must_use]
    pub fn words(&self) -> [[u8; 32]; 5] {
        std::array::from_fn(|index| self.0.as_chunks().0[index])
    }

    /// Returns the address of the signer if this is a valid signature of `message`. Refuses all
    /// signatures that the circuit refuses, because one of them would make a handover unprovable.
    #[must_use]
    pub fn signer(&self, cluster: u128, message: &Hash) -> Option<Address> {
        let [coordinates @ .., s] = self.words().map(|word| U256::from_be_slice(&word));
        let is_unreduced = |coordinate: &U256| *coordinate >= *Element::MODULUS;
        if s >= *Scalar::MODULUS || coordinates.iter().any(is_unreduced) {
            return None;
        }

        let [ax, ay, rx, ry] = coordinates.each_ref().map(Element::new);
        let key = [ax, ay];
        let r = [rx, ry];
        let key8 = Point::on_curve(key)?.times_cofactor();
        let h = challenge(r, key, &digest(cluster, message));
        let expected = Point::on_curve(r)?.plus(&key8.times(&h));

        // Anyone can sign for a key of small order.
        if key8.is_identity() {
            return None;
        }
        let is_valid = G.times(&s).affine() == expected.affine();
        is_valid.then(|| address(key))
    }
}

/// Returns the chain of Poseidon hashes over `members`. As in the circuit, 0 is not a member.
pub(crate) fn hash_members<'a>(members: impl Iterator<Item = &'a Address>) -> Hash {
    let members = members
        .map(element)
        .filter(|member| *member != Element::ZERO);
    let hash = members.fold(Element::ZERO, |hash, member| {
        poseidon::hash2([hash, member])
    });
    hash.retrieve().to_be_bytes().into()
}

/// Derives the secret key, or the nonce for a digest. Reduces 512 bits, because a biased nonce
/// would reveal the key.
fn derive_scalar(seed: &Hash, purpose: &[u8]) -> Scalar {
    let hash = Sha3_512::new_with_prefix(seed)
        .chain_update(purpose)
        .finalize();
    let high = Scalar::new(&U256::from_be_slice(&hash[..32]));
    let low = Scalar::new(&U256::from_be_slice(&hash[32..]));

    let two_to_256 = Scalar::new(&U256::MAX) + Scalar::ONE;
    high * two_to_256 + low
}

fn challenge([rx, ry]: [Element; 2], [ax, ay]: [Element; 2], digest: &Hash) -> U256 {
    poseidon::hash5([rx, ry, ax, ay, element(digest)]).retrieve()
}

fn address(key: [Element; 2]) -> Address {
    poseidon::hash2(key).retrieve().to_be_bytes().into()
}

fn element(word: &Hash) -> Element {
    Element::new(&U256::from_be_slice(word))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn signature_of(numbers: [U256; 5]) -> Signature {
        Signature(
            numbers
                .map(|it| it.to_be_bytes().to_vec())
                .concat()
                .try_into()
                .unwrap(),
        )
    }

    #[test]
    fn signature_is_valid_for_one_cluster_and_one_message() {
        for seed in 0..8 {
            let key = SigningKey::derive(&[seed]);
            let signature = key.sign(7, &[seed; 32]);
            assert_eq!(signature.signer(7, &[seed; 32]), Some(key.address()));
            assert_eq!(signature.signer(8, &[seed; 32]), None);
            assert_eq!(signature.signer(7, &[9; 32]), None);
            // Two signatures with the same R would reveal the key.
            for other in [key.sign(8, &[seed; 32]), key.sign(7, &[9; 32])] {
                assert_ne!(other.words()[2], signature.words()[2]);
            }
        }
    }

    #[test]
    fn changed_or_unreduced_number_is_refused() {
        let valid = SigningKey::derive(b"secret").sign(7, &[1; 32]);
        for index in 0..5 {
            for change in [U256::ONE, *Element::MODULUS, *Scalar::MODULUS] {
                let mut numbers = valid.words().map(|word| U256::from_be_slice(&word));
                numbers[index] = numbers[index].wrapping_add(&change);
                assert_eq!(signature_of(numbers).signer(7, &[1; 32]), None);
            }
        }
    }

    #[test]
    fn key_of_small_order_or_off_the_curve_signs_nothing() {
        let [gx, gy] = G.affine();
        for y in [Element::ZERO, Element::ONE, -Element::ONE] {
            let numbers = [Element::ZERO, y, gx, gy, Element::ONE].map(|it| it.retrieve());
            assert_eq!(signature_of(numbers).signer(7, &[1; 32]), None);
        }
    }
}
