//! The library `cmsgpack`, which converts between Lua values and MessagePack. As in Redis, it does
//! not know the types `bin` and `ext`.

use mlua::{Error, Lua, LuaString, MultiValue, Result, Table, Value};
use rmp::{Marker, decode, encode};

use super::limits::Guard;

/// As in Redis, a table inside this many other tables is packed as nil.
const MAX_PACKED_DEPTH: usize = 16;
/// Maximum nesting of the arrays and maps that are unpacked.
const MAX_UNPACKED_DEPTH: usize = 128;

/// `cmsgpack.pack`. Calls no metamethods.
pub(super) fn pack(lua: &Lua, values: MultiValue, guard: &Guard) -> Result<LuaString> {
    if values.is_empty() {
        return Err(Error::runtime("MessagePack pack needs input."));
    }
    let mut bytes = Vec::new();
    for value in values {
        write(&mut bytes, value, 0, guard)?;
    }
    lua.create_string(bytes)
}

fn write(bytes: &mut Vec<u8>, value: Value, depth: usize, guard: &Guard) -> Result<()> {
    guard.check_output(bytes)?;
    match value {
        Value::Boolean(is_true) => encode::write_bool(bytes, is_true)?,
        Value::Integer(number) => {
            encode::write_sint(bytes, number).map_err(Error::external)?;
        }
        // Use the shorter form if it loses nothing.
        Value::Number(number) if f64::from(number as f32).to_bits() == number.to_bits() => {
            encode::write_f32(bytes, number as f32).map_err(Error::external)?;
        }
        Value::Number(number) => encode::write_f64(bytes, number).map_err(Error::external)?,
        Value::String(text) => {
            let text = text.as_bytes();
            encode::write_str_len(bytes, text.len() as u32).map_err(Error::external)?;
            bytes.extend_from_slice(&text);
        }
        Value::Table(table) if depth < MAX_PACKED_DEPTH => {
            write_table(bytes, &table, depth + 1, guard)?;
        }
        _ => encode::write_nil(bytes)?,
    }
    Ok(())
}

/// Writes an array if the keys of `table` are 1 to n, and otherwise a map.
fn write_table(bytes: &mut Vec<u8>, table: &Table, depth: usize, guard: &Guard) -> Result<()> {
    // Keys are distinct, so n positive integers are 1 to n exactly if the highest one is n. Any
    // other key sets `highest` to a value that no count can reach.
    let mut count = 0_u32;
    let mut highest = 0;
    table.for_each(|key: Value, _: bool| {
        count += 1;
        highest = match key {
            Value::Integer(index @ 1..) => index.max(highest),
            _ => i64::MAX,
        };
        Ok(())
    })?;

    if highest == i64::from(count) {
        encode::write_array_len(bytes, count).map_err(Error::external)?;
        return (1..=count).try_for_each(|index| write(bytes, table.raw_get(index)?, depth, guard));
    }

    encode::write_map_len(bytes, count).map_err(Error::external)?;
    table.for_each(|key, value| {
        write(bytes, key, depth, guard)?;
        write(bytes, value, depth, guard)
    })
}

/// Unpacks at most `limit` values, which begin `offset` bytes into `bytes`. Returns a table of the
/// values, their number, and the offset of the next value or -1.
pub(super) fn unpack(
    lua: &Lua,
    (bytes, limit, offset): (LuaString, usize, usize),
    guard: &Guard,
) -> Result<(Table, usize, i64)> {
    let bytes = bytes.as_bytes();
    let Some(rest) = bytes.get(offset..) else {
        return Err(Error::runtime(format!(
            "Start offset {offset} greater than input length {}.",
            bytes.len()
        )));
    };

    let mut decoder = Decoder { lua, guard, rest };
    let values = lua.create_table()?;
    let mut count = 0;
    while count < limit && !decoder.rest.is_empty() {
        count += 1;
        values.raw_seti(count, decoder.value(0)?)?;
    }

    let next = match decoder.rest.len() {
        0 => -1,
        left => (bytes.len() - left) as i64,
    };
    Ok((values, count, next))
}

/// Creates the Lua values directly, so Lua's limit on memory covers them. It reserves no memory for
/// the lengths that the input announces.
struct Decoder<'a> {
    lua: &'a Lua,
    guard: &'a Guard,
    rest: &'a [u8],
}

impl Decoder<'_> {
    fn value(&mut self, depth: usize) -> Result<Value> {
        use Marker::{Array16, Array32, FixArray, FixMap, FixNeg, FixPos, FixStr, Map16, Map32};
        use Marker::{F32, F64, False, I8, I16, I32, I64, Null, True, U8, U16, U32, U64};
        use Marker::{Str8, Str16, Str32};

        self.guard.check()?;
        let rest = &mut self.rest;
        Ok(match Marker::from_u8(*complete(rest.first())?) {
            Null => complete(decode::read_nil(rest).ok()).map(|()| Value::Nil)?,
            True | False => Value::Boolean(complete(decode::read_bool(rest).ok())?),
            FixPos(_) | FixNeg(_) | U8 | U16 | U32 | U64 | I8 | I16 | I32 | I64 => {
                // As in Redis, a number from 2^63 on becomes negative.
                let number: i128 = complete(decode::read_int(rest).ok())?;
                Value::Number(number as i64 as f64)
            }
            F32 => Value::Number(complete(decode::read_f32(rest).ok())?.into()),
            F64 => Value::Number(complete(decode::read_f64(rest).ok())?),
            FixStr(_) | Str8 | Str16 | Str32 => {
                let length = complete(decode::read_str_len(rest).ok())?;
                let text = complete(rest.split_off(..length as usize))?;
                Value::String(self.lua.create_string(text)?)
            }
            _ if depth == MAX_UNPACKED_DEPTH => {
                return Err(Error::runtime("Too many nested tables in input."));
            }
            FixArray(_) | Array16 | Array32 => Value::Table(self.array(depth + 1)?),
            FixMap(_) | Map16 | Map32 => Value::Table(self.map(depth + 1)?),
            _ => return Err(Error::runtime("Bad data format in input.")),
        })
    }

    fn array(&mut self, depth: usize) -> Result<Table> {
        let table = self.lua.create_table()?;
        for index in 1..=complete(decode::read_array_len(&mut self.rest).ok())? {
            table.raw_seti(index as usize, self.value(depth)?)?;
        }
        Ok(table)
    }

    fn map(&mut self, depth: usize) -> Result<Table> {
        let table = self.lua.create_table()?;
        for _ in 0..complete(decode::read_map_len(&mut self.rest).ok())? {
            table.raw_set(self.value(depth)?, self.value(depth)?)?;
        }
        Ok(table)
    }
}

/// Returns what was read, or the error for an input that ends too early.
fn complete<T>(read: Option<T>) -> Result<T> {
    read.ok_or_else(|| Error::runtime("Missing bytes in input."))
}
