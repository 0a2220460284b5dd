//! `cjson.decode`. The parser creates the Lua values directly, so Lua's limit on memory covers
//! them.

use std::cell::Cell;
use std::fmt;

use mlua::{Lua, Value};
use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};

use crate::limits::Guard;

pub(crate) fn decode(lua: &Lua, text: &[u8], guard: &Guard) -> mlua::Result<Value> {
    let failure = &Cell::new(None);
    let mut parser = serde_json::Deserializer::from_slice(text);
    let builder = Builder {
        lua,
        guard,
        failure,
    };
    let value = builder.deserialize(&mut parser);
    value
        .and_then(|value| parser.end().map(|()| value))
        .map_err(|error| {
            let invalid = || mlua::Error::runtime(format!("invalid JSON: {error}"));
            failure.take().unwrap_or_else(invalid)
        })
}

#[derive(Clone, Copy)]
struct Builder<'a> {
    lua: &'a Lua,
    guard: &'a Guard,
    /// The Lua error that stopped the parser.
    failure: &'a Cell<Option<mlua::Error>>,
}

impl Builder<'_> {
    /// Ends the parsing if `result` is an error or the script's time is over.
    fn check<T, E: Error>(self, result: mlua::Result<T>) -> Result<T, E> {
        self.guard.check().and(result).map_err(|error| {
            let converted = E::custom(&error);
            self.failure.set(Some(error));
            converted
        })
    }
}

impl<'de> DeserializeSeed<'de> for Builder<'_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<Value, D::Error> {
        parser.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Builder<'_> {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::NULL)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(Value::Boolean(value))
    }

    fn visit_i64<E>(self, value: i64) -> Result<Value, E> {
        Ok(Value::Number(value as f64))
    }

    fn visit_u64<E>(self, value: u64) -> Result<Value, E> {
        Ok(Value::Number(value as f64))
    }

    fn visit_f64<E>(self, value: f64) -> Result<Value, E> {
        Ok(Value::Number(value))
    }

    fn visit_str<E: Error>(self, value: &str) -> Result<Value, E> {
        self.check(self.lua.create_string(value)).map(Value::String)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Value, A::Error> {
        let table = self.check(self.lua.create_table())?;
        while let Some(item) = items.next_element_seed(self)? {
            self.check(table.raw_push(item))?;
        }
        Ok(Value::Table(table))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut pairs: A) -> Result<Value, A::Error> {
        let table = self.check(self.lua.create_table())?;
        while let Some((key, value)) = pairs.next_entry_seed(self, self)? {
            self.check(table.raw_set(key, value))?;
        }
        Ok(Value::Table(table))
    }
}
