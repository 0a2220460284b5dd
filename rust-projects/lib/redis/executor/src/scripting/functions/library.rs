//! Reads the first line of a library, and runs its code to find its functions.

use std::collections::BTreeMap;

use bytes::Bytes;
use mlua::{Lua, LuaString, MultiValue, Table, Value};

use super::bytecode::Prototype;
use super::catalog::StoredFunction;
use super::counters;
use crate::scripting::convert::truncated_text;
use crate::scripting::limits::ITEM_BYTES;
use crate::scripting::sandbox::{Sandbox, error_reply};
use crate::scripting::script::{Flags, Script};
use crate::scripting::{Result, refuse};

/// Maximum size of the names and descriptions that one command registers. They are kept outside of
/// Lua's memory.
pub(super) const MAX_REGISTERED_BYTES: usize = 4 << 20;
/// Maximum length of the name of a library or a function, which is a part of an engine key.
const MAX_NAME_BYTES: usize = 1024;
const INVALID_NAME: &str = "ERR Library and function names can only contain letters, numbers, or underscores(_) and must be 1 to 1024 characters long";

/// A library whose code has run without an error.
pub(super) struct Library {
    pub(super) name: String,
    /// The whole text, with its first line.
    pub(super) code: Bytes,
    /// At least one function, ordered by the names in lower case.
    pub(super) functions: Vec<StoredFunction>,
}

impl Library {
    /// Compiles and runs `code`. Subtracts the size of the functions' records from `free_bytes`.
    pub(super) fn load(code: Bytes, sandbox: &Sandbox, free_bytes: &mut usize) -> Result<Self> {
        let (name, script) = parse(code.clone())?;

        let compiled = sandbox.compile(&script)?;
        if let Some((variable, line)) = counters::find(&Prototype::parse(&compiled.dump(false))) {
            let variable = truncated_text(variable.as_bytes());
            return refuse(format!(
                "ERR line {line} counts in the library variable '{variable}', but each call starts with its initial value: keep the count in a key, or reset the variable at the start of the function"
            ));
        }

        let mut functions = BTreeMap::new();
        sandbox.register_functions(compiled, |lua, args| {
            let registration = Registration::parse(lua, args)?;
            let function = registration.finish(&name, &script, functions.len())?;

            let description_bytes = function.description.as_ref().map_or(0, Bytes::len);
            let bytes = ITEM_BYTES + name.len() + function.name.len() + description_bytes;
            *free_bytes = free_bytes.checked_sub(bytes).ok_or_else(|| {
                error_reply(format!(
                    "ERR the names and descriptions take more than {MAX_REGISTERED_BYTES} bytes"
                ))
            })?;

            match functions.insert(function.name.to_ascii_lowercase(), function) {
                None => Ok(()),
                Some(_) => fail("Function already exists in the library"),
            }
        })?;

        if functions.is_empty() {
            return refuse("ERR No functions registered");
        }
        let functions = functions.into_values().collect();
        Ok(Self {
            name,
            code,
            functions,
        })
    }
}

/// Returns the name and the script of a library, which begins with a line like `#!lua name=shop`.
pub(super) fn parse(code: Bytes) -> Result<(String, Script)> {
    if !code.starts_with(b"#!") {
        return refuse("ERR Missing library metadata");
    }
    let Some(end) = memchr::memchr(b'\n', &code) else {
        return refuse("ERR Invalid library metadata");
    };

    let first_line = truncated_text(&code[2..end]);
    let engine = first_line
        .split(char::is_whitespace)
        .next()
        .unwrap_or_default();
    let mut name = None;
    for word in first_line[engine.len()..].split_whitespace() {
        match word.split_once('=') {
            Some((key, value)) if key.eq_ignore_ascii_case("name") => {
                if name.replace(value.trim_matches(['"', '\''])).is_some() {
                    return refuse(
                        "ERR Invalid metadata value, name argument was given multiple times",
                    );
                }
            }
            _ => return refuse(format!("ERR Invalid metadata value given: {word}")),
        }
    }

    match name {
        None => refuse("ERR Library name was not given"),
        Some(name) if !is_valid_name(name.as_bytes()) => refuse(INVALID_NAME),
        Some(_) if !engine.eq_ignore_ascii_case(super::ENGINE) => {
            refuse(format!("ERR Engine '{engine}' not found"))
        }
        Some(name) => Ok((name.to_owned(), Script::library(code, end))),
    }
}

