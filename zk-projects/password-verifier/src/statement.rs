//! The statement that a login proves.
//!
//! ```text
//! public   commitment, context
//! private  identity, password, key
//!
//! commitment = P3(identity, password, key)
//! context    is squared by one constraint, so that a proof is valid for one context only
//! ```
//!
//! `P3` is the Poseidon hash of three numbers.
//!
//! `identity` is the hash of the service's and the user's names, each after its length; `password`
//! is Argon2id of the password, 48 bytes modulo r; `key` is the number in a key file of 32 random
//! bytes, or 0 without a key file.
//!
//! | input | chosen by | attack | prevented by |
//! |---|---|---|---|
//! | commitment | the registry, from the user's record | logging in as another user | looked up by the verifier, never taken from the caller |
//! | context | the verifier, from the challenge | a copied proof, sent again or by another sender, for another action or service | the verifier hashes chain, contract, user, nonce, expiry, purpose, action and session itself; the nonce increases with each login |
//! | identity | the user's registration | one commitment in two services, which links them or lets one of them log in at the other | `identity` is a hash of both names with their lengths |
//!
//! A proof cannot be replayed: each login changes the nonce in the next context.

use ark_bn254::Fr;
use ark_ff::{PrimeField, UniformRand};
use ark_std::rand::{CryptoRng, Rng, RngCore};
use gadgets::context::{self, Word, abi_encode_address, abi_encode_uint, keccak};
use gadgets::poseidon::hash;
use proof::statement::{InputError, PublicInput, Statement};
use serde::{Deserialize, Serialize};
use zeroize::ZeroizeOnDrop;

/// The values of the enum `Purpose` in `Registry.sol`.
const PURPOSE_LOGIN: u128 = 0;
const PURPOSE_CHANGE: u128 = 1;

/// The statement: the prover knows the secrets behind a user's commitment.
#[derive(Debug, Clone, Copy)]
pub struct Login;

/// The public inputs of [`Login`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Public {
    /// The user's commitment, from the registry.
    #[serde(with = "proof::field_text")]
    pub commitment: Fr,
    /// Hash of the challenge: [`Challenge::context`].
    #[serde(with = "proof::field_text")]
    pub context: Fr,
}

/// The private inputs of [`Login`]. Wiped when dropped.
#[derive(Clone, Serialize, Deserialize, ZeroizeOnDrop)]
#[serde(deny_unknown_fields)]
pub struct Private {
    /// Hash of the service's and the user's names: [`user_word`] modulo r.
    #[serde(with = "proof::field_text")]
    pub identity: Fr,
    /// Argon2id hash of the password, as a number modulo r.
    #[serde(with = "proof::field_text")]
    pub password: Fr,
    /// The key file as a number modulo r, or 0 without a key file.
    #[serde(with = "proof::field_text")]
    pub key: Fr,
}

proof::secret_debug!(Private);

impl Private {
    /// Returns the commitment `Poseidon(identity, password, key)`.
    #[must_use]
    pub fn commitment(&self) -> Fr {
        hash(&[self.identity, self.password, self.key])
    }
}

/// Returns the user's id in contracts: keccak256 of the service name and the user name. Each name
/// is prefixed with its length (8 bytes, big-endian), so that different pairs of names have
/// different encodings.
#[must_use]
pub fn user_word(service: &str, user: &str) -> Word {
    let mut bytes = Vec::new();
    for name in [service, user] {
        bytes.extend((name.len() as u64).to_be_bytes());
        bytes.extend(name.as_bytes());
    }
    keccak(&bytes)
}

/// The effect that a proof allows. The context contains the variant as a word of its own, so a
/// service that chooses the content of a `Login` cannot turn it into a `Change`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// A login for an action: keccak256 of a description, or a value that a contract computes from
    /// its call.
    Login(Word),
    /// A change of the password to this new commitment.
    Change(Fr),
}

/// The values that a login's proof is bound to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Challenge {
    /// Id of the contract's chain.
    pub chain_id: u64,
    /// The registry's address.
    pub contract: [u8; 20],
    /// Hash of the service's and the user's names: [`user_word`].
    pub user: Word,
    /// Number of the user's earlier logins and changes of the password.
    pub nonce: u64,
    /// Time at which the challenge expires, in seconds since 1970.
    pub expiry_s: u64,
    /// The effect that the proof allows.
    pub action: Action,
    /// The session that is logged in: the address of the transaction's sender.
    pub session: Word,
}

impl Challenge {
    /// Returns `uint256(keccak256(abi.encode(chain_id, contract, user, nonce, expiry, purpose,
    /// action, session))) % r`.
    #[must_use]
    pub fn context(&self) -> Fr {
        let (purpose, action) = match self.action {
            Action::Login(action) => (PURPOSE_LOGIN, action),
            Action::Change(commitment) => {
                (PURPOSE_CHANGE, gadgets::encoding::number_bytes(commitment))
            }
        };
        context::hash(&[
            abi_encode_uint(self.chain_id.into()),
            abi_encode_address(self.contract),
            self.user,
            abi_encode_uint(self.nonce.into()),
            abi_encode_uint(self.expiry_s.into()),
            abi_encode_uint(purpose),
            action,
            self.session,
        ])
    }
}

impl Statement for Login {
    const NAME: &'static str = "password";

    const PUBLIC_INPUTS: &'static [PublicInput] = &[
        PublicInput::field_element("commitment", "the registry, from the user's record"),
        PublicInput::field_element("context", "the verifier, from the challenge"),
    ];

    type Public = Public;
    type Private = Private;

    fn public_inputs(public: &Public) -> Vec<Fr> {
        vec![public.commitment, public.context]
    }

    fn check(public: &Public, private: &Private) -> Result<(), InputError> {
        if private.commitment() == public.commitment {
            return Ok(());
        }
        let problem = "does not match the password, key file, service and user";
        Err(InputError::new("public.commitment", problem))
    }

    fn example<R: RngCore + CryptoRng>(random: &mut R) -> (Public, Private) {
        let user = user_word("example", "somebody");
        let challenge = Challenge {
            chain_id: 31_337,
            contract: random.r#gen(),
            user,
            nonce: random.gen_range(0..100),
            expiry_s: random.r#gen(),
            action: Action::Login(random.r#gen()),
            session: random.r#gen(),
        };

        let private = Private {
            identity: identity(user),
            password: Fr::rand(random),
            key: Fr::rand(random),
        };
        let public = Public {
            commitment: private.commitment(),
            context: challenge.context(),
        };
        (public, private)
    }
}

pub(crate) fn identity(user: Word) -> Fr {
    Fr::from_be_bytes_mod_order(&user)
}
