//! The Merkle tree of a group's members. Members use the tree to prepare proofs, and a verifier uses it to accept the members' messages
//! (*signals*).
//!
//! Guarantees: a proof stays valid when leaves are added, because earlier roots stay known. [`Group::accept`] accepts one signal from each
//! member in each *scope*, which is the subject of the signal. It stores the signal's nullifier before it returns.
//!
//! Limits: [`Group`] does not verify proofs; the caller must do that before [`Group::accept`]. [`Group`] does not know which member a leaf
//! belongs to.

use ark_bn254::Fr;
use gadgets::nullifier;
use storage::Engine;
use zk_store::{Batch, NullifierSet, StoreError, TreeStore};

use crate::identity::Identity;
use crate::statement::{Private, Public, PublicValue, TREE, ValuePath, leaf_of};

const LEAVES: TreeStore<3> = TreeStore::new("merkle/leaves", TREE);
/// Maximum number of leaves that are added in one batch. Such a batch, which also contains the new inner nodes, stays within the limits of
/// every storage engine.
const PIECE: usize = 1 << 12;

/// An error from [`Group`].
#[derive(Debug, thiserror::Error)]
pub enum GroupError {
    /// The store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The leaf is not in the tree.
    #[error("the leaf is not among the {leaves} leaves of the tree")]
    NotMember {
        /// Number of leaves in the tree.
        leaves: u64,
    },
    /// The proof is for a root that the tree never had.
    #[error("public.root: the tree never had this root")]
    UnknownRoot,
    /// The proof is for a different subject (scope) than the verifier expects.
    #[error("public.scope: the proof is for another subject (scope) than the current one")]
    ForeignScope,
    /// The member has already sent a message for this subject (scope).
    #[error("public.nullifier: this member has already sent a message for this subject (scope)")]
    NullifierUsed,
}

/// The error for an invalid line in a file of leaves.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {problem}")]
pub struct LeavesError {
    /// Number of the line, from 1.
    pub line: usize,
    /// The reason why the line is not a valid number.
    pub problem: proof::field_text::NumberError,
}

/// Reads the field elements in a file's text: one per line, decimal or hexadecimal with the prefix `0x`. Skips empty lines and lines that
/// begin with `#`.
///
/// # Errors
///
/// [`LeavesError`].
pub fn read_leaves(text: &str) -> Result<Vec<Fr>, LeavesError> {
    let lines = text.lines().map(str::trim).enumerate();
    let numbers = lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#'));
    let read = numbers.map(|(index, line)| {
        proof::field_text::parse(line).map_err(|problem| LeavesError {
            line: index + 1,
            problem,
        })
    });
    read.collect()
}

/// The tree and the used nullifiers of a group, in a storage engine.
#[derive(Debug)]
pub struct Group<E> {
    engine: E,
    used_nullifiers: NullifierSet,
}

impl<E: Engine> Group<E> {
    /// Creates a group whose state is stored in `engine`.
    pub fn new(engine: E) -> Self {
        Self {
            engine,
            used_nullifiers: NullifierSet::new("merkle/heard"),
        }
    }

    /// Returns the number of leaves in the tree.
    ///
    /// # Errors
    ///
    /// If the store fails.
    pub fn leaves(&self) -> Result<u64, GroupError> {
        Ok(LEAVES.leaves(&self.engine)?)
    }

    /// Returns the tree's current root.
    ///
    /// # Errors
    ///
    /// If the store fails.
    pub fn root(&self) -> Result<Fr, GroupError> {
        Ok(LEAVES.root(&self.engine)?)
    }

    /// Adds members' leaves and returns the new root. Writes a long list in several batches: after a crash, the tree may contain only the
    /// first part of the list.
    ///
    /// # Errors
    ///
    /// If the store fails.
    pub fn add(&mut self, leaves: &[Fr]) -> Result<Fr, GroupError> {
        for piece in leaves.chunks(PIECE) {
            let mut batch = Batch::new();
            LEAVES.append(&self.engine, piece, &mut batch)?;
            self.engine.write(&batch).map_err(StoreError::from)?;
        }
        self.root()
    }

    /// Adds the hashes of public values as leaves, and returns the new root.
    ///
    /// # Errors
    ///
    /// If the store fails.
    pub fn add_values(&mut self, values: &[Fr]) -> Result<Fr, GroupError> {
        let leaves: Vec<Fr> = values.iter().map(|value| leaf_of(*value)).collect();
        self.add(&leaves)
    }

    /// Returns the inputs of the proof with which a member sends a message (signal).
    ///
    /// # Errors
    ///
    /// [`GroupError::NotMember`], or [`GroupError::Store`] if the store fails.
    pub fn prepare_signal(
        &self,
        member: &Identity,
        scope: Fr,
        signal: Fr,
    ) -> Result<(Public, Private), GroupError> {
        let (root, path) = self.find(member.leaf())?;
        let public = Public {
            root,
            nullifier: nullifier::scoped(member.secret(), scope),
            scope,
            signal,
        };
        let private = Private {
            secret: member.secret(),
            position: path.position,
            path: path.path,
        };
        Ok((public, private))
    }

    /// Returns the inputs of the proof that a public value is in the tree.
    ///
    /// # Errors
    ///
    /// [`GroupError::NotMember`], or [`GroupError::Store`] if the store fails.
    pub fn prepare_value_proof(
        &self,
        value: Fr,
        signal: Fr,
    ) -> Result<(PublicValue, ValuePath), GroupError> {
        let (root, path) = self.find(leaf_of(value))?;
        let public = PublicValue {
            root,
            leaf: value,
            signal,
        };
        Ok((public, path))
    }

    fn find(&self, leaf: Fr) -> Result<(Fr, ValuePath), GroupError> {
        let position = LEAVES.position(&self.engine, leaf)?;
        let position = position.ok_or(GroupError::NotMember {
            leaves: self.leaves()?,
        })?;
        let path = LEAVES.path(&self.engine, position)?;
        let path = ValuePath {
            position,
            path: path.siblings,
        };
        Ok((self.root()?, path))
    }

    /// Accepts a member's message (signal) whose proof the caller has verified, and stores its nullifier. `scope` is the subject for which
    /// messages are accepted now. Returns the number of leaves that the tree had when the proof was made. The sender is hidden among the
    /// members with these leaves.
    ///
    /// # Errors
    ///
    /// [`GroupError::ForeignScope`], [`GroupError::UnknownRoot`], [`GroupError::NullifierUsed`], or [`GroupError::Store`] if the store fails.
    pub fn accept(&mut self, public: &Public, scope: Fr) -> Result<u64, GroupError> {
        if public.scope != scope {
            return Err(GroupError::ForeignScope);
        }
        let known = LEAVES.leaf_count_at_root(&self.engine, public.root)?;
        let members = known.ok_or(GroupError::UnknownRoot)?;
        // A member's nullifier is different in each scope, so one set of used nullifiers is enough for all scopes.
        if self
            .used_nullifiers
            .contains(&self.engine, public.nullifier)?
        {
            return Err(GroupError::NullifierUsed);
        }
        let mut batch = Batch::new();
        self.used_nullifiers.insert(&mut batch, public.nullifier);
        self.engine.write(&batch).map_err(StoreError::from)?;
        Ok(members)
    }
}
