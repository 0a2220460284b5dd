//! Converts the result of a script to a reply, by the rules of Redis.

use std::ffi::c_int;

use bytes::Bytes;
use mlua::Result;
use resp::{Protocol, Reply};

use super::limits::{Guard, ITEM_BYTES, Limit, MAX_DEPTH};
use super::stack::{SLOTS_PER_LEVEL, Table, Value};

/// Maximum length of a status or an error message from a script. The rest is cut off.
const MAX_LINE_BYTES: usize = 4096;
/// Number of free stack slots with which [`to_reply`] cannot cause a Lua error, which would skip
/// the destructors of its replies.
pub(super) const STACK_SLOTS: c_int = (MAX_DEPTH as c_int + 2) * SLOTS_PER_LEVEL;
/// A table with one of these keys stands for a special reply. The first match counts.
const TAGS: [&[u8]; 7] = [
    b"err",
    b"ok",
    b"double",
    b"big_number",
    b"verbatim_string",
    b"map",
    b"set",
];

/// Converts the result of a script with `protocol` to its reply. Calls no metamethods.
pub(super) fn to_reply(value: Value<'_>, protocol: Protocol, guard: &Guard) -> Result<Reply> {
    let mut builder = ReplyBuilder {
        guard,
        protocol,
        bytes: 0,
    };
    builder.value(value, 0)
}

/// Converts `text` to a status or an error message.
pub(super) fn truncated_text(text: &[u8]) -> String {
    String::from_utf8_lossy(&text[..text.len().min(MAX_LINE_BYTES)]).into_owned()
}

/// Counts the size of a reply. A small table can give a large reply if it contains the same string
/// or table many times.
struct ReplyBuilder<'a> {
    guard: &'a Guard,
    protocol: Protocol,
    bytes: usize,
}

impl ReplyBuilder<'_> {
    fn value(&mut self, value: Value<'_>, depth: usize) -> Result<Reply> {
        let reply = match value {
            Value::Boolean(is_true) if self.protocol == Protocol::Resp3 => Reply::Boolean(is_true),
            Value::Boolean(true) => Reply::Integer(1),
            // Redis also drops the fraction.
            Value::Number(number) => Reply::Integer(number as i64),
            Value::String(text) => Reply::Bulk(Bytes::copy_from_slice(text)),
            Value::Table(_) if depth == MAX_DEPTH => return Err(self.guard.stop(Limit::Depth)),
            Value::Table(table) => self.table(table, depth + 1)?,
            _ => Reply::Null,
        };

        self.bytes += match &reply {
            Reply::Bulk(text) | Reply::BigNumber(text) | Reply::Verbatim { text, .. } => {
                ITEM_BYTES + text.len()
            }
            Reply::Simple(text) | Reply::Error(text) => ITEM_BYTES + text.len(),
            _ => ITEM_BYTES,
        };
        if self.bytes > self.guard.max_bytes() {
            Err(self.guard.stop(Limit::Reply))
        } else {
            Ok(reply)
        }
    }

    fn table(&mut self, table: Table<'_>, depth: usize) -> Result<Reply> {
        self.guard.check()?;

        // A lookup would create its key as a Lua string, which can fail. So search the keys.
        let mut has_tag = [false; TAGS.len()];
        table.for_each(|key, _| {
            if let Value::String(key) = key
                && let Some(index) = TAGS.iter().position(|&tag| tag == key)
            {
                has_tag[index] = true;
            }
        });
        for (tag, has_tag) in TAGS.into_iter().zip(has_tag) {
            if has_tag
                && let Some(reply) = field(table, tag, |value| self.tagged(tag, value, depth))
            {
                return reply;
            }
        }

        // An array ends at its first nil.
        let items = (1..).map_while(|position| {
            table.with_item(position, |item| match item {
                Value::Nil => None,
                item => Some(self.value(item, depth)),
            })
        });
        items.collect::<Result<_>>().map(Reply::Array)
    }

    /// Returns the special reply for one of [`TAGS`]; `None` if its `value` has a wrong type.
    fn tagged(&mut self, tag: &[u8], value: Value<'_>, depth: usize) -> Option<Result<Reply>> {
        Some(match (tag, value) {
            (b"err", Value::String(text)) => Ok(Reply::error(truncated_text(text))),
            (b"ok", Value::String(text)) => Ok(Reply::Simple(truncated_text(text).into())),
            (b"double", Value::Number(number)) => Ok(Reply::Double(number)),
            (b"big_number", digits) => Ok(Reply::big_number(copy_string(digits)?)),
            (b"verbatim_string", Value::Table(verbatim)) => {
                let name = field(verbatim, b"format", copy_string)?;
                let text = field(verbatim, b"string", copy_string)?;
                let format = [0, 1, 2].map(|at| name.get(at).copied().unwrap_or(b' '));
                Ok(Reply::Verbatim { format, text })
            }
            (b"map", Value::Table(map)) => collect(map, |key, value| {
                Ok((self.value(key, depth)?, self.value(value, depth)?))
            })
            .map(Reply::Map),
            (b"set", Value::Table(set)) => {
                collect(set, |key, _| self.value(key, depth)).map(Reply::Set)
            }
            _ => return None,
        })
    }
}

/// Passes the value of the key `name` to `read`, if there is one.
fn field<T>(
    table: Table<'_>,
    name: &[u8],
    mut read: impl FnMut(Value<'_>) -> Option<T>,
) -> Option<T> {
    table.find_map(|key, value| match key {
        Value::String(key) if key == name => read(value),
        _ => None,
    })
}

/// Converts each entry of `table`, up to the first error.
fn collect<T>(
    table: Table<'_>,
    mut convert: impl FnMut(Value<'_>, Value<'_>) -> Result<T>,
) -> Result<Vec<T>> {
    let mut items = Vec::new();
    let error = table.find_map(|key, value| convert(key, value).map(|item| items.push(item)).err());
    error.map_or(Ok(items), Err)
}

fn copy_string(value: Value<'_>) -> Option<Bytes> {
    match value {
        Value::String(text) => Some(Bytes::copy_from_slice(text)),
        _ => None,
    }
}
