//! `password`: logins that do not send the password.

use std::fmt;
use std::path::Path;

use alloy_primitives::{Address, B256, U256};
use alloy_sol_types::SolValue;
use ark_std::rand::rngs::OsRng;
use gadgets::context::{abi_encode_address, keccak};
use password_verifier::{Challenge, Cost, KeyFile, Login, Registry, Secrets, user_word};
use serde::Serialize;
use smart_contracts::abi::Registry as contract;
use smart_contracts::contracts::REGISTRY;
use smart_contracts::words::{proof_argument, word};
use storage::Engine;

use super::{DemoReport, milliseconds};
use crate::devnet::{Devnet, OPERATOR, now};
use crate::error::CliError;
use crate::prover::{LoadedProver, TimedProof};

/// Name of the service, a part of every commitment.
const SERVICE: &str = "zk-prove";
/// Seconds for which a login's proof is valid.
const EXPIRES_AFTER_S: u64 = 300;

/// The registry of users on the devnet: the contract, and the stored salts.
pub(crate) struct Service<'w> {
    devnet: &'w mut Devnet,
    loaded: LoadedProver<Login>,
    address: Address,
    records: Registry<Box<dyn Engine>>,
}

/// The result of a registration.
#[derive(Debug, Serialize)]
pub(crate) struct Registered {
    user: String,
    key_file: bool,
    gas: u64,
}

impl fmt::Display for Registered {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(out, "{} is registered, {} gas", self.user, self.gas)?;
        match self.key_file {
            true => writeln!(
                out,
                "You need the password and the key file to log in: keep a copy of the key file."
            ),
            false => writeln!(
                out,
                "WARNING: without a key file, anyone who reads the chain can try to guess the password."
            ),
        }
    }
}

/// The result of a login.
#[derive(Debug, Serialize)]
pub(crate) struct LoggedIn {
    user: String,
    action: String,
    gas: u64,
    witness_ms: f64,
    proving_ms: f64,
}

impl fmt::Display for LoggedIn {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (user, action, gas) = (&self.user, self.action.escape_debug(), self.gas);
        writeln!(
            out,
            "{user} is logged in for \"{action}\", {gas} gas; proved in {} ms",
            self.proving_ms
        )
    }
}

/// The name, the password and the key file of a user.
pub(crate) struct Credentials<'a> {
    pub(crate) user: &'a str,
    pub(crate) password: &'a [u8],
    pub(crate) key: Option<KeyFile>,
}

impl<'w> Service<'w> {
    /// Opens the registry. The first call creates the proving key and deploys the contracts.
    pub(crate) fn open(devnet: &'w mut Devnet) -> Result<Self, CliError> {
        let loaded = devnet.load_prover()?;
        let verifier = devnet.verifier(&loaded)?;
        let address = devnet.contract("registry", || {
            Ok((REGISTRY.creation_code(), (verifier,).abi_encode()))
        })?;
        Ok(Self {
            records: Registry::new(devnet.shared_store("password-verifier")?, SERVICE),
            devnet,
            loaded,
            address,
        })
    }

    pub(crate) fn register(
        &mut self,
        of: &Credentials<'_>,
        cost: Cost,
    ) -> Result<Registered, CliError> {
        let key = of.key.as_ref();
        let registration = Secrets::register(SERVICE, of.user, of.password, key, cost, &mut OsRng)?;
        let user = B256::from(user_word(SERVICE, of.user));
        let query = contract::usersCall { name: user };
        let registered = self.devnet.chain().view(OPERATOR, self.address, &query)?;
        // Save the salt before the transaction: without the salt, the user could never log in. If the transaction fails, the name is still
        // free, and the next registration replaces the saved record.
        if registered.commitment.is_zero() {
            self.records.replace(of.user, &registration)?;
        }
        let call = contract::registerCall {
            user,
            commitment: word(registration.commitment),
        };
        let gas = self
            .devnet
            .call(OPERATOR, self.address, U256::ZERO, &call)?;
        Ok(Registered {
            user: of.user.to_owned(),
            key_file: of.key.is_some(),
            gas,
        })
    }

