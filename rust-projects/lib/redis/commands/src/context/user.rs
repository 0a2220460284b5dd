//! A user, the rules that change it, and its record.
//!
//! A record is text: the generation, the name, and the rules that create the user, as in
//! `7 reader on #<SHA-256 of a password> ~app:* resetchannels -@all +@read`.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use resp::Reply;
use sha2::{Digest, Sha256};
use storage::Reader;
use subtle::ConstantTimeEq;

use super::restrictions;
use crate::glob::{Case, Pattern};
use crate::keyspace::USER_COLUMN;
use crate::{Error, Result};

/// The name of the user that `AUTH password` means.
pub const DEFAULT_USER: &str = "default";
const MAX_NAME_BYTES: usize = 256;
/// Maximum size of a record. Each request of the user reads it.
const MAX_RECORD_BYTES: usize = 16 << 10;
const SYNTAX: &str = "Syntax error";

/// The result of a change; the error is a message for the client.
pub(crate) type RuleResult<T = ()> = std::result::Result<T, &'static str>;

/// The passwords and permissions of a user.
#[derive(Default)]
pub struct User {
    name: String,
    pub(crate) generation: u64,
    pub(crate) is_enabled: bool,
    accepts_any_password: bool,
    /// SHA-256 of each password, in hexadecimal.
    hashes: Vec<String>,
    pub(crate) keys: Vec<Grant>,
    pub(crate) channels: Vec<Grant>,
    /// Rules such as `+@read` or `-client|kill`. The last one that covers a command decides.
    pub(crate) commands: Vec<String>,
    record: Bytes,
}

/// Access to the keys or channels that match a pattern.
pub(crate) struct Grant {
    pub(crate) text: String,
    pub(crate) pattern: Pattern,
    /// A combination of [`READ`] and [`WRITE`].
    pub(crate) access: u8,
}

pub(crate) const READ: u8 = 1;
pub(crate) const WRITE: u8 = 2;

pub(crate) fn engine_key(name: &[u8]) -> Vec<u8> {
    [&[USER_COLUMN], name].concat()
}

impl User {
    /// Returns a disabled user without passwords and permissions.
    pub(crate) fn new(name: &[u8]) -> RuleResult<Self> {
        let name = word(name).filter(|name| (1..=MAX_NAME_BYTES).contains(&name.len()));
        let name = name.ok_or("ERR Usernames can't contain spaces or null characters, and must have 1 to 256 bytes of UTF-8")?;
        Ok(Self {
            name: name.to_owned(),
            commands: vec!["-@all".to_owned()],
            ..Self::default()
        })
    }

    /// Returns the user `default` for ACL LIST, without its password.
    pub(crate) fn built_in() -> Self {
        Self::from_record("0 default on ~* &* +@all".into()).expect("these rules are valid")
    }

    /// Returns the user `name` of the configuration, or else the stored one.
    pub(crate) fn read(reader: &dyn Reader, name: &[u8]) -> Result<Option<Self>> {
        if let Some(configured) = restrictions::user(name) {
            return Self::from_record(configured.record.clone()).map(Some);
        }
        if Self::new(name).is_err() {
            return Ok(None);
        }
        reader
            .get(&engine_key(name))?
            .map(Self::from_record)
            .transpose()
    }

    /// Parses a [`User::record`].
    ///
    /// # Errors
    /// [`Error::InvalidUser`].
    pub fn from_record(record: Bytes) -> Result<Self> {
        let parse = || {
            let mut words = record.split(|&byte| byte == b' ');
            let generation = word(words.next()?)?.parse().ok()?;
            let mut user = Self::new(words.next()?).ok()?;
            words.try_for_each(|rule| user.apply(rule)).ok()?;
            Some(Self { generation, ..user })
        };

        let user = parse().ok_or(Error::InvalidUser)?;
        Ok(Self { record, ..user })
    }

    /// Returns the bytes from which this user was read.
    pub fn record(&self) -> &Bytes {
        &self.record
    }

    pub(crate) fn encode(&self) -> RuleResult<String> {
        let record = format!("{} {self}", self.generation);
        if record.len() > MAX_RECORD_BYTES {
            return Err("ERR the rules of a user may take at most 16 KiB: use fewer patterns");
        }
        Ok(record)
    }

    /// Returns the name with which the user logs in.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns a number that changes when the user is enabled or disabled, and is never used again.
    /// A login is valid for one generation, so a new user with the same name revives no old login.
    pub fn generation(&self) -> u64 {
        self.generation
    }

