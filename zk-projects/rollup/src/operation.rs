//! Operations. Each one is a transfer between two accounts. Account 0 stands for the ether outside
//! of the rollup.
//!
//! | operation | from | to | authorised by |
//! |---|---|---|---|
//! | deposit | 0 | an account, which may be new | the contract's queue |
//! | transfer | an account | an account, or 0 for an exit | the sender's signature |
//! | forced exit of the whole balance | an account | 0 | the contract's queue |
//! | empty place of a batch | 0 | 0 | its amount is 0 |

use std::str::FromStr;

use alloy_primitives::{Address, U256};
use ark_bn254::Fr;
use ark_std::rand::{CryptoRng, Rng, RngCore};
use gadgets::babyjubjub::eddsa::{self, Signature, SigningKey};
use gadgets::encoding::{ChecksumTextError, decode_checksummed, encode_checksummed};
use gadgets::poseidon::hash;
use serde::{Deserialize, Serialize};
use smart_contracts::words::number;
use zeroize::Zeroizing;

/// The account that stands for the ether outside of the rollup.
pub(crate) const OUTSIDE: u16 = 0;

/// Position of the lowest bit of each field in an operation's word. The amount has the bits 0 to
/// 127.
pub(crate) const FROM_SHIFT: usize = 128;
pub(crate) const TO_SHIFT: usize = 144;
pub(crate) const QUEUED_SHIFT: usize = 160;
pub(crate) const OPENS_SHIFT: usize = 161;

/// A forced exit skips this many nonces. Otherwise the operator could execute an old transfer after
/// the user's next deposit.
pub(crate) const EXIT_NONCE_STEP: u64 = 1 << 32;

const PREFIX: &str = "keyproof-rollup-2-";

/// Amounts as decimal strings, for serde. Most programs cannot read numbers of 128 bits from JSON.
pub(crate) mod wei_text {
    use serde::{Deserialize, Deserializer, Serializer, de::Error};

    pub(crate) fn serialize<S: Serializer>(wei: &u128, out: S) -> Result<S::Ok, S::Error> {
        out.collect_str(wei)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(input: D) -> Result<u128, D::Error> {
        String::deserialize(input)?
            .parse()
            .map_err(D::Error::custom)
    }
}

/// The public data of an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Operation {
    /// The amount in wei.
    #[serde(with = "wei_text")]
    pub amount: u128,
    /// The sender's account.
    pub from: u16,
    /// The receiver's account.
    pub to: u16,
    /// True if the contract authorises the operation, so that it needs no signature.
    pub queued: bool,
    /// True if the operation creates the receiver's account.
    pub opens: bool,
}

impl Operation {
    /// The operation that fills an empty place of a batch.
    pub const EMPTY: Self = Self {
        amount: 0,
        from: OUTSIDE,
        to: OUTSIDE,
        queued: true,
        opens: false,
    };

    /// Returns the operation as the word that the contract gets.
    #[must_use]
    pub fn word(&self) -> U256 {
        U256::from(self.amount)
            | U256::from(self.from) << FROM_SHIFT
            | U256::from(self.to) << TO_SHIFT
            | U256::from(self.queued) << QUEUED_SHIFT
            | U256::from(self.opens) << OPENS_SHIFT
    }

    /// Reads the result of [`Self::word`].
    #[must_use]
    pub fn from_word(word: U256) -> Self {
        Self {
            amount: word.wrapping_to(),
            from: (word >> FROM_SHIFT).wrapping_to(),
            to: (word >> TO_SHIFT).wrapping_to(),
            queued: word.bit(QUEUED_SHIFT),
            opens: word.bit(OPENS_SHIFT),
        }
    }

    /// Returns whether this is a forced exit.
    #[must_use]
    pub fn is_forced_exit(&self) -> bool {
        self.queued && self.from != OUTSIDE
    }

    /// Returns the number by which the operation raises the sender's nonce.
    #[must_use]
    pub fn nonce_step(&self) -> u64 {
        if self.is_forced_exit() {
            EXIT_NONCE_STEP
        } else {
            u64::from(!self.queued)
        }
    }

    /// Returns the message that the sender signs, `Poseidon(word, nonce, domain)`. `domain`
    /// identifies the contract.
    #[must_use]
    pub fn message(&self, nonce: u64, domain: Fr) -> Fr {
        hash(&[number(self.word()), nonce.into(), domain])
    }
}

/// An operation with the data that the operator needs for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Order {
    /// A request from the contract's queue, with the key of a new account. The amount of a forced
    /// exit is ignored.
    Queued(Operation, [Fr; 2]),
    /// A transfer from a user.
    Signed(Transfer),
}

