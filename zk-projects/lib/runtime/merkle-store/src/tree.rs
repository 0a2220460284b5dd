//! A Merkle tree in a storage engine.

use ark_bn254::Fr;
use gadgets::encoding::{number_bytes, read_number};
use gadgets::merkle::{MerkleError, MerkleParams, Path, Tree};
use storage::{Direction, Engine, KeyRange, Reader};

use crate::{StoreError, Transaction};

/// Maximum number of leaves that [`TreeStore::follow`] adds in one transaction. Such a transaction,
/// which also contains the new inner nodes, stays within the limits of every storage engine.
const LEAVES_PER_COMMIT: usize = 1 << 12;
const LEAF_LEVEL: u32 = 0;

/// A Merkle tree in a storage engine. All keys of the tree begin with its name. The tree has no
/// state in memory: all data is read from the engine.
#[derive(Debug, Clone)]
pub struct TreeStore<const SIBLINGS: usize> {
    name: &'static str,
    shape: MerkleParams<SIBLINGS>,
}

impl<const SIBLINGS: usize> TreeStore<SIBLINGS> {
    /// Returns the tree whose keys begin with `name`. The shape of a stored tree must never change.
    #[must_use]
    pub const fn new(name: &'static str, shape: MerkleParams<SIBLINGS>) -> Self {
        Self { name, shape }
    }

    fn key(&self, kind: &str, rest: &[&[u8]]) -> Vec<u8> {
        let mut key = format!("{}/{kind}", self.name).into_bytes();
        for part in rest {
            key.extend(*part);
        }
        key
    }

    /// Returns the number of leaves in the tree.
    ///
    /// # Errors
    ///
    /// If the engine fails or a stored value is damaged.
    pub fn leaves(&self, reader: &impl Reader) -> Result<u64, StoreError> {
        let count = read_count(reader, &self.key("leaves", &[]))?.unwrap_or(0);
        Ok(count)
    }

    /// Returns the tree's current root.
    ///
    /// # Errors
    ///
    /// If the engine fails or a stored value is damaged.
    pub fn root(&self, reader: &impl Reader) -> Result<Fr, StoreError> {
        match self.leaves(reader)? {
            0 => Ok(self.empty_root()),
            _ => self.existing_node(reader, self.shape.depth(), 0),
        }
    }

    /// Returns the root of the tree without leaves.
    #[must_use]
    pub fn empty_root(&self) -> Fr {
        self.shape.empty_subtree_roots()[self.shape.depth() as usize]
    }

    /// Appends `leaves` to the tree. Returns the position of the first new leaf, and the new root.
    ///
    /// # Errors
    ///
    /// If the tree is full, the engine fails or a stored value is damaged.
    pub fn append(
        &self,
        transaction: &mut Transaction<'_>,
        leaves: &[Fr],
    ) -> Result<(u64, Fr), StoreError> {
        let count = self.leaves(transaction)?;
        let node = |level, position| self.node(transaction, level, position);
        let nodes = self.shape.append(count, leaves, node)?;
        // The last changed node is the root. Without new leaves, no node changes.
        let Some(root) = nodes.last().map(|node| node.value) else {
            return Ok((count, self.root(transaction)?));
        };

        for node in &nodes {
            let key = self.node_key(node.level, node.position);
            transaction.put(key, number_bytes(node.value).to_vec());
        }
        self.put_count(transaction, count + leaves.len() as u64, root);
        Ok((count, root))
    }

    /// Removes all leaves after the first `count`. Roots that contain a removed leaf are no longer
    /// known.
    ///
    /// # Errors
    ///
    /// If the engine fails or a stored value is damaged.
    pub fn truncate(
        &self,
        transaction: &mut Transaction<'_>,
        count: u64,
    ) -> Result<(), StoreError> {
        if self.leaves(transaction).is_ok_and(|leaves| leaves <= count) {
            return Ok(());
        }
        self.forget_roots_after(transaction, count)?;

        // Append the last leaf again, which computes the nodes above it. Nodes further to the right
        // stay in the engine, but are not read.
        let last_position = count.saturating_sub(1);
        transaction.put(
            self.key("leaves", &[]),
            last_position.to_be_bytes().to_vec(),
        );
        if count > 0 {
            let last = self.existing_node(transaction, LEAF_LEVEL, last_position)?;
            self.append(transaction, &[last])?;
        }
        Ok(())
    }

    /// Makes the stored tree contain exactly `leaves`, and checks that it then has the root `root`.
    /// Keeps the stored leaves up to the first difference, such as a deposit that a
    /// reorganisation of the chain has dropped. Builds a damaged tree again.
    ///
    /// # Errors
    ///
    /// [`StoreError::WrongRoot`] if `leaves` do not lead to `root`. Also if the tree is full or the
    /// engine fails.
    pub fn follow(&self, engine: &impl Engine, leaves: &[Fr], root: Fr) -> Result<(), StoreError> {
        let stored = self
            .leaves(engine)
            .and_then(|count| self.first_leaves(engine, count));
        let result = stored.and_then(|stored| {
            let unchanged = stored
                .iter()
                .zip(leaves)
                .take_while(|(old, new)| old == new);
            self.replace_after(engine, unchanged.count(), leaves, root)
        });

        match result {
            Ok(()) | Err(StoreError::Storage(_)) => result,
            // The stored tree may be damaged, so keep nothing of it.
            Err(_) => self.replace_after(engine, 0, leaves, root),
        }
    }

