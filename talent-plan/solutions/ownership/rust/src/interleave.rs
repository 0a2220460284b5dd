//! Moves the items out of two vectors.

/// Takes one item from `left`, then one from `right`, and so on. The rest of the longer list comes
/// last: `[1, 2, 3]` and `[10]` give `[1, 10, 2, 3]`.
pub fn interleave<T>(left: Vec<T>, right: Vec<T>) -> Vec<T> {
    let mut right = right.into_iter();
    let mut all = Vec::new();
    for item in left {
        all.push(item);
        all.extend(right.next());
    }
    all.extend(right);
    all
}
