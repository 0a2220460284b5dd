//! Multi-scalar multiplication in a circuit, which takes most cells of a verifier.
//!
//! This is Straus' method with signed odd digits (Joye and Tunstall, "Exponent Recoding and Regular
//! Exponentiation Algorithms", section 3.2), on the field arithmetic of `halo2-ecc`. It needs fewer
//! cells than that crate's own method: no digit is 0, so the identity never occurs; signs halve the
//! tables; and y is not reduced between two additions.
//!
//! The chord formula does not constrain the sum of two points with the same x, so each addition
//! excludes that case. An honest prover does not meet it, because the sum starts at a point with an
//! unknown discrete logarithm.

use halo2_axiom::halo2curves::CurveExt;
use halo2_axiom::halo2curves::bn256::{Fr, G1, G1Affine};
use halo2_axiom::halo2curves::ff::{Field, PrimeField};
use snark_verifier::halo2_base::Context;
use snark_verifier::halo2_base::QuantumCell::Constant;
use snark_verifier::halo2_base::gates::{GateChip, GateInstructions};
use snark_verifier::halo2_ecc::bigint::{CRTInteger, ProperCrtUint};
use snark_verifier::halo2_ecc::ecc::{EcPoint, ec_select_from_bits};
use snark_verifier::halo2_ecc::fields::FieldChip;

use super::{Cell, Curve, Point};

/// Bits of a digit.
const WINDOW: usize = 4;
const RADIX: u64 = 1 << WINDOW;
const DIGITS: usize = 256 / WINDOW;

/// An odd number from -15 to 15: `sign * (2 * index + 1)`.
#[derive(Debug, Clone, Copy)]
pub(super) struct Digit {
    /// 1 or -1.
    sign: Cell,
    /// Bits, the lowest first.
    index: [Cell; WINDOW - 1],
    value: Cell,
}

impl Digit {
    /// Assigns the digit `2 * nibble - 15`.
    fn assign(ctx: &mut Context<Fr>, gate: &GateChip<Fr>, nibble: u8) -> Self {
        let mut bit = |set: bool| {
            let cell = ctx.load_witness(Fr::from(set));
            gate.assert_bit(ctx, cell);
            cell
        };
        let digit = 2 * i32::from(nibble) - 15;
        let positive = bit(digit > 0);
        // The absolute value is odd, so its lowest bit needs no cell.
        let index = [2, 4, 8].map(|mask| bit(digit.abs() & mask != 0));

        // sign = 2 * positive - 1, and value = (2 * index + 1) * sign.
        let sign = gate.mul_add(ctx, positive, Constant(Fr::from(2)), Constant(-Fr::ONE));
        let even = gate.inner_product(ctx, index, [2, 4, 8].map(|n| Constant(Fr::from(n))));
        let value = gate.mul_add(ctx, even, sign, sign);
        Self { sign, index, value }
    }
}

/// Returns digits, the lowest first, whose [`value`] is `scalar` modulo r. There are at most six
/// such lists. All give the same product, because r is the order of the group.
pub(super) fn digits(ctx: &mut Context<Fr>, gate: &GateChip<Fr>, scalar: Cell) -> Vec<Digit> {
    // A digit is 2 * nibble - 15, so the scalar is 2 * nibbles - largest.
    let largest = Fr::from(RADIX).pow_vartime([DIGITS as u64]) - Fr::ONE;
    let bytes = ((largest + scalar.value()) * Fr::TWO_INV).to_repr();
    let nibbles = bytes.into_iter().flat_map(|byte| [byte & 15, byte >> 4]);
    let digits: Vec<_> = nibbles.map(|n| Digit::assign(ctx, gate, n)).collect();

    let sum = value(ctx, gate, &digits);
    ctx.constrain_equal(&sum, &scalar);
    digits
}

