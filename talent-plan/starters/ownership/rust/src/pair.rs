//! Task: write the function. First try `(&mut items[i], &mut items[j])`, and read the error.

/// Returns the items at `i` and `j`, in this order. Returns `None` if the indexes are equal, or if
/// one of them is too large.
pub fn pair<T>(_items: &mut [T], _i: usize, _j: usize) -> Option<(&mut T, &mut T)> {
    todo!()
}
