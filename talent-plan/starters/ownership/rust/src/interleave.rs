//! Task: write the function. `T` cannot be cloned, so each item must move.

/// Takes one item from `left`, then one from `right`, and so on. The rest of the longer list comes
/// last: `[1, 2, 3]` and `[10]` give `[1, 10, 2, 3]`.
pub fn interleave<T>(_left: Vec<T>, _right: Vec<T>) -> Vec<T> {
    todo!()
}
