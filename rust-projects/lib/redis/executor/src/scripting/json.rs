//! The library `cjson`. Lua strings are bytes, so unlike `serde_json` it does not require UTF-8.

use std::ffi::c_int;
use std::fmt::Display;
use std::io::Write;

use super::bridge::{Bridge, Native};
use super::stack::{Stack, Table, Value, as_integer, write_number};

/// The functions that `cjson.lua` wraps. Their second argument has the changed settings.
pub(super) const FUNCTIONS: &[(&str, Native)] = &[("encode", encode), ("decode", decode)];

/// Maximum nesting of arrays and objects. Each level needs about 2 kB of stack.
pub(super) const MAX_DEPTH: usize = 128;
/// Number of digits to which Lua rounds a number when it converts it to text.
const LUA_PRECISION: u8 = 14;
/// The bytes that have a short escape sequence.
const ESCAPED: &[u8] = b"\"\\/\x08\x0c\n\r\t";
/// The letter after the backslash, for each byte of [`ESCAPED`].
const ESCAPE_LETTERS: &[u8] = b"\"\\/bfnrt";

/// The settings that a script can change: see `cjson.lua`.
#[derive(Clone, Copy)]
struct Settings {
    /// True if a sparse array becomes an object, instead of causing an error.
    converts_sparse: bool,
    /// An array is sparse if its length exceeds its number of items times this ratio. 0 means
    /// never.
    sparse_ratio: i64,
    /// Length up to which an array is never sparse.
    sparse_safe: i64,
    /// Maximum number of digits of an encoded number.
    precision: u8,
    encode_depth: usize,
    decode_depth: usize,
    encodes_invalid: InvalidNumbers,
    /// True if `decode` accepts numbers that JSON forbids, such as `inf` and `0x1f`.
    decodes_invalid: bool,
}

/// The encoding of NaN and infinity.
#[derive(Clone, Copy)]
enum InvalidNumbers {
    Refuse,
    Print,
    Null,
}

impl Settings {
    /// Returns the defaults, apart from the settings in the table `changed`, which may be nil.
    fn new(changed: Value<'_>) -> Self {
        let mut settings = Self {
            converts_sparse: false,
            sparse_ratio: 2,
            sparse_safe: 10,
            precision: LUA_PRECISION,
            encode_depth: MAX_DEPTH,
            decode_depth: MAX_DEPTH,
            encodes_invalid: InvalidNumbers::Refuse,
            decodes_invalid: true,
        };
        if let Value::Table(changed) = changed {
            changed.for_each(|name, value| settings.set(name, value));
        }
        settings
    }

    fn set(&mut self, name: Value<'_>, value: Value<'_>) {
        use Value::{Boolean, Number, String};

        let String(name) = name else { return };
        match (name, value) {
            (b"converts_sparse", Boolean(is_on)) => self.converts_sparse = is_on,
            (b"sparse_ratio", Number(ratio)) => self.sparse_ratio = ratio as i64,
            (b"sparse_safe", Number(length)) => self.sparse_safe = length as i64,
            (b"precision", Number(digits)) => self.precision = digits as u8,
            (b"encode_depth", Number(depth)) => self.encode_depth = MAX_DEPTH.min(depth as usize),
            (b"decode_depth", Number(depth)) => self.decode_depth = MAX_DEPTH.min(depth as usize),
            (b"encodes_invalid", Boolean(true)) => self.encodes_invalid = InvalidNumbers::Print,
            (b"encodes_invalid", String(_)) => self.encodes_invalid = InvalidNumbers::Null,
            (b"decodes_invalid", Boolean(is_on)) => self.decodes_invalid = is_on,
            _ => {}
        }
    }
}

/// `cjson.encode`.
fn encode(stack: Stack<'_>, bridge: &mut Bridge<'_, '_>) -> c_int {
    let settings = Settings::new(stack.get(2));
    let mut encoder = Encoder {
        stack,
        bridge,
        settings,
    };
    encoder.value(stack.get(1), 0);
    stack.push_string(&bridge.buffer);
    1
}

/// Writes JSON to the buffer of the bridge.
struct Encoder<'a, 'run, 'data> {
    stack: Stack<'a>,
    bridge: &'a mut Bridge<'run, 'data>,
    settings: Settings,
}

