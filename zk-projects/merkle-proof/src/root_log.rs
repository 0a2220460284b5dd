//! The leaves that each published root has added. These records are never deleted: a reorganisation
//! of the chain can drop a root and bring it back later, and the chain does not contain the leaves.
//! After a removal, the parent is the empty tree, and the record has the whole list.
//!
//! ```text
//! merkle/parent/ROOT               the root before the leaves were added, 32 bytes
//! merkle/added/ROOT PARENT PIECE   leaves, 32 bytes each          PIECE is a counter, 8 bytes
//! ```

use ark_bn254::Fr;
use gadgets::encoding::{number_bytes, read_number};
use merkle_store::StoreError;
use storage::{Direction, Engine, KeyRange};

/// Maximum number of leaves in one record, which then stays within the limits of every storage
/// engine.
const LEAVES_PER_RECORD: usize = 1 << 12;

/// Records that appending `leaves` to the tree with the root `parent` gives the root `root`.
pub(crate) fn record(
    engine: &impl Engine,
    parent: Fr,
    leaves: &[Fr],
    root: Fr,
) -> Result<(), StoreError> {
    for (index, piece) in (0_u64..).zip(leaves.chunks(LEAVES_PER_RECORD)) {
        let key = [&added_key(root, parent)[..], &index.to_be_bytes()].concat();
        let value: Vec<u8> = piece.iter().copied().flat_map(number_bytes).collect();
        engine.put(&key, &value)?;
    }

    // Write the parent last: `read` finds the leaves through it, and so never sees only a part.
    Ok(engine.put(&parent_key(root), &number_bytes(parent))?)
}

/// Follows the recorded parents of `root`. Returns the oldest root that it reaches, and the leaves
/// that were added since. The caller must verify them.
pub(crate) fn read(engine: &impl Engine, mut root: Fr) -> Result<(Fr, Vec<Fr>), StoreError> {
    // The walk goes from the newest root to the oldest, so it collects the leaves backwards.
    let mut reversed = Vec::new();
    loop {
        let key = parent_key(root);
        let Some(parent) = engine.get(&key)? else {
            break;
        };
        let parent = read_number(&parent).ok_or_else(|| StoreError::damaged(&key))?;

        let pieces = KeyRange::prefix(&added_key(root, parent));
        for piece in engine.scan(&pieces, Direction::Reverse) {
            let (key, value) = piece?;
            for leaf in value.rchunks(32) {
                reversed.push(read_number(leaf).ok_or_else(|| StoreError::damaged(&key))?);
            }
        }
        root = parent;
    }

    reversed.reverse();
    Ok((root, reversed))
}

fn parent_key(root: Fr) -> Vec<u8> {
    [b"merkle/parent/", &number_bytes(root)[..]].concat()
}

fn added_key(root: Fr, parent: Fr) -> Vec<u8> {
    [
        b"merkle/added/",
        &number_bytes(root)[..],
        &number_bytes(parent)[..],
    ]
    .concat()
}
