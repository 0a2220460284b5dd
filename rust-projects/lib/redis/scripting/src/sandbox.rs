//! A Lua state that compiles and runs scripts.

use std::cell::RefCell;
use std::hash::{DefaultHasher, Hasher};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use commands::ScriptLimits;
use mlua::chunk::ChunkMode;
use mlua::{
    Error, FromLuaMulti, Function, HookTriggers, IntoLuaMulti, Lua, LuaOptions, LuaString, StdLib,
    Table, Value, VmState,
};
use resp::Reply;
use storage::Batch;

use crate::calls::Calls;
use crate::limits::{Guard, Limit};
use crate::script::{Script, sha1_hex};
use crate::{Clock, Failure, Result, bit, convert, json, msgpack, structs};

/// The name of every script in error messages, as in Redis.
const SCRIPT_NAME: &str = "@user_script";
/// Number of Lua instructions between two checks of the time.
const CHECK_INSTRUCTIONS: u32 = 1000;
/// If compiled scripts and garbage use more than this many bytes, the Lua state is not reused for
/// the next script.
const MAX_KEPT_BYTES: usize = 8 << 20;
/// Maximum number of stack frames that are searched to find the script's current line.
const MAX_SEARCHED_CALLS: usize = 16;

/// An error reply to `redis.call`, wrapped as a Lua error.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct CommandError(String);

pub(crate) struct Sandbox {
    pub(crate) guard: Arc<Guard>,
    /// The function `run` of `sandbox.lua`.
    run: Function,
    /// The compiled scripts by their hash.
    compiled: Table,
    /// A reference that keeps the script's name alive. Lua's parser does not protect the name from
    /// the garbage collector (CVE-2025-49844).
    _name: LuaString,
    lua: Lua,
}

impl Sandbox {
    pub(crate) fn new(clock: Clock) -> mlua::Result<Self> {
        let libraries = StdLib::STRING | StdLib::TABLE | StdLib::MATH;
        let lua = Lua::new_with(libraries, LuaOptions::new())?;
        let guard = Arc::new(Guard::new(clock));
        let host = lua.create_table_from([
            ("catch", function(&lua, &guard, catch)?),
            ("encode_json", function(&lua, &guard, json::encode)?),
            (
                "decode_json",
                lua.create_function(|lua, text: LuaString| json::decode(lua, &text.as_bytes()))?,
            ),
            ("pack_msgpack", function(&lua, &guard, msgpack::pack)?),
            ("unpack_msgpack", function(&lua, &guard, msgpack::unpack)?),
            ("pack_struct", function(&lua, &guard, structs::pack)?),
            ("unpack_struct", function(&lua, &guard, structs::unpack)?),
            (
                "struct_size",
                function(&lua, &guard, |_, format: LuaString, guard| {
                    structs::size(&format.as_bytes(), guard)
                })?,
            ),
            (
                "sha1hex",
                lua.create_function(|_, text: LuaString| Ok(sha1_hex(&text.as_bytes())))?,
            ),
            (
                "current_line",
                lua.create_function(|lua, ()| Ok(current_line(lua)))?,
            ),
        ])?;
        host.raw_set("redis_version", commands::REDIS_VERSION)?;
        // The pattern matcher calls this function: see `lua_changes.h`.
        let check_time = function(&lua, &guard, |_, (), guard| guard.check())?;
        lua.set_named_registry_value("check_time", check_time)?;
        let setup = lua.load(include_str!("sandbox.lua")).set_name("=library");
        let run = setup.call((host, bit::library(&lua)?, Value::NULL))?;
        let triggers = HookTriggers::new().every_nth_instruction(CHECK_INSTRUCTIONS);
        let timer = Arc::clone(&guard);
        lua.set_global_hook(triggers, move |_, _| {
            timer.check().map(|()| VmState::Continue)
        })?;
        Ok(Self {
            guard,
            run,
            compiled: lua.create_table()?,
            _name: lua.create_string(SCRIPT_NAME)?,
            lua,
        })
    }

    /// Sets the limits of the next script. `deadline` replaces their time.
    pub(crate) fn limit(&self, limits: ScriptLimits, deadline: Duration) -> mlua::Result<()> {
        self.guard.begin(limits, deadline);

        // For `mlua`, 0 means no limit.
        let max_bytes = limits.memory_bytes.clamp(1, isize::MAX.cast_unsigned());
        self.lua.set_memory_limit(max_bytes).map(drop)
    }

    pub(crate) fn is_reusable(&self) -> bool {
        self.guard.exceeded().is_none() && self.guard.memory_bytes(&self.lua) <= MAX_KEPT_BYTES
    }

    pub(crate) fn compile(&self, script: &Script) -> Result<Function> {
        self.guard.check_text(&script.text)?;
        if let Some(function) = self.compiled.raw_get(&*script.sha)? {
            return Ok(function);
        }
        let chunk = self.lua.load(&script.code[..]).set_name(SCRIPT_NAME);
        // Lua does not verify bytecode, so bytecode could read and write any memory.
        let function = chunk.set_mode(ChunkMode::Text).into_function()?;
        self.compiled.raw_set(&*script.sha, &function)?;
        Ok(function)
    }

    /// Runs a script with `args` as KEYS and ARGV, and returns its reply and its changes. As in
    /// Redis, the changes before an error in the script are kept.
    pub(crate) fn run(
        &self,
        script: &Script,
        args: [&[Bytes]; 2],
        seed: u64,
        calls: Calls<'_>,
    ) -> Result<(Reply, Batch)> {
        let (lua, guard) = (&self.lua, &*self.guard);
        let function = self.compile(script)?;
        let [keys, values] =
            args.map(|args| convert::list(lua, args.iter().cloned().map(Reply::Bulk)));
        let mut hasher = DefaultHasher::new();
        hasher.write_u64(seed);
        let seed = hasher.finish() as u32;
        let calls = RefCell::new(calls);
        let execute = |values| calls.borrow_mut().call(values, guard);
        let result = lua.scope(|scope| {
            let call = scope.create_function(|lua, values| match execute(values)? {
                Reply::Error(message) => Err(Error::external(CommandError(message.into()))),
                reply => convert::to_lua(lua, reply),
            })?;
            let pcall =
                scope.create_function(|lua, values| convert::to_lua(lua, execute(values)?))?;
            self.run.call((function, keys?, values?, call, pcall, seed))
        });
        let changes = calls.into_inner().finish().map_err(Failure::Data)?;
        let (is_ok, value, line): (bool, Value, Option<usize>) = result?;
        if is_ok {
            return Ok((convert::to_reply(value, guard)?, changes));
        }
        let (message, has_code) = catch(lua, value, guard)?;
        let message = match lua.coerce_string(message)? {
            Some(text) => convert::line(&text.as_bytes()),
            None => "unknown error".to_owned(),
        };
        let code = if has_code { "" } else { "ERR " };
        let place = line.map(|line| format!(", on {SCRIPT_NAME}:{line}."));
        let (sha, place) = (&script.sha, place.unwrap_or_default());
        let reply = Reply::error(format!("{code}{message} script: {sha}{place}"));
        Ok((reply, changes))
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        match root_cause(&error) {
            Error::MemoryError(_) => Limit::Memory.into(),
            Error::SyntaxError { message, .. } => Self::Refused(format!(
                "ERR Error compiling script (new function): {}",
                convert::line(message.as_bytes())
            )),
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
            let is_script = call.source().source.as_deref() == Some(SCRIPT_NAME);
            call.current_line().filter(|_| is_script)
        })?
    })
}
