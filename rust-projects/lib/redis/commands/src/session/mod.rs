//! The state of a connection, and the commands about it.
//!
//! # What it is
//!
//! [`Session`] takes the requests of one connection in order. [`Session::admit`] checks each
//! request, and answers it if it needs no data. It changes the state of the connection: protocol,
//! authentication, name, MULTI queue. [`Session::handle`] also executes the other requests at once,
//! and returns the changes to the data. A replicated store calls only `admit`, and executes the
//! other requests through its log.
//!
//! # What it guarantees
//!
//! EXEC executes the whole transaction in one call on one state, and returns all changes as one
//! batch. It changes nothing if a watched key has changed or expired since WATCH. The memory for
//! the state of a connection is limited.
//!
//! # Limits
//!
//! A session uses no socket and no clock. [`Connections`] compares the passwords.
//!
//! # How it works
//!
//! ```text
//!   request -> command known? -> authenticated? -> in MULTI? --- yes -> queue
//!                                                     `---- no --> connection.rs, transaction.rs or execute()
//! ```

mod connection;
mod describe;
mod overload;
mod queue;
mod replies;
mod server;
mod state;
mod subscriptions;
mod summary;
mod topology;
mod transaction;

use bytes::Bytes;
use resp::Reply;

use crate::{Command, CommandKind, Result, WatchTable};
use overload::{Allowance, within};
use state::ReplyMode;

pub use overload::{can_be_slow, refusal as overload_refusal};
pub use server::{Admitted, Connections, Decision, ServerInfo, SessionContext};
pub use state::Session;
pub use summary::SessionSummary;
pub use topology::{Endpoint, Topology};
pub use transaction::{ExecSize, check_exec_time};

