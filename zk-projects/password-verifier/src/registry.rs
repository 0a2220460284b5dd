//! A registry without a blockchain: users, their commitments and nonces, in a storage engine.
//!
//! Guarantees: a proof logs in once, because its nonce is marked as used on disk before the login is acknowledged. A proof for another
//! user, action or session is refused, and so is an expired one.
//!
//! Limits: a name belongs to the first user who registers it. Attempts are not limited: a wrong password gives no valid proof, so that each
//! attempt costs one verification.
//!
//! ```text
//! password/user/USER        commitment (32), memory, passes, lanes (4 each), salt
//! password/nonce/USER       logins so far (8)            USER is user_word, 32 bytes
//! ```

use ark_bn254::Fr;
use gadgets::context::Word;
use proof::statement::Statement;
use proof::verify::{Proof, Verifier, VerifyError};
use storage::Engine;
use zk_store::{Batch, StoreError, number_bytes, read_number};

use crate::client::{Cost, Registration};
use crate::statement::{Challenge, Login, Public, user_word};

/// Longest time in seconds that a challenge is valid. The shorter it is, the less time an attacker has to use a stolen proof.
pub const MAX_OPEN_S: u64 = 600;

/// A registered user.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    /// The data of the registration.
    pub registration: Registration,
    /// Number of logins so far.
    pub nonce: u64,
}

/// An error from [`Registry`].
#[derive(Debug, thiserror::Error)]
pub enum LoginError {
    /// The store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The name is already registered.
    #[error("the user is registered already")]
    Taken,
    /// The user is not registered.
    #[error("the user is not registered")]
    Unknown,
    /// The challenge was used before, or another login of the user came first.
    #[error("the challenge was used before: ask for a new one")]
    Used,
    /// The challenge has expired.
    #[error("the challenge has expired: ask for a new one")]
    Expired,
    /// The challenge is valid for too long, or is for another registry or session.
    #[error("the challenge was not issued by this registry for this session: ask for a new one")]
    Foreign,
    /// The proof is not valid.
    #[error("the login was refused: {0}")]
    Refused(VerifyError),
}

/// The users of one service, in a storage engine.
#[derive(Debug)]
pub struct Registry<E> {
    engine: E,
    service: String,
}

impl<E: Engine> Registry<E> {
    /// Opens the registry of `service`, whose state is stored in `engine`.
    pub fn new(engine: E, service: &str) -> Self {
        Self {
            engine,
            service: service.to_owned(),
        }
    }

    /// Registers a user.
    ///
    /// # Errors
    ///
    /// [`LoginError::Taken`], or [`LoginError::Store`] if the store fails.
    pub fn register(&mut self, user: &str, registration: &Registration) -> Result<(), LoginError> {
        let key = user_key(&user_word(&self.service, user));
        if self.engine.contains(&key).map_err(StoreError::from)? {
            return Err(LoginError::Taken);
        }
        self.replace(user, registration)
    }

    /// Stores the registration of a user, and replaces an earlier one. Use this function if a contract decides whether the name is free.
    ///
    /// # Errors
    ///
    /// If the store fails.
    pub fn replace(&mut self, user: &str, registration: &Registration) -> Result<(), LoginError> {
        let key = user_key(&user_word(&self.service, user));
        let written = self.engine.put(&key, &to_bytes(registration));
        Ok(written.map_err(StoreError::from)?)
    }

    /// Returns the record of a user, which the client needs to derive the secrets.
    ///
    /// # Errors
    ///
    /// [`LoginError::Unknown`], or [`LoginError::Store`] if the store fails.
    pub fn record(&self, user: &str) -> Result<Record, LoginError> {
        self.record_of(&user_word(&self.service, user))
    }

