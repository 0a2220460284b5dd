//! A directory with a local EVM, the contracts deployed in it, and the keys of their verifiers.
//!
//! ```text
//! DIR/LOCK              locked while a command runs
//! DIR/chain.json        the chain
//! DIR/contracts.json    name -> address
//! DIR/keys/mixer/...    insecure keys, created when they are first needed
//! DIR/mixer/...         an application's store, unless it was moved: see `stores`
//! DIR/wallet-.../...    a wallet's notes, which are secret and never moved
//! ```
//!
//! The chain is saved before an application applies the events of a transaction, so that a tree or wallet never contains an event that the
//! chain has lost. If a command stops in between, the application applies the missing events when it is opened again.

use std::collections::BTreeMap;
use std::fs::{DirBuilder, File, TryLockError};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use alloy_primitives::{Address, U256, address};
use alloy_sol_types::SolCall;
use program::{CheckedKeyCache, Circuit, KeyDirectory};
use proof::circuit::R1csCircuit;
use smart_contracts::chain::{Block, Chain};
use smart_contracts::verifier;
use storage::Engine;
use storage::kvs::{LogEngine, Options};
use storage_tikv::Location;

use crate::error::CliError;
use crate::paths;
use crate::prover::LoadedProver;
use crate::stores::Stores;

/// The account that deploys contracts, and the default sender of transactions. It has no private key: the local chain does not check
/// signatures.
pub(crate) const OPERATOR: Address = address!("0x00000000000000000000000000000000000a11ce");
/// Chain id that local development chains usually have.
const CHAIN_ID: u64 = 31_337;
const CONTRACTS: &str = "contracts.json";

/// A local EVM with deployed contracts, and the applications' data, in one directory.
pub(crate) struct Devnet {
    directory: PathBuf,
    chain: Chain,
    contracts: BTreeMap<String, Address>,
    remembered: CheckedKeyCache,
    stores: Stores,
    /// A lock that is held while the program runs. Without it, two programs could overwrite each other's chain.
    _lock: File,
}

impl Devnet {
    /// Opens or creates a devnet in a directory. `store` is the location that the user chose for the applications' stores, or `None` to
    /// leave them where they are.
    pub(crate) fn open(
        directory: &Path,
        remembered: CheckedKeyCache,
        store: Option<Location>,
    ) -> Result<Self, CliError> {
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(directory)
            .map_err(CliError::io("create", directory))?;
        let lock = lock(directory)?;
        let mut chain = match Chain::exists(directory) {
            true => Chain::load(directory)?,
            false => new_chain(),
        };
        let next = Block {
            number: chain.block().number + 1,
            timestamp: now().max(chain.block().timestamp),
        };
        chain.set_block(next);
        let path = directory.join(CONTRACTS);
        let contracts = match path.exists() {
            true => serde_json::from_slice(&paths::read(&path)?)
                .map_err(|_| CliError::Contracts(path.clone()))?,
            false => BTreeMap::new(),
        };
        Ok(Self {
            directory: directory.to_owned(),
            chain,
            contracts,
            remembered,
            stores: Stores::new(directory, store),
            _lock: lock,
        })
    }

    /// Returns the chain for reading.
    pub(crate) fn chain(&self) -> &Chain {
        &self.chain
    }

    /// Sends a transaction, saves the chain, and returns the transaction's gas.
    pub(crate) fn call<C: SolCall>(
        &mut self,
        from: Address,
        to: Address,
        value: U256,
        call: &C,
    ) -> Result<u64, CliError> {
        let gas = self.chain.call(from, to, value, call)?.gas;
        self.save()?;
        Ok(gas)
    }

    /// Saves the chain and the addresses of the contracts.
    fn save(&self) -> Result<(), CliError> {
        self.chain.save(&self.directory)?;
        let text =
            serde_json::to_vec_pretty(&self.contracts).expect("names and addresses are texts");
        paths::write(&self.directory.join(CONTRACTS), &text)
    }

    /// Opens the store of an application's public data: in the devnet's directory, or at the location that the user chose.
    pub(crate) fn shared_store(&self, name: &str) -> Result<Box<dyn Engine>, CliError> {
        self.stores.open(name)
    }

    /// Opens the store of a wallet. It contains secrets, so it is always in the devnet's directory.
    pub(crate) fn private_store(&self, name: &str) -> Result<LogEngine, CliError> {
        Ok(LogEngine::open(
            &self.directory.join(name),
            Options::default(),
        )?)
    }

    /// Loads the proving key of the statement `S`. Creates the key if it does not exist.
    pub(crate) fn load_prover<S: R1csCircuit>(&self) -> Result<LoadedProver<S>, CliError> {
        let folder = KeyDirectory::new(self.directory.join("keys").join(S::NAME));
        let circuit = Circuit::of_statement::<S>()?;
        let mut setup = Duration::ZERO;
        if !folder.manifest_path().exists() {
            let began = Instant::now();
            folder.create_insecure(&circuit)?;
            setup = began.elapsed();
        }
        let mut loaded = LoadedProver::load(&folder, circuit, &self.remembered)?;
        loaded.setup = setup;
        Ok(loaded)
    }

    /// Returns the address of a key's verifier contract. The first call deploys the contract.
    pub(crate) fn verifier<S: R1csCircuit>(
        &mut self,
        loaded: &LoadedProver<S>,
    ) -> Result<Address, CliError> {
        let name = format!("{}-verifier", S::NAME);
        let key = &loaded.prover.key().verifying;
        self.contract(&name, || {
            Ok((verifier::creation_code(key, loaded.origin)?, Vec::new()))
        })
    }

    /// Returns the address of the contract `name`. The first call deploys the contract, with the creation code and the constructor's
    /// arguments that `code` returns.
    pub(crate) fn contract(
        &mut self,
        name: &str,
        code: impl FnOnce() -> Result<(Vec<u8>, Vec<u8>), CliError>,
    ) -> Result<Address, CliError> {
        if let Some(address) = self.contracts.get(name) {
            return Ok(*address);
        }
        let (creation, arguments) = code()?;
        let receipt = self.chain.deploy(OPERATOR, &creation, &arguments)?;
        self.contracts.insert(name.to_owned(), receipt.created);
        self.save()?;
        Ok(receipt.created)
    }
}

fn lock(directory: &Path) -> Result<File, CliError> {
    let path = directory.join("LOCK");
    let file = File::create(&path).map_err(CliError::io("create", &path))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(CliError::InUse(directory.to_owned())),
        Err(TryLockError::Error(error)) => Err(CliError::io("lock", &path)(error)),
    }
}

fn new_chain() -> Chain {
    let genesis = Block {
        number: 0,
        timestamp: now(),
    };
    let mut chain = Chain::new(CHAIN_ID, genesis);
    chain.fund(OPERATOR, U256::from(1_000_000_000_000_000_000_000_000_u128));
    chain
}

/// Returns the current time in seconds since 1970, or 0 if the clock shows an earlier time.
pub(crate) fn now() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.map_or(0, |since| since.as_secs())
}
