//! The commands about the server that scripts may call. They describe the server that executes the
//! script.

use bytes::Bytes;
use commands::keyspace::Summary;
use commands::messages::Message;
use commands::{Command, Context, Host};
use resp::Reply;

use crate::session::ServerInfo;
use crate::{Clients, Session};

impl Host for Clients {
    fn receivers(&self, message: &Message) -> i64 {
        Self::receivers(self, message)
    }

    fn execute(&self, args: &[Bytes], context: &Context<'_>) -> commands::Result<Reply> {
        let command = match Command::parse(args) {
            Ok(command) => command,
            Err(refusal) => return Ok(refusal),
        };
        let has_argument = |word: &[u8]| args[1..].iter().any(|arg| arg.eq_ignore_ascii_case(word));
        if command.name() == "PUBSUB" && !args[1].eq_ignore_ascii_case(b"HELP") {
            return Ok(self.count_own_subscribers(&args[1..]));
        }

        // The data of a script may have no statistics, so counting can read all keys.
        let wants_keyspace = command.name() == "INFO" && has_argument(b"keyspace");
        let summary = wants_keyspace.then(|| Summary::read(context.reader, context.now));
        let server = ScriptServer {
            clients: self,
            summary: summary.transpose()?,
        };
        Ok(Session::new(0).execute(&command, &server))
    }
}

/// The server as a script sees it.
struct ScriptServer<'a> {
    clients: &'a Clients,
    summary: Option<Summary>,
}

impl ServerInfo for ScriptServer<'_> {
    fn clients(&self) -> &Clients {
        self.clients
    }

    fn info(&self, sections: &[String]) -> String {
        let mut info = self.clients.info(sections);
        if let Some(summary) = &self.summary {
            info.set_data(&Ok(summary.clone()));
        }
        info.into_text()
    }

    fn config(&self) -> Vec<(&'static str, String)> {
        self.clients.parameters()
    }
}
