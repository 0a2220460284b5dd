//! The interface to the zkVM: the start of a program, its private input and its public output.
//!
//! The crate `risc0-zkvm` offers the same, but needs an allocator, and its larger code takes longer
//! to prove.

use risc0_zkvm_platform::syscall::{sys_halt, sys_panic, sys_read, sys_write};
use risc0_zkvm_platform::{fileno, memory};
use sha2::{Digest, Sha256};

use crate::MAX_INPUT_BYTES;

// Sets the global pointer and the stack pointer, and calls the program's function `main`.
core::arch::global_asm!(
    ".section .text._start",
    ".globl _start",
    "_start:",
    ".option push",
    ".option norelax",
    "la gp, __global_pointer$",
    ".option pop",
    "li sp, {stack}",
    "call main",
    stack = const memory::STACK_TOP,
);

/// A panic stops the program without a result, so there is nothing to prove.
#[panic_handler]
fn panic(_: &core::panic::PanicInfo<'_>) -> ! {
    let message = "the statement is false";
    // SAFETY: the pointer and the length belong to `message`.
    unsafe { sys_panic(message.as_ptr(), message.len()) }
}

/// Calls `program` with the private input. The prover chooses these bytes, so the program must not
/// trust them.
pub fn with_input(program: fn(&[u8]) -> !) -> ! {
    static mut BUFFER: [u8; MAX_INPUT_BYTES] = [0; MAX_INPUT_BYTES];
    let buffer = (&raw mut BUFFER).cast::<u8>();
    let mut len = 0;
    // SAFETY: all accesses stay within `BUFFER`, also if the prover reports a wrong length. The
    // zkVM has one thread.
    unsafe {
        loop {
            let free = MAX_INPUT_BYTES - len;
            match sys_read(fileno::STDIN, buffer.add(len), free) {
                0 => program(core::slice::from_raw_parts(buffer, len)),
                read if read <= free => len += read,
                _ => panic!(),
            }
        }
    }
}

/// Ends the program. Its public output, the *journal*, is the concatenation of `parts`.
pub fn finish(parts: &[&[u8]]) -> ! {
    let mut journal = Sha256::new();
    for part in parts {
        journal.update(part);
        // SAFETY: the pointer and the length belong to `part`.
        unsafe { sys_write(fileno::JOURNAL, part.as_ptr(), part.len()) };
    }
    // The proof contains only this digest. It is that of the type `Output` in `risc0-zkvm`: a tag,
    // the journal, an empty list of assumptions, and the number of fields.
    let output = Sha256::new()
        .chain_update(Sha256::digest("risc0.Output"))
        .chain_update(journal.finalize())
        .chain_update([0; 32])
        .chain_update(2_u16.to_le_bytes())
        .finalize();
    let (words, _) = output.as_chunks();
    let words = core::array::from_fn(|index| u32::from_le_bytes(words[index]));
    sys_halt(0, &words)
}
