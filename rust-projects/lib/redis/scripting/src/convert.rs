//! Converts between replies and Lua values, by the rules of Redis for scripts that use RESP2.

use bytes::Bytes;
use mlua::{IntoLua, Lua, Result, Table, Value};
use resp::Reply;

use crate::limits::{Guard, ITEM_BYTES, Limit, MAX_DEPTH};

/// Maximum length of a status or an error message from a script. The rest is cut off.
const MAX_LINE_BYTES: usize = 4096;

/// Converts the reply to a command to the value that the script gets.
pub(crate) fn to_lua(lua: &Lua, reply: Reply) -> Result<Value> {
    Ok(match reply {
        Reply::Simple(text) => Value::Table(lua.create_table_from([("ok", &*text)])?),
        Reply::Error(text) => Value::Table(lua.create_table_from([("err", &*text)])?),
        Reply::Integer(number) => Value::Number(number as f64),
        Reply::Boolean(is_true) => Value::Integer(is_true.into()),
        Reply::Double(number) => Value::String(lua.create_string(resp::format_double(number))?),
        Reply::Bulk(text) | Reply::BigNumber(text) | Reply::Verbatim { text, .. } => {
            Value::String(lua.create_string(text)?)
        }
        Reply::Null | Reply::NullArray => Value::Boolean(false),
        Reply::Array(items) | Reply::Set(items) | Reply::Push(items) | Reply::Several(items) => {
            list(lua, items)?
        }
        Reply::Map(pairs) | Reply::Pairs(pairs) => {
            list(lua, pairs.into_iter().flat_map(<[_; 2]>::from))?
        }
        Reply::NestedMap(pairs) => {
            let nested = |(key, value)| Reply::Array(vec![key, value]);
            list(lua, pairs.into_iter().map(nested))?
        }
    })
}

/// Converts `items` to a Lua table.
pub(crate) fn list(lua: &Lua, items: impl IntoIterator<Item = Reply>) -> Result<Value> {
    let items = items.into_iter().map(Item);
    lua.create_sequence_from(items).map(Value::Table)
}

/// An item of a list, which is converted only when Lua stores it.
struct Item(Reply);

impl IntoLua for Item {
    fn into_lua(self, lua: &Lua) -> Result<Value> {
        to_lua(lua, self.0)
    }
}

/// Converts the result of a script to its reply. Calls no metamethods.
pub(crate) fn to_reply(value: Value, guard: &Guard) -> Result<Reply> {
    ReplyBuilder { guard, bytes: 0 }.value(value, 0)
}

/// Converts `text` to a status or an error message.
pub(crate) fn line(text: &[u8]) -> String {
    String::from_utf8_lossy(&text[..text.len().min(MAX_LINE_BYTES)]).into_owned()
}

/// Counts the size of a reply. A small table can give a large reply if it contains the same string
/// or table many times.
struct ReplyBuilder<'a> {
    guard: &'a Guard,
    bytes: usize,
}

impl ReplyBuilder<'_> {
    fn value(&mut self, value: Value, depth: usize) -> Result<Reply> {
        let reply = match value {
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
        if let Value::String(text) = table.raw_get("err")? {
            return Ok(Reply::error(line(&text.as_bytes())));
        }
        if let Value::String(text) = table.raw_get("ok")? {
            return Ok(Reply::Simple(line(&text.as_bytes()).into()));
        }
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
        if let Value::Table(map) = table.raw_get("map")? {
            let pairs = map.pairs().map(|pair| {
                let (key, value) = pair?;
                Ok((self.value(key, depth)?, self.value(value, depth)?))
            });
            return pairs.collect::<Result<_>>().map(Reply::Map);
        }
        if let Value::Table(set) = table.raw_get("set")? {
            let keys = set
                .pairs::<_, Value>()
                .map(|pair| self.value(pair?.0, depth));
            return keys.collect::<Result<_>>().map(Reply::Set);
        }
        let items = table.sequence_values().map(|item| self.value(item?, depth));
        items.collect::<Result<_>>().map(Reply::Array)
    }
}
