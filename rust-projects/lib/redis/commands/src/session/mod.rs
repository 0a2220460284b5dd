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
pub(crate) mod subcommand;
mod subscriptions;
mod summary;
mod topology;
mod transaction;

use std::net::SocketAddr;

use bytes::Bytes;
use resp::{Protocol, Reply};
use storage::Batch;

use crate::watch::Watches;
use crate::{Command, CommandId, CommandKind, Context, Database, Result, Version, WatchTable};
use overload::{Allowance, within};
use subscriptions::Subscriptions;
use transaction::Transaction;

pub use overload::{can_be_slow, refusal as overload_refusal};
pub use summary::SessionSummary;
pub use topology::{Endpoint, Topology};
pub use transaction::{ExecSize, check_exec_time};

/// The server's next action after a command.
#[derive(Debug, Clone, PartialEq)]
pub enum Decision {
    /// Send the reply.
    Reply(Reply),
    /// Send the reply, then close the connection.
    Close(Reply),
}

impl Decision {
    /// Returns the reply, without the action that follows it.
    pub fn into_reply(self) -> Reply {
        match self {
            Self::Reply(reply) | Self::Close(reply) => reply,
        }
    }
}

/// The next action of the server for a request, as returned by [`Session::admit`].
pub enum Admitted<'a> {
    /// Send the reply.
    Reply(Reply),
    /// Remove the client's watched keys, then send the reply.
    Unwatch(Reply),
    /// Send the reply, then close the connection.
    Close(Reply),
    /// Execute this command: it reads or writes data, or is WATCH or ATTEST.
    Execute(Command<'a>),
    /// Execute the requests of a transaction, without other commands in between. Send their replies
    /// as one array.
    Exec(Vec<Vec<Bytes>>),
}

/// The part of a server that knows the password and all connections.
pub trait Connections {
    /// Returns true if clients must authenticate.
    fn requires_password(&self) -> bool;

    /// Returns true if `password` is the password of `user`, which is `default` unless the client
    /// names another user. Must compare in constant time.
    fn authenticate(&self, session: &Session, user: &[u8], password: &[u8]) -> bool;

    /// Returns the address at which the client has reached this server; `None` if the connection
    /// was closed.
    fn local_addr(&self, session: &Session) -> Option<SocketAddr>;

    /// Executes CLIENT INFO, CLIENT LIST, CLIENT KILL or SLOWLOG. `name` is the command and the
    /// subcommand in capitals, and `args` follow them.
    fn execute(&self, session: &Session, name: (&str, &str), args: &[Bytes]) -> Reply;
}

/// The properties of the server that a session needs: connections, settings and statistics.
pub trait ServerInfo {
    /// Returns the server's connections.
    fn connections(&self) -> &dyn Connections;

    /// Returns true if clients must authenticate.
    fn requires_password(&self) -> bool {
        self.connections().requires_password()
    }

    /// Returns the text of INFO for `sections`, in lower case; an empty list selects the default
    /// sections.
    fn info(&self, sections: &[String]) -> String;

    /// Returns the servers for ROLE, SENTINEL and CLUSTER. By default, this server is the only one.
    ///
    /// # Errors
    /// The reply for the client if the master is unknown.
    fn topology(&self, session: &Session) -> std::result::Result<Topology, Reply> {
        let addr = self.connections().local_addr(session);
        addr.map(Topology::single)
            .ok_or(Reply::error("ERR the connection was closed"))
    }

    /// Returns the parameters for CONFIG GET, with their values.
    fn config(&self) -> Vec<(&'static str, String)>;

    /// Returns the server's version, which HELLO reports.
    fn version(&self) -> &'static str;

    /// Starts a backup in the background, and returns the reply to BGSAVE.
    fn start_backup(&self) -> Reply {
        Reply::error("ERR this server does not support BGSAVE: use `kvs-admin cluster backup`")
    }

    /// Returns the time at which the last successful BGSAVE ended, in seconds since 1970; 0 if
    /// there was none.
    fn last_backup_s(&self) -> u64 {
        0
    }

    /// Returns true if commands are executed through a replicated log. Such a server has READONLY,
    /// and its transactions contain only commands over the data.
    fn is_replicated(&self) -> bool {
        false
    }

    /// Returns the reply to all commands that may write, if the server can no longer write.
    fn write_refusal(&self) -> Option<Reply> {
        None
    }

    /// Returns true if the session must refuse scripts and other expensive requests with BUSY.
    fn is_overloaded(&self) -> bool {
        false
    }

    /// Returns a version that the cluster has certainly reached. At version 0.1, a session refuses
    /// to select another database.
    fn cluster_version(&self) -> Version {
        Version::LATEST
    }
}

/// The data, time and server for one call of [`Session::handle`].
pub struct SessionContext<'a> {
    /// The data, the time and the limits for this call.
    pub context: Context<'a>,
    /// Receives the changes of the request. Changes that the batch already contains must be
    /// visible through `context.reader`.
    pub batch: &'a mut Batch,
    /// The keys watched by all sessions over the same data.
    pub watches: &'a mut WatchTable,
    /// The server's passwords, settings and statistics.
    pub host: &'a dyn ServerInfo,
    /// Returns the time since a fixed moment. Only the time limit of EXEC uses it.
    pub clock: fn() -> std::time::Duration,
}

