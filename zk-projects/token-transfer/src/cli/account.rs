//! A wallet in the profile's pool.

use std::fs::File;
use std::path::Path;

use alloy_primitives::hex;
use application::{Contract, Error, Profile, Report, Result, json, read_secret_text};
use ark_std::rand::rngs::OsRng;
use gadgets::context::keccak;
use gadgets::encoding::{decode_checksummed, encode_checksummed};
use indicatif::{ProgressBar, ProgressStyle};
use smart_contracts::abi::ShieldedToken::firstChainIdCall;
use storage::kvs::LogEngine;
use zeroize::Zeroizing;

use super::attempts::reopen_undone;
use super::erc20::Token;
use super::pool::{self, Transfers};
use crate::{Keys, Pool, Wallet};

const SEED_PREFIX: &str = "keyproof-wallet-1-";

/// The action for a seed file, or a pool on the built-in chain, that does not exist.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum IfMissing {
    /// Create the file with a random seed, and deploy the pool.
    Create,
    Fail,
}

/// A wallet, with the contracts for its transfers.
pub(super) struct Account<'p> {
    pub(super) profile: &'p mut Profile,
    pub(super) pool: Contract,
    pub(super) token: Token,
    pub(super) wallet: Wallet<LogEngine>,
    pub(super) seed: Seed,
}

impl<'p> Account<'p> {
    /// Opens the wallet whose seed is in `seed_file`, without reading the pool's transfers.
    pub(super) fn open(
        profile: &'p mut Profile,
        seed_file: &Path,
        if_missing: IfMissing,
    ) -> Result<Self> {
        let (pool, token) = pool::open(profile, if_missing)?;
        let first_chain_id = profile.latest()?.view(pool.address, &firstChainIdCall {})?;
        let chain_id = first_chain_id.saturating_to();
        let contract = pool.address.into_array();

        let seed = Seed::read(seed_file, if_missing)?;
        let keys = Keys::from_seed(&seed.0, Pool { chain_id, contract });
        let store = profile.store(&seed.directory());
        let wallet = store.and_then(|store| Ok(Wallet::open(store, keys)?));
        let wallet = wallet.map_err(|error| seed.advise(&error))?;

        Ok(Self {
            profile,
            pool,
            token,
            wallet,
            seed,
        })
    }

    /// Updates the wallet to the latest block, and returns the pool's transfers.
    pub(super) fn follow(&mut self) -> Result<Transfers> {
        let transfers = Transfers::read(&self.profile.latest()?, self.pool)?;
        reopen_undone(self.profile, &transfers)?;

        let style =
            ProgressStyle::with_template("searching for your notes {wide_bar} {percent} %")?;
        let bar = ProgressBar::new(transfers.events.len() as u64).with_style(style);
        let followed = self
            .wallet
            .follow(&transfers.events, transfers.root(), |done| {
                bar.set_position(done);
            });
        followed.map_err(|error| self.seed.advise(&error.into()))?;
        Ok(transfers)
    }

    pub(super) fn balance(&mut self) -> Result<Report> {
        self.follow()?;
        let show = |units| self.token.decimals.show(units);
        let balance = show(self.wallet.balance()?);
        let notes = self.wallet.notes()?;
        let values = Vec::from_iter(notes.iter().map(|own| show(own.note.value)));
        let mut text = format!("Balance: {balance} tokens. Notes: [{}]", values.join(", "));

        let mut history = Vec::new();
        for entry in self.wallet.history()? {
            let index = entry.index;
            let received = show(entry.received);
            let spent = show(entry.spent);
            text += &format!("\n  transfer {index}: received {received}, spent {spent}");
            history.push(json!({ "transfer": index, "received": received, "spent": spent }));
        }

        let json = json!({
            "address": self.wallet.keys().address().to_string(), "scanned": self.wallet.scanned()?,
            "balance": balance, "notes": notes.len(), "note_values": values, "history": history,
        });
        Report::from_parts(text, &json).secret()
    }
}

/// The secret from which all keys of a wallet are derived.
pub(super) struct Seed(Zeroizing<[u8; 32]>);

impl Seed {
    /// Reads a seed file of mode 0600.
    fn read(path: &Path, if_missing: IfMissing) -> Result<Self> {
        if !path.try_exists().map_err(Error::file(path))? {
            if if_missing == IfMissing::Fail {
                return Err(Error::file(path)(
                    "the wallet does not exist: check --wallet, or create one with `token address`",
                ));
            }

            let seed = Keys::random_seed(&mut OsRng);
            application::write_secret(path, &encode_checksummed(SEED_PREFIX, &*seed))?;
        }

        let text = read_secret_text(path)?;
        if if_missing == IfMissing::Create && path.is_file() {
            // The command that wrote the seed may have been killed before its sync. Ignore errors:
            // not every file system can sync.
            for path in [path, &path.with_file_name(".")] {
                let _ = File::open(path).and_then(|file| file.sync_all());
            }
        }

        decode_checksummed(SEED_PREFIX, &text)
            .map(Self)
            .map_err(Error::file(path))
    }

    /// Returns a file name that shows neither the wallet nor `purpose` to other users.
    pub(super) fn name(&self, purpose: &str) -> String {
        let input = Zeroizing::new([b"keyproof ", purpose.as_bytes(), &*self.0].concat());
        hex::encode(&keccak(&input)[..8])
    }

    fn directory(&self) -> String {
        format!("wallet-{}", self.name("wallet directory"))
    }

    fn advise(&self, error: &Error) -> Error {
        Error::new(format_args!(
            "{error}. If the directory {} in --dir is damaged, delete it: the next command rebuilds it from the seed and the chain",
            self.directory()
        ))
    }
}
