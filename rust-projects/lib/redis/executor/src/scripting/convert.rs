//! Converts between replies and Lua values, by the rules of Redis.

use bytes::Bytes;
use mlua::{IntoLua, Lua, Result, Table, Value};
use resp::{Protocol, Reply};

use super::limits::{Guard, ITEM_BYTES, Limit, MAX_DEPTH};

/// Maximum length of a status or an error message from a script. The rest is cut off.
const MAX_LINE_BYTES: usize = 4096;

/// Converts the reply to a command to the value that a script with `protocol` gets.
pub(super) fn to_lua(lua: &Lua, reply: Reply, protocol: Protocol) -> Result<Value> {
    match protocol {
        Protocol::Resp2 => from_resp2(lua, reply),
        Protocol::Resp3 => from_resp3(lua, reply),
    }
}

fn from_resp2(lua: &Lua, reply: Reply) -> Result<Value> {
    match reply {
        Reply::Simple(text) => tagged(lua, "ok", &*text),
        Reply::Error(text) => tagged(lua, "err", &*text),
        Reply::Integer(number) => Ok(Value::Number(number as f64)),
        Reply::Boolean(is_true) => Ok(Value::Integer(is_true.into())),
        Reply::Double(number) => lua
            .create_string(resp::format_double(number))
            .map(Value::String),
        Reply::Bulk(text) | Reply::BigNumber(text) | Reply::Verbatim { text, .. } => {
            lua.create_string(text).map(Value::String)
        }
        Reply::Null | Reply::NullArray => Ok(Value::Boolean(false)),
        Reply::Array(items) | Reply::Set(items) | Reply::Push(items) | Reply::Several(items) => {
            list(lua, items)
        }
        Reply::Map(pairs) | Reply::Pairs(pairs) => {
            list(lua, pairs.into_iter().flat_map(<[_; 2]>::from))
        }
        Reply::NestedMap(pairs) => list(lua, pairs.into_iter().map(pair_as_array)),
    }
}

fn from_resp3(lua: &Lua, reply: Reply) -> Result<Value> {
    match reply {
        Reply::Simple(_) | Reply::Error(_) | Reply::Integer(_) | Reply::Bulk(_) => {
            from_resp2(lua, reply)
        }
        Reply::Null | Reply::NullArray => Ok(Value::Nil),
        Reply::Boolean(is_true) => Ok(Value::Boolean(is_true)),
        Reply::Double(number) => tagged(lua, "double", number),
        Reply::BigNumber(digits) => tagged(lua, "big_number", lua.create_string(digits)?),
        Reply::Verbatim { format, text } => {
            let fields = [
                ("format", lua.create_string(format)?),
                ("string", lua.create_string(text)?),
            ];
            tagged(lua, "verbatim_string", lua.create_table_from(fields)?)
        }
        Reply::Array(items) | Reply::Push(items) | Reply::Several(items) => {
            let items = items.into_iter().map(Resp3);
            lua.create_sequence_from(items).map(Value::Table)
        }
        Reply::Pairs(pairs) => {
            let items = pairs.into_iter().map(pair_as_array).map(Resp3);
            lua.create_sequence_from(items).map(Value::Table)
        }
        Reply::Set(members) => {
            let pairs = members.into_iter().map(|member| (Resp3(member), true));
            tagged(lua, "set", lua.create_table_from(pairs)?)
        }
        Reply::Map(pairs) | Reply::NestedMap(pairs) => {
            let pairs = pairs
                .into_iter()
                .map(|(key, value)| (Resp3(key), Resp3(value)));
            tagged(lua, "map", lua.create_table_from(pairs)?)
        }
    }
}

/// Returns a table whose only key names the type of `value`.
fn tagged(lua: &Lua, tag: &str, value: impl IntoLua) -> Result<Value> {
    lua.create_table_from([(tag, value)]).map(Value::Table)
}

fn pair_as_array((key, value): (Reply, Reply)) -> Reply {
    Reply::Array(vec![key, value])
}

/// Converts `items` to a Lua table, by the rules for RESP2.
pub(super) fn list(lua: &Lua, items: impl IntoIterator<Item = Reply>) -> Result<Value> {
    let items = items.into_iter().map(Resp2);
    lua.create_sequence_from(items).map(Value::Table)
}

/// An item of a table, which is converted only when Lua stores it.
struct Resp2(Reply);

impl IntoLua for Resp2 {
    fn into_lua(self, lua: &Lua) -> Result<Value> {
        from_resp2(lua, self.0)
    }
}

/// The same as [`Resp2`], for a script that uses RESP3.
struct Resp3(Reply);

impl IntoLua for Resp3 {
    fn into_lua(self, lua: &Lua) -> Result<Value> {
        from_resp3(lua, self.0)
    }
}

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
