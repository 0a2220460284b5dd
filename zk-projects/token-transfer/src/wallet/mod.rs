//! A wallet: finds the owner's notes among the contract's events, and prepares transfers.
//!
//! # What it is
//!
//! [`Wallet::scan`] reads the contract's events in order, adds them to the tree, tries to decrypt
//! each new note, and marks notes as spent whose nullifiers appear. [`Wallet::follow`] also undoes
//! events that the chain has dropped, and compares the tree with the contract's root.
//! [`Wallet::prepare`] chooses notes and computes what is proved and sent.
//!
//! # What it guarantees
//!
//! An event is applied completely or not at all. The balance includes a note only if the note
//! matches its commitment in the tree, and only until its nullifier appears. The order of payment
//! and change is random.
//!
//! # Limits
//!
//! The wallet checks only that the events' commitments lead to the root, and only in
//! [`Wallet::follow`]. Wrong events can show notes that do not exist, and make balance and history
//! wrong.
//!
//! The directory holds no keys, but values and blindings of notes: an attacker who reads it learns
//! the history, recognises when these notes are spent, and cannot spend anything. A transfer spends
//! at most two notes; [`Wallet::merges`] plans the transfers that a larger payment needs first.
//!
//! # How it works
//!
//! ```text
//! token/pairs/...              the tree
//! token/event/INDEX            the event of a transfer, for rescans
//! wallet/note/POSITION         value, blinding, other commitment of the pair
//! wallet/nullifier/NUMBER      position of the note whose nullifier it is
//! wallet/spent/POSITION        (empty) the note is spent
//! wallet/history/INDEX         received, spent, amount in, amount out, of an event with a note of this wallet
//! wallet/owner                 public key of the notes' owner
//! wallet/rescan                (empty) a rescan began and did not end
//! ```

mod event;
mod order;

use std::fmt;

use ark_bn254::Fr;
use gadgets::encoding::{number_bytes, read_number};
use gadgets::merkle::MerkleError;
use gadgets::nullifier;
use gadgets::poseidon::hash;
use merkle_store::{StoreError, Transaction, TreeStore};
use storage::{Batch, Direction, Engine, KeyRange, Reader};

pub use event::Event;
pub use order::{PreparedTransfer, TransferRequest};

use crate::keys::Keys;
use crate::note::{Note, UnsafeAddress, decrypt_note};
use crate::statement::TREE;

const EVENTS: &[u8] = b"token/event/";
/// The key that exists while the stored notes may not match the stored events.
const RESCAN: &[u8] = b"wallet/rescan";
/// Number of events that are stored with one write.
const EVENTS_PER_WRITE: usize = 1024;

const TREE_NAME: &str = "token/pairs";
const PAIRS: TreeStore<3> = TreeStore::new(TREE_NAME, TREE);

