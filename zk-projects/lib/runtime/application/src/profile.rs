//! A directory with a local EVM, the contracts deployed in it, and the keys of their verifiers.
//!
//! ```text
//! DIR/LOCK              shows that a command has locked the directory before
//! DIR/chain.json        the chain, with the names of its contracts
//! DIR/keys/mixer/...    insecure keys, created when they are first needed
//! DIR/mixer/...         an application's store, unless it was moved: see `stores`
//! DIR/wallet-.../...    a wallet's notes, which are secret and never moved
//! ```

use std::fs::{self, File, TryLockError};
use std::io::{self, Write};
use std::marker::PhantomData;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use alloy_primitives::{Address, B256, Bytes, U256, address};
use alloy_sol_types::{SolCall, SolValue};
use ark_std::rand::RngCore;
use ark_std::rand::rngs::OsRng;
use program::{CheckedKeyCache, Circuit, KeyDirectory, KeyDirectoryError, Manifest};
use proof::circuit::R1csCircuit;
use proof::key::VerifyingKey;
use proof::prove::Prover;
use smart_contracts::abi::Verifier;
use smart_contracts::evm::{Block, CallError, Evm, ChainFileError, Receipt};
use smart_contracts::contracts::{Artifact, CREATOR, describe_revert};
use smart_contracts::verifier;
use storage::Engine;
use storage::kvs::{LogEngine, Options};
use storage_tikv::Location;

use crate::stores::Stores;
use crate::{ProfileReader, Error, ErrorKind, LoadedProver, Report, Result, files};

/// The default sender of transactions. It has no private key: the local chain does not check
/// signatures.
pub const OPERATOR: Address = address!("0x00000000000000000000000000000000000a11ce");
/// Chain id that local development chains usually have.
const CHAIN_ID: u64 = 31_337;
pub(crate) const KEYS: &str = "keys";
const LOCK: &str = "LOCK";
/// Time for which a command waits until another one releases the directory.
const LOCK_WAIT: Duration = Duration::from_secs(3);

/// A local EVM with deployed contracts, and the applications' data, in one directory.
pub struct Profile {
    directory: PathBuf,
    reader: ProfileReader,
    chain: Evm,
    checked_keys: CheckedKeyCache,
    stores: Stores,
    /// The contracts that the command uses, for the names of their errors.
    artifacts: Vec<Artifact>,
    /// True after a transaction of [`Self::submit`] is on the chain.
    took_effect: bool,
    /// A lock that is held while the program runs. Without it, two programs could overwrite each
    /// other's chain.
    _lock: File,
}

impl Profile {
    /// Opens or creates a profile in a directory. `store` is the location that the user chose for
    /// the applications' stores, or `None` to leave them where they are.
    ///
    /// # Errors
    ///
    /// If the directory is in use, belongs to another user, was created by an earlier version, or
    /// has lost its chain.
    pub fn open(
        directory: &Path,
        checked_keys: CheckedKeyCache,
        store: Option<Location>,
    ) -> Result<Self> {
        files::create_private_directory(directory)?;
        // A new directory may already contain a key from a ceremony.
        let was_used = files::exists(&directory.join(LOCK))?;
        let lock = lock(directory)?;
        files::entry(directory, "chain.json")?;
        if !Evm::exists(directory) {
            if was_used && files::exists(&directory.join(KEYS))? {
                return Err(Error::file(directory)(
                    "the directory has keys, but no chain.json: restore this file, or start again in a new directory with --dir",
                ));
            }
            new_chain().save(directory)?;
        }
        let reader = ProfileReader::new(directory)?;
        Ok(Self {
            chain: reader.chain()?,
            directory: directory.to_owned(),
            reader,
            checked_keys,
            stores: Stores::new(directory, store),
            artifacts: Vec::new(),
            took_effect: false,
            _lock: lock,
        })
    }

    /// Runs a command. Its report or error then says whether its transaction took effect.
    pub(crate) fn run(
        mut self,
        command: impl FnOnce(&mut Self) -> Result<Report>,
    ) -> Result<Report> {
        let outcome = command(&mut self);
        let took_effect = self.took_effect;
        match outcome {
            Ok(report) => Ok(Report {
                took_effect,
                ..report
            }),
            Err(error) if took_effect && error.kind() != ErrorKind::TookEffect => {
                Err(Error::took_effect(error))
            }
            Err(error) => Err(error),
        }
    }

    /// Returns the chain for reading.
    #[must_use]
    pub fn chain(&self) -> &Evm {
        &self.chain
    }

    /// Returns a reader of this profile's files.
    #[must_use]
    pub fn reader(&self) -> ProfileReader {
        self.reader.clone()
    }

