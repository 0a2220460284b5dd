//! A registry without a blockchain: users, their commitments and nonces, in a storage engine.
//!
//! Guarantees: a proof logs in once, because its nonce is marked as used on disk before the login
//! is acknowledged. A proof for another user, action or session is refused, and so is an expired
//! one. Several servers may share a store: at most one of them accepts a proof or a name.
//!
//! Limits: a name belongs to the first user who registers it. Attempts are not limited: a wrong
//! password gives no valid proof, so that each attempt costs one verification. If a server stops or
//! a write fails during a registration, the name may stay taken without a user.
//!
//! ```text
//! password/user/USER                 commitment (32), memory, passes, lanes (4 each), salt
//! password/earlier/USER COMMITMENT   the same for a user of a contract, see `Registry::save_for_contract`
//! password/name/USER                 a claim of the name      USER is user_word, 32 bytes
//! password/login/USER NONCE          a claim of the nonce     NONCE 8 bytes
//! ```

use ark_bn254::Fr;
use gadgets::context::Word;
use gadgets::encoding::{number_bytes, read_number};
use merkle_store::{StoreError, claim};
use proof::statement::Statement;
use proof::verify::{Proof, Verifier, VerifyError};
use storage::{Direction, Engine, KeyRange};

use crate::client::{Cost, MIN_SALT_BYTES, Registration};
use crate::statement::{Action, Challenge, Login, Public, user_word};

/// Longest time in seconds that a challenge is valid. The shorter it is, the less time an attacker
/// has to use a stolen proof.
pub const MAX_OPEN_S: u64 = 600;
/// Time in seconds for which a new challenge is valid. It is below [`MAX_OPEN_S`], so that a server
/// whose clock is behind accepts it too.
const OPEN_S: u64 = 300;
/// Longest salt in bytes that the registry stores.
const MAX_SALT_BYTES: usize = 64;