/// An error from [`Wallet`]. The messages contain no amounts, because they may be written to a log
/// that others can read.
#[derive(thiserror::Error)]
pub enum WalletError {
    /// The store failed.
    #[error("{}", without_keys(.0))]
    Store(StoreError),
    /// An event was given out of order.
    #[error(
        "expected transfer {expected} next, but got transfer {found}: read the contract's events again, beginning with transfer {expected}"
    )]
    OutOfOrder {
        /// Index of the next event.
        expected: u64,
        /// Index of the event that was given.
        found: u64,
    },
    /// The directory belongs to a wallet with other keys.
    #[error("the directory belongs to a wallet with other keys")]
    ForeignKeys,
    /// The request or the recipient's address is for another pool than the wallet's keys.
    #[error(
        "the address is for another chain or contract, so its owner would never find the tokens: ask for the address in this pool"
    )]
    ForeignPool,
    /// The pool is full, or the request asks for no new notes, and the amount is not the value of a
    /// note.
    #[error(
        "without room for new notes, the pool can only pay out whole notes: withdraw exactly the value of one note"
    )]
    NotAWholeNote {
        /// The values of the wallet's notes.
        values: Vec<u128>,
    },
    /// A note of the transfer in [`TransferRequest::replaces`] is spent.
    #[error(
        "a note of the earlier transfer is spent: it or another attempt of this payment may have taken effect. Compare the event that spent the note with all attempts, and wait until it is final, before you pay again"
    )]
    ReplacedIsSpent,
    /// The transfer in [`TransferRequest::replaces`] was a deposit, or the chain has dropped its
    /// notes.
    #[error(
        "the earlier transfer spends no note that is on the chain now, so it cannot be replaced, and it can still take effect: do not pay again"
    )]
    ReplacedIsUnknown,
    /// The notes of the transfer in [`TransferRequest::replaces`] are worth less than the new
    /// transfer needs.
    #[error(
        "the notes of the earlier transfer are not enough, and it can still take effect: repeat it with a lower fee, or cancel it by sending its notes to yourself"
    )]
    ReplacedIsTooSmall,
    /// A rescan has failed, so notes may be missing or already spent.
    #[error("a rescan of the wallet has failed: open the wallet again")]
    RescanUnfinished,
    /// The balance is too small.
    #[error("the balance is too small for this transfer")]
    Insufficient {
        /// Amount that the transfer needs.
        needed: u128,
        /// The wallet's balance.
        balance: u128,
    },
    /// The balance is large enough, but the two largest notes together are not. See
    /// [`Wallet::merges`].
    #[error(
        "a transfer can spend only two notes, and the two largest are not enough: merge them first"
    )]
    Scattered {
        /// Amount that the transfer needs.
        needed: u128,
        /// Sum of the two largest notes.
        largest: u128,
    },
    /// The balance is large enough for the transfer, but not for the fees of its merges.
    #[error(
        "the balance does not cover the fees for merging its notes: send less, or choose a relayer with a lower fee"
    )]
    MergesTooExpensive,
    /// The sum of the amounts does not fit in 128 bits.
    #[error("the sum of the amounts does not fit in 128 bits")]
    TooLarge,
    /// The fee is larger than the withdrawn amount.
    #[error("the fee is larger than the withdrawn amount: the fee is paid from this amount")]
    Fee,
    /// The recipient's address is not safe to use.
    #[error(transparent)]
    Address(#[from] UnsafeAddress),
    /// The tokens would go to an account that cannot use them, such as the zero address.
    #[error("the {payee} must not be {account}: the tokens would be lost")]
    Lost {
        /// The argument with this account: `recipient` or `relayer`.
        payee: &'static str,
        /// Description of the account, such as `the zero address`.
        account: &'static str,
    },
}

/// Prints the message, so that `unwrap` does not show amounts either.
impl fmt::Debug for WalletError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, out)
    }
}

/// Returns the message of `error`, unless it may name a record. The name of a record shows which
/// note or transfer is the owner's.
fn without_keys(error: &StoreError) -> String {
    match error {
        StoreError::Storage(storage::Error::Corrupt { .. })
        | StoreError::Damaged { .. }
        | StoreError::Tree(_) => {
            "the wallet's store is damaged: delete it, and build it again from the seed and the chain".to_owned()
        }
        other => other.to_string(),
    }
}

impl From<StoreError> for WalletError {
    fn from(error: StoreError) -> Self {
        Self::Store(error)
    }
}

impl From<storage::Error> for WalletError {
    fn from(error: storage::Error) -> Self {
        Self::Store(error.into())
    }
}

/// An unspent note of the wallet's owner.
#[derive(Clone, PartialEq, Eq)]
pub struct OwnNote {
    /// Position of the note: twice the index of its leaf in the tree, plus one for the second note
    /// of the leaf.
    pub position: u64,
    /// The commitment to the other note in the same leaf. Each leaf of the tree is the hash of two
    /// commitments.
    pub other: Fr,
    /// Amount, owner and blinding of the note.
    pub note: Note,
}

/// A transfer in the wallet's history. Amounts are in the token's smallest unit.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Entry {
    /// Position among all transfers of the contract, counted from 0.
    pub index: u64,
    /// Sum of the new notes that belong to the owner.
    pub received: u128,
    /// Sum of the owner's notes that were spent.
    pub spent: u128,
    /// Amount that was deposited.
    pub amount_in: u128,
    /// Amount that was withdrawn, including the fee.
    pub amount_out: u128,
}

proof::secret_debug!(OwnNote, Entry, TransferRequest);

/// The notes and the history of one owner, in a storage engine.
pub struct Wallet<E> {
    engine: E,
    keys: Keys,
}

/// Does not print the engine, which contains the notes.
impl<E> fmt::Debug for Wallet<E> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Wallet").finish_non_exhaustive()
    }
}

