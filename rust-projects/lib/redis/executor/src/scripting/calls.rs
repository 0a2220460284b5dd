//! Executes the Redis commands that a script calls.

use bytes::Bytes;
use commands::{Command, CommandKind, Context, StagedChanges};
use resp::Reply;
use storage::Batch;

use super::limits::{Guard, Limit};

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

    /// Executes the command `args`. Returns `None` if the script must stop; `guard` then knows why.
    pub(super) fn call(&mut self, args: &[Bytes], guard: &Guard) -> Option<Reply> {
        let command = match self.parse(args) {
            Ok(command) => command,
            Err(message) => return Some(Reply::error(message)),
        };

        match self.execute(&command) {
            Err(error) => {
                self.failure = Some(error);
                guard.fail();
                None
            }
            Ok(_) if self.changes.bytes() > guard.max_bytes() => {
                guard.stop(Limit::Changes);
                None
            }
            Ok(reply) => Some(reply),
        }
    }

    /// Reserves the server's memory for a Lua heap of `heap_bytes`, so that concurrent requests
    /// cannot use it too. If they already have, the next check of `guard` stops the script.
    pub(super) fn reserve_heap(&mut self, heap_bytes: usize, guard: &Guard) {
        if let Some(memory) = self.context.memory
            && let Err(error) = memory.check_script(heap_bytes)
        {
            self.failure.get_or_insert(error);
            guard.fail();
        }
    }

    /// `redis.acl_check_cmd`: replies whether the user may send the command `args`.
    pub(super) fn is_permitted(&self, args: &[Bytes]) -> Reply {
        let user = self.context.user;
        match find(args, "ERR Invalid command passed to redis.acl_check_cmd()") {
            Ok(command) => Reply::Boolean(user.is_none_or(|user| user.check(&command).is_ok())),
            Err(message) => Reply::error(message),
        }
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

    fn execute(&mut self, command: &Command<'_>) -> commands::Result<Reply> {
        let context = Context {
            reader: self.changes.reader(),
            // As in Redis, a script that has written may finish. Otherwise it could delete a value
            // and fail to store it again.
            is_full: self.context.is_full && self.changes.count() == 0,
            ..self.context
        };
        let reply = commands::execute(command, &context, &mut self.batch)?;
        self.context.database = command.database_after(&reply, &context);

        self.changes.take(&mut self.batch);
        self.context.check_memory()?;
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
