//! The library `bit` of Redis (Lua BitOp): operations on integers with 32 bits.

use std::ffi::c_int;

use super::bridge::{Bridge, Native};
use super::stack::Stack;

pub(super) const FUNCTIONS: &[(&str, Native)] = &[
    ("tobit", |stack, _| unary(stack, |x| x)),
    ("bnot", |stack, _| unary(stack, |x| !x)),
    ("bswap", |stack, _| unary(stack, i32::swap_bytes)),
    ("lshift", |stack, _| shift(stack, i32::wrapping_shl)),
    ("rshift", |stack, _| shift(stack, logical_shift_right)),
    ("arshift", |stack, _| shift(stack, i32::wrapping_shr)),
    ("rol", |stack, _| shift(stack, i32::rotate_left)),
    ("ror", |stack, _| shift(stack, i32::rotate_right)),
    ("band", |stack, _| fold(stack, |x, y| x & y)),
    ("bor", |stack, _| fold(stack, |x, y| x | y)),
    ("bxor", |stack, _| fold(stack, |x, y| x ^ y)),
    ("tohex", to_hex),
];

/// Applies `operation` to the first argument.
fn unary(stack: Stack<'_>, operation: impl FnOnce(i32) -> i32) -> c_int {
    stack.push_number(operation(to_bits(stack.number(1))).into());
    1
}

/// Applies `operation` to the first argument, with the second one as the distance.
fn shift(stack: Stack<'_>, operation: fn(i32, u32) -> i32) -> c_int {
    unary(stack, |x| operation(x, to_bits(stack.number(2)) as u32))
}

/// Combines all arguments with `operation`.
fn fold(stack: Stack<'_>, operation: fn(i32, i32) -> i32) -> c_int {
    let others = (2..=stack.len()).map(|position| to_bits(stack.number(position)));
    unary(stack, |first| others.fold(first, operation))
}

fn logical_shift_right(x: i32, distance: u32) -> i32 {
    (x as u32).wrapping_shr(distance) as i32
}

/// Rounds `number`, and returns its lowest 32 bits.
fn to_bits(number: f64) -> i32 {
    // As in Redis: from 2^52 to 2^53, the last bit of the mantissa has the value 1. Adding the
    // middle of this range leaves the rounded number in the lowest bits, in two's complement.
    const ROUNDING_BIAS: f64 = ((1_u64 << 52) + (1_u64 << 51)) as f64;

    (number + ROUNDING_BIAS).to_bits() as i32
}

/// `bit.tohex(x [, digits])`: returns the last hexadecimal digits, in capitals if `digits` is
/// negative.
fn to_hex(stack: Stack<'_>, bridge: &mut Bridge<'_, '_>) -> c_int {
    let x = to_bits(stack.number(1));
    let digits = stack.optional_number(2).map_or(8, to_bits);
    let alphabet = if digits < 0 {
        b"0123456789ABCDEF"
    } else {
        b"0123456789abcdef"
    };

    let places = (0..digits.unsigned_abs().min(8)).rev();
    bridge
        .buffer
        .extend(places.map(|place| alphabet[(x >> (4 * place) & 0xf) as usize]));
    stack.push_string(&bridge.buffer);
    1
}
