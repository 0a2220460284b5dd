//! Erases arguments from the list of processes, which every user of the machine can read.
//!
//! `ps` shows the memory in which the process received its arguments. The standard library does not
//! expose that memory, but glibc and macOS pass it to each initialisation function.

#![allow(
    unsafe_code,
    reason = "only C's `argv` leads to the text that `ps` shows"
)]

use std::ffi::{CStr, c_char};
use std::sync::atomic::{AtomicPtr, Ordering};

/// The `argv` of C's `main`; null on other systems.
static ARGV: AtomicPtr<*mut c_char> = AtomicPtr::new(std::ptr::null_mut());

#[cfg(any(all(target_os = "linux", target_env = "gnu"), target_os = "macos"))]
#[cfg_attr(target_os = "linux", unsafe(link_section = ".init_array"))]
#[cfg_attr(target_os = "macos", unsafe(link_section = "__DATA,__mod_init_func"))]
#[used]
static REMEMBER_ARGV: extern "C" fn(std::ffi::c_int, *mut *mut c_char) = {
    extern "C" fn remember(_argc: std::ffi::c_int, argv: *mut *mut c_char) {
        ARGV.store(argv, Ordering::Relaxed);
    }
    remember
};

/// Overwrites the arguments of this process from the position `first` on, so that they are empty
/// for `ps` and for [`std::env::args`]. Call it at the start of `main`, before there are threads.
pub fn erase_arguments(first: usize) {
    let argv = ARGV.swap(std::ptr::null_mut(), Ordering::Relaxed);
    if argv.is_null() {
        return;
    }

    for position in first..std::env::args_os().len() {
        // SAFETY: `argv` has a pointer for each argument. The C standard guarantees that each leads
        // to a terminated string which the program may modify until it ends. The standard library
        // keeps no reference to the strings, and no other thread is reading them yet.
        unsafe {
            let argument = argv.add(position).read();
            argument.write_bytes(0, CStr::from_ptr(argument).count_bytes());
        }
    }
}