/// A registered user.
struct Record {
    registration: Registration,
    /// Number of logins so far.
    nonce: u64,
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
    /// The salt is too short or too long. Contains its length in bytes.
    #[error("the salt has {0} bytes: use {MIN_SALT_BYTES} to {MAX_SALT_BYTES}")]
    SaltLength(usize),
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
    #[error(
        "the challenge is for another registry or session, or is valid for too long: ask for a new one"
    )]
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
    /// [`LoginError::Taken`], [`LoginError::SaltLength`], or [`LoginError::Store`] if the store
    /// fails.
    pub fn register(&mut self, user: &str, registration: &Registration) -> Result<(), LoginError> {
        let bytes = to_bytes(registration)?;
        let word = user_word(&self.service, user);
        let exists = self
            .engine
            .contains(&user_key(&word))
            .map_err(StoreError::from)?;
        let name = [b"password/name/", &word[..]].concat();
        if exists || !claim(&self.engine, &name).map_err(StoreError::from)? {
            return Err(LoginError::Taken);
        }
        let stored = self.engine.put(&user_key(&word), &bytes);
        Ok(stored.map_err(StoreError::from)?)
    }

    /// Saves the salt and the cost for a commitment that the user is about to send to the contract,
    /// in `register` or `change`. Only [`Self::registration`] reads them: they neither take the
    /// name nor allow a login at this registry.
    ///
    /// **The user must not send the commitment anywhere else until this call has succeeded.** The
    /// first salt for a commitment stays for ever, and cannot be checked. An attacker who saw
    /// the commitment earlier could save a wrong salt, and the user could never log in.
    ///
    /// # Errors
    ///
    /// [`LoginError::Taken`] if the commitment already has another salt or cost: then do not send
    /// it, and create a new registration. [`LoginError::SaltLength`], or [`LoginError::Store`]
    /// if the store fails.
    pub fn save_for_contract(
        &mut self,
        user: &str,
        registration: &Registration,
    ) -> Result<(), LoginError> {
        let existing = self.registration(user, registration.commitment)?;
        if existing.is_some_and(|existing| existing != *registration) {
            return Err(LoginError::Taken);
        }
        let key = contract_key(&user_word(&self.service, user), registration.commitment);
        let stored = self.engine.put(&key, &to_bytes(registration)?);
        Ok(stored.map_err(StoreError::from)?)
    }

    /// Returns the registration for the commitment that the contract has for a user, or `None` if
    /// the store has none.
    ///
    /// # Errors
    ///
    /// If the store fails.
    pub fn registration(
        &self,
        user: &str,
        commitment: Fr,
    ) -> Result<Option<Registration>, LoginError> {
        let key = contract_key(&user_word(&self.service, user), commitment);
        let value = self.engine.get(&key).map_err(StoreError::from)?;
        Ok(value.as_deref().and_then(from_bytes))
    }

    /// Returns the salt and the cost of a user, which the client needs to derive the secrets. A
    /// server may send them to anyone. The commitment never leaves the registry, because with
    /// it anyone could guess the password of a user without a key file.
    ///
    /// # Errors
    ///
    /// [`LoginError::Unknown`], or [`LoginError::Store`] if the store fails.
    pub fn salt(&self, user: &str) -> Result<(Vec<u8>, Cost), LoginError> {
        let record = self.record_of(&user_word(&self.service, user))?;
        Ok((record.registration.salt, record.registration.cost))
    }

    fn record_of(&self, user: &Word) -> Result<Record, LoginError> {
        let key = user_key(user);
        let value = self.engine.get(&key).map_err(StoreError::from)?;
        let value = value.ok_or(LoginError::Unknown)?;
        let registration = from_bytes(&value).ok_or_else(|| StoreError::damaged(&key))?;
        let prefix = logins_key(user);
        let mut logins = self
            .engine
            .scan_keys(&KeyRange::prefix(&prefix), Direction::Reverse);
        let nonce = match logins.next().transpose().map_err(StoreError::from)? {
            None => 0,
            Some(key) => {
                let last = key[prefix.len()..].first_chunk();
                let next = last.and_then(|last| u64::from_be_bytes(*last).checked_add(1));
                next.ok_or_else(|| StoreError::damaged(&key))?
            }
        };
        Ok(Record {
            registration,
            nonce,
        })
    }

    /// Creates a challenge for a user's next login. `action` identifies what the login allows.
    /// `session` is the public key of the session that the login opens.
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
        let user = user_word(&self.service, user);
        Ok(Challenge {
            chain_id: 0,
            contract: [0; 20],
            user,
            nonce: self.record_of(&user)?.nonce,
            expiry_s: now_s.saturating_add(OPEN_S),
            action: Action::Login(action),
            session,
        })
    }

    /// Logs in with a proof for `challenge`. Accepts each challenge only once. `session` is the key
    /// of the session through which the proof was sent.
    ///
    /// **Success shows only that `challenge.user` allows `challenge.action`.** Keep the challenge
    /// on the server. If the client sends it back, first check that these two fields are the
    /// user and the action that you expect: a client can write a challenge itself.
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
        let is_ours = (challenge.chain_id, challenge.contract) == (0, [0; 20])
            && matches!(challenge.action, Action::Login(_));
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
        let key = [
            &logins_key(&challenge.user)[..],
            &record.nonce.to_be_bytes(),
        ]
        .concat();
        if claim(&self.engine, &key).map_err(StoreError::from)? {
            Ok(())
        } else {
            Err(LoginError::Used)
        }
    }
}

fn user_key(user: &Word) -> Vec<u8> {
    [b"password/user/", &user[..]].concat()
}

fn contract_key(user: &Word, commitment: Fr) -> Vec<u8> {
    [
        b"password/earlier/",
        &user[..],
        &number_bytes(commitment)[..],
    ]
    .concat()
}

fn logins_key(user: &Word) -> Vec<u8> {
    [b"password/login/", &user[..]].concat()
}

fn to_bytes(registration: &Registration) -> Result<Vec<u8>, LoginError> {
    if !(MIN_SALT_BYTES..=MAX_SALT_BYTES).contains(&registration.salt.len()) {
        return Err(LoginError::SaltLength(registration.salt.len()));
    }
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
    Ok(bytes)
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