/// Returns the number that has these digits.
pub(super) fn value(ctx: &mut Context<Fr>, gate: &GateChip<Fr>, digits: &[Digit]) -> Cell {
    let powers = (0..digits.len()).map(|i| Constant(Fr::from(RADIX).pow_vartime([i as u64])));
    gate.inner_product(ctx, digits.iter().map(|digit| digit.value), powers)
}

/// A point whose y is not reduced modulo p. Its x is below 2^254.
struct Unreduced {
    x: ProperCrtUint<Fr>,
    y: CRTInteger<Fr>,
}

impl From<Point> for Unreduced {
    fn from(point: Point) -> Self {
        Self {
            x: point.x,
            y: point.y.into(),
        }
    }
}

impl Unreduced {
    /// Returns `digit * P` from the [`odd_multiples`] of P.
    fn select(ctx: &mut Context<Fr>, curve: &Curve<'_>, table: &[Point], digit: &Digit) -> Self {
        let field = curve.field_chip;
        let Self { x, mut y } = ec_select_from_bits(field, ctx, table, &digit.index).into();

        // The negative of (x, y) is (x, -y).
        for cell in y.truncation.limbs.iter_mut().chain([&mut y.native]) {
            *cell = field.gate().mul(ctx, *cell, digit.sign);
        }
        if *digit.sign.value() != Fr::ONE {
            y.value = -y.value;
        }
        Self { x, y }
    }

    /// Adds a point with |y| < 2^254. The new y is computed from that y, so it does not grow in a
    /// series of additions.
    fn add(self, ctx: &mut Context<Fr>, curve: &Curve<'_>, other: Self) -> Self {
        let field = curve.field_chip;

        // slope = (other.y - self.y) / (other.x - self.x)
        let dx = field.sub_no_carry(ctx, &other.x, &self.x);
        assert_not_zero(ctx, curve, dx.native);
        let dy = field.sub_no_carry(ctx, &other.y, self.y);
        let slope = field.divide_unsafe(ctx, dy, dx);

        // x = slope^2 - self.x - other.x
        let x = field.mul_no_carry(ctx, &slope, &slope);
        let x = field.sub_no_carry(ctx, x, self.x);
        let x = field.sub_no_carry(ctx, x, &other.x);
        let x = field.carry_mod(ctx, x);

        // y = slope * (other.x - x) - other.y
        let run = field.sub_no_carry(ctx, other.x, &x);
        let rise = field.mul_no_carry(ctx, slope, run);
        let y = field.sub_no_carry(ctx, rise, other.y);
        Self { x, y }
    }

    fn reduce(self, ctx: &mut Context<Fr>, curve: &Curve<'_>) -> Point {
        EcPoint::new(self.x, curve.field_chip.carry_mod(ctx, self.y))
    }
}

/// Constrains an integer with |d| < 2p, given modulo r, not to be a multiple of p:
/// `d (d - p) (d + p)` must have an inverse.
fn assert_not_zero(ctx: &mut Context<Fr>, curve: &Curve<'_>, d: Cell) {
    let gate = curve.field_chip.gate();
    let p = curve.field_chip.p_native;
    let product = gate.mul_add(ctx, d, d, Constant(-p.square()));
    let product = gate.mul(ctx, product, d);

    let inverse = ctx.load_witness(product.value().invert().unwrap_or(Fr::ZERO));
    let one = gate.mul(ctx, product, inverse);
    gate.assert_is_const(ctx, &one, &Fr::ONE);
}

/// Returns P, 3P, ..., 15P. The group has a prime order, so none of them has the x of 2P.
fn odd_multiples(ctx: &mut Context<Fr>, curve: &Curve<'_>, point: &Point) -> Vec<Point> {
    let double = curve.double(ctx, point);
    let mut table = vec![point.clone()];
    let check_distinct_x = false;
    for i in 1..RADIX as usize / 2 {
        table.push(curve.add_unequal(ctx, &table[i - 1], &double, check_distinct_x));
    }
    table
}

