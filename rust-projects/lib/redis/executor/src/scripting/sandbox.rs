//! A Lua state that compiles and runs scripts.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use commands::ScriptLimits;
use mlua::chunk::ChunkMode;
use mlua::{
    Error, FromLuaMulti, Function, HookTriggers, IntoLuaMulti, Lua, LuaOptions, LuaString,
    MultiValue, StdLib, Table, Value, VmState,
};
use resp::Reply;
use storage::Batch;

use super::calls::Calls;
use super::limits::{Guard, Limit};
use super::script::{Kind, Script};
use super::standard::{self, Random};
use super::{Clock, Failure, Result, bit, bridge, convert, json, msgpack, refuse, structs};

/// Number of Lua instructions between two checks of the time and the server's memory.
const CHECK_INSTRUCTIONS: u32 = 1000;
/// If compiled scripts and garbage use more than this many bytes, the Lua state is not reused for
/// the next script.
const MAX_KEPT_BYTES: usize = 8 << 20;
/// Maximum number of stack frames that are searched to find the script's current line.
const MAX_SEARCHED_CALLS: usize = 16;

/// An error reply, wrapped as a Lua error.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct CommandError(String);

/// Returns a Lua error whose `message` begins with an error code.
pub(super) fn error_reply(message: impl Into<String>) -> Error {
    Error::external(CommandError(message.into()))
}

/// The compiled code that [`Sandbox::run`] calls.
pub(super) enum Entry<'a> {
    Script {
        script: Function,
        sha: &'a str,
    },
    /// The function that `library` registers after `position` others.
    Function {
        library: Function,
        name: &'a str,
        position: u32,
    },
}

/// The results of `run` and `register_functions` in `sandbox.lua`: true, or false, an
/// error and its line.
type LuaCallResult = (bool, Value, Option<usize>);

pub(super) struct Sandbox {
    pub(super) guard: Arc<Guard>,
    /// The function `run` of `sandbox.lua`.
    run: Function,
    /// The function `register_functions` of `sandbox.lua`.
    register_functions: Function,
    /// The compiled scripts and libraries by their hash.
    compiled: Table,
    /// References that keep the names of the code alive. Lua's parser does not protect a name from
    /// the garbage collector (CVE-2025-49844).
    _names: [LuaString; 2],
    lua: Lua,
}

impl Sandbox {
    pub(super) fn new(clock: Clock) -> mlua::Result<Self> {
        let libraries = StdLib::STRING | StdLib::TABLE | StdLib::MATH;
        let lua = Lua::new_with(libraries, LuaOptions::new())?;
        let guard = Arc::new(Guard::new(clock));

        let host = host_functions(&lua, &guard)?;
        // The pattern matcher calls this function: see `lua_changes.h`.
        lua.set_named_registry_value("check_time", host.raw_get::<Function>("check_time")?)?;

        let codec = bridge::library(&lua, json::FUNCTIONS)?;
        let setup = lua.load(include_str!("cjson.lua")).set_name("=cjson");
        let (cjson, reset_cjson): (Table, Function) =
            setup.call((codec, Value::NULL, json::MAX_DEPTH))?;

        for (name, functions) in [
            ("bit", bit::FUNCTIONS),
            ("cmsgpack", msgpack::FUNCTIONS),
            ("standard", standard::FUNCTIONS),
            ("struct", structs::FUNCTIONS),
        ] {
            host.raw_set(name, bridge::library(&lua, functions)?)?;
        }
        let setup = lua.load(include_str!("sandbox.lua")).set_name("=library");
        let (run, register_functions) = setup.call((host, cjson, reset_cjson))?;

        let triggers = HookTriggers::new().every_nth_instruction(CHECK_INSTRUCTIONS);
        let hook_guard = Arc::clone(&guard);
        lua.set_global_hook(triggers, move |lua, _| {
            bridge::reserve_heap(lua.used_memory());
            hook_guard.check().map(|()| VmState::Continue)
        })?;
        Ok(Self {
            guard,
            run,
            register_functions,
            compiled: lua.create_table()?,
            _names: [
                lua.create_string(Kind::Script.chunk_name())?,
                lua.create_string(Kind::Library.chunk_name())?,
            ],
            lua,
        })
    }

