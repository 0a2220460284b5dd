//! Replacements for functions of Lua's standard library, and `redis.sha1hex`.

use std::ffi::c_int;

use super::bridge::{Bridge, Native};
use super::script::sha1_hex;
use super::stack::{Stack, Value};

/// Maximum number of values on the stack of a C function in Lua 5.1.
const MAX_RESULTS: i64 = 8000;

pub(super) const FUNCTIONS: &[(&str, Native)] = &[
    ("random", random),
    ("randomseed", randomseed),
    ("sha1hex", sha1hex),
    ("unpack", unpack),
];

/// POSIX's `lrand48`, so that a seed gives the same numbers as in Redis. Lua's generator has one
/// state for the whole process, which a script could set for later scripts.
pub(super) struct Random {
    /// Only the lowest 48 bits matter.
    state: u64,
}

impl Random {
    pub(super) fn new(seed: u32) -> Self {
        let state = u64::from(seed) << 16 | 0x330e;
        Self { state }
    }

    /// Returns a number that is at least 0 and less than 1.
    fn fraction(&mut self) -> f64 {
        const MAX: u64 = (1 << 31) - 1;
        self.state = self.state.wrapping_mul(0x5_deec_e66d).wrapping_add(11);
        ((self.state >> 17 & MAX) % MAX) as f64 / MAX as f64
    }
}

/// `math.random([[low,] high])`.
fn random(stack: Stack<'_>, bridge: &mut Bridge<'_, '_>) -> c_int {
    let fraction = bridge.random.fraction();
    let (low, high) = match (stack.optional_number(1), stack.optional_number(2)) {
        (Some(low), Some(high)) => (low.trunc(), high.trunc()),
        (Some(high), None) => (1.0, high.trunc()),
        (None, _) => {
            stack.push_number(fraction);
            return 1;
        }
    };

    if low > high {
        stack.fail(format_args!("bad argument to 'random' (interval is empty)"));
    }
    stack.push_number(low + (fraction * (high - low + 1.0)).floor());
    1
}

/// `math.randomseed(seed)`.
fn randomseed(stack: Stack<'_>, bridge: &mut Bridge<'_, '_>) -> c_int {
    bridge.random = Random::new(stack.number(1) as i64 as u32);
    0
}

/// `redis.sha1hex(text)`.
fn sha1hex(stack: Stack<'_>, bridge: &mut Bridge<'_, '_>) -> c_int {
    // As in Redis, other values count as empty, such as the `false` of a missing key.
    let text = match stack.get(1) {
        Value::Number(_) | Value::String(_) => stack.string(1),
        _ if stack.len() == 0 => stack.fail(format_args!("wrong number of arguments")),
        _ => b"",
    };
    bridge.buffer = sha1_hex(text).into_bytes();
    stack.push_string(&bridge.buffer);
    1
}

/// `unpack(list [, first [, last]])`. Lua's own overflows when it computes the length of a huge
/// range (CVE-2025-46817).
fn unpack(stack: Stack<'_>, _: &mut Bridge<'_, '_>) -> c_int {
    let list = stack.table(1);
    let first = stack.optional_number(2).unwrap_or(1.0) as c_int;
    let last = stack
        .optional_number(3)
        .unwrap_or_else(|| list.len() as f64) as c_int;

    let count = (i64::from(last) - i64::from(first) + 1).max(0);
    if i64::from(stack.len()) + count > MAX_RESULTS {
        stack.fail(format_args!("too many results to unpack"));
    }

    stack.reserve(count as c_int);
    for position in first..=last {
        list.push_item(position);
    }
    count as c_int
}
