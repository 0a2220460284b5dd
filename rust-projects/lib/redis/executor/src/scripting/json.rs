//! The library `cjson`. Lua strings are bytes, so unlike `serde_json` it does not require UTF-8.

use std::io::Write;

use mlua::{Error, FromLua, Function, Lua, LuaString, Result, Table, Value};

use super::limits::Guard;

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
pub(super) struct Settings {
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

impl FromLua for Settings {
    /// Reads the table of settings. Nil stands for the defaults.
    fn from_lua(value: Value, _: &Lua) -> Result<Self> {
        let Value::Table(table) = value else {
            return Ok(Self {
                converts_sparse: false,
                sparse_ratio: 2,
                sparse_safe: 10,
                precision: LUA_PRECISION,
                encode_depth: MAX_DEPTH,
                decode_depth: MAX_DEPTH,
                encodes_invalid: InvalidNumbers::Refuse,
                decodes_invalid: true,
            });
        };

        Ok(Self {
            converts_sparse: table.get("converts_sparse")?,
            sparse_ratio: table.get("sparse_ratio")?,
            sparse_safe: table.get("sparse_safe")?,
            precision: table.get("precision")?,
            encode_depth: MAX_DEPTH.min(table.get("encode_depth")?),
            decode_depth: MAX_DEPTH.min(table.get("decode_depth")?),
            encodes_invalid: match table.get("encodes_invalid")? {
                Value::Boolean(false) => InvalidNumbers::Refuse,
                Value::Boolean(true) => InvalidNumbers::Print,
                _ => InvalidNumbers::Null,
            },
            decodes_invalid: table.get("decodes_invalid")?,
        })
    }
}

/// `cjson.encode`. Calls no metamethods.
pub(super) fn encode(
    lua: &Lua,
    (value, settings): (Value, Settings),
    guard: &Guard,
) -> Result<LuaString> {
    let mut encoder = Encoder {
        lua,
        guard,
        settings,
        text: Vec::with_capacity(256),
    };
    encoder.value(value, 0)?;
    lua.create_string(encoder.text)
}

struct Encoder<'a> {
    lua: &'a Lua,
    guard: &'a Guard,
    settings: Settings,
    text: Vec<u8>,
}

impl Encoder<'_> {
    fn value(&mut self, value: Value, depth: usize) -> Result<()> {
        self.guard.check_output(&self.text)?;
        match value {
            Value::Table(_) if depth == self.settings.encode_depth => {
                Err(Error::runtime("Cannot serialise, excessive nesting"))
            }
            Value::Table(table) => match array_length(&table, &self.settings)? {
                // An empty table also becomes an object.
                0 => self.object(&table, depth + 1),
                length => self.array(&table, length, depth + 1),
            },
            other => self.scalar(other),
        }
    }

    fn scalar(&mut self, value: Value) -> Result<()> {
        match value {
            Value::Nil | Value::LightUserData(_) => self.text.extend(b"null"),
            Value::Boolean(is_true) => write!(self.text, "{is_true}")?,
            Value::String(text) => self.string(&text.as_bytes())?,
            Value::Integer(number)
                if number.unsigned_abs() < 10_u64.pow(self.settings.precision.into()) =>
            {
                write!(self.text, "{number}")?;
            }
            Value::Number(number) if !number.is_finite() => match self.settings.encodes_invalid {
                InvalidNumbers::Refuse => {
                    return Err(unserialisable(&value, "must not be NaN or Inf"));
                }
                InvalidNumbers::Print => self.number(value)?,
                InvalidNumbers::Null => self.text.extend(b"null"),
            },
            Value::Integer(_) | Value::Number(_) => self.number(value)?,
            other => return Err(unserialisable(&other, "type not supported")),
        }
        Ok(())
    }

    fn number(&mut self, number: Value) -> Result<()> {
        let digits = match self.settings.precision {
            LUA_PRECISION => LuaString::from_lua(number, self.lua)?,
            precision => {
                let strings: Table = self.lua.globals().raw_get("string")?;
                let format: Function = strings.raw_get("format")?;
                format.call((format!("%.{precision}g"), number))?
            }
        };
        self.text.extend_from_slice(&digits.as_bytes());
        Ok(())
    }

    fn string(&mut self, mut rest: &[u8]) -> Result<()> {
        let is_special = |byte: &u8| matches!(byte, ..b' ' | b'"' | b'\\' | b'/' | 0x7f);
        self.text.push(b'"');
        while let Some(at) = rest.iter().position(is_special) {
            self.text.extend_from_slice(&rest[..at]);
            match ESCAPED.iter().position(|&byte| byte == rest[at]) {
                Some(index) => self.text.extend([b'\\', ESCAPE_LETTERS[index]]),
                None => write!(self.text, "\\u{:04x}", rest[at])?,
            }
            rest = &rest[at + 1..];
        }
        self.text.extend_from_slice(rest);
        self.text.push(b'"');
        Ok(())
    }

    fn array(&mut self, table: &Table, length: i64, depth: usize) -> Result<()> {
        for index in 1..=length {
            self.text.push(if index == 1 { b'[' } else { b',' });
            self.value(table.raw_get(index)?, depth)?;
        }
        self.text.push(b']');
        Ok(())
    }

    fn object(&mut self, table: &Table, depth: usize) -> Result<()> {
        self.text.push(b'{');
        table.for_each(|key, value| {
            self.key(key)?;
            self.value(value, depth)?;
            self.text.push(b',');
            Ok(())
        })?;
        self.text.pop_if(|last| *last == b',');
        self.text.push(b'}');
        Ok(())
    }

    fn key(&mut self, key: Value) -> Result<()> {
        let quote: &[u8] = match key {
            Value::String(_) => b"",
            Value::Integer(_) | Value::Number(_) => b"\"",
            _ => return Err(unserialisable(&key, "table key must be a number or string")),
        };

        self.text.extend(quote);
        self.scalar(key)?;
        self.text.extend(quote);
        self.text.push(b':');
        Ok(())
    }
}

