//! A blocking connection to a server, whose commands are lines of text.

use std::net::TcpStream;

use resp::{Client, Reply};

use super::STEP_TIMEOUT;
use crate::error::{Result, wrong};

/// A connection for which each error reply is an error.
pub(crate) struct Connection(Client<TcpStream>);

impl Connection {
    pub(crate) fn open(port: u16) -> Result<Self> {
        Ok(Self(Client::connect(("127.0.0.1", port), STEP_TIMEOUT)?))
    }

    /// Executes `command`, whose words are separated by spaces.
    pub(crate) fn call(&mut self, command: &str) -> Result<Reply> {
        self.send(command)?;
        self.receive()
    }

    /// Executes all `commands`, in pipelines of `depth` commands.
    pub(crate) fn call_all(
        &mut self,
        commands: impl IntoIterator<Item = String>,
        depth: usize,
    ) -> Result<()> {
        let mut commands = commands.into_iter().peekable();
        while commands.peek().is_some() {
            let mut unanswered = 0;
            for command in commands.by_ref().take(depth) {
                self.send(&command)?;
                unanswered += 1;
            }

            for _ in 0..unanswered {
                self.receive()?;
            }
        }
        Ok(())
    }

    /// Stores a Lua script on the server, and returns its name for EVALSHA.
    pub(crate) fn load_script(&mut self, script: &str) -> Result<String> {
        self.0.send(&[b"SCRIPT", b"LOAD", script.as_bytes()])?;
        text(self.receive()?)
    }

    /// Returns the value of a field of INFO, or `None` if the server does not have this field.
    pub(crate) fn info(&mut self, field: &str) -> Result<Option<String>> {
        let info = text(self.call("INFO")?)?;
        let mut fields = info.lines().filter_map(|line| line.split_once(':'));
        let found = fields.find(|(name, _)| *name == field);
        Ok(found.map(|(_, value)| value.to_owned()))
    }

    /// Returns a number from INFO.
    pub(crate) fn counter(&mut self, field: &str) -> Result<u64> {
        let value = self.info(field)?;
        Ok(value.ok_or(format!("INFO has no field {field}"))?.parse()?)
    }

    /// Fails unless `command` replies with the number `expected`.
    pub(crate) fn expect(&mut self, command: &str, expected: usize) -> Result<()> {
        match self.call(command)? {
            Reply::Integer(number) if number == expected as i64 => Ok(()),
            other => Err(wrong(format!("{command} gave {other:?}, not {expected}"))),
        }
    }

    /// Sends `command`, and leaves its reply to [`Self::receive`].
    pub(crate) fn send_now(&mut self, command: &str) -> Result<()> {
        self.send(command)?;
        Ok(self.0.flush()?)
    }

    fn send(&mut self, command: &str) -> Result<()> {
        let words = Vec::from_iter(command.split(' ').map(str::as_bytes));
        Ok(self.0.send(&words)?)
    }

    pub(crate) fn receive(&mut self) -> Result<Reply> {
        match self.0.receive()? {
            Reply::Error(reason) => Err(format!("the server refused a command: {reason}").into()),
            reply => Ok(reply),
        }
    }
}

fn text(reply: Reply) -> Result<String> {
    match reply {
        Reply::Bulk(bytes) => Ok(String::from_utf8(bytes.into())?),
        other => Err(wrong(format!("the reply {other:?} is not a string"))),
    }
}