    /// Returns this user as it is stored in `reader`; `None` if it was deleted or disabled.
    ///
    /// # Errors
    /// Reading failed, or the record is invalid.
    pub fn current(self: &Arc<Self>, reader: &dyn Reader) -> Result<Option<Arc<Self>>> {
        if self.is_configured() {
            return Ok(Some(Arc::clone(self)));
        }
        Ok(match reader.get(&engine_key(self.name.as_bytes()))? {
            Some(record) if record == self.record => Some(Arc::clone(self)),
            Some(record) => Some(Arc::new(Self::from_record(record)?))
                .filter(|new| new.generation == self.generation),
            None => None,
        })
    }

    /// Returns true if the server's configuration defines this user, which therefore never changes.
    #[inline]
    pub fn is_configured(&self) -> bool {
        restrictions::user(self.name.as_bytes()).is_some()
    }

    /// Returns true unless the user is `off`.
    pub fn is_enabled(&self) -> bool {
        self.is_enabled
    }

    /// Returns true if the user has the rule `nopass`.
    pub fn accepts_any_password(&self) -> bool {
        self.accepts_any_password
    }

    pub(crate) fn may_do_everything(&self) -> bool {
        covers_all(&self.keys) && covers_all(&self.channels) && self.commands == ["+@all"]
    }

    /// Returns true if the user can log in with `password`. Compares in constant time.
    pub fn accepts(&self, password: &[u8]) -> bool {
        let given = hash(password);
        let matches = |known: &String| known.as_bytes().ct_eq(given.as_bytes()).into();
        self.is_enabled && (self.accepts_any_password || self.hashes.iter().any(matches))
    }

    /// Applies one rule of ACL SETUSER.
    pub(crate) fn apply(&mut self, rule: &[u8]) -> RuleResult {
        match rule {
            [] => {}
            [b'>', password @ ..] => self.add_hash(hash(password)),
            [b'#', hash @ ..] => self.add_hash(checked_hash(hash)?.to_owned()),
            [b'<', password @ ..] => self.remove_hash(&hash(password))?,
            [b'!', hash @ ..] => self.remove_hash(checked_hash(hash)?)?,
            [b'~', pattern @ ..] => grant(&mut self.keys, pattern, READ | WRITE)?,
            [b'&', pattern @ ..] => grant(&mut self.channels, pattern, READ | WRITE)?,
            [b'%', rest @ ..] => {
                let (letters, pattern) = word(rest)
                    .and_then(|rest| rest.split_once('~'))
                    .ok_or(SYNTAX)?;
                let access = match &letters.to_ascii_uppercase()[..] {
                    "R" => READ,
                    "W" => WRITE,
                    "RW" | "WR" => READ | WRITE,
                    _ => return Err(SYNTAX),
                };
                grant(&mut self.keys, pattern.as_bytes(), access)?;
            }
            [b'+' | b'-', ..] => {
                let rule = word(rule).ok_or(SYNTAX)?.to_ascii_lowercase();
                // Drop the rules that the new one overrides.
                self.commands
                    .retain(|old| &rule[1..] != "@all" && old[1..] != rule[1..]);
                self.commands.push(rule);
            }
            [b'(', ..] => {
                return Err("Selectors are not supported: use %R~ and %W~, or several users");
            }
            _ => self.apply_keyword(&rule.to_ascii_lowercase())?,
        }

        Ok(())
    }

    fn apply_keyword(&mut self, keyword: &[u8]) -> RuleResult {
        match keyword {
            b"on" | b"off" => self.is_enabled = keyword == b"on",
            b"nopass" | b"resetpass" => {
                self.hashes.clear();
                self.accepts_any_password = keyword == b"nopass";
            }
            b"allkeys" => self.apply(b"~*")?,
            b"allchannels" => self.apply(b"&*")?,
            b"allcommands" => self.apply(b"+@all")?,
            b"nocommands" => self.apply(b"-@all")?,
            b"resetkeys" => self.keys.clear(),
            b"resetchannels" => self.channels.clear(),
            b"reset" => {
                *self = Self {
                    generation: self.generation,
                    ..Self::new(self.name.as_bytes())?
                }
            }
            // These take no right away: a user has all databases and no selectors or roles, and
            // RESTORE always checks its payload. Redis and Valkey write them into their files.
            b"alldbs"
            | b"clearselectors"
            | b"resetroles"
            | b"sanitize-payload"
            | b"skip-sanitize-payload" => {}
            b"resetdbs" | [b'd', b'b', b'=', ..] => {
                return Err("Permissions for databases are not supported: use key patterns");
            }
            [b'r', b'o', b'l', b'e', b'=', ..] => {
                return Err("Roles are not supported: give the role's rules to the user");
            }
            _ => return Err(SYNTAX),
        }
        Ok(())
    }

