//! The service's side: requests, the check of answers, and sessions. The caller passes time and
//! randomness, and transports the cookies.
//!
//! The service stores nothing for a request: it computes the challenge again from the visitor's
//! cookie. So only a holder with a valid proof can make it use memory.

use std::collections::{HashMap, VecDeque};
use std::sync::{Mutex, MutexGuard, PoisonError};

use ark_bn254::Fr;
use gadgets::context::keccak;
use proof::statement::Statement;
use proof::verify::Verifier;

use crate::Credential;
use crate::protocol::{Address, Answer, Policy, REQUEST_LIFETIME, Request};

/// Seconds for which a session lasts. A revocation does not end a session.
pub const SESSION_LIFETIME: u64 = 8 * 3_600;
/// Maximum number of sessions of one holder. A further login ends the oldest one.
const MAX_SESSIONS: usize = 16;

/// The random content of a cookie.
pub type Token = [u8; 32];

/// A service that holders log in to.
pub struct Service {
    /// The address at which browsers reach the service.
    pub address: Address,
    /// The conditions of a login.
    pub policy: Policy,
    verifier: Verifier,
    key: Token,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The challenges that were answered, with the times of their requests.
    used: HashMap<[u8; 16], u64>,
    /// The sessions, by the hash of their token.
    sessions: HashMap<Token, Session>,
    /// For each pseudonym: the keys of its sessions, the oldest first.
    logins: HashMap<Fr, VecDeque<Token>>,
    /// The time at which expired entries were last removed.
    cleaned: u64,
}

#[derive(Clone, Copy)]
struct Session {
    pseudonym: Fr,
    /// The time of the login.
    began: u64,
}

/// The reason why a service refuses an answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum LoginError {
    /// The request is too old.
    #[error("the login took more than two minutes: start it again")]
    Expired,
    /// The proof is wrong, or is for another browser, service or policy.
    #[error("the answer is not valid for this browser's request: start the login again")]
    Invalid,
    /// The issuer's contract does not accept the root.
    #[error("the answer is for an outdated or unknown list of credentials: start the login again")]
    UnknownRoot,
    /// The request has been answered before.
    #[error("this request has already been answered: start the login again")]
    Used,
}

impl Service {
    /// Creates a service. `key` must be random and secret.
    #[must_use]
    pub fn new(address: Address, policy: Policy, verifier: Verifier, key: Token) -> Self {
        Self {
            address,
            policy,
            verifier,
            key,
            state: Mutex::default(),
        }
    }

    /// Returns the request for the browser that has the cookie `visitor`. `now` is in seconds since
    /// 1970.
    #[must_use]
    pub fn request(&self, visitor: &Token, now: u64) -> Request {
        let hash = keccak(&[&self.key[..], visitor, &now.to_be_bytes()].concat());
        Request {
            policy: self.policy,
            created: now,
            challenge: std::array::from_fn(|index| hash[index]),
        }
    }

    /// Checks the answer that the browser with the cookie `visitor` has sent, and begins a session
    /// with the random token `session`. `is_valid_root` must ask the issuer's contract.
    ///
    /// # Errors
    ///
    /// [`LoginError`].
    pub fn log_in(
        &self,
        (visitor, session): (&Token, &Token),
        answer: &Answer,
        is_valid_root: impl FnOnce(Fr) -> bool,
        now: u64,
    ) -> Result<(), LoginError> {
        if !is_current(answer.created, REQUEST_LIFETIME, now) {
            return Err(LoginError::Expired);
        }

        let request = self.request(visitor, answer.created);
        // Refuse a repeated answer before the expensive checks.
        if self.state().used.contains_key(&request.challenge) {
            return Err(LoginError::Used);
        }

        let public = request.public(&self.address, answer.root, answer.pseudonym);
        let inputs = Credential::public_inputs(&public.ok_or(LoginError::Invalid)?);
        let verdict = self.verifier.verify(&inputs, &answer.proof);
        verdict.map_err(|_| LoginError::Invalid)?;

        // This check comes last, because it may ask a node.
        if !is_valid_root(answer.root) {
            return Err(LoginError::UnknownRoot);
        }

        // Check again: another thread may have accepted the same answer in the meantime.
        let mut state = self.state();
        state.remove_expired(now);
        let earlier_use = state.used.insert(request.challenge, answer.created);
        if earlier_use.is_some() {
            return Err(LoginError::Used);
        }

        state.begin_session(session, answer.pseudonym, now);
        Ok(())
    }

    /// Returns the pseudonym of the current session with the token `session`, if there is one.
    #[must_use]
    pub fn pseudonym(&self, session: &Token, now: u64) -> Option<Fr> {
        let Session { pseudonym, began } = *self.state().sessions.get(&keccak(session))?;
        is_current(began, SESSION_LIFETIME, now).then_some(pseudonym)
    }

    /// Ends a session, if it exists.
    pub fn log_out(&self, session: &Token) {
        self.state().sessions.remove(&keccak(session));
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    /// Adds a session, and ends the holder's oldest one if there are too many.
    fn begin_session(&mut self, token: &Token, pseudonym: Fr, began: u64) {
        let key = keccak(token);
        let keys = self.logins.entry(pseudonym).or_default();
        keys.push_back(key);
        if keys.len() > MAX_SESSIONS
            && let Some(oldest) = keys.pop_front()
        {
            self.sessions.remove(&oldest);
        }

        self.sessions.insert(key, Session { pseudonym, began });
    }

    fn remove_expired(&mut self, now: u64) {
        if now.abs_diff(self.cleaned) < REQUEST_LIFETIME {
            return;
        }
        self.cleaned = now;

        // Keep a challenge for twice its lifetime: another thread may still check an answer with an
        // earlier time.
        self.used
            .retain(|_, created| now.abs_diff(*created) < 2 * REQUEST_LIFETIME);
        self.sessions
            .retain(|_, session| now.abs_diff(session.began) < SESSION_LIFETIME);
        self.logins.retain(|_, keys| {
            keys.retain(|key| self.sessions.contains_key(key));
            !keys.is_empty()
        });
    }
}

/// Returns whether `now` lies in the `seconds` from `began` on.
fn is_current(began: u64, seconds: u64, now: u64) -> bool {
    now.checked_sub(began).is_some_and(|age| age < seconds)
}
