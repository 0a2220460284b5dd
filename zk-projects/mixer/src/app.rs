//! The prover's copy of a mixer's state, built from the contract's events.
//!
//! Guarantees: deposits are added in the contract's order, each once. A withdrawal is prepared only for a note that is in the tree, belongs
//! to this contract, and is not known to be spent.
//!
//! Limits: the events are not verified; a wrong event leads to a root that the contract rejects. Notes are not stored.

use ark_bn254::Fr;
use storage::Engine;
use zk_store::{Batch, NullifierSet, StoreError, TreeStore};

use crate::note::Note;
use crate::statement::{ExtData, Private, Public, TREE};

const DEPOSITS: TreeStore<3> = TreeStore::new("mixer/deposits", TREE);
/// Storage key of the number of known withdrawals. Directories of earlier versions do not contain this key; the number is then 0.
const WITHDRAWALS: &[u8] = b"mixer/withdrawals";

/// An error from [`Mixer`].
#[derive(Debug, thiserror::Error)]
pub enum MixerError {
    /// The store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// An event was added out of order.
    #[error(
        "expected {event} {expected} next, but got {event} {found}: read the contract's events again, beginning with {event} {expected}"
    )]
    OutOfOrder {
        /// Kind of the event: `deposit` or `withdrawal`.
        event: &'static str,
        /// Index of the next event.
        expected: u64,
        /// Index of the event that was given.
        found: u64,
    },
    /// The commitment is not in the tree.
    #[error(
        "the note's deposit is not among the {known} known deposits: read the contract's new events first"
    )]
    NotDeposited {
        /// Number of deposits in the stored state.
        known: u64,
    },
    /// The note's deposit was already withdrawn.
    #[error("the note was already withdrawn")]
    Spent,
    /// The note belongs to another mixer contract.
    #[error("the note is for another chain or contract")]
    ForeignNote,
    /// The contract would pay ether to the zero address, where it is lost.
    #[error("the {payee} must not be the zero address: the ether would be lost")]
    Lost {
        /// The argument that is the zero address: `recipient`, or `relayer` if there is a fee.
        payee: &'static str,
    },
}

/// The deposits and withdrawals of one mixer contract, in a storage engine.
#[derive(Debug)]
pub struct Mixer<E> {
    engine: E,
    spent: NullifierSet,
}

impl<E: Engine> Mixer<E> {
    /// Opens the copy of the mixer's state that is stored in `engine`.
    pub fn new(engine: E) -> Self {
        Self {
            engine,
            spent: NullifierSet::new("mixer/spent"),
        }
    }

    /// Returns the number of known deposits, which is the index of the next deposit event to add.
    ///
    /// # Errors
    ///
    /// If the store fails.
    pub fn deposits(&self) -> Result<u64, MixerError> {
        Ok(DEPOSITS.leaves(&self.engine)?)
    }

    /// Returns the root after all known deposits.
    ///
    /// # Errors
    ///
    /// If the store fails.
    pub fn root(&self) -> Result<Fr, MixerError> {
        Ok(DEPOSITS.root(&self.engine)?)
    }

    /// Adds consecutive deposits and returns the new root. `first` is the contract's index of the first deposit in `commitments`.
    ///
    /// # Errors
    ///
    /// [`MixerError::OutOfOrder`], or [`MixerError::Store`] if the store fails.
    pub fn deposited(&mut self, first: u64, commitments: &[Fr]) -> Result<Fr, MixerError> {
        check_order("deposit", self.deposits()?, first)?;
        let mut batch = Batch::new();
        let (_, root) = DEPOSITS.append(&self.engine, commitments, &mut batch)?;
        self.engine.write(&batch).map_err(StoreError::from)?;
        Ok(root)
    }

    /// Returns the number of known withdrawals, which is the index of the next withdrawal event to add.
    ///
    /// # Errors
    ///
    /// If the store fails.
    pub fn withdrawals(&self) -> Result<u64, MixerError> {
        let value = self.engine.get(WITHDRAWALS).map_err(StoreError::from)?;
        let count = value.map(|value| value[..].try_into().map(u64::from_be_bytes));
        let count = count.transpose();
        Ok(count
            .map_err(|_| StoreError::damaged(WITHDRAWALS))?
            .unwrap_or(0))
    }

    /// Adds consecutive withdrawals. `first` is the contract's index of the first withdrawal in `nullifier_hashes`.
    ///
    /// # Errors
    ///
    /// [`MixerError::OutOfOrder`], or [`MixerError::Store`] if the store fails.
    pub fn withdrawn(&mut self, first: u64, nullifier_hashes: &[Fr]) -> Result<(), MixerError> {
        check_order("withdrawal", self.withdrawals()?, first)?;
        let mut batch = Batch::new();
        for nullifier_hash in nullifier_hashes {
            self.spent.insert(&mut batch, *nullifier_hash);
        }
        let count = first + nullifier_hashes.len() as u64;
        batch.put(WITHDRAWALS, count.to_be_bytes().to_vec());
        Ok(self.engine.write(&batch).map_err(StoreError::from)?)
    }

    /// Returns the inputs of the proof that withdraws `note` with the arguments in `call`.
    ///
    /// # Errors
    ///
    /// [`MixerError`].
    pub fn withdrawal(&self, note: &Note, call: &ExtData) -> Result<(Public, Private), MixerError> {
        if (note.chain_id, note.contract) != (call.chain_id, call.contract) {
            return Err(MixerError::ForeignNote);
        }
        if call.recipient == [0; 20] {
            return Err(MixerError::Lost { payee: "recipient" });
        }
        if call.relayer == [0; 20] && call.fee > 0 {
            return Err(MixerError::Lost { payee: "relayer" });
        }
        if self.spent.contains(&self.engine, note.nullifier_hash())? {
            return Err(MixerError::Spent);
        }
        let position = DEPOSITS.position(&self.engine, note.commitment())?;
        let position = position.ok_or(MixerError::NotDeposited {
            known: self.deposits()?,
        })?;
        let path = DEPOSITS.path(&self.engine, position)?;
        Ok((note.public(self.root()?, call), note.private(path)))
    }
}

fn check_order(event: &'static str, expected: u64, found: u64) -> Result<(), MixerError> {
    match found == expected {
        true => Ok(()),
        false => Err(MixerError::OutOfOrder {
            event,
            expected,
            found,
        }),
    }
}
