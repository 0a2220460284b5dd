//! A hash of all changes to the state so far. Servers compare their hashes to detect that their
//! data differs.

use std::ops::Bound;

use bytes::Bytes;
use raft::LogId;
use storage::Op;

/// Returns the hash of all changes up to entry `id`. `before` is the hash up to the previous entry,
/// and `changes` are those of entry `id`.
pub(crate) fn chain(before: u64, id: LogId, changes: &[Op]) -> u64 {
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
                    hasher.update(b"KeyRange { start: ");
                    update_bound(hasher, &range.start);
                    hasher.update(b", end: ");
                    update_bound(hasher, &range.end);
                    hasher.update(b" }");
                }
            }
        }
    }
    u64::from(high.finalize()) << 32 | u64::from(low.finalize())
}

fn update(hasher: &mut crc32fast::Hasher, kind: &[u8], parts: &[&Bytes]) {
    hasher.update(kind);
    for part in parts {
        hasher.update(&(part.len() as u64).to_le_bytes());
        hasher.update(part);
    }
}

/// Adds one end of a range, as the text that release 0.1 uses. That release takes it from `Debug`,
/// whose output may change with any library.
fn update_bound(hasher: &mut crc32fast::Hasher, bound: &Bound<Bytes>) {
    let (kind, key) = match bound {
        Bound::Included(key) => (b"Included(b\"", key),
        Bound::Excluded(key) => (b"Excluded(b\"", key),
        Bound::Unbounded => return hasher.update(b"Unbounded"),
    };
    hasher.update(kind);
    for &byte in key {
        match byte {
            0 => hasher.update(br"\0"),
            b'\t' => hasher.update(br"\t"),
            b'\n' => hasher.update(br"\n"),
            b'\r' => hasher.update(br"\r"),
            b'"' | b'\\' => hasher.update(&[b'\\', byte]),
            b' '..=b'~' => hasher.update(&[byte]),
            _ => hasher.update(format!("\\x{byte:02x}").as_bytes()),
        }
    }
    hasher.update(b"\")");
}

#[cfg(test)]
mod tests {
    use storage::KeyRange;

    use super::*;

    #[test]
    fn range_deletions_have_the_hash_of_release_0_1() {
        let key: Bytes = (0..=u8::MAX).collect();
        let (start, end) = (Bound::Included(key.clone()), Bound::Excluded(key));
        let changes =
            [KeyRange { start, end }, KeyRange::all()].map(|range| Op::DeleteRange { range });
        assert_eq!(chain(1, LogId::new(2, 3), &changes), 0x0d74_fd98_83d8_4c96);
    }
}
