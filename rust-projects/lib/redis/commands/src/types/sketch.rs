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
//! Commands work on both forms as they are stored. Counting is not a write here, unlike in Redis.
//! A sparse sketch is quick to count, and a dense one that is written as a whole gets a cached
//! count. PFADD turns a dense sketch into a [`PagedSketch`].

use std::f64::consts::LN_2;

use bytes::Bytes;
use storage::{Batch, Reader};

use crate::keyspace::{Chunks, PAGE_BYTES, Tally};

const INDEX_BITS: u32 = 14;
const REGISTERS: usize = 1 << INDEX_BITS;
/// Number of bits of a hash that decide the value of a register.
const VALUE_BITS: usize = 64 - INDEX_BITS as usize;

/// Size of a register in the dense form.
const REGISTER_BITS: usize = 6;
const REGISTER_MASK: u8 = (1 << REGISTER_BITS) - 1;
const DENSE_BYTES: usize = REGISTERS * REGISTER_BITS / 8;
const HEADER_BYTES: usize = 16;
const DENSE: u8 = 0;
const SPARSE: u8 = 1;
/// The highest bit marks a cached count as outdated.
const NO_CACHED_COUNT: u64 = 1 << 63;
/// Length above which the dense form is written, as in the default configuration of Redis.
const MAX_SPARSE_BYTES: usize = 3000;
/// Number of pages of a dense sketch.
const PAGES: usize = (HEADER_BYTES + DENSE_BYTES).div_ceil(PAGE_BYTES);
/// Greatest value of a register for which a [`Tally`] exists. Up to it, an `f64` holds the sum
/// exactly, so that the estimate equals that of Redis. One in 2^39 elements exceeds it.
const MAX_TALLIED: u8 = 39;

const NOT_A_SKETCH: &str = "WRONGTYPE Key is not a valid HyperLogLog string value.";
const DAMAGED: &str = "INVALIDOBJ Corrupted HLL object detected";

/// A summary of a set. Each element belongs to one register, which holds the highest position of
/// the lowest set bit among the hashes of its elements.
#[derive(Debug, Clone)]
pub(crate) enum Sketch {
    /// The runs in the order of their registers. Neighbours can have the same value.
    Sparse(Vec<Run>),
    Dense {
        bits: Bytes,
        cached_count: Option<u64>,
    },
}

/// Consecutive registers with the same value.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Run {
    value: u8,
    len: u16,
}

/// The register of an element, and the value that the register must at least have.
#[derive(Clone, Copy)]
struct Observation {
    register: usize,
    value: u8,
}

impl Default for Sketch {
    fn default() -> Self {
        let len = REGISTERS as u16;
        Self::Sparse(vec![Run { value: 0, len }])
    }
}

impl Sketch {
    /// Maximum length of a valid value.
    pub(crate) const MAX_BYTES: usize = HEADER_BYTES + 2 * REGISTERS;

