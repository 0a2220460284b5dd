//! Your join. Run `lesson` to see what it does not do yet.

use crate::Table;

/// Returns the sum of the left table's first column over all matching pairs of rows.
pub fn join(left: &Table, right: &Table) -> u64 {
    let left_rows = left.text.lines().count();
    let right_rows = right.text.lines().count();
    todo!(
        "join {left_rows} rows on {:?} with {right_rows} rows on {:?}",
        left.columns,
        right.columns
    )
}
