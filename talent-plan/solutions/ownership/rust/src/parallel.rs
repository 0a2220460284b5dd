//! Threads that borrow from their caller.

use std::thread;

/// Returns `work(item)` for each item, in the order of the items.
pub fn parallel_map<T: Sync, R: Send>(items: &[T], work: impl Fn(&T) -> R + Sync) -> Vec<R> {
    // Each thread takes a copy of this reference, not the function itself.
    let work = &work;
    thread::scope(|scope| {
        let start = |item| scope.spawn(move || work(item));
        // An iterator is lazy. `collect` starts all threads before the first `join`.
        let threads: Vec<_> = items.iter().map(start).collect();

        threads
            .into_iter()
            .map(|thread| thread.join().expect("`work` does not panic"))
            .collect()
    })
}
