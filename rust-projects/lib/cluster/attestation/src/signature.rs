//! ECDSA on the curve secp256k1.

use k256::ecdsa::{self, RecoveryId, VerifyingKey};

use crate::{Address, Hash, hash_words, keccak, number};

/// The secret key of a node. Its memory is wiped when it is dropped.
#[derive(Debug)]
pub struct SigningKey(ecdsa::SigningKey);

impl SigningKey {
    /// Derives a key from a secret with at least 128 random bits.
    ///
    /// # Panics
    /// With a probability of 2^-128: if the hash of the secret is not a valid key.
    #[must_use]
    pub fn derive(secret: &[u8]) -> Self {
        let key = ecdsa::SigningKey::from_slice(&keccak(secret));
        Self(key.expect("almost every hash is a valid key"))
    }

    /// Returns the address of the public key.
    #[must_use]
    pub fn address(&self) -> Address {
        address(self.0.verifying_key())
    }

    /// Signs a message for the cluster with the id `cluster`. The signature is deterministic (RFC
    /// 6979).
    ///
    /// # Panics
    /// With a probability of 2^-256: if a half of the signature is 0.
    #[must_use]
    pub fn sign(&self, cluster: u128, message: &Hash) -> Signature {
        let signed = self.0.sign_prehash_recoverable(&digest(cluster, message));
        let (signature, recovery) = signed.expect("almost every hash can be signed");
        let mut bytes: [u8; 64] = signature.to_bytes().into();
        bytes[32] |= u8::from(recovery.is_y_odd()) << 7;
        Signature(bytes)
    }
}

/// A signature in the format of EIP-2098: r, and then s with the parity of the point's y in its
/// highest bit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Signature(pub [u8; 64]);

impl Signature {
    /// Returns the address of the key for which this is a signature of `message`, if there is such
    /// a key.
    #[must_use]
    pub fn signer(&self, cluster: u128, message: &Hash) -> Option<Address> {
        let mut bytes = self.0;
        let recovery = RecoveryId::new(bytes[32] >> 7 == 1, false);
        bytes[32] &= 0x7f;
        let signature = ecdsa::Signature::from_slice(&bytes).ok()?;
        let key =
            VerifyingKey::recover_from_prehash(&digest(cluster, message), &signature, recovery);
        Some(address(&key.ok()?))
    }
}

fn digest(cluster: u128, message: &Hash) -> Hash {
    hash_words([number(&cluster.to_be_bytes()), *message])
}

fn address(key: &VerifyingKey) -> Address {
    let hash = keccak(&key.to_encoded_point(false).as_bytes()[1..]);
    std::array::from_fn(|index| hash[12 + index])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signature_is_valid_for_one_cluster_and_one_message() {
        for seed in 0..8 {
            let key = SigningKey::derive(&[seed]);
            let (signature, signer) = (key.sign(7, &[seed; 32]), Some(key.address()));
            assert_eq!(signature.signer(7, &[seed; 32]), signer);
            assert_ne!(signature.signer(8, &[seed; 32]), signer);
            assert_ne!(signature.signer(7, &[9; 32]), signer);
        }
        assert_eq!(Signature([0; 64]).signer(7, &[1; 32]), None);
    }
}
