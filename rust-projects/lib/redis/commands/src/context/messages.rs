//! Messages for subscribers, and their format.
//!
//! A command adds a message to its batch, as a value for a reserved key. So a transaction or a
//! script keeps or discards it together with its changes. [`extract`] then takes the messages out
//! of the batch, and the backend passes them to all servers after the commit. They are never
//! stored in an engine.
//!
//! An encoded message is its [`MessageKind`] as one byte, then the channel and the payload as
//! [fields](put_field). Several messages follow each other without a separator.

use bytes::{Buf, BufMut, Bytes};
use storage::{Batch, Op};

use crate::keyspace::{Database, MESSAGE_COLUMN};

/// The channel on which a node of a cluster announces a new leader, as Redis Sentinel does.
pub const NEW_MASTER: &str = "+switch-master";
/// The channel on which a node then announces the former leader as a replica.
pub const NEW_REPLICA: &str = "+slave";
/// Maximum length of a pattern for channels, in bytes. The time of a match grows with the length of
/// the pattern times the length of the channel.
pub const MAX_PATTERN_BYTES: usize = 4 << 10;
pub(crate) const MESSAGE_KEY: &[u8] = &[MESSAGE_COLUMN];
/// The internal subcommand of PUBSUB. It is missing from `syntax.txt`, so clients cannot send it.
pub(crate) const SEND: &str = "SEND-MESSAGES";

/// The receivers of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MessageKind {
    /// The clients that have used SUBSCRIBE or PSUBSCRIBE.
    Plain,
    /// The clients that have used SSUBSCRIBE.
    Shard,
    /// The other servers, which describe their clients for PUBSUB or CLIENT LIST.
    Question,
    /// The server that has sent the question with the same channel.
    Answer,
    /// The other nodes, which learn how many subscribers the sender has.
    Census,
    /// The same, but the nodes first forget the sender's numbers, and then report their own.
    CensusRestart,
    /// All servers, which check the connections of the user that the channel names. The payload is
    /// its new record, or empty after a deletion.
    User,
    /// The server of the client whose id is the channel: see [`Message::own_changes`].
    OwnChanges,
}

impl MessageKind {
    /// All kinds. The position of each one is its value as a number.
    const ALL: [Self; 8] = [
        Self::Plain,
        Self::Shard,
        Self::Question,
        Self::Answer,
        Self::Census,
        Self::CensusRestart,
        Self::User,
        Self::OwnChanges,
    ];
}

/// A message for the subscribers of a channel, or for other servers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Message {
    /// The receivers.
    pub kind: MessageKind,
    /// The name of the channel. Channels do not belong to a database.
    pub channel: Bytes,
    /// The content.
    pub payload: Bytes,
}

impl Message {
    /// Returns the message in the arguments of PUBLISH or SPUBLISH.
    pub(crate) fn from_args(kind: MessageKind, args: &[Bytes]) -> Self {
        Self {
            kind,
            channel: args[1].clone(),
            payload: args[2].clone(),
        }
    }

    /// Returns the message that attributes `changes` to the client `id`, which has asked not to get
    /// invalidations for them. The payload has one field for each change of a key.
    pub fn own_changes(id: u64, changes: &[Op]) -> Self {
        let mut payload = Vec::new();
        for key in changes.iter().filter_map(Database::changed_key) {
            put_field(key, &mut payload);
        }
        Self {
            kind: MessageKind::OwnChanges,
            channel: id.to_string().into(),
            payload: payload.into(),
        }
    }

    /// Returns the message in the format of this module.
    pub fn encode(&self) -> Vec<u8> {
        const OVERHEAD_BYTES: usize = size_of::<u8>() + 2 * size_of::<u32>();

        let mut out = Vec::with_capacity(OVERHEAD_BYTES + self.channel.len() + self.payload.len());
        out.push(self.kind as u8);
        put_field(&self.channel, &mut out);
        put_field(&self.payload, &mut out);
        out
    }

    /// Takes a message from the start of `input`. Returns `None` at the end, or for invalid bytes.
    pub fn decode(input: &mut Bytes) -> Option<Self> {
        Some(Self {
            kind: *MessageKind::ALL.get(usize::from(input.try_get_u8().ok()?))?,
            channel: take_field(input)?,
            payload: take_field(input)?,
        })
    }

    pub(crate) fn add_to(&self, batch: &mut Batch) {
        batch.put(MESSAGE_KEY, self.encode());
    }
}

/// Appends the length of `bytes` as a big-endian `u32`, and then the bytes.
pub fn put_field(bytes: &[u8], out: &mut Vec<u8>) {
    out.put_u32(bytes.len() as u32);
    out.extend_from_slice(bytes);
}

/// Takes the bytes that [`put_field`] has written from the start of `input`.
pub fn take_field(input: &mut Bytes) -> Option<Bytes> {
    let len = input.try_get_u32().ok()? as usize;
    (len <= input.len()).then(|| input.split_to(len))
}

/// Returns true if `op` stands for messages, and not for a change of the data.
#[inline]
pub(super) fn is_message(op: &Op) -> bool {
    matches!(op, Op::Put { key, .. } if key == MESSAGE_KEY)
}

/// Moves the messages among the changes of `batch` from position `start` on to `messages`.
#[inline]
pub fn extract(batch: &mut Batch, start: usize, messages: &mut Vec<u8>) {
    if !batch.ops()[start..].iter().any(is_message) {
        return;
    }

    for op in std::mem::take(batch) {
        match op {
            Op::Put { key, value } if key == MESSAGE_KEY => messages.extend_from_slice(&value),
            change => {
                batch.push(change);
            }
        }
    }
}

/// Returns the internal command with which a server sends encoded `messages` to the others.
pub fn send_command(messages: Vec<u8>) -> Vec<Bytes> {
    vec!["PUBSUB".into(), SEND.into(), messages.into()]
}
