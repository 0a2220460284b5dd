//! HyperLogLog, with the hash function, the estimator and the format of Redis. So both servers can
//! use each other's values, and give the same counts.
//!
//! The format is described at the start of Redis' `hyperloglog.c`:
//!
//! ```text
//!   header   "HYLL", 0 (dense) or 1 (sparse), 3 unused bytes, 8 bytes for a cached count
//!   dense    6 bits for each register, the lowest bit first
//!   sparse   runs of equal registers:   00nnnnnn             n + 1 zeros
//!                                       01nnnnnn nnnnnnnn    n + 1 zeros
//!                                       1vvvvvnn             n + 1 times the value v + 1
//! ```
//!
//! This module neither reads nor fills the cache, so that counting is not a write.

use std::f64::consts::LN_2;

const INDEX_BITS: u32 = 14;
const REGISTERS: usize = 1 << INDEX_BITS;
/// Number of bits of a hash that decide the value of a register.
const VALUE_BITS: usize = 64 - INDEX_BITS as usize;

/// Size of a register in the dense form.
const REGISTER_BITS: usize = 6;
const HEADER_BYTES: usize = 16;
const DENSE: u8 = 0;
const SPARSE: u8 = 1;
/// The highest bit marks a cached count as outdated.
const NO_CACHED_COUNT: [u8; 8] = (1_u64 << 63).to_le_bytes();
/// Length above which the dense form is written, as in the default configuration of Redis.
const MAX_SPARSE_BYTES: usize = 3000;

const NOT_A_SKETCH: &str = "WRONGTYPE Key is not a valid HyperLogLog string value.";
const DAMAGED: &str = "INVALIDOBJ Corrupted HLL object detected";

/// A summary of a set. Each element belongs to one register, which holds the highest position of
/// the lowest set bit among the hashes of its elements.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Sketch {
    registers: Vec<u8>,
}

impl Default for Sketch {
    fn default() -> Self {
        Self {
            registers: vec![0; REGISTERS],
        }
    }
}

impl Sketch {
    /// Maximum length of a valid value.
    pub(crate) const MAX_BYTES: usize = HEADER_BYTES + 2 * REGISTERS;

    /// Parses a value. The error is the reply for the client.
    pub(crate) fn decode(value: &[u8]) -> Result<Self, &'static str> {
        match value.split_first_chunk::<HEADER_BYTES>() {
            Some(([b'H', b'Y', b'L', b'L', SPARSE, ..], runs)) => {
                Self::from_sparse(runs).ok_or(DAMAGED)
            }
            Some(([b'H', b'Y', b'L', b'L', DENSE, ..], bits))
                if bits.len() * 8 == REGISTERS * REGISTER_BITS =>
            {
                Ok(Self::from_dense(bits))
            }
            _ => Err(NOT_A_SKETCH),
        }
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let (form, body) = match self.to_sparse() {
            Some(runs) => (SPARSE, runs),
            None => (DENSE, self.to_dense()),
        };
        [&b"HYLL"[..], &[form, 0, 0, 0], &NO_CACHED_COUNT, &body].concat()
    }

    fn from_dense(bits: &[u8]) -> Self {
        let mut sketch = Self::default();
        let (quadruples, _) = sketch.registers.as_chunks_mut();
        let (triples, _) = bits.as_chunks();

        // Three bytes hold four registers.
        for (registers, &[a, b, c]) in quadruples.iter_mut().zip(triples) {
            *registers = [a, a >> 6 | b << 2, b >> 4 | c << 4, c >> 2].map(|byte| byte & 0x3f);
        }
        sketch
    }

    fn to_dense(&self) -> Vec<u8> {
        let pack = |&[a, b, c, d]: &[u8; 4]| [a | b << 6, b >> 2 | c << 4, c >> 4 | d << 2];
        let (quadruples, _) = self.registers.as_chunks();
        quadruples.iter().flat_map(pack).collect()
    }

    fn from_sparse(mut runs: &[u8]) -> Option<Self> {
        let mut sketch = Self::default();
        let mut rest = &mut sketch.registers[..];
        while let Some(&code) = runs.split_off_first() {
            // The module's comment shows the three codes. `last` is their n: the length minus 1.
            let (value, last) = match code >> 6 {
                0 => (0, code.into()),
                1 => (
                    0,
                    u16::from_be_bytes([code & 0x3f, *runs.split_off_first()?]),
                ),
                _ => ((code >> 2 & 0x1f) + 1, (code & 3).into()),
            };
            rest.split_off_mut(..=usize::from(last))?.fill(value);
        }
        rest.is_empty().then_some(sketch)
    }

    /// Returns `None` if the sparse form is too long, or cannot hold a value.
    fn to_sparse(&self) -> Option<Vec<u8>> {
        let mut runs = Vec::new();
        for run in self.registers.chunk_by(u8::eq) {
            match (run[0], run.len() as u16 - 1) {
                (0, last @ ..64) => runs.push(last as u8),
                (0, last) => runs.extend((0x4000 | last).to_be_bytes()),
                (value @ ..=32, _) => {
                    let code = |part: &[u8]| 0x80 | (value - 1) << 2 | (part.len() as u8 - 1);
                    runs.extend(run.chunks(4).map(code));
                }
                _ => return None,
            }

            if HEADER_BYTES + runs.len() > MAX_SPARSE_BYTES {
                return None;
            }
        }
        Some(runs)
    }

    pub(crate) fn add(&mut self, element: &[u8]) {
        let hash = murmur_hash_64a(element);
        // The lowest bits choose the register, and the others give the value. The extra bit ends
        // the count if all of those are 0.
        let position = (hash >> INDEX_BITS | 1 << VALUE_BITS).trailing_zeros() as u8 + 1;
        let register = &mut self.registers[hash as usize % REGISTERS];
        *register = position.max(*register);
    }

    /// Adds the elements of `other`.
    pub(crate) fn merge(&mut self, other: &Self) {
        for (register, &value) in self.registers.iter_mut().zip(&other.registers) {
            *register = value.max(*register);
        }
    }

    /// Estimates the number of elements with algorithm 6 of Otmar Ertl, "New cardinality estimation
    /// algorithms for HyperLogLog sketches", arXiv:1702.01284.
    pub(crate) fn estimate(&self) -> u64 {
        let mut counts = [0_u32; 1 << REGISTER_BITS];
        for &value in &self.registers {
            counts[usize::from(value)] += 1;
        }

        let counts = counts.map(f64::from);
        let m = REGISTERS as f64;
        let highest = m * tau(1.0 - counts[VALUE_BITS + 1] / m);
        let middle = counts[1..=VALUE_BITS].iter();
        let z = middle.rfold(highest, |z, count| 0.5 * (z + count)) + m * sigma(counts[0] / m);
        (0.5 / LN_2 * m * m / z).round() as u64
    }
}

