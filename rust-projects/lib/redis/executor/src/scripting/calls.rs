//! Executes the Redis commands that a script calls.

use bytes::Bytes;
use commands::{Command, CommandKind, Context, StagedChanges};
use mlua::{MultiValue, Value};
use resp::Reply;
use storage::Batch;

use super::limits::{Guard, ITEM_BYTES, Limit};
use super::sandbox::error_reply;

const INVALID_ARGUMENT: &str = "ERR Lua redis lib command arguments must be strings or integers";

/// The data as one script sees it, and the script's changes.
pub(super) struct Calls<'a> {
    context: Context<'a>,
    is_read_only: bool,
    changes: StagedChanges<'a>,
    /// The changes of the current command; reused to save allocations.
    batch: Batch,
    failure: Option<commands::Error>,
}

impl<'a> Calls<'a> {
    pub(super) fn new(context: &Context<'a>, is_read_only: bool) -> Self {
        Self {
            context: *context,
            is_read_only,
            changes: StagedChanges::new(context.reader),
            batch: Batch::new(),
            failure: None,
        }
    }

    /// Executes the command with the arguments `values`. Returns an error only if the script must
    /// stop.
    pub(super) fn call(&mut self, values: MultiValue, guard: &Guard) -> mlua::Result<Reply> {
        guard.check()?;
        let Some(args) = arguments(values, guard)? else {
            return Ok(Reply::error(INVALID_ARGUMENT));
        };

        match self.parse(&args) {
            Ok(command) => self
                .execute(&command, guard)
                .map_err(|limit| guard.stop(limit)),
            Err(message) => Ok(Reply::error(message)),
        }
    }

    /// `redis.acl_check_cmd`: returns true if the user may send the command `values`.
    pub(super) fn is_permitted(&self, values: MultiValue, guard: &Guard) -> mlua::Result<bool> {
        let args = arguments(values, guard)?.ok_or_else(|| error_reply(INVALID_ARGUMENT))?;
        let if_unknown = "ERR Invalid command passed to redis.acl_check_cmd()";
        let command = find(&args, if_unknown).map_err(error_reply)?;
        Ok(self
            .context
            .user
            .is_none_or(|user| user.check(&command).is_ok()))
    }

    /// Finds the command, or returns Redis' error message if this script must not call it.
    fn parse<'b>(&self, args: &'b [Bytes]) -> Result<Command<'b>, &'static str> {
        let command = find(args, "ERR Unknown Redis command called from script")?;
        if !command.is_allowed_in_scripts() {
            return Err("ERR This Redis command is not allowed from script");
        }
        if self.is_read_only && command.kind() == CommandKind::Write {
            return Err("ERR Write commands are not allowed from read-only scripts.");
        }
        Ok(command)
    }

    fn execute(&mut self, command: &Command<'_>, guard: &Guard) -> Result<Reply, Limit> {
        let context = Context {
            reader: self.changes.reader(),
            // As in Redis, a script that has written may finish. Otherwise it could delete a value
            // and fail to store it again.
            is_full: self.context.is_full && self.changes.count() == 0,
            ..self.context
        };
        let reply = commands::execute(command, &context, &mut self.batch).map_err(|error| {
            self.failure = Some(error);
            Limit::Unreadable
        })?;
        self.context.database = command.database_after(&reply, &context);

        self.changes.take(&mut self.batch);
        if self.changes.bytes() + ITEM_BYTES * self.changes.count() > guard.max_bytes() {
            return Err(Limit::Changes);
        }
        Ok(reply)
    }

    /// Returns the changes of all commands, or the error if one of them could not read the data.
    pub(super) fn finish(self) -> commands::Result<Batch> {
        if let Some(error) = self.failure {
            return Err(error);
        }

        let mut batch = self.batch;
        self.changes.append_to(&mut batch);
        Ok(batch)
    }
}

/// Finds the command, or returns Redis' error message. The internal subcommands count as unknown.
fn find<'a>(args: &'a [Bytes], if_unknown: &'static str) -> Result<Command<'a>, &'static str> {
    if args.is_empty() {
        return Err("ERR Please specify at least one argument for this redis lib call");
    }
    Command::parse_for_client(args).map_err(|refusal| match refusal {
        Reply::Error(text) if text.starts_with("ERR wrong number") => {
            "ERR Wrong number of args calling Redis command from script"
        }
        _ => if_unknown,
    })
}

/// Converts Lua values to the arguments of a command. Returns `None` unless all of them are strings
/// or numbers.
fn arguments(values: MultiValue, guard: &Guard) -> mlua::Result<Option<Vec<Bytes>>> {
    let mut args = Vec::with_capacity(values.len());
    let mut bytes = 0;
    for value in values {
        let arg = match value {
            Value::String(text) => Bytes::copy_from_slice(&text.as_bytes()),
            Value::Integer(number) => number.to_string().into(),
            Value::Number(number) => number.to_string().into(),
            _ => return Ok(None),
        };

        bytes += ITEM_BYTES + arg.len();
        if bytes > guard.max_bytes() {
            return Err(guard.stop(Limit::Command));
        }
        args.push(arg);
    }
    Ok(Some(args))
}
