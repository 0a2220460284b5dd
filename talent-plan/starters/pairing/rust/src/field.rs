//! Arithmetic modulo a prime of up to 64 bits.

#![allow(unused_variables, reason = "some functions are not written yet")]

/// Returns the x below `prime` with b * x = a modulo `prime`, or `None` if b is 0. Both a and b are
/// below `prime`.
pub fn divide_mod(a: u64, b: u64, prime: u64) -> Option<u64> {
    todo!("divide_mod")
}
