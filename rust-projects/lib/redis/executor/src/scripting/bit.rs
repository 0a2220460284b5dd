//! The library `bit` of Redis (Lua BitOp): operations on integers with 32 bits.

use mlua::{Lua, Result, Table, Variadic};

type Binary = fn(i32, i32) -> i32;

pub(super) fn library(lua: &Lua) -> Result<Table> {
    let library = lua.create_table()?;
    for (name, operation) in [
        ("tobit", (|x| x) as fn(i32) -> i32),
        ("bnot", |x| !x),
        ("bswap", i32::swap_bytes),
    ] {
        let body = move |_: &Lua, x| Ok(operation(to_bits(x)));
        library.raw_set(name, lua.create_function(body)?)?;
    }

    for (name, operation) in [
        ("lshift", (|x, n| x.wrapping_shl(n as u32)) as Binary),
        ("rshift", |x, n| (x as u32).wrapping_shr(n as u32) as i32),
        ("arshift", |x, n| x.wrapping_shr(n as u32)),
        ("rol", |x, n| x.rotate_left(n as u32)),
        ("ror", |x, n| x.rotate_right(n as u32)),
    ] {
        let body = move |_: &Lua, (x, n)| Ok(operation(to_bits(x), to_bits(n)));
        library.raw_set(name, lua.create_function(body)?)?;
    }

    for (name, operation) in [
        ("band", (|x, y| x & y) as Binary),
        ("bor", |x, y| x | y),
        ("bxor", |x, y| x ^ y),
    ] {
        let body = move |_: &Lua, (first, others): (f64, Variadic<f64>)| {
            let others = others.into_iter().map(to_bits);
            Ok(others.fold(to_bits(first), operation))
        };
        library.raw_set(name, lua.create_function(body)?)?;
    }

    library.raw_set("tohex", lua.create_function(to_hex)?)?;
    Ok(library)
}

/// Rounds `number`, and returns its lowest 32 bits.
fn to_bits(number: f64) -> i32 {
    // As in Redis: from 2^52 to 2^53, the last bit of the mantissa has the value 1. Adding the
    // middle of this range leaves the rounded number in the lowest bits, in two's complement.
    const ROUNDING_BIAS: f64 = ((1_u64 << 52) + (1_u64 << 51)) as f64;

    (number + ROUNDING_BIAS).to_bits() as i32
}

/// Returns the last `digits` hexadecimal digits of `x`, in capitals if `digits` is negative.
fn to_hex(_: &Lua, (x, digits): (f64, Option<f64>)) -> Result<String> {
    let x = to_bits(x);
    let digits = digits.map_or(8, to_bits);
    let mut text = if digits < 0 {
        format!("{x:08X}")
    } else {
        format!("{x:08x}")
    };
    Ok(text.split_off(8 - digits.unsigned_abs().min(8) as usize))
}
