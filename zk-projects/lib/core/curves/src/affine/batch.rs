//! Many running sums of points, which all take their next step together.
//!
//! The sum of (x1, y1) and (x2, y2) needs the slope `(y2 - y1) / (x2 - x1)`. Montgomery's trick
//! turns n inversions into one and 3 n multiplications ([Montgomery: Speeding the Pollard and
//! elliptic curve methods][m87], section 10.3.1). So an addition takes six multiplications, where
//! projective coordinates need eleven.
//!
//! Each sum stays in its lane from step to step: an addition loads one point, and stores none.
//!
//! [m87]: https://doi.org/10.1090/S0025-5718-1987-0866113-7

use std::hint::black_box;
use std::mem::swap;
use std::ops::Range;

use ark_ff::{Field, PrimeField};

use super::Point;
use crate::Wiped;
use crate::field::Arithmetic;
use crate::lanes::Lanes;
use crate::lanes::simd::{MAX_LANES, Simd, prefetch};

/// How many additions ahead a point is fetched from memory.
const PREFETCH_DISTANCE: usize = 16;

/// A point of a list, or its negative.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Reference(u32);

impl Reference {
    /// `index` is below 2^31.
    #[inline(always)]
    pub(crate) fn new(index: usize, is_negative: bool) -> Self {
        Self((index as u32) << 1 | u32::from(is_negative))
    }

    #[inline(always)]
    pub(crate) fn index(self) -> usize {
        self.0 as usize >> 1
    }

    #[inline(always)]
    pub(crate) fn is_negative(self) -> bool {
        self.0 & 1 == 1
    }
}

/// One sum in each lane.
#[derive(Clone, Copy)]
struct Block<L: Lanes> {
    /// The sum. Both coordinates are `(2.5 p, load 1)`.
    x: L,
    y: L,
    /// The denominator of the next slope: `(5.5 p, load 3)`, and never zero.
    denominator: L,
    /// The numerator of the next slope, times the denominators of all earlier blocks.
    numerator: L,
    /// The lanes in which x2 = x1. In the others, `denominator` is x2 - x1.
    same_x: L::Vector,
    /// The lanes whose sum is infinity. Their coordinates have no meaning.
    infinite: L::Vector,
}

/// The running sums. They are wiped, because they can reveal a scalar's digits.
pub(crate) struct Batch<L: Lanes> {
    blocks: Wiped<Block<L>>,
}

impl<L: Lanes<Field: Arithmetic>> Batch<L> {
    /// Number of sums for which a batch is fastest. An inversion takes as long as forty additions
    /// in G1, and the blocks must stay in the second-level cache.
    pub(crate) const CAPACITY: usize = (320 << 10) / size_of::<Block<L>>() * L::LANES;

    /// Creates a batch with room for `sums` sums.
    pub(crate) fn with_capacity(sums: usize) -> Self {
        let blocks = Wiped::with_capacity(sums.div_ceil(L::LANES));
        Self { blocks }
    }

    /// Returns the number of sums, which fill whole blocks.
    pub(crate) fn len(&self) -> usize {
        self.blocks.len() * L::LANES
    }

    /// Starts `count` sums. `first(index)` is a finite point, and whether to negate it. The last
    /// one also fills the last block.
    pub(crate) fn start<'a>(
        &mut self,
        count: usize,
        first: impl Fn(usize) -> (&'a Point<L>, bool),
    ) {
        self.blocks.clear();
        L::Vector::run(
            #[inline(always)]
            || {
                for block in (0..count).step_by(L::LANES) {
                    let (x, y, negative) = unpack(|lane| {
                        prefetch(first((block + lane + PREFETCH_DISTANCE).min(count - 1)).0);
                        first((block + lane).min(count - 1))
                    });
                    self.blocks.push(Block {
                        x,
                        y: y.signed_sub(negative, &L::zero()).reduce(),
                        denominator: x,
                        numerator: x,
                        same_x: negative,
                        infinite: L::Vector::splat(0),
                    });
                }
            },
        );
    }