/// The requests that get a reply, as chosen with CLIENT REPLY.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ReplyMode {
    On,
    Off,
    SkipNext,
}

/// The state of one connection.
#[derive(Debug)]
pub struct Session {
    id: u64,
    protocol: Protocol,
    is_authenticated: bool,
    name: Bytes,
    library_name: Bytes,
    library_version: Bytes,
    last_command: Option<CommandId>,
    reply_mode: ReplyMode,
    /// True if the last request gets no reply.
    is_silent: bool,
    is_monitoring: bool,
    subscriptions: Subscriptions,
    transaction: Option<Transaction>,
    watches: Watches,
    reads_stale: bool,
    database: Database,
}

impl Session {
    /// Creates the state of a new connection; CLIENT ID returns `id`.
    pub fn new(id: u64) -> Self {
        Self {
            id,
            protocol: Protocol::Resp2,
            is_authenticated: false,
            name: Bytes::new(),
            library_name: Bytes::new(),
            library_version: Bytes::new(),
            last_command: None,
            reply_mode: ReplyMode::On,
            is_silent: false,
            is_monitoring: false,
            subscriptions: Subscriptions::new(),
            transaction: None,
            watches: Watches::default(),
            reads_stale: false,
            database: Database::default(),
        }
    }

    /// Returns the connection's id, which CLIENT ID reports.
    pub fn id(&self) -> u64 {
        self.id
    }

    /// Returns the protocol for the reply. Read it after [`Session::admit`] or [`Session::handle`],
    /// which may change it.
    pub fn protocol(&self) -> Protocol {
        self.protocol
    }

    /// Returns the protocol for the reply to the last request; `None` if the client has turned this
    /// reply off with CLIENT REPLY.
    pub fn reply_protocol(&self) -> Option<Protocol> {
        (!self.is_silent).then_some(self.protocol)
    }

    /// Returns the command of the last request; `None` if the command was unknown or not allowed.
    pub fn last_command(&self) -> Option<CommandId> {
        self.last_command
    }

    /// Returns true if the client gave a correct password.
    pub fn is_authenticated(&self) -> bool {
        self.is_authenticated
    }

    /// Returns true if the client accepts outdated data from a replica (READONLY). Read it after
    /// [`Session::admit`], which may change it.
    pub fn reads_stale(&self) -> bool {
        self.reads_stale
    }

    /// Returns the approximate memory for the open transaction and the watched keys, in bytes.
    pub fn memory_bytes(&self) -> usize {
        let transaction = self.transaction.as_ref();
        transaction.map_or(0, |open| open.queued_bytes) + self.watches.bytes()
    }

    /// Returns the selected database. Read it after [`Session::admit`], which may change it.
    pub fn database(&self) -> Database {
        self.database
    }

    /// Selects a database. A replicated store calls it after it has executed a transaction that
    /// contains SELECT.
    pub fn select(&mut self, database: Database) {
        self.database = database;
    }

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
            _ => Admitted::Reply(self.decide_connection(&command, host)),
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
        match env.host.is_overloaded() {
            true => self.execute_if_cheap(args, admitted, env),
            false => self.execute(admitted, env, None),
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
        match result.is_err() && allowance.is_exceeded() {
            true => Ok(Decision::Reply(overload::refusal())),
            false => result,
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
        subcommand::check(&command)?;
        let name = command.name();
        if !self.is_authenticated && host.requires_password() && !is_open(name) {
            return Err(Reply::error("NOAUTH Authentication required."));
        }
        let is_queued = self.transaction.is_some() && !transaction::is_immediate(name);
        // A node of version 0.1 would ignore a SELECT in a log entry, and write to database 0.
        // UNWATCH is not written to the log.
        let is_supported = || {
            command.flow() != CommandKind::Connection
                || name == "UNWATCH"
                || (name == "SELECT" && host.cluster_version() > Version::V0_1)
        };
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
