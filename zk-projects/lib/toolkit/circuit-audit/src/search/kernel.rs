//! Searches for other witnesses near a given one, by linearising the constraints while the inputs
//! stay fixed.
//!
//! Below, `w` is the witness, `A`, `B` and `C` are the coefficient vectors of one constraint, and
//! `.` is the dot product.
//!
//! With the inputs fixed, a small change `v` of the other wires keeps the constraint `(A.w)(B.w) =
//! C.w` to first order exactly if `(A.w)(B.v) + (B.w)(A.v) - C.v = 0`. These equations are the
//! Jacobian; each vector of its kernel is such a direction. If moreover `(A.v)(B.v) = 0` in every
//! constraint, `w + v` is another witness. Otherwise the freedom may end at first order, as in `x^2
//! = 0`, so the caller checks `w + v`.
//!
//! Most wires are decided by rows with one remaining wire, as in the propagation of uniqueness.
//! Gaussian elimination, shortest row first, handles the rest. Its work is limited; if the limit is
//! reached, the result is unknown.

use std::collections::{BTreeMap, BTreeSet};

use ark_bn254::Fr;
use ark_ff::{Field, One, Zero};

use crate::LinearCombination;
use crate::clock::Clock;
use crate::system::{Relation, System};

/// Largest number of vectors of the Jacobian's kernel that are computed. More vectors would not
/// help a reader of the report.
const MAX_VECTORS: usize = 16;
/// Largest number of multiplications in one Gaussian elimination. They take a few seconds.
const MAX_WORK: usize = 100_000_000;

/// A vector of the Jacobian's kernel: the change of each wire that changes.
pub(crate) type Direction = BTreeMap<u32, Fr>;

/// Returns up to [`MAX_VECTORS`] basis vectors of the Jacobian's kernel, in which only the wires
/// that `is_open` accepts can change. Returns `None` if this takes too much work.
pub(crate) fn directions(
    system: &System,
    witness: &[Fr],
    is_open: impl Fn(u32) -> bool,
    clock: &Clock<'_>,
) -> Option<Vec<Direction>> {
    if clock.is_over() {
        return None;
    }

    let rows = system
        .relations
        .iter()
        .map(|r| gradient(r, witness, &is_open));
    let open: BTreeSet<u32> = (1..system.wires).filter(|wire| is_open(*wire)).collect();
    let (rows, open) = settle_single(rows.collect(), open);
    let pivots = eliminate(rows, clock)?;

    let pivot_wires: BTreeSet<u32> = pivots.iter().map(|pivot| pivot.wire).collect();
    let free = open.difference(&pivot_wires).take(MAX_VECTORS);
    Some(free.map(|wire| direction(*wire, &pivots)).collect())
}

/// Returns the derivatives of a relation at the witness with respect to each wire that `is_open`
/// accepts, ascending by wire.
fn gradient(
    relation: &Relation,
    witness: &[Fr],
    is_open: &impl Fn(u32) -> bool,
) -> LinearCombination {
    let mut row: BTreeMap<u32, Fr> = BTreeMap::new();
    let mut add = |lc: &LinearCombination, factor: Fr| {
        for &(wire, k) in lc.iter().filter(|(wire, _)| is_open(*wire)) {
            *row.entry(wire).or_insert(Fr::zero()) += k * factor;
        }
    };

    match relation {
        Relation::Linear(lc) => add(lc, Fr::one()),
        Relation::Product { a, b, c } => {
            add(b, a.evaluate(witness));
            add(a, b.evaluate(witness));
            add(c, -Fr::one());
        }
    }
    row.into_iter().filter(|(_, k)| !k.is_zero()).collect()
}