    /// Creates the proof for a login that allows one action. Also returns the time at which the proof expires, in seconds since 1970.
    pub(crate) fn prove(
        &self,
        of: &Credentials<'_>,
        action: &str,
    ) -> Result<(TimedProof, u64), CliError> {
        let registration = self.records.record(of.user)?.registration;
        let user = user_word(SERVICE, of.user);
        let key = of.key.as_ref();
        let (salt, cost) = (&registration.salt, registration.cost);
        let secrets = Secrets::derive(SERVICE, of.user, of.password, key, salt, cost)?;
        if secrets.commitment() != registration.commitment {
            return Err(CliError::WrongPassword);
        }
        let query = contract::usersCall {
            name: B256::from(user),
        };
        let nonce = self
            .devnet
            .chain()
            .view(OPERATOR, self.address, &query)?
            .nonce;
        let challenge = Challenge {
            chain_id: self.devnet.chain().chain_id(),
            contract: self.address.into_array(),
            user,
            nonce: nonce.saturating_to(),
            expiry_s: now() + EXPIRES_AFTER_S,
            action: keccak(action.as_bytes()),
            session: abi_encode_address(OPERATOR.into_array()),
        };
        let (public, private) = secrets.login(&challenge);
        Ok((self.loaded.prove(&public, &private)?, challenge.expiry_s))
    }

    /// Sends a login from the account `from`, and returns the gas of the call.
    pub(crate) fn send(
        &mut self,
        from: Address,
        user: &str,
        action: &str,
        (timed, expiry_s): &(TimedProof, u64),
    ) -> Result<u64, CliError> {
        let call = contract::loginCall {
            proof: proof_argument(&timed.proof),
            user: B256::from(user_word(SERVICE, user)),
            action: B256::from(keccak(action.as_bytes())),
            expiry: U256::from(*expiry_s),
        };
        self.devnet.call(from, self.address, U256::ZERO, &call)
    }

    pub(crate) fn login(
        &mut self,
        of: &Credentials<'_>,
        action: &str,
    ) -> Result<LoggedIn, CliError> {
        let proved = self.prove(of, action)?;
        let gas = self.send(OPERATOR, of.user, action, &proved)?;
        Ok(LoggedIn {
            user: of.user.to_owned(),
            action: action.to_owned(),
            gas,
            witness_ms: milliseconds(proved.0.witness),
            proving_ms: milliseconds(proved.0.proving),
        })
    }
}

/// Creates a key file of mode 0600. The file must not exist.
pub(crate) fn new_key_file(path: &Path) -> Result<KeyFile, CliError> {
    let key = KeyFile::random(&mut OsRng);
    secrets::write_new(path, key.to_text().as_bytes())?;
    Ok(key)
}

/// Registers a user and logs in. The contract must refuse the same proof if the sender or the action differs, or if it is replayed.
pub(crate) fn demo(devnet: &mut Devnet, directory: &Path) -> Result<DemoReport, CliError> {
    let mut service = Service::open(devnet)?;
    let credentials = Credentials {
        user: "alice",
        password: b"correct horse battery staple",
        key: Some(new_key_file(&directory.join("alice-key"))?),
    };
    let registered = service.register(&credentials, Cost::DEFAULT)?;
    let action = "show my messages";
    let proved = service.prove(&credentials, action)?;
    let mut shown = DemoReport::new(&service.loaded, &proved.0)?;
    let relayed = service.send(Address::repeat_byte(0xee), "alice", action, &proved);
    let other = service.send(OPERATOR, "alice", "delete my messages", &proved);
    let gas = service.send(OPERATOR, "alice", action, &proved)?;
    let again = service.send(OPERATOR, "alice", action, &proved);
    shown.accepted = true;
    shown.attack("log in from another account with a copied proof", &relayed);
    shown.attack("use the proof for another action", &other);
    shown.attack("use the proof twice", &again);
    shown.gas("register", registered.gas);
    shown.gas("login", gas);
    Ok(shown)
}

#[cfg(test)]
mod tests {
    use program::CheckedKeyCache;
    use statement_suite::LimitedEngine;

    use super::*;

    #[test]
    fn user_name_stays_free_if_its_salt_cannot_be_stored() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let mut devnet = Devnet::open(directory.path(), CheckedKeyCache::disabled(), None)
            .expect("the directory is new");
        let mut service = Service::open(&mut devnet).expect("the registry is created");
        let credentials = Credentials {
            user: "ann",
            password: b"correct horse",
            key: None,
        };
        service.records = Registry::new(Box::new(LimitedEngine::new(0)), SERVICE);
        let lost = service.register(&credentials, Cost::MINIMUM);
        assert!(lost.is_err(), "the store refuses the salt");
        service.records = Registry::new(Box::new(LimitedEngine::new(1)), SERVICE);
        let registered = service.register(&credentials, Cost::MINIMUM);
        registered.expect("the name is still free");
    }
}
