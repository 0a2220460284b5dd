//! The interface between a session and its server.

use std::net::SocketAddr;

use bytes::Bytes;
use resp::Reply;
use storage::Batch;

use super::{Session, Topology};
use crate::{Command, Context, WatchTable};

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