    /// Sets the limits of the next script. `deadline` replaces their time.
    pub(super) fn limit(&self, limits: ScriptLimits, deadline: Duration) -> mlua::Result<()> {
        self.guard.begin(limits, deadline);

        // For `mlua`, 0 means no limit.
        let max_bytes = limits.memory_bytes.clamp(1, isize::MAX.cast_unsigned());
        self.lua.set_memory_limit(max_bytes).map(drop)
    }

    pub(super) fn is_reusable(&self) -> bool {
        self.guard.exceeded().is_none() && self.guard.memory_bytes(&self.lua) <= MAX_KEPT_BYTES
    }

    /// Returns the compiled script or library with the hash `sha`, if this state has it.
    pub(super) fn compiled(&self, sha: &str) -> Result<Option<Function>> {
        Ok(self.compiled.raw_get(sha)?)
    }

    pub(super) fn compile(&self, script: &Script) -> Result<Function> {
        self.guard.check_text(&script.text)?;
        self.compile_stored(script)
    }

    /// Works like [`Sandbox::compile`], but accepts any length. So a stored function still works if
    /// the limit is lowered.
    pub(super) fn compile_stored(&self, script: &Script) -> Result<Function> {
        if let Some(function) = self.compiled(&script.sha)? {
            return Ok(function);
        }

        let chunk = self
            .lua
            .load(&script.code[..])
            .set_name(script.kind.chunk_name());
        // Lua does not verify bytecode, so bytecode could read and write any memory.
        let function = match chunk.set_mode(ChunkMode::Text).into_function() {
            Err(Error::SyntaxError { message, .. }) => {
                let subject = match script.kind {
                    Kind::Script => "script (new function)",
                    Kind::Library => "function",
                };
                let message = convert::truncated_text(message.as_bytes());
                return refuse(format!("ERR Error compiling {subject}: {message}"));
            }
            other => other?,
        };
        self.compiled.raw_set(&*script.sha, &function)?;
        Ok(function)
    }

    /// Runs a library, and passes the arguments of each `redis.register_function` to `register`.
    pub(super) fn register_functions(
        &self,
        library: Function,
        register: impl FnMut(&Lua, MultiValue) -> mlua::Result<()>,
    ) -> Result<()> {
        let (is_ok, value, _): LuaCallResult = self.lua.scope(|scope| {
            let register = scope.create_function_mut(register)?;
            self.register_functions.call((library, register))
        })?;
        if is_ok {
            return Ok(());
        }

        let message = self.error_message(value)?;
        refuse(format!("ERR Error registering functions: {message}"))
    }

    /// Runs a script or a function with `args` as its keys and its other arguments. Returns its
    /// reply and its changes. As in Redis, the changes before an error in the script are kept.
    pub(super) fn run(
        &self,
        entry: Entry<'_>,
        args: [&[Bytes]; 2],
        seed: u64,
        mut calls: Calls<'_>,
    ) -> Result<(Reply, Batch)> {
        let guard = &*self.guard;
        let (code, position, name, kind) = match entry {
            Entry::Script { script, sha } => (script, None, sha, Kind::Script),
            Entry::Function {
                library,
                name,
                position,
            } => (library, Some(position), name, Kind::Library),
        };

        let random = Random::new(seed as u32);
        let script = || self.run.call((code, position));
        let (result, reply) = bridge::connect(&mut calls, guard, args, random, script);

        let changes = calls.finish().map_err(Failure::Data)?;
        let (is_ok, value, line): LuaCallResult = result?;
        if is_ok {
            return Ok((reply, changes));
        }

        let message = self.error_message(value)?;
        let location = line.map(|line| format!(", on {}:{line}.", kind.chunk_name()));
        let location = location.unwrap_or_default();
        let reply = Reply::error(format!("{message} script: {name}{location}"));
        Ok((reply, changes))
    }

