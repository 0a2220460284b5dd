//! The library `struct`, which converts between Lua values and binary records. A format lists the
//! fields of a record:
//!
//! ```text
//!   b h l i[n]      signed integer of 1, 2, 8 or n bytes; n is 4 by default
//!   B H L I[n] T    the same without a sign; T is the same as L
//!   f d             floating-point number of 4 or 8 bytes
//!   c[n]            n bytes; c0 packs a whole string, and unpacks the previous value as its length
//!   s               string that ends with a zero byte
//!   x               zero byte without a value
//!   < >             the following numbers are little-endian (the default) or big-endian
//!   ![n]            the following numbers are aligned to their size, but at most to n or 8 bytes
//! ```

use mlua::{Error, FromLua, Lua, LuaString, MultiValue, Result, Table, Value};

use super::limits::Guard;

const MAX_INTEGER_BYTES: usize = 32;

#[derive(Clone, Copy)]
enum Kind {
    Number(Number),
    Bytes,
    Terminated,
    Padding,
}

#[derive(Clone, Copy)]
enum Number {
    Signed,
    Unsigned,
    Single,
    Double,
}

impl Number {
    /// Returns the bytes of `number`, the lowest first.
    fn encode(self, number: f64) -> [u8; 8] {
        let bits = match self {
            Self::Single => (number as f32).to_bits().into(),
            Self::Double => number.to_bits(),
            // A direct cast would turn a negative number into 0, not into its two's complement.
            Self::Signed | Self::Unsigned => number as i128 as u64,
        };
        bits.to_le_bytes()
    }

    /// Returns the number in a field of `size` bytes, whose lowest bits are `bits`.
    fn decode(self, bits: u64, size: usize) -> f64 {
        let unused = 64 - 8 * size.min(8);
        match self {
            // The shifts extend the sign.
            Self::Signed => ((bits << unused) as i64 >> unused) as f64,
            Self::Unsigned => bits as f64,
            Self::Single => f32::from_bits(bits as u32).into(),
            Self::Double => f64::from_bits(bits),
        }
    }
}

struct Field {
    kind: Kind,
    /// Position of the first byte in the record.
    start: usize,
    /// Number of bytes, or 0 if that depends on the value.
    size: usize,
}

/// The rest of a format, and the settings that its beginning has made.
struct Format<'a> {
    rest: &'a [u8],
    is_big_endian: bool,
    max_alignment: usize,
}

impl<'a> Format<'a> {
    fn new(rest: &'a [u8]) -> Self {
        Self {
            rest,
            is_big_endian: false,
            max_alignment: 1,
        }
    }

    /// Returns the next field, if the previous one ends at the position `end`.
    fn field(&mut self, end: usize) -> Result<Option<Field>> {
        self.read_settings()?;
        let Some(&letter) = self.rest.split_off_first() else {
            return Ok(None);
        };

        let integer = Kind::Number(match letter {
            // Lower-case letters stand for signed integers.
            b'a'.. => Number::Signed,
            _ => Number::Unsigned,
        });
        let (kind, size) = match letter {
            b'b' | b'B' => (integer, 1),
            b'h' | b'H' => (integer, 2),
            b'l' | b'L' | b'T' => (integer, 8),
            b'i' | b'I' => match self.count(4)? {
                size @ 1..=MAX_INTEGER_BYTES => (integer, size),
                size => {
                    return fail(format!(
                        "integral size {size} is not 1 to {MAX_INTEGER_BYTES}"
                    ));
                }
            },
            b'f' => (Kind::Number(Number::Single), 4),
            b'd' => (Kind::Number(Number::Double), 8),
            b'c' => (Kind::Bytes, self.count(1)?),
            b's' => (Kind::Terminated, 0),
            b'x' => (Kind::Padding, 1),
            _ => return fail(format!("invalid format option '{}'", letter.escape_ascii())),
        };

        let start = match kind {
            Kind::Number(_) => end.next_multiple_of(alignment(size.min(self.max_alignment))?),
            _ => end,
        };
        Ok(Some(Field { kind, start, size }))
    }

    fn read_settings(&mut self) -> Result<()> {
        while let [setting @ (b' ' | b'<' | b'>' | b'!'), rest @ ..] = self.rest {
            self.rest = rest;
            match setting {
                b'!' => self.max_alignment = alignment(self.count(8)?)?,
                b'<' | b'>' => self.is_big_endian = *setting == b'>',
                _ => {}
            }
        }
        Ok(())
    }

