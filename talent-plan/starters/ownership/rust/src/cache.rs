//! Task: this cache works on one thread. Make it work when its clones are on several threads. Even
//! then, it must compute the value of each key only once.

use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;

/// A handle to a cache. All clones of a handle share the same values.
#[derive(Clone, Default)]
pub struct Cache {
    values: Rc<RefCell<HashMap<String, u64>>>,
}

impl Cache {
    /// Returns the value of `key`. If there is none yet, calls `compute`, and stores its result.
    pub fn get_or_compute(&self, key: &str, compute: impl FnOnce() -> u64) -> u64 {
        if let Some(value) = self.values.borrow().get(key) {
            return *value;
        }
        let value = compute();
        self.values.borrow_mut().insert(key.to_owned(), value);
        value
    }
}
