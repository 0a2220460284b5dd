//! The text of a script, with its hash and the flags in its first line.

use bytes::Bytes;

use super::{Result, refuse};

pub(super) struct Script {
    pub(super) text: Bytes,
    /// The text without a first line such as `#!lua flags=no-writes`.
    pub(super) code: Bytes,
    /// SHA-1 hash of the text in lower-case hexadecimal digits.
    pub(super) sha: String,
    /// `None` for a library, and if the script has no `#!` line.
    pub(super) flags: Option<Flags>,
    pub(super) kind: Kind,
}

#[derive(Clone, Copy)]
pub(super) enum Kind {
    /// A script for EVAL.
    Script,
    /// A library of stored functions.
    Library,
}

impl Kind {
    /// Returns the name of the code in error messages, as in Redis.
    pub(super) const fn chunk_name(self) -> &'static str {
        match self {
            Self::Script => "@user_script",
            Self::Library => "@user_function",
        }
    }
}

/// The flags of a script or a function. Only the first two of [`Flags::NAMES`] have an effect.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Flags {
    /// One bit for each of [`Flags::NAMES`], beginning with the lowest one.
    pub(super) bits: u8,
}

impl Flags {
    const NAMES: [&str; 5] = [
        "no-writes",
        "allow-oom",
        "allow-stale",
        "no-cluster",
        "allow-cross-slot-keys",
    ];

    /// Returns these flags and the one called `name`; `None` if there is no such flag.
    pub(super) fn with(self, name: &str) -> Option<Self> {
        let position = Self::NAMES.iter().position(|known| *known == name)?;
        let bits = self.bits | 1 << position;
        Some(Self { bits })
    }

    pub(super) fn has(self, name: &str) -> bool {
        self.with(name) == Some(self)
    }

    pub(super) fn names(self) -> impl Iterator<Item = &'static str> {
        Self::NAMES.into_iter().filter(move |name| self.has(name))
    }
}

impl Script {
    pub(super) fn parse(text: Bytes) -> Result<Self> {
        Self::with_hash(sha1_hex(&text), text)
    }

    /// Parses a script whose hash is known. Hashing a long script takes longer than running it.
    pub(super) fn with_hash(sha: String, text: Bytes) -> Result<Self> {
        let mut code = text.clone();
        let mut flags = None;
        if text.starts_with(b"#!") {
            let Some(end) = memchr::memchr(b'\n', &text) else {
                return refuse("ERR Invalid script shebang");
            };
            // The line break stays in `code`, so that errors have the right line numbers.
            flags = Some(parse_flags(&String::from_utf8_lossy(&code.split_to(end)))?);
        }

        Ok(Self {
            sha,
            text,
            code,
            flags,
            kind: Kind::Script,
        })
    }

    /// Returns the script of a library, whose first line has `first_line_bytes`.
    pub(super) fn library(text: Bytes, first_line_bytes: usize) -> Self {
        Self {
            sha: sha1_hex(&text),
            code: text.slice(first_line_bytes..),
            text,
            flags: None,
            kind: Kind::Library,
        }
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
            match found.with(flag) {
                Some(more) => found = more,
                None => return refuse(format!("ERR Unexpected flag in script shebang: {flag}")),
            }
        }
    }
    Ok(found)
}

pub(super) fn sha1_hex(bytes: &[u8]) -> String {
    let digest = sha1_smol::Sha1::from(bytes).digest().bytes();
    let digits = digest.into_iter().flat_map(|byte| [byte >> 4, byte & 0xf]);
    digits
        .map(|digit| char::from(b"0123456789abcdef"[usize::from(digit)]))
        .collect()
}
