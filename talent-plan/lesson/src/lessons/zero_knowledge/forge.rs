//! Forges a witness of a circom circuit: [`solve`] computes it from the constraints alone, and
//! [`mix`] from two valid witnesses.
//!
//! To mix them, consider the wires whose values differ in the two witnesses, and call two of them
//! connected if they occur in the same constraint. Take a connected group of these wires from the
//! second witness, and all other wires from the first. Each constraint then sees the values of only
//! one witness, so it is still satisfied. If the group contains a hash but not its input, the
//! result proves a false statement.
//!
//! The formats of the files are in `docs/format-zk-files.md`.

use std::ops::Range;

use super::field::Element;

/// Size of a field element in bytes.
const NUMBER: usize = 32;
/// The section with the constraints of a `.r1cs` file, and the section with the values of a `.wtns`
/// file.
const CONTENT: usize = 2;

/// A wire and its coefficient.
type Term = (usize, Element);
/// The sums A, B and C of the constraint A B = C.
type Constraint = [Vec<Term>; 3];

/// A forged `.wtns` file.
pub(super) struct Forgery {
    pub(super) file: Vec<u8>,
    /// For each wire, whether its value differs in the two witnesses.
    pub(super) differs: Vec<bool>,
    /// For each wire, whether its value was taken from the second witness.
    pub(super) taken: Vec<bool>,
}

/// Returns the witness `first`, in which `wire` and the wires that are connected to it have the
/// values of `second`.
///
/// Returns `None` if a file is damaged, or if the files belong to different circuits.
pub(super) fn mix(r1cs: &[u8], first: &[u8], second: &[u8], wire: usize) -> Option<Forgery> {
    let place = section(first)?;
    let values = second.get(place.clone())?.chunks(NUMBER);
    let pairs = first.get(place.clone())?.chunks(NUMBER).zip(values.clone());
    let differs: Vec<bool> = pairs.map(|(a, b)| a != b).collect();

    let constraints = constraints(r1cs)?;
    let uses = uses(&constraints, differs.len())?;
    let mut taken = vec![false; differs.len()];
    let mut pending = vec![wire];
    while let Some(wire) = pending.pop() {
        if *differs.get(wire)? && !taken[wire] {
            taken[wire] = true;
            pending.extend(uses[wire].iter().copied().flat_map(wires));
        }
    }

    let mut file = first.to_vec();
    for (wire, (old, new)) in file[place].chunks_mut(NUMBER).zip(values).enumerate() {
        if taken[wire] {
            old.copy_from_slice(new);
        }
    }
    Some(Forgery {
        file,
        differs,
        taken,
    })
}

/// Returns a witness that has the values `inputs` on their wires, and satisfies all constraints.
/// `valid` is any witness of the circuit.
///
/// Repeatedly solves a constraint that has only one unknown wire. If such a constraint has several
/// solutions, as for a bit, the wire keeps its value in `valid`. Returns `None` if this does not
/// lead to a witness.
pub(super) fn solve(r1cs: &[u8], valid: &[u8], inputs: &[(usize, Element)]) -> Option<Vec<u8>> {
    let (place, constraints) = (section(valid)?, constraints(r1cs)?);
    let mut values = vec![None; valid.get(place.clone())?.len() / NUMBER];
    let uses = uses(&constraints, values.len())?;
    for &(wire, value) in inputs.iter().chain(&[(0, Element::small(1))]) {
        *values.get_mut(wire)? = Some(value);
    }
    let mut pending = Vec::from_iter(&constraints);
    let mut undetermined = Vec::new();
    loop {
        let (wire, value) = if let Some(constraint) = pending.pop() {
            match solve_constraint(constraint, &values) {
                Some((wire, Some(value))) => (wire, value),
                Some((wire, None)) => {
                    undetermined.push(wire);
                    continue;
                }
                None => continue,
            }
        } else if let Some(wire) = undetermined.pop() {
            let old = &valid[place.start + wire * NUMBER..][..NUMBER];
            (wire, Element::from_bytes(old)?)
        } else {
            break;
        };
        if values[wire].is_none() {
            values[wire] = Some(value);
            pending.extend(&uses[wire]);
        }
    }
    let holds = |constraint: &Constraint| {
        let [a, b, c] = constraint.each_ref().map(|sum| evaluate(sum, &values).0);
        a * b == c
    };
    let bytes = values
        .iter()
        .flat_map(|value| value.unwrap_or_default().to_bytes());
    let mut file = valid.to_vec();
    file.splice(place, bytes);
    constraints.iter().all(holds).then_some(file)
}

