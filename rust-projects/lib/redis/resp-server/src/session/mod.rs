//! Request admission, and the commands about a connection.
//!
//! # What it is
//!
//! [`Session`] takes the requests of one connection in order. [`Session::admit`] checks each
//! request, and queues it after MULTI. [`Session::execute`] runs the commands about the connection
//! and the server. The crate `executor` runs all others.
//!
//! # What it guarantees
//!
//! The memory for the state of a connection is limited.
//!
//! # Limits
//!
//! A session uses no socket and no clock. [`Clients`](crate::Clients) knows the password of the
//! default user.
//!
//! # How it works
//!
//! ```text
//!   request -> command known? -> authenticated? -> in MULTI? --- yes -> queue
//!                                                     `---- no --> Admitted
//! ```

mod access;
mod connection;
mod server;
mod subscriptions;
mod topology;
mod tracking;
mod transaction;

use bytes::Bytes;
use commands::arguments::unknown_command;
use commands::{Command, CommandKind};
use executor::Budget;
use resp::Reply;

use crate::state::{ReplyMode, Session};

pub(crate) use server::Admitted;
pub use server::ServerInfo;
pub use topology::{Endpoint, Topology};

impl Session {
    /// Checks one request, which begins with the command's name. Queues it after MULTI, within
    /// `budget`.
    #[inline]
    pub(crate) fn admit<'a>(
        &mut self,
        args: &'a [Bytes],
        host: &dyn ServerInfo,
        budget: &Budget,
    ) -> Admitted<'a> {
        self.expire_caching();
        self.is_silent = self.reply_mode != ReplyMode::On;
        if self.reply_mode == ReplyMode::SkipNext {
            self.reply_mode = ReplyMode::On;
        }

        let checked = match self.refusal.take() {
            Some(refusal) if self.affects_later_requests(args) => {
                self.last_command = None;
                return Admitted::Close(*refusal);
            }
            Some(refusal) => Err(*refusal),
            None => self.check(args, host),
        };
        self.last_command = checked.as_ref().ok().map(Command::id);
        let command = match checked {
            Ok(command) => command,
            Err(reply) => return self.reject(args, reply),
        };

        if let Some(reply) = self.reply_to_subscriber(&command) {
            return Admitted::Reply(reply);
        }
        if let Some(transaction) = &mut self.transaction
            && command.can_be_queued()
        {
            let reply = transaction.queue(args, budget);
            self.anticipate_caching(&command);
            return Admitted::Reply(reply);
        }
        if command.kind() != CommandKind::Connection && !command.kills_script() {
            return Admitted::Execute(command);
        }

        match command.name() {
            "DISCARD" => self.discard(),
            "EXEC" => self.take_transaction(),
            "MULTI" => Admitted::Reply(self.multi()),
            "QUIT" => Admitted::Close(Reply::OK),
            "RESET" => self.reset(host),
            "UNWATCH" => self.unwatch(Reply::OK),
            "WATCH" if self.transaction.is_some() => {
                Admitted::Reply(Reply::error("ERR WATCH inside MULTI is not allowed"))
            }
            "WATCH" => Admitted::Watch(&args[1..]),
            _ => Admitted::Connection(command),
        }
    }

    /// Returns true if later requests would run in a wrong state without the request `args`.
    fn affects_later_requests(&self, args: &[Bytes]) -> bool {
        Command::parse(args).is_ok_and(|command| match command.name() {
            "DISCARD" | "MULTI" | "RESET" => true,
            // The refusal aborts the whole transaction.
            _ if self.transaction.is_some() => false,
            "AUTH" | "HELLO" | "READWRITE" | "SELECT" => true,
            "CLIENT" => changes_replies(&command),
            _ => false,
        })
    }

    /// Parses a request, and refuses it if the client is not allowed to send it now.
    #[inline]
    fn check<'a>(&self, args: &'a [Bytes], host: &dyn ServerInfo) -> Result<Command<'a>, Reply> {
        let is_sentinel_command = |name: &Bytes| name.eq_ignore_ascii_case(b"SENTINEL");
        if args.first().is_some_and(is_sentinel_command) && !host.clients().options.is_sentinel {
            return Err(unknown_command(args));
        }

        let command = Command::parse_for_client(args)?;
        self.check_access(&command, host.clients().requires_password())?;

        let is_queued = self.transaction.is_some() && command.can_be_queued();
        if is_queued && changes_replies(&command) {
            return Err(Reply::error("ERR Command not allowed inside a transaction"));
        }
        if matches!(command.name(), "WAIT" | "WAITAOF") {
            connection::check_wait(args)?;
        }
        Ok(command)
    }
}

/// Returns true for the commands after which requests and replies no longer match one to one.
fn changes_replies(command: &Command<'_>) -> bool {
    command.changes_messages()
        || command.name() == "CLIENT" && command.args()[1].eq_ignore_ascii_case(b"REPLY")
}
