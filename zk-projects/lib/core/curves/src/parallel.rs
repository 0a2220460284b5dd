//! Runs tasks on all cores.
//!
//! Each use of a parallel iterator compiles its own copy of rayon's scheduling. In code that exists
//! for each group and each backend, those copies would be a third of this crate.

use std::sync::{Mutex, PoisonError};

use rayon::prelude::*;

/// Calls `work` with each task, and returns the results in order. Each task costs a lock, so it
/// should take at least a few microseconds.
pub fn map<T: Send, U: Send>(
    tasks: impl IntoIterator<Item = T>,
    work: impl Fn(T) -> U + Sync,
) -> Vec<U> {
    let slots = Vec::from_iter(tasks.into_iter().map(|task| Mutex::new((Some(task), None))));
    for_each_index(slots.len(), &|index| {
        let (task, result) = &mut *slots[index].lock().unwrap_or_else(PoisonError::into_inner);
        *result = task.take().map(&work);
    });

    let slots = slots.into_iter().filter_map(|slot| slot.into_inner().ok());
    slots.filter_map(|(_, result)| result).collect()
}

#[inline(never)]
fn for_each_index(count: usize, work: &(dyn Fn(usize) + Sync)) {
    (0..count).into_par_iter().with_max_len(1).for_each(work);
}
