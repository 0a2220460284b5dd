//! The interface between a session and its server.

use bytes::Bytes;
use commands::Command;
use resp::Reply;

use super::{Session, Topology};
use crate::Clients;

/// The next action of the server for a request, as returned by [`Session::admit`].
pub(crate) enum Admitted<'a> {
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

/// The properties of the server that a session needs: connections, settings and statistics.
pub trait ServerInfo {
    /// Returns the server's connections.
    fn clients(&self) -> &Clients;

    /// Returns the text of INFO for `sections`, in lower case; an empty list selects the default
    /// sections.
    fn info(&self, sections: &[String]) -> String;

    /// Returns the servers for ROLE, SENTINEL and CLUSTER. By default, this server is the only one.
    ///
    /// # Errors
    /// The reply for the client if the master is unknown.
    fn topology(&self, session: &Session) -> std::result::Result<Topology, Reply> {
        match self.clients().find(session.id()) {
            Some(client) => Ok(Topology::single(client.local)),
            None => Err(Reply::error("ERR the connection was closed")),
        }
    }

    /// Returns the parameters for CONFIG GET, with their values.
    fn config(&self) -> Vec<(&'static str, String)>;

    /// Starts a backup in the background, and returns the reply to BGSAVE. The default is an
    /// error, which also answers a SAVE that [`Backend::prepare`](crate::Backend::prepare) leaves.
    fn start_backup(&self) -> Reply {
        Reply::error(
            "ERR a node does not support SAVE and BGSAVE: use `kvs-admin cluster backup`, or `kvs-admin copy` for an RDB file",
        )
    }

    /// Returns the time at which the last successful SAVE or BGSAVE ended, in seconds since 1970; 0
    /// if there was none.
    fn last_save_s(&self) -> u64 {
        0
    }
}
