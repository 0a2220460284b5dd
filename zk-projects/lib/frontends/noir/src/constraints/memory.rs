//! Arrays with indexes that are not constant. Each access costs constraints for all cells, because
//! R1CS has no lookup tables.

use super::bits::enforce_at_most;
use crate::builder::{Builder, Sum};

/// Returns the number of bits of the greatest index.
pub(crate) fn index_width(length: usize) -> usize {
    length.next_power_of_two().ilog2() as usize
}

/// Enforces `index < length`, for an index of [`index_width`] bits. [`read`] and [`write()`] rely
/// on it.
pub(crate) fn enforce_in_bounds(builder: &mut Builder, index: &[Sum], length: usize) {
    match length.checked_sub(1) {
        Some(last) => enforce_at_most(builder, index, |i| last >> i & 1 == 1),
        // An empty array has no valid index: add the constraint 1 = 0.
        None => builder.enforce_zero(&Sum::constant(1)),
    }
}

/// Returns the cell at an index. The highest bit selects between the results for the two halves of
/// the array.
pub(crate) fn read(builder: &mut Builder, cells: &[Sum], index: &[Sum]) -> Sum {
    let Some((top, rest)) = index.split_last() else {
        return cells.first().cloned().unwrap_or_default();
    };

    let (low, high) = cells.split_at(cells.len().min(1 << rest.len()));
    // The bit is known if it is constant, or if the bounds check forces it to 0.
    if high.is_empty() || *top == Sum::default() {
        return read(builder, low, rest);
    }
    if *top == Sum::constant(1) {
        return read(builder, high, rest);
    }

    let low = read(builder, low, rest);
    let high = read(builder, high, rest);
    builder.select(top, &low, &high)
}

/// Replaces the cell at an index.
pub(crate) fn write(builder: &mut Builder, cells: &mut [Sum], index: &[Sum], value: &Sum) {
    write_if(builder, cells, index, value, &Sum::constant(1));
}

/// Replaces the cell at an index if the bit `is_chosen` is 1.
fn write_if(builder: &mut Builder, cells: &mut [Sum], index: &[Sum], value: &Sum, is_chosen: &Sum) {
    if cells.is_empty() || *is_chosen == Sum::default() {
        return;
    }
    let Some((top, rest)) = index.split_last() else {
        cells[0] = builder.select(is_chosen, &cells[0], value);
        return;
    };

    let (low, high) = cells.split_at_mut(cells.len().min(1 << rest.len()));
    let is_high = match high {
        [] => Sum::default(),
        _ => builder.multiply(is_chosen, top),
    };
    write_if(builder, low, rest, value, &(is_chosen - &is_high));
    write_if(builder, high, rest, value, &is_high);
}
