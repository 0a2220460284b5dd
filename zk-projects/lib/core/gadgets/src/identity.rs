//! The secret of a member of a group, or of a voter.

use std::fmt;
use std::str::FromStr;

use ark_bn254::Fr;
use ark_ff::UniformRand;
use ark_std::rand::{CryptoRng, RngCore};
use zeroize::{ZeroizeOnDrop, Zeroizing};

use crate::encoding::{
    ChecksumTextError, decode_checksummed, encode_checksummed, number_bytes, read_number,
};
use crate::poseidon::hash;

const PREFIX: &str = "keyproof-member-1-";

/// A member's secret. Wiped when dropped, never printed. As text it is `keyproof-member-1-<secret,
/// 32 bytes><checksum, 4>`.
#[derive(Clone, PartialEq, Eq, ZeroizeOnDrop)]
pub struct Identity {
    secret: Fr,
}

impl Identity {
    /// Creates a random secret.
    pub fn random<R: RngCore + CryptoRng>(random: &mut R) -> Self {
        Self {
            secret: Fr::rand(random),
        }
    }

    /// Returns the identity commitment `Poseidon(secret)`, which is the member's leaf.
    #[must_use]
    pub fn leaf(&self) -> Fr {
        hash(&[self.secret])
    }

    /// Returns the secret, for the private inputs of a proof.
    #[must_use]
    pub fn secret(&self) -> Fr {
        self.secret
    }

    /// Returns the secret as text.
    #[must_use]
    pub fn to_text(&self) -> Zeroizing<String> {
        encode_checksummed(PREFIX, &*Zeroizing::new(number_bytes(self.secret)))
    }
}

impl fmt::Debug for Identity {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("Identity(..)")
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
