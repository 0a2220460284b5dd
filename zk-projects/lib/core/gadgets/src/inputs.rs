//! Marks the private inputs of a circuit, for the audit.
//!
//! arkworks has one kind of witness variable. The audit needs two: *private inputs*, which the
//! prover may choose, and computed values, which the constraints must determine. A mark changes no
//! constraint, and other provers ignore it.

use std::any::TypeId;
use std::ops::Range;

use ark_bn254::Fr;

use crate::prelude::*;

/// Witness variables that the prover may choose.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PrivateInput {
    /// The name in reports. Several inputs can have the same name.
    pub name: String,
    /// Indices of the variables; the circuit's first witness variable has the index 0. Not empty.
    pub witnesses: Range<usize>,
}

/// Allocates a number as `FpVar::new_witness` does, and marks it as a private input.
///
/// # Errors
///
/// If `value` fails. It is not called in setup mode.
pub fn private_input(
    cs: &ConstraintSystemRef<Fr>,
    name: &str,
    value: impl FnOnce() -> Result<Fr, SynthesisError>,
) -> Result<FpVar<Fr>, SynthesisError> {
    mark_private(cs, name, || FpVar::new_witness(cs.clone(), value))
}

/// Allocates `count` numbers as one private input.
///
/// # Errors
///
/// If `values` fails, or does not return `count` numbers. It is not called in setup mode.
pub fn private_inputs<T: AsRef<[Fr]>>(
    cs: &ConstraintSystemRef<Fr>,
    name: &str,
    count: usize,
    values: impl FnOnce() -> Result<T, SynthesisError>,
) -> Result<Vec<FpVar<Fr>>, SynthesisError> {
    let values = if cs.is_in_setup_mode() {
        None
    } else {
        Some(values()?)
    };
    let values = values
        .as_ref()
        .map(T::as_ref)
        .filter(|all| all.len() == count);

    let value = |index: usize| Ok(values.ok_or(SynthesisError::AssignmentMissing)?[index]);
    mark_private(cs, name, || {
        (0..count)
            .map(|index| FpVar::new_witness(cs.clone(), || value(index)))
            .collect()
    })
}

/// Marks all witness variables that `allocate` creates as one private input. Use it for types such
/// as `Boolean` and `UInt8`. Do not compute in `allocate`: the audit would not check the results.
///
/// # Errors
///
/// If `allocate` fails.
pub fn mark_private<T>(
    cs: &ConstraintSystemRef<Fr>,
    name: &str,
    allocate: impl FnOnce() -> Result<T, SynthesisError>,
) -> Result<T, SynthesisError> {
    let first = cs.num_witness_variables();
    let allocated = allocate()?;
    mark(cs, name.to_owned(), first..cs.num_witness_variables());
    Ok(allocated)
}

/// Returns the private inputs in the order of their allocation. They do not overlap.
#[must_use]
pub fn marked(cs: &ConstraintSystemRef<Fr>) -> Vec<PrivateInput> {
    with_marks(cs, |marks| marks.clone()).unwrap_or_default()
}

fn mark(cs: &ConstraintSystemRef<Fr>, name: String, witnesses: Range<usize>) {
    if witnesses.is_empty() {
        return;
    }
    with_marks(cs, |marks| {
        // This mark replaces the marks that it contains.
        marks.truncate(marks.partition_point(|mark| mark.witnesses.start < witnesses.start));
        marks.push(PrivateInput { name, witnesses });
    });
}

/// Calls `access` with the marks, which are in the map that arkworks provides for gadgets' data.
fn with_marks<T>(
    cs: &ConstraintSystemRef<Fr>,
    access: impl FnOnce(&mut Vec<PrivateInput>) -> T,
) -> Option<T> {
    let system = cs.borrow()?;
    let mut map = system.cache_map.borrow_mut();
    let entry = map.entry(TypeId::of::<PrivateInput>());
    let marks = entry.or_insert_with(|| Box::new(Vec::<PrivateInput>::new()));
    marks.downcast_mut().map(access)
}
