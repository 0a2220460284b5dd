//! The command `zk-prove password`: logins that do not send the password.

use std::fmt;
use std::path::{Path, PathBuf};

use alloy_primitives::{Address, B256, U256};
use alloy_sol_types::SolValue;
use application::{
    Application, AttachCommand, Blueprint, DemoReport, DeployArgs, Error, Plan, Profile,
    ProfileArgs, Report, Result, TimedProof, abbreviate, ask_secret, json, read_secret,
    read_secret_text,
};
use ark_std::rand::rngs::OsRng;
use clap::builder::NonEmptyStringValueParser;
use clap::{ArgMatches, Args, CommandFactory, FromArgMatches, Parser};
use gadgets::context::{abi_encode_address, keccak};
use serde::{Deserialize, Serialize};
use smart_contracts::abi::Registry as contract;
use smart_contracts::contracts::REGISTRY;
use smart_contracts::words::{number, proof_argument, word};
use storage::kvs::LogEngine;
use zeroize::Zeroizing;

use crate::{Action, Challenge, Cost, KeyFile, Login, Registration, Salts, Secrets, user_word};

/// Name of the service, a part of every commitment.
const SERVICE: &str = "zk-prove";
/// Name of the application and of its deployment.
const NAME: &str = "password";
const CONTRACT: &str = "registry";
/// Seconds for which a login's proof is valid.
const EXPIRES_AFTER_S: u64 = 300;

const EXAMPLES: &str = "\
Examples:
  zk-prove password register --user ann --key ann.key
  zk-prove password login --user ann --key ann.key --action 'read mail'
  zk-prove password deploy --rpc-url $url --account olga --broadcast
  zk-prove password attach password-deployment --rpc-url $url";

/// Log in without sending the password
#[derive(Debug, Parser)]
#[command(name = "password", after_help = EXAMPLES)]
enum Command {
    /// Deploy a registry. The built-in chain does this at first use
    Deploy {
        #[command(flatten)]
        options: DeployArgs,
        #[command(flatten)]
        place: ProfileArgs,
    },
    /// Verify an existing registry, and use it from now on
    Attach(AttachCommand),
    /// Register a user's password commitment. Safe to retry if interrupted
    Register {
        #[command(flatten)]
        user: User,
        /// File with a random key, which prevents offline dictionary attacks; created if it does
        /// not exist
        #[arg(long, value_name = "FILE", required_unless_present = "no_key")]
        key: Option<PathBuf>,
        /// Use no key file; only on the built-in chain. Anyone who reads the chain or records a
        /// login can then run an offline dictionary attack
        #[arg(long, conflicts_with = "key")]
        no_key: bool,
    },
    /// Log in for one action
    Login {
        #[command(flatten)]
        user: User,
        /// The user's key file, if there is one
        #[arg(long, value_name = "FILE")]
        key: Option<PathBuf>,
        /// Action that the login authorises; the proof is bound to it
        #[arg(long, default_value = "log in")]
        action: String,
    },
}

/// The user who logs in or registers.
#[derive(Debug, Args)]
struct User {
    #[command(flatten)]
    place: ProfileArgs,
    /// The user's name
    #[arg(long = "user", value_name = "USER", value_parser = NonEmptyStringValueParser::new())]
    name: String,
    /// File whose first line is the user's password; must be readable only by you. Default: prompt
    /// for it
    #[arg(long, value_name = "FILE")]
    user_password_file: Option<PathBuf>,
}

/// The public parameters of a registry. It has none besides its key.
#[derive(Debug, Serialize, Deserialize)]
struct Parameters {}

impl Blueprint for Parameters {
    const APPLICATION: &str = NAME;
    const HOLDS_MONEY: bool = false;

    fn plan(&self, plan: &mut Plan) -> Result<()> {
        let verifier = plan.verifier::<Login>()?;
        plan.contract(CONTRACT, REGISTRY, &verifier.abi_encode())?;
        Ok(())
    }
}

impl fmt::Display for Parameters {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("a registry of passwords")
    }
}

/// The command `zk-prove password`.
#[derive(Debug, Clone, Copy)]
pub struct App;

impl Application for App {
    fn command(&self) -> clap::Command {
        Command::command()
    }

