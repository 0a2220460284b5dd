//! Divisions in the field: `divisor * q = dividend` has at most one solution `q`, unless divisor
//! and dividend are both zero.
//!
//! To show that they are never both zero, the audit writes them as polynomials in the wires from
//! which they were computed. This decides the addition on a complete twisted Edwards curve, such as
//! circomlib's `BabyAdd`, even for operands that are not on the curve (compare Bernstein and Lange,
//! *Faster addition and doubling on elliptic curves*, 2007, theorem 3.3).

use std::collections::BTreeMap;

use ark_bn254::Fr;
use ark_ff::{Field, Zero};

use crate::LinearCombination;
use crate::system::{Relation, RelationParts, inverse};

/// Number of times that wires are replaced by their definitions.
const DEPTH: usize = 3;
/// Largest number of terms of a polynomial.
const MAX_TERMS: usize = 32;

/// A product of wires, ascending, with repetitions. The empty product is 1.
type Monomial = Vec<u32>;

/// The monomials of a polynomial with their coefficients, none of which is zero.
type Polynomial = BTreeMap<Monomial, Fr>;

/// Returns whether no witness makes both linear combinations zero. `definition` returns a relation
/// that contains the wire only outside its factors. Every relation holds in every witness, so
/// replacing a wire by its definition does not change the value of a polynomial.
pub(crate) fn are_never_both_zero<'a>(
    divisor: &LinearCombination,
    dividend: &LinearCombination,
    definition: &impl Fn(u32) -> Option<&'a Relation>,
) -> bool {
    have_no_common_root(divisor, dividend, definition)
        || with_named_operands(divisor, dividend, definition)
            .is_some_and(|named| have_no_common_root(divisor, dividend, &|wire| named.get(&wire)))
}

/// Returns the definitions behind a divisor `c + k (s t) (u v)` and its dividend, in which each of
/// the linear combinations `s`, `t`, `u` and `v` is a new wire. The products are then monomials.
fn with_named_operands<'a>(
    divisor: &LinearCombination,
    dividend: &LinearCombination,
    definition: &impl Fn(u32) -> Option<&'a Relation>,
) -> Option<BTreeMap<u32, Relation>> {
    // The four new wires get the highest numbers, far from those of the circuit.
    const FIRST_NEW: u32 = u32::MAX - 4;
    let [(0, _), (stuv, _)] = *divisor.as_slice() else {
        return None;
    };
    let outer = definition(stuv)?.parts();
    let [(st, _)] = *outer.a.as_slice() else {
        return None;
    };
    let [(uv, _)] = *outer.b.as_slice() else {
        return None;
    };
    let RelationParts { a: s, b: t, .. } = definition(st)?.parts();
    let RelationParts { a: u, b: v, .. } = definition(uv)?.parts();

    // Each entry replaces an old wire, with the equation `operand - new wire = 0`.
    let mut equations: Vec<(u32, LinearCombination)> = Vec::new();
    let renamed = |lc: &LinearCombination, equations: &[(u32, LinearCombination)]| {
        let replace = |lc: LinearCombination, (wire, equation): &(u32, LinearCombination)| {
            lc.eliminated(*wire, equation)
        };
        equations.iter().fold(lc.clone(), replace)
    };
    for (new, operand) in (FIRST_NEW..u32::MAX).zip([s, t, u, v]) {
        let mut equation = renamed(operand, &equations);
        if let Some(&(old, _)) = equation.iter().find(|(w, _)| (1..FIRST_NEW).contains(w)) {
            equation.push((new, -Fr::ONE));
            equations.push((old, equation));
        }
    }

    let wires = dividend.wires().chain([st, uv]);
    let named = wires.filter_map(|wire| {
        let RelationParts { a, b, c } = definition(wire)?.parts();
        let a = renamed(a, &equations);
        let b = renamed(b, &equations);
        let c = c.clone();
        let is_definition = a.iter().chain(&b).all(|(other, _)| *other != wire);
        is_definition.then_some((wire, Relation::Product { a, b, c }))
    });
    Some(named.chain([(stuv, definition(stuv)?.clone())]).collect())
}

/// Expands both combinations step by step, and tries the rules on each pair of their forms.
fn have_no_common_root<'a>(
    divisor: &LinearCombination,
    dividend: &LinearCombination,
    definition: &impl Fn(u32) -> Option<&'a Relation>,
) -> bool {
    let forms = |lc: &LinearCombination| -> Vec<Polynomial> {
        let forms = std::iter::successors(Some(polynomial(lc)), |p| expanded(p, definition));
        forms.take(DEPTH + 1).collect()
    };
    let dividends = forms(dividend);
    forms(divisor).iter().any(|p| {
        let excludes = |q| is_refuted_by_a_rule(p, q) || is_refuted_by_a_rule(q, p);
        dividends.iter().any(excludes)
    })
}

