//! Forges a witness of a circom circuit from two valid witnesses.
//!
//! Consider the wires whose values differ in the two witnesses, and call two of them connected if they occur in the same constraint.
//! Take a connected group of these wires from the second witness, and all other wires from the first. Each constraint then sees the
//! values of only one witness, so it is still satisfied. If the group contains a hash but not its input, the result proves a false statement.
//!
//! The formats of the files are in `docs/format-zk-files.md`.

use std::ops::Range;

/// Size of a field element in bytes.
const NUMBER: usize = 32;
/// The section with the constraints of a `.r1cs` file, and the section with the values of a `.wtns` file.
const CONTENT: usize = 2;

/// A forged `.wtns` file.
pub(super) struct Forgery {
    pub(super) file: Vec<u8>,
    /// For each wire, whether its value differs in the two witnesses.
    pub(super) differs: Vec<bool>,
    /// For each wire, whether its value was taken from the second witness.
    pub(super) taken: Vec<bool>,
}

/// Returns the witness `first`, in which `wire` and the wires that are connected to it have the values of `second`.
///
/// Returns `None` if a file is damaged, or if the files belong to different circuits.
pub(super) fn mix(r1cs: &[u8], first: &[u8], second: &[u8], wire: usize) -> Option<Forgery> {
    let place = section(first)?;
    let values = second.get(place.clone())?.chunks(NUMBER);
    let pairs = first.get(place.clone())?.chunks(NUMBER).zip(values.clone());
    let differs: Vec<bool> = pairs.map(|(a, b)| a != b).collect();

    let constraints = wires_of_constraints(r1cs)?;
    let mut uses = vec![Vec::new(); differs.len()];
    for constraint in &constraints {
        for &wire in constraint {
            uses.get_mut(wire)?.push(constraint);
        }
    }
    let mut taken = vec![false; differs.len()];
    let mut pending = vec![wire];
    while let Some(wire) = pending.pop() {
        if *differs.get(wire)? && !taken[wire] {
            taken[wire] = true;
            pending.extend(uses[wire].iter().copied().flatten());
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

/// Returns the wires that occur in each constraint.
fn wires_of_constraints(r1cs: &[u8]) -> Option<Vec<Vec<usize>>> {
    let Range { start: mut at, end } = section(r1cs)?;
    let mut constraints = Vec::new();
    while at < end {
        let mut wires = Vec::new();
        // A constraint consists of three sums. Each term is a wire and its coefficient.
        for _ in 0..3 {
            let terms = integer::<4>(r1cs, at)?;
            at += 4;
            for _ in 0..terms {
                wires.push(integer::<4>(r1cs, at)?);
                at += 4 + NUMBER;
            }
        }
        constraints.push(wires);
    }
    Some(constraints)
}

/// Returns the position of the section [`CONTENT`]. The header of the file and the header of each section have 12 bytes.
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
