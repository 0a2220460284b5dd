//! Comparisons of keys, eight bytes at a time.

/// Returns the first eight bytes of a key as a number that sorts like the bytes.
#[inline]
pub(in crate::kvs) fn head(key: &[u8]) -> u64 {
    if let Some(&bytes) = key.first_chunk() {
        return u64::from_be_bytes(bytes);
    }
    // Copying the bytes to an array is slower: the processor cannot load the number until the copy
    // is complete.
    let number = key
        .iter()
        .fold(0, |number, &byte| number << 8 | u64::from(byte));
    number.unbounded_shl(8 * (8 - key.len() as u32))
}

/// Returns the [`head`] of the bytes of `key` from position `start` on.
#[inline]
fn head_at(key: &[u8], start: usize) -> u64 {
    let rest = &key[start..];
    match key.last_chunk() {
        Some(&last) if rest.len() < 8 => {
            u64::from_be_bytes(last).unbounded_shl(8 * (8 - rest.len() as u32))
        }
        _ => head(rest),
    }
}

/// Works like [`head_at`] for sixteen bytes.
#[inline]
pub(super) fn wide_head_at(key: &[u8], start: usize) -> u128 {
    let second_half = head_at(key, key.len().min(start + 8));
    u128::from(head_at(key, start)) << 64 | u128::from(second_half)
}

/// Returns the length of the common prefix of two keys.
#[inline(always)]
pub(super) fn common_prefix(one: &[u8], other: &[u8]) -> usize {
    let mut len = 0;
    while let (Some(&one), Some(&other)) = (one[len..].first_chunk(), other[len..].first_chunk()) {
        let difference = u64::from_le_bytes(one) ^ u64::from_le_bytes(other);
        if difference != 0 {
            return len + difference.trailing_zeros() as usize / 8;
        }
        len += 8;
    }

    let rest = one[len..].iter().zip(&other[len..]);
    len + rest.take_while(|(one, other)| one == other).count()
}