/// Returns the only unknown wire of a constraint, and its value if the constraint determines it.
fn solve_constraint(
    constraint: &Constraint,
    values: &[Option<Element>],
) -> Option<(usize, Option<Element>)> {
    let is_zero = |sum: &Vec<Term>| {
        sum.iter().all(|(wire, _)| values[*wire].is_some())
            && evaluate(sum, values).0 == Element::ZERO
    };
    // If one factor is zero, the wires of the other factor do not matter.
    let ignored = if constraint[..2].iter().any(is_zero) {
        2
    } else {
        0
    };
    let relevant = constraint[ignored..]
        .iter()
        .flatten()
        .map(|(wire, _)| *wire);
    let mut unknown = relevant.filter(|&wire| values[wire].is_none());
    let wire = unknown
        .next()
        .filter(|&first| unknown.all(|other| other == first))?;
    // The constraint is (a + ax x) (b + bx x) = c + cx x.
    let mut sums = constraint.each_ref().map(|sum| evaluate(sum, values));
    sums[..ignored].fill(Default::default());
    let [(a, ax), (b, bx), (c, cx)] = sums;
    let factor = ax * b + a * bx + -cx;
    let is_determined = ax * bx == Element::ZERO && factor != Element::ZERO;
    Some((
        wire,
        is_determined.then(|| (c + -(a * b)) * factor.inverse()),
    ))
}

/// Returns the sum of the known terms, and the sum of the coefficients of the unknown ones.
fn evaluate(sum: &[Term], values: &[Option<Element>]) -> (Element, Element) {
    sum.iter().fold(
        Default::default(),
        |(known, unknown), &(wire, coefficient)| match values[wire] {
            Some(value) => (known + coefficient * value, unknown),
            None => (known, unknown + coefficient),
        },
    )
}

fn wires(constraint: &Constraint) -> impl Iterator<Item = usize> {
    constraint.iter().flatten().map(|(wire, _)| *wire)
}

/// Returns the constraints in which each of `count` wires occurs; `None` if a constraint has
/// another wire.
fn uses(constraints: &[Constraint], count: usize) -> Option<Vec<Vec<&Constraint>>> {
    let mut uses = vec![Vec::new(); count];
    for constraint in constraints {
        for wire in wires(constraint) {
            uses.get_mut(wire)?.push(constraint);
        }
    }
    Some(uses)
}

fn constraints(r1cs: &[u8]) -> Option<Vec<Constraint>> {
    let Range { start: mut at, end } = section(r1cs)?;
    let mut constraints = Vec::new();
    while at < end {
        let mut constraint = Constraint::default();
        for sum in &mut constraint {
            let terms = integer::<4>(r1cs, at)?;
            at += 4;
            for _ in 0..terms {
                let coefficient = Element::from_bytes(r1cs.get(at + 4..at + 4 + NUMBER)?)?;
                sum.push((integer::<4>(r1cs, at)?, coefficient));
                at += 4 + NUMBER;
            }
        }
        constraints.push(constraint);
    }
    Some(constraints)
}

/// Returns the position of the section [`CONTENT`]. The header of the file and the header of each
/// section have 12 bytes.
fn section(file: &[u8]) -> Option<Range<usize>> {
    let mut at = 12;
    loop {
        let end = integer::<8>(file, at + 4)?.checked_add(at + 12)?;
        if integer::<4>(file, at)? == CONTENT {
            return Some(at + 12..end);
        }
        at = end.min(file.len());
    }
}

/// Reads a little-endian integer.
fn integer<const BYTES: usize>(file: &[u8], at: usize) -> Option<usize> {
    let mut bytes = [0; 8];
    bytes[..BYTES].copy_from_slice(file.get(at..at + BYTES)?);
    u64::from_le_bytes(bytes).try_into().ok()
}