pub(super) fn is_valid_name(name: &[u8]) -> bool {
    let is_allowed = |byte: &u8| byte.is_ascii_alphanumeric() || *byte == b'_';
    (1..=MAX_NAME_BYTES).contains(&name.len()) && name.iter().all(is_allowed)
}

/// The arguments of one call of `redis.register_function`.
#[derive(Default)]
struct Registration {
    name: Option<LuaString>,
    has_callback: bool,
    description: Option<LuaString>,
    flags: Flags,
}

impl Registration {
    /// Parses a name and a callback, or one table with named arguments.
    fn parse(lua: &Lua, args: MultiValue) -> mlua::Result<Self> {
        let mut registration = Self::default();
        match &args.into_vec()[..] {
            [name, callback] => {
                registration.set(lua, b"function_name", name.clone())?;
                registration.set(lua, b"callback", callback.clone())?;
            }
            [Value::Table(named)] => named.for_each(|key: Value, value| match key {
                Value::String(key) => registration.set(lua, &key.as_bytes(), value),
                _ => fail("unknown argument given to redis.register_function"),
            })?,
            _ => return fail("redis.register_function takes a name and a function, or one table"),
        }
        Ok(registration)
    }

    fn set(&mut self, lua: &Lua, key: &[u8], value: Value) -> mlua::Result<()> {
        let text = |value| match lua.coerce_string(value)? {
            None => fail(&format!(
                "{} argument given to redis.register_function must be a string",
                truncated_text(key)
            )),
            text => Ok(text),
        };

        match (&truncated_text(key).to_ascii_lowercase()[..], value) {
            ("function_name", value) => self.name = text(value)?,
            ("description", value) => self.description = text(value)?,
            ("callback", Value::Function(_)) => self.has_callback = true,
            ("callback", _) => {
                return fail(
                    "callback argument given to redis.register_function must be a function",
                );
            }
            ("flags", Value::Table(names)) => self.flags = parse_flags(&names)?,
            ("flags", _) => {
                return fail("flags argument to redis.register_function must be a table");
            }
            _ => return fail("unknown argument given to redis.register_function"),
        }
        Ok(())
    }

    /// Returns the record of the function, which is the one at `position` in `library`.
    fn finish(
        self,
        library: &str,
        script: &Script,
        position: usize,
    ) -> mlua::Result<StoredFunction> {
        let Some(name) = self.name else {
            return fail("redis.register_function must get a function name argument");
        };
        if !self.has_callback {
            return fail("redis.register_function must get a callback argument");
        }
        if !is_valid_name(&name.as_bytes()) {
            return Err(error_reply(INVALID_NAME));
        }

        let copy = |text: LuaString| Bytes::copy_from_slice(&text.as_bytes());
        Ok(StoredFunction {
            name: name.to_string_lossy(),
            description: self.description.map(copy),
            flags: self.flags,
            library: library.to_owned(),
            library_sha: script.sha.clone(),
            position: position as u32,
        })
    }
}

fn parse_flags(names: &Table) -> mlua::Result<Flags> {
    let mut flags = Flags::default();
    for name in names.sequence_values::<Value>() {
        let name = name?
            .as_string()
            .map(|name| truncated_text(&name.as_bytes()));
        match name.and_then(|name| flags.with(&name.to_ascii_lowercase())) {
            Some(more) => flags = more,
            None => return fail("unknown flag given"),
        }
    }
    Ok(flags)
}

fn fail<T>(message: &str) -> mlua::Result<T> {
    Err(error_reply(format!("ERR {message}")))
}
