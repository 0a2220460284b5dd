//! The command `zk-prove password`: logins that do not send the password.

use std::fmt;
use std::path::{Path, PathBuf};

use alloy_primitives::{Address, B256, U256};
use alloy_sol_types::SolValue;
use application::{
    Application, AttachCommand, Blueprint, DemoReport, DeployArgs, Error, Plan, Profile,
    ProfileArgs, ProofArgs, Report, Result, TimedProof, abbreviate, ask_secret, escape_invisible,
    json, notice, read_secret, read_secret_text,
};
use ark_bn254::Fr;
use ark_std::rand::rngs::OsRng;
use clap::builder::NonEmptyStringValueParser;
use clap::{ArgMatches, Args, CommandFactory, FromArgMatches, Parser};
use gadgets::context::{abi_encode_address, keccak};
use serde::{Deserialize, Serialize};
use smart_contracts::abi::Registry as contract;
use smart_contracts::contracts::REGISTRY;
use smart_contracts::words::{number, proof_argument, word};
use unicode_normalization::UnicodeNormalization;

use crate::{Action, Challenge, ClientError, KeyFile, Login, Password, Secrets, user_word};

/// Name of the service, a part of every commitment.
const SERVICE: &str = "zk-prove";
/// Name of the application and of its deployment.
const NAME: &str = "password";
const CONTRACT: &str = "registry";
/// Seconds for which a proof is valid.
const EXPIRES_AFTER_S: u64 = 300;

const EXAMPLES: &str = "\
Examples:
  zk-prove password register --user ann --key ann.key
  zk-prove password login --user ann --key ann.key --action 'read mail'
  zk-prove password change --user ann --key ann.key
  zk-prove password deploy --rpc-url $url --account olga --broadcast
  zk-prove password attach password-deployment --rpc-url $url";

const STANDALONE_EXAMPLES: &str = "\
Examples:
  zk-prove setup password
  zk-prove password commitment --service vault --user ann --key ann.key
  zk-prove password prove --service vault --user ann --key ann.key --context 7";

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
        #[command(flatten)]
        key: KeyChoice,
        #[command(flatten)]
        place: ProfileArgs,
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
        #[command(flatten)]
        place: ProfileArgs,
    },
    /// Change a user's password or key file. Safe to retry if interrupted
    Change(Change),
    /// For your own contract or server: print the commitment that it must store
    #[command(after_help = STANDALONE_EXAMPLES)]
    Commitment(Standalone),
    /// For your own contract or server: write a login proof, and print its calldata
    #[command(after_help = STANDALONE_EXAMPLES)]
    Prove {
        #[command(flatten)]
        account: Standalone,
        /// Hash of everything that the proof authorises, including a nonce, modulo the field's
        /// order. Compute it yourself, or read it from a contract that you trust
        #[arg(long, value_name = "NUMBER", value_parser = proof::field_text::parse_reduced)]
        context: Fr,
        /// The commitment that the verifier has stored. With it, a wrong password is detected, and
        /// a commitment from release 0.5 or earlier is matched in any form
        #[arg(long, value_name = "NUMBER", value_parser = proof::field_text::parse::<Fr>)]
        commitment: Option<Fr>,
        #[command(flatten)]
        files: ProofArgs,
    },
}

#[derive(Debug, Args)]
struct Change {
    #[command(flatten)]
    user: User,
    /// The user's key file, if there is one
    #[arg(long, value_name = "FILE")]
    key: Option<PathBuf>,
    /// File with the new password, as for --user-password-file. Default: prompt for it
    #[arg(long, value_name = "FILE")]
    new_password_file: Option<PathBuf>,
    /// Key file to use from now on; created if it does not exist. Default: keep --key
    #[arg(long, value_name = "FILE")]
    new_key: Option<PathBuf>,
    #[command(flatten)]
    place: ProfileArgs,
}

impl Change {
    fn run(&self) -> Result<Report> {
        let password = self.user.password().read()?;
        let source = PasswordSource {
            file: self.new_password_file.as_deref(),
            option: "--new-password-file",
            label: "new password",
        };
        let new_password = source.read_confirmed()?;
        let key_file = self.new_key.as_deref().or(self.key.as_deref());

        self.place.run(|profile| {
            let mut service = Service::open(profile)?;
            let name = service.registered_name(&self.user.name)?;
            let old = Credentials::new(&name, &password).with_key(self.key.as_deref())?;
            service.change(&old, Credentials::new(&name, &new_password), key_file)
        })
    }
}

/// A user of another verifier than the registry.
#[derive(Debug, Args)]
struct Standalone {
    /// Unique name of the verifier, such as a site's origin. It is a part of the commitment
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    service: String,
    #[command(flatten)]
    user: User,
    #[command(flatten)]
    key: KeyChoice,
}

