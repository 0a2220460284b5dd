//! Lua scripts: the Redis commands EVAL, EVALSHA, EVAL_RO, EVALSHA_RO and SCRIPT.
//!
//! # What it is
//!
//! [`Interpreter`] implements [`commands::Scripts`] with Lua 5.1. Like every other command, a
//! script reads the data and returns a reply and changes. This is a crate of its own because Lua is
//! written in C: programs without scripts need not compile it.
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
//! - `cache` stores the scripts for EVALSHA.
//! - `sandbox` runs a script. `sandbox.lua` lists all functions that a script can call, and
//!   `limits` stops it.
//! - `calls` executes the Redis commands of a script, and `convert` converts between replies and
//!   Lua values.
//! - `json`, `msgpack`, `structs` and `bit` are the libraries `cjson`, `cmsgpack`, `struct` and
//!   `bit`.
//! - `lua_changes.h` lets the time limit interrupt Lua's pattern matching.

mod bit;
mod cache;
mod calls;
mod convert;
mod json;
mod limits;
mod msgpack;
mod sandbox;
mod script;
mod structs;
#[cfg(test)]
mod tests;

use std::cell::Cell;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use bytes::Bytes;
use commands::{Context, ScriptLimits, Scripts};
use resp::Reply;
use storage::Batch;

use cache::Source;
use calls::Calls;
use limits::Limit;
pub use limits::{NOT_BUSY, RunningScripts};
use sandbox::Sandbox;
use script::Script;

/// A function that returns the time since a fixed moment. The time never decreases.
pub type Clock = fn() -> Duration;

/// Returns the time since the first call, from the monotonic clock of the operating system.
pub fn system_clock() -> Duration {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    START.elapsed()
}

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
    /// Number of scripts executed so far, for the seed of `math.random`.
    runs: Cell<u64>,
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
        let name = args[0].to_ascii_uppercase();
        let result = match &name[..] {
            b"SCRIPT" => self.script(&args[1], &args[2..], context, batch),
            _ => self.timed(|deadline| self.eval(&name, &args[1..], context, batch, deadline)),
        };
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
    pub fn new(clock: Clock) -> Self {
        Self {
            clock,
            sandbox: Cell::new(None),
            running: RunningScripts::default(),
            limits: Cell::default(),
            used: Cell::default(),
            runs: Cell::default(),
        }
    }

    /// Lists the scripts of this interpreter in `running`, so that they can be killed.
    #[must_use]
    pub fn listed_in(self, running: RunningScripts) -> Self {
        Self { running, ..self }
    }

    /// Executes EVAL or one of its variants. `name` is in capitals, and `args` follow it.
    fn eval(
        &self,
        name: &[u8],
        args: &[Bytes],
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
        let flags = script.flags.unwrap_or_default();
        let (is_read_only, is_full) = (
            flags.no_writes || name.ends_with(b"_RO"),
            context.is_full && !flags.allow_oom,
        );
        if is_full && !is_read_only && script.flags.is_some() {
            return refuse(commands::OUT_OF_MEMORY);
        }
        let calls = Calls::new(
            &Context {
                is_full,
                ..*context
            },
            is_read_only,
        );
        self.runs.update(|runs| runs + 1);
        let seed = context.now.steady_ms.rotate_left(20) ^ self.runs.get();
        let (reply, changes) = self.in_sandbox(deadline, |sandbox| {
            sandbox.run(&script, [keys, values], seed, calls)
        })?;
        if !is_cached {
            cache::add(context.reader, &script, Source::Eval, batch)?;
        }
        batch.set_frees_space(batch.frees_space() || changes.frees_space());
        batch.extend(changes);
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
        let is_mode = |arg: &Bytes| matches!(&arg.to_ascii_uppercase()[..], b"SYNC" | b"ASYNC");
        match (&subcommand.to_ascii_uppercase()[..], args) {
            (b"LOAD", [text]) => self.timed(|deadline| {
                let script = Script::parse(text.clone())?;
                self.in_sandbox(deadline, |sandbox| sandbox.compile(&script).map(drop))?;
                cache::add(context.reader, &script, Source::Load, batch)?;
                Ok(Reply::bulk(script.sha))
            }),
            (b"EXISTS", _) => {
                let replies = args.iter().map(|sha| {
                    let exists = cache::contains(context.reader, sha)?;
                    Ok(Reply::Integer(exists.into()))
                });
                replies.collect::<Result<_>>().map(Reply::Array)
            }
            (b"FLUSH", [] | [_]) if args.iter().all(is_mode) => {
                cache::clear(batch);
                Ok(Reply::OK)
            }
            (b"FLUSH", _) => refuse("ERR SCRIPT FLUSH only support SYNC|ASYNC option"),
            // Only a transaction gets here. The connection handles this command otherwise.
            (b"KILL", []) => refuse(NOT_BUSY),
            _ => refuse("ERR syntax error"),
        }
    }

    /// Calls `work` with the deadline for the scripts of the current request, unless their time is
    /// over. All of `work` counts towards the limit: reading a script and creating a Lua state
    /// can take much longer than running the script.
    fn timed(&self, work: impl FnOnce(Duration) -> Result<Reply>) -> Result<Reply> {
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
        match (result, exceeded) {
            (Err(Failure::Data(error)), Some(Limit::Unreadable) | None) => {
                Err(Failure::Data(error))
            }
            (_, Some(limit)) => Err(limit.into()),
            (result, None) => result,
        }
    }
}

/// Splits `args` into the first `count` arguments, which are keys, and the others.
fn split_keys<'a>(count: &[u8], args: &'a [Bytes]) -> Result<(&'a [Bytes], &'a [Bytes])> {
    let Ok(Ok(count)) = str::from_utf8(count).map(str::parse::<i64>) else {
        return refuse("ERR value is not an integer or out of range");
    };
    match usize::try_from(count).map(|count| args.split_at_checked(count)) {
        Ok(Some(parts)) => Ok(parts),
        Ok(None) => refuse("ERR Number of keys can't be greater than number of args"),
        Err(_) => refuse("ERR Number of keys can't be negative"),
    }
}