impl Encoder<'_, '_, '_> {
    fn value(&mut self, value: Value<'_>, depth: usize) {
        self.bridge.step(self.stack);
        match value {
            Value::Nil | Value::Null => self.write("null"),
            Value::Boolean(true) => self.write("true"),
            Value::Boolean(false) => self.write("false"),
            Value::Number(number) => self.number(number),
            Value::String(text) => self.string(text),
            Value::Table(_) if depth == self.settings.encode_depth => {
                self.stack
                    .fail(format_args!("Cannot serialise, excessive nesting"));
            }
            Value::Table(table) => match self.array_length(table) {
                // An empty table also becomes an object.
                0 => self.object(table, depth + 1),
                length => self.array(table, length, depth + 1),
            },
            Value::Function | Value::Thread => self.reject(value, "type not supported"),
        }
    }

    fn number(&mut self, number: f64) {
        let precision = self.settings.precision;
        match (as_integer(number), self.settings.encodes_invalid) {
            (Some(integer), _) if integer.unsigned_abs() < 10_u64.pow(precision.into()) => {
                self.write(itoa::Buffer::new().format(integer));
            }
            (_, InvalidNumbers::Refuse) if !number.is_finite() => {
                self.reject(Value::Number(number), "must not be NaN or Inf");
            }
            (_, InvalidNumbers::Null) if !number.is_finite() => self.write("null"),
            _ => write_number(number, precision, &mut self.bridge.buffer),
        }
    }

    fn string(&mut self, mut rest: &[u8]) {
        let is_special = |byte: &u8| matches!(byte, ..b' ' | b'"' | b'\\' | b'/' | 0x7f);
        let text = &mut self.bridge.buffer;
        text.push(b'"');
        while let Some(at) = rest.iter().position(is_special) {
            text.extend_from_slice(&rest[..at]);
            match ESCAPED.iter().position(|&byte| byte == rest[at]) {
                Some(index) => text.extend([b'\\', ESCAPE_LETTERS[index]]),
                None => write!(text, "\\u{:04x}", rest[at]).expect("a vector accepts all bytes"),
            }
            rest = &rest[at + 1..];
        }
        text.extend_from_slice(rest);
        text.push(b'"');
    }

    fn array(&mut self, table: Table<'_>, length: c_int, depth: usize) {
        for position in 1..=length {
            self.write(if position == 1 { "[" } else { "," });
            table.with_item(position, |item| self.value(item, depth));
        }
        self.write("]");
    }

    fn object(&mut self, table: Table<'_>, depth: usize) {
        self.write("{");
        table.for_each(|key, value| {
            self.key(key);
            self.value(value, depth);
            self.write(",");
        });
        self.bridge.buffer.pop_if(|last| *last == b',');
        self.write("}");
    }

    fn key(&mut self, key: Value<'_>) {
        match key {
            Value::String(text) => self.string(text),
            Value::Number(number) => {
                self.write("\"");
                self.number(number);
                self.write("\"");
            }
            _ => self.reject(key, "table key must be a number or string"),
        }
        self.write(":");
    }

    /// Returns the highest key if `table` is encoded as an array, and otherwise 0.
    fn array_length(&self, table: Table<'_>) -> c_int {
        let mut length = 0;
        let mut count = 0;
        let other_key = table.find_map(|key, _| {
            let Some(position) = key.as_position() else {
                return Some(());
            };
            length = length.max(position);
            count += 1;
            None
        });

        let Settings {
            sparse_ratio,
            sparse_safe,
            converts_sparse,
            ..
        } = self.settings;
        let is_sparse = sparse_ratio > 0 && length > sparse_safe.max(sparse_ratio * count);
        match c_int::try_from(length) {
            _ if other_key.is_some() => 0,
            Ok(length) if !is_sparse => length,
            _ if converts_sparse => 0,
            _ => self.reject(Value::Table(table), "excessively sparse array"),
        }
    }

    #[inline]
    fn write(&mut self, text: &str) {
        self.bridge.buffer.extend_from_slice(text.as_bytes());
    }

    fn reject(&self, value: Value<'_>, reason: &str) -> ! {
        let name = value.type_name();
        self.stack
            .fail(format_args!("Cannot serialise {name}: {reason}"))
    }
}

/// `cjson.decode`.
fn decode(stack: Stack<'_>, bridge: &mut Bridge<'_, '_>) -> c_int {
    let text = stack.string(1);
    let mut decoder = Decoder {
        stack,
        settings: Settings::new(stack.get(2)),
        unescaped: &mut bridge.buffer,
        length: text.len(),
        rest: text,
    };

    decoder.value(0);
    if !decoder.rest.trim_ascii_start().is_empty() {
        decoder.expected("the end");
    }
    1
}

/// Pushes each value as it reads it, so Lua's limit on memory covers the result.
struct Decoder<'a> {
    stack: Stack<'a>,
    settings: Settings,
    /// The beginning of the current string, if it has escape sequences.
    unescaped: &'a mut Vec<u8>,
    /// Length of the whole text, for the position in an error.
    length: usize,
    rest: &'a [u8],
}