impl<E: Engine> Wallet<E> {
    /// Opens the wallet in `engine`, which must be empty or belong to the same keys. Completes a
    /// rescan that was interrupted.
    ///
    /// # Errors
    ///
    /// [`WalletError::ForeignKeys`], or [`WalletError::Store`] if the store fails.
    pub fn open(engine: E, keys: Keys) -> Result<Self, WalletError> {
        let owner = number_bytes(keys.address().owner);
        match engine.get(b"wallet/owner")? {
            Some(found) if found[..] != owner => return Err(WalletError::ForeignKeys),
            Some(_) => {}
            None => engine.put(b"wallet/owner", &owner)?,
        }

        let mut wallet = Self { engine, keys };
        if wallet.engine.contains(RESCAN)? {
            wallet.rescan()?;
        }
        Ok(wallet)
    }

    /// Returns the owner's keys.
    #[must_use]
    pub fn keys(&self) -> &Keys {
        &self.keys
    }

    /// Returns the number of events that were scanned, which is also the index of the next event.
    ///
    /// # Errors
    ///
    /// If the store fails.
    pub fn scanned(&self) -> Result<u64, WalletError> {
        let mut keys = self
            .engine
            .scan_keys(&KeyRange::prefix(EVENTS), Direction::Reverse);
        let Some(key) = keys.next().transpose()? else {
            return Ok(0);
        };

        let last = key[EVENTS.len()..].try_into().map(u64::from_be_bytes);
        Ok(last.map_err(|_| StoreError::damaged(&key))? + 1)
    }

    /// Returns the tree's root after all scanned events.
    ///
    /// # Errors
    ///
    /// If the store fails.
    pub fn root(&self) -> Result<Fr, WalletError> {
        Ok(PAIRS.root(&self.engine)?)
    }

    /// Applies the next event of the contract.
    ///
    /// # Errors
    ///
    /// [`WalletError::OutOfOrder`], or [`WalletError::Store`] if the store fails.
    pub fn scan(&mut self, event: &Event) -> Result<(), WalletError> {
        let expected = self.scanned()?;
        if event.index != expected {
            return Err(WalletError::OutOfOrder {
                expected,
                found: event.index,
            });
        }

        self.append(std::slice::from_ref(event))
    }

    /// Applies the next events with one write.
    fn append(&mut self, events: &[Event]) -> Result<(), WalletError> {
        let mut transaction = Transaction::new(&self.engine);
        let first_leaf = PAIRS.leaves(&transaction)?;
        let mut leaves = Vec::new();
        for event in events {
            transaction.put(event_key(event.index), event.to_bytes());
            self.apply_event(event, first_leaf + leaves.len() as u64, &mut transaction)?;
            if event.adds_leaf() {
                leaves.push(hash(&event.commitments));
            }
        }

        PAIRS.append(&mut transaction, &leaves)?;
        Ok(transaction.commit()?)
    }

    /// Updates the wallet. `events` are all transfers of the contract in order, and `root` is the
    /// contract's latest root. Undoes stored events that differ from `events`, as after a
    /// reorganisation of the chain, and applies the new ones. `progress` gets the number of events
    /// that are done.
    ///
    /// # Errors
    ///
    /// If the events are not numbered from 0, do not lead to `root`, or the store fails. After a
    /// wrong root, balance and history are wrong until a call with the right events succeeds.
    pub fn follow(
        &mut self,
        events: &[Event],
        root: Fr,
        mut progress: impl FnMut(u64),
    ) -> Result<(), WalletError> {
        for (expected, event) in (0..).zip(events) {
            let found = event.index;
            if found != expected {
                return Err(WalletError::OutOfOrder { expected, found });
            }
        }

        let mut unchanged = 0;
        let stored = self
            .engine
            .scan(&KeyRange::prefix(EVENTS), Direction::Forward);
        for (entry, event) in stored.zip(events) {
            let (_, bytes) = entry?;
            if bytes != event.to_bytes() {
                break;
            }
            unchanged += 1;
        }
        let (kept, new) = events.split_at(unchanged);

        // Undo the stored events that the chain no longer has.
        let dropped = unchanged as u64..self.scanned()?;
        if !dropped.is_empty() {
            let mut transaction = Transaction::new(&self.engine);
            let leaves = kept.iter().filter(|event| event.adds_leaf()).count();
            PAIRS.truncate(&mut transaction, leaves as u64)?;
            for index in dropped {
                transaction.delete(event_key(index));
            }
            transaction.put(RESCAN, Vec::new());
            transaction.commit()?;
        }

        // An earlier call may have failed during its rescan.
        if self.engine.contains(RESCAN)? {
            self.rescan()?;
        }

        for chunk in new.chunks(EVENTS_PER_WRITE) {
            progress(chunk[0].index);
            self.append(chunk)?;
        }

        if self.root()? == root {
            Ok(())
        } else {
            Err(StoreError::WrongRoot { tree: TREE_NAME }.into())
        }
    }

