//! State that several threads own and change.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

/// A handle to a cache. All clones of a handle share the same values.
#[derive(Clone, Default)]
pub struct Cache {
    values: Arc<Mutex<HashMap<String, u64>>>,
}

impl Cache {
    /// Returns the value of `key`. If there is none yet, calls `compute`, and stores its result.
    pub fn get_or_compute(&self, key: &str, compute: impl FnOnce() -> u64) -> u64 {
        // One guard covers the check and the insertion, so no other thread comes between them.
        let mut values = self.values.lock().expect("`compute` does not panic");
        *values.entry(key.to_owned()).or_insert_with(compute)
    }
}
