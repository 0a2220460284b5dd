//! The user's side: derives the secrets behind a commitment from a password and a key file.
//!
//! Guarantees: the same names, password and key file give the same secrets on every computer. The
//! salt is derived from them and the cost is fixed, so a verifier cannot weaken either.
//!
//! Limits: a weak password stays weak. Without a key file, an attacker who reads the registry or
//! records a login can guess passwords.

use argon2::{Algorithm, Argon2, Params, Version};
use ark_bn254::Fr;
use ark_ff::{AdditiveGroup, PrimeField};
use ark_std::rand::{CryptoRng, RngCore};
use gadgets::context::keccak;
use gadgets::encoding::{ChecksumTextError, decode_checksummed, encode_checksummed};
use zeroize::Zeroizing;

use crate::Password;
use crate::statement::{Challenge, Private, Public, identity, user_word};

/// Length of the Argon2id output in bytes. The output is 128 bits longer than r, so its remainder
/// modulo r is almost uniform.
const HASH_BYTES: usize = 48;
/// The cost of Argon2id, as in the second recommendation of RFC 9106.
const MEMORY_KIB: u32 = 64 << 10;
const PASSES: u32 = 3;
const LANES: u32 = 4;

const KEY_BYTES: usize = 32;
const PREFIX: &str = "keyproof-login-key-2-";

/// An error from the client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ClientError {
    /// The password is empty.
    #[error("the password is empty")]
    EmptyPassword,
    /// The text is not a key file.
    #[error(transparent)]
    InvalidKey(#[from] ChecksumTextError),
    /// The secrets are not those that the user has registered.
    #[error("the password or the key file is wrong")]
    WrongSecrets,
    /// There is not enough memory for Argon2id.
    #[error("Argon2id cannot be computed: {0}")]
    Argon2(argon2::Error),
}

/// A key of 32 random bytes, which the commitment contains besides the password. Wiped when
/// dropped, never printed. As text it is `keyproof-login-key-2-<32 bytes><checksum, 4>`.
#[derive(Clone, PartialEq, Eq)]
pub struct KeyFile(Zeroizing<[u8; KEY_BYTES]>);

proof::secret_debug!(KeyFile);

impl KeyFile {
    /// Creates a random key.
    pub fn random<R: RngCore + CryptoRng>(random: &mut R) -> Self {
        let mut bytes = Zeroizing::new([0; KEY_BYTES]);
        random.fill_bytes(&mut *bytes);
        Self(bytes)
    }

    /// Returns the key as text.
    #[must_use]
    pub fn to_text(&self) -> Zeroizing<String> {
        encode_checksummed(PREFIX, &*self.0)
    }

    /// Returns the key as a number modulo r.
    fn number(&self) -> Fr {
        Fr::from_be_bytes_mod_order(&*self.0)
    }
}

impl std::str::FromStr for KeyFile {
    type Err = ClientError;

    fn from_str(text: &str) -> Result<Self, ClientError> {
        Ok(Self(decode_checksummed(PREFIX, text)?))
    }
}

/// The secrets of a user at one service. Wiped when dropped, never printed.
#[derive(Clone)]
pub struct Secrets {
    private: Private,
}

proof::secret_debug!(Secrets);

impl Secrets {
    /// Derives the secrets from the bytes of a [`Password`]. The salt is `keccak256(user_word ||
    /// key)`. Without a key file, an attacker who reads the registry can guess the password.
    ///
    /// # Errors
    ///
    /// [`ClientError`].
    pub fn derive(
        service: &str,
        user: &str,
        password: &[u8],
        key: Option<&KeyFile>,
    ) -> Result<Self, ClientError> {
        if password.is_empty() {
            return Err(ClientError::EmptyPassword);
        }

        let user = user_word(service, user);
        let key_bytes = key.map_or(&[][..], |key| &key.0[..]);
        let salt = keccak(&Zeroizing::new([&user[..], key_bytes].concat()));

        let parameters = Params::new(MEMORY_KIB, PASSES, LANES, Some(HASH_BYTES))
            .map_err(ClientError::Argon2)?;
        let mut hash = Zeroizing::new([0; HASH_BYTES]);
        Argon2::new(Algorithm::Argon2id, Version::V0x13, parameters)
            .hash_password_into(password, &salt, &mut *hash)
            .map_err(ClientError::Argon2)?;

        let private = Private {
            identity: identity(user),
            password: Fr::from_be_bytes_mod_order(&*hash),
            key: key.map_or(Fr::ZERO, KeyFile::number),
        };
        Ok(Self { private })
    }

    /// Derives the secrets that have the `registered` commitment, from whichever form of the
    /// password the user has registered.
    ///
    /// # Errors
    ///
    /// [`ClientError::WrongSecrets`] if there is no such form.
    pub fn open(
        registered: Fr,
        service: &str,
        user: &str,
        password: &Password,
        key: Option<&KeyFile>,
    ) -> Result<Self, ClientError> {
        for form in password.forms() {
            let secrets = Self::derive(service, user, form.as_bytes(), key)?;
            if secrets.commitment() == registered {
                return Ok(secrets);
            }
        }
        Err(ClientError::WrongSecrets)
    }

    /// Returns the commitment to these secrets.
    #[must_use]
    pub fn commitment(&self) -> Fr {
        self.private.commitment()
    }

    /// Returns the inputs of the proof with which the user answers a login challenge.
    ///
    /// `registered` is the user's commitment in the contract. **Build the challenge yourself**: a
    /// challenge from another party could name an attacker's session or action.
    ///
    /// # Errors
    ///
    /// [`ClientError::WrongSecrets`] if the secrets have another commitment: a proof without the
    /// key file would let an observer guess the password.
    pub fn login(
        &self,
        registered: Fr,
        challenge: &Challenge,
    ) -> Result<(Public, Private), ClientError> {
        if self.commitment() != registered {
            return Err(ClientError::WrongSecrets);
        }
        Ok(self.prepare(challenge.context()))
    }

    /// Returns the inputs of a proof for a verifier that defines its own context. Unlike
    /// [`Self::login`], it cannot detect a wrong password or a forgotten key file.
    #[must_use]
    pub fn prepare(&self, context: Fr) -> (Public, Private) {
        let public = Public {
            commitment: self.commitment(),
            context,
        };
        (public, self.private.clone())
    }
}