    /// Keeps the first `keep` stored leaves, appends the rest of `leaves`, and checks the root.
    fn replace_after(
        &self,
        engine: &impl Engine,
        keep: usize,
        leaves: &[Fr],
        root: Fr,
    ) -> Result<(), StoreError> {
        let mut transaction = Transaction::new(engine);
        self.truncate(&mut transaction, keep as u64)?;
        for chunk in leaves[keep..].chunks(LEAVES_PER_COMMIT) {
            self.append(&mut transaction, chunk)?;
            transaction.commit()?;
            transaction = Transaction::new(engine);
        }
        transaction.commit()?;

        // Leaves that are all 0 have the root of the empty tree, whose count is always 0.
        let count = if root == self.empty_root() {
            Some(self.leaves(engine)?)
        } else {
            self.leaf_count_at_root(engine, root)?
        };
        if self.root(engine)? == root && count == Some(leaves.len() as u64) {
            Ok(())
        } else {
            Err(StoreError::WrongRoot { tree: self.name })
        }
    }

    /// Reads the tree that has the root `root` into memory, and computes its inner nodes again.
    /// Ignores leaves that were appended later.
    ///
    /// # Errors
    ///
    /// [`StoreError::WrongRoot`] if the stored leaves do not lead to `root`. Also if the engine
    /// fails or a stored value is damaged.
    pub fn load(&self, reader: &impl Reader, root: Fr) -> Result<Tree<SIBLINGS>, StoreError> {
        let count = self.leaf_count_at_root(reader, root)?.unwrap_or(0);
        let mut local = Tree::new(self.shape);
        local.append(&self.first_leaves(reader, count)?)?;
        if local.root() == root {
            Ok(local)
        } else {
            Err(StoreError::WrongRoot { tree: self.name })
        }
    }

    /// Returns the first `count` stored leaves, or fewer if some are missing.
    fn first_leaves(&self, reader: &impl Reader, count: u64) -> Result<Vec<Fr>, StoreError> {
        let range = KeyRange::half_open(
            self.node_key(LEAF_LEVEL, 0),
            self.node_key(LEAF_LEVEL, count),
        );
        let mut leaves = Vec::new();
        for entry in reader.scan(&range, Direction::Forward) {
            let (key, value) = entry?;
            leaves.push(read_number(&value).ok_or_else(|| StoreError::damaged(&key))?);
        }
        Ok(leaves)
    }

    fn put_count(&self, transaction: &mut Transaction<'_>, count: u64, root: Fr) {
        let count = count.to_be_bytes().to_vec();
        transaction.put(self.key("leaves", &[]), count.clone());
        transaction.put(self.key("known/", &[&number_bytes(root)]), count);
    }

    /// Forgets the roots of trees with more than `count` leaves.
    fn forget_roots_after(
        &self,
        transaction: &mut Transaction<'_>,
        count: u64,
    ) -> Result<(), StoreError> {
        let range = KeyRange::prefix(&self.key("known/", &[]));
        let known: Vec<_> = transaction.scan(&range, Direction::Forward).collect();
        for entry in known {
            let (key, leaves) = entry?;
            // Big-endian bytes compare like their numbers.
            if leaves[..] > count.to_be_bytes()[..] {
                transaction.delete(key);
            }
        }
        Ok(())
    }

    /// Returns the path from the leaf at `position` to the current root.
    ///
    /// # Errors
    ///
    /// If there is no leaf at `position`, the engine fails or a stored value is damaged.
    pub fn path(&self, reader: &impl Reader, position: u64) -> Result<Path<SIBLINGS>, StoreError> {
        let count = self.leaves(reader)?;
        let node = |level, position| self.node(reader, level, position);
        Ok(self.shape.path(count, position, node)?)
    }

    /// Returns the number of leaves that the tree had with this root, or `None` if the tree never
    /// had it. The root of the empty tree is always known.
    ///
    /// # Errors
    ///
    /// If the engine fails or a stored value is damaged.
    pub fn leaf_count_at_root(
        &self,
        reader: &impl Reader,
        root: Fr,
    ) -> Result<Option<u64>, StoreError> {
        if root == self.empty_root() {
            return Ok(Some(0));
        }
        read_count(reader, &self.key("known/", &[&number_bytes(root)]))
    }

    fn node_key(&self, level: u32, position: u64) -> Vec<u8> {
        let level = u8::try_from(level).expect("at most 32 levels");
        self.key("node/", &[&[level], &position.to_be_bytes()])
    }

    fn existing_node(
        &self,
        reader: &impl Reader,
        level: u32,
        position: u64,
    ) -> Result<Fr, StoreError> {
        let node = self.node(reader, level, position)?;
        node.ok_or(StoreError::Tree(MerkleError::Missing { level, position }))
    }

    fn node(
        &self,
        reader: &impl Reader,
        level: u32,
        position: u64,
    ) -> Result<Option<Fr>, StoreError> {
        let key = self.node_key(level, position);
        let Some(value) = reader.get(&key)? else {
            return Ok(None);
        };
        let number = read_number(&value).ok_or_else(|| StoreError::damaged(&key))?;
        Ok(Some(number))
    }
}

fn read_count(reader: &impl Reader, key: &[u8]) -> Result<Option<u64>, StoreError> {
    let Some(value) = reader.get(key)? else {
        return Ok(None);
    };
    let bytes = <[u8; 8]>::try_from(&value[..]).map_err(|_| StoreError::damaged(key))?;
    Ok(Some(u64::from_be_bytes(bytes)))
}