    /// Moves the chain's clock forward by `seconds`, for a demo. The clock never moves back.
    pub fn skip_time(&mut self, seconds: u64) {
        self.chain.skip_time(seconds);
    }

    /// Creates `wei` in an account. The next transaction saves the new balance.
    pub fn fund(&mut self, account: Address, wei: U256) {
        self.chain.fund(account, wei);
    }

    /// Writes the file `name` in the folder `folder` of the profile, completely or not at all. Read
    /// it with [`ProfileReader::file`].
    ///
    /// # Errors
    ///
    /// If the file cannot be written.
    pub fn write_file(&self, folder: &str, name: &str, bytes: &[u8]) -> Result<()> {
        let folder = files::entry(&self.directory, folder)?;
        files::create_private_directory(&folder)?;
        files::write(&folder.join(name), bytes)
    }

    /// Removes the files of the folder `folder` for whose name `is_unwanted` returns true.
    ///
    /// # Errors
    ///
    /// If a file cannot be removed.
    pub fn remove_files(&self, folder: &str, is_unwanted: impl Fn(&str) -> bool) -> Result<()> {
        let folder = files::entry(&self.directory, folder)?;
        for file in fs::read_dir(&folder).map_err(Error::file(&folder))? {
            let file = file.map_err(Error::file(&folder))?;
            if file.file_name().to_str().is_some_and(&is_unwanted) {
                fs::remove_file(file.path()).map_err(Error::file(&file.path()))?;
            }
        }
        Ok(())
    }

    /// Returns whether a transaction of [`Self::submit`] is on the chain.
    #[must_use]
    pub fn took_effect(&self) -> bool {
        self.took_effect
    }

    /// Sends a transaction that may be repeated without harm, such as an approval, and saves the
    /// chain.
    ///
    /// # Errors
    ///
    /// If the contract rejects the transaction, or the chain cannot be saved.
    pub fn call<C: SolCall>(
        &mut self,
        from: Address,
        to: Address,
        call: &C,
    ) -> Result<Receipt<C::Return>> {
        let receipt = self.execute(from, to, U256::ZERO, call)?;
        self.chain.save(&self.directory)?;
        Ok(receipt)
    }

    /// Sends a transaction that the user must not repeat, such as a payment, and saves the chain.
    /// `value` is in wei.
    ///
    /// # Errors
    ///
    /// As [`Self::call`]. [`Self::took_effect`] says whether the transaction is on the chain
    /// nevertheless.
    pub fn submit<C: SolCall>(
        &mut self,
        from: Address,
        to: Address,
        value: U256,
        call: &C,
    ) -> Result<Receipt<C::Return>> {
        let receipt = self.execute(from, to, value, call)?;
        let saved = self.chain.save(&self.directory);
        self.took_effect |= matches!(saved, Ok(()) | Err(ChainFileError::Uncertain { .. }));
        match saved {
            Ok(()) => Ok(receipt),
            Err(error @ ChainFileError::Uncertain { .. }) => Err(Error::may_have_effect(error)),
            Err(error) => Err(error.into()),
        }
    }

    /// Calls [`Self::submit`] as [`OPERATOR`] without ether, and returns the gas.
    ///
    /// # Errors
    ///
    /// As [`Self::submit`].
    pub fn send(&mut self, to: Address, call: &impl SolCall) -> Result<u64> {
        Ok(self.submit(OPERATOR, to, U256::ZERO, call)?.gas)
    }

    /// Runs a step outside of the chain that the user must not repeat, such as passing on a signed
    /// payment.
    ///
    /// # Errors
    ///
    /// If `step` fails. The error says that the step may have taken effect.
    pub fn take_effect<E: std::fmt::Display>(
        &mut self,
        step: impl FnOnce() -> std::result::Result<(), E>,
    ) -> Result<()> {
        step().map_err(Error::may_have_effect)?;
        self.took_effect = true;
        Ok(())
    }

    fn execute<C: SolCall>(
        &mut self,
        from: Address,
        to: Address,
        value: U256,
        call: &C,
    ) -> Result<Receipt<C::Return>> {
        // A call of an address without code succeeds, and its ether is lost.
        if self.chain.code(to).is_empty() {
            return Err(Error::new(format_args!(
                "there is no contract at {to}, so nothing was sent: start again in a new directory with --dir"
            )));
        }
        self.chain
            .call(from, to, value, call)
            .map_err(|error| self.rejected(&error))
    }

