//! The operator's store, and the order in which it applies operations.
//!
//! ```text
//! rollup/DOMAIN/account/NUMBER       key.x, key.y, balance (16 bytes), nonce (8)
//! rollup/DOMAIN/pending/FROM NONCE   amount (16 bytes), to (2), R.x, R.y, s, parties (identity, R.x, R.y, s); removed when a final block has used the nonce
//! ```
//!
//! All numbers are big-endian. The store may be lost or out of date: the accounts are compared with
//! the contract's root and rebuilt from the chain, and each transfer is verified.

use std::collections::HashMap;

use ark_bn254::Fr;
use gadgets::babyjubjub::eddsa::Signature;
use gadgets::encoding::{number_bytes, read_number};
use merkle_store::Transaction;
use storage::{Batch, Direction, Engine, KeyRange};

use crate::ledger::{Ledger, MissingData};
use crate::operation::{Operation, Order, Parties, Transfer};
use crate::pending::{self, MAX_PENDING, Refusal};
use crate::state::{Accounts, OperationError, State};
use crate::statement::Steps;
use crate::step::Account;

/// Maximum number of changes in one transaction, which then stays within the limits of every
/// storage engine.
const MAX_CHANGES: usize = 1 << 12;
/// Maximum number of pending transfers that a plan reads.
const MAX_READ: usize = 1 << 16;
/// Maximum number of pending transfers that a plan verifies. Checking a signature takes much longer
/// than reading it.
const MAX_VERIFIED: usize = 1_024;

/// The key of a stored transfer, and the transfer unless it is damaged.
type Entry = (Vec<u8>, Option<Transfer>);

/// The accounts and the pending transfers of one rollup, in a storage engine.
#[derive(Debug)]
pub struct Store<E> {
    engine: E,
    domain: Fr,
}

