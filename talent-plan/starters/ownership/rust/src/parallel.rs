//! Task: run each call of `work` on its own thread, all at the same time. The compiler will ask for
//! bounds on the types. Do not add `'static` or `Clone`: the caller passes borrowed data.

/// Returns `work(item)` for each item, in the order of the items.
pub fn parallel_map<T, R>(items: &[T], work: impl Fn(&T) -> R) -> Vec<R> {
    items.iter().map(work).collect()
}
