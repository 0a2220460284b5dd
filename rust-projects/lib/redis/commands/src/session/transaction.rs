//! Transactions: MULTI, EXEC, DISCARD, WATCH, UNWATCH.

use std::time::Duration;

use bytes::Bytes;
use resp::Reply;
use storage::{Batch, Op};

use super::overload::{Allowance, within};
use super::queue::too_large;
use super::{Admitted, Session, SessionContext};
use crate::error::{Outcome, Stop, settle};
use crate::{Command, CommandKind, Context, Overlay, Result, keyspace};

/// Time after which EXEC starts no more commands, and discards the transaction. All other clients
/// wait during this time.
const MAX_TIME: Duration = Duration::from_secs(5);

/// Returns true if a command is executed at once, even after MULTI.
pub(super) fn is_immediate(name: &str) -> bool {
    matches!(
        name,
        "EXEC" | "DISCARD" | "MULTI" | "WATCH" | "QUIT" | "RESET"
    )
}

impl Session {
    pub(super) fn discard(&mut self) -> Admitted<'static> {
        match self.transaction.take() {
            None => Admitted::Reply(Reply::error("ERR DISCARD without MULTI")),
            Some(_) => Admitted::Unwatch(Reply::OK),
        }
    }

    /// Ends the transaction for EXEC. Returns the queued requests, or an error reply if one of them
    /// was refused.
    pub(super) fn take_transaction(&mut self) -> Admitted<'static> {
        match self.transaction.take() {
            None => Admitted::Reply(Reply::error("ERR EXEC without MULTI")),
            Some(transaction) if transaction.is_spoiled => Admitted::Unwatch(Reply::error(
                "EXECABORT Transaction discarded because of previous errors.",
            )),
            Some(transaction) => Admitted::Exec(transaction.requests),
        }
    }

    /// Refuses the request `args` with the error `reply`, before its execution. Ends the
    /// transaction if the request was EXEC, otherwise marks the transaction as failed.
    pub(super) fn reject(&mut self, args: &[Bytes], reply: Reply) -> Admitted<'static> {
        let is_exec = |name: &Bytes| name.eq_ignore_ascii_case(b"EXEC");
        if !args.first().is_some_and(is_exec) {
            if let Some(transaction) = &mut self.transaction {
                transaction.spoil();
            }
            return Admitted::Reply(reply);
        }
        self.transaction = None;
        let reason = match &reply {
            Reply::Error(message) => message.strip_prefix("ERR ").unwrap_or(message),
            _ => "",
        };
        Admitted::Unwatch(Reply::error(format!(
            "EXECABORT Transaction discarded because of: {reason}"
        )))
    }

    /// Executes the requests of a transaction, unless a watched key has changed.
    pub(super) fn exec(
        &mut self,
        requests: &[Vec<Bytes>],
        env: &mut SessionContext<'_>,
        allowance: Option<&Allowance>,
    ) -> Result<Reply> {
        let holds = self.watches.hold(env.watches, env.context.now);
        self.watches.clear(env.watches);
        if !holds {
            return Ok(Reply::NullArray);
        }
        // Collect the changes in a separate batch, so that the caller's batch is unchanged if a
        // request fails.
        let mut batch = Batch::new();
        let outcome = self.run_all(requests, env, allowance, &mut batch);
        if outcome.is_ok() {
            env.watches.touch(batch.ops());
            env.batch.extend(batch);
        } else {
            self.database = env.context.database;
        }
        settle(outcome)
    }

    /// Executes `requests` in order; each one sees the changes of the earlier ones. Refuses a
    /// transaction that is too large for one batch of the engine or for one reply, or that
    /// takes more than [`MAX_TIME`].
    fn run_all(
        &mut self,
        requests: &[Vec<Bytes>],
        env: &SessionContext<'_>,
        allowance: Option<&Allowance>,
        batch: &mut Batch,
    ) -> Outcome {
        let mut overlay = Overlay::new(env.context.reader);
        let (mut replies, mut size) = (
            Vec::new(),
            ExecSize::new(env.context.max_reply_bytes, env.context.limits.batch_bytes),
        );
        let began = (env.clock)();
        for args in requests {
            check_exec_time((env.clock)().saturating_sub(began)).map_err(Stop::Refuse)?;
            let before = batch.len();
            let context = Context {
                reader: &overlay,
                database: self.database,
                ..env.context
            };
            let reply = match Command::parse(args) {
                Ok(command) if command.flow() == CommandKind::Connection => {
                    self.execute_connection_command(&command, env.host)
                }
                Ok(command) => within(allowance, &context, |context| {
                    crate::execute(&command, context, batch)
                })?,
                Err(reply) => reply,
            };
            let added = &batch.ops()[before..];
            size.add(&reply, added).map_err(Stop::Refuse)?;
            if let Some(allowance) = allowance {
                allowance.take(added.iter().map(keyspace::op_bytes).sum())?;
            }
            replies.push(reply);
            overlay.apply(added);
        }
        Ok(Reply::Array(replies))
    }
}

/// Checks that a transaction that has run for `elapsed` may start another command.
///
/// # Errors
/// The reply to EXEC if the transaction has taken too long.
pub fn check_exec_time(elapsed: Duration) -> std::result::Result<(), Reply> {
    if elapsed <= MAX_TIME {
        return Ok(());
    }
    Err(Reply::error(format!(
        "ERR the transaction took more than {MAX_TIME:?}; nothing was done, send fewer commands at a time"
    )))
}

/// The size of the replies and changes of a transaction. Check it after each request: short
/// requests such as APPEND and GET can produce large results, and many of them would fill the
/// memory.
#[derive(Debug)]
pub struct ExecSize {
    reply_bytes: usize,
    max_reply_bytes: usize,
    batch_bytes: usize,
    max_batch_bytes: usize,
}

impl ExecSize {
    /// Returns the size of an empty transaction with these limits.
    pub fn new(max_reply_bytes: usize, max_batch_bytes: usize) -> Self {
        Self {
            reply_bytes: 0,
            max_reply_bytes,
            batch_bytes: 0,
            max_batch_bytes,
        }
    }

    /// Counts the reply and the changes of one request.
    ///
    /// # Errors
    /// The reply to EXEC if the transaction is now too large.
    pub fn add(&mut self, reply: &Reply, changes: &[Op]) -> std::result::Result<(), Reply> {
        self.reply_bytes += reply.memory_bytes();
        self.batch_bytes += changes.iter().map(keyspace::op_bytes).sum::<usize>();
        if self.reply_bytes > self.max_reply_bytes {
            Err(Reply::error(format!(
                "ERR the replies would take more than {} bytes: ask for less in one transaction",
                self.max_reply_bytes
            )))
        } else if self.batch_bytes > self.max_batch_bytes {
            Err(too_large(self.max_batch_bytes))
        } else {
            Ok(())
        }
    }
}
