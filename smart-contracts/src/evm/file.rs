//! The file `chain.json`, which stores a chain: accounts with code and storage, all events, and the
//! gas of each transaction.
//!
//! Numbers are written as hexadecimal text with `0x`, maps in order, so that two equal chains have
//! equal files.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};

use alloy_primitives::{Address, B256, Bytes, U256};
use proof::files::json::{JsonError, read_document};
use revm::bytecode::Bytecode;
use revm::database::{CacheDB, EmptyDB};
use revm::state::AccountInfo;
use serde::{Deserialize, Serialize};

use super::{Block, Event, Evm};

const NAME: &str = "chain.json";
const TEMPORARY: &str = "chain.json.new";
/// Chains of earlier versions contain contracts with other functions and events.
const VERSION: u32 = 4;

/// Reasons why reading or writing the chain file fails.
#[derive(Debug, thiserror::Error)]
pub enum ChainFileError {
    /// An error from the file system.
    #[error("{}: {error}", path.display())]
    Io {
        /// Path of the file.
        path: PathBuf,
        /// The operating system's error.
        error: std::io::Error,
    },
    /// The new file may have replaced the old one. Even a failed rename can have this effect.
    #[error("{} may or may not have been saved: {error}", path.display())]
    Uncertain {
        /// Path of the file.
        path: PathBuf,
        /// The operating system's error.
        error: std::io::Error,
    },
    /// The file is not JSON of the expected form, or a field has an invalid value.
    #[error("{}: {}: {}", path.display(), error.field, error.problem)]
    Json {
        /// Path of the file.
        path: PathBuf,
        /// The invalid field and the reason.
        error: JsonError,
    },
    /// The file has a format version that this program cannot read.
    #[error("{} has version {version}, but this program reads only version {VERSION}, whose contracts are different. Start again in a new directory; to withdraw from the old one, use the program that created it", path.display())]
    Version {
        /// Path of the file.
        path: PathBuf,
        /// The file's format version.
        version: u32,
    },
}

/// The field that the files of all versions have.
#[derive(Deserialize)]
struct Versioned {
    version: u32,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Saved {
    version: u32,
    chain_id: u64,
    block: u64,
    timestamp: u64,
    accounts: BTreeMap<Address, SavedAccount>,
    events: Vec<Event>,
    gas: BTreeMap<B256, u64>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct SavedAccount {
    balance: U256,
    nonce: u64,
    #[serde(default)]
    code: Bytes,
    #[serde(default)]
    storage: BTreeMap<U256, U256>,
}

impl Evm {
    /// Returns whether the directory may contain a chain. After an I/O error it returns true, so
    /// that the caller does not replace a chain.
    #[must_use]
    pub fn exists(directory: &Path) -> bool {
        directory.join(NAME).try_exists().unwrap_or(true)
    }

    /// Writes the chain into an existing directory, and replaces the chain that it contains.
    ///
    /// # Errors
    ///
    /// - [`ChainFileError::Io`] if the new file cannot be written. The old chain stays.
    /// - [`ChainFileError::Uncertain`] if the rename or the directory sync fails. The directory
    ///   then holds either chain, and the new one may not survive a power cut.
    pub fn save(&self, directory: &Path) -> Result<(), ChainFileError> {
        let path = directory.join(NAME);
        let temporary = directory.join(TEMPORARY);

        let write = || -> std::io::Result<()> {
            let json = serde_json::to_vec(&self.to_saved())?;
            // Never open an existing file: it could be a link to another file. If it cannot be
            // removed, `create_new` fails.
            let _ = fs::remove_file(&temporary);
            let mut file = File::create_new(&temporary)?;
            file.write_all(&json)?;
            file.sync_all()
        };
        if let Err(error) = write() {
            return Err(ChainFileError::Io { path, error });
        }

        let replaced =
            fs::rename(&temporary, &path).and_then(|()| File::open(directory)?.sync_all());
        replaced.map_err(|error| ChainFileError::Uncertain { path, error })
    }

    /// Reads the chain from a directory.
    ///
    /// # Errors
    ///
    /// [`ChainFileError`].
    pub fn load(directory: &Path) -> Result<Self, ChainFileError> {
        let path = directory.join(NAME);
        let json = match fs::read(&path) {
            Ok(json) => json,
            Err(error) => return Err(ChainFileError::Io { path, error }),
        };

        if let Ok(Versioned { version }) = serde_json::from_slice(&json)
            && version != VERSION
        {
            return Err(ChainFileError::Version { path, version });
        }
        read_document("chain", &json)
            .map(Saved::into_chain)
            .map_err(|error| ChainFileError::Json { path, error })
    }

    fn to_saved(&self) -> Saved {
        let accounts = self.state.cache.accounts.iter().map(|(address, account)| {
            let storage = account.storage.iter().filter(|(_, value)| !value.is_zero());
            let saved = SavedAccount {
                balance: account.info.balance,
                nonce: account.info.nonce,
                code: self.code(*address),
                storage: storage.map(|(slot, value)| (*slot, *value)).collect(),
            };
            (*address, saved)
        });

        Saved {
            version: VERSION,
            chain_id: self.chain_id,
            block: self.block.number,
            timestamp: self.block.timestamp,
            accounts: accounts.collect(),
            events: self.events.clone(),
            gas: self.gas.clone(),
        }
    }
}

impl Saved {
    fn into_chain(self) -> Evm {
        let mut state = CacheDB::<EmptyDB>::default();
        for (address, account) in self.accounts {
            let info = AccountInfo::default()
                .with_balance(account.balance)
                .with_nonce(account.nonce)
                .with_code(Bytecode::new_legacy(account.code));
            state.insert_account_info(address, info);
            for (slot, value) in account.storage {
                let Ok(()) = state.insert_account_storage(address, slot, value);
            }
        }

        Evm {
            state,
            hard_fork: super::HARD_FORK,
            chain_id: self.chain_id,
            block: Block {
                number: self.block,
                timestamp: self.timestamp,
            },
            events: self.events,
            gas: self.gas,
        }
    }
}
