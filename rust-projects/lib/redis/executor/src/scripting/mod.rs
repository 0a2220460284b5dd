//! Lua scripts: the Redis commands EVAL, EVALSHA, EVAL_RO, EVALSHA_RO and SCRIPT, and the stored
//! functions of FUNCTION, FCALL and FCALL_RO.
//!
//! # What it is
//!
//! [`Interpreter`] implements [`commands::Scripts`] with Lua 5.1. Like every other command, a
//! script reads the data and returns a reply and changes.
//!
//! # What it guarantees
//!
//! A script can reach only the stored data. It leaves nothing in the interpreter that another
//! script can see. A script that is killed or exceeds a limit is stopped, cannot catch this
//! error, and changes nothing.
//!
//! # Limits
//!
//! The result of a script can depend on the speed of the machine and on memory addresses. So only
//! one server of a cluster may execute it.
//!
//! # How it works
//!
//! - `cache` stores the scripts for EVALSHA, and `functions` the libraries for FCALL.
//! - `sandbox` runs a script. `sandbox.lua` lists all functions that a script can call, and
//!   `limits` stops it.
//! - `bridge` passes the Redis commands of a script to `calls`, which executes them, and passes
//!   their replies back. `convert` turns the script's result into a reply.
//! - `json`, `msgpack`, `structs` and `bit` are the libraries `cjson`, `cmsgpack`, `struct` and
//!   `bit`. Like `bridge` and `standard`, they work directly on Lua's `stack`.
//! - `lua_changes.h` lets the limits interrupt Lua's pattern matching and a series of large
//!   allocations.

mod bit;
mod bridge;
mod cache;
mod calls;
mod convert;
mod functions;
mod json;
mod limits;
mod msgpack;
mod sandbox;
mod script;
mod stack;
mod standard;
mod structs;
#[cfg(test)]
mod tests;

use std::cell::Cell;
use std::time::Duration;

use bytes::Bytes;
use commands::{Context, ScriptLimits, Scripts};
use resp::Reply;
use storage::Batch;

use cache::Source;
use calls::Calls;
use limits::Limit;
use sandbox::{Entry, Sandbox};
use script::{Flags, Script};

pub(crate) use cache::{caching_calls, keys_of_script};
pub use functions::stored_libraries;
pub use limits::{NOT_BUSY, RunningScripts};

/// A function that returns the time since a fixed moment. The time never decreases.
type Clock = fn() -> Duration;

/// Executes scripts, one at a time.
pub struct Interpreter {
    clock: Clock,
    /// Created for the first script, and again after a script has exceeded a limit or has left
    /// much garbage.
    sandbox: Cell<Option<Sandbox>>,
    running: RunningScripts,
    /// The limits of the current request.
    limits: Cell<ScriptLimits>,
    /// Time that the scripts of the current request have taken.
    used: Cell<Duration>,
}

/// The difference between a command such as EVAL and its variant that ends with `_RO`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Writes {
    Allowed,
    Refused,
}

/// The reason why a command changes nothing.
enum Failure {
    /// The text of an error reply.
    Refused(String),
    Stopped(Limit),
    Data(commands::Error),
}

type Result<T> = std::result::Result<T, Failure>;

fn refuse<T>(message: impl Into<String>) -> Result<T> {
    Err(Failure::Refused(message.into()))
}

impl From<storage::Error> for Failure {
    fn from(error: storage::Error) -> Self {
        Self::Data(error.into())
    }
}

impl From<Limit> for Failure {
    fn from(limit: Limit) -> Self {
        Self::Stopped(limit)
    }
}