    /// Opens the store of an application's public data: in the profile's directory, or at the
    /// location that the user chose. Other programs may see all requests to this store, and may
    /// change it.
    ///
    /// # Errors
    ///
    /// If the store cannot be opened, or belongs to another profile.
    pub fn shared_store(&self, name: &str) -> Result<Box<dyn Engine>> {
        self.stores.open(name)
    }

    /// Opens a store for secrets, such as a wallet. It is always in the profile's directory, and
    /// only its owner can read it.
    ///
    /// # Errors
    ///
    /// If the store cannot be opened.
    pub fn private_store(&self, name: &str) -> Result<LogEngine> {
        let path = files::entry(&self.directory, name)?;
        files::create_private_directory(&path)?;
        if files::replace_exposed_files(&path)? {
            let _ = writeln!(
                io::stderr(),
                "warning: other users may have read the secrets in {}; its files are private from now on",
                path.display()
            );
        }
        Ok(LogEngine::open(&path, Options::default())?)
    }

    /// Returns the key directory of the statement `S`.
    #[must_use]
    pub fn keys_path<S: R1csCircuit>(&self) -> PathBuf {
        self.directory.join(KEYS).join(S::NAME)
    }

    /// Loads the proving key of the statement `S`. The first call creates the key.
    ///
    /// # Errors
    ///
    /// If the key is damaged, is for another circuit, or is missing although its verifier is
    /// deployed.
    pub fn load_prover<S: R1csCircuit>(&self) -> Result<LoadedProver<S>> {
        let circuit = Circuit::from_statement::<S>()?;
        let is_deployed = self.chain.named(&verifier_name::<S>()).is_some();
        let (prover, manifest) = self.load_key(&circuit, is_deployed)?;
        Ok(LoadedProver {
            r1cs: circuit.r1cs,
            prover,
            origin: manifest.origin,
            statement: PhantomData,
        })
    }

    fn load_key(&self, circuit: &Circuit, is_deployed: bool) -> Result<(Prover, Manifest)> {
        let path = files::entry(&self.directory, KEYS)?.join(&circuit.name);
        let keys = KeyDirectory::new(&path);
        if !files::exists(&keys.manifest_path())? {
            if is_deployed {
                return Err(wrong_key(&path));
            }
            if files::exists(&path)? {
                return Err(Error::file(&path)(
                    "the directory has no manifest.json: remove it, or import a key with `zk-prove setup --zkey`",
                ));
            }
            // Create the key under another name, so that a command that is killed leaves no
            // incomplete key.
            let unfinished = path.with_added_extension("unfinished");
            if files::exists(&unfinished)? {
                fs::remove_dir_all(&unfinished).map_err(Error::file(&unfinished))?;
            }
            KeyDirectory::new(&unfinished).create_insecure(circuit)?;
            files::rename(&unfinished, &path)?;
        }
        match keys.load_prover(Some(circuit), &self.checked_keys) {
            // This error would advise a new key, with which no deposit can be withdrawn.
            Err(KeyDirectoryError::Differs { .. }) if is_deployed => Err(wrong_key(&path)),
            loaded => Ok(loaded?),
        }
    }

    /// Returns the address of the verifier contract of a key. The first call deploys the contract.
    ///
    /// # Errors
    ///
    /// If the deployed verifier has another key. Deposits could then not be withdrawn.
    pub fn verifier<S: R1csCircuit>(&mut self, loaded: &LoadedProver<S>) -> Result<Address> {
        let (name, key) = (verifier_name::<S>(), &loaded.prover.key().verifying);
        let Some(address) = self.chain.named(&name) else {
            return self.deploy(&name, &verifier::creation_code(key, loaded.origin)?, &[]);
        };
        self.check_verifier::<S>(address, key).map(|()| address)
    }

    /// Checks that the proving key of the deployed verifier of `S` is intact. Call it before a step
    /// that only a later proof can complete, such as a deposit. It is much faster than
    /// [`Self::load_prover`], because it does not build the circuit.
    ///
    /// # Errors
    ///
    /// If the key is missing, damaged or replaced.
    pub fn check_key<S: R1csCircuit>(&self) -> Result<()> {
        let loaded = KeyDirectory::new(self.keys_path::<S>()).load_verifier(None);
        match (self.chain.named(&verifier_name::<S>()), loaded) {
            (Some(address), Ok((verifier, manifest)))
                if self.reader.read_zkey::<S>(&manifest).is_ok() =>
            {
                self.check_verifier::<S>(address, verifier.key())
            }
            _ => Err(wrong_key(&self.keys_path::<S>())),
        }
    }

    fn check_verifier<S: R1csCircuit>(&self, address: Address, key: &VerifyingKey) -> Result<()> {
        let deployed = self
            .chain
            .view(OPERATOR, address, &Verifier::keyHashCall {})?;
        if deployed == proof::solidity::key_hash(key)? {
            Ok(())
        } else {
            Err(wrong_key(&self.keys_path::<S>()))
        }
    }