impl Session {
    /// Checks one request, which begins with the command's name. Queues it after MULTI, or answers
    /// it if it needs no data. Refuses to queue more than `max_transaction_bytes`.
    #[inline]
    pub fn admit<'a>(
        &mut self,
        args: &'a [Bytes],
        host: &dyn ServerInfo,
        max_transaction_bytes: usize,
    ) -> Admitted<'a> {
        self.is_silent = self.reply_mode != ReplyMode::On;
        if self.reply_mode == ReplyMode::SkipNext {
            self.reply_mode = ReplyMode::On;
        }
        let checked = self.check(args, host);
        self.last_command = checked.as_ref().ok().map(Command::id);
        let command = match checked {
            Ok(command) => command,
            Err(reply) => return self.reject(args, reply),
        };
        if let Some(reply) = self.reply_to_subscriber(&command) {
            return Admitted::Reply(reply);
        }
        if let Some(transaction) = &mut self.transaction
            && !transaction::is_immediate(command.name())
        {
            return Admitted::Reply(transaction.queue(args, max_transaction_bytes));
        }
        if command.flow() != CommandKind::Connection {
            return Admitted::Execute(command);
        }
        match command.name() {
            "ATTEST" if host.is_replicated() && !args[1].eq_ignore_ascii_case(b"HELP") => {
                Admitted::Execute(command)
            }
            "DISCARD" => self.discard(),
            "EXEC" => self.take_transaction(),
            "QUIT" => Admitted::Close(Reply::OK),
            "RESET" => self.reset(),
            "UNWATCH" => Admitted::Unwatch(Reply::OK),
            "WATCH" if self.transaction.is_some() => {
                Admitted::Reply(Reply::error("ERR WATCH inside MULTI is not allowed"))
            }
            "WATCH" => Admitted::Execute(command),
            _ => Admitted::Reply(self.execute_connection_command(&command, host)),
        }
    }

    /// Executes one request, which begins with the command's name. Appends its changes to
    /// `env.batch` and reports them to `env.watches`.
    ///
    /// # Errors
    /// Reading failed, or the stored data has an unknown format. Then no change is appended, and
    /// EXEC discards its transaction. Send [`crate::Error::to_reply`] and continue.
    pub fn handle(&mut self, args: &[Bytes], env: &mut SessionContext<'_>) -> Result<Decision> {
        env.context.database = self.database;
        let admitted = self.admit(args, env.host, env.context.limits.batch_bytes);
        if env.host.is_overloaded() {
            self.execute_if_cheap(args, admitted, env)
        } else {
            self.execute(admitted, env, None)
        }
    }

    #[cold]
    fn execute_if_cheap(
        &mut self,
        args: &[Bytes],
        admitted: Admitted<'_>,
        env: &mut SessionContext<'_>,
    ) -> Result<Decision> {
        let allowance = match &admitted {
            Admitted::Exec(requests) => Allowance::new(requests.iter().flatten()),
            _ => Allowance::new(args),
        };
        let result = self.execute(admitted, env, Some(&allowance));
        if result.is_err() && allowance.is_exceeded() {
            Ok(Decision::Reply(overload::refusal()))
        } else {
            result
        }
    }

    #[inline(always)]
    fn execute(
        &mut self,
        admitted: Admitted<'_>,
        env: &mut SessionContext<'_>,
        allowance: Option<&Allowance>,
    ) -> Result<Decision> {
        let reply = match admitted {
            Admitted::Reply(reply) => reply,
            Admitted::Unwatch(reply) => {
                self.watches.clear(env.watches);
                reply
            }
            Admitted::Close(reply) => return Ok(Decision::Close(reply)),
            Admitted::Execute(command) if command.name() == "WATCH" => {
                within(allowance, &env.context, |context| {
                    self.watches
                        .add_all(env.watches, context, &command.args[1..])
                })?
            }
            Admitted::Execute(command) => {
                let before = env.batch.len();
                let reply = within(allowance, &env.context, |context| {
                    crate::execute(&command, context, env.batch)
                })?;
                env.watches.touch(&env.batch.ops()[before..]);
                reply
            }
            Admitted::Exec(requests) => self.exec(&requests, env, allowance)?,
        };
        Ok(Decision::Reply(reply))
    }

    /// Ends the session and removes its watched keys. Call it when the connection closes.
    pub fn end(&mut self, watches: &mut WatchTable) {
        self.watches.clear(watches);
    }

    /// Parses a request, and refuses it if the client is not allowed to send it now.
    #[inline]
    fn check<'a>(
        &self,
        args: &'a [Bytes],
        host: &dyn ServerInfo,
    ) -> std::result::Result<Command<'a>, Reply> {
        let command = Command::parse(args)?;
        command.subcommand()?;
        let name = command.name();
        if !self.is_authenticated && host.requires_password() && !is_open(name) {
            return Err(Reply::error("NOAUTH Authentication required."));
        }
        let is_queued = self.transaction.is_some() && !transaction::is_immediate(name);
        let is_supported =
            || command.flow() != CommandKind::Connection || matches!(name, "SELECT" | "UNWATCH");
        if is_queued && host.is_replicated() && !is_supported() {
            return Err(Reply::error(format!(
                "ERR {name} is not allowed in a transaction of a replicated store"
            )));
        }
        if is_queued && changes_replies(&command) {
            return Err(Reply::error("ERR Command not allowed inside a transaction"));
        }
        let queued = self.transaction.as_ref().filter(|_| name == "EXEC");
        if let Some(refusal) = host.write_refusal()
            && (may_write(&command) || queued.is_some_and(|open| open.contains(may_write)))
        {
            return Err(refusal);
        }
        if host.is_overloaded()
            && (can_be_slow(&command) || queued.is_some_and(|open| open.contains(can_be_slow)))
        {
            return Err(overload::refusal());
        }
        Ok(command)
    }
}

fn may_write(command: &Command<'_>) -> bool {
    command.flow() == CommandKind::Write || matches!(command.name(), "EVAL" | "EVALSHA")
}

/// Returns true if a command needs no authentication.
fn is_open(name: &str) -> bool {
    matches!(name, "AUTH" | "HELLO" | "QUIT" | "RESET")
}

/// Returns true for the commands after which requests and replies no longer match one to one.
fn changes_replies(command: &Command<'_>) -> bool {
    match command.name() {
        "CLIENT" => command.args[1].eq_ignore_ascii_case(b"REPLY"),
        name => name == "MONITOR" || name.ends_with("SUBSCRIBE"),
    }
}
