//! Splits one mutable borrow into two. `get_disjoint_mut` of the standard library does this too.

/// Returns the items at `i` and `j`, in this order. Returns `None` if the indexes are equal, or if
/// one of them is too large.
pub fn pair<T>(items: &mut [T], i: usize, j: usize) -> Option<(&mut T, &mut T)> {
    let (front, back) = items.split_at_mut_checked(i.max(j))?;
    let low = front.get_mut(i.min(j))?;
    let high = back.first_mut()?;
    Some(if i < j { (low, high) } else { (high, low) })
}
