//! Merkle trees of fixed depth.
//!
//! # What it is
//!
//! A node is the [`hash`] of its two or four children. A missing leaf is 0, so that the root of an
//! empty tree of each height is known. [`MerkleParams`] computes which nodes an append writes and
//! which siblings a path has. The caller stores the nodes; [`Tree`] keeps them in
//! memory. [`path_root`] proves a leaf in a circuit, and [`update_roots`] its change.
//!
//! # Example
//!
//! A membership proof for the leaf `Poseidon(secret)`, in which only the root is public:
//!
//! ```
//! use ark_bn254::Fr;
//! use ark_relations::gr1cs::ConstraintSystem;
//! use gadgets::merkle::{Binary, PathVariables, Tree, path_root};
//! use gadgets::poseidon::{hash, hash_variables};
//! use gadgets::prelude::*;
//!
//! let secrets = [11_u64, 22, 33].map(Fr::from);
//! let leaves = secrets.map(|secret| hash(&[secret]));
//! let mut tree = Tree::new(Binary::new(2));
//! tree.append(&leaves).expect("depth 2 has room for four leaves");
//! let path = tree.path(1).expect("leaf 1 exists");
//!
//! let cs = ConstraintSystem::<Fr>::new_ref();
//! let root = FpVar::<Fr>::new_input(cs.clone(), || Ok(tree.root()))?;
//! let secret = private_input(&cs, "secret", || Ok(secrets[1]))?;
//! let path = PathVariables::private_input(&cs, "path", 2, || Ok((path, leaves[1])))?;
//! let leaf = hash_variables(&[secret])?;
//! // `path_root` only computes a root. Without the equality, any tree would do.
//! path_root(&leaf, &path)?.enforce_equal(&root)?;
//! assert!(cs.is_satisfied()?);
//! # Ok::<(), SynthesisError>(())
//! ```
//!
//! # What it guarantees
//!
//! All paths have the same length, so an inner node is never accepted as a leaf. In addition, a
//! statement should compute its leaves with a hash of a different number of inputs than an inner
//! node has, so that no leaf equals an inner node.
//!
//! # Limits
//!
//! To remove a leaf, set it to 0. Every tree that is not full contains 0: a statement must not
//! accept 0 as a leaf.
//!
//! # How it works
//!
//! ```text
//! arity 4, depth 2, six leaves appended            what is written when a seventh comes
//!
//! level 2              root                        node (2, 0)
//! level 1     n0     n1     0'     0'              node (1, 1) = hash(l4, l5, l6, 0)
//! level 0    0..3   4 5 - - - - - -                node (0, 6) = l6
//! ```
//!
//! `0'` is the root of an empty subtree. The position of a leaf has two bits for each level (one in
//! a binary tree), lowest first. The bits of a level say which child leads to the leaf.

mod circuit;

use std::convert::Infallible;
use std::sync::OnceLock;

use ark_bn254::Fr;
use ark_ff::AdditiveGroup;

pub use circuit::{PathVariables, path_root, update_roots};

use crate::encoding::{number_bytes, read_number};
use crate::poseidon::hash;

/// Number of deposits or members below which a prover warns that an observer can guess the user.
pub const SMALL_ANONYMITY_SET: u64 = 10;

/// A tree in which each node has two children.
pub type Binary = MerkleParams<1>;
/// A tree in which each node has four children.
pub type Quaternary = MerkleParams<3>;

/// Largest number of bits of a leaf's position: a tree has at most 2^32 leaves.
const MAX_BITS: u32 = 32;

/// The shape of a tree: the number of children of a node (`SIBLINGS` + 1, two or four) and the
/// number of levels.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MerkleParams<const SIBLINGS: usize> {
    depth: u32,
}

/// A node: its level (leaves are on level 0), its position from the left, and its value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Node {
    /// Number of levels above the leaves.
    pub level: u32,
    /// Index among the nodes of the level, from the left, starting at 0.
    pub position: u64,
    /// Hash of the node's children. On level 0: the leaf itself.
    pub value: Fr,
}

/// The sibling nodes between a leaf and the root.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Path<const SIBLINGS: usize> {
    /// Position of the leaf.
    pub position: u64,
    /// For each level, from the leaf up: the siblings of the node on the path, from left to right.
    pub siblings: Vec<[Fr; SIBLINGS]>,
}