impl Scripts for Interpreter {
    fn execute(
        &self,
        args: &[Bytes],
        context: &Context<'_>,
        batch: &mut Batch,
    ) -> commands::Result<Reply> {
        let pool = context.local.memory();
        let limits = self.limits.get();
        let seed = context.random();
        let mut run_in_free_memory = || {
            let context = Context {
                random_numbers: Some(&commands::RandomNumbers::new(seed)),
                ..*context
            };
            self.limits.set(limits.within(pool));
            self.run(args, &context, batch)
        };

        // Lua cannot ask for more memory while it runs, so the caches yield afterwards.
        let mut result = run_in_free_memory();
        if matches!(result, Err(Failure::Stopped(limit)) if limit.is_about_memory())
            && self.limits.get() != limits
            && pool.empty_caches()
        {
            result = run_in_free_memory();
        }

        match result {
            Ok(reply) => Ok(reply),
            Err(Failure::Refused(message)) => Ok(Reply::error(message)),
            Err(Failure::Stopped(limit)) => Err(limit.to_error(self.limits.get())),
            Err(Failure::Data(error)) => Err(error),
        }
    }

    #[inline]
    fn begin_request(&self, limits: ScriptLimits) {
        self.limits.set(limits);
        self.used.set(Duration::ZERO);
    }
}

impl Interpreter {
    /// Creates an interpreter that measures the time of scripts with `clock`.
    pub fn new(clock: fn() -> Duration) -> Self {
        Self {
            clock,
            sandbox: Cell::new(None),
            running: RunningScripts::default(),
            limits: Cell::default(),
            used: Cell::default(),
        }
    }

    /// Lists the scripts of this interpreter in `running`, so that they can be killed.
    #[must_use]
    pub fn listed_in(self, running: RunningScripts) -> Self {
        Self { running, ..self }
    }

