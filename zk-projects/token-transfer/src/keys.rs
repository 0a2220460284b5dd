//! The keys of an owner, and the address that receives notes.
//!
//! ```text
//! seed (32 random bytes) -> secret_key = keccak256("keyproof spend" | pool | seed) mod r      spends
//!                        -> view_key   = keccak256("keyproof view" | pool | seed)             reads
//! pool    = chain id (8 bytes), contract (20)
//! address = P1(secret_key), X25519 point of view_key, pool
//! ```
//!
//! A seed has different keys in each pool. Otherwise a sender could create the same note in two
//! pools, and recognise its nullifier.
//!
//! As text an address is `keyproof-token-2-<owner, 32 bytes><view, 32><pool, 28><checksum, 4>` in
//! hexadecimal digits ([`gadgets::encoding::encode_checksummed`]).

use std::fmt;
use std::str::FromStr;

use ark_bn254::Fr;
use ark_ff::PrimeField;
use ark_std::rand::{CryptoRng, RngCore};
use gadgets::context::keccak;
use gadgets::encoding::{
    ChecksumTextError, decode_checksummed, encode_checksummed, number_bytes, read_number,
};
use x25519_dalek::{PublicKey, StaticSecret};
use zeroize::{ZeroizeOnDrop, Zeroizing};

use crate::statement::public_key;

const PREFIX: &str = "keyproof-token-2-";
/// Length of an address: owner, view point, chain id and contract.
const ADDRESS_BYTES: usize = 32 + 32 + 8 + 20;

/// A shielding contract on a chain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Pool {
    /// Id of the chain when the contract was created: the contract's `firstChainId`. A fork can
    /// change the chain's id, but not this one.
    pub chain_id: u64,
    /// Address of the shielding contract.
    pub contract: [u8; 20],
}

impl Pool {
    fn to_bytes(self) -> Vec<u8> {
        [&self.chain_id.to_be_bytes()[..], &self.contract].concat()
    }
}

/// The keys of an owner. Wiped when dropped, never printed.
#[derive(ZeroizeOnDrop)]
pub struct Keys {
    secret_key: Fr,
    view_key: StaticSecret,
    #[zeroize(skip)]
    address: Address,
}

proof::secret_debug!(Keys);

impl Keys {
    /// Creates a random seed.
    pub fn random_seed<R: RngCore + CryptoRng>(random: &mut R) -> Zeroizing<[u8; 32]> {
        let mut seed = Zeroizing::new([0; 32]);
        random.fill_bytes(&mut *seed);
        seed
    }

    /// Derives the keys for one pool from a seed.
    #[must_use]
    pub fn from_seed(seed: &[u8; 32], pool: Pool) -> Self {
        let derive = |purpose: &[u8]| {
            let input = Zeroizing::new([purpose, &pool.to_bytes(), seed].concat());
            Zeroizing::new(keccak(&input))
        };
        let secret_key = Fr::from_be_bytes_mod_order(&*derive(b"keyproof spend"));
        let view_key = StaticSecret::from(*derive(b"keyproof view"));

        let address = Address {
            owner: public_key(secret_key),
            view: PublicKey::from(&view_key).to_bytes(),
            pool,
        };
        Self {
            secret_key,
            view_key,
            address,
        }
    }

    /// Returns the address that receives notes for these keys.
    #[must_use]
    pub fn address(&self) -> Address {
        self.address
    }

    pub(crate) fn secret_key(&self) -> Fr {
        self.secret_key
    }

    pub(crate) fn view_key(&self) -> &StaticSecret {
        &self.view_key
    }
}

/// The address at which an owner receives notes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Address {
    /// The owner's public key, which the notes contain.
    pub owner: Fr,
    /// The X25519 point that notes are encrypted to.
    pub view: [u8; 32],
    /// The only pool in which the owner looks for notes to this address.
    pub pool: Pool,
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let content = [
            &number_bytes(self.owner)[..],
            &self.view,
            &self.pool.to_bytes(),
        ];
        f.write_str(&encode_checksummed(PREFIX, &content.concat()))
    }
}

impl FromStr for Address {
    type Err = ChecksumTextError;

    fn from_str(text: &str) -> Result<Self, ChecksumTextError> {
        let content = decode_checksummed::<ADDRESS_BYTES>(PREFIX, text)?;
        let read = || {
            let (owner, rest) = content.split_first_chunk::<32>()?;
            let (view, rest) = rest.split_first_chunk()?;
            let (chain_id, contract) = rest.split_first_chunk()?;
            Some(Self {
                owner: read_number(owner)?,
                view: *view,
                pool: Pool {
                    chain_id: u64::from_be_bytes(*chain_id),
                    contract: contract.try_into().ok()?,
                },
            })
        };
        read().ok_or(ChecksumTextError::Malformed)
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) const POOL: Pool = Pool {
        chain_id: 1,
        contract: [1; 20],
    };

    #[test]
    fn malformed_addresses_are_refused() {
        let address = Keys::from_seed(&[7; 32], POOL).address();
        assert_eq!(address.to_string().parse(), Ok(address));
        let foreign = "keyproof-mixer-1-00".parse::<Address>();
        assert_eq!(foreign, Err(ChecksumTextError::Prefix(PREFIX)));
        // The content has a public key that is not below r.
        let large = encode_checksummed(PREFIX, &[0xff; ADDRESS_BYTES]);
        assert_eq!(large.parse::<Address>(), Err(ChecksumTextError::Malformed));
    }

    #[test]
    fn keys_are_not_printed() {
        assert_eq!(format!("{:?}", Keys::from_seed(&[7; 32], POOL)), "Keys(..)");
    }
}