/// Reasons why appending a leaf or reading a path fails.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MerkleError<E> {
    /// More leaves than the tree can hold.
    #[error("the tree is full: it holds {capacity} leaves")]
    Full {
        /// Maximum number of leaves.
        capacity: u64,
    },
    /// The tree has no leaf at the requested position.
    #[error("there is no leaf {position}: the tree has {leaves} leaves")]
    NoLeaf {
        /// The position that was requested.
        position: u64,
        /// Number of leaves in the tree.
        leaves: u64,
    },
    /// A node that must exist is missing: the stored tree is damaged.
    #[error("the stored tree is damaged: node {position} on level {level} is missing")]
    Missing {
        /// Level of the node.
        level: u32,
        /// Position of the node on its level.
        position: u64,
    },
    /// Reading a node failed.
    #[error(transparent)]
    Nodes(#[from] E),
}

/// The error for a path whose shape does not fit the tree.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum PathError {
    /// The path is too short or too long.
    #[error("the path has {levels} levels, but the tree has {depth}")]
    Levels {
        /// Number of levels of the path.
        levels: usize,
        /// Number of levels of the tree.
        depth: u32,
    },
    /// The position is beyond the tree's capacity.
    #[error("the position is too large: the tree can have {capacity} leaves")]
    Position {
        /// Maximum number of leaves.
        capacity: u64,
    },
}

impl PathError {
    /// Returns the name of the JSON field that causes this error in a statement's private inputs.
    #[must_use]
    pub const fn field(self) -> &'static str {
        match self {
            Self::Levels { .. } => "path",
            Self::Position { .. } => "position",
        }
    }
}

impl<const SIBLINGS: usize> MerkleParams<SIBLINGS> {
    const ARITY: u64 = SIBLINGS as u64 + 1;
    const BITS: u32 = {
        assert!(SIBLINGS == 1 || SIBLINGS == 3, "arity 2 or 4");
        Self::ARITY.ilog2()
    };

    /// Returns the shape of a tree with `depth` levels above the leaves.
    ///
    /// # Panics
    ///
    /// If `depth` is 0, or if the tree could have more than 2^32 leaves.
    #[must_use]
    pub const fn new(depth: u32) -> Self {
        assert!(
            0 < depth && depth * Self::BITS <= MAX_BITS,
            "at most 2^32 leaves"
        );
        Self { depth }
    }

    /// Number of levels above the leaves.
    #[must_use]
    pub const fn depth(self) -> u32 {
        self.depth
    }

    /// Maximum number of leaves.
    #[must_use]
    pub const fn capacity(self) -> u64 {
        1 << (self.depth * Self::BITS)
    }

    /// Checks that a path of this length can belong to a leaf at `position`. Does not check the
    /// values of the siblings.
    ///
    /// # Errors
    ///
    /// [`PathError`], which does not contain the position: it may be secret.
    pub fn check_path(self, position: u64, siblings: &[[Fr; SIBLINGS]]) -> Result<(), PathError> {
        let levels = siblings.len();
        let depth = self.depth;
        if levels != depth as usize {
            return Err(PathError::Levels { levels, depth });
        }
        if position >= self.capacity() {
            let capacity = self.capacity();
            return Err(PathError::Position { capacity });
        }
        Ok(())
    }