    /// Parses a value. The error is the reply for the client.
    pub(crate) fn decode(value: &Bytes) -> Result<Self, &'static str> {
        match value.split_first_chunk::<HEADER_BYTES>() {
            Some(([b'H', b'Y', b'L', b'L', SPARSE, ..], codes)) => {
                decode_runs(codes).map(Self::Sparse).ok_or(DAMAGED)
            }
            Some((&[b'H', b'Y', b'L', b'L', DENSE, _, _, _, ref count @ ..], bits))
                if bits.len() == DENSE_BYTES =>
            {
                let count = u64::from_le_bytes(*count);
                Ok(Self::Dense {
                    bits: value.slice_ref(bits),
                    cached_count: (count & NO_CACHED_COUNT == 0).then_some(count),
                })
            }
            _ => Err(NOT_A_SKETCH),
        }
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        match self {
            Self::Dense { bits, .. } => with_header(DENSE, self.estimate(), bits),
            Self::Sparse(runs) => match encode_runs(runs) {
                Some(codes) => with_header(SPARSE, NO_CACHED_COUNT, &codes),
                None => Self::dense(&self.registers()).encode(),
            },
        }
    }

    /// Returns the value and the tally for a [`PagedSketch`], if this sketch can be one.
    pub(crate) fn encode_for_pages(&self) -> Option<(Bytes, Tally)> {
        let Self::Dense { bits, .. } = self else {
            return None;
        };

        let mut tally = Tally {
            zeros: 0,
            weight: 0,
        };
        for (value, count) in (0..).zip(self.histogram()).filter(|&(_, count)| count > 0) {
            tally = tally.with(value, count.into())?;
        }
        Some((with_header(DENSE, NO_CACHED_COUNT, bits).into(), tally))
    }

    /// Adds `elements`. Returns true if a register has changed.
    pub(crate) fn add(&mut self, elements: &[Bytes]) -> bool {
        let mut observations = elements.iter().map(|element| Observation::of(element));
        let mut has_changed = false;

        // With many runs, each search would take long, and the result is dense anyway.
        while let Self::Sparse(runs) = self
            && let Some(observation) = observations.next()
        {
            has_changed |= raise_in_runs(runs, observation);
            if runs.len() > MAX_SPARSE_BYTES {
                *self = Self::dense(&self.registers());
            }
        }

        // In a large sketch, most elements change nothing. The bits are then not copied.
        if let Self::Dense { bits, cached_count } = self {
            let mut raising =
                Vec::from_iter(observations.filter(|seen| seen.value > seen.value_in(bits)));
            if !raising.is_empty() {
                // Of two values for one register, the greater must come last.
                raising.sort_unstable_by_key(|seen| seen.value);
                let mut changed = bits.to_vec();
                raising.iter().for_each(|seen| seen.write_to(&mut changed));

                *bits = changed.into();
                *cached_count = None;
                has_changed = true;
            }
        }
        has_changed
    }

    /// Adds the elements of `other`. Returns true if a register has changed.
    pub(crate) fn merge(&mut self, other: &Self) -> bool {
        let old = self.registers();
        let mut union = other.registers();
        for (register, &value) in union.iter_mut().zip(&old) {
            *register = value.max(*register);
        }

        if union == old {
            return false;
        }
        *self = match (&*self, other) {
            (Self::Sparse(_), Self::Sparse(_)) => Self::sparse(&union),
            _ => Self::dense(&union),
        };
        true
    }

    /// Estimates the number of elements with algorithm 6 of Otmar Ertl, "New cardinality estimation
    /// algorithms for HyperLogLog sketches", arXiv:1702.01284.
    pub(crate) fn estimate(&self) -> u64 {
        if let Self::Dense { cached_count, .. } = self
            && let Some(count) = cached_count
        {
            return *count;
        }

        let counts = self.histogram().map(f64::from);
        let m = REGISTERS as f64;
        let highest = m * tau(1.0 - counts[VALUE_BITS + 1] / m);
        let middle = counts[1..=VALUE_BITS].iter();
        estimate_from(
            counts[0],
            middle.rfold(highest, |z, count| 0.5 * (z + count)),
        )
    }

    /// Returns for each value the number of registers that have it.
    fn histogram(&self) -> [u32; 1 << REGISTER_BITS] {
        // With one table, each increment would wait for the previous one of the same value.
        let mut tables = [[0; 1 << REGISTER_BITS]; 4];
        match self {
            Self::Sparse(runs) => {
                for run in runs {
                    tables[0][usize::from(run.value)] += u32::from(run.len);
                }
            }
            Self::Dense { bits, .. } => {
                for values in quadruples(bits) {
                    for (table, value) in tables.iter_mut().zip(values) {
                        table[usize::from(value)] += 1;
                    }
                }
            }
        }
        std::array::from_fn(|value| tables.iter().map(|table| table[value]).sum())
    }

    /// Returns the values of all registers.
    fn registers(&self) -> Vec<u8> {
        let mut registers = Vec::with_capacity(REGISTERS);
        match self {
            Self::Sparse(runs) => {
                for run in runs {
                    registers.resize(registers.len() + usize::from(run.len), run.value);
                }
            }
            Self::Dense { bits, .. } => return Vec::from_iter(quadruples(bits)).into_flattened(),
        }
        registers
    }

    fn dense(registers: &[u8]) -> Self {
        let pack = |&[a, b, c, d]: &[u8; 4]| [a | b << 6, b >> 2 | c << 4, c >> 4 | d << 2];
        let (quadruples, _) = registers.as_chunks();
        Self::Dense {
            bits: Vec::from_iter(quadruples.iter().map(pack))
                .into_flattened()
                .into(),
            cached_count: None,
        }
    }

    fn sparse(registers: &[u8]) -> Self {
        let run = |equal: &[u8]| Run {
            value: equal[0],
            len: equal.len() as u16,
        };
        Self::Sparse(registers.chunk_by(u8::eq).map(run).collect())
    }
}