/// An error from [`Store`].
#[derive(Debug, thiserror::Error)]
pub enum OperatorError {
    /// The engine failed.
    #[error(transparent)]
    Storage(#[from] storage::Error),
    /// Neither the store nor the chain has the accounts of the contract's root.
    #[error(transparent)]
    MissingData(#[from] MissingData),
    /// A new transfer breaks a rule.
    #[error(transparent)]
    Refused(#[from] Refusal),
}

/// The work that waits for the operator.
#[derive(Debug)]
pub struct Plan {
    /// The state at the contract's root.
    pub state: State,
    /// The waiting requests, followed by the transfers that can be applied after them, in order.
    pub orders: Vec<Order>,
    /// The accounts after all orders.
    pub outcome: Accounts,
}

impl Plan {
    /// Returns the work that the contract's queue demands, without any transfer. `state` is the
    /// state at the contract's root.
    ///
    /// # Errors
    ///
    /// If a request cannot be applied to `state`.
    pub fn from_queue(state: State, ledger: &Ledger) -> Result<Self, MissingData> {
        let mut outcome = state.accounts().clone();
        let orders = Vec::from_iter(ledger.waiting_orders());
        for order in &orders {
            outcome
                .apply(order, ledger.domain)
                .map_err(|_| MissingData)?;
        }

        Ok(Self {
            state,
            orders,
            outcome,
        })
    }

    /// Appends the transfers that can be applied, and returns the others.
    fn append(&mut self, mut pending: Vec<Entry>, domain: Fr) -> Vec<Entry> {
        // A transfer may need the ether of one that comes later in the list, so repeat until none
        // can be applied.
        loop {
            let before = self.orders.len();
            pending.retain(|(_, transfer)| {
                let Some(order) = transfer.map(Order::Signed) else {
                    return true;
                };
                let is_applied = self.outcome.apply(&order, domain).is_ok();
                if is_applied {
                    self.orders.push(order);
                }
                !is_applied
            });

            if self.orders.len() == before {
                return pending;
            }
        }
    }

    /// Divides the orders into batches, and returns the first `limit` of them.
    ///
    /// # Errors
    ///
    /// If an order cannot be applied.
    pub fn batches(mut self, ledger: &Ledger, limit: usize) -> Result<Vec<Steps>, OperationError> {
        let batches = self.orders.chunks(ledger.batch_size).take(limit);
        batches
            .map(|orders| Steps::new(&mut self.state, orders, ledger.batch_size, ledger.domain))
            .collect()
    }

    /// Returns the operations of the pending transfers.
    pub fn transfers(&self) -> impl Iterator<Item = Operation> {
        self.orders.iter().filter_map(|order| match order {
            Order::Signed(transfer) => Some(transfer.operation),
            Order::Queued(..) => None,
        })
    }
}

impl<E: Engine> Store<E> {
    /// Opens the data of the rollup `ledger`.
    pub fn new(engine: E, ledger: &Ledger) -> Self {
        Self {
            engine,
            domain: ledger.domain,
        }
    }

    /// Checks a user's transfer, and stores it. A transfer that is already stored or executed is
    /// accepted again and changes nothing, so a user can repeat a request whose reply was lost.
    ///
    /// # Errors
    ///
    /// [`OperatorError`]. If the engine fails, the transfer may be stored nevertheless.
    pub fn accept(&self, ledger: &Ledger, transfer: &Transfer) -> Result<(), OperatorError> {
        if !ledger.is_signed(transfer) {
            return Err(Refusal::Signature.into());
        }
        if ledger.is_stale(transfer) {
            return Err(Refusal::Stale.into());
        }

        let pending = self.pending(ledger, transfer.operation.from)?;
        let outcome = ledger.outcome(transfer);
        if pending.contains(transfer) || outcome.is_some_and(|outcome| outcome.is_executed) {
            return Ok(());
        }

        let nonce = pending::next_nonce(ledger, &pending, transfer.operation)?;
        if transfer.nonce != nonce {
            return Err(Refusal::Nonce(nonce).into());
        }
        Ok(self.add(transfer)?)
    }

    /// Returns the first [`MAX_PENDING`] transfers of a sender that are
    /// [pending](Ledger::is_pending).
    ///
    /// # Errors
    ///
    /// [`OperatorError`].
    pub fn pending(&self, ledger: &Ledger, sender: u16) -> Result<Vec<Transfer>, OperatorError> {
        let entries = self.scan("pending", &sender.to_be_bytes(), MAX_READ, read_transfer)?;
        Ok(entries
            .into_iter()
            .filter_map(|(_, transfer)| transfer)
            .filter(|transfer| ledger.is_pending(transfer))
            .take(MAX_PENDING)
            .filter(|transfer| ledger.is_signed(transfer))
            .collect())
    }

    /// Stores a transfer without any check. It replaces a transfer with the same sender and nonce.
    ///
    /// # Errors
    ///
    /// If the engine fails. The transfer may be stored nevertheless.
    pub fn add(&self, transfer: &Transfer) -> storage::Result<()> {
        let (key, value) = self.entry(transfer);
        self.engine.write(Batch::new().put(key, value))
    }

    /// Returns whether [`Self::plan`] has a transfer to apply or to remove. This is much faster
    /// than a plan.
    ///
    /// # Errors
    ///
    /// [`OperatorError`].
    pub fn has_work(&self, ledger: &Ledger) -> Result<bool, OperatorError> {
        Ok(!self.actionable_entries(ledger)?.is_empty())
    }

    /// Returns the pending transfers, except those that are only kept for a reorganisation.
    fn actionable_entries(&self, ledger: &Ledger) -> Result<Vec<Entry>, OperatorError> {
        let mut pending = self.scan("pending", &[], MAX_READ, read_transfer)?;
        pending.retain(|(_, transfer)| {
            transfer
                .is_none_or(|transfer| ledger.is_pending(&transfer) || ledger.is_settled(&transfer))
        });
        Ok(pending)
    }

    /// Returns the operator's work. Brings the stored accounts up to date, and removes the
    /// transfers that are settled or forged.
    ///
    /// # Errors
    ///
    /// [`OperatorError`].
    pub fn plan(&self, ledger: &Ledger) -> Result<Plan, OperatorError> {
        let mut plan = Plan::from_queue(self.state(ledger)?, ledger)?;
        let mut pending = self.actionable_entries(ledger)?;

        // A node that lags behind may not know the sender yet.
        pending.retain(|(_, transfer)| {
            transfer.is_none_or(|transfer| plan.outcome.get(transfer.operation.from).is_ok())
        });

        // The senders take turns. In each turn, the sender whose last transfer is the oldest comes
        // first.
        let senders = ledger.operations().map(|(operation, _)| operation.from);
        let last_served: HashMap<u16, usize> = senders.zip(0..).collect();
        let turn = |transfer: Transfer| {
            let sender = transfer.operation.from;
            let next_nonce = plan.outcome.get(sender).ok()?.nonce;
            let turn = transfer.nonce.checked_sub(next_nonce)?;
            Some((turn, last_served.get(&sender).copied()))
        };
        pending.sort_by_key(|(_, transfer)| transfer.and_then(turn));
        pending.truncate(MAX_VERIFIED);

        // Treat settled and forged transfers like damaged ones, which are removed below.
        for (_, transfer) in &mut pending {
            transfer.take_if(|transfer| ledger.is_settled(transfer) || !ledger.is_signed(transfer));
        }

        // A genuine transfer that cannot be applied now stays: a reorganisation may have taken
        // away its ether, or may take away the exit that cancels it.
        let mut discarded = plan.append(pending, self.domain);
        discarded.retain(|(_, transfer)| transfer.is_none());
        self.write(discarded.into_iter().map(|(key, _)| (key, None)).collect())?;
        Ok(plan)
    }

    /// Returns the state at the contract's root: from the store, or else from the chain.
    fn state(&self, ledger: &Ledger) -> Result<State, OperatorError> {
        let stored = self.scan("account", &[], ledger.openings().len() + 1, |_, value| {
            read_account(value)
        })?;
        let accounts = stored.iter().map_while(|(_, account)| *account);
        let state = State::new(Accounts(accounts.collect()));
        if state.tree().root() == ledger.root {
            return Ok(state);
        }

        let state = ledger.state()?;
        let mut changes = Vec::new();
        for (number, account) in (0..=u16::MAX).zip(&state.accounts().0) {
            let key = [&self.prefix("account")[..], &number.to_be_bytes()].concat();
            if stored.get(usize::from(number)) != Some(&(key.clone(), Some(*account))) {
                changes.push((key, Some(account_bytes(account))));
            }
        }
        self.write(changes)?;
        Ok(state)
    }

    /// Returns the key and the value of a transfer.
    fn entry(&self, transfer: &Transfer) -> (Vec<u8>, Vec<u8>) {
        let Transfer {
            operation,
            nonce,
            signature,
            parties,
        } = transfer;

        let key = [
            &self.prefix("pending")[..],
            &operation.from.to_be_bytes(),
            &nonce.to_be_bytes(),
        ];

        let parties = parties.map(|parties| {
            [
                &number_bytes(parties.identity)[..],
                &signature_bytes(&parties.signature),
            ]
            .concat()
        });
        let value = [
            &operation.amount.to_be_bytes()[..],
            &operation.to.to_be_bytes(),
            &signature_bytes(signature),
            &parties.unwrap_or_default(),
        ];
        (key.concat(), value.concat())
    }

    fn prefix(&self, kind: &str) -> Vec<u8> {
        format!("rollup/{}/{kind}/", self.domain).into_bytes()
    }

    /// Returns the first `limit` keys of a kind that continue with `start`, with their content.
    /// `read` gets the key without the kind's prefix, and the value.
    fn scan<T>(
        &self,
        kind: &str,
        start: &[u8],
        limit: usize,
        read: fn(&[u8], &[u8]) -> T,
    ) -> Result<Vec<(Vec<u8>, T)>, OperatorError> {
        let prefix = self.prefix(kind);
        let entries = self.engine.scan(
            &KeyRange::prefix(&[&prefix[..], start].concat()),
            Direction::Forward,
        );

        let mut found = Vec::new();
        for entry in entries.take(limit) {
            let (key, value) = entry?;
            found.push((key.to_vec(), read(&key[prefix.len()..], &value)));
        }
        Ok(found)
    }

    /// Sets keys, and deletes those without a value.
    fn write(&self, changes: Vec<(Vec<u8>, Option<Vec<u8>>)>) -> storage::Result<()> {
        let mut transaction = Transaction::new(&self.engine);
        for (count, (key, value)) in (1..).zip(changes) {
            match value {
                Some(value) => transaction.put(key, value),
                None => transaction.delete(key),
            }
            if count % MAX_CHANGES == 0 {
                let full = std::mem::replace(&mut transaction, Transaction::new(&self.engine));
                full.commit()?;
            }
        }
        transaction.commit()
    }
}

fn account_bytes(account: &Account) -> Vec<u8> {
    let key = account.key.map(number_bytes);
    [
        key.as_flattened(),
        &account.balance.to_be_bytes(),
        &account.nonce.to_be_bytes(),
    ]
    .concat()
}

fn read_account(mut bytes: &[u8]) -> Option<Account> {
    Some(Account {
        key: [take_number(&mut bytes)?, take_number(&mut bytes)?],
        balance: u128::from_be_bytes(take(&mut bytes)?),
        nonce: u64::from_be_bytes(take(&mut bytes)?),
    })
}

fn read_transfer(mut key: &[u8], mut value: &[u8]) -> Option<Transfer> {
    let operation = Operation {
        amount: u128::from_be_bytes(take(&mut value)?),
        from: u16::from_be_bytes(take(&mut key)?),
        to: u16::from_be_bytes(take(&mut value)?),
        ..Operation::default()
    };
    Some(Transfer {
        operation,
        nonce: u64::from_be_bytes(key.try_into().ok()?),
        signature: take_signature(&mut value)?,
        parties: take_parties(&mut value),
    })
}

fn signature_bytes(Signature { r, s }: &Signature) -> Vec<u8> {
    [r[0], r[1], *s].map(number_bytes).concat()
}

fn take_parties(bytes: &mut &[u8]) -> Option<Parties> {
    Some(Parties {
        identity: take_number(bytes)?,
        signature: take_signature(bytes)?,
    })
}

fn take_signature(bytes: &mut &[u8]) -> Option<Signature> {
    Some(Signature {
        r: [take_number(bytes)?, take_number(bytes)?],
        s: take_number(bytes)?,
    })
}

/// Removes the first `N` bytes, and returns them.
fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    bytes.split_off(..N)?.try_into().ok()
}

fn take_number(bytes: &mut &[u8]) -> Option<Fr> {
    read_number(&take::<32>(bytes)?)
}
