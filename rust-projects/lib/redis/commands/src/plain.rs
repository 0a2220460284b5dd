//! The course's string interface over any engine, in the storage format of all servers.
//!
//! # What it is
//!
//! [`set`], [`get`] and [`remove`] for text, and [`Request`], the commands that a server can answer
//! with these three functions. The milestones build their stores and servers on them.
//!
//! # What it guarantees
//!
//! `kvs-server` returns the values that this interface sets, and this interface returns the values
//! that `kvs-server` sets. Expired keys are absent.
//!
//! # Limits
//!
//! It does not delete expired keys from disk; `kvs-server` does. [`remove`] takes two steps: two
//! concurrent calls may both find the key. It uses only database 0. If [`set`] replaces a large
//! value of `kvs-server`, the old chunks stay until FLUSHDB.

use bytes::Bytes;
use resp::{Limits, Reply};
use storage::{Batch, Engine, Reader};

use crate::clock::StoreTime;
use crate::keyspace::{self, Metadata};
use crate::{Command, Database};

/// Limits on the requests to a milestone's server. They are lower than those of Redis, so that a
/// client can't make the server use much memory.
pub const LIMITS: Limits = Limits {
    max_args: 1 << 10,
    max_arg_bytes: 16 << 20,
    max_request_bytes: 32 << 20,
    max_inline_bytes: 64 << 10,
};

/// An error of a store of strings.
#[derive(Debug, Clone, thiserror::Error)]
pub enum Error {
    /// The key to remove does not exist. Nothing was changed.
    #[error("Key not found")]
    KeyNotFound,
    /// The engine failed, or the stored data has an unknown format.
    #[error(transparent)]
    Store(#[from] crate::Error),
    /// The value is not text. Read it with a client that accepts any bytes, such as `kvs-client`.
    #[error("the value of key {key:?} is not UTF-8 text")]
    NotText {
        /// The key whose value is not text.
        key: String,
    },
}

impl From<storage::Error> for Error {
    fn from(error: storage::Error) -> Self {
        Self::Store(error.into())
    }
}

/// Sets `key` to `value` without an expiry.
///
/// # Errors
/// [`Error::Store`] if the engine could not write.
pub fn set(engine: &dyn Engine, key: &str, value: &str) -> Result<(), Error> {
    Ok(engine.write(&set_batch(key, value))?)
}

/// Returns the changes of [`set`], without writing them.
pub fn set_batch(key: &str, value: &str) -> Batch {
    let mut batch = Batch::new();
    keyspace::set(&mut batch, key.as_bytes(), value.as_bytes(), None);
    batch
}

/// Returns the value of `key` at `now_ms`, in milliseconds since 1970.
///
/// # Errors
/// [`Error::Store`] if the value can't be read; [`Error::NotText`] if it is not UTF-8.
pub fn get(reader: &dyn Reader, key: &str, now_ms: u64) -> Result<Option<String>, Error> {
    let Some(metadata) = live_metadata(reader, key.as_bytes(), now_ms)? else {
        return Ok(None);
    };
    match String::from_utf8(metadata.into_payload(reader, key.as_bytes())?.into()) {
        Ok(text) => Ok(Some(text)),
        Err(_) => Err(Error::NotText {
            key: key.to_owned(),
        }),
    }
}

/// Returns the metadata of `key` unless the key has expired when the wall clock shows `wall_ms`.
fn live_metadata(reader: &dyn Reader, key: &[u8], wall_ms: u64) -> crate::Result<Option<Metadata>> {
    let metadata = Metadata::read(reader, Database::default(), key)?;
    match metadata
        .as_ref()
        .and_then(|metadata| metadata.expires_at_ms)
    {
        Some(at) if StoreTime::load(reader)?.resume(wall_ms).has_passed(at) => Ok(None),
        _ => Ok(metadata),
    }
}

/// Removes `key`.
///
/// # Errors
/// [`Error::KeyNotFound`] if the key does not exist at `now_ms`; [`Error::Store`] if the engine
/// could not read or write.
pub fn remove(engine: &dyn Engine, key: &str, now_ms: u64) -> Result<(), Error> {
    let batch = remove_batch(engine, key, now_ms)?.ok_or(Error::KeyNotFound)?;
    Ok(engine.write(&batch)?)
}

/// Returns the changes of [`remove`], without writing them; `None` if the key does not exist.
///
/// # Errors
/// [`Error::Store`] if the key can't be read.
pub fn remove_batch(reader: &dyn Reader, key: &str, now_ms: u64) -> Result<Option<Batch>, Error> {
    let Some(metadata) = live_metadata(reader, key.as_bytes(), now_ms)? else {
        return Ok(None);
    };
    let mut batch = Batch::new();
    metadata.remove(reader, Database::default(), key.as_bytes(), &mut batch)?;
    Ok(Some(batch))
}

/// A request to a store of strings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Request {
    /// PING, with an optional message to return.
    Ping(Option<Bytes>),
    /// SET of a key, without options.
    Set(String, String),
    /// GET of a key.
    Get(String),
    /// DEL of one or more keys.
    Remove(Vec<String>),
    /// INCR of a key.
    Increment(String),
}

