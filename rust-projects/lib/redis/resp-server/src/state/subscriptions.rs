//! The channels and patterns to which a connection has subscribed.

use std::collections::BTreeSet;

use bytes::Bytes;
use commands::glob::Pattern;
use resp::Reply;

use super::Session;

/// Approximate memory for a subscription without its name, in bytes.
const OVERHEAD_BYTES: usize = 384;

/// The command that has made a subscription.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SubscriptionKind {
    /// SUBSCRIBE.
    Channel,
    /// PSUBSCRIBE.
    Pattern,
    /// SSUBSCRIBE.
    Shard,
}

impl SubscriptionKind {
    /// All kinds. The position of each one is its value as a number.
    pub(crate) const ALL: [Self; 3] = [Self::Channel, Self::Pattern, Self::Shard];

    /// Returns the kind that a command such as PUNSUBSCRIBE changes.
    pub(crate) fn from_command(command: &str) -> Self {
        match command {
            "PSUBSCRIBE" | "PUNSUBSCRIBE" => Self::Pattern,
            "SSUBSCRIBE" | "SUNSUBSCRIBE" => Self::Shard,
            _ => Self::Channel,
        }
    }

    /// Returns the name of the command that makes such a subscription.
    pub(crate) fn command(self) -> &'static str {
        match self {
            Self::Channel => "SUBSCRIBE",
            Self::Pattern => "PSUBSCRIBE",
            Self::Shard => "SSUBSCRIBE",
        }
    }

    pub(crate) fn memory_bytes(self, name: &[u8]) -> usize {
        let compiled = usize::from(self == Self::Pattern) * Pattern::max_memory_bytes(name);
        OVERHEAD_BYTES + name.len() + compiled
    }
}

/// The subscriptions of a connection.
#[derive(Debug, Default)]
pub(crate) struct Subscriptions {
    /// The channels or patterns of each kind.
    pub(crate) names: [BTreeSet<Bytes>; 3],
    pub(crate) bytes: usize,
}

impl Subscriptions {
    pub(crate) fn counts(&self) -> [usize; 3] {
        self.names.each_ref().map(BTreeSet::len)
    }
}

impl Session {
    /// Returns true if the client waits for messages.
    pub(crate) fn is_subscribed(&self) -> bool {
        self.subscriptions.bytes > 0
    }

    /// Returns the parts before the payload of a message on `channel`, as the client gets it for
    /// its subscription `name`; `None` if that subscription has ended.
    pub(crate) fn message_header(
        &self,
        kind: SubscriptionKind,
        name: &Bytes,
        channel: &Bytes,
    ) -> Option<Vec<Reply>> {
        let name = self.subscriptions.names[kind as usize].get(name)?;
        let mut parts = match kind {
            SubscriptionKind::Channel => vec![Reply::bulk("message")],
            SubscriptionKind::Pattern => vec![Reply::bulk("pmessage"), Reply::Bulk(name.clone())],
            SubscriptionKind::Shard => vec![Reply::bulk("smessage")],
        };
        parts.push(Reply::Bulk(channel.clone()));
        Some(parts)
    }
}
