//! The user's side: derives the secrets behind a commitment from a password and a key file.
//!
//! Guarantees: a guess costs at least [`Cost::MINIMUM`]. Wrong secrets never reach a proof.
//!
//! Limits: a weak password stays weak. Without a key file, an attacker who reads the registry or
//! records a login can guess passwords.

use argon2::{Algorithm, Argon2, Params, Version};
use ark_bn254::Fr;
use ark_ff::{AdditiveGroup, PrimeField};
use ark_std::rand::{CryptoRng, RngCore};
use gadgets::encoding::{ChecksumTextError, decode_checksummed, encode_checksummed};
use zeroize::Zeroizing;

use crate::statement::{Challenge, Private, Public, identity, user_word};

/// Length of the Argon2id output in bytes. The output is 128 bits longer than r, so its remainder
/// modulo r is almost uniform.
const HASH_BYTES: usize = 48;
/// Shortest salt in bytes.
pub const MIN_SALT_BYTES: usize = 16;
const KEY_BYTES: usize = 32;
const PREFIX: &str = "keyproof-login-key-1-";

/// The cost of one guess of a password: parameters of Argon2id ([RFC 9106]).
///
/// [RFC 9106]: https://www.rfc-editor.org/rfc/rfc9106
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Cost {
    /// Memory in KiB.
    pub memory_kib: u32,
    /// Number of passes over the memory.
    pub passes: u32,
    /// Number of lanes, which Argon2id can compute in parallel.
    pub lanes: u32,
}

impl Cost {
    /// RFC 9106's second recommendation: 64 MiB, three passes.
    pub const DEFAULT: Self = Self {
        memory_kib: 64 << 10,
        passes: 3,
        lanes: 4,
    };

    /// The lowest cost that the client accepts: 19 MiB, two passes, as OWASP recommends.
    pub const MINIMUM: Self = Self {
        memory_kib: 19 << 10,
        passes: 2,
        lanes: 1,
    };

    /// The highest cost that the client accepts: 1 GiB of memory, 16 passes and 16 lanes.
    pub const MAXIMUM: Self = Self {
        memory_kib: 1 << 20,
        passes: 16,
        lanes: 16,
    };
}

/// An error from the client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ClientError {
    /// The password is empty.
    #[error("the password is empty")]
    EmptyPassword,
    /// The salt is shorter than [`MIN_SALT_BYTES`]. Contains the length of the salt in bytes.
    #[error("the salt has {0} bytes, at least {MIN_SALT_BYTES} are needed")]
    ShortSalt(usize),
    /// The cost is below the minimum, so that guesses would be cheap.
    #[error(
        "the registration asks for {found} {parameter}; at least {least} are needed to make guesses of the password expensive"
    )]
    CheapGuess {
        /// Name of the parameter that is too low.
        parameter: &'static str,
        /// The value that the registration asks for.
        found: u32,
        /// The minimum value.
        least: u32,
    },
    /// The cost is above the maximum.
    #[error(
        "the registration asks for {found} {parameter}, but this client accepts at most {most}"
    )]
    Unaffordable {
        /// Name of the parameter that is too high.
        parameter: &'static str,
        /// The value that the registration asks for.
        found: u32,
        /// The maximum value.
        most: u32,
    },
    /// The secrets are not those that the user has registered.
    #[error("the password or the key file is wrong")]
    WrongSecrets,
    /// Argon2 refuses the combination of parameters, or there is not enough memory.
    #[error("Argon2id cannot be computed: {0}")]
    Argon2(argon2::Error),
}

/// A key of 32 random bytes, which the commitment contains besides the password. Wiped when
/// dropped, never printed. As text it is `keyproof-login-key-1-<32 bytes><checksum, 4>`.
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

    /// Returns the key as a number modulo r. Two keys with the same number are equivalent.
    fn number(&self) -> Fr {
        Fr::from_be_bytes_mod_order(&*self.0)
    }
}

impl std::str::FromStr for KeyFile {
    type Err = ChecksumTextError;

    fn from_str(text: &str) -> Result<Self, ChecksumTextError> {
        decode_checksummed(PREFIX, text).map(Self)
    }
}

/// A user's commitment with its salt and cost. Never printed: it allows guessing the password of
/// a user without a key file.
#[derive(Clone, PartialEq, Eq)]
pub struct Registration {
    /// The salt for Argon2id: random, and different for each user.
    pub salt: Vec<u8>,
    /// The cost of one guess of the password.
    pub cost: Cost,
    /// The commitment to the user's secrets.
    pub commitment: Fr,
}

proof::secret_debug!(Registration);

/// The secrets of a user at one service. Wiped when dropped, never printed.
#[derive(Clone)]
pub struct Secrets {
    private: Private,
}

proof::secret_debug!(Secrets);

impl Secrets {
    /// Derives the secrets from a password. This needs the time and memory that `cost` sets.
    /// Without a key file, an attacker who reads the registry can guess the password.
    ///
    /// # Errors
    ///
    /// [`ClientError`].
    pub fn derive(
        service: &str,
        user: &str,
        password: &[u8],
        key: Option<&KeyFile>,
        salt: &[u8],
        cost: Cost,
    ) -> Result<Self, ClientError> {
        if password.is_empty() {
            return Err(ClientError::EmptyPassword);
        }
        if salt.len() < MIN_SALT_BYTES {
            return Err(ClientError::ShortSalt(salt.len()));
        }
        check_cost(cost)?;

        let parameters = Params::new(cost.memory_kib, cost.passes, cost.lanes, Some(HASH_BYTES))
            .map_err(ClientError::Argon2)?;
        let mut hash = Zeroizing::new([0; HASH_BYTES]);
        Argon2::new(Algorithm::Argon2id, Version::V0x13, parameters)
            .hash_password_into(password, salt, &mut *hash)
            .map_err(ClientError::Argon2)?;

        let private = Private {
            identity: identity(user_word(service, user)),
            password: Fr::from_be_bytes_mod_order(&*hash),
            key: key.map_or(Fr::ZERO, KeyFile::number),
        };
        Ok(Self { private })
    }

    /// Creates the registration of a new user, with a new salt.
    ///
    /// # Errors
    ///
    /// [`ClientError`].
    pub fn register<R: RngCore + CryptoRng>(
        service: &str,
        user: &str,
        password: &[u8],
        key: Option<&KeyFile>,
        cost: Cost,
        random: &mut R,
    ) -> Result<Registration, ClientError> {
        let mut salt = vec![0; MIN_SALT_BYTES];
        random.fill_bytes(&mut salt);
        let secrets = Self::derive(service, user, password, key, &salt, cost)?;
        Ok(Registration {
            commitment: secrets.commitment(),
            salt,
            cost,
        })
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

        let public = Public {
            commitment: registered,
            context: challenge.context(),
        };
        Ok((public, self.private.clone()))
    }
}

fn check_cost(cost: Cost) -> Result<(), ClientError> {
    let least = Cost::MINIMUM;
    let most = Cost::MAXIMUM;
    for (parameter, found, least, most) in [
        (
            "KiB of memory",
            cost.memory_kib,
            least.memory_kib,
            most.memory_kib,
        ),
        ("passes", cost.passes, least.passes, most.passes),
        ("lanes", cost.lanes, least.lanes, most.lanes),
    ] {
        if found < least {
            return Err(ClientError::CheapGuess {
                parameter,
                found,
                least,
            });
        }
        if found > most {
            return Err(ClientError::Unaffordable {
                parameter,
                found,
                most,
            });
        }
    }
    Ok(())
}
