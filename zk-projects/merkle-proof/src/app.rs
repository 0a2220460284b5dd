//! The Merkle tree of a group's members. Members use the tree to prepare proofs for their
//! messages (*signals*), which the contract verifies.
//!
//! Guarantees: only the leaves of the contract's root are members.
//!
//! Limits: [`Group`] does not know which member a leaf belongs to. Only one process may add leaves.

use std::collections::BTreeSet;

use ark_bn254::Fr;
use ark_ff::AdditiveGroup;
use gadgets::merkle::Tree;
use gadgets::nullifier;
use merkle_store::{NumberSet, StoreError, Transaction, TreeStore};
use storage::Engine;

use crate::root_log;
use crate::statement::{Private, Public, PublicValue, TREE, ValuePath, leaf_of_value};
use gadgets::identity::Identity;

const LEAVES: TreeStore<3> = TreeStore::new("merkle/leaves", TREE);
/// Maximum number of values that are recorded in one transaction, which then stays within the
/// limits of every storage engine.
const VALUES_PER_TRANSACTION: usize = 1 << 12;

/// An error from [`Group`].
#[derive(Debug, thiserror::Error)]
pub enum GroupError {
    /// The store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The store does not contain the leaves of the group's root.
    #[error(
        "the stored leaves do not lead to the group's root: import an exported list with `add --list`, or add the group's files again, in their original order"
    )]
    LeavesLost,
    /// An imported list does not have the group's root.
    #[error("the list does not lead to the group's root")]
    WrongList,
    /// The store has the leaves of an earlier root again, but not yet those of the group's root.
    #[error("the first {leaves} leaves are restored: add the group's next file")]
    PartlyRestored {
        /// Number of leaves in the store.
        leaves: u64,
    },
    /// The leaf is not in the tree.
    #[error("the leaf is not among the {leaves} leaves of the tree")]
    NotMember {
        /// Number of leaves in the tree.
        leaves: u64,
    },
}

/// The tree of a group, in a storage engine.
#[derive(Debug)]
pub struct Group<E> {
    engine: E,
    /// The root that decides which stored leaves are members.
    root: Fr,
    earlier_roots: BTreeSet<Fr>,
    /// The leaves that belong to public values.
    values: NumberSet,
}

impl<E: Engine> Group<E> {
    /// Creates a group without members in `engine`.
    pub fn new(engine: E) -> Self {
        Self::at_root(engine, LEAVES.empty_root())
    }

    /// Opens the group with the root `root`, such as the root in a contract. Stored leaves that do
    /// not belong to this root are ignored. The leaves of each root that [`Self::add`] returns
    /// stay in the store, so the group can be opened at any of these roots.
    pub fn at_root(engine: E, root: Fr) -> Self {
        Self {
            engine,
            root,
            earlier_roots: BTreeSet::new(),
            values: NumberSet::new("merkle/values"),
        }
    }

    /// Sets the roots that the group has had. [`Self::add`] can then restore lost leaves step by
    /// step.
    #[must_use]
    pub fn with_earlier_roots(mut self, roots: impl IntoIterator<Item = Fr>) -> Self {
        self.earlier_roots.extend(roots);
        self
    }

    /// Closes the group, and returns its store.
    pub fn into_engine(self) -> E {
        self.engine
    }

    /// Returns the leaves in their order, for [`Self::import`].
    ///
    /// # Errors
    ///
    /// [`GroupError::LeavesLost`], or [`GroupError::Store`] if the store fails.
    pub fn all_leaves(&self) -> Result<Vec<Fr>, GroupError> {
        Ok(self.load()?.all_leaves().to_vec())
    }

    /// Returns the leaves that belong to public values, sorted.
    ///
    /// # Errors
    ///
    /// If the store fails.
    pub fn value_leaves(&self) -> Result<Vec<Fr>, GroupError> {
        Ok(self.values.all(&self.engine)?)
    }

    /// Stores the leaves from another person's copy of the group.
    ///
    /// # Errors
    ///
    /// [`GroupError::WrongList`], or [`GroupError::Store`] if the store fails.
    pub fn import(&self, leaves: &[Fr], value_leaves: &[Fr]) -> Result<(), GroupError> {
        // Zeros at the end of a list do not change its root, but would move the next leaves.
        let last = leaves.iter().rposition(|leaf| *leaf != Fr::ZERO);
        let leaves = &leaves[..last.map_or(0, |last| last + 1)];

        let mut tree = Tree::new(TREE);
        tree.append(leaves).map_err(StoreError::from)?;
        if tree.root() != self.root {
            return Err(GroupError::WrongList);
        }

        self.mark_as_values(value_leaves)?;
        Ok(LEAVES.follow(&self.engine, tree.all_leaves(), tree.root())?)
    }

    /// Returns the number of leaves in the tree: members and public values. Returns 0 if the leaves
    /// are lost.
    ///
    /// # Errors
    ///
    /// If the store fails.
    pub fn leaves(&self) -> Result<u64, GroupError> {
        if let Ok(Some(count)) = LEAVES.leaf_count_at_root(&self.engine, self.root) {
            return Ok(count);
        }
        match self.load() {
            Err(GroupError::LeavesLost) => Ok(0),
            tree => Ok(tree?.leaves()),
        }
    }

    /// Returns the number of members: the leaves that are not public values.
    ///
    /// # Errors
    ///
    /// If the store fails.
    pub fn members(&self) -> Result<u64, GroupError> {
        let values = self.value_leaves()?;
        let tree = self.load()?;
        let members = tree
            .all_leaves()
            .iter()
            .filter(|leaf| **leaf != Fr::ZERO && values.binary_search(leaf).is_err());
        Ok(members.count() as u64)
    }

