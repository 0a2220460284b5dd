//! The library `cmsgpack`, which converts between Lua values and MessagePack. As in Redis, it does
//! not know the types `bin` and `ext`.

use std::ffi::c_int;

use rmp::{Marker, decode, encode};

use super::bridge::{Bridge, Native};
use super::stack::{SLOTS_PER_LEVEL, Stack, Table, Value, as_integer};

/// As in Redis, a table inside this many other tables is packed as nil.
const MAX_PACKED_DEPTH: usize = 16;
/// Maximum nesting of the arrays and maps that are unpacked.
const MAX_UNPACKED_DEPTH: usize = 128;

pub(super) const FUNCTIONS: &[(&str, Native)] = &[
    ("pack", pack),
    ("unpack", |stack, bridge| unpack(stack, bridge, 0.0, None)),
    ("unpack_one", |stack, bridge| {
        unpack(stack, bridge, 1.0, stack.optional_number(2))
    }),
    ("unpack_limit", |stack, bridge| {
        unpack(stack, bridge, stack.number(2), stack.optional_number(3))
    }),
];

/// `cmsgpack.pack(value ...)`.
fn pack(stack: Stack<'_>, bridge: &mut Bridge<'_, '_>) -> c_int {
    if stack.len() == 0 {
        stack.fail(format_args!("MessagePack pack needs input."));
    }
    for position in 1..=stack.len() {
        write(stack, bridge, stack.get(position), 0);
    }
    stack.push_string(&bridge.buffer);
    1
}

/// Appends `value` to the buffer of `bridge`. Writing to a vector cannot fail.
fn write(stack: Stack<'_>, bridge: &mut Bridge<'_, '_>, value: Value<'_>, depth: usize) {
    bridge.step(stack);
    let bytes = &mut bridge.buffer;
    match value {
        Value::Boolean(is_true) => drop(encode::write_bool(bytes, is_true)),
        // Use the shortest form that loses nothing. The addition turns -0 into 0, as in Redis.
        Value::Number(number) => match as_integer(number + 0.0) {
            Some(integer) => drop(encode::write_sint(bytes, integer)),
            None if f64::from(number as f32).to_bits() == number.to_bits() => {
                drop(encode::write_f32(bytes, number as f32));
            }
            None => drop(encode::write_f64(bytes, number)),
        },
        Value::String(text) => {
            drop(encode::write_str_len(bytes, text.len() as u32));
            bytes.extend_from_slice(text);
        }
        Value::Table(table) if depth < MAX_PACKED_DEPTH => {
            write_table(stack, bridge, table, depth + 1);
        }
        _ => drop(encode::write_nil(bytes)),
    }
}

/// Writes an array if the keys of `table` are 1 to n, and otherwise a map.
fn write_table(stack: Stack<'_>, bridge: &mut Bridge<'_, '_>, table: Table<'_>, depth: usize) {
    // Keys are distinct, so n positive integers are 1 to n exactly if the highest one is n. Any
    // other key sets `highest` to a value that no count can reach.
    let mut count = 0_u32;
    let mut highest = 0;
    table.for_each(|key, _| {
        count += 1;
        highest = key.as_position().unwrap_or(i64::MAX).max(highest);
    });

    if highest == i64::from(count) {
        drop(encode::write_array_len(&mut bridge.buffer, count));
        for position in 1..=count as c_int {
            table.with_item(position, |item| write(stack, bridge, item, depth));
        }
    } else {
        drop(encode::write_map_len(&mut bridge.buffer, count));
        table.for_each(|key, value| {
            write(stack, bridge, key, depth);
            write(stack, bridge, value, depth);
        });
    }
}

/// Unpacks at most `limit` values, which begin `offset` bytes into the first argument. The results
/// are the offset of the next value or -1, and the values. As in Redis, they are just all values if
/// both numbers are 0.
fn unpack(stack: Stack<'_>, bridge: &mut Bridge<'_, '_>, limit: f64, offset: Option<f64>) -> c_int {
    let bytes = stack.string(1);
    let len = bytes.len();
    let limit = limit as c_int;
    let offset = offset.unwrap_or(0.0) as isize;
    if limit < 0 || offset < 0 {
        stack.fail(format_args!(
            "The limit and the offset must not be negative."
        ));
    }
    let Some(rest) = bytes.get(offset as usize..) else {
        stack.fail(format_args!(
            "Start offset {offset} greater than input length {len}."
        ));
    };

    let takes_all = limit == 0 && offset == 0;
    let mut decoder = Decoder {
        stack,
        bridge,
        rest,
    };
    let mut count = 0;
    while (takes_all || count < limit) && !decoder.rest.is_empty() {
        stack.reserve(SLOTS_PER_LEVEL);
        decoder.value(0);
        count += 1;
    }
    if takes_all {
        return count;
    }

    let next = match decoder.rest.len() {
        0 => -1.0,
        left => (len - left) as f64,
    };
    stack.insert_number(next, count);
    count + 1
}

/// Pushes each value as it reads it, so Lua's limit on memory covers the result. It reserves no
/// memory for the lengths that the input announces.
struct Decoder<'a, 'run, 'data> {
    stack: Stack<'a>,
    bridge: &'a mut Bridge<'run, 'data>,
    rest: &'a [u8],
}

impl<'a> Decoder<'a, '_, '_> {
    fn value(&mut self, depth: usize) {
        use Marker::{Array16, Array32, FixArray, FixMap, FixNeg, FixPos, FixStr, Map16, Map32};
        use Marker::{F32, F64, False, I8, I16, I32, I64, Null, True, U8, U16, U32, U64};
        use Marker::{Str8, Str16, Str32};

        let stack = self.stack;
        self.bridge.step(stack);
        match Marker::from_u8(self.read(|rest| rest.first().copied().ok_or(()))) {
            Null => {
                self.read(decode::read_nil);
                stack.push_nil();
            }
            True | False => stack.push_boolean(self.read(decode::read_bool)),
            FixPos(_) | FixNeg(_) | U8 | U16 | U32 | U64 | I8 | I16 | I32 | I64 => {
                // As in Redis, a number from 2^63 on becomes negative.
                let number: i128 = self.read(decode::read_int);
                stack.push_number(number as i64 as f64);
            }
            F32 => stack.push_number(self.read(decode::read_f32).into()),
            F64 => stack.push_number(self.read(decode::read_f64)),
            FixStr(_) | Str8 | Str16 | Str32 => {
                let len = self.read(decode::read_str_len) as usize;
                stack.push_string(self.read(|rest| rest.split_off(..len).ok_or(())));
            }
            _ if depth == MAX_UNPACKED_DEPTH => {
                stack.fail(format_args!("Too many nested tables in input."))
            }
            FixArray(_) | Array16 | Array32 => {
                let len = self.read(decode::read_array_len);
                stack.push_list(0, 0..len, |_| self.value(depth + 1));
            }
            FixMap(_) | Map16 | Map32 => {
                let len = self.read(decode::read_map_len);
                stack.push_entries(|count| {
                    if count < len {
                        self.value(depth + 1);
                        self.value(depth + 1);
                    }
                    count < len
                });
            }
            _ => stack.fail(format_args!("Bad data format in input.")),
        }
    }

    /// Returns what `take` reads. Raises an error if the input ends too early.
    fn read<T, E>(&mut self, take: impl FnOnce(&mut &'a [u8]) -> Result<T, E>) -> T {
        let taken = take(&mut self.rest).ok();
        taken.unwrap_or_else(|| self.stack.fail(format_args!("Missing bytes in input.")))
    }
}