impl Decoder<'_> {
    fn value(&mut self, depth: usize) {
        if self.accept(b'"') {
            self.string();
        } else if self.accept(b'[') {
            self.table(b']', depth + 1);
        } else if self.accept(b'{') {
            self.table(b'}', depth + 1);
        } else {
            self.literal();
        }
    }

    fn literal(&mut self) {
        let belongs =
            |byte: &&u8| byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'-' | b'.');
        let length = self.rest.iter().take_while(belongs).count();
        match &self.rest[..length] {
            b"null" => self.stack.push_null(),
            b"true" => self.stack.push_boolean(true),
            b"false" => self.stack.push_boolean(false),
            digits => match self.number(digits) {
                Some(number) => self.stack.push_number(number),
                None => self.expected("a value"),
            },
        }
        self.rest = &self.rest[length..];
    }

    fn number(&self, text: &[u8]) -> Option<f64> {
        let text = str::from_utf8(text).ok()?;
        match text.strip_prefix('-').unwrap_or(text).as_bytes() {
            [b'.', ..] => None,
            [b'1'..=b'9', ..] | [b'0'] | [b'0', b'.' | b'e' | b'E', ..] => text.parse().ok(),
            _ if !self.settings.decodes_invalid => None,
            [b'0', b'x' | b'X', ..] => {
                self.stack.push_string(text.as_bytes());
                self.stack.pop_number()
            }
            _ => text.parse().ok(),
        }
    }

    /// Reads the rest of an array or an object, up to the bracket `end`.
    fn table(&mut self, end: u8, depth: usize) {
        let stack = self.stack;
        if depth > self.settings.decode_depth {
            stack.fail(format_args!("Found too many nested data structures"));
        }

        stack.push_entries(|count| {
            if self.accept(end) {
                return false;
            }
            if count > 0 {
                self.expect(b',');
            }

            if end == b']' {
                stack.push_number((count + 1).into());
            } else {
                self.expect(b'"');
                self.string();
                self.expect(b':');
            }
            self.value(depth);
            true
        });
    }

    /// Reads the rest of a string, after its first quotation mark.
    fn string(&mut self) {
        self.unescaped.clear();
        while let Some(at) = memchr::memchr2(b'"', b'\\', self.rest) {
            let plain = &self.rest[..at];
            let is_end = self.rest[at] == b'"';
            self.rest = &self.rest[at + 1..];

            // A string without escapes needs no intermediate copy.
            if is_end && self.unescaped.is_empty() {
                return self.stack.push_string(plain);
            }
            self.unescaped.extend_from_slice(plain);
            if is_end {
                return self.stack.push_string(self.unescaped);
            }

            let escaped = self.escape().unwrap_or_else(|| self.expected("an escape"));
            self.unescaped
                .extend(escaped.encode_utf8(&mut [0; 4]).bytes());
        }
        self.expected("the end of the string")
    }

    /// Reads the rest of an escape sequence, after its backslash.
    fn escape(&mut self) -> Option<char> {
        let letter = *self.rest.split_off_first()?;
        if letter != b'u' {
            return Some(ESCAPED[memchr::memchr(letter, ESCAPE_LETTERS)?].into());
        }

        // A unit that is not a character must be the first half of a surrogate pair.
        let first = self.code_unit()?;
        char::from_u32(first.into()).or_else(|| {
            self.rest = self.rest.strip_prefix(b"\\u")?;
            char::decode_utf16([first, self.code_unit()?]).next()?.ok()
        })
    }

    /// Reads a unit of UTF-16 as four hexadecimal digits.
    fn code_unit(&mut self) -> Option<u16> {
        self.rest
            .split_off(..4)?
            .iter()
            .try_fold(0, |unit, &digit| {
                Some(unit << 4 | char::from(digit).to_digit(16)? as u16)
            })
    }

    /// Skips blanks. Then reads `byte` and returns true, if it comes next.
    fn accept(&mut self, byte: u8) -> bool {
        self.rest = self.rest.trim_ascii_start();
        self.rest.first() == Some(&byte) && self.rest.split_off_first().is_some()
    }

    fn expect(&mut self, byte: u8) {
        if !self.accept(byte) {
            self.expected(format_args!("'{}'", char::from(byte)));
        }
    }

    fn expected(&self, token: impl Display + Copy) -> ! {
        let at = self.length - self.rest.len() + 1;
        self.stack.fail(format_args!(
            "invalid JSON: expected {token} at character {at}"
        ))
    }
}