/// Repeatedly removes each wire that is the only unknown of a row, because the row fixes its value.
/// Returns the remaining rows and wires.
fn settle_single(
    rows: Vec<LinearCombination>,
    mut open: BTreeSet<u32>,
) -> (Vec<LinearCombination>, BTreeSet<u32>) {
    let mut uses: BTreeMap<u32, Vec<usize>> = BTreeMap::new();
    for (index, row) in rows.iter().enumerate() {
        for (wire, _) in row {
            uses.entry(*wire).or_default().push(index);
        }
    }

    let mut open_counts: Vec<usize> = rows.iter().map(|row| row.len()).collect();
    let mut ready: Vec<usize> = (0..rows.len())
        .filter(|index| open_counts[*index] == 1)
        .collect();
    while let Some(index) = ready.pop() {
        let Some((wire, _)) = rows[index].iter().find(|(wire, _)| open.contains(wire)) else {
            continue;
        };
        open.remove(wire);
        for user in &uses[wire] {
            open_counts[*user] -= 1;
            if open_counts[*user] == 1 {
                ready.push(*user);
            }
        }
    }

    let rows = rows.into_iter().map(|row| -> LinearCombination {
        row.into_iter()
            .filter(|(wire, _)| open.contains(wire))
            .collect()
    });
    (rows.filter(|row| !row.is_empty()).collect(), open)
}

/// The wire that Gaussian elimination chose as the pivot of a row, and this row.
struct Pivot {
    wire: u32,
    row: LinearCombination,
}

/// Brings the rows into echelon form. Returns the pivots in order (no row contains an earlier
/// pivot). Returns `None` if this takes too much work.
fn eliminate(mut rows: Vec<LinearCombination>, clock: &Clock<'_>) -> Option<Vec<Pivot>> {
    // The length and the index of each row, so that the shortest comes first.
    let mut queue: BTreeSet<(usize, usize)> = BTreeSet::new();
    let mut uses: BTreeMap<u32, BTreeSet<usize>> = BTreeMap::new();
    for (index, row) in rows.iter().enumerate() {
        queue.insert((row.len(), index));
        for (wire, _) in row {
            uses.entry(*wire).or_default().insert(index);
        }
    }

    let mut pivots = Vec::new();
    let mut work = 0;
    while let Some((_, index)) = queue.pop_first() {
        let row = std::mem::take(&mut rows[index]);
        // Choose the wire that occurs in the fewest rows, because the elimination then adds the
        // fewest entries to other rows.
        let Some(&(wire, k)) = row.iter().min_by_key(|(wire, _)| uses[wire].len()) else {
            continue;
        };
        for (wire, _) in &row {
            uses.get_mut(wire)
                .expect("every wire is in the table")
                .remove(&index);
        }

        let inverse = k.inverse().expect("no coefficient is zero");
        for user in uses[&wire].clone() {
            let old = std::mem::take(&mut rows[user]);
            work += old.len() + row.len();
            let factor = old.coefficient(wire) * inverse;
            let new = &old - &row * factor;

            queue.remove(&(old.len(), user));
            for (wire, _) in &old {
                uses.get_mut(wire)
                    .expect("every wire is in the table")
                    .remove(&user);
            }
            for (wire, _) in &new {
                uses.get_mut(wire)
                    .expect("every wire is in the table")
                    .insert(user);
            }
            queue.insert((new.len(), user));
            rows[user] = new;
        }

        if work > MAX_WORK || clock.is_over() {
            return None;
        }
        pivots.push(Pivot { wire, row });
    }
    Some(pivots)
}

/// Returns the vector of the kernel in which the wire `free` changes by one, and all other wires
/// that are not pivots stay the same.
fn direction(free: u32, pivots: &[Pivot]) -> Direction {
    let mut vector = BTreeMap::from([(free, Fr::one())]);
    let at = |vector: &BTreeMap<u32, Fr>, wire: u32| vector.get(&wire).copied().unwrap_or_default();
    // Back substitution: besides its own pivot, a row has only later pivots and free wires.
    for Pivot { wire: pivot, row } in pivots.iter().rev() {
        let others = row.iter().filter(|(wire, _)| wire != pivot);
        let rest: Fr = others.map(|&(wire, k)| k * at(&vector, wire)).sum();
        if !rest.is_zero() {
            let k = row.coefficient(*pivot);
            vector.insert(*pivot, -rest / k);
        }
    }
    vector
}
