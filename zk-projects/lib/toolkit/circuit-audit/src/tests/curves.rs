//! Additions of points of Baby Jubjub, written as in circomlib.

use ark_ff::MontFp;

use super::*;
use crate::uniqueness::curve::{A, Point, add};

/// Returns circomlib's `BASE8`, a point of prime order, in Montgomery form.
fn base() -> Point {
    let x: Fr =
        MontFp!("5299619240641551281634865583518297030282874472190772894086521144482721001553");
    let y: Fr =
        MontFp!("16950150798460657717958625567821834550301663161624707787222815936182638968203");
    let u = (Fr::one() + y) / (Fr::one() - y);
    [u, u / x]
}

fn multiple(k: u32, point: Point) -> Point {
    let total = (0..k).fold(None, |total, _| add(total, Some(point)));
    total.expect("k is less than the order")
}

/// Adds two wires for the point `choices[bit]`.
fn select(circuit: &mut Circuit, bit: u32, choices: [Point; 2]) -> [Sum; 2] {
    [0, 1].map(|i| {
        let sum = vec![(0, choices[0][i]), (bit, choices[1][i] - choices[0][i])];
        wire(circuit.product(&sum, &one()))
    })
}

fn montgomery_add(circuit: &mut Circuit, [x1, y1]: &[Sum; 2], [x2, y2]: &[Sum; 2]) -> [Sum; 2] {
    let slope = wire(circuit.quotient(&minus(y2, y1), &minus(x2, x1)));
    on_line(circuit, slope, [x1, y1], x2)
}

fn montgomery_double(circuit: &mut Circuit, [x, y]: &[Sum; 2]) -> [Sum; 2] {
    let square = wire(circuit.product(x, x));
    let rise = plus(&plus(&times(3, &square), &times(2 * 168_698, x)), &one());
    let slope = wire(circuit.quotient(&rise, &times(2, y)));
    on_line(circuit, slope, [x, y], x)
}

fn on_line(circuit: &mut Circuit, slope: Sum, [x1, y1]: [&Sum; 2], x2: &Sum) -> [Sum; 2] {
    let rest = plus(&plus(x1, x2), &vec![(0, A)]);
    let x3 = wire(circuit.hint(circuit.value(&slope).square() - circuit.value(&rest)));
    circuit.assert(slope.clone(), slope.clone(), plus(&x3, &rest));
    let back = minus(x1, &x3);
    let y3 = wire(circuit.hint(circuit.value(&slope) * circuit.value(&back) - circuit.value(y1)));
    circuit.assert(slope, back, plus(&y3, y1));
    [x3, y3]
}

/// Adds a coordinate of `(secret + offset) G`, with a fixed offset, for the bits of a secret.
pub(super) fn public_key(circuit: &mut Circuit, bits: &[u32]) -> Sum {
    let powers = std::iter::successors(Some(base()), |point| Some(multiple(2, *point)));
    let powers = Vec::from_iter(powers.take(300));
    let mut total = powers[299].map(|coordinate| vec![(0, coordinate)]);
    for (index, bit) in bits.iter().enumerate() {
        let point = select(circuit, *bit, [powers[index], powers[index + 1]]);
        total = montgomery_add(circuit, &total, &point);
    }
    let [x, _] = total;
    x
}

/// Returns a circuit that adds one of two points for each input bit, and divides the coordinates of
/// the sum. All bits are 0.
fn windows(choices: &[[Point; 2]]) -> Circuit {
    let mut circuit = Circuit::new(&[], &vec![0; choices.len()]);
    let mut total = None;
    for (bit, choices) in (1..).zip(choices) {
        circuit.make_bit(bit);
        let point = select(&mut circuit, bit, *choices);
        total = Some(match total {
            None => point,
            Some(total) => montgomery_add(&mut circuit, &total, &point),
        });
    }
    let [x, y] = total.expect("there is a window");
    circuit.quotient(&x, &y);
    circuit
}

fn of_base(multiples: &[[u32; 2]], base: Point) -> Circuit {
    let points = multiples.iter().map(|k| k.map(|k| multiple(k, base)));
    windows(&points.collect::<Vec<_>>())
}

#[test]
fn sum_of_different_multiples_of_a_fixed_point_is_unique() {
    let circuit = of_base(&[[1, 2], [4, 8], [16, 32]], base());
    assert!(circuit.audit().is_clean());
    // A selector need not be a bit for this: no other value makes two points equal.
    let has_result = |row: &usize| !circuit.rows[*row].2.is_empty();
    for row in (0..circuit.rows.len() - 1).filter(has_result) {
        let report = circuit.without(row).audit();
        assert_ne!(report.verdict, Verdict::Deterministic, "without {row}");
    }
}