    /// Deletes the list of notes and builds it again from the stored events. If an event cannot be
    /// read, nothing is deleted. If the store fails later, the wallet cannot be used until
    /// [`Self::open`] or [`Self::follow`] repeats the rescan.
    ///
    /// # Errors
    ///
    /// If the store fails.
    pub fn rescan(&mut self) -> Result<(), WalletError> {
        let events = self.scanned()?;
        // Check that all events can be read, before anything is deleted. Do not keep the events in
        // memory: there may be a million.
        for index in 0..events {
            self.event(index)?;
        }

        let mut batch = Batch::new();
        for kind in ["note", "nullifier", "spent", "history"] {
            batch.delete_range(KeyRange::prefix(format!("wallet/{kind}/").as_bytes()));
        }
        batch.put(RESCAN, Vec::new());
        self.engine.write(&batch)?;

        let mut leaf = 0;
        for first in (0..events).step_by(EVENTS_PER_WRITE) {
            let mut transaction = Transaction::new(&self.engine);
            for index in (first..events).take(EVENTS_PER_WRITE) {
                let event = self.event(index)?;
                self.apply_event(&event, leaf, &mut transaction)?;
                leaf += u64::from(event.adds_leaf());
            }
            // Write after every chunk. Other users can see when a process waits for the disk, and
            // must not learn which events are ours.
            transaction.put(RESCAN, Vec::new());
            transaction.commit()?;
        }

        let mut batch = Batch::new();
        batch.delete(RESCAN);
        Ok(self.engine.write(&batch)?)
    }

    /// Reads a stored event.
    fn event(&self, index: u64) -> Result<Event, WalletError> {
        let key = event_key(index);
        let missing = MerkleError::Missing {
            level: 0,
            position: index,
        };
        let bytes = self.engine.get(&key)?.ok_or(StoreError::Tree(missing))?;
        let event = Event::from_bytes(index, &bytes).ok_or_else(|| StoreError::damaged(&key))?;
        Ok(event)
    }

    /// Stores the notes that the event creates in the leaf `leaf`, marks spent notes, and adds the
    /// transfer to the history.
    fn apply_event(
        &self,
        event: &Event,
        leaf: u64,
        transaction: &mut Transaction<'_>,
    ) -> Result<(), WalletError> {
        let mut entry = Entry {
            index: event.index,
            received: 0,
            spent: 0,
            amount_in: event.amount_in,
            amount_out: event.amount_out,
        };
        let mut concerns_us = false;

        for spent in event.nullifiers {
            let key = nullifier_key(spent);
            let Some(position) = transaction.get(&key)? else {
                continue;
            };
            let note = self
                .note(transaction, &position)?
                .ok_or_else(|| StoreError::damaged(&key))?;
            entry.spent = entry.spent.saturating_add(note.note.value);
            transaction.put(spent_key(note.position), Vec::new());
            concerns_us = true;
        }

        for side in 0..2 {
            let commitment = event.commitments[side];
            let Some(note) = decrypt_note(&self.keys, commitment, &event.ciphertexts[side]) else {
                continue;
            };
            let position = 2 * leaf + side as u64;
            entry.received = entry.received.saturating_add(note.value);
            concerns_us |= note.value > 0;

            // A transfer publishes only the nullifier of a spent note. Store it now, so that the
            // loop above recognises it in a later event.
            let nullifier = nullifier::for_note(self.keys.secret_key(), commitment, position);
            let own = OwnNote {
                position,
                other: event.commitments[1 - side],
                note,
            };
            transaction.put(note_key(&position.to_be_bytes()), own.to_bytes());
            transaction.put(nullifier_key(nullifier), position.to_be_bytes().to_vec());
        }

        if concerns_us {
            transaction.put(history_key(event.index), entry.to_bytes());
        }
        Ok(())
    }

