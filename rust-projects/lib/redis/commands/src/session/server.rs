//! The interface between a session and its server.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use resp::Reply;

use super::{Session, SubscriptionKind, Topology, Tracking};
use crate::Command;

/// The next action of the server for a request, as returned by [`Session::admit`].
pub enum Admitted<'a> {
    /// Send the reply.
    Reply(Reply),
    /// Remove the client's watched keys, then send the reply.
    Unwatch(Reply),
    /// Send the reply, then close the connection.
    Close(Reply),
    /// Execute this command: it reads or writes data.
    Execute(Command<'a>),
    /// Wait for the earlier requests, then pass this command to [`Session::execute`].
    Connection(Command<'a>),
    /// Watch these keys.
    Watch(&'a [Bytes]),
    /// Execute the requests of a transaction, without other commands in between. Send their replies
    /// as one array.
    Exec(Vec<Vec<Bytes>>),
}

/// The part of a server that knows the password and all connections.
pub trait Connections {
    /// Returns true if clients must authenticate.
    fn requires_password(&self) -> bool;

    /// Returns true if the default user can log in with `password`. Must compare in constant time.
    fn is_default_password(&self, password: &[u8]) -> bool;

    /// Counts and logs a failed login.
    fn report_wrong_password(&self, session: &Session);

    /// Returns the address at which the client has reached this server; `None` if the connection
    /// was closed.
    fn local_addr(&self, session: &Session) -> Option<SocketAddr>;

    /// Executes a command such as CLIENT LIST or CONFIG SET. `name` is the command and the
    /// subcommand in capitals, and `args` follow them.
    fn execute(&self, session: &Session, name: (&str, &str), args: &[Bytes]) -> Reply;

    /// Begins to deliver the messages for a channel or a pattern to the client.
    fn subscribe(&self, _session: &Session, _kind: SubscriptionKind, _name: &Bytes) {}

    /// Undoes [`Connections::subscribe`].
    fn unsubscribe(&self, _session: &Session, _kind: SubscriptionKind, _name: &Bytes) {}

    /// Returns true if this server has a connection with this id.
    fn is_connected(&self, _id: u64) -> bool {
        false
    }

    /// Begins to send invalidations with these `options`, and with the rights of the session's
    /// current user. `None` stops them.
    ///
    /// # Errors
    /// The reply for the client if the server cannot track keys. Stopping never fails.
    fn set_tracking(
        &self,
        _session: &Session,
        _options: Option<&Arc<Tracking>>,
    ) -> Result<(), Reply> {
        Ok(())
    }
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
}
