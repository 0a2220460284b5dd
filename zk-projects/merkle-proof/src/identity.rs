//! A member's secret.

use std::str::FromStr;

use ark_bn254::Fr;
use ark_ff::{PrimeField, UniformRand};
use ark_std::rand::{CryptoRng, RngCore};
use gadgets::context::{self, Word, abi_encode_address, abi_encode_uint, keccak};
use zeroize::{ZeroizeOnDrop, Zeroizing};
use zk_store::{
    ChecksumTextError, decode_checksummed, encode_checksummed, number_bytes, read_number,
};

use crate::statement::leaf_of;

const PREFIX: &str = "keyproof-member-1-";

/// A member's secret. Wiped when dropped, never printed. As text it is `keyproof-member-1-<secret, 32 bytes><checksum, 4>`.
#[derive(Clone, PartialEq, Eq, ZeroizeOnDrop)]
pub struct Identity {
    secret: Fr,
}

proof::secret_debug!(Identity);

impl Identity {
    /// Creates a random secret.
    pub fn random<R: RngCore + CryptoRng>(random: &mut R) -> Self {
        Self {
            secret: Fr::rand(random),
        }
    }

    /// Returns the leaf that makes this identity a member of a tree.
    #[must_use]
    pub fn leaf(&self) -> Fr {
        leaf_of(self.secret)
    }

    pub(crate) fn secret(&self) -> Fr {
        self.secret
    }

    /// Returns the secret as text.
    #[must_use]
    pub fn to_text(&self) -> Zeroizing<String> {
        encode_checksummed(PREFIX, &*Zeroizing::new(number_bytes(self.secret)))
    }
}

impl FromStr for Identity {
    type Err = ChecksumTextError;

    fn from_str(text: &str) -> Result<Self, ChecksumTextError> {
        let content = decode_checksummed::<32>(PREFIX, text)?;
        let secret = read_number(&*content).ok_or(ChecksumTextError::Malformed)?;
        Ok(Self { secret })
    }
}

/// Hashes a text to a field element: `keccak256(message) % r`. Use it for messages. With a single verifier, it can also compute the scope
/// from a subject.
#[must_use]
pub fn number_of(message: &[u8]) -> Fr {
    Fr::from_be_bytes_mod_order(&keccak(message))
}

/// Returns the scope: the number that represents the subject `topic` in proofs for one contract. It is
/// `uint256(keccak256(abi.encode(block.chainid, address(this), topic))) % r`.
#[must_use]
pub fn scope_of(chain_id: u64, contract: [u8; 20], topic: Word) -> Fr {
    context::hash(&[
        abi_encode_uint(chain_id.into()),
        abi_encode_address(contract),
        topic,
    ])
}