    fn add_hash(&mut self, hash: String) {
        self.accepts_any_password = false;
        if !self.hashes.contains(&hash) {
            self.hashes.push(hash);
        }
    }

    fn remove_hash(&mut self, hash: &str) -> RuleResult {
        let Some(position) = self.hashes.iter().position(|known| known == hash) else {
            return Err("The password you are trying to remove from the user does not exist");
        };
        self.hashes.remove(position);
        Ok(())
    }

    /// Returns the reply to ACL GETUSER.
    pub(crate) fn describe(&self) -> Reply {
        let fields = [
            ("flags", Reply::Set(self.flags().map(Reply::bulk).collect())),
            (
                "passwords",
                Reply::Array(self.hashes.iter().cloned().map(Reply::bulk).collect()),
            ),
            ("commands", Reply::bulk(self.commands.join(" "))),
            ("keys", Reply::bulk(rules(&self.keys, '~').join(" "))),
            (
                "channels",
                Reply::bulk(rules(&self.channels, '&').join(" ")),
            ),
            ("selectors", Reply::Array(Vec::new())),
        ];
        Reply::Map(
            fields
                .map(|(name, value)| (Reply::bulk(name), value))
                .into(),
        )
    }

    fn flags(&self) -> impl Iterator<Item = String> {
        let state = if self.is_enabled { "on" } else { "off" };
        let flags = std::iter::once(state).chain(self.accepts_any_password.then_some("nopass"));
        flags.map(str::to_owned)
    }
}

/// Writes the name, and the rules that create the user.
impl fmt::Display for User {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut words: Vec<_> = self.flags().collect();
        words.extend(self.hashes.iter().map(|hash| format!("#{hash}")));
        words.extend(rules(&self.keys, '~'));
        if !covers_all(&self.channels) {
            words.push("resetchannels".to_owned());
        }
        words.extend(rules(&self.channels, '&'));
        write!(
            f,
            "{} {} {}",
            self.name,
            words.join(" "),
            self.commands.join(" ")
        )
    }
}

impl fmt::Debug for User {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "User({})", self.name)
    }
}

impl PartialEq for User {
    fn eq(&self, other: &Self) -> bool {
        self.record == other.record
    }
}

fn covers_all(grants: &[Grant]) -> bool {
    matches!(grants, [only] if only.text == "*" && only.access == READ | WRITE)
}

/// Adds `access` for `pattern` to `grants`, and merges it with an earlier grant of this pattern.
fn grant(grants: &mut Vec<Grant>, pattern: &[u8], mut access: u8) -> RuleResult {
    let text = word(pattern).ok_or(SYNTAX)?.to_owned();
    if covers_all(grants) && (text != "*" || access != READ | WRITE) {
        return Err(
            "A pattern after the pattern * has no effect: begin with resetkeys or resetchannels",
        );
    }

    if let Some(position) = grants.iter().position(|old| old.text == text) {
        access |= grants.remove(position).access;
    }
    if text == "*" && access == READ | WRITE {
        grants.clear();
    }

    let pattern = Pattern::new(pattern, Case::Sensitive);
    grants.push(Grant {
        text,
        pattern,
        access,
    });
    Ok(())
}

fn rules(grants: &[Grant], sign: char) -> Vec<String> {
    let rule = |grant: &Grant| match grant.access {
        READ => format!("%R{sign}{}", grant.text),
        WRITE => format!("%W{sign}{}", grant.text),
        _ => format!("{sign}{}", grant.text),
    };
    grants.iter().map(rule).collect()
}

/// Returns `bytes` as text if they can be one word of a record.
fn word(bytes: &[u8]) -> Option<&str> {
    str::from_utf8(bytes)
        .ok()
        .filter(|text| text.bytes().all(|byte| byte > b' '))
}

fn hash(password: &[u8]) -> String {
    hex::encode(Sha256::digest(password))
}

fn checked_hash(hash: &[u8]) -> RuleResult<&str> {
    let is_valid = hash.len() == 64
        && hash
            .iter()
            .all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f'));
    word(hash).filter(|_| is_valid).ok_or("The password hash must be exactly 64 characters and contain only lowercase hexadecimal characters")
}
