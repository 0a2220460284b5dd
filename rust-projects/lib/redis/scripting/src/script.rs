//! The text of a script, with its hash and the flags in its first line.

use bytes::Bytes;

use crate::{Result, refuse};

pub(crate) struct Script {
    pub(crate) text: Bytes,
    /// The text without a first line such as `#!lua flags=no-writes`.
    pub(crate) code: Bytes,
    /// SHA-1 hash of the text in lower-case hexadecimal digits.
    pub(crate) sha: String,
    /// `None` if the script has no `#!` line.
    pub(crate) flags: Option<Flags>,
}

/// The flags `no-writes` and `allow-oom`. The other flags of Redis have no effect.
#[derive(Clone, Copy, Default)]
pub(crate) struct Flags {
    pub(crate) no_writes: bool,
    pub(crate) allow_oom: bool,
}

impl Script {
    pub(crate) fn parse(text: Bytes) -> Result<Self> {
        Self::with_hash(sha1_hex(&text), text)
    }

    /// Parses a script whose hash is known. Hashing a long script takes longer than running it.
    pub(crate) fn with_hash(sha: String, text: Bytes) -> Result<Self> {
        let (mut code, mut flags) = (text.clone(), None);
        if text.starts_with(b"#!") {
            let Some(end) = memchr::memchr(b'\n', &text) else {
                return refuse("ERR Invalid script shebang");
            };
            flags = Some(parse_flags(&String::from_utf8_lossy(&code.split_to(end)))?);
        }
        Ok(Self {
            sha,
            text,
            code,
            flags,
        })
    }
}

/// Parses a first line that begins with `#!`.
fn parse_flags(line: &str) -> Result<Flags> {
    let mut words = line.split_whitespace();
    if let Some(engine) = words.next().filter(|&word| word != "#!lua") {
        return refuse(format!("ERR Unexpected engine in script shebang: {engine}"));
    }
    let mut found = Flags::default();
    for word in words {
        let Some(flags) = word.strip_prefix("flags=") else {
            return refuse(format!("ERR Unknown lua shebang option: {word}"));
        };
        for flag in flags.split_terminator(',') {
            match flag {
                "no-writes" => found.no_writes = true,
                "allow-oom" => found.allow_oom = true,
                "allow-stale" | "no-cluster" | "allow-cross-slot-keys" => {}
                _ => return refuse(format!("ERR Unexpected flag in script shebang: {flag}")),
            }
        }
    }
    Ok(found)
}

pub(crate) fn sha1_hex(bytes: &[u8]) -> String {
    sha1_smol::Sha1::from(bytes).digest().to_string()
}