    fn run(&self, arguments: &ArgMatches) -> Result<Report> {
        match Command::from_arg_matches(arguments)? {
            Command::Deploy { place, options } => {
                place.run(|profile| profile.deploy(NAME, &Parameters {}, &options))
            }
            Command::Attach(attach) => attach.run::<Parameters>(),
            Command::Register { user, key, .. } => {
                let password = read_password(user.user_password_file.as_deref(), "password: ")?;
                if user.user_password_file.is_none()
                    && read_password(None, "password again: ")? != password
                {
                    return Err(Error::new("the two passwords differ; nothing was sent"));
                }

                let mut credentials = Credentials::new(&user.name, &password);
                user.place.run(|profile| {
                    Service::open(profile)?.register(&mut credentials, key.as_deref())
                })
            }
            Command::Login { user, key, action } => {
                let password = read_password(user.user_password_file.as_deref(), "password: ")?;
                let mut credentials = Credentials::new(&user.name, &password);
                credentials.key = key.as_deref().map(read_secret).transpose()?;

                user.place.run(|profile| {
                    let (timed, gas) = Service::open(profile)?.login(&credentials, &action)?;
                    let name = user.name.escape_debug();
                    let text = format!("{name} is logged in for {action:?} ({gas} gas).");
                    let json = json!({ "user": user.name, "action": action, "gas": gas });
                    Ok(Report::proved(&text, json, &timed))
                })
            }
        }
    }

    fn demo(&self, profile: &mut Profile, directory: &Path) -> Result<DemoReport> {
        let mut service = Service::open(profile)?;
        let mut ann = Credentials::new("ann", "correct horse battery staple");
        service.register(&mut ann, Some(&directory.join("ann.key")))?;
        let (timed, gas) = service.login(&ann, "read mail")?;

        let commitment = abbreviate(number(service.on_chain("ann")?.commitment));
        Ok(DemoReport {
            story: "Ann registers, and logs in to read her mail.".into(),
            hidden: "Ann hides her password, even from the contract that checks it.",
            chain_sees: format!("her commitment {commitment}, and a proof for this one login"),
            cost: timed.cost(gas),
            next: "password register --user ann --key ann.key",
        })
    }
}

/// Reads the password: the first line of `file`, which only its owner may read, or the user's input
/// at a prompt.
fn read_password(file: Option<&Path>, prompt: &str) -> Result<Zeroizing<String>> {
    let text = match file {
        // Do not repeat the name, which may be the password itself.
        Some(file) if !file.exists() => {
            return Err(Error::new(
                "--user-password-file must name a file that contains the password, but this file cannot be found",
            ));
        }
        Some(file) => read_secret_text(file)?,
        None => ask_secret(prompt).map_err(|error| {
            Error::new(format_args!(
                "cannot ask for the password: {error}; try again, or pass a file with --user-password-file"
            ))
        })?,
    };

    match text.lines().next().unwrap_or_default() {
        "" => Err(Error::new(
            "no password: type it at the prompt, or pass a file with --user-password-file",
        )),
        line => Ok(Zeroizing::new(line.to_owned())),
    }
}

/// The registry of users: the contract, and the stored salts.
struct Service<'w> {
    profile: &'w mut Profile,
    address: Address,
    salts: Salts<LogEngine>,
}

/// The name, the password and the key file of a user.
struct Credentials<'a> {
    user: &'a str,
    password: &'a [u8],
    key: Option<KeyFile>,
}

impl<'a> Credentials<'a> {
    fn new(user: &'a str, password: &'a str) -> Self {
        Self {
            user,
            password: password.as_bytes(),
            key: None,
        }
    }

    fn secrets(&self, registration: &Registration) -> Result<Secrets> {
        let Registration { salt, cost, .. } = registration;
        let key = self.key.as_ref();
        Ok(Secrets::derive(
            SERVICE,
            self.user,
            self.password,
            key,
            salt,
            *cost,
        )?)
    }
}

impl<'w> Service<'w> {
    /// Opens the registry. On the built-in chain, the first call deploys it.
    fn open(profile: &'w mut Profile) -> Result<Self> {
        let deployment = profile.deployment_or(NAME, |_| Ok(Parameters {}))?;
        let address = deployment.contract(CONTRACT).address;
        Ok(Self {
            salts: Salts::new(profile.store("password-salts")?, SERVICE),
            profile,
            address,
        })
    }

    /// Returns the contract's record of a user. Its commitment is 0 if the name is free.
    fn on_chain(&self, user: &str) -> Result<contract::usersReturn> {
        let name = B256::from(user_word(SERVICE, user));
        let chain = self.profile.latest()?;
        Ok(chain.view(self.address, &contract::usersCall { name })?)
    }