/// A dense sketch in chunks of one page, with a [`Tally`] in its metadata. Adding an element reads
/// and writes only the page of its register, and counting reads no page.
pub(crate) struct PagedSketch<'a> {
    reader: &'a dyn Reader,
    key: &'a [u8],
    chunks: Chunks,
    tally: Tally,
    /// Each page is empty until it is read.
    pages: [Vec<u8>; PAGES],
    is_changed: [bool; PAGES],
}

impl<'a> PagedSketch<'a> {
    /// Opens the value of `key`. Returns `None` if it has no tally.
    pub(crate) fn open(reader: &'a dyn Reader, key: &'a [u8], chunks: Chunks) -> Option<Self> {
        Some(Self {
            reader,
            key,
            chunks,
            tally: chunks.tally?,
            pages: Default::default(),
            is_changed: [false; PAGES],
        })
    }

    /// Returns the sketch with `elements`; `None` if a tally cannot count one of them.
    pub(crate) fn with(mut self, elements: &[Bytes]) -> crate::Result<Option<Self>> {
        if elements.len() > 1 {
            self.chunks.prefetch_pages(self.reader, 0..PAGES);
        }

        for element in elements {
            // The three bytes that hold four registers can lie in two pages.
            let seen = Observation::of(element);
            let (offset, _) = seen.place();
            let offsets = HEADER_BYTES + offset..;
            let mut triple = [0; 3];
            for (byte, offset) in triple.iter_mut().zip(offsets.clone()) {
                *byte = *self.byte(offset)?;
            }

            let seen = Observation {
                register: seen.register % 4,
                ..seen
            };
            let old = seen.value_in(&triple);
            if seen.value <= old {
                continue;
            }
            let Some(tally) = self
                .tally
                .with(old, -1)
                .and_then(|rest| rest.with(seen.value, 1))
            else {
                return Ok(None);
            };

            self.tally = tally;
            seen.write_to(&mut triple);
            for (byte, offset) in triple.into_iter().zip(offsets) {
                *self.byte(offset)? = byte;
                self.is_changed[offset / PAGE_BYTES] = true;
            }
        }
        Ok(Some(self))
    }

    /// Writes the changed pages, and returns the new content of the metadata; `None` if no register
    /// has changed.
    pub(crate) fn save(mut self, batch: &mut Batch) -> Option<Chunks> {
        for (number, page) in self.pages.into_iter().enumerate() {
            if self.is_changed[number] {
                self.chunks.replace_page(number, page, batch);
            }
        }
        self.chunks.tally = Some(self.tally);
        self.is_changed.contains(&true).then_some(self.chunks)
    }

    fn byte(&mut self, offset: usize) -> crate::Result<&mut u8> {
        let number = offset / PAGE_BYTES;
        if self.pages[number].is_empty() {
            self.pages[number] = self.chunks.page(self.reader, self.key, number)?.into();
        }
        Ok(&mut self.pages[number][offset % PAGE_BYTES])
    }
}

impl Tally {
    /// Returns the result of [`Sketch::estimate`].
    pub(crate) fn estimate(self) -> u64 {
        estimate_from(
            self.zeros as f64,
            self.weight as f64 / (1_u64 << MAX_TALLIED) as f64,
        )
    }

