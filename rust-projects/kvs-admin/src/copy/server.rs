//! A running server as the source or target of a copy.
//!
//! This module uses only commands of Redis, so the server can be keyproof, Redis or Valkey.

use std::fmt::Display;
use std::time::Duration;

use bytes::Bytes;
use commands::rdb::{self, Value};
use commands::{Database, Pair};
use resp::{ClientError, Reply};
use resp_server::connect::{Connection, Credentials, connect, requires_tls};

use super::losses::{Loss, Losses, SizeLimits};
use super::pages;
use super::parts::Request;
use super::reply::{
    Content, Error, Result, items, optional_number, parse, string, strings, time_ms, tuple,
};
use crate::failure::Failure;

const REPLY_TIMEOUT: Duration = Duration::from_secs(60);
/// Number of keys requested per SCAN.
const SCAN_COUNT: &[u8] = b"512";
/// Size of the requests, in bytes, after which their replies are read. The requests must fit into
/// the socket's buffers.
const GROUP_BYTES: usize = 32 << 10;
/// Size of the requests for one key without its name, in bytes.
const REQUEST_BYTES: usize = 100;

/// A function that gets the pairs of a source or target. An error stops the reading.
pub(super) type Take<'a> = &'a mut dyn FnMut(Pair) -> Result<(), Failure>;

/// A connection to a server.
pub(super) struct Server {
    addr: String,
    connection: Connection,
    /// The numbers of the databases above 15 that have keys.
    high_databases: Vec<u64>,
}

impl Server {
    /// Connects and logs in. Refuses a node of a Redis Cluster, which has only some of the keys.
    pub(super) fn connect(addr: &str, credentials: &Credentials) -> Result<Self, Failure> {
        let mut server = Self {
            addr: addr.to_owned(),
            connection: connect(addr, None, credentials, REPLY_TIMEOUT)?,
            high_databases: Vec::new(),
        };

        let info = match server.call(&[b"INFO"])? {
            Reply::Bulk(text) => text,
            Reply::Error(text) if text.starts_with("NOAUTH") => {
                return Err(server.failure(&format!(
                    "{text} Pass --password-file, or --to-password-file for the target"
                )));
            }
            other => return Err(server.failure(&Error::from_reply(&other))),
        };

        let info = String::from_utf8_lossy(&info);
        let has_line = |text| info.lines().any(|line| line == text);
        if has_line("cluster_enabled:1") && !has_line("server_name:keyproof") {
            return Err(Failure::Copy(format!(
                "{addr} is one node of a Redis Cluster, and has only some of its keys. To copy from a cluster, save an RDB file on each master, and copy the files one by one with --replace"
            )));
        }

        // The line of a database begins like `db3:`.
        let number = |line: &str| line.strip_prefix("db")?.split(':').next()?.parse().ok();
        server.high_databases = info
            .lines()
            .filter_map(number)
            .filter(|&number| database(number).is_none())
            .collect();
        Ok(server)
    }

    /// Returns the size limits that the server reports.
    pub(super) fn size_limits(&mut self) -> Result<SizeLimits, Failure> {
        let mut limit = |name: &str| -> Result<usize, Failure> {
            // The user may lack the permission, and only keyproof has all three parameters.
            let reply = self.call(&[b"CONFIG", b"GET", name.as_bytes()])?;
            let bytes = tuple(&reply).and_then(|[_, value]| parse(value, |it| it.parse().ok()));
            Ok(bytes.unwrap_or(usize::MAX))
        };

        Ok(SizeLimits {
            key_bytes: limit("max-key-size")?,
            element_bytes: limit("proto-max-bulk-len")?,
            string_bytes: limit("max-string-size")?,
        })
    }

    /// Returns the reply to ACL USERS.
    pub(super) fn list_users(&mut self) -> Result<Reply, Failure> {
        self.call(&[b"ACL", b"USERS"])
    }

    /// Returns the server's Unix time, in milliseconds.
    pub(super) fn now_ms(&mut self) -> Result<u64, Failure> {
        Ok(time_ms(&self.call(&[b"TIME"])?)?)
    }

    /// Returns whether database 0 has `key`; false if the user has no access to it.
    pub(super) fn has_key(&mut self, key: &str) -> Result<bool, Failure> {
        self.require_ok(&[b"SELECT", b"0"])?;
        let reply = self.call(&[b"DUMP", key.as_bytes()])?;
        Ok(matches!(reply, Reply::Bulk(_)))
    }

