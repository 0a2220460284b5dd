//! The Merkle tree of a group's members. Members use the tree to prepare proofs for their
//! messages (*signals*), which the contract verifies.
//!
//! Guarantees: only the leaves of the contract's root are members, and a removed leaf is never
//! added again.
//!
//! Limits: [`Group`] does not know which member a leaf belongs to. Only one process may change it.

use std::collections::BTreeSet;

use ark_bn254::Fr;
use ark_ff::AdditiveGroup;
use gadgets::merkle::Tree;
use merkle_store::{StoreError, TreeStore};
use storage::Engine;

use crate::list::{List, ListError, is_member, tombstone};
use crate::root_log;
use crate::statement::{Private, Public, TREE};
use gadgets::identity::Identity;

const LEAVES: TreeStore<3> = TreeStore::new("merkle/leaves", TREE);

/// An error from [`Group`].
#[derive(Debug, thiserror::Error)]
pub enum GroupError {
    /// The store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The store does not contain the leaves of the group's root.
    #[error(
        "the stored leaves do not lead to the group's root: import an exported list with `add --list`, or repeat the group's `add` and `remove` commands in their original order"
    )]
    LeavesLost,
    /// An imported list is wrong, or a member is not in the list.
    #[error(transparent)]
    List(#[from] ListError),
    /// The store has the leaves of an earlier root again, but not yet those of the group's root.
    #[error("the first {leaves} leaves are restored: repeat the group's next change")]
    PartlyRestored {
        /// Number of leaves in the store.
        leaves: u64,
    },
    /// A leaf that is to be removed was never in the group.
    #[error("the leaf {0} is not in the group, so nothing was removed: check the file")]
    UnknownLeaf(Fr),
}

/// The tree of a group, in a storage engine.
#[derive(Debug)]
pub struct Group<E> {
    engine: E,
    /// The root that decides which stored leaves are members.
    root: Fr,
    earlier_roots: BTreeSet<Fr>,
    /// The result of the last change, which saves hashing all leaves again.
    changed: Option<Tree<3>>,
}

impl<E: Engine> Group<E> {
    /// Creates a group without members in `engine`.
    pub fn new(engine: E) -> Self {
        Self::at_root(engine, LEAVES.empty_root())
    }

