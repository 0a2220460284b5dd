//! The Groth16 prover as a WebAssembly module, for client-side proving. `cargo xtask generate wasm`
//! compiles it to `package/prover.wasm`, and `package/instance.js` calls it.
//!
//! The module has no imports, so it cannot reach the network or the page. A call has three steps:
//!
//! 1. The caller gets room for each argument from [`argument`], and fills it. The first two
//!    arguments are the name of the operation and a random seed of 32 bytes.
//! 2. The caller calls [`run`].
//! 3. The caller reads the bytes at [`result`]: the result, or an error message.

#![allow(unsafe_code, reason = "exports functions to JavaScript")]

mod applications;
mod groth16;
mod login;
mod operations;
mod voting;

use std::cell::RefCell;

use curves::Wiped;

thread_local! {
    static ARGUMENTS: RefCell<Vec<Wiped<u8>>> = const { RefCell::new(Vec::new()) };
    static RESULT: RefCell<Wiped<u8>> = const { RefCell::new(Wiped(Vec::new())) };
}

/// Adds an argument of `length` bytes to the next call, and returns its address. Wipes the last
/// result, whose memory the call can then use.
#[unsafe(no_mangle)]
pub extern "C" fn argument(length: usize) -> *mut u8 {
    RESULT.set(Wiped(Vec::new()));
    ARGUMENTS.with_borrow_mut(|arguments| arguments.push_mut(Wiped(vec![0; length])).as_mut_ptr())
}

/// Runs the operation, and wipes its arguments. Returns the length of the result in bytes; for an
/// error message, the negative length.
#[unsafe(no_mangle)]
pub extern "C" fn run() -> isize {
    let arguments = ARGUMENTS.take();
    let arguments: Vec<&[u8]> = arguments.iter().map(|bytes| &bytes[..]).collect();
    let (bytes, sign) = match operations::run(&arguments) {
        Ok(bytes) => (bytes, 1),
        Err(error) => (error.to_string().into_bytes(), -1),
    };

    let length = bytes.len().cast_signed();
    RESULT.set(Wiped(bytes));
    sign * length
}

/// Returns the address of the last result.
#[unsafe(no_mangle)]
pub extern "C" fn result() -> *const u8 {
    RESULT.with_borrow(|bytes| bytes.as_ptr())
}
