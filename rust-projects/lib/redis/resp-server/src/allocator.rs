//! The servers' memory allocator, mimalloc.

#![allow(unsafe_code, reason = "an allocator has no safe interface")]

use std::alloc::{GlobalAlloc, Layout};
use std::thread;
use std::time::Duration;

use libmimalloc_sys as mimalloc;

/// Alignment that `mi_malloc` guarantees for blocks of at least this size (`MI_MAX_ALIGN_SIZE`).
const NATURAL_ALIGNMENT: usize = 16;
/// Interval at which [`return_free_memory`] asks the allocator.
const COLLECT_INTERVAL: Duration = Duration::from_millis(250);

/// mimalloc as a global allocator. Unlike the crate `mimalloc`, it takes the slower path for
/// aligned allocations only if a layout needs it.
#[derive(Debug)]
pub struct Allocator;

#[inline]
fn is_naturally_aligned(size: usize, alignment: usize) -> bool {
    alignment <= NATURAL_ALIGNMENT && alignment <= size
}

// SAFETY: mimalloc is thread-safe, and returns null or a block of the requested size. Each method
// requests the alignment too, unless every block of this size has it.
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: The alignment of a layout is a power of two.
        unsafe {
            if is_naturally_aligned(layout.size(), layout.align()) {
                mimalloc::mi_malloc(layout.size()).cast()
            } else {
                mimalloc::mi_malloc_aligned(layout.size(), layout.align()).cast()
            }
        }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: The alignment of a layout is a power of two.
        unsafe { mimalloc::mi_zalloc_aligned(layout.size(), layout.align()).cast() }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: The caller guarantees that `block` is a live block of this allocator.
        unsafe { mimalloc::mi_realloc_aligned(block.cast(), size, layout.align()).cast() }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, _: Layout) {
        // SAFETY: The caller guarantees that `block` is a live block of this allocator.
        unsafe { mimalloc::mi_free(block.cast()) }
    }
}

/// Starts a thread that returns memory to the operating system once it has been free for a second.
///
/// mimalloc does this only while it allocates or frees. So an idle server would keep all memory
/// that its last compaction has used.
pub fn return_free_memory() {
    let collect = || loop {
        thread::sleep(COLLECT_INTERVAL);
        // SAFETY: Any thread may call this function at any time. It touches only free memory.
        unsafe { mimalloc::mi_collect(false) };
    };

    // Without the thread, the server only needs more memory.
    let _ = thread::Builder::new()
        .name("kvs-memory".into())
        .spawn(collect);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_of_every_size_are_aligned() {
        for size in 1..=2048 {
            for alignment in [1, 8, NATURAL_ALIGNMENT, 2 * NATURAL_ALIGNMENT, 4096] {
                let layout = Layout::from_size_align(size, alignment).unwrap();

                // SAFETY: The size is not zero.
                let neighbours = [(); 4].map(|()| unsafe { Allocator.alloc(layout) });
                for block in neighbours {
                    assert!(!block.is_null());
                    assert!(block.addr().is_multiple_of(alignment), "{layout:?}");
                    // SAFETY: The block was just allocated with this layout.
                    unsafe { Allocator.dealloc(block, layout) };
                }
            }
        }
    }
}
