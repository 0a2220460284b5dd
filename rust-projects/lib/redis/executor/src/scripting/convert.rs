//! Converts the result of a script to a reply, by the rules of Redis.

use bytes::Bytes;
use mlua::{Result, Table, Value};
use resp::{Protocol, Reply};

use super::limits::{Guard, ITEM_BYTES, Limit, MAX_DEPTH};

/// Maximum length of a status or an error message from a script. The rest is cut off.
const MAX_LINE_BYTES: usize = 4096;

/// Converts the result of a script with `protocol` to its reply. Calls no metamethods.
pub(super) fn to_reply(value: Value, protocol: Protocol, guard: &Guard) -> Result<Reply> {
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
    fn value(&mut self, value: Value, depth: usize) -> Result<Reply> {
        let reply = match value {
            Value::Boolean(is_true) if self.protocol == Protocol::Resp3 => Reply::Boolean(is_true),
            Value::Boolean(true) => Reply::Integer(1),
            Value::Integer(number) => Reply::Integer(number),
            // Redis also drops the fraction.
            Value::Number(number) => Reply::Integer(number as i64),
            Value::String(text) => Reply::Bulk(Bytes::copy_from_slice(&text.as_bytes())),
            Value::Table(_) if depth == MAX_DEPTH => return Err(self.guard.stop(Limit::Depth)),
            Value::Table(table) => self.table(&table, depth + 1)?,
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

    fn table(&mut self, table: &Table, depth: usize) -> Result<Reply> {
        // A table with one of these keys stands for a special reply. The first match counts.
        if let Value::String(text) = table.raw_get("err")? {
            return Ok(Reply::error(truncated_text(&text.as_bytes())));
        }
        if let Value::String(text) = table.raw_get("ok")? {
            return Ok(Reply::Simple(truncated_text(&text.as_bytes()).into()));
        }

        // The simple types of RESP3.
        if let Ok(number) = table.raw_get("double") {
            return Ok(Reply::Double(number));
        }
        if let Value::String(digits) = table.raw_get("big_number")? {
            return Ok(Reply::big_number(Bytes::copy_from_slice(
                &digits.as_bytes(),
            )));
        }
        if let Value::Table(verbatim) = table.raw_get("verbatim_string")?
            && let Value::String(name) = verbatim.raw_get("format")?
            && let Value::String(text) = verbatim.raw_get("string")?
        {
            let format = [0, 1, 2].map(|at| name.as_bytes().get(at).copied().unwrap_or(b' '));
            let text = Bytes::copy_from_slice(&text.as_bytes());
            return Ok(Reply::Verbatim { format, text });
        }

        // The collections. An array needs no special key.
        if let Value::Table(map) = table.raw_get("map")? {
            let pairs = map.pairs().map(|pair| {
                let (key, value) = pair?;
                Ok((self.value(key, depth)?, self.value(value, depth)?))
            });
            return pairs.collect::<Result<_>>().map(Reply::Map);
        }
        if let Value::Table(set) = table.raw_get("set")? {
            let keys = set.pairs::<_, Value>().map(|pair| {
                let (key, _) = pair?;
                self.value(key, depth)
            });
            return keys.collect::<Result<_>>().map(Reply::Set);
        }
        let items = table.sequence_values().map(|item| self.value(item?, depth));
        items.collect::<Result<_>>().map(Reply::Array)
    }
}