    /// Registers a user with the key in `key_file`, and adds the key to the credentials. Creates a
    /// missing file, and never removes it: a transaction that seems lost can still take effect.
    fn register(
        &mut self,
        credentials: &mut Credentials<'_>,
        key_file: Option<&Path>,
    ) -> Result<Report> {
        if key_file.is_none() && !self.profile.is_built_in() {
            return Err(Error::new(
                "with --no-key, everyone who reads this chain could try to guess the password: pass --key FILE instead",
            ));
        }

        credentials.key = match key_file {
            Some(path) if path.exists() => Some(read_secret(path)?),
            _ => None,
        };
        let is_free = self.on_chain(credentials.user)?.commitment.is_zero();
        let is_key_missing = key_file.is_some() && credentials.key.is_none();

        // `None` means that an earlier transaction has registered these credentials.
        let gas = if is_free {
            // Without an account that can pay, fail before a key file is created.
            self.profile.sender()?;
            if is_key_missing {
                credentials.key = key_file.map(new_key_file).transpose()?;
            }
            match self.send_registration(credentials) {
                // An interrupted command, or a copy of this transaction, came first.
                Err(_) if self.is_registered(credentials).unwrap_or(false) => None,
                sent => Some(sent?),
            }
        } else if !is_key_missing && self.is_registered(credentials)? {
            None
        } else {
            return Err(Error::new(format_args!(
                "the user name `{}` is already registered: log in, or choose another name",
                credentials.user.escape_debug()
            )));
        };

        let cost = match gas {
            Some(gas) => format!("({gas} gas)"),
            None => "by an earlier transaction".to_owned(),
        };
        let advice = match credentials.key {
            Some(_) => "Keep a copy of the key file and of --dir: a login needs both.",
            None => {
                "WARNING: without a key file, anyone who reads the chain or records a login can try to guess the password."
            }
        };
        Ok(Report::from_parts(
            format!(
                "{} is registered {cost}.\n{advice}",
                credentials.user.escape_debug()
            ),
            &json!({ "user": credentials.user, "key_file": credentials.key.is_some(), "gas": gas }),
        ))
    }

    /// Returns whether the contract has the commitment to these credentials.
    fn is_registered(&self, credentials: &Credentials<'_>) -> Result<bool> {
        let commitment = number(self.on_chain(credentials.user)?.commitment);
        match self.salts.get(credentials.user, commitment)? {
            Some(registration) => {
                Ok(credentials.secrets(&registration)?.commitment() == commitment)
            }
            None => Ok(false),
        }
    }

    /// Stores the user's salt, sends the commitment to the contract, and returns the gas of the
    /// call.
    fn send_registration(&mut self, credentials: &Credentials<'_>) -> Result<u64> {
        let key = credentials.key.as_ref();
        let registration = Secrets::register(
            SERVICE,
            credentials.user,
            credentials.password,
            key,
            Cost::DEFAULT,
            &mut OsRng,
        )?;

        // Save the salt before the transaction: without the salt, the user could never log in. If
        // the transaction fails, the name is still free, and the next registration saves
        // another salt.
        self.salts.save(credentials.user, &registration)?;

        let call = contract::registerCall {
            user: B256::from(user_word(SERVICE, credentials.user)),
            commitment: word(registration.commitment),
        };
        let description = format!("the registration of {}", credentials.user.escape_debug());
        let receipt = self
            .profile
            .submit(&description, self.address, U256::ZERO, &call)?;
        Ok(receipt.gas)
    }

    /// Logs in for one action. Returns the proof, and the gas of the call.
    fn login(&mut self, credentials: &Credentials<'_>, action: &str) -> Result<(TimedProof, u64)> {
        let on_chain = self.on_chain(credentials.user)?;
        if on_chain.commitment.is_zero() {
            return Err(Error::new("the user is not registered"));
        }

        let commitment = number(on_chain.commitment);
        let registration = self.salts.get(credentials.user, commitment)?;
        let registration = registration.ok_or_else(|| {
            Error::new("there is no salt for this user: pass the --dir that the registration used, or restore it from a backup")
        })?;
        let secrets = credentials.secrets(&registration)?;
        let sender = self.profile.sender()?;

        // The contract compares the expiry with the chain's time, which can be ahead of this
        // machine's clock.
        let chain = self.profile.latest()?;
        let challenge = Challenge {
            chain_id: chain.chain_id(),
            contract: self.address.into_array(),
            user: user_word(SERVICE, credentials.user),
            nonce: on_chain.nonce.saturating_to(),
            expiry_s: chain.now().saturating_add(EXPIRES_AFTER_S),
            action: Action::Login(keccak(action.as_bytes())),
            session: abi_encode_address(sender.into_array()),
        };

        let (public, private) = secrets.login(commitment, &challenge)?;
        let timed = self
            .profile
            .load_prover::<Login>()?
            .prove(&public, &private)?;

        let call = contract::loginCall {
            proof: proof_argument(&timed.proof),
            user: B256::from(challenge.user),
            action: B256::from(keccak(action.as_bytes())),
            expiry: U256::from(challenge.expiry_s),
        };
        let description = format!(
            "the login of {} for {action:?}",
            credentials.user.escape_debug()
        );
        let receipt = self
            .profile
            .submit(&description, self.address, U256::ZERO, &call)?;
        Ok((timed, receipt.gas))
    }
}

/// Creates a key file of mode 0600. The file must not exist.
fn new_key_file(path: &Path) -> Result<KeyFile> {
    let key = KeyFile::random(&mut OsRng);
    application::write_secret(path, &key.to_text())?;
    Ok(key)
}
