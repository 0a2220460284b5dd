//! The text of a script, with its hash and the flags in its first line.

use bytes::Bytes;

use crate::{Result, refuse};

/// Maximum length of a script. Lua's compiler cannot be interrupted, and its time can grow with the square of the length.
const MAX_SCRIPT_BYTES: usize = 64 << 10;

pub(crate) struct Script {
    pub(crate) text: Bytes,
    /// The text without a first line such as `#!lua flags=no-writes`.
    pub(crate) code: Bytes,
    /// SHA-1 hash of the text in lower-case hexadecimal digits.
    pub(crate) sha: String,
    pub(crate) is_read_only: bool,
}

impl Script {
    pub(crate) fn parse(text: Bytes) -> Result<Self> {
        if text.len() > MAX_SCRIPT_BYTES {
            return refuse(format!(
                "ERR the script is {} bytes long, the limit is {MAX_SCRIPT_BYTES}: pass data as arguments",
                text.len()
            ));
        }
        let (mut code, mut is_read_only) = (text.clone(), false);
        if text.starts_with(b"#!") {
            let Some(end) = memchr::memchr(b'\n', &text) else {
                return refuse("ERR Invalid script shebang");
            };
            is_read_only = forbids_writes(&String::from_utf8_lossy(&code.split_to(end)))?;
        }
        Ok(Self {
            sha: sha1_hex(&text),
            text,
            code,
            is_read_only,
        })
    }
}

/// Checks a first line that begins with `#!`. Returns true if it has the flag `no-writes`. The other flags of Redis have no effect.
fn forbids_writes(line: &str) -> Result<bool> {
    let mut words = line.split_whitespace();
    if let Some(engine) = words.next().filter(|&word| word != "#!lua") {
        return refuse(format!("ERR Unexpected engine in script shebang: {engine}"));
    }
    let mut forbids = false;
    for word in words {
        let Some(flags) = word.strip_prefix("flags=") else {
            return refuse(format!("ERR Unknown lua shebang option: {word}"));
        };
        for flag in flags.split_terminator(',') {
            match flag {
                "no-writes" => forbids = true,
                "allow-oom" | "allow-stale" | "no-cluster" | "allow-cross-slot-keys" => {}
                _ => return refuse(format!("ERR Unexpected flag in script shebang: {flag}")),
            }
        }
    }
    Ok(forbids)
}

pub(crate) fn sha1_hex(bytes: &[u8]) -> String {
    sha1_smol::Sha1::from(bytes).digest().to_string()
}