/// Returns the paper's σ(x) = x + Σ x^(2^k) · 2^(k-1), for k ≥ 1.
fn sigma(x: f64) -> f64 {
    if x == 1.0 {
        return f64::INFINITY;
    }
    let terms = std::iter::successors(Some((x * x, 1.0)), |&(x, y)| Some((x * x, 2.0 * y)));
    terms.take(SERIES_TERMS).fold(x, |sum, (x, y)| sum + x * y)
}

/// Returns the paper's τ(x) = (1 - x - Σ (1 - x^(2^-k))² · 2^-k) / 3, for k ≥ 1.
fn tau(x: f64) -> f64 {
    let terms = std::iter::successors(Some((x.sqrt(), 0.5)), |&(x, y)| Some((x.sqrt(), 0.5 * y)));
    let subtract = |sum: f64, (x, y): (f64, f64)| sum - (1.0 - x) * (1.0 - x) * y;
    terms.take(SERIES_TERMS).fold(1.0 - x, subtract) / 3.0
}

/// Number of terms after which both series no longer change an `f64`.
const SERIES_TERMS: usize = 64;

/// Returns Austin Appleby's MurmurHash64A, with the seed of Redis.
fn murmur_hash_64a(bytes: &[u8]) -> u64 {
    const SEED: u64 = 0xadc8_3b19;
    let multiply = |word: u64| word.wrapping_mul(0xc6a4_a793_5bd1_e995);
    let fold = |word: u64| word ^ word >> 47;

    let (words, rest) = bytes.as_chunks();
    let mut hash = SEED ^ multiply(bytes.len() as u64);
    for &word in words {
        hash = multiply(hash ^ multiply(fold(multiply(u64::from_le_bytes(word)))));
    }
    if !rest.is_empty() {
        let word = (rest.iter()).rfold(0, |word, &byte| word << 8 | u64::from(byte));
        hash = multiply(hash ^ word);
    }
    fold(multiply(fold(hash)))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn sketch_of_numbers(count: u32) -> Sketch {
        let mut sketch = Sketch::default();
        (0..count).for_each(|number| sketch.add(format!("element:{number}").as_bytes()));
        sketch
    }

    #[test]
    fn estimates_equal_those_of_redis() {
        for (count, estimate) in [
            (0, 0),
            (100, 99),
            (1_000, 997),
            (20_000, 19_986),
            (200_000, 198_321),
        ] {
            let sketch = sketch_of_numbers(count);
            assert_eq!(sketch.estimate(), estimate);
            assert_eq!(Sketch::decode(&sketch.encode()), Ok(sketch));
        }
    }

    proptest! {
        #[test]
        fn a_damaged_value_is_refused_or_stays_usable(
            count in 0..4000_u32,
            damage in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..4),
            noise in prop::collection::vec(any::<u8>(), 0..40),
        ) {
            let mut damaged = sketch_of_numbers(count).encode();
            let random = [&damaged[..HEADER_BYTES], &noise].concat();
            for (index, byte) in damage {
                *index.get_mut(&mut damaged) = byte;
            }
            for sketch in [damaged, random, noise].iter().flat_map(|value| Sketch::decode(value)) {
                sketch.estimate();
                prop_assert_eq!(Sketch::decode(&sketch.encode()), Ok(sketch));
            }
        }
    }
}
