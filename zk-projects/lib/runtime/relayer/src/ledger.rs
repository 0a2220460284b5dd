//! A relayer's expenses and pending calls, in a file that survives a restart.

use std::collections::{BTreeMap, VecDeque};
use std::fs::File;
use std::path::{Path, PathBuf};

use alloy_primitives::{Address, B256};
use application::{Error, Result};
use serde::{Deserialize, Serialize};

use crate::call::Call;
use crate::read_or_default;

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct PendingCall {
    pub(crate) call: Call,
    /// The first transaction. One with a higher gas price may replace it.
    pub(crate) transaction: B256,
    /// The highest possible cost of that transaction, in wei.
    pub(crate) reserved: u128,
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Content {
    /// For each contract, the wei for gas that fees have not paid back.
    pub(crate) spent: BTreeMap<Address, u128>,
    pub(crate) pending: Vec<PendingCall>,
    /// Successful calls that a reorganisation can still make pending again, the oldest first.
    #[serde(default)]
    pub(crate) mined: VecDeque<PendingCall>,
    /// Withdrawals that failed in a block.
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
        let content = read_or_default(&path)?;
        Ok(Self {
            content,
            path,
            _lock: lock,
        })
    }

    pub(crate) fn pending_for(&self, contract: Address) -> impl Iterator<Item = &PendingCall> {
        let all = self.content.pending.iter();
        all.filter(move |pending| pending.call.to() == contract)
    }

    /// Adds or replaces a pending call, and saves the ledger.
    pub(crate) fn reserve(&mut self, pending: PendingCall) -> Result<()> {
        self.forget(&pending.call);
        self.content.pending.push(pending);
        self.save()
    }

    /// Replaces a pending call by a loss of this many wei, and saves the ledger.
    pub(crate) fn record_loss(&mut self, call: &Call, loss: u128) -> Result<()> {
        self.forget(call);

        let spent = self.content.spent.entry(call.to()).or_default();
        *spent = spent.saturating_add(loss);
        self.save()
    }

    fn forget(&mut self, call: &Call) {
        let pending = &mut self.content.pending;
        pending.retain(|other| !other.call.conflicts_with(call));
    }

    pub(crate) fn save(&self) -> Result<()> {
        application::write_private(&self.path, &serde_json::to_vec(&self.content)?)
    }
}
