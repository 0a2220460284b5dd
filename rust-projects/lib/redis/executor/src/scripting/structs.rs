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

use std::ffi::c_int;

use super::bridge::{Bridge, Native};
use super::stack::{SLOTS_PER_LEVEL, Stack};

pub(super) const FUNCTIONS: &[(&str, Native)] =
    &[("pack", pack), ("unpack", unpack), ("size", size)];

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
    stack: Stack<'a>,
    rest: &'a [u8],
    is_big_endian: bool,
    max_alignment: usize,
}

impl<'a> Format<'a> {
    /// Begins to read the format in the first argument.
    fn new(stack: Stack<'a>) -> Self {
        Self {
            stack,
            rest: stack.string(1),
            is_big_endian: false,
            max_alignment: 1,
        }
    }

    /// Returns the next field, if the previous one ends at the position `end`.
    fn field(&mut self, end: usize) -> Option<Field> {
        self.read_settings();
        let letter = *self.rest.split_off_first()?;

        let integer = Kind::Number(match letter {
            // Lower-case letters stand for signed integers.
            b'a'.. => Number::Signed,
            _ => Number::Unsigned,
        });
        let (kind, size) = match letter {
            b'b' | b'B' => (integer, 1),
            b'h' | b'H' => (integer, 2),
            b'l' | b'L' | b'T' => (integer, 8),
            b'i' | b'I' => match self.count(4) {
                size @ 1..=MAX_INTEGER_BYTES => (integer, size),
                size => self.stack.fail(format_args!(
                    "integral size {size} is not 1 to {MAX_INTEGER_BYTES}"
                )),
            },
            b'f' => (Kind::Number(Number::Single), 4),
            b'd' => (Kind::Number(Number::Double), 8),
            b'c' => (Kind::Bytes, self.count(1)),
            b's' => (Kind::Terminated, 0),
            b'x' => (Kind::Padding, 1),
            _ => self.stack.fail(format_args!(
                "invalid format option '{}'",
                letter.escape_ascii()
            )),
        };

        let start = match kind {
            Kind::Number(_) => {
                end.next_multiple_of(alignment(self.stack, size.min(self.max_alignment)))
            }
            _ => end,
        };
        Some(Field { kind, start, size })
    }

    fn read_settings(&mut self) {
        while let [setting @ (b' ' | b'<' | b'>' | b'!'), rest @ ..] = self.rest {
            self.rest = rest;
            match setting {
                b'!' => self.max_alignment = alignment(self.stack, self.count(8)),
                b'<' | b'>' => self.is_big_endian = *setting == b'>',
                _ => {}
            }
        }
    }

    /// Reads the number after a letter.
    fn count(&mut self, default: usize) -> usize {
        let length = self
            .rest
            .iter()
            .take_while(|byte| byte.is_ascii_digit())
            .count();
        let (digits, rest) = self.rest.split_at(length);
        self.rest = rest;

        match str::from_utf8(digits).map(str::parse::<i32>) {
            Ok(Ok(count)) => count as usize,
            _ if digits.is_empty() => default,
            _ => self.stack.fail(format_args!("integral size overflow")),
        }
    }
}

fn alignment(stack: Stack<'_>, bytes: usize) -> usize {
    if !bytes.is_power_of_two() {
        stack.fail(format_args!("alignment {bytes} is not a power of 2"));
    }
    bytes
}

/// `struct.pack(format, value ...)`.
fn pack(stack: Stack<'_>, bridge: &mut Bridge<'_, '_>) -> c_int {
    let mut format = Format::new(stack);
    let mut position = 1;

    while let Some(Field { kind, start, size }) = format.field(bridge.buffer.len()) {
        bridge.step(stack);
        let record = &mut bridge.buffer;
        record.resize(start, 0);
        match kind {
            Kind::Number(number) => {
                position += 1;
                record.extend(number.encode(stack.number(position)));
                record.resize(start + size, 0);
                if format.is_big_endian {
                    record[start..].reverse();
                }
            }
            Kind::Bytes | Kind::Terminated => {
                position += 1;
                let text = stack.string(position);
                match text.get(..size) {
                    // `s` and `c0` have the size 0, and take the whole string.
                    Some([]) => record.extend_from_slice(text),
                    Some(beginning) => record.extend_from_slice(beginning),
                    None => stack.fail(format_args!("string too short")),
                }
            }
            Kind::Padding => {}
        }
        if matches!(kind, Kind::Terminated | Kind::Padding) {
            record.push(0);
        }
    }

    stack.push_string(&bridge.buffer);
    1
}

/// `struct.unpack(format, bytes [, first])`: returns the values of the record that begins at the
/// position `first`, counted from 1, and the position after the record.
fn unpack(stack: Stack<'_>, bridge: &mut Bridge<'_, '_>) -> c_int {
    let mut format = Format::new(stack);
    let bytes = stack.string(2);
    // The cast saturates far enough below `usize::MAX` that an alignment cannot overflow.
    let first @ 1.. = stack.optional_number(3).unwrap_or(1.0) as isize else {
        stack.fail(format_args!("offset must be 1 or greater"));
    };

    let arguments = stack.len();
    let too_short = || stack.fail(format_args!("data string too short"));
    let mut end = first as usize - 1;
    while let Some(Field { kind, start, size }) = format.field(end) {
        bridge.step(stack);
        stack.reserve(SLOTS_PER_LEVEL);
        let rest = bytes.get(start..).unwrap_or_else(too_short);

        let size = match (kind, size) {
            (Kind::Terminated, _) => match memchr::memchr(0, rest) {
                Some(length) => length + 1,
                None => stack.fail(format_args!("unfinished string in data")),
            },
            (_, 0) => match (stack.len() > arguments).then(|| stack.pop_number()) {
                Some(Some(length)) if length >= 0.0 => length as usize,
                _ => stack.fail(format_args!("format 'c0' needs a previous size")),
            },
            _ => size,
        };
        let field = rest.get(..size).unwrap_or_else(too_short);

        match kind {
            Kind::Number(number) => {
                let append = |bits: u64, &byte: &u8| bits << 8 | u64::from(byte);
                let bits = if format.is_big_endian {
                    field.iter().fold(0, append)
                } else {
                    field.iter().rfold(0, append)
                };
                stack.push_number(number.decode(bits, size));
            }
            Kind::Bytes => stack.push_string(field),
            Kind::Terminated => stack.push_string(&field[..size - 1]),
            Kind::Padding => {}
        }
        end = start + size;
    }

    stack.push_number((end + 1) as f64);
    stack.len() - arguments
}

/// `struct.size(format)`.
fn size(stack: Stack<'_>, bridge: &mut Bridge<'_, '_>) -> c_int {
    let mut format = Format::new(stack);
    let mut end = 0;
    while let Some(Field { start, size, .. }) = format.field(end) {
        bridge.step(stack);
        if size == 0 {
            stack.fail(format_args!("the options 's' and 'c0' have no fixed size"));
        }
        end = start + size;
    }
    stack.push_number(end as f64);
    1
}