/// A signed transfer. It stays valid until the sender's account has used its nonce, or has had a
/// forced exit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Transfer {
    /// Amount, sender and receiver.
    pub operation: Operation,
    /// The nonce that the sender's account must have.
    pub nonce: u64,
    /// The sender's signature of [`Operation::message`].
    #[serde(with = "SignatureText")]
    pub signature: Signature,
    /// The users whom the sender means. The operator demands them; the circuit does not.
    #[serde(deserialize_with = "Option::deserialize")]
    pub parties: Option<Parties>,
}

/// The users behind the two account numbers of a transfer, at the time of signing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Parties {
    /// The hash of the owners and keys of both accounts.
    #[serde(with = "proof::field_text")]
    pub identity: Fr,
    /// The sender's signature of the transfer and `identity`. Pending transfers are public, so a
    /// stranger could otherwise submit one again with another identity.
    #[serde(with = "SignatureText")]
    pub signature: Signature,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Signature", deny_unknown_fields)]
struct SignatureText {
    #[serde(with = "proof::field_text")]
    r: [Fr; 2],
    #[serde(with = "proof::field_text")]
    s: Fr,
}

impl Transfer {
    /// Returns whether `key` has signed this transfer, and it has no flag that only the contract
    /// may set.
    #[must_use]
    pub fn is_signed_by(&self, key: [Fr; 2], domain: Fr) -> bool {
        let has_flags = self.operation.queued || self.operation.opens;
        let message = self.operation.message(self.nonce, domain);
        !has_flags && eddsa::verify(key, message, &self.signature)
    }

    /// Returns whether the transfer names its parties, and `key` has signed them.
    pub(crate) fn has_parties_signed_by(&self, key: [Fr; 2], domain: Fr) -> bool {
        self.parties.is_some_and(|parties| {
            let message = self.parties_message(parties.identity, domain);
            eddsa::verify(key, message, &parties.signature)
        })
    }

    fn parties_message(&self, identity: Fr, domain: Fr) -> Fr {
        hash(&[self.operation.message(self.nonce, domain), identity])
    }
}

/// The seed of a user, which is wiped when dropped and never printed, and the user's Ethereum
/// account. Both together identify the user: a stranger can open an account with a copy of the
/// public key.
#[derive(Clone)]
pub struct Wallet {
    seed: Zeroizing<[u8; 32]>,
    owner: Address,
}

proof::secret_debug!(Wallet);

impl Wallet {
    /// Creates a random seed for the Ethereum account `owner`.
    pub fn random<R: RngCore + CryptoRng>(owner: Address, random: &mut R) -> Self {
        let seed = Zeroizing::new(random.r#gen());
        Self { seed, owner }
    }

    /// Returns the seed and the owner as text.
    #[must_use]
    pub fn to_text(&self) -> Zeroizing<String> {
        let content = Zeroizing::new([&self.seed[..], &self.owner[..]].concat());
        encode_checksummed(PREFIX, &content)
    }

    /// Returns the public key of the user's account.
    #[must_use]
    pub fn public_key(&self) -> [Fr; 2] {
        SigningKey::from_seed(&self.seed).public_key()
    }

    /// Returns the Ethereum account that deposits, and gets all exits.
    #[must_use]
    pub fn owner(&self) -> Address {
        self.owner
    }

    /// Signs a transfer of `amount` wei between two account numbers, which is enough for the
    /// circuit. For an operator, use [`Ledger::sign`](crate::ledger::Ledger::sign).
    #[must_use]
    pub fn sign(&self, [from, to]: [u16; 2], amount: u128, nonce: u64, domain: Fr) -> Transfer {
        let operation = Operation {
            amount,
            from,
            to,
            ..Operation::default()
        };
        Transfer {
            operation,
            nonce,
            signature: SigningKey::from_seed(&self.seed).sign(operation.message(nonce, domain)),
            parties: None,
        }
    }

    pub(crate) fn sign_parties(&self, transfer: &Transfer, identity: Fr, domain: Fr) -> Parties {
        let message = transfer.parties_message(identity, domain);
        Parties {
            identity,
            signature: SigningKey::from_seed(&self.seed).sign(message),
        }
    }
}

impl FromStr for Wallet {
    type Err = ChecksumTextError;

    fn from_str(text: &str) -> Result<Self, ChecksumTextError> {
        let content = decode_checksummed::<{ 32 + 20 }>(PREFIX, text)?;
        Ok(Self {
            seed: Zeroizing::new(std::array::from_fn(|index| content[index])),
            owner: Address::from_slice(&content[32..]),
        })
    }
}