    /// Returns the address of the contract `name`. The first call deploys `artifact` with the
    /// constructor's `arguments`, a tuple of values of fixed size.
    ///
    /// # Errors
    ///
    /// If the constructor reverts, or the chain cannot be saved.
    pub fn contract(
        &mut self,
        name: &str,
        artifact: Artifact,
        arguments: &impl SolValue,
    ) -> Result<Address> {
        self.artifacts.push(artifact);
        match self.chain.named(name) {
            Some(address) => Ok(address),
            None => self.deploy(name, &artifact.creation_code(), &arguments.abi_encode()),
        }
    }

    /// Deploys creation code with the ABI-encoded arguments of its constructor, and gives the
    /// contract the name `name`.
    ///
    /// # Errors
    ///
    /// If the constructor reverts, or the chain cannot be saved.
    pub fn deploy(&mut self, name: &str, code: &[u8], arguments: &[u8]) -> Result<Address> {
        // All profiles have the same chain id. A random sender gives their contracts different
        // addresses, and so different nullifiers.
        let mut sender = Address::ZERO;
        OsRng.fill_bytes(sender.as_mut_slice());
        let code = Bytes::from([code, arguments].concat());
        let receipt = self
            .chain
            .deploy(sender, &CREATOR.creation_code(), &code.abi_encode());
        let creator = receipt.map_err(|error| self.rejected(&error))?.created;
        let address = creator.create2_from_code(B256::ZERO, code);
        self.chain.set_name(&creator_name(name), creator);
        self.chain.set_name(name, address);
        self.chain.save(&self.directory)?;
        Ok(address)
    }

    fn rejected(&self, error: &CallError) -> Error {
        match error {
            CallError::Reverted { data, .. } => {
                Error::rejected(&describe_revert(data, &self.artifacts))
            }
            other => Error::new(format_args!("the transaction failed: {other}")),
        }
    }
}

fn wrong_key(keys: &Path) -> Error {
    Error::file(keys)(
        "the key of the deployed verifier is missing, damaged or replaced, so nothing was sent: restore the key, or start again in a new directory with --dir",
    )
}

fn creator_name(name: &str) -> String {
    format!("creator of {name}")
}

/// Returns the address of the contract `name` if [`Profile::deploy`] has created it from exactly
/// this code and these arguments.
#[must_use]
pub fn created_from(chain: &Evm, name: &str, code: &[u8], arguments: &[u8]) -> Option<Address> {
    let expected = chain
        .named(&creator_name(name))?
        .create2_from_code(B256::ZERO, [code, arguments].concat());
    chain.named(name).filter(|address| *address == expected)
}

/// Returns the name of the contract that verifies the proofs of the statement `S`.
#[must_use]
pub fn verifier_name<S: R1csCircuit>() -> String {
    format!("{}-verifier", S::NAME)
}

/// Locks the directory itself, because a user may remove a file. Creates the file `LOCK`.
fn lock(directory: &Path) -> Result<File> {
    let path = files::entry(directory, LOCK)?;
    let file = File::options()
        .append(true)
        .create(true)
        .mode(0o600)
        .open(&path);
    file.map_err(Error::file(&path))?;
    let itself = File::open(directory).map_err(Error::file(directory))?;
    let deadline = Instant::now() + LOCK_WAIT;
    while matches!(itself.try_lock(), Err(TryLockError::WouldBlock)) && Instant::now() < deadline {
        std::thread::sleep(Duration::from_millis(20));
    }
    match itself.try_lock() {
        Ok(()) => Ok(itself),
        Err(TryLockError::WouldBlock) => Err(Error::in_use(directory)),
        Err(TryLockError::Error(error)) => Err(Error::file(&path)(error)),
    }
}

fn new_chain() -> Evm {
    let genesis = Block {
        number: 0,
        timestamp: now(),
    };
    let mut chain = Evm::new(CHAIN_ID, genesis);
    chain.fund(OPERATOR, U256::from(1_000_000_000_000_000_000_000_000_u128));
    chain
}

/// Returns whether the time of a chain is more than a minute ahead of `now`, because the clock was
/// wrong during an earlier command.
#[must_use]
pub fn is_ahead(chain: &Evm, now: u64) -> bool {
    chain.block().timestamp > now.saturating_add(60)
}

/// Returns the current time in seconds since 1970, or 0 if the clock shows an earlier time.
#[must_use]
pub fn now() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.map_or(0, |since| since.as_secs())
}