    /// Returns the roots of empty trees, from height 0 (an empty leaf) to the tree's depth.
    #[must_use]
    pub fn empty_subtree_roots(self) -> &'static [Fr] {
        // Compute the roots of empty trees only once for each arity, because every append, path and
        // comparison of roots needs them.
        static BINARY: OnceLock<Vec<Fr>> = OnceLock::new();
        static QUATERNARY: OnceLock<Vec<Fr>> = OnceLock::new();
        let zeros = match SIBLINGS {
            1 => &BINARY,
            _ => &QUATERNARY,
        };
        &zeros.get_or_init(Self::compute_empty_subtree_roots)[..=self.depth as usize]
    }

    /// Computes the roots of empty trees of all depths, from 0 to the largest depth that a tree can
    /// have.
    fn compute_empty_subtree_roots() -> Vec<Fr> {
        let parent = |zero: &Fr| Some(hash(&[*zero; 4][..=SIBLINGS]));
        let zeros = std::iter::successors(Some(Fr::ZERO), parent);
        zeros.take((MAX_BITS / Self::BITS) as usize + 1).collect()
    }

    /// Returns the nodes to write when `leaves` are appended to a tree of `count` leaves, ordered
    /// by level, the root last. If `leaves` is empty, returns no nodes. `node` reads the node
    /// with a given level and position from the existing tree. Each node is hashed only
    /// once, even if several new leaves are below it.
    ///
    /// # Errors
    ///
    /// [`MerkleError::Full`], [`MerkleError::Missing`], [`MerkleError::Nodes`].
    pub fn append<E>(
        self,
        count: u64,
        leaves: &[Fr],
        mut node: impl FnMut(u32, u64) -> Result<Option<Fr>, E>,
    ) -> Result<Vec<Node>, MerkleError<E>> {
        if leaves.len() as u64 > self.capacity().saturating_sub(count) {
            return Err(MerkleError::Full {
                capacity: self.capacity(),
            });
        }

        let mut nodes = Vec::new();
        // `new` holds the changed nodes of the current level, from the position `first` on.
        let mut first = count;
        let mut new = leaves.to_vec();
        for (level, zero) in (0..).zip(self.empty_subtree_roots().iter().copied()) {
            let placed = (first..).zip(&new);
            nodes.extend(placed.map(|(position, value)| Node {
                level,
                position,
                value: *value,
            }));
            if level == self.depth || new.is_empty() {
                break;
            }

            // On each level, the first new node can have siblings on its left that existed before
            // the append.
            let left = first % Self::ARITY;
            let mut children = Vec::with_capacity(new.len() + SIBLINGS);
            for position in first - left..first {
                children
                    .push(node(level, position)?.ok_or(MerkleError::Missing { level, position })?);
            }
            children.append(&mut new);
            children.resize(children.len().next_multiple_of(SIBLINGS + 1), zero);

            new = children.chunks_exact(SIBLINGS + 1).map(hash).collect();
            first /= Self::ARITY;
        }
        Ok(nodes)
    }

    /// Returns the path of the leaf at `position` in a tree of `count` leaves. `node` reads the
    /// node with a given level and position.
    ///
    /// # Errors
    ///
    /// [`MerkleError::NoLeaf`], [`MerkleError::Missing`], [`MerkleError::Nodes`].
    pub fn path<E>(
        self,
        count: u64,
        position: u64,
        mut node: impl FnMut(u32, u64) -> Result<Option<Fr>, E>,
    ) -> Result<Path<SIBLINGS>, MerkleError<E>> {
        if position >= count.min(self.capacity()) {
            return Err(MerkleError::NoLeaf {
                position,
                leaves: count,
            });
        }

        let mut siblings = Vec::with_capacity(self.depth as usize);
        for (level, zero) in (0..self.depth).zip(self.empty_subtree_roots().iter().copied()) {
            let ancestor = position >> (level * Self::BITS);
            // Nodes at `end` and to its right are roots of empty subtrees.
            let end = ((count - 1) >> (level * Self::BITS)) + 1;
            let leftmost = ancestor - ancestor % Self::ARITY;
            let others =
                (leftmost..leftmost + Self::ARITY).filter(|position| *position != ancestor);

            let mut row = [Fr::ZERO; SIBLINGS];
            for (sibling, position) in row.iter_mut().zip(others) {
                *sibling = if position < end {
                    node(level, position)?.ok_or(MerkleError::Missing { level, position })?
                } else {
                    zero
                };
            }
            siblings.push(row);
        }
        Ok(Path { position, siblings })
    }
}

impl<const SIBLINGS: usize> Path<SIBLINGS> {
    /// Computes the root from `leaf` and this path.
    #[must_use]
    pub fn root(&self, leaf: Fr) -> Fr {
        let rows = self.children(leaf);
        rows.last().map_or(leaf, |row| hash(row))
    }

    /// Returns the nodes to write when the path's leaf is replaced by `leaf`, ordered by level, the
    /// root last.
    #[must_use]
    pub fn nodes(&self, leaf: Fr) -> Vec<Node> {
        let parents = self.children(leaf).into_iter().map(|row| hash(&row));
        let values = (0..).zip(std::iter::once(leaf).chain(parents));
        let nodes = values.map(|(level, value)| Node {
            level,
            position: self.position >> (level * MerkleParams::<SIBLINGS>::BITS),
            value,
        });
        nodes.collect()
    }

    /// Returns the children of each node on the path, from the bottom up.
    fn children(&self, leaf: Fr) -> Vec<Vec<Fr>> {
        let mut node = leaf;
        let mut position = self.position;
        let rows = self.siblings.iter().map(|siblings| {
            let mut row = siblings.to_vec();
            row.insert((position % MerkleParams::<SIBLINGS>::ARITY) as usize, node);
            node = hash(&row);
            position >>= MerkleParams::<SIBLINGS>::BITS;
            row
        });
        rows.collect()
    }
}

