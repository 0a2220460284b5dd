//! Points in memory, in whole cache lines. The lines of eight points are loaded together and
//! transposed, so that each register gets the same word of all eight.
//!
//! Vectors hold field elements times 2^260 (mod q), arkworks has them times 2^256. Both coordinates
//! of a packed point are thus multiplied by 16. Its words are below q, so that equal coordinates
//! have equal words. Infinity is (0, 0), which is on neither curve.

use std::arch::x86_64::{
    __m512i, _mm512_load_si512, _mm512_shuffle_i64x2, _mm512_store_si512, _mm512_unpackhi_epi64,
    _mm512_unpacklo_epi64,
};

use ark_bn254::{Fq, Fq2};
use ark_ec::CurveConfig;
use ark_ec::short_weierstrass::SWCurveConfig;
use ark_ff::BigInt;

use super::lanes::{Fq2x8, Fq8, LANES, Lanes};
use crate::field::Arithmetic;

/// One cache line.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(C, align(64))]
struct Line([u64; LANES]);

/// A point as 64-bit words in memory. Its coordinates are multiplied by 16.
pub(crate) trait Packed: Copy + PartialEq + Send + Sync + 'static {
    type Lanes: Lanes<Number = <Self::Curve as CurveConfig>::BaseField>;
    type Curve: SWCurveConfig<BaseField: Arithmetic>;

    /// The point at infinity: all words are zero.
    const ZERO: Self;

    /// Loads the x and y coordinates of eight points.
    unsafe fn load(points: [&Self; LANES]) -> (Self::Lanes, Self::Lanes);
    /// Writes the point with the coordinates in lane i to `points[indices[i]]`. The coordinates
    /// must be below q.
    unsafe fn store(x: Self::Lanes, y: Self::Lanes, points: &mut [Self], indices: [usize; LANES]);
    /// Creates a point from its coordinates.
    fn new(x: BaseField<Self>, y: BaseField<Self>) -> Self;
    /// Returns the coordinates x and y.
    fn coordinates(&self) -> (BaseField<Self>, BaseField<Self>);
}

type BaseField<K> = <<K as Packed>::Curve as CurveConfig>::BaseField;

/// A point of G1: the words of x, then those of y.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct PackedG1(Line);

/// A point of G2: the words of both parts of x, then those of y.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct PackedG2([Line; 2]);

/// Turns rows into columns: word `i` of row `k` becomes word `k` of column `i`.
#[target_feature(enable = "avx512f")]
#[inline]
fn transposed(rows: [__m512i; LANES]) -> [__m512i; LANES] {
    let [r0, r1, r2, r3, r4, r5, r6, r7] = rows;
    // `unpacklo` pairs the even words of two rows, and `unpackhi` the odd words. A shuffle then
    // takes two of the four pairs from each operand: 0x44 takes the pairs 0 and 1, 0xee takes 2 and
    // 3, 0x88 takes 0 and 2, and 0xdd takes 1 and 3.
    let columns = |pairs: [__m512i; 4]| {
        let [p01, p23, p45, p67] = pairs;
        let low_half = _mm512_shuffle_i64x2::<0x44>(p01, p23);
        let low_other = _mm512_shuffle_i64x2::<0x44>(p45, p67);
        let high_half = _mm512_shuffle_i64x2::<0xee>(p01, p23);
        let high_other = _mm512_shuffle_i64x2::<0xee>(p45, p67);
        [
            _mm512_shuffle_i64x2::<0x88>(low_half, low_other),
            _mm512_shuffle_i64x2::<0xdd>(low_half, low_other),
            _mm512_shuffle_i64x2::<0x88>(high_half, high_other),
            _mm512_shuffle_i64x2::<0xdd>(high_half, high_other),
        ]
    };

    let [c0, c2, c4, c6] = columns([
        _mm512_unpacklo_epi64(r0, r1),
        _mm512_unpacklo_epi64(r2, r3),
        _mm512_unpacklo_epi64(r4, r5),
        _mm512_unpacklo_epi64(r6, r7),
    ]);
    let [c1, c3, c5, c7] = columns([
        _mm512_unpackhi_epi64(r0, r1),
        _mm512_unpackhi_epi64(r2, r3),
        _mm512_unpackhi_epi64(r4, r5),
        _mm512_unpackhi_epi64(r6, r7),
    ]);
    [c0, c1, c2, c3, c4, c5, c6, c7]
}

