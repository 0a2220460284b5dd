//! Searches the memory that a sum frees for a point that only its secret scalars select.

#![allow(unsafe_code, reason = "an allocator has no safe interface")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::SeqCst};

use ark_bn254::{Fr, G1Affine, g1};
use ark_ff::UniformRand;
use rand_chacha::ChaCha20Rng;
use rand_chacha::rand_core::SeedableRng;

use super::*;

/// The word to search for, or 0.
static MARKER: AtomicU64 = AtomicU64::new(0);
/// Number of freed blocks that contained it.
static FOUND: AtomicUsize = AtomicUsize::new(0);

struct Searching;

#[global_allocator]
static ALLOCATOR: Searching = Searching;

// SAFETY: the system's allocator does the work.
unsafe impl GlobalAlloc for Searching {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller's guarantees are the same.
        unsafe { System.alloc_zeroed(layout) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        let marker = MARKER.load(SeqCst);
        if marker != 0 && layout.align() >= 8 {
            // SAFETY: the word is aligned and within the block, which was zeroed.
            let word = |at| unsafe { block.cast::<u64>().add(at).read_volatile() };
            let is_found = (0..layout.size() / 8).map(word).any(|word| word == marker);
            FOUND.fetch_add(is_found.into(), SeqCst);
        }
        // SAFETY: the caller's guarantees are the same.
        unsafe { System.dealloc(block, layout) };
    }
}

#[test]
fn selected_points_are_wiped() {
    let random = &mut ChaCha20Rng::seed_from_u64(122);
    let points = Vec::from_iter((0..200).map(|_| G1Affine::rand(random)));
    // This backend keeps a point's words as they are.
    MARKER.store(points[101].x.0.0[0], SeqCst);

    let bits = Vec::from_iter((0..200).map(|at| Fr::from(at % 2)));
    for scalars in [bits, (0..200).map(|_| Fr::rand(random)).collect()] {
        let scalars = Scalar::from_elements(&scalars);
        let windows = Windows::for_scalars(&[&scalars]);
        let mut sum = Sum::<g1::Config>::with_backend(Backend::Plain, windows);
        sum.add(&points[90..110], &scalars[90..110]);
        sum.add(&points, &scalars);
        assert_ne!(sum.finish(), Projective::ZERO);
    }
    assert_eq!(FOUND.load(SeqCst), 0);

    drop(points);
    assert_eq!(FOUND.load(SeqCst), 1, "the search works");
    MARKER.store(0, SeqCst);
}