#[test]
fn bit_that_the_compiler_replaced_by_a_sum_still_selects_a_point() {
    // Input 1 is a number of three bits. Its lowest bit has no wire.
    let mut circuit = Circuit::new(&[], &[0]);
    let high = [0, 0].map(|value| circuit.bit(Fr::from(value)));
    let low = minus(&wire(1), &times(2, &weighted(&high)));
    circuit.assert(low.clone(), minus(&low, &one()), Sum::new());
    let both = circuit.product(&low, &wire(high[0]));
    let p = select(&mut circuit, both, [1, 2].map(|k| multiple(k, base())));
    let q = select(&mut circuit, high[1], [4, 8].map(|k| multiple(k, base())));
    montgomery_add(&mut circuit, &p, &q);
    assert!(circuit.audit().is_clean());
}

#[test]
fn sum_of_points_that_can_be_equal_is_underconstrained() {
    // 2 = 2 in the first addition, and 2 + 8 = 10 in the second.
    for multiples in [[[1, 2], [4, 2], [16, 32]], [[1, 2], [4, 8], [16, 10]]] {
        let report = of_base(&multiples, base()).audit();
        assert_eq!(finding_kinds(&report), [FindingKind::Underconstrained]);
    }
}

#[test]
fn multiples_are_not_compared_for_a_point_of_another_order() {
    let of_order_two = [Fr::zero(); 2];
    let base = add(Some(base()), Some(of_order_two)).expect("not opposite");
    let system = System::new(
        &of_base(&[[1, 2], [4, 8]], base).r1cs(),
        &AuditOptions::default(),
    );
    let system = system.unwrap();
    let environment = Environment::default();
    let facts = Facts::new(&system, &[], &Clock::new(&environment));
    assert!(curve::nonzero(&system, &facts, &Tables::new(&system, &facts)).is_empty());
}

/// Returns the addition of two points of the twisted Edwards curve with the coefficients `a` and
/// `d`, or the doubling of one.
fn edwards_add(a: i64, d: i64, is_doubling: bool) -> Circuit {
    let mut circuit = Circuit::new(&[], if is_doubling { &[2, 3] } else { &[2, 3, 5, 7] });
    let [x1, y1, x2, y2] = if is_doubling {
        [1, 2, 1, 2]
    } else {
        [1, 2, 3, 4]
    }
    .map(wire);
    let beta = wire(circuit.product(&x1, &y2));
    let gamma = wire(circuit.product(&y1, &x2));
    let delta = wire(circuit.product(&minus(&y1, &times(a, &x1)), &plus(&x2, &y2)));
    let tau = times(d, &wire(circuit.product(&beta, &gamma)));
    circuit.quotient(&plus(&beta, &gamma), &plus(&one(), &tau));
    let dividend = minus(&plus(&delta, &times(a, &beta)), &gamma);
    circuit.quotient(&dividend, &minus(&one(), &tau));
    circuit
}

#[test]
fn addition_on_an_edwards_curve_is_unique_only_if_the_curve_is_complete() {
    for is_doubling in [false, true] {
        assert!(
            edwards_add(168_700, 168_696, is_doubling)
                .audit()
                .is_clean()
        );
        // d is a square.
        let report = edwards_add(168_700, 4, is_doubling).audit();
        assert_eq!(
            undecided_wires(&report).len(),
            if is_doubling { 1 } else { 2 }
        );
    }
    // a is not a square.
    assert_eq!(
        undecided_wires(&edwards_add(5, 168_696, false).audit()).len(),
        1
    );
}

/// Returns a circuit that converts a point to Montgomery form, doubles it three times, and adds
/// the multiples with these exponents.
fn ladder(exponents: &[usize]) -> Circuit {
    let [u, v] = base();
    let mut circuit = Circuit::new(&[], &[0, 0]);
    (circuit.values[1], circuit.values[2]) = (u / v, (u - Fr::one()) / (u + Fr::one()));
    let [xx, yy] = [1, 2].map(|it| wire(circuit.product(&wire(it), &wire(it))));
    let left = minus(&plus(&times(168_700, &xx), &yy), &one());
    circuit.assert(times(168_696, &xx), yy, left);
    circuit.quotient(&one(), &wire(1));
    let u = wire(circuit.quotient(&plus(&one(), &wire(2)), &minus(&one(), &wire(2))));
    let mut powers = vec![[u.clone(), wire(circuit.quotient(&u, &wire(1)))]];
    for at in 0..3 {
        powers.push(montgomery_double(&mut circuit, &powers[at]));
    }
    let mut terms = exponents.iter().map(|exponent| powers[*exponent].clone());
    let first = terms.next().expect("there is a term");
    terms.fold(first, |total, term| {
        montgomery_add(&mut circuit, &total, &term)
    });
    circuit
}

#[test]
fn multiples_of_a_variable_point_need_the_curve_equation() {
    let circuit = ladder(&[0, 1, 3]);
    assert_eq!(circuit.audit().verdict, Verdict::Deterministic);
    for row in 0..circuit.rows.len() {
        let report = circuit.without(row).audit();
        assert_ne!(report.verdict, Verdict::Deterministic, "without {row}");
    }
}