    fn record_of(&self, user: &Word) -> Result<Record, LoginError> {
        let key = user_key(user);
        let value = self.engine.get(&key).map_err(StoreError::from)?;
        let value = value.ok_or(LoginError::Unknown)?;
        let registration = from_bytes(&value).ok_or_else(|| StoreError::damaged(&key))?;
        let key = nonce_key(user);
        let nonce = match self.engine.get(&key).map_err(StoreError::from)? {
            None => 0,
            Some(value) => {
                let bytes = value[..].try_into();
                u64::from_be_bytes(bytes.map_err(|_| StoreError::damaged(&key))?)
            }
        };
        Ok(Record {
            registration,
            nonce,
        })
    }

    /// Creates a challenge for a user's next login. `action` identifies what the login allows. `session` is the public key of the session
    /// that the login opens.
    ///
    /// # Errors
    ///
    /// [`LoginError::Unknown`], or [`LoginError::Store`] if the store fails.
    pub fn challenge(
        &self,
        user: &str,
        action: Word,
        session: Word,
        now_s: u64,
    ) -> Result<Challenge, LoginError> {
        Ok(Challenge {
            chain_id: 0,
            contract: [0; 20],
            user: user_word(&self.service, user),
            nonce: self.record(user)?.nonce,
            expiry_s: now_s.saturating_add(MAX_OPEN_S),
            action,
            session,
        })
    }

    /// Logs in with a proof for `challenge`. Accepts each challenge only once. `session` is the key of the session through which the proof
    /// was sent.
    ///
    /// # Errors
    ///
    /// [`LoginError`].
    pub fn login(
        &mut self,
        challenge: &Challenge,
        session: &Word,
        proof: &Proof,
        verifier: &Verifier,
        now_s: u64,
    ) -> Result<(), LoginError> {
        let is_ours = (challenge.chain_id, challenge.contract) == (0, [0; 20]);
        let is_long = challenge.expiry_s > now_s.saturating_add(MAX_OPEN_S);
        if !is_ours || is_long || challenge.session != *session {
            return Err(LoginError::Foreign);
        }
        if now_s > challenge.expiry_s {
            return Err(LoginError::Expired);
        }
        let record = self.record_of(&challenge.user)?;
        if record.nonce != challenge.nonce {
            return Err(LoginError::Used);
        }
        let public = Public {
            commitment: record.registration.commitment,
            context: challenge.context(),
        };
        let verdict = verifier.verify(&Login::public_inputs(&public), proof);
        verdict.map_err(LoginError::Refused)?;
        let mut batch = Batch::new();
        let next = (record.nonce + 1).to_be_bytes();
        batch.put(nonce_key(&challenge.user), next.to_vec());
        Ok(self.engine.write(&batch).map_err(StoreError::from)?)
    }
}

fn user_key(user: &Word) -> Vec<u8> {
    [b"password/user/", &user[..]].concat()
}

fn nonce_key(user: &Word) -> Vec<u8> {
    [b"password/nonce/", &user[..]].concat()
}

fn to_bytes(registration: &Registration) -> Vec<u8> {
    let Cost {
        memory_kib,
        passes,
        lanes,
    } = registration.cost;
    let mut bytes = number_bytes(registration.commitment).to_vec();
    bytes.extend(
        [memory_kib, passes, lanes]
            .map(u32::to_be_bytes)
            .as_flattened(),
    );
    bytes.extend(&registration.salt);
    bytes
}

fn from_bytes(bytes: &[u8]) -> Option<Registration> {
    let (commitment, rest) = bytes.split_first_chunk::<32>()?;
    let (cost, salt) = rest.split_first_chunk::<12>()?;
    let cost = |index: usize| Some(u32::from_be_bytes(*cost[4 * index..].first_chunk()?));
    let commitment: Fr = read_number(commitment)?;
    Some(Registration {
        commitment,
        cost: Cost {
            memory_kib: cost(0)?,
            passes: cost(1)?,
            lanes: cost(2)?,
        },
        salt: salt.to_vec(),
    })
}
