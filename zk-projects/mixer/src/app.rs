//! The prover's copy of a mixer's state, built from the contract's events.
//!
//! Guarantees: the stored tree follows the contract's deposits, also after a reorganisation of the
//! chain, and is compared with the contract's root. A withdrawal is prepared only for a note that
//! is in the tree and belongs to this contract.
//!
//! Limits: notes and withdrawals are not stored. The contract's events show whether a note is
//! spent.

use ark_bn254::Fr;
use gadgets::merkle::Path;
use merkle_store::{StoreError, TreeStore};
use storage::Engine;

use crate::note::Note;
use crate::statement::{ExtData, Private, Public, TREE};

const DEPOSITS: TreeStore<3> = TreeStore::new("mixer/deposits", TREE);

/// An error from [`Mixer`].
#[derive(Debug, thiserror::Error)]
pub enum MixerError {
    /// The store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The commitment is not in the tree.
    #[error(
        "the note's deposit is not among the contract's {known} deposits: it was never sent, or the chain has dropped it. Repeat `zk-prove mixer deposit` with this note"
    )]
    NotDeposited {
        /// Number of deposits in the stored state.
        known: u64,
    },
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

/// The deposits of one mixer contract, in a storage engine.
#[derive(Debug)]
pub struct Mixer<E> {
    engine: E,
    /// The contract's root.
    root: Fr,
    commitments: Vec<Fr>,
}

impl<E: Engine> Mixer<E> {
    /// Opens the tree that is stored in `engine`. The mixer has no deposits until [`Self::follow`]
    /// is called.
    pub fn new(engine: E) -> Self {
        Self {
            engine,
            root: DEPOSITS.empty_root(),
            commitments: Vec::new(),
        }
    }

    /// Updates the stored tree. `deposits` are all events `Deposited` of the contract in order,
    /// each as commitment and root.
    ///
    /// # Errors
    ///
    /// If the commitments do not lead to the last root, or the store fails.
    pub fn follow(&mut self, deposits: &[(Fr, Fr)]) -> Result<(), MixerError> {
        let commitments: Vec<Fr> = deposits.iter().map(|(commitment, _)| *commitment).collect();
        let root = deposits
            .last()
            .map_or(DEPOSITS.empty_root(), |(_, root)| *root);
        DEPOSITS.follow(&self.engine, &commitments, root)?;

        self.root = root;
        self.commitments = commitments;
        Ok(())
    }

    /// Returns the inputs of the proof that withdraws `note` with the arguments in `call`.
    ///
    /// # Errors
    ///
    /// [`MixerError`].
    pub fn withdrawal(&self, note: &Note, call: &ExtData) -> Result<(Public, Private), MixerError> {
        if note.contract != call.contract {
            return Err(MixerError::ForeignNote);
        }
        if call.recipient == [0; 20] {
            return Err(MixerError::Lost { payee: "recipient" });
        }
        if call.relayer == [0; 20] && call.fee > 0 {
            return Err(MixerError::Lost { payee: "relayer" });
        }

        let path = match self.stored_path(note.commitment()) {
            Some(path) => Some(path),
            // An inner node may be out of date, so compute the path from the leaves.
            None => DEPOSITS
                .load(&self.engine, self.root)?
                .path_of(note.commitment()),
        };
        let Some(path) = path else {
            // Compare the chain ids only now: after a fork, the tree has notes with the old id.
            if note.chain_id != call.chain_id {
                return Err(MixerError::ForeignNote);
            }
            return Err(MixerError::NotDeposited {
                known: self.commitments.len() as u64,
            });
        };

        Ok((note.public(self.root, call), note.private(path)))
    }

    /// Reads a path from the store. Returns `None` unless it leads to the contract's root.
    fn stored_path(&self, commitment: Fr) -> Option<Path<3>> {
        let position = self
            .commitments
            .iter()
            .position(|other| *other == commitment)?;
        let path = DEPOSITS.path(&self.engine, position as u64).ok()?;
        (path.root(commitment) == self.root).then_some(path)
    }
}
