//! Asks Linux for huge pages for large blocks. A proof then takes far fewer page faults, and its
//! random accesses miss the TLB less often.

#![allow(unsafe_code, reason = "an allocator has no safe interface")]

use std::alloc::{GlobalAlloc, Layout, System};

const HUGE_PAGE_BYTES: usize = 2 << 20;

/// The system's allocator, with this advice.
struct HugePages;

#[global_allocator]
static ALLOCATOR: HugePages = HugePages;

/// Gives the advice for the huge pages that lie within a new block, and returns the block.
#[inline]
fn advised(block: *mut u8, size: usize) -> *mut u8 {
    let skipped = block.addr().wrapping_neg() % HUGE_PAGE_BYTES;
    let len = size.saturating_sub(skipped) / HUGE_PAGE_BYTES * HUGE_PAGE_BYTES;
    if len > 0 && !block.is_null() {
        // SAFETY: the range lies within the block, and the advice changes no content. An error only
        // means small pages.
        unsafe { libc::madvise(block.add(skipped).cast(), len, libc::MADV_HUGEPAGE) };
    }
    block
}

// SAFETY: each method passes its arguments and its result on unchanged.
unsafe impl GlobalAlloc for HugePages {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller's guarantees are the same.
        advised(unsafe { System.alloc(layout) }, layout.size())
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller's guarantees are the same.
        advised(unsafe { System.alloc_zeroed(layout) }, layout.size())
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: the caller's guarantees are the same.
        unsafe { System.realloc(block, layout, size) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: the caller's guarantees are the same.
        unsafe { System.dealloc(block, layout) }
    }
}