fn is_refuted_by_a_rule(p: &Polynomial, q: &Polynomial) -> bool {
    differs_by_a_constant(p, q) || is_constant_at_roots(p, q) || needs_missing_root(p, q)
}

/// Returns whether `p - k q` is a constant other than zero for some `k`. At a common root it would
/// be zero.
fn differs_by_a_constant(p: &Polynomial, q: &Polynomial) -> bool {
    let k = q.last_key_value().and_then(|(m, k)| Some(*p.get(m)? / k));
    let k = k.unwrap_or_default();
    let mut difference = p.clone();
    for (monomial, coefficient) in q {
        add(&mut difference, monomial.clone(), -k * coefficient);
    }
    difference.len() == 1 && difference.contains_key(&Monomial::new())
}

/// Returns whether `q` is a monomial, and `p` is a constant other than zero plus terms that contain
/// all wires of `q`. If `q` is zero, one of these wires is zero, and `p` is that constant.
fn is_constant_at_roots(p: &Polynomial, q: &Polynomial) -> bool {
    let Some(wires) = q.keys().next().filter(|_| q.len() == 1) else {
        return false;
    };
    let vanishes = |monomial: &Monomial| wires.iter().all(|wire| monomial.contains(wire));
    // The constant sorts first, so `skip(1)` leaves the other terms.
    p.contains_key(&Monomial::new()) && p.keys().skip(1).all(vanishes)
}

/// Returns whether `p = c + d u v` and `q = a u + b v` for monomials `u` and `v`, and `b c / (a d)`
/// is not a square.
///
/// `q = 0` gives `v = -a u / b`. Then `p = 0` gives `u^2 = b c / (a d)`.
fn needs_missing_root(p: &Polynomial, q: &Polynomial) -> bool {
    let [(one, c), (uv, d)] = Vec::from_iter(p)[..] else {
        return false;
    };
    let [(u, a), (v, b)] = Vec::from_iter(q)[..] else {
        return false;
    };

    // `a b c d` is `b c / (a d)` times a square.
    one.is_empty() && *uv == times(u, v) && (*a * b * c * d).legendre().is_qnr()
}

fn polynomial(lc: &LinearCombination) -> Polynomial {
    let monomial = |wire: u32| if wire == 0 { Vec::new() } else { vec![wire] };
    lc.iter().map(|&(wire, k)| (monomial(wire), k)).collect()
}

/// Replaces each wire that has a definition. Returns `None` if the result is too large.
fn expanded<'a>(
    p: &Polynomial,
    definition: &impl Fn(u32) -> Option<&'a Relation>,
) -> Option<Polynomial> {
    let of_wire = |wire: u32| {
        let Some(RelationParts { a, b, c }) = definition(wire).map(Relation::parts) else {
            return Some(polynomial(&LinearCombination::wire(wire)));
        };
        // Solve `a b = c` for the wire: it equals `k (a b - c)` without its own term.
        let k = inverse(c.coefficient(wire));
        let mut value = product(&polynomial(&(a * k)), &polynomial(b))?;
        for (monomial, coefficient) in polynomial(&(c * -k)) {
            add(&mut value, monomial, coefficient);
        }
        value.remove([wire].as_slice());
        Some(value)
    };

    let mut result = Polynomial::new();
    for (monomial, k) in p {
        let mut term = polynomial(&LinearCombination::constant(*k));
        for wire in monomial {
            term = product(&term, &of_wire(*wire)?)?;
        }
        term.into_iter().for_each(|(m, k)| add(&mut result, m, k));
    }
    (result.len() <= MAX_TERMS).then_some(result)
}

fn product(p: &Polynomial, q: &Polynomial) -> Option<Polynomial> {
    if p.len() * q.len() > MAX_TERMS {
        return None;
    }
    let mut result = Polynomial::new();
    for (u, a) in p {
        for (v, b) in q {
            add(&mut result, times(u, v), *a * b);
        }
    }
    Some(result)
}

fn times(u: &Monomial, v: &Monomial) -> Monomial {
    let mut wires = [u.as_slice(), v].concat();
    wires.sort_unstable();
    wires
}

fn add(p: &mut Polynomial, monomial: Monomial, k: Fr) {
    let total = p.remove(&monomial).unwrap_or_default() + k;
    if !total.is_zero() {
        p.insert(monomial, total);
    }
}