impl Standalone {
    fn commitment(&self) -> Result<Report> {
        let password = self.user.password().read_confirmed()?;
        if let Some(path) = missing(self.key.file.as_deref()) {
            new_key_file(path)?;
            notice(format_args!(
                "Created the key file {}. Keep a copy: a login needs it.",
                path.display()
            ));
        }

        let secrets = self.credentials(&password)?.secrets(&self.service)?;
        Ok(Report::value("commitment", secrets.commitment()))
    }

    fn prove(&self, context: Fr, commitment: Option<Fr>, files: &ProofArgs) -> Result<Report> {
        let password = self.user.password().read()?;
        let credentials = self.credentials(&password)?;
        let secrets = match commitment {
            Some(registered) => credentials.open(&self.service, registered)?,
            None => credentials.secrets(&self.service)?,
        };

        let (public, private) = secrets.prepare(context);
        let proof = files.prove::<Login>(&public, &private)?;
        Ok(Report::from_parts(proof.calldata.to_string(), &proof.json))
    }

    fn credentials<'a>(&self, password: &'a Password) -> Result<Credentials<'a>> {
        Credentials::new(&self.user.name, password).with_key(self.key.file.as_deref())
    }
}

#[derive(Debug, Args)]
struct KeyChoice {
    /// File with a random key, which prevents offline dictionary attacks. `register` and
    /// `commitment` create it if it does not exist
    #[arg(long = "key", value_name = "FILE", required_unless_present = "no_key")]
    file: Option<PathBuf>,
    /// Use no key file; never on a public chain. Anyone who sees the commitment or a proof can
    /// then run an offline dictionary attack
    #[arg(long, conflicts_with = "file")]
    no_key: bool,
}

/// The user who logs in or registers.
#[derive(Debug, Args)]
struct User {
    /// The user's name
    #[arg(long = "user", value_name = "USER", value_parser = NonEmptyStringValueParser::new())]
    name: String,
    /// File whose first line is the user's password; must be readable only by you. Default: prompt
    /// for it
    #[arg(long, value_name = "FILE")]
    user_password_file: Option<PathBuf>,
}

impl User {
    fn password(&self) -> PasswordSource<'_> {
        PasswordSource {
            file: self.user_password_file.as_deref(),
            option: "--user-password-file",
            label: "password",
        }
    }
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
            Command::Register { user, key, place } => {
                let password = user.password().read_confirmed()?;
                place.run(|profile| {
                    let mut service = Service::open(profile)?;
                    let name = service.registered_name(&user.name)?;
                    service.register(&mut Credentials::new(&name, &password), key.file.as_deref())
                })
            }
            Command::Login {
                user,
                key,
                action,
                place,
            } => {
                let password = user.password().read()?;
                place.run(|profile| {
                    let mut service = Service::open(profile)?;
                    let name = service.registered_name(&user.name)?;
                    let credentials =
                        Credentials::new(&name, &password).with_key(key.as_deref())?;
                    let (timed, gas) = service.login(&credentials, &action)?;

                    let name = escape_invisible(&user.name);
                    let purpose = escape_invisible(&action);
                    let text = format!("{name} is logged in for \"{purpose}\" ({gas} gas).");
                    let json = json!({ "user": user.name, "action": action, "gas": gas });
                    Ok(Report::proved(&text, json, &timed))
                })
            }
            Command::Change(change) => change.run(),
            Command::Commitment(account) => account.commitment(),
            Command::Prove {
                account,
                context,
                commitment,
                files,
            } => account.prove(context, commitment, &files),
        }
    }

    fn demo(&self, profile: &mut Profile, directory: &Path) -> Result<DemoReport> {
        let mut service = Service::open(profile)?;
        let password = Password::new("correct horse battery staple");
        let mut ann = Credentials::new("ann", &password);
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

/// A file whose first line is a password, or else a prompt.
struct PasswordSource<'a> {
    file: Option<&'a Path>,
    option: &'static str,
    label: &'static str,
}

impl PasswordSource<'_> {
    fn read(&self) -> Result<Password> {
        self.read_with_prompt(&format!("{}: ", self.label))
    }

    /// Like [`Self::read`], but prompts twice, because a typo would lock the user out.
    fn read_confirmed(&self) -> Result<Password> {
        let password = self.read()?;
        if password.as_bytes().is_empty() {
            return Err(ClientError::EmptyPassword.into());
        }

        let again = format!("{} again: ", self.label);
        if self.file.is_none() && self.read_with_prompt(&again)?.as_bytes() != password.as_bytes() {
            return Err(Error::new("the two passwords differ; nothing was sent"));
        }
        Ok(password)
    }

    fn read_with_prompt(&self, prompt: &str) -> Result<Password> {
        let Self { option, label, .. } = self;
        let password = match self.file {
            // Do not repeat the name, which may be the password itself.
            Some(file) if !file.exists() => {
                return Err(Error::new(format_args!(
                    "{option} must name a file that contains the {label}, but this file cannot be found"
                )));
            }
            Some(file) => Password::from_file(&read_secret_text(file)?),
            None => Password::new(&ask_secret(prompt).map_err(|error| {
                Error::new(format_args!(
                    "cannot ask for the {label}: {error}; try again, or pass a file with {option}"
                ))
            })?),
        };

        if password.is_missing() {
            return Err(Error::new(format_args!(
                "no {label}: type it at the prompt, or pass a file with {option}"
            )));
        }
        Ok(password)
    }
}