    /// Returns the code of each library of stored functions.
    pub(super) fn libraries(&mut self) -> Result<Vec<Bytes>, Failure> {
        match self.call(&[b"FUNCTION", b"DUMP"])? {
            Reply::Bulk(payload) => rdb::libraries_from_payload(&payload, usize::MAX)
                .map_err(|error| self.failure(&error)),
            // Redis 5 and 6 do not know the command. Earlier versions of our servers do not know
            // the subcommand.
            Reply::Error(text) if text.starts_with("ERR unknown") => Ok(Vec::new()),
            other => Err(self.failure(&Error::from_reply(&other))),
        }
    }

    /// Executes `requests` as one transaction, beginning in database 0. Returns the reply to EXEC.
    pub(super) fn transaction(&mut self, requests: &[Request]) -> Result<Reply, Failure> {
        // Wait for these replies, so that no request runs in another database or outside of the
        // transaction.
        self.require_ok(&[b"SELECT", b"0"])?;
        self.require_ok(&[b"MULTI"])?;

        for request in requests {
            let args = Vec::from_iter(request.iter().map(AsRef::as_ref));
            self.connection
                .send(&args)
                .map_err(|error| self.connection_failure(&error))?;
        }
        for request in requests {
            let reply = self
                .connection
                .receive()
                .map_err(|error| self.connection_failure(&error))?;
            require_success(request, &reply)?;
        }

        self.call(&[b"EXEC"])
    }

    /// Passes the pairs whose keys match `pattern` to `take`. A key can come more than once.
    /// Returns what these pairs lack.
    pub(super) fn read(&mut self, pattern: &[u8], take: Take<'_>) -> Result<Losses, Failure> {
        let mut losses = Losses::default();
        let low_databases = 0..u64::from(Database::COUNT);

        for number in low_databases.chain(self.high_databases.clone()) {
            match self.call(&[b"SELECT", number.to_string().as_bytes()])? {
                // A Redis server can be configured with fewer databases.
                Reply::Error(text) if text.starts_with("ERR DB index is out of range") => break,
                Reply::Error(refusal) => return Err(self.failure(&refusal)),
                _ => {}
            }

            let mut cursor = Bytes::from("0");
            loop {
                let page =
                    self.call(&[b"SCAN", &cursor, b"MATCH", pattern, b"COUNT", SCAN_COUNT])?;
                let [next_cursor, keys] = tuple(&page)?;
                let keys = strings(keys)?;
                if let Some(database) = database(number) {
                    self.read_keys(database, &keys, take, &mut losses)?;
                } else {
                    for key in keys {
                        losses.add_key(Loss::HighDatabase, number, key);
                    }
                }

                cursor = string(next_cursor)?;
                if cursor == "0" {
                    break;
                }
            }
        }
        Ok(losses)
    }

    /// Passes the pairs of the `keys` that exist to `take`. `database` must be selected.
    fn read_keys(
        &mut self,
        database: Database,
        mut keys: &[Bytes],
        take: Take<'_>,
        losses: &mut Losses,
    ) -> Result<(), Failure> {
        let number = database.number().into();
        let is_before_redis_7 = keys
            .first()
            .map_or(Ok(false), |key| self.is_before_redis_7(key))?;
        let mut finish = |key: &Bytes, found: Result<Option<Content>>| match found {
            Ok(None) => Ok(()),
            Ok(Some(content)) => {
                if content.has_field_ttls {
                    losses.add_key(Loss::FieldTtls, number, key.clone());
                }
                take(Pair {
                    database,
                    key: key.clone(),
                    value: content.value,
                    expires_at_ms: content.expires_at_ms,
                })
            }
            Err(Error::UnsupportedType(_)) => {
                losses.add_key(Loss::UnsupportedType, number, key.clone());
                Ok(())
            }
            Err(error) => Err(Failure::Copy(format!(
                "cannot read the key \"{}\" in database {database}: {error}",
                key.escape_ascii()
            ))),
        };

        while !keys.is_empty() {
            let (group, later) = keys.split_at(self.send_group(keys, is_before_redis_7)?);
            keys = later;

            let mut undumped = Vec::new();
            for key in group {
                match self.receive_dump(is_before_redis_7) {
                    Err(
                        Error::Refused(_)
                        | Error::Payload(
                            rdb::Error::UnknownType(_)
                            | rdb::Error::Damaged(_)
                            | rdb::Error::Unsupported(_),
                        ),
                    ) => undumped.push(key),
                    found => finish(key, found)?,
                }
            }

            // These values are too large for one reply, or have an encoding that we do not know.
            for key in undumped {
                finish(key, pages::read(&mut self.connection, key))?;
            }
        }
        Ok(())
    }

