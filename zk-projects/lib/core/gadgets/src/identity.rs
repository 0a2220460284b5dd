//! The secret of a member of a group, or of a voter.

use std::fmt;
use std::str::FromStr;

use ark_bn254::Fr;
use ark_ff::{BigInteger, PrimeField, UniformRand};
use ark_std::rand::{CryptoRng, RngCore};
use sha3::{Digest, Sha3_512};
use zeroize::{ZeroizeOnDrop, Zeroizing};

use crate::encoding::{
    ChecksumTextError, decode_checksummed, encode_checksummed, number_bytes, read_number,
};
use crate::poseidon::hash;

const PREFIX: &str = "keyproof-member-1-";
/// The domain tag of [`Identity::derive`].
const DERIVATION_TAG: &str = "keyproof member identity 1";

const MIN_SEED_BYTES: usize = 32;
/// Size of an ECDSA signature without its recovery id, which some wallets write as 0 or 1, and
/// others as 27 or 28.
const SIGNATURE_BYTES: usize = 64;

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

    /// Derives a secret from a seed. Each `label` gives an unrelated secret:
    ///
    /// ```text
    /// SHA3-512(tag || length of the label, 8 bytes || label || seed) mod r, all big-endian
    /// ```
    #[must_use]
    pub fn derive(seed: &Seed, label: &str) -> Self {
        let hasher = Sha3_512::new_with_prefix(DERIVATION_TAG)
            .chain_update((label.len() as u64).to_be_bytes())
            .chain_update(label)
            .chain_update(&*seed.0);
        let hash = Zeroizing::new(<[u8; 64]>::from(hasher.finalize()));

        Self {
            secret: Fr::from_be_bytes_mod_order(&*hash),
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

/// Secret bytes for [`Identity::derive`]: random ones, or a wallet's signature of a fixed message.
/// As text it is 32 to 65 bytes in hexadecimal, of which the first 64 count.
pub struct Seed(Zeroizing<Vec<u8>>);

/// The error for a text that is not a [`Seed`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "expected 32 to 65 bytes in hexadecimal, such as a wallet's signature or the output of `openssl rand -hex 32`"
)]
pub struct SeedError;

impl FromStr for Seed {
    type Err = SeedError;

    fn from_str(text: &str) -> Result<Self, SeedError> {
        let text = text.trim();
        let digits = text.strip_prefix("0x").unwrap_or(text);
        let (pairs, []) = digits.as_bytes().as_chunks::<2>() else {
            return Err(SeedError);
        };
        if !(MIN_SEED_BYTES..=SIGNATURE_BYTES + 1).contains(&pairs.len()) {
            return Err(SeedError);
        }

        let value = |digit: u8| char::from(digit).to_digit(16).ok_or(SeedError);
        let mut bytes = Zeroizing::new(Vec::with_capacity(pairs.len()));
        for &[high, low] in pairs {
            bytes.push((value(high)? * 16 + value(low)?) as u8);
        }

        bytes.truncate(SIGNATURE_BYTES);
        Ok(Self(bytes))
    }
}

/// The error from [`reject_addresses`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "entry {number} of the list looks like an Ethereum address, for which no member has a secret: ask each member for the leaf of their identity (`zk-prove merkle new-identity`)"
)]
pub struct AddressAsLeaf {
    /// Position of the entry in the list, from 1.
    pub number: usize,
}

/// Checks that a new list of leaves contains no Ethereum address. A real leaf has at most 160 bits
/// with a probability of 2^-94. Numbers of up to 64 bits pass, because they are deliberate
/// placeholders.
///
/// # Errors
///
/// [`AddressAsLeaf`].
pub fn reject_addresses(leaves: &[Fr]) -> Result<(), AddressAsLeaf> {
    let is_address = |leaf: &Fr| (65..=160).contains(&leaf.into_bigint().num_bits());
    match leaves.iter().position(is_address) {
        Some(index) => Err(AddressAsLeaf { number: index + 1 }),
        None => Ok(()),
    }
}
