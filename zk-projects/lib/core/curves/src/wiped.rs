//! A vector for secrets.

use std::mem::MaybeUninit;
use std::ops::{Deref, DerefMut};

/// A vector whose memory is zeroed when it is dropped. It must not outgrow its capacity, because
/// that would leave a copy.
///
/// `Zeroizing<Vec<T>>` does the same, but byte by byte, which would take a twentieth of a proof.
#[derive(Debug, Clone)]
pub struct Wiped<T: Copy>(pub Vec<T>);

impl<T: Copy> Wiped<T> {
    /// Creates an empty vector with room for `capacity` items.
    #[must_use]
    pub fn with_capacity(capacity: usize) -> Self {
        Self(Vec::with_capacity(capacity))
    }
}

impl<T: Copy> Drop for Wiped<T> {
    fn drop(&mut self) {
        self.0.clear();
        let memory = self.0.spare_capacity_mut();
        memory.fill_with(MaybeUninit::zeroed);
        zeroize::optimization_barrier(memory);
    }
}

impl<T: Copy> Deref for Wiped<T> {
    type Target = Vec<T>;

    #[inline(always)]
    fn deref(&self) -> &Vec<T> {
        &self.0
    }
}

impl<T: Copy> DerefMut for Wiped<T> {
    #[inline(always)]
    fn deref_mut(&mut self) -> &mut Vec<T> {
        &mut self.0
    }
}