    /// Returns the tree's current root.
    pub fn root(&self) -> Fr {
        self.root
    }

    /// Reads the leaves of the root from the stored tree, or from the history if the tree does not
    /// contain them.
    fn load(&self) -> Result<Tree<3>, GroupError> {
        let root = self.root;
        let loaded = LEAVES.load(&self.engine, root).or_else(|error| {
            if matches!(error, StoreError::Storage(_)) {
                return Err(error);
            }
            let (earliest, added) = root_log::read(&self.engine, root)?;
            let mut tree = LEAVES.load(&self.engine, earliest)?;
            tree.append(&added)?;
            Ok(tree)
        });

        match loaded {
            Ok(tree) if tree.root() == root => Ok(tree),
            Err(error @ StoreError::Storage(_)) => Err(error.into()),
            _ => Err(GroupError::LeavesLost),
        }
    }

    /// Adds members' leaves and returns the new root. Skips 0, which marks an empty place, and
    /// leaves that the tree contains already. Writes a long list in several transactions: after
    /// a crash, the store may contain only the first part of the list. If the stored leaves are
    /// lost, `leaves` restore them, provided that they lead to the group's root or to an [earlier
    /// one](Self::with_earlier_roots).
    ///
    /// # Errors
    ///
    /// [`GroupError::LeavesLost`], [`GroupError::PartlyRestored`], or [`GroupError::Store`] if the
    /// store fails.
    pub fn add(&mut self, leaves: &[Fr]) -> Result<Fr, GroupError> {
        // Compute the new root in memory, from verified leaves: the caller publishes it, so it must
        // not depend on the store.
        let mut tree = match self.load() {
            Err(GroupError::LeavesLost) => return self.restore(leaves),
            tree => tree?,
        };

        let parent = tree.root();
        let new = append_new(&mut tree, leaves)?;
        if !new.is_empty() {
            root_log::record(&self.engine, parent, &new, tree.root())?;
        }

        LEAVES.follow(&self.engine, tree.all_leaves(), tree.root())?;
        self.root = tree.root();
        Ok(tree.root())
    }

    /// Appends `leaves` to the stored tree, or else to the empty tree. Stores the result if its
    /// root is one of the group's roots.
    fn restore(&self, leaves: &[Fr]) -> Result<Fr, GroupError> {
        let root = self.root;
        let empty = LEAVES.empty_root();
        let stored = LEAVES
            .root(&self.engine)
            .and_then(|stored| LEAVES.load(&self.engine, stored));

        let mut candidates = Vec::new();
        let empty_tree = LEAVES.load(&self.engine, empty)?;
        for mut tree in stored.into_iter().chain([empty_tree]) {
            append_new(&mut tree, leaves)?;
            candidates.push(tree);
        }

        // Prefer a tree with the current root to one with an earlier root.
        candidates.sort_by_key(|tree| tree.root() != root);
        for tree in candidates {
            let found = tree.root();
            let is_earlier_root = found != empty && self.earlier_roots.contains(&found);
            if found != root && !is_earlier_root {
                continue;
            }

            root_log::record(&self.engine, empty, tree.all_leaves(), found)?;
            LEAVES.follow(&self.engine, tree.all_leaves(), found)?;
            if found != root {
                return Err(GroupError::PartlyRestored {
                    leaves: tree.leaves(),
                });
            }
            return Ok(root);
        }
        Err(GroupError::LeavesLost)
    }

    /// Adds the leaves of public values, and returns the new root.
    ///
    /// # Errors
    ///
    /// As [`Self::add`].
    pub fn add_values(&mut self, values: &[Fr]) -> Result<Fr, GroupError> {
        let leaves: Vec<Fr> = values.iter().copied().map(leaf_of_value).collect();
        self.mark_as_values(&leaves)?;
        self.add(&leaves)
    }

    fn mark_as_values(&self, leaves: &[Fr]) -> Result<(), GroupError> {
        for chunk in leaves.chunks(VALUES_PER_TRANSACTION) {
            let mut transaction = Transaction::new(&self.engine);
            for leaf in chunk {
                self.values.insert(&mut transaction, *leaf);
            }
            transaction.commit().map_err(StoreError::from)?;
        }
        Ok(())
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
        let (root, path) = self.find(leaf_of_value(value))?;
        let public = PublicValue {
            root,
            leaf: value,
            signal,
        };
        Ok((public, path))
    }

    fn find(&self, leaf: Fr) -> Result<(Fr, ValuePath), GroupError> {
        let tree = self.load()?;
        let path = tree.path_of(leaf).ok_or(GroupError::NotMember {
            leaves: tree.leaves(),
        })?;
        let path = ValuePath {
            position: path.position,
            path: path.siblings,
        };
        Ok((tree.root(), path))
    }
}

/// Appends the leaves that are not 0 and not yet in the tree, and returns them.
fn append_new(tree: &mut Tree<3>, leaves: &[Fr]) -> Result<Vec<Fr>, GroupError> {
    let mut seen: BTreeSet<Fr> = tree
        .all_leaves()
        .iter()
        .copied()
        .chain([Fr::ZERO])
        .collect();

    let mut new = leaves.to_vec();
    new.retain(|leaf| seen.insert(*leaf));
    tree.append(&new).map_err(StoreError::from)?;
    Ok(new)
}
