//! The answer of a server to one event. `raft-protocol.md` of the course describes the fields.

use std::fmt;

use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Map, Value};

/// The keys and values that survive a crash.
pub(super) type Disk = Map<String, Value>;

#[derive(Clone, Copy, Default, PartialEq, Eq, Hash, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Role {
    #[default]
    Follower,
    Candidate,
    Leader,
}

impl fmt::Display for Role {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Follower => "follower",
            Self::Candidate => "candidate",
            Self::Leader => "leader",
        })
    }
}

#[derive(Default, Deserialize, Serialize)]
pub(super) struct Answer {
    pub role: Role,
    pub term: u64,
    #[serde(deserialize_with = "rounded_up")]
    pub wake: u64,
    #[serde(
        default,
        deserialize_with = "or_empty",
        skip_serializing_if = "Vec::is_empty"
    )]
    pub send: Vec<Outgoing>,
    #[serde(
        default,
        deserialize_with = "or_empty",
        skip_serializing_if = "Map::is_empty"
    )]
    pub write: Disk,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub install: Option<Install>,
    #[serde(
        default,
        deserialize_with = "or_empty",
        skip_serializing_if = "Vec::is_empty"
    )]
    pub apply: Vec<Apply>,
    #[serde(
        default,
        deserialize_with = "or_empty",
        skip_serializing_if = "Vec::is_empty"
    )]
    pub reply: Vec<Reply>,
}

#[derive(Clone, Deserialize, Serialize)]
pub(super) struct Outgoing {
    pub to: u64,
    pub message: Value,
}

#[derive(Deserialize, Serialize)]
pub(super) struct Install {
    pub index: u64,
    pub state: Value,
}

#[derive(Deserialize, Serialize)]
pub(super) struct Apply {
    pub index: u64,
    #[serde(default)]
    pub command: Value,
}

#[derive(Clone, Deserialize, Serialize)]
pub(super) struct Reply {
    pub client: u64,
    pub number: u64,
    #[serde(default)]
    pub result: Value,
}

/// Accepts a time with a fraction, as many random number generators return.
fn rounded_up<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
    Ok(f64::deserialize(deserializer)?.ceil() as u64)
}

/// Accepts `null` for an empty list, as Go prints it.
fn or_empty<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(
    deserializer: D,
) -> Result<T, D::Error> {
    Ok(Option::deserialize(deserializer)?.unwrap_or_default())
}

/// Changes `disk` as the field `write` of an answer says.
pub(super) fn write(disk: &mut Disk, changes: &Disk) {
    for (key, value) in changes {
        match value {
            Value::Null => disk.remove(key),
            _ => disk.insert(key.clone(), value.clone()),
        };
    }
}

/// Returns the size of `disk` in bytes, without the key `snapshot`.
pub(super) fn log_size(disk: &Disk) -> usize {
    let log = disk.iter().filter(|(key, _)| *key != "snapshot");
    log.map(|(key, value)| key.len() + value.to_string().len())
        .sum()
}

/// Returns a command of 100 bytes, so that the size of a log hardly depends on its format.
pub(super) fn long_command(name: &str) -> String {
    format!("{name:.<100}")
}

/// Returns `text` with three dots in place of the padding of each long command.
pub(super) fn without_padding(text: &str) -> String {
    let mut dots = 0;
    let is_kept = |c: &char| {
        dots = if *c == '.' { dots + 1 } else { 0 };
        dots <= 3
    };
    text.chars().filter(is_kept).collect()
}