/// The contract with the users' commitments.
struct Service<'w> {
    profile: &'w mut Profile,
    address: Address,
}

/// The name, the password and the key file of a user.
struct Credentials<'a> {
    user: String,
    password: &'a Password,
    key: Option<KeyFile>,
}

impl<'a> Credentials<'a> {
    fn new(user: &str, password: &'a Password) -> Self {
        Self {
            user: user.to_owned(),
            password,
            key: None,
        }
    }

    fn with_key(mut self, file: Option<&Path>) -> Result<Self> {
        self.key = file.map(read_secret).transpose()?;
        Ok(self)
    }

    /// Returns the secrets of a new commitment.
    fn secrets(&self, service: &str) -> Result<Secrets> {
        let key = self.key.as_ref();
        Ok(Secrets::derive(
            service,
            &self.user,
            self.password.as_bytes(),
            key,
        )?)
    }

    /// Returns the secrets of a `registered` commitment.
    fn open(&self, service: &str, registered: Fr) -> std::result::Result<Secrets, ClientError> {
        let key = self.key.as_ref();
        Secrets::open(registered, service, &self.user, self.password, key)
    }
}

impl<'w> Service<'w> {
    /// Opens the registry. On the built-in chain, the first call deploys it.
    fn open(profile: &'w mut Profile) -> Result<Self> {
        let deployment = profile.deployment_or(NAME, |_| Ok(Parameters {}))?;
        let address = deployment.contract(CONTRACT).address;
        Ok(Self { profile, address })
    }

    /// Returns the contract's record of a user. Its commitment is 0 if the name is free.
    fn on_chain(&self, user: &str) -> Result<contract::usersReturn> {
        let name = B256::from(user_word(SERVICE, user));
        let chain = self.profile.latest()?;
        Ok(chain.view(self.address, &contract::usersCall { name })?)
    }