    /// Opens the group with the root `root`, such as the root in a contract. Stored leaves that do
    /// not belong to this root are ignored. The leaves of each root that a change returns
    /// stay in the store, so the group can be opened at any of these roots.
    pub fn at_root(engine: E, root: Fr) -> Self {
        Self {
            engine,
            root,
            earlier_roots: BTreeSet::new(),
            changed: None,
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

    /// Stores the leaves from another person's copy of the group.
    ///
    /// # Errors
    ///
    /// [`GroupError::List`], or [`GroupError::Store`] if the store fails.
    pub fn import(&self, leaves: &[Fr]) -> Result<(), GroupError> {
        // Zeros at the end of a list do not change its root, but would move the next leaves.
        let last = leaves.iter().rposition(|leaf| *leaf != Fr::ZERO);
        let leaves = &leaves[..last.map_or(0, |last| last + 1)];

        let List(tree) = List::with_root(leaves, self.root)?;
        Ok(LEAVES.follow(&self.engine, tree.all_leaves(), tree.root())?)
    }

    /// Returns the number of members. Returns 0 if the leaves are lost.
    ///
    /// # Errors
    ///
    /// If the store fails.
    pub fn members(&self) -> Result<u64, GroupError> {
        match self.all_leaves() {
            Err(GroupError::LeavesLost) => Ok(0),
            leaves => Ok(leaves?.into_iter().filter(|leaf| is_member(*leaf)).count() as u64),
        }
    }

    /// Returns how many of `leaves` were removed from the group.
    ///
    /// # Errors
    ///
    /// As [`Self::all_leaves`].
    pub fn count_removed(&self, leaves: &[Fr]) -> Result<usize, GroupError> {
        let tombstones = Tombstones::of(&self.load()?);
        Ok(leaves
            .iter()
            .filter(|leaf| tombstones.cover(**leaf))
            .count())
    }

    /// Returns the tree's current root.
    pub fn root(&self) -> Fr {
        self.root
    }

    /// Reads the leaves of the root from the stored tree, or from the history if the tree does not
    /// contain them.
    fn load(&self) -> Result<Tree<3>, GroupError> {
        if let Some(tree) = &self.changed {
            return Ok(tree.clone());
        }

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

    /// Adds members' leaves and returns the new root. Skips leaves that the tree contains
    /// already, and those of removed members. Writes a long list in several transactions: after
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
            Err(GroupError::LeavesLost) => {
                return self.restore(|tree| append_new(tree, leaves).map(drop));
            }
            tree => tree?,
        };

        let parent = tree.root();
        let new = append_new(&mut tree, leaves)?;
        if !new.is_empty() {
            root_log::record(&self.engine, parent, &new, tree.root())?;
        }

        self.store(tree)
    }

    /// Replaces members' leaves with their [tombstones](tombstone), and returns the new root. Skips
    /// leaves that were removed before.
    ///
    /// # Errors
    ///
    /// [`GroupError::UnknownLeaf`], or as [`Self::add`].
    pub fn remove(&mut self, leaves: &[Fr]) -> Result<Fr, GroupError> {
        let mut tree = match self.load() {
            Err(GroupError::LeavesLost) => return self.restore(|tree| remove_from(tree, leaves)),
            tree => tree?,
        };

        // An imported list exists only in the stored tree, which the removal overwrites. Its root
        // stays the current one if the new root is never published.
        let empty = LEAVES.empty_root();
        let (earliest, added) = root_log::read(&self.engine, self.root)?;
        if let Some(imported) = tree.all_leaves().strip_suffix(&added[..])
            && earliest != empty
        {
            root_log::record(&self.engine, empty, imported, earliest)?;
        }

        remove_from(&mut tree, leaves)?;
        if tree.root() != self.root {
            root_log::record(&self.engine, empty, tree.all_leaves(), tree.root())?;
        }
        self.store(tree)
    }

    /// Makes `tree` the group's tree, and returns its root.
    fn store(&mut self, tree: Tree<3>) -> Result<Fr, GroupError> {
        LEAVES.follow(&self.engine, tree.all_leaves(), tree.root())?;
        self.root = tree.root();
        self.changed = Some(tree);
        Ok(self.root)
    }

    /// Applies `change` to the stored tree, or else to the empty tree. Stores the result if its
    /// root is one of the group's roots.
    fn restore(
        &self,
        change: impl Fn(&mut Tree<3>) -> Result<(), GroupError>,
    ) -> Result<Fr, GroupError> {
        let root = self.root;
        let empty = LEAVES.empty_root();
        let stored = LEAVES
            .root(&self.engine)
            .and_then(|stored| LEAVES.load(&self.engine, stored));

        let mut candidates = Vec::new();
        let empty_tree = LEAVES.load(&self.engine, empty)?;
        for mut tree in stored.into_iter().chain([empty_tree]) {
            if change(&mut tree).is_ok() {
                candidates.push(tree);
            }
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

    /// Returns the inputs of the proof with which a member sends a message (signal).
    ///
    /// # Errors
    ///
    /// [`GroupError::List`], or [`GroupError::Store`] if the store fails.
    pub fn prepare_signal(
        &self,
        member: &Identity,
        scope: Fr,
        signal: Fr,
    ) -> Result<(Public, Private), GroupError> {
        Ok(List(self.load()?).prepare_signal(member, scope, signal)?)
    }
}

/// The tombstones in a tree.
struct Tombstones(BTreeSet<Fr>);

impl Tombstones {
    fn of(tree: &Tree<3>) -> Self {
        let leaves = tree.all_leaves().iter().copied();
        Self(leaves.filter(|leaf| !is_member(*leaf)).collect())
    }

    /// Returns whether `leaf` was removed. A group without removals needs no hash for this.
    fn cover(&self, leaf: Fr) -> bool {
        !self.0.is_empty() && self.0.contains(&tombstone(leaf))
    }
}

/// Appends the members' leaves that the tree has never contained, and returns them.
fn append_new(tree: &mut Tree<3>, leaves: &[Fr]) -> Result<Vec<Fr>, GroupError> {
    let tombstones = Tombstones::of(tree);
    let mut seen: BTreeSet<Fr> = tree.all_leaves().iter().copied().collect();

    let mut new = leaves.to_vec();
    new.retain(|&leaf| is_member(leaf) && seen.insert(leaf) && !tombstones.cover(leaf));
    tree.append(&new).map_err(StoreError::from)?;
    Ok(new)
}

/// Replaces each occurrence of `leaves` with its tombstone.
fn remove_from(tree: &mut Tree<3>, leaves: &[Fr]) -> Result<(), GroupError> {
    let present: BTreeSet<&Fr> = tree.all_leaves().iter().collect();
    let is_known = |leaf: &Fr| present.contains(leaf) || present.contains(&tombstone(*leaf));
    if let Some(unknown) = leaves.iter().find(|leaf| !is_known(leaf)) {
        return Err(GroupError::UnknownLeaf(*unknown));
    }

    let removed = BTreeSet::from_iter(leaves);
    let mut changed = tree.all_leaves().to_vec();
    for leaf in &mut changed {
        if removed.contains(&*leaf) && is_member(*leaf) {
            *leaf = tombstone(*leaf);
        }
    }

    *tree = Tree::new(TREE);
    tree.append(&changed).map_err(StoreError::from)?;
    Ok(())
}