    /// Executes a command about scripts or functions.
    fn run(&self, args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> Result<Reply> {
        let name = args[0].to_ascii_uppercase();
        let writes = if name.ends_with(b"_RO") {
            Writes::Refused
        } else {
            Writes::Allowed
        };

        match &name[..] {
            b"FCALL" | b"FCALL_RO" => self
                .with_deadline(|deadline| self.fcall(&args[1..], writes, context, batch, deadline)),
            b"FUNCTION" => self.function(&args[1], &args[2..], context, batch),
            b"SCRIPT" => self.script(&args[1], &args[2..], context, batch),
            _ => self.with_deadline(|deadline| {
                self.eval(&name, &args[1..], writes, context, batch, deadline)
            }),
        }
    }

    /// Executes EVAL or one of its variants. `name` is in capitals, and `args` follow it.
    fn eval(
        &self,
        name: &[u8],
        args: &[Bytes],
        writes: Writes,
        context: &Context<'_>,
        batch: &mut Batch,
        deadline: Duration,
    ) -> Result<Reply> {
        let (keys, values) = split_keys(&args[1], &args[2..])?;
        let is_cached = name.starts_with(b"EVALSHA");
        let script = if is_cached {
            match cache::get(context.reader, &args[0])? {
                Some(text) => {
                    Script::with_hash(String::from_utf8_lossy(&args[0]).to_ascii_lowercase(), text)?
                }
                None => return refuse("NOSCRIPT No matching script. Please use EVAL."),
            }
        } else {
            Script::parse(args[0].clone())?
        };
        let calls = admit(script.flags, writes, context)?;

        let (reply, changes) = self.in_sandbox(deadline, |sandbox| {
            let entry = Entry::Script {
                script: sandbox.compile(&script)?,
                sha: &script.sha,
            };
            sandbox.run(entry, [keys, values], context.random(), calls)
        })?;
        if !is_cached {
            cache::add(context.reader, &script, Source::Eval, batch)?;
        }
        append_changes(changes, batch);
        Ok(reply)
    }

    /// Executes a subcommand of SCRIPT.
    fn script(
        &self,
        subcommand: &[u8],
        args: &[Bytes],
        context: &Context<'_>,
        batch: &mut Batch,
    ) -> Result<Reply> {
        match (&subcommand.to_ascii_uppercase()[..], args) {
            (b"LOAD", [text]) => self.with_deadline(|deadline| {
                let script = Script::parse(text.clone())?;
                self.in_sandbox(deadline, |sandbox| sandbox.compile(&script).map(drop))?;
                cache::add(context.reader, &script, Source::Load, batch)?;
                Ok(Reply::bulk(script.sha))
            }),
            (cache::SUBCOMMAND, [text]) => {
                let script = Script::parse(text.clone())?;
                cache::add(context.reader, &script, Source::Eval, batch)?;
                Ok(Reply::OK)
            }
            (b"EXISTS", _) => {
                let replies = args.iter().map(|sha| {
                    let exists = cache::contains(context.reader, sha)?;
                    Ok(Reply::Integer(exists.into()))
                });
                replies.collect::<Result<_>>().map(Reply::Array)
            }
            (b"FLUSH", [] | [_]) if args.iter().all(is_flush_mode) => {
                cache::clear(batch);
                Ok(Reply::OK)
            }
            (b"FLUSH", _) => refuse("ERR SCRIPT FLUSH only support SYNC|ASYNC option"),
            // Only a transaction gets here. The connection handles this command otherwise.
            (b"KILL", []) => refuse(NOT_BUSY),
            _ => refuse(commands::SYNTAX),
        }
    }

    /// Calls `work` with the deadline for the scripts of the current request, unless their time is
    /// over. All of `work` counts towards the limit: reading a script and creating a Lua state
    /// can take much longer than running the script.
    fn with_deadline(&self, work: impl FnOnce(Duration) -> Result<Reply>) -> Result<Reply> {
        let max_time = self.limits.get().time;
        let left = max_time.checked_sub(self.used.get()).ok_or(Limit::Time)?;

        let start = (self.clock)();
        let result = work(start + left);
        let time = (self.clock)().saturating_sub(start);
        self.used.update(|used| used + time);
        result
    }

    /// Calls `work` with a Lua state that stops scripts at `deadline`.
    fn in_sandbox<T>(
        &self,
        deadline: Duration,
        work: impl FnOnce(&Sandbox) -> Result<T>,
    ) -> Result<T> {
        let sandbox = match self.sandbox.take() {
            Some(sandbox) => sandbox,
            None => Sandbox::new(self.clock)?,
        };
        sandbox.limit(self.limits.get(), deadline)?;

        let listed = self.running.add(&sandbox.guard);
        let result = work(&sandbox);
        drop(listed);

        let exceeded = sandbox.guard.exceeded();
        self.sandbox.set(Some(sandbox).filter(Sandbox::is_reusable));
        // An exceeded limit overrides even a success, so that a killed script changes nothing.
        exceeded.map_or(result, |limit| Err(limit.into()))
    }
}

/// Checks that a script or function with `flags` may run now, and returns its access to the data.
fn admit<'a>(flags: Option<Flags>, writes: Writes, context: &Context<'a>) -> Result<Calls<'a>> {
    let has_flag = |name| flags.is_some_and(|flags| flags.has(name));
    let is_read_only = writes == Writes::Refused || has_flag("no-writes");
    let is_full = context.is_full && !has_flag("allow-oom");

    // A script that declares its flags is refused before it runs.
    if flags.is_some() && !has_flag("no-writes") {
        if writes == Writes::Refused {
            return refuse("ERR Can not execute a script with write flag using *_ro command.");
        }
        if is_full {
            return refuse(commands::OUT_OF_MEMORY);
        }
    }

    let context = Context {
        is_full,
        ..*context
    };
    Ok(Calls::new(&context, is_read_only))
}

/// Adds the `changes` of a script to `batch`.
fn append_changes(changes: Batch, batch: &mut Batch) {
    batch.set_frees_space(batch.frees_space() || changes.frees_space());
    batch.extend(changes);
}

fn is_flush_mode(arg: &Bytes) -> bool {
    arg.eq_ignore_ascii_case(b"SYNC") || arg.eq_ignore_ascii_case(b"ASYNC")
}

/// Splits `args` into the first `count` arguments, which are keys, and the others.
fn split_keys<'a>(count: &[u8], args: &'a [Bytes]) -> Result<(&'a [Bytes], &'a [Bytes])> {
    let Ok(Ok(count)) = str::from_utf8(count).map(str::parse::<i64>) else {
        return refuse(commands::NOT_AN_INTEGER);
    };
    match usize::try_from(count).map(|count| args.split_at_checked(count)) {
        Ok(Some(parts)) => Ok(parts),
        Ok(None) => refuse("ERR Number of keys can't be greater than number of args"),
        Err(_) => refuse("ERR Number of keys can't be negative"),
    }
}