    /// Returns the tally with `count` more registers of this `value`; `None` if it cannot hold
    /// them.
    fn with(mut self, value: u8, count: i64) -> Option<Self> {
        match value {
            0 => self.zeros = self.zeros.checked_add_signed(count)?,
            _ => {
                self.weight = self
                    .weight
                    .checked_add_signed(count << MAX_TALLIED.checked_sub(value)?)?;
            }
        }
        Some(self)
    }
}

impl Observation {
    fn of(element: &[u8]) -> Self {
        // The lowest bits choose the register, and the others give the value. The extra bit ends
        // the count if all of those are 0.
        let hash = murmur_hash_64a(element);
        Self {
            register: hash as usize % REGISTERS,
            value: (hash >> INDEX_BITS | 1 << VALUE_BITS).trailing_zeros() as u8 + 1,
        }
    }

    /// Returns the offset of the three dense bytes that contain the register, and its lowest bit
    /// within them.
    fn place(self) -> (usize, usize) {
        (self.register / 4 * 3, self.register % 4 * REGISTER_BITS)
    }

    /// Returns the value that the register has in the dense `bits`.
    fn value_in(self, bits: &[u8]) -> u8 {
        let (offset, shift) = self.place();
        (word_at(bits, offset) >> shift) as u8 & REGISTER_MASK
    }

    fn write_to(self, bits: &mut [u8]) {
        let (offset, shift) = self.place();
        let others = word_at(bits, offset) & !(u32::from(REGISTER_MASK) << shift);
        let word = others | u32::from(self.value) << shift;
        bits[offset..offset + 3].copy_from_slice(&word.to_le_bytes()[..3]);
    }
}

fn with_header(form: u8, count: u64, body: &[u8]) -> Vec<u8> {
    [b"HYLL", &[form, 0, 0, 0][..], &count.to_le_bytes(), body].concat()
}

/// Finishes [`Sketch::estimate`]. `sum` is the part of the denominator for the registers above 0.
fn estimate_from(zeros: f64, sum: f64) -> u64 {
    let m = REGISTERS as f64;
    (0.5 / LN_2 * m * m / (sum + m * sigma(zeros / m))).round() as u64
}

/// Returns the three bytes at `offset` as a number.
fn word_at(bits: &[u8], offset: usize) -> u32 {
    u32::from_le_bytes([bits[offset], bits[offset + 1], bits[offset + 2], 0])
}

/// Returns the values in the dense `bits`. Three bytes hold four registers.
fn quadruples(bits: &[u8]) -> impl Iterator<Item = [u8; 4]> {
    let (triples, _) = bits.as_chunks();
    let unpack = |&[a, b, c]: &[u8; 3]| [a, a >> 6 | b << 2, b >> 4 | c << 4, c >> 2];
    triples
        .iter()
        .map(move |triple| unpack(triple).map(|byte| byte & REGISTER_MASK))
}

/// Raises a register to the observed value. Returns true if it had a smaller one.
fn raise_in_runs(runs: &mut Vec<Run>, seen: Observation) -> bool {
    let mut index = 0;
    let mut before = seen.register as u16;
    while before >= runs[index].len {
        before -= runs[index].len;
        index += 1;
    }

    let old = runs[index];
    if old.value >= seen.value {
        return false;
    }

    let raised = Run {
        value: seen.value,
        len: 1,
    };
    let after = old.len - before - 1;
    let parts = [
        Run { len: before, ..old },
        raised,
        Run { len: after, ..old },
    ];
    runs.splice(index..=index, parts.into_iter().filter(|run| run.len > 0));
    true
}

/// Returns `None` unless `codes` describe all registers.
fn decode_runs(mut codes: &[u8]) -> Option<Vec<Run>> {
    let mut runs = Vec::with_capacity(codes.len() + 2);
    let mut registers = 0;
    while let Some(&code) = codes.split_off_first() {
        // The module's comment shows the three codes. `last` is their n: the length minus 1.
        let (value, last) = match code >> 6 {
            0 => (0, code.into()),
            1 => (
                0,
                u16::from_be_bytes([code & 0x3f, *codes.split_off_first()?]),
            ),
            _ => ((code >> 2 & 0x1f) + 1, (code & 3).into()),
        };

        let len = last + 1;
        registers += usize::from(len);
        runs.push(Run { value, len });
    }
    (registers == REGISTERS).then_some(runs)
}