fn unserialisable(value: &Value, reason: &str) -> Error {
    Error::runtime(format!("Cannot serialise {}: {reason}", value.type_name()))
}

/// Returns the highest key if `table` is encoded as an array, and otherwise 0.
fn array_length(table: &Table, settings: &Settings) -> Result<i64> {
    let mut length = 0;
    let mut count = 0;
    // Only the keys matter, and every Lua value converts to a `bool`.
    for pair in table.pairs::<Value, bool>() {
        let (Value::Integer(index @ 1..), _) = pair? else {
            return Ok(0);
        };
        length = length.max(index);
        count += 1;
    }

    let is_sparse = settings.sparse_ratio > 0
        && length > settings.sparse_safe.max(settings.sparse_ratio * count);
    match (is_sparse, settings.converts_sparse) {
        (false, _) => Ok(length),
        (true, true) => Ok(0),
        (true, false) => Err(Error::runtime(
            "Cannot serialise table: excessively sparse array",
        )),
    }
}

/// `cjson.decode`. It creates the Lua values directly, so Lua's limit on memory covers them.
pub(super) fn decode(lua: &Lua, (text, settings): (LuaString, Settings)) -> Result<Value> {
    let text = text.as_bytes();
    let mut decoder = Decoder {
        lua,
        settings,
        length: text.len(),
        rest: &text,
    };

    let value = decoder.value(0)?;
    match decoder.rest.trim_ascii_start() {
        [] => Ok(value),
        _ => Err(decoder.expected("the end")),
    }
}

struct Decoder<'a> {
    lua: &'a Lua,
    settings: Settings,
    /// Length of the whole text, for the position in an error.
    length: usize,
    rest: &'a [u8],
}

impl Decoder<'_> {
    fn value(&mut self, depth: usize) -> Result<Value> {
        if self.accept(b'"') {
            self.string().map(Value::String)
        } else if self.accept(b'[') {
            self.table(b']', depth + 1).map(Value::Table)
        } else if self.accept(b'{') {
            self.table(b'}', depth + 1).map(Value::Table)
        } else {
            self.literal().ok_or_else(|| self.expected("a value"))
        }
    }

    fn literal(&mut self) -> Option<Value> {
        let belongs = |byte: &&u8| byte.is_ascii_alphanumeric() || b"+-.".contains(byte);
        let length = self.rest.iter().take_while(belongs).count();
        let value = match &self.rest[..length] {
            b"null" => Value::NULL,
            b"true" => Value::Boolean(true),
            b"false" => Value::Boolean(false),
            digits => Value::Number(self.number(digits)?),
        };
        self.rest = &self.rest[length..];
        Some(value)
    }

    fn number(&self, text: &[u8]) -> Option<f64> {
        let text = str::from_utf8(text).ok()?;
        match text.strip_prefix('-').unwrap_or(text).as_bytes() {
            [b'.', ..] => None,
            [b'1'..=b'9', ..] | [b'0'] | [b'0', b'.' | b'e' | b'E', ..] => text.parse().ok(),
            _ if !self.settings.decodes_invalid => None,
            [b'0', b'x' | b'X', ..] => {
                let text = Value::String(self.lua.create_string(text).ok()?);
                self.lua.coerce_number(text).ok()?
            }
            _ => text.parse().ok(),
        }
    }

    /// Reads the rest of an array or an object, up to the bracket `end`.
    fn table(&mut self, end: u8, depth: usize) -> Result<Table> {
        if depth > self.settings.decode_depth {
            return Err(Error::runtime("Found too many nested data structures"));
        }

        let table = self.lua.create_table()?;
        let mut count = 0;
        while !self.accept(end) {
            if count > 0 {
                self.expect(b',')?;
            }
            count += 1;
            if end == b']' {
                table.raw_seti(count, self.value(depth)?)?;
            } else {
                table.raw_set(self.key()?, self.value(depth)?)?;
            }
        }
        Ok(table)
    }

    fn key(&mut self) -> Result<LuaString> {
        self.expect(b'"')?;
        let key = self.string()?;
        self.expect(b':')?;
        Ok(key)
    }

    /// Reads the rest of a string, after its first quotation mark.
    fn string(&mut self) -> Result<LuaString> {
        let mut text = Vec::new();
        while let Some(at) = memchr::memchr2(b'"', b'\\', self.rest) {
            let plain = &self.rest[..at];
            let is_end = self.rest[at] == b'"';
            self.rest = &self.rest[at + 1..];

            // A string without escapes needs no intermediate copy.
            if is_end && text.is_empty() {
                return self.lua.create_string(plain);
            }
            text.extend_from_slice(plain);
            if is_end {
                return self.lua.create_string(text);
            }

            let escaped = self.escape().ok_or_else(|| self.expected("an escape"))?;
            write!(text, "{escaped}")?;
        }
        Err(self.expected("the end of the string"))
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

    fn expect(&mut self, byte: u8) -> Result<()> {
        if self.accept(byte) {
            return Ok(());
        }
        Err(self.expected(&format!("'{}'", char::from(byte))))
    }

    fn expected(&self, token: &str) -> Error {
        let at = self.length - self.rest.len() + 1;
        Error::runtime(format!("invalid JSON: expected {token} at character {at}"))
    }
}
