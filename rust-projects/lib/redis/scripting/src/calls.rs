//! Executes the Redis commands that a script calls.

use bytes::Bytes;
use commands::{Command, CommandKind, Context, StagedChanges};
use mlua::{MultiValue, Value};
use resp::Reply;
use storage::Batch;

use crate::limits::{Guard, ITEM_BYTES, Limit};

/// The data as one script sees it, and the script's changes.
pub(crate) struct Calls<'a> {
    context: Context<'a>,
    is_read_only: bool,
    changes: StagedChanges<'a>,
    /// The changes of the current command; reused to save allocations.
    batch: Batch,
    failure: Option<commands::Error>,
}

impl<'a> Calls<'a> {
    pub(crate) fn new(context: &Context<'a>, is_read_only: bool) -> Self {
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
    pub(crate) fn call(&mut self, values: MultiValue, guard: &Guard) -> mlua::Result<Reply> {
        guard.check()?;
        let (mut args, mut bytes) = (Vec::with_capacity(values.len()), 0);
        for value in values {
            let arg = match value {
                Value::String(text) => Bytes::copy_from_slice(&text.as_bytes()),
                Value::Integer(number) => number.to_string().into(),
                Value::Number(number) => number.to_string().into(),
                _ => {
                    return Ok(Reply::error(
                        "ERR Lua redis lib command arguments must be strings or integers",
                    ));
                }
            };
            bytes += ITEM_BYTES + arg.len();
            if bytes > guard.max_bytes() {
                return Err(guard.stop(Limit::Command));
            }
            args.push(arg);
        }
        match self.parse(&args) {
            Ok(command) => self
                .execute(&command, guard)
                .map_err(|limit| guard.stop(limit)),
            Err(message) => Ok(Reply::error(message)),
        }
    }

    /// Finds the command, or returns Redis' error message if this script must not call it.
    fn parse<'b>(&self, args: &'b [Bytes]) -> Result<Command<'b>, &'static str> {
        let command = Command::parse(args).map_err(|_| match args.first() {
            None => "ERR Please specify at least one argument for this redis lib call",
            Some(name) if Command::exists(name) => {
                "ERR Wrong number of args calling Redis command from script"
            }
            Some(_) => "ERR Unknown Redis command called from script",
        })?;
        match command.kind() {
            _ if command.is_about_server() => {
                Err("ERR This Redis command is not allowed from script")
            }
            CommandKind::Write if self.is_read_only => {
                Err("ERR Write commands are not allowed from read-only scripts.")
            }
            CommandKind::Read | CommandKind::Write => Ok(command),
            _ if command.name() == "SELECT" => Ok(command),
            _ => Err("ERR This Redis command is not allowed from script"),
        }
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
    pub(crate) fn finish(self) -> commands::Result<Batch> {
        if let Some(error) = self.failure {
            return Err(error);
        }

        let mut batch = self.batch;
        self.changes.append_to(&mut batch);
        Ok(batch)
    }
}