/// Returns the sum of the products. There must be a term, all scalars must have the same number of
/// digits, and all points must be on the curve. If the sum is the identity, the circuit is not
/// satisfied.
pub(super) fn sum(
    ctx: &mut Context<Fr>,
    curve: &Curve<'_>,
    terms: &[(Vec<Digit>, Point)],
) -> Point {
    let tables: Vec<_> = terms
        .iter()
        .map(|(_, point)| odd_multiples(ctx, curve, point))
        .collect();
    let (first_scalar, _) = &terms[0];

    // Horner's rule, from the highest digit down. All terms share the doublings.
    let mut offset = G1::hash_to_curve("keyproof")(b"offset");
    let mut sum = Unreduced::from(curve.assign_constant_point(ctx, G1Affine::from(offset)));
    for position in (0..first_scalar.len()).rev() {
        for ((digits, _), table) in terms.iter().zip(&tables) {
            let multiple = Unreduced::select(ctx, curve, table, &digits[position]);
            sum = sum.add(ctx, curve, multiple);
        }
        if position > 0 {
            let mut point = sum.reduce(ctx, curve);
            for _ in 0..WINDOW {
                point = curve.double(ctx, point);
            }
            sum = point.into();
            offset *= Fr::from(RADIX);
        }
    }

    // Subtract the starting point, which was doubled with the sum.
    let correction = curve.assign_constant_point(ctx, G1Affine::from(-offset));
    sum.add(ctx, curve, correction.into()).reduce(ctx, curve)
}

#[cfg(test)]
mod tests {
    use halo2_axiom::dev::MockProver;
    use halo2_axiom::halo2curves::bn256::Fq;
    use rand::rngs::OsRng;

    use super::*;
    use crate::outer::Builder;
    use crate::verifier::{assign_point, field_chip};

    fn is_satisfied(circuit: impl FnOnce(&mut Context<Fr>, &Curve<'_>)) -> bool {
        let mut builder = Builder::new(false).use_k(12).use_lookup_bits(11);
        let range = builder.range_chip();
        circuit(builder.main(0), &Curve::new(&field_chip(&range)));
        builder.calculate_params(Some(20));
        MockProver::run(12, &builder, vec![])
            .unwrap()
            .verify()
            .is_ok()
    }

    #[test]
    fn sum_equals_the_sum_outside_the_circuit() {
        assert!(is_satisfied(|ctx, curve| {
            let gate = curve.field_chip.gate();
            let point = G1Affine::random(OsRng);
            let mut total = Fr::ZERO;
            // The number of terms is odd, so the total is not 0.
            let terms = [Fr::ZERO, -Fr::ONE, Fr::random(OsRng)].map(|scalar| {
                let scalar = ctx.load_witness(scalar);
                let low = digits(ctx, gate, scalar)[..3].to_vec();
                total += value(ctx, gate, &low).value();
                (low, assign_point(ctx, curve, point))
            });

            let expected = assign_point(ctx, curve, (point * total).into());
            let found = sum(ctx, curve, &terms);
            curve.assert_equal(ctx, found, expected);
        }));
    }

    #[test]
    fn addition_of_equal_points_is_refused() {
        assert!(!is_satisfied(|ctx, curve| {
            let point = assign_point(ctx, curve, G1Affine::generator());
            Unreduced::from(point.clone()).add(ctx, curve, point.into());
        }));
        for sign in [Fr::ONE, -Fr::ONE] {
            assert!(!is_satisfied(|ctx, curve| {
                let difference = ctx.load_witness(sign * curve.field_chip.p_native);
                assert_not_zero(ctx, curve, difference);
            }));
        }
    }

    #[test]
    fn point_must_be_on_the_curve() {
        for (x, y, valid) in [(1, 2, true), (1, 3, false), (0, 0, false)] {
            let point = G1Affine {
                x: Fq::from(x),
                y: Fq::from(y),
            };
            let found = is_satisfied(|ctx, curve| drop(assign_point(ctx, curve, point)));
            assert_eq!(found, valid);
        }
    }
}