#[target_feature(enable = "avx512f")]
#[inline]
fn load(lines: [&Line; LANES]) -> [__m512i; LANES] {
    // SAFETY: a line has 64 bytes and is aligned to 64 bytes.
    transposed(lines.map(|line| unsafe { _mm512_load_si512(line.0.as_ptr().cast()) }))
}

#[target_feature(enable = "avx512f")]
#[inline]
fn store(row: __m512i, line: &mut Line) {
    // SAFETY: a line has 64 bytes and is aligned to 64 bytes.
    unsafe { _mm512_store_si512(line.0.as_mut_ptr().cast(), row) };
}

fn joined(first: Fq, second: Fq) -> Line {
    let [a, b, c, d] = first.0.0;
    let [e, f, g, h] = second.0.0;
    Line([a, b, c, d, e, f, g, h])
}

fn halves(line: &Line) -> (Fq, Fq) {
    let [a, b, c, d, e, f, g, h] = line.0;
    let number = |words| Fq::new_unchecked(BigInt(words));
    (number([a, b, c, d]), number([e, f, g, h]))
}

impl Packed for PackedG1 {
    type Lanes = Fq8;
    type Curve = ark_bn254::g1::Config;

    const ZERO: Self = Self(Line([0; LANES]));

    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    unsafe fn load(points: [&Self; LANES]) -> (Fq8, Fq8) {
        let [a, b, c, d, e, f, g, h] = load(points.map(|point| &point.0));
        (Fq8::unpack([a, b, c, d]), Fq8::unpack([e, f, g, h]))
    }

    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    unsafe fn store(x: Fq8, y: Fq8, points: &mut [Self], indices: [usize; LANES]) {
        let [a, b, c, d] = x.pack();
        let [e, f, g, h] = y.pack();
        let rows = transposed([a, b, c, d, e, f, g, h]);
        for lane in 0..LANES {
            store(rows[lane], &mut points[indices[lane]].0);
        }
    }

    fn new(x: Fq, y: Fq) -> Self {
        Self(joined(x, y))
    }

    fn coordinates(&self) -> (Fq, Fq) {
        halves(&self.0)
    }
}

impl Packed for PackedG2 {
    type Lanes = Fq2x8;
    type Curve = ark_bn254::g2::Config;

    const ZERO: Self = Self([Line([0; LANES]); 2]);

    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    unsafe fn load(points: [&Self; LANES]) -> (Fq2x8, Fq2x8) {
        let x = load(points.map(|point| &point.0[0]));
        let y = load(points.map(|point| &point.0[1]));
        (Fq2x8::unpack(x), Fq2x8::unpack(y))
    }

    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    unsafe fn store(x: Fq2x8, y: Fq2x8, points: &mut [Self], indices: [usize; LANES]) {
        let x = transposed(x.pack());
        let y = transposed(y.pack());
        for lane in 0..LANES {
            let point = &mut points[indices[lane]];
            store(x[lane], &mut point.0[0]);
            store(y[lane], &mut point.0[1]);
        }
    }

    fn new(x: Fq2, y: Fq2) -> Self {
        Self([joined(x.c0, x.c1), joined(y.c0, y.c1)])
    }

    fn coordinates(&self) -> (Fq2, Fq2) {
        let number = |line| {
            let (c0, c1) = halves(line);
            Fq2::new(c0, c1)
        };
        (number(&self.0[0]), number(&self.0[1]))
    }
}
