//! Your merge sort. Run `lesson` to see what it does not do yet.

/// Fills `output` with the numbers of two sorted slices, sorted.
pub fn merge(_left: &[i64], _right: &[i64], _output: &mut [i64]) {
    todo!("merge")
}

/// Sorts the numbers with up to this number of threads.
pub fn merge_sort(_numbers: &mut [i64], _threads: usize) {
    todo!("merge_sort")
}
