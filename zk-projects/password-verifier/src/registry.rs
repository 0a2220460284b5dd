//! A registry without a blockchain: users, their commitments and nonces, in a storage engine.
//!
//! Guarantees: a proof logs in once, because its nonce is marked as used on disk before the login is acknowledged. A proof for another
//! user, action or session is refused, and so is an expired one. Several servers may share a store: at most one of them accepts a proof or a
//! name.
//!
//! Limits: a name belongs to the first user who registers it. Attempts are not limited: a wrong password gives no valid proof, so that each
//! attempt costs one verification. If a server stops or a write fails during a registration, the name may stay taken without a user.
//!
//! ```text
//! password/user/USER                 commitment (32), memory, passes, lanes (4 each), salt
//! password/earlier/USER COMMITMENT   a record that stays when password/user is replaced
//! password/name/USER                 a claim of the name      USER is user_word, 32 bytes
//! password/login/USER NONCE          a claim of the nonce     NONCE 8 bytes
//! ```

use ark_bn254::Fr;
use gadgets::context::Word;
use proof::statement::Statement;
use proof::verify::{Proof, Verifier, VerifyError};
use storage::{Batch, Direction, Engine, KeyRange};
use zk_store::{StoreError, claim, number_bytes, read_number};

use crate::client::{Cost, Registration};
use crate::statement::{Action, Challenge, Login, Public, user_word};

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
        let word = user_word(&self.service, user);
        let exists = self
            .engine
            .contains(&user_key(&word))
            .map_err(StoreError::from)?;
        let name = [b"password/name/", &word[..]].concat();
        if exists || !claim(&self.engine, &name).map_err(StoreError::from)? {
            return Err(LoginError::Taken);
        }
        let stored = self.engine.put(&user_key(&word), &to_bytes(registration));
        Ok(stored.map_err(StoreError::from)?)
    }

    /// Stores the registration of a user, and replaces an earlier one. Use this function if a contract decides whether the name is free.
    /// The earlier one stays available through [`Self::registration`], because its transaction may still reach the chain.
    ///
    /// # Errors
    ///
    /// [`LoginError::Taken`] if the user has a registration with the same commitment and another salt or cost: an attacker can copy a
    /// commitment from a transaction. [`LoginError::Store`] if the store fails.
    pub fn replace(&mut self, user: &str, registration: &Registration) -> Result<(), LoginError> {
        let existing = self.registration(user, registration.commitment)?;
        if existing.is_some_and(|existing| existing != *registration) {
            return Err(LoginError::Taken);
        }
        let user = user_word(&self.service, user);
        let earlier = self
            .engine
            .get(&user_key(&user))
            .map_err(StoreError::from)?;
        let mut batch = Batch::new();
        if let Some(earlier) = earlier.as_deref().and_then(from_bytes) {
            batch.put(earlier_key(&user, earlier.commitment), to_bytes(&earlier));
        }
        // Another server may replace the user's record without having read it.
        batch.put(
            earlier_key(&user, registration.commitment),
            to_bytes(registration),
        );
        batch.put(user_key(&user), to_bytes(registration));
        Ok(self.engine.write(&batch).map_err(StoreError::from)?)
    }

    /// Returns the current or replaced registration of a user that has this commitment, or `None` if the store has none.
    ///
    /// # Errors
    ///
    /// If the store fails.
    pub fn registration(
        &self,
        user: &str,
        commitment: Fr,
    ) -> Result<Option<Registration>, LoginError> {
        let user = user_word(&self.service, user);
        for key in [user_key(&user), earlier_key(&user, commitment)] {
            let value = self.engine.get(&key).map_err(StoreError::from)?;
            let found = value.as_deref().and_then(from_bytes);
            if let Some(found) = found.filter(|found| found.commitment == commitment) {
                return Ok(Some(found));
            }
        }
        Ok(None)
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
            action: Action::Login(action),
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
        match claim(&self.engine, &key).map_err(StoreError::from)? {
            true => Ok(()),
            false => Err(LoginError::Used),
        }
    }
}

fn user_key(user: &Word) -> Vec<u8> {
    [b"password/user/", &user[..]].concat()
}

fn earlier_key(user: &Word, commitment: Fr) -> Vec<u8> {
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
