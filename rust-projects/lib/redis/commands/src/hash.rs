//! A hash function for cursors, filters and random numbers.

/// Returns a hash that is the same on all machines. It mixes each 8 bytes with the finalizer of
/// SplitMix64 (Steele, Lea and Flood, OOPSLA 2014).
pub(crate) fn hash(bytes: &[u8]) -> u64 {
    let mix = |mut state: u64| {
        state = (state ^ state >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        state = (state ^ state >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        state ^ state >> 31
    };

    let (words, rest) = bytes.as_chunks();
    let rest = rest
        .iter()
        .fold(0, |word, &byte| word << 8 | u64::from(byte));
    let words = words.iter().copied().map(u64::from_le_bytes).chain([rest]);
    words.fold(mix(bytes.len() as u64), |state, word| mix(state ^ word))
}