impl Request {
    /// Parses `args`, which begin with the name of the command.
    ///
    /// # Errors
    /// The error reply for the client, if the command is unknown, is supported only by
    /// `kvs-server`, or has invalid arguments.
    pub fn parse(args: &[Bytes]) -> Result<Self, Reply> {
        let command = Command::parse(args)?;
        match (command.name(), &args[1..]) {
            ("PING", []) => Ok(Self::Ping(None)),
            ("PING", [message]) => Ok(Self::Ping(Some(message.clone()))),
            ("SET", [key, value]) => Ok(Self::Set(text(key)?, text(value)?)),
            ("GET", [key]) => Ok(Self::Get(text(key)?)),
            ("INCR", [key]) => Ok(Self::Increment(text(key)?)),
            ("DEL", keys) => Ok(Self::Remove(
                keys.iter().map(text).collect::<Result<_, _>>()?,
            )),
            (name, args) => Err(Reply::error(format!(
                "ERR this server has no {name} with {} argument(s): use kvs-server",
                args.len()
            ))),
        }
    }
}

fn text(bytes: &Bytes) -> Result<String, Reply> {
    String::from_utf8(bytes.to_vec())
        .map_err(|_| Reply::error("ERR keys and values of this server are UTF-8 text"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Context, LocalState};
    use storage::MemoryEngine;

    fn args(words: &[&'static str]) -> Vec<Bytes> {
        words.iter().map(|&word| word.into()).collect()
    }

    fn parse(words: &[&'static str]) -> Result<Request, Reply> {
        Request::parse(&args(words))
    }

    fn refusal(words: &[&'static str]) -> String {
        match parse(words) {
            Err(Reply::Error(message)) => message.into_owned(),
            other => panic!("{words:?} gave {other:?}"),
        }
    }

    #[test]
    fn value_is_found_until_its_key_is_removed() {
        let engine = MemoryEngine::new();
        assert_eq!(get(&engine, "k", 0).unwrap(), None);
        set(&engine, "k", "1").unwrap();
        set(&engine, "k", "2").unwrap();
        assert_eq!(get(&engine, "k", 0).unwrap().as_deref(), Some("2"));
        remove(&engine, "k", 0).unwrap();
        assert!(matches!(remove(&engine, "k", 0), Err(Error::KeyNotFound)));
        assert_eq!(get(&engine, "k", 0).unwrap(), None);
    }

    #[test]
    fn an_expired_key_is_not_found() {
        let engine = MemoryEngine::new();
        let mut batch = Batch::new();
        keyspace::set(&mut batch, b"k", b"v", Some(1000));
        engine.write(&batch).unwrap();
        assert_eq!(get(&engine, "k", 1000).unwrap().as_deref(), Some("v"));
        assert_eq!(get(&engine, "k", 1001).unwrap(), None);
        assert!(matches!(
            remove(&engine, "k", 1001),
            Err(Error::KeyNotFound)
        ));
    }

    #[test]
    fn non_utf8_value_is_reported_with_its_key() {
        let engine = MemoryEngine::new();
        let mut batch = Batch::new();
        keyspace::set(&mut batch, b"k", b"\xff", None);
        engine.write(&batch).unwrap();
        let error = get(&engine, "k", 0).unwrap_err();
        assert!(matches!(error, Error::NotText { key } if key == "k"));
    }

    #[test]
    fn library_functions_and_redis_commands_share_the_same_data() {
        let engine = MemoryEngine::new();
        let local = LocalState::default();
        let execute = |words: &[&'static str]| {
            let args = args(words);
            let context = Context::unlimited(&engine, &local);
            let mut batch = Batch::new();
            let reply = crate::execute(&Command::parse(&args).unwrap(), &context, &mut batch);
            engine.write(&batch).unwrap();
            reply.unwrap()
        };
        set(&engine, "ours", "1").unwrap();
        assert_eq!(execute(&["GET", "ours"]), Reply::bulk("1"));
        execute(&["SET", "theirs", "2"]);
        assert_eq!(get(&engine, "theirs", 0).unwrap().as_deref(), Some("2"));
    }

    #[test]
    fn ping_set_get_and_del_are_parsed_in_upper_or_lower_case() {
        assert_eq!(parse(&["ping"]), Ok(Request::Ping(None)));
        assert_eq!(parse(&["PING", "x"]), Ok(Request::Ping(Some("x".into()))));
        assert_eq!(
            parse(&["Set", "k", "v"]),
            Ok(Request::Set("k".into(), "v".into()))
        );
        assert_eq!(parse(&["get", "k"]), Ok(Request::Get("k".into())));
        assert_eq!(
            parse(&["del", "a", "b"]),
            Ok(Request::Remove(vec!["a".into(), "b".into()]))
        );
    }

    #[test]
    fn unsupported_requests_get_an_error_reply() {
        assert!(refusal(&["get"]).starts_with("ERR wrong number of arguments for 'get'"));
        assert!(refusal(&["nonsense"]).starts_with("ERR unknown command 'nonsense'"));
        assert!(refusal(&["set", "k", "v", "ex", "1"]).contains("use kvs-server"));
        assert!(refusal(&["hello", "3"]).contains("use kvs-server"));
        assert!(refusal(&[]).starts_with("ERR"));
        let not_text = [Bytes::from_static(b"get"), Bytes::from_static(b"\xff")];
        assert!(Request::parse(&not_text).is_err());
    }
}
