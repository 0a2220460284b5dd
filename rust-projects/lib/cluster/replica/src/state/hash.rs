//! A hash of all changes to the state so far. Servers compare their hashes to detect that their
//! data differs.

use std::ops::Bound;

use bytes::Bytes;
use raft::LogId;
use storage::Op;

/// Returns the hash of all changes up to entry `id`. `before` is the hash up to the previous entry,
/// and `changes` are those of entry `id`.
pub(crate) fn state_hash(before: u64, id: LogId, changes: &[Op]) -> u64 {
    // Combine two 32-bit checksums with different starting values. They detect accidental
    // differences, but not deliberate ones.
    let mut low = crc32fast::Hasher::new();
    let mut high = crc32fast::Hasher::new_with_initial(0x6b70_7266);

    for hasher in [&mut low, &mut high] {
        for number in [before, id.term, id.index] {
            hasher.update(&number.to_le_bytes());
        }
        for change in changes {
            match change {
                Op::Put { key, value } => update(hasher, b"p", &[key, value]),
                Op::Delete { key } => update(hasher, b"d", &[key]),
                Op::DeleteRange { range } => {
                    for bound in [&range.start, &range.end] {
                        match bound {
                            Bound::Included(key) => update(hasher, b"i", &[key]),
                            Bound::Excluded(key) => update(hasher, b"e", &[key]),
                            Bound::Unbounded => update(hasher, b"u", &[]),
                        }
                    }
                }
            }
        }
    }

    u64::from(high.finalize()) << 32 | u64::from(low.finalize())
}

/// Hashes each part with its length, so that ("ab", "c") differs from ("a", "bc").
fn update(hasher: &mut crc32fast::Hasher, kind: &[u8], parts: &[&Bytes]) {
    hasher.update(kind);
    for part in parts {
        hasher.update(&(part.len() as u64).to_le_bytes());
        hasher.update(part);
    }
}