    /// Reads the number after a letter.
    fn count(&mut self, default: usize) -> Result<usize> {
        let length = self
            .rest
            .iter()
            .take_while(|byte| byte.is_ascii_digit())
            .count();
        let (digits, rest) = self.rest.split_at(length);
        self.rest = rest;

        match String::from_utf8_lossy(digits).parse::<i32>() {
            Ok(count) => Ok(count as usize),
            Err(_) if digits.is_empty() => Ok(default),
            Err(_) => fail("integral size overflow"),
        }
    }
}

fn alignment(bytes: usize) -> Result<usize> {
    if !bytes.is_power_of_two() {
        return fail(format!("alignment {bytes} is not a power of 2"));
    }
    Ok(bytes)
}

fn fail<T>(message: impl Into<String>) -> Result<T> {
    Err(Error::RuntimeError(message.into()))
}

/// `struct.pack`.
pub(super) fn pack(
    lua: &Lua,
    (format, mut values): (LuaString, MultiValue),
    guard: &Guard,
) -> Result<LuaString> {
    let format = format.as_bytes();
    let mut format = Format::new(&format);
    let mut record = Vec::new();
    let mut next_value = || values.pop_front().unwrap_or(Value::Nil);

    while let Some(Field { kind, start, size }) = format.field(record.len())? {
        guard.check_output(&record)?;
        record.resize(start, 0);
        match kind {
            Kind::Number(number) => {
                record.extend(number.encode(f64::from_lua(next_value(), lua)?));
                record.resize(start + size, 0);
                if format.is_big_endian {
                    record[start..].reverse();
                }
            }
            Kind::Bytes | Kind::Terminated => {
                let text = LuaString::from_lua(next_value(), lua)?.as_bytes();
                match text.get(..size) {
                    // `s` and `c0` have the size 0, and take the whole string.
                    Some([]) => record.extend_from_slice(&text),
                    Some(beginning) => record.extend_from_slice(beginning),
                    None => return fail("string too short"),
                }
            }
            Kind::Padding => {}
        }
        if matches!(kind, Kind::Terminated | Kind::Padding) {
            record.push(0);
        }
    }

    lua.create_string(record)
}

/// Unpacks the record that begins at position `first` of `bytes`, counted from 1. Returns a table
/// of the values and of the position after the record.
pub(super) fn unpack(
    lua: &Lua,
    (format, bytes, first): (LuaString, LuaString, Option<usize>),
    guard: &Guard,
) -> Result<Table> {
    let format = format.as_bytes();
    let bytes = bytes.as_bytes();
    let Some(mut end) = first.unwrap_or(1).checked_sub(1) else {
        return fail("offset must be 1 or greater");
    };

    let mut format = Format::new(&format);
    let values = lua.create_table()?;
    let too_short = || Error::runtime("data string too short");
    while let Some(Field { kind, start, size }) = format.field(end)? {
        guard.check()?;
        let rest = bytes.get(start..).ok_or_else(too_short)?;

        let size = match (kind, size) {
            (Kind::Terminated, _) => match memchr::memchr(0, rest) {
                Some(length) => length + 1,
                None => return fail("unfinished string in data"),
            },
            (_, 0) => match values.raw_pop() {
                Ok(length) => length,
                Err(_) => return fail("format 'c0' needs a previous size"),
            },
            _ => size,
        };
        let field = rest.get(..size).ok_or_else(too_short)?;

        match kind {
            Kind::Number(number) => {
                let append = |bits: u64, &byte: &u8| bits << 8 | u64::from(byte);
                let bits = if format.is_big_endian {
                    field.iter().fold(0, append)
                } else {
                    field.iter().rfold(0, append)
                };
                values.raw_push(number.decode(bits, size))?;
            }
            Kind::Bytes => values.raw_push(lua.create_string(field)?)?,
            Kind::Terminated => values.raw_push(lua.create_string(&field[..size - 1])?)?,
            Kind::Padding => {}
        }
        end = start + size;
    }

    values.raw_push(end + 1)?;
    Ok(values)
}

/// `struct.size`.
pub(super) fn size(format: &[u8], guard: &Guard) -> Result<usize> {
    let mut format = Format::new(format);
    let mut end = 0;
    while let Some(Field { start, size, .. }) = format.field(end)? {
        guard.check()?;
        if size == 0 {
            return fail("the options 's' and 'c0' have no fixed size");
        }
        end = start + size;
    }
    Ok(end)
}