    /// Returns the encoding of a name's accents that the contract knows. A new name has composed
    /// accents.
    fn registered_name(&self, typed: &str) -> Result<String> {
        let composed = String::from_iter(typed.nfc());
        if typed.is_ascii() {
            return Ok(composed);
        }

        for name in [typed.to_owned(), composed.clone(), typed.nfd().collect()] {
            if !self.on_chain(&name)?.commitment.is_zero() {
                return Ok(name);
            }
        }
        Ok(composed)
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
        let is_free = self.on_chain(&credentials.user)?.commitment.is_zero();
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
                escape_invisible(&credentials.user)
            )));
        };

        let cost = describe_cost(gas);
        let advice = match credentials.key {
            Some(_) => "Keep a copy of the key file: a login needs it.",
            None => {
                "WARNING: without a key file, anyone who reads the chain or records a login can try to guess the password."
            }
        };
        Ok(Report::from_parts(
            format!(
                "{} is registered {cost}.\n{advice}",
                escape_invisible(&credentials.user)
            ),
            &json!({ "user": credentials.user, "key_file": credentials.key.is_some(), "gas": gas }),
        ))
    }

    /// Returns whether the contract has the commitment to these credentials.
    fn is_registered(&self, credentials: &Credentials<'_>) -> Result<bool> {
        let commitment = number(self.on_chain(&credentials.user)?.commitment);
        match credentials.open(SERVICE, commitment) {
            Err(ClientError::WrongSecrets) => Ok(false),
            opened => Ok(opened.map(|_| true)?),
        }
    }

    /// Sends the commitment to the contract, and returns the gas of the call.
    fn send_registration(&mut self, credentials: &Credentials<'_>) -> Result<u64> {
        let call = contract::registerCall {
            user: B256::from(user_word(SERVICE, &credentials.user)),
            commitment: word(credentials.secrets(SERVICE)?.commitment()),
        };
        let description = format!(
            "the registration of {}",
            escape_invisible(&credentials.user)
        );
        let receipt = self
            .profile
            .submit(&description, self.address, U256::ZERO, &call)?;
        Ok(receipt.gas)
    }

    /// Replaces the user's commitment with that of the password in `new` and the key in
    /// `key_file`. Creates a missing key file, and leaves the old one untouched.
    fn change(
        &mut self,
        old: &Credentials<'_>,
        new: Credentials<'_>,
        key_file: Option<&Path>,
    ) -> Result<Report> {
        if let Some(path) = missing(key_file) {
            // Without an account or the right password, fail before a key file is created.
            self.profile.sender()?;
            if !self.is_registered(old)? {
                return Err(ClientError::WrongSecrets.into());
            }
            new_key_file(path)?;
        }

        let new = new.with_key(key_file)?;
        if new.password.as_bytes() == old.password.as_bytes() && new.key == old.key {
            return Err(Error::new(
                "the new password equals the old one: choose another, or pass --new-key",
            ));
        }

        let gas = match self.send_change(old, &new) {
            // The transaction of an interrupted command came first.
            Err(_) if self.is_registered(&new).unwrap_or(false) => None,
            sent => Some(sent?),
        };

        let name = escape_invisible(&old.user);
        let cost = describe_cost(gas);
        Ok(Report::from_parts(
            format!(
                "The password of {name} was changed {cost}.\nKeep the old password and key file until the block is final."
            ),
            &json!({ "user": old.user, "gas": gas }),
        ))
    }

    /// Sends the new commitment with a proof for the old one, and returns the gas of the call.
    fn send_change(&mut self, old: &Credentials<'_>, new: &Credentials<'_>) -> Result<u64> {
        let commitment = new.secrets(SERVICE)?.commitment();
        let (timed, challenge) = self.prove(old, Action::Change(commitment))?;

        let call = contract::changeCall {
            proof: proof_argument(&timed.proof),
            user: B256::from(challenge.user),
            commitment: word(commitment),
            expiry: U256::from(challenge.expiry_s),
        };
        // With the nonce, a later change to the same password does not count as a repetition.
        let description = format!(
            "the password change of {}\n{} {commitment}",
            escape_invisible(&old.user),
            challenge.nonce
        );
        let receipt = self
            .profile
            .submit(&description, self.address, U256::ZERO, &call)?;
        Ok(receipt.gas)
    }

    /// Builds the challenge of the user's next call, and creates its proof.
    fn prove(
        &self,
        credentials: &Credentials<'_>,
        action: Action,
    ) -> Result<(TimedProof, Challenge)> {
        let on_chain = self.on_chain(&credentials.user)?;
        if on_chain.commitment.is_zero() {
            return Err(Error::new("the user is not registered"));
        }

        let commitment = number(on_chain.commitment);
        let secrets = credentials.open(SERVICE, commitment)?;
        let sender = self.profile.sender()?;

        // The contract compares the expiry with the chain's time, which can be ahead of this
        // machine's clock.
        let chain = self.profile.latest()?;
        let challenge = Challenge {
            chain_id: chain.chain_id(),
            contract: self.address.into_array(),
            user: user_word(SERVICE, &credentials.user),
            nonce: on_chain.nonce.saturating_to(),
            expiry_s: chain.now().saturating_add(EXPIRES_AFTER_S),
            action,
            session: abi_encode_address(sender.into_array()),
        };

        let (public, private) = secrets.login(commitment, &challenge)?;
        let timed = self
            .profile
            .load_prover::<Login>()?
            .prove(&public, &private)?;
        Ok((timed, challenge))
    }

    /// Logs in for one action. Returns the proof, and the gas of the call.
    fn login(&mut self, credentials: &Credentials<'_>, action: &str) -> Result<(TimedProof, u64)> {
        let hashed_action = keccak(action.as_bytes());
        let (timed, challenge) = self.prove(credentials, Action::Login(hashed_action))?;

        let call = contract::loginCall {
            proof: proof_argument(&timed.proof),
            user: B256::from(challenge.user),
            action: B256::from(hashed_action),
            expiry: U256::from(challenge.expiry_s),
        };
        let description = format!(
            "the login of {} for {action:?}",
            escape_invisible(&credentials.user)
        );
        let receipt = self
            .profile
            .submit(&description, self.address, U256::ZERO, &call)?;
        Ok((timed, receipt.gas))
    }
}

/// Describes the gas of a call, which is `None` if an earlier transaction has done its work.
fn describe_cost(gas: Option<u64>) -> String {
    match gas {
        Some(gas) => format!("({gas} gas)"),
        None => "by an earlier transaction".to_owned(),
    }
}

/// Returns the path if it names a file that does not exist.
fn missing(path: Option<&Path>) -> Option<&Path> {
    path.filter(|path| !path.exists())
}

/// Creates a key file of mode 0600. The file must not exist.
fn new_key_file(path: &Path) -> Result<KeyFile> {
    let key = KeyFile::random(&mut OsRng);
    application::write_secret(path, &key.to_text())?;
    Ok(key)
}
