//! The five commands that the servers of the course's milestones understand.

use bytes::Bytes;

use crate::{Limits, Reply};

/// Limits on the requests to a milestone's server. They are lower than those of Redis, so that a
/// client can't make the server use much memory.
pub const LIMITS: Limits = Limits {
    max_args: 1 << 10,
    max_arg_bytes: 16 << 20,
    max_request_bytes: 32 << 20,
    max_inline_bytes: 64 << 10,
};

/// Maximum number of bytes of a command's name that an error reply repeats.
const MAX_NAME_BYTES: usize = 128;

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
    /// The error reply for the client, if the command is unknown or has invalid arguments.
    pub fn parse(args: &[Bytes]) -> Result<Self, Reply> {
        let [name, args @ ..] = args else {
            return Err(Reply::error("ERR the request is empty"));
        };

        // An error reply must be one short line, whatever the client has sent.
        let name = &name[..name.len().min(MAX_NAME_BYTES)];
        let name = name.escape_ascii().to_string().to_ascii_lowercase();

        match (name.as_str(), args) {
            ("ping", []) => Ok(Self::Ping(None)),
            ("ping", [message]) => Ok(Self::Ping(Some(message.clone()))),
            ("set", [key, value]) => Ok(Self::Set(text(key)?, text(value)?)),
            ("get", [key]) => Ok(Self::Get(text(key)?)),
            ("incr", [key]) => Ok(Self::Increment(text(key)?)),
            ("del", [_, ..]) => {
                let keys = args.iter().map(text).collect::<Result<_, _>>()?;
                Ok(Self::Remove(keys))
            }

            ("set", [_, _, ..]) => Err(Reply::error(
                "ERR this server does not support the options of SET: use kvs-server",
            )),
            ("ping" | "set" | "get" | "incr" | "del", _) => Err(Reply::error(format!(
                "ERR wrong number of arguments for '{name}' command"
            ))),
            _ => Err(Reply::error(format!(
                "ERR unknown command '{name}': use kvs-server for more commands of Redis"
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