    /// Calls `write` with each index in `range`, and its sum.
    pub(crate) fn read(&self, range: Range<usize>, mut write: impl FnMut(usize, Point<L>)) {
        L::Vector::run(
            #[inline(always)]
            || {
                for at in range.start / L::LANES..range.end.div_ceil(L::LANES) {
                    let block = &self.blocks[at];
                    let infinite = block.infinite.words();
                    Point::pack(
                        &block.x,
                        &block.y,
                        #[inline(always)]
                        |lane, point| match at * L::LANES + lane {
                            index if !range.contains(&index) => {}
                            index if infinite[lane] == 0 => write(index, point),
                            index => write(index, Point::INFINITY),
                        },
                    );
                }
            },
        );
    }

    /// Adds one of the finite `points` to each of the first sums. The references fill whole blocks.
    pub(crate) fn add(&mut self, points: &[Point<L>], references: &[Reference]) {
        // WebAssembly cannot prefetch. In this short loop, many loads wait for the memory at once.
        if cfg!(target_family = "wasm") {
            for reference in references {
                black_box(points[reference.index()]);
            }
        }

        self.step(
            references.len() / L::LANES,
            #[inline(always)]
            |at, block, numerator| {
                let (x, y, negative) = unpack(|lane| {
                    if let Some(later) = references.get(at * L::LANES + lane + PREFETCH_DISTANCE) {
                        prefetch(&points[later.index()]);
                    }
                    let reference = references[at * L::LANES + lane];
                    (&points[reference.index()], reference.is_negative())
                });
                block.denominator = x.sub::<3, 1>(&block.x);
                *numerator = y.signed_sub(negative, &block.y);
                block.same_x = block.denominator.maybe_zero_lanes().or(block.infinite);
                if block.same_x.any() {
                    block.prepare_special_cases(numerator);
                }
            },
        );
    }

    /// Doubles each sum.
    pub(crate) fn double(&mut self) {
        self.step(
            self.blocks.len(),
            #[inline(always)]
            |_, block, numerator| {
                (*numerator, block.denominator) = block.tangent();
                block.same_x = L::Vector::splat(u64::MAX);
                if block
                    .denominator
                    .maybe_zero_lanes()
                    .or(block.infinite)
                    .any()
                {
                    block.infinite = block.infinite.or(block.denominator.zero_lanes());
                    let one = L::splat(&L::Field::ONE);
                    block.denominator = block.denominator.replace(block.infinite, &one);
                }
            },
        );
    }

    /// Takes a step in the first `count` blocks. `prepare` sets a block's slope, whose numerator
    /// may be `(9 p, load 6)`.
    #[inline(always)]
    fn step(&mut self, count: usize, prepare: impl Fn(usize, &mut Block<L>, &mut L)) {
        let blocks = &mut self.blocks[..count];
        let one = L::Field::ONE;
        let product = L::Vector::run(
            #[inline(always)]
            || {
                // The product of all denominators so far is (1.4 p, load 1).
                let mut products = [L::splat(&one); 2];
                let [mut product, mut next] = products.each_mut();
                let mut numerator = L::zero();
                for (at, block) in blocks.iter_mut().enumerate() {
                    prepare(at, block, &mut numerator);
                    next.set_product(&block.denominator, product, None);
                    block.numerator.set_product(&numerator, product, None);
                    swap(&mut product, &mut next);
                }
                *product
            },
        );
        finish_step(blocks, &product);
    }
}

/// Returns x, y and the mask of the negative lanes.
#[inline(always)]
fn unpack<'a, L: Lanes>(signed: impl Fn(usize) -> (&'a Point<L>, bool)) -> (L, L, L::Vector) {
    let unused = Point::INFINITY;
    let mut points = [&unused; MAX_LANES];
    let mut signs = [0; MAX_LANES];
    for lane in 0..L::LANES {
        let (point, is_negative) = signed(lane);
        (points[lane], signs[lane]) = (point, u64::from(is_negative).wrapping_neg());
    }
    let x = L::unpack(|lane| &points[lane].x);
    let y = L::unpack(|lane| &points[lane].y);
    (x, y, L::Vector::load(&signs))
}

