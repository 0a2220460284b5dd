//! A relayer's expenses and pending calls, in a file that survives a restart.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};

use alloy_primitives::{Address, B256};
use application::{Error, Result, now};
use serde::{Deserialize, Serialize};

use crate::call::Call;
use crate::read_or_default;

/// Seconds after which a call whose outcome the relayer has not seen may be sent again.
const PENDING_SECONDS: u64 = 600;

#[derive(Serialize, Deserialize)]
pub(crate) struct PendingCall {
    pub(crate) call: Call,
    /// The first transaction. One with a higher gas price may replace it.
    pub(crate) transaction: B256,
    /// Seconds since 1970.
    pub(crate) sent_at: u64,
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Content {
    /// For each contract, the wei for gas that fees have not paid back. A transaction counts with
    /// its highest possible cost until the relayer sees its receipt.
    pub(crate) spent: BTreeMap<Address, u128>,
    pub(crate) pending: Vec<PendingCall>,
    /// Withdrawals that failed in a block. The code of a recipient can pass each simulation and
    /// fail on the chain, so a note gets no second attempt at the relayer's cost.
    pub(crate) failed: Vec<Call>,
}

/// The open ledger. Other threads and processes wait until it is dropped.
pub(crate) struct Ledger {
    pub(crate) content: Content,
    path: PathBuf,
    _lock: File,
}

impl Ledger {
    pub(crate) fn open(folder: &Path) -> Result<Self> {
        let lock = File::open(folder).map_err(Error::file(folder))?;
        lock.lock().map_err(Error::file(folder))?;
        let path = folder.join("ledger.json");
        let mut content: Content = read_or_default(&path)?;
        content
            .pending
            .retain(|pending| now().abs_diff(pending.sent_at) < PENDING_SECONDS);
        Ok(Self {
            content,
            path,
            _lock: lock,
        })
    }

    pub(crate) fn save(&self) -> Result<()> {
        application::write_private(&self.path, &serde_json::to_vec(&self.content)?)
    }

    /// Replaces an expense of `old` wei for `contract` by one of `new` wei, and saves the ledger.
    pub(crate) fn book(&mut self, contract: Address, old: u128, new: u128) -> Result<()> {
        let spent = self.content.spent.entry(contract).or_default();
        *spent = spent.saturating_sub(old).saturating_add(new);
        self.save()
    }
}