    /// Returns the text of an error that the code has not caught, with an error code.
    fn error_message(&self, error: Value) -> Result<String> {
        let (message, has_code) = catch(&self.lua, error, &self.guard)?;
        let message = match self.lua.coerce_string(message)? {
            Some(text) => convert::truncated_text(&text.as_bytes()),
            None => "unknown error".to_owned(),
        };
        let code = if has_code { "" } else { "ERR " };
        Ok(format!("{code}{message}"))
    }
}

/// Returns the table `host` of `sandbox.lua`.
fn host_functions(lua: &Lua, guard: &Arc<Guard>) -> mlua::Result<Table> {
    let check_code = |_: &Lua, code: LuaString, guard: &Guard| {
        let fits = guard.check_text(&code.as_bytes());
        fits.map_err(|limit| guard.stop(limit))?;
        guard.check()
    };
    let check_time = |_: &Lua, (), guard: &Guard| guard.check();
    let line = |lua: &Lua, ()| Ok(current_line(lua));

    let host = bridge::library(lua, bridge::FUNCTIONS)?;
    host.raw_set("catch", function(lua, guard, catch)?)?;
    host.raw_set("check_code", function(lua, guard, check_code)?)?;
    host.raw_set("check_time", function(lua, guard, check_time)?)?;
    host.raw_set("current_line", lua.create_function(line)?)?;
    host.raw_set("redis_version", commands::REDIS_VERSION)?;
    Ok(host)
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        match root_cause(&error) {
            Error::MemoryError(_) => Limit::Memory.into(),
            other => Self::Refused(format!(
                "ERR the script failed and changed nothing: {other}"
            )),
        }
    }
}

/// Creates a Lua function that can use the guard.
fn function<A: FromLuaMulti + 'static, R: IntoLuaMulti + 'static>(
    lua: &Lua,
    guard: &Arc<Guard>,
    body: fn(&Lua, A, &Guard) -> mlua::Result<R>,
) -> mlua::Result<Function> {
    let guard = Arc::clone(guard);
    lua.create_function(move |lua, args| body(lua, args, &guard))
}

/// Returns the value that a script sees for a caught error, and whether it begins with an error
/// code. Fails if the script has exceeded a limit.
fn catch(lua: &Lua, error: Value, guard: &Guard) -> mlua::Result<(Value, bool)> {
    guard.check()?;
    if let Value::Error(error) = &error {
        guard.count_error(error);
    }
    if guard.memory_bytes(lua) > guard.max_bytes() {
        return Err(guard.stop(Limit::Memory));
    }

    let (message, has_code) = match &error {
        Value::String(text) if *text == "not enough memory" => {
            return Err(guard.stop(Limit::Memory));
        }
        Value::Table(table) => {
            return Ok(match table.raw_get("err")? {
                message @ Value::String(_) => (message, true),
                _ => (error, false),
            });
        }
        Value::Error(error) => match root_cause(error) {
            Error::MemoryError(_) => return Err(guard.stop(Limit::Memory)),
            Error::RuntimeError(message) => (message.clone(), false),
            other => (
                other.to_string(),
                other.downcast_ref::<CommandError>().is_some(),
            ),
        },
        _ => return Ok((error, false)),
    };
    Ok((Value::String(lua.create_string(message)?), has_code))
}

fn root_cause(error: &Error) -> &Error {
    match error {
        Error::CallbackError { cause, .. } => root_cause(cause),
        other => other,
    }
}

/// Returns the number of the script's line that is being executed.
fn current_line(lua: &Lua) -> Option<usize> {
    (0..MAX_SEARCHED_CALLS).find_map(|level| {
        lua.inspect_stack(level, |call| {
            let names = [Kind::Script, Kind::Library].map(Kind::chunk_name);
            let is_script = call
                .source()
                .source
                .is_some_and(|name| names.contains(&&*name));
            call.current_line().filter(|_| is_script)
        })?
    })
}