    /// Returns true if the server is older than Redis 7, which has added PEXPIRETIME.
    fn is_before_redis_7(&mut self, key: &[u8]) -> Result<bool> {
        let reply = self.connection.call(&[b"PEXPIRETIME", key])?;
        Ok(matches!(reply, Reply::Error(text) if text.starts_with("ERR unknown command")))
    }

    /// Asks for the expiries and values of the first of `keys`. Returns the number of these keys.
    fn send_group(&mut self, keys: &[Bytes], is_before_redis_7: bool) -> Result<usize> {
        let mut bytes = 0;
        for (index, key) in keys.iter().enumerate() {
            // Two of the requests contain the key.
            bytes += 2 * key.len() + REQUEST_BYTES;
            if bytes > GROUP_BYTES && index > 0 {
                return Ok(index);
            }

            self.connection.send(&[b"MULTI"])?;
            if is_before_redis_7 {
                self.connection.send(&[b"TIME"])?;
                self.connection.send(&[b"PTTL", key])?;
            } else {
                self.connection.send(&[b"PEXPIRETIME", key])?;
            }
            // DUMP comes last, because a node refuses the commands that follow a very long reply.
            self.connection.send(&[b"DUMP", key])?;
            self.connection.send(&[b"EXEC"])?;
        }
        Ok(keys.len())
    }

    /// Reads the replies to the transaction for one key.
    fn receive_dump(&mut self, is_before_redis_7: bool) -> Result<Option<Content>> {
        // Skip the replies to MULTI and the queued commands. If one is refused, so is EXEC.
        let queued_commands = if is_before_redis_7 { 3 } else { 2 };
        for _ in 0..1 + queued_commands {
            self.connection.receive()?;
        }

        let reply = self.connection.receive()?;
        let (expires_at_ms, payload) = match items(&reply)? {
            [.., Reply::Null] => return Ok(None),
            [at, payload] => (optional_number(at)?, payload),
            [time, ttl, payload] => {
                let now_ms = time_ms(time)?;
                (optional_number(ttl)?.map(|ttl| now_ms + ttl), payload)
            }
            _ => return Err(Error::from_reply(&reply)),
        };

        let value = Value::from_payload(&string(payload)?, usize::MAX)?;
        Ok(Some(Content {
            value,
            expires_at_ms,
            has_field_ttls: false,
        }))
    }

    fn call(&mut self, request: &[&[u8]]) -> Result<Reply, Failure> {
        self.connection
            .call(request)
            .map_err(|error| self.connection_failure(&error))
    }

    fn require_ok(&mut self, request: &[&[u8]]) -> Result<(), Failure> {
        match self.call(request)? {
            Reply::Error(refusal) => Err(self.failure(&refusal)),
            _ => Ok(()),
        }
    }

    fn connection_failure(&self, error: &ClientError) -> Failure {
        if requires_tls(error) {
            return self.failure(&"it requires TLS: write rediss://, and pass --tls-ca");
        }
        self.failure(error)
    }

    fn failure(&self, why: &dyn Display) -> Failure {
        Failure::Copy(format!("the server at {} failed: {why}", self.addr))
    }
}

/// Fails if `reply` is an error. The message names the command and the key of `request`.
pub(super) fn require_success(request: &[Bytes], reply: &Reply) -> Result<(), Failure> {
    if let [command, key, ..] = request
        && let Reply::Error(text) = reply
    {
        let command = command.escape_ascii();
        let key = key.escape_ascii().to_string();
        return Err(Failure::Copy(format!(
            "the target refuses {command} \"{key:.200}\": {text}"
        )));
    }
    Ok(())
}

/// Returns the database with this number; `None` if keyproof does not have it.
pub(super) fn database(number: u64) -> Option<Database> {
    u8::try_from(number).ok().and_then(Database::new)
}