/// Divides the slopes, and moves each sum to the third point on its line, mirrored. `product` is
/// that of all denominators. The new coordinates are `(2.41 p, load 1)`.
fn finish_step<L: Lanes<Field: Arithmetic>>(blocks: &mut [Block<L>], product: &L) {
    L::Vector::run(
        #[inline(always)]
        || {
            // Going backwards, `inverse` is -1 over the denominators that remain: (1.4 p, load 1).
            let mut inverses = [negative_inverse(product); 2];
            let [mut inverse, mut next] = inverses.each_mut();
            let mut slope = L::zero();
            for block in blocks.iter_mut().rev() {
                slope.set_product(&block.numerator, inverse, None);
                next.set_product(&block.denominator, inverse, None);
                swap(&mut inverse, &mut next);
                if block.same_x.any() {
                    block.denominator = block.denominator.replace(block.same_x, &L::zero());
                }

                // x = slope^2 - x1 - x2, where -x1 is (3 p, load 2) and -x1 - x2 (12 p, load 8).
                let negative_x = L::zero().sub::<3, 1>(&block.x);
                let both = negative_x.add(&negative_x).sub::<6, 3>(&block.denominator);
                block.x.set_square(&slope, Some(&both));

                // y = slope (x - x1) - y1, because `slope` is negated. x - x1 is (5.5 p, load 3).
                let run = block.x.add(&negative_x);
                let negative_y = L::zero().sub::<3, 1>(&block.y);
                block.y.set_product(&run, &slope, Some(&negative_y));
            }
        },
    );
}

/// Returns `-1 / numbers` with one inversion, again by Montgomery's trick.
#[inline(always)]
fn negative_inverse<L: Lanes<Field: Arithmetic>>(numbers: &L) -> L {
    let mut elements = [L::Field::ONE; MAX_LANES];
    numbers.export(|lane, element| elements[lane] = element);

    let mut inverses = [L::Field::ONE; MAX_LANES];
    let mut product = elements[0];
    for lane in 1..L::LANES {
        inverses[lane] = product;
        product = product.times(&elements[lane]);
    }
    let mut inverse = -product.inverted().expect("no denominator is zero");
    for lane in (0..L::LANES).rev() {
        inverses[lane] = inverses[lane].times(&inverse);
        inverse = inverse.times(&elements[lane]);
    }
    L::import(|lane| &inverses[lane])
}

/// Returns -1 / 2, which is (p - 1) / 2.
fn minus_half<F: Field>() -> F {
    let half = F::BasePrimeField::from_bigint(F::BasePrimeField::MODULUS_MINUS_ONE_DIV_TWO);
    F::from_base_prime_field(half.expect("it is below p"))
}

impl<L: Lanes> Block<L> {
    /// Returns the tangent's slope as 3 x^2 of `(4.2 p, load 3)` and 2 y of `(5 p, load 2)`.
    #[inline(always)]
    fn tangent(&self) -> (L, L) {
        let mut square = L::zero();
        square.set_square(&self.x, None);
        (square.add(&square).add(&square), self.y.add(&self.y))
    }

    /// Corrects the slope of an addition in the lanes for which the usual formula fails. These are
    /// rare, but a key can consist of them, so they take no more than twice as long.
    #[cold]
    fn prepare_special_cases(&mut self, numerator: &mut L) {
        L::Vector::run(
            #[inline(always)]
            || {
                let (tangent_numerator, tangent_denominator) = self.tangent();
                let first = self.infinite;
                let same_x = self.denominator.zero_lanes().without(first);
                // y1 + y2 is (13.5 p, load 6). Unless it is zero, it equals 2 y1.
                let sum_of_y = numerator.add(&tangent_denominator).reduce();
                let opposite = same_x.and(sum_of_y.zero_lanes());

                if first.any() {
                    // The sum must become (x2, y2). With a slope of 0 and the same x, the formulas
                    // give (-2 x1, -y1).
                    let minus_half = L::splat(&minus_half());
                    let x = self.x.add(&self.denominator).times(&minus_half);
                    let y = L::zero().sub::<12, 5>(&self.y.add(numerator));
                    self.x = self.x.replace(first, &x);
                    self.y = self.y.replace(first, &y.reduce());
                }

                let one = L::splat(&L::Field::ONE);
                let chosen = numerator.replace(same_x, &tangent_numerator);
                let denominator = self.denominator.replace(same_x, &sum_of_y);
                *numerator = chosen.replace(first, &L::zero());
                self.denominator = denominator.replace(first.or(opposite), &one);
                self.same_x = same_x.or(first);
                self.infinite = opposite;
            },
        );
    }
}