/// A Merkle tree whose nodes are kept in memory.
#[derive(Debug, Clone)]
pub struct Tree<const SIBLINGS: usize> {
    shape: MerkleParams<SIBLINGS>,
    /// For each level, from the leaves up: the nodes that are above at least one leaf.
    levels: Vec<Vec<Fr>>,
}

impl<const SIBLINGS: usize> Tree<SIBLINGS> {
    /// Creates an empty tree.
    #[must_use]
    pub fn new(shape: MerkleParams<SIBLINGS>) -> Self {
        let levels = vec![Vec::new(); shape.depth as usize + 1];
        Self { shape, levels }
    }

    /// Returns the number of leaves.
    #[must_use]
    pub fn leaves(&self) -> u64 {
        self.levels[0].len() as u64
    }

    /// Returns all leaves in order.
    #[must_use]
    pub fn all_leaves(&self) -> &[Fr] {
        &self.levels[0]
    }

    /// Returns the root.
    #[must_use]
    pub fn root(&self) -> Fr {
        let depth = self.shape.depth as usize;
        let root = self.levels[depth].first().copied();
        root.unwrap_or_else(|| self.shape.empty_subtree_roots()[depth])
    }

    /// Appends leaves and returns the position of the first one.
    ///
    /// # Errors
    ///
    /// [`MerkleError::Full`].
    pub fn append(&mut self, leaves: &[Fr]) -> Result<u64, MerkleError<Infallible>> {
        let first = self.leaves();
        let node = |level, position| Ok(self.node(level, position));
        self.write(self.shape.append(first, leaves, node)?);
        Ok(first)
    }

    /// Replaces a leaf, and returns its path, which does not change.
    ///
    /// # Errors
    ///
    /// [`MerkleError::NoLeaf`].
    pub fn set(
        &mut self,
        position: u64,
        leaf: Fr,
    ) -> Result<Path<SIBLINGS>, MerkleError<Infallible>> {
        let path = self.path(position)?;
        self.write(path.nodes(leaf));
        Ok(path)
    }

    /// Returns the path of a leaf.
    ///
    /// # Errors
    ///
    /// [`MerkleError::NoLeaf`].
    pub fn path(&self, position: u64) -> Result<Path<SIBLINGS>, MerkleError<Infallible>> {
        let node = |level, position| Ok(self.node(level, position));
        self.shape.path(self.leaves(), position, node)
    }

    /// Returns the path of the first leaf that equals `leaf`, or `None` if the tree does not
    /// contain it.
    #[must_use]
    pub fn path_of(&self, leaf: Fr) -> Option<Path<SIBLINGS>> {
        let position = self.levels[0].iter().position(|found| *found == leaf)?;
        self.path(position as u64).ok()
    }

    /// Returns the number of leaves as 8 bytes, followed by all nodes from the leaves up, 32 bytes
    /// each. All numbers are big-endian.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        let nodes = self.levels.iter().flatten().copied().flat_map(number_bytes);
        let count = self.leaves().to_be_bytes();
        count.into_iter().chain(nodes).collect()
    }

    /// Reads the result of [`Self::to_bytes`]. Returns `None` if the bytes have another format.
    ///
    /// This function computes no hashes, so the inner nodes may be wrong. Compare the
    /// [`Path::root`] of a path with a root that you trust.
    #[must_use]
    pub fn from_bytes(shape: MerkleParams<SIBLINGS>, bytes: &[u8]) -> Option<Self> {
        let (count, mut rest) = bytes.split_first_chunk()?;
        let count = u64::from_be_bytes(*count);
        if count > shape.capacity() {
            return None;
        }
        let mut count = usize::try_from(count).ok()?;

        let mut levels = Vec::new();
        for _ in 0..=shape.depth {
            let level = rest.split_off(..count.checked_mul(32)?)?;
            levels.push(level.chunks(32).map(read_number).collect::<Option<_>>()?);
            count = count.div_ceil(SIBLINGS + 1);
        }
        rest.is_empty().then_some(Self { shape, levels })
    }

    fn node(&self, level: u32, position: u64) -> Option<Fr> {
        self.levels[level as usize].get(position as usize).copied()
    }

    /// Stores nodes. On each level, new nodes must come from left to right.
    fn write(&mut self, nodes: Vec<Node>) {
        for node in nodes {
            let level = &mut self.levels[node.level as usize];
            match level.get_mut(node.position as usize) {
                Some(value) => *value = node.value,
                None => level.push(node.value),
            }
        }
    }
}