    /// Returns the unspent notes in the order of their positions in the tree, without notes of
    /// value 0.
    ///
    /// # Errors
    ///
    /// [`WalletError::RescanUnfinished`], or if the store fails.
    pub fn notes(&self) -> Result<Vec<OwnNote>, WalletError> {
        self.refuse_during_rescan()?;

        let prefix = note_key(&[]);
        let mut notes = Vec::new();
        for entry in self
            .engine
            .scan(&KeyRange::prefix(&prefix), Direction::Forward)
        {
            let (key, value) = entry?;
            let owner = self.keys.address().owner;
            let note = OwnNote::from_bytes(&key[prefix.len()..], &value, owner);
            let note = note.ok_or_else(|| StoreError::damaged(&key))?;
            if note.note.value > 0 && !self.engine.contains(&spent_key(note.position))? {
                notes.push(note);
            }
        }
        Ok(notes)
    }

    /// Returns the sum of all unspent notes, in the token's smallest unit.
    ///
    /// # Errors
    ///
    /// As [`Self::notes`].
    pub fn balance(&self) -> Result<u128, WalletError> {
        Ok(order::sum(&self.notes()?))
    }

    /// Returns the transfers that changed this wallet, in the contract's order.
    ///
    /// # Errors
    ///
    /// As [`Self::notes`].
    pub fn history(&self) -> Result<Vec<Entry>, WalletError> {
        self.refuse_during_rescan()?;
        let prefix = b"wallet/history/";
        let entries = self
            .engine
            .scan(&KeyRange::prefix(prefix), Direction::Forward);
        let read = entries.map(|entry| {
            let (key, value) = entry?;
            let entry = Entry::from_bytes(&key[prefix.len()..], &value);
            entry.ok_or_else(|| StoreError::damaged(&key).into())
        });
        read.collect()
    }

    fn refuse_during_rescan(&self) -> Result<(), WalletError> {
        if self.engine.contains(RESCAN)? {
            Err(WalletError::RescanUnfinished)
        } else {
            Ok(())
        }
    }

    fn note(&self, store: &impl Reader, position: &[u8]) -> Result<Option<OwnNote>, WalletError> {
        let key = note_key(position);
        let Some(value) = store.get(&key)? else {
            return Ok(None);
        };
        let note = OwnNote::from_bytes(position, &value, self.keys.address().owner);
        Ok(Some(note.ok_or_else(|| StoreError::damaged(&key))?))
    }
}

fn event_key(index: u64) -> Vec<u8> {
    [EVENTS, &index.to_be_bytes()[..]].concat()
}

fn note_key(position: &[u8]) -> Vec<u8> {
    [b"wallet/note/", position].concat()
}

fn nullifier_key(nullifier: Fr) -> Vec<u8> {
    [b"wallet/nullifier/", &number_bytes(nullifier)[..]].concat()
}

fn spent_key(position: u64) -> Vec<u8> {
    [b"wallet/spent/", &position.to_be_bytes()[..]].concat()
}

fn history_key(index: u64) -> Vec<u8> {
    [b"wallet/history/", &index.to_be_bytes()[..]].concat()
}

impl OwnNote {
    fn to_bytes(&self) -> Vec<u8> {
        [
            &self.note.value.to_be_bytes()[..],
            &number_bytes(self.note.blinding),
            &number_bytes(self.other),
        ]
        .concat()
    }

    fn from_bytes(position: &[u8], bytes: &[u8], owner: Fr) -> Option<Self> {
        let (value, rest) = bytes.split_first_chunk::<16>()?;
        let (blinding, other) = rest.split_first_chunk::<32>()?;
        Some(Self {
            position: u64::from_be_bytes(position.try_into().ok()?),
            other: read_number(other)?,
            note: Note {
                value: u128::from_be_bytes(*value),
                owner,
                blinding: read_number(blinding)?,
            },
        })
    }
}

impl Entry {
    fn to_bytes(self) -> Vec<u8> {
        let amounts = [self.received, self.spent, self.amount_in, self.amount_out];
        amounts.map(u128::to_be_bytes).concat()
    }

    fn from_bytes(index: &[u8], bytes: &[u8]) -> Option<Self> {
        let (amounts, []) = bytes.as_chunks::<16>() else {
            return None;
        };
        let [received, spent, amount_in, amount_out] = amounts.try_into().ok()?;
        Some(Self {
            index: u64::from_be_bytes(index.try_into().ok()?),
            received: u128::from_be_bytes(received),
            spent: u128::from_be_bytes(spent),
            amount_in: u128::from_be_bytes(amount_in),
            amount_out: u128::from_be_bytes(amount_out),
        })
    }
}
