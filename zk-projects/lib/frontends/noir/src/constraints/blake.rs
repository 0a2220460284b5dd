//! The hash functions BLAKE2s ([RFC 7693], section 3) and BLAKE3 ([specification], section 2),
//! without a key and with 32 bytes of output.
//!
//! [RFC 7693]: https://www.rfc-editor.org/rfc/rfc7693
//! [specification]: https://github.com/BLAKE3-team/BLAKE3-specs

use super::bits::{Bits, PARITY, add32, constant, pack, rotate_right, xor};
use crate::builder::{Builder, Sum};

const BLOCK_BYTES: usize = 64;
const CHUNK_BYTES: usize = 1024;
const BLAKE3_ROUNDS: usize = 7;

/// The order of the message words in each round of BLAKE2s.
const SIGMA: [[usize; 16]; 10] = [
    [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15],
    [14, 10, 4, 8, 9, 15, 13, 6, 1, 12, 0, 2, 11, 7, 5, 3],
    [11, 8, 12, 0, 5, 2, 15, 13, 10, 14, 3, 6, 7, 1, 9, 4],
    [7, 9, 3, 1, 13, 12, 11, 14, 2, 6, 5, 10, 4, 0, 15, 8],
    [9, 0, 5, 7, 2, 4, 10, 15, 14, 1, 11, 12, 6, 8, 3, 13],
    [2, 12, 6, 10, 0, 11, 8, 3, 4, 13, 7, 5, 15, 14, 1, 9],
    [12, 5, 1, 15, 14, 13, 4, 10, 0, 7, 6, 3, 9, 2, 8, 11],
    [13, 11, 7, 14, 12, 1, 3, 9, 5, 0, 15, 4, 8, 6, 2, 10],
    [6, 15, 14, 9, 11, 3, 0, 8, 12, 2, 13, 7, 1, 4, 10, 5],
    [10, 2, 8, 4, 7, 6, 1, 5, 15, 11, 9, 14, 3, 12, 13, 0],
];

/// The permutation of the message words between two rounds of BLAKE3.
const PERMUTATION: [usize; 16] = [2, 6, 3, 10, 7, 0, 4, 13, 1, 11, 12, 5, 9, 14, 15, 8];

// The flags of BLAKE3.
const CHUNK_START: u32 = 1;
const CHUNK_END: u32 = 2;
const PARENT: u32 = 4;
const ROOT: u32 = 8;

/// Returns the 32 bytes of the hash. The message must have fewer than 2^32 bytes.
pub(crate) fn blake2s(builder: &mut Builder, bytes: &[Bits]) -> Vec<Bits> {
    let iv = gadgets::sha256::initial_state();
    let mut first = iv.clone();
    // The parameter block: 32 bytes of output, no key, a fanout and a depth of 1.
    first[0] ^= 0x0101_0020;
    let mut state = words(&first);

    let mut length = 0;
    for (block, is_last) in blocks(bytes) {
        length += block.len() as u32;
        let mut lower = iv.clone();
        // The words 12 and 14 of `v` take the byte counter and the flag of the last block.
        lower[4] ^= length;
        lower[6] ^= if is_last { u32::MAX } else { 0 };

        let mut v = [state.clone(), words(&lower)].concat();
        let message = message(block);
        for order in SIGMA {
            round(builder, &mut v, &message, order);
        }
        let next = (0..8).map(|i| PARITY.apply(builder, &state[i], &v[i], &v[i + 8]));
        state = next.collect();
    }
    to_bytes(&state)
}

/// Returns the 32 bytes of the hash. The message must have fewer than 2^32 bytes.
pub(crate) fn blake3(builder: &mut Builder, bytes: &[Bits]) -> Vec<Bits> {
    to_bytes(&subtree(builder, bytes, 0, ROOT))
}

/// Returns the chaining value of the bytes that begin with the chunk number `chunk`. `root` is the
/// flag [`ROOT`] or 0.
fn subtree(builder: &mut Builder, bytes: &[Bits], chunk: u32, root: u32) -> Vec<Bits> {
    let mut state = words(&gadgets::sha256::initial_state());
    if bytes.len() > CHUNK_BYTES {
        // The left subtree takes the largest power of two that leaves a chunk for the right one.
        let left_chunks = bytes.len().div_ceil(CHUNK_BYTES).next_power_of_two() / 2;
        let (left, right) = bytes.split_at(left_chunks * CHUNK_BYTES);
        let left = subtree(builder, left, chunk, 0);
        let right = subtree(builder, right, chunk + left_chunks as u32, 0);
        let block = to_bytes(&[left, right].concat());
        return compress3(builder, state, &block, 0, PARENT | root);
    }

    let mut start = CHUNK_START;
    for (block, is_last) in blocks(bytes) {
        let end = if is_last { CHUNK_END | root } else { 0 };
        state = compress3(builder, state, block, chunk, start | end);
        start = 0;
    }
    state
}

fn compress3(
    builder: &mut Builder,
    state: Vec<Bits>,
    block: &[Bits],
    chunk: u32,
    flags: u32,
) -> Vec<Bits> {
    let mut v = state;
    v.extend(words(&gadgets::sha256::initial_state()[..4]));
    v.extend(words(&[chunk, 0, block.len() as u32, flags]));

    let message = message(block);
    let mut order = SIGMA[0];
    for _ in 0..BLAKE3_ROUNDS {
        round(builder, &mut v, &message, order);
        order = PERMUTATION.map(|i| order[i]);
    }
    (0..8).map(|i| xor(builder, &v[i], &v[i + 8])).collect()
}

/// Applies the function G to the columns and then to the diagonals of the state.
fn round(builder: &mut Builder, v: &mut [Bits], message: &[Sum], order: [usize; 16]) {
    for step in 0..8 {
        // `v` is a 4 x 4 matrix. From step 4 on, each row is read one column further right than the
        // row above.
        let [a, b, c, d] = [0, 1, 2, 3].map(|row| 4 * row + (step + step / 4 * row) % 4);
        for (word, first, second) in [(order[2 * step], 16, 12), (order[2 * step + 1], 8, 7)] {
            v[a] = add32(builder, &[pack(&v[a]), pack(&v[b]), message[word].clone()]);
            v[d] = rotate_right(&xor(builder, &v[d], &v[a]), first);
            v[c] = add32(builder, &[pack(&v[c]), pack(&v[d])]);
            v[b] = rotate_right(&xor(builder, &v[b], &v[c]), second);
        }
    }
}

/// Returns the blocks of a message, each with whether it is the last. An empty message has one
/// empty block.
fn blocks(bytes: &[Bits]) -> impl Iterator<Item = (&[Bits], bool)> {
    (0..bytes.len().max(1)).step_by(BLOCK_BYTES).map(|start| {
        let end = bytes.len().min(start + BLOCK_BYTES);
        (&bytes[start..end], end == bytes.len())
    })
}

/// Returns the 16 words of a block, which is padded with zeros.
fn message(block: &[Bits]) -> Vec<Sum> {
    let mut bits = block.concat();
    bits.resize(8 * BLOCK_BYTES, Sum::default());
    bits.chunks(32).map(pack).collect()
}

fn words(values: &[u32]) -> Vec<Bits> {
    let values = values.iter();
    values.map(|value| constant((*value).into(), 32)).collect()
}

fn to_bytes(words: &[Bits]) -> Vec<Bits> {
    words.concat().chunks(8).map(<[Sum]>::to_vec).collect()
}