/// Returns `None` if the sparse form is too long, or cannot hold a value.
fn encode_runs(runs: &[Run]) -> Option<Vec<u8>> {
    let mut codes = Vec::with_capacity(2 * runs.len());
    for equal in runs.chunk_by(|one, other| one.value == other.value) {
        let len: u16 = equal.iter().map(|run| run.len).sum();
        match (equal[0].value, len - 1) {
            (0, last @ ..64) => codes.push(last as u8),
            (0, last) => codes.extend((0x4000 | last).to_be_bytes()),
            (value @ ..=32, last) => {
                let code = |start: u16| 0x80 | (value - 1) << 2 | (last - start).min(3) as u8;
                codes.extend((0..len).step_by(4).map(code));
            }
            _ => return None,
        }
    }
    (HEADER_BYTES + codes.len() <= MAX_SPARSE_BYTES).then_some(codes)
}

/// Returns the paper's σ(x) = x + Σ x^(2^k) · 2^(k-1), for k ≥ 1.
fn sigma(x: f64) -> f64 {
    if x == 1.0 {
        return f64::INFINITY;
    }
    let terms = std::iter::successors(Some((x * x, 1.0)), |&(x, y)| Some((x * x, 2.0 * y)));
    terms
        .take_while(|&(x, _)| x > NEGLIGIBLE)
        .take(SERIES_TERMS)
        .fold(x, |sum, (x, y)| sum + x * y)
}

/// Returns the paper's τ(x) = (1 - x - Σ (1 - x^(2^-k))² · 2^-k) / 3, for k ≥ 1.
fn tau(x: f64) -> f64 {
    if x == 1.0 {
        return 0.0;
    }
    let terms = std::iter::successors(Some((x.sqrt(), 0.5)), |&(x, y)| Some((x.sqrt(), 0.5 * y)));
    let subtract = |sum: f64, (x, y): (f64, f64)| sum - (1.0 - x) * (1.0 - x) * y;
    terms.take(SERIES_TERMS).fold(1.0 - x, subtract) / 3.0
}

/// Number of terms after which both series no longer change an `f64`.
const SERIES_TERMS: usize = 64;
/// A power of x from which on the terms of σ no longer change an `f64`.
const NEGLIGIBLE: f64 = 1e-50;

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

    fn elements(numbers: std::ops::Range<u32>) -> Vec<Bytes> {
        numbers
            .map(|number| format!("element:{number}").into())
            .collect()
    }

    fn sketch_of_numbers(count: u32) -> Sketch {
        let mut sketch = Sketch::default();
        sketch.add(&elements(0..count));
        sketch
    }

    fn stored(sketch: &Sketch) -> Sketch {
        Sketch::decode(&sketch.encode().into()).unwrap()
    }

    #[test]
    fn single_additions_and_unions_give_the_same_sketch() {
        let mut growing = Sketch::default();
        for (count, element) in (1..).zip(elements(0..2500)) {
            let before = growing.registers();
            let has_changed = growing.add(&[element]);
            assert_eq!(has_changed, growing.registers() != before);
            growing = stored(&growing);

            if count % 500 == 0 {
                let mut union = sketch_of_numbers(count / 2);
                let mut rest = Sketch::default();
                rest.add(&elements(count / 2..count));
                assert!(union.merge(&rest));
                assert_eq!(union.encode(), growing.encode());
            }
        }
        assert!(matches!(growing, Sketch::Dense { .. }));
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
            assert_eq!(stored(&sketch).estimate(), estimate);
            assert_eq!(stored(&sketch).registers(), sketch.registers());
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
            for sketch in [damaged, random, noise].map(Bytes::from).iter().flat_map(Sketch::decode) {
                sketch.estimate();
                prop_assert_eq!(stored(&sketch).registers(), sketch.registers());
            }
        }
    }
}
