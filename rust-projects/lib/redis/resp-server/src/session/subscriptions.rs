//! SUBSCRIBE, PSUBSCRIBE, SSUBSCRIBE, and the commands that undo them.

use std::collections::BTreeSet;

use bytes::Bytes;
use commands::Command;
use commands::glob::Pattern;
use commands::messages::{MAX_PATTERN_BYTES, Message};
use resp::{Protocol, Reply};

use super::Session;
use crate::Clients;

/// Maximum memory for the subscriptions of a connection, in bytes.
const MAX_BYTES: usize = 64 << 20;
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

    fn memory_bytes(self, name: &[u8]) -> usize {
        let compiled = usize::from(self == Self::Pattern) * Pattern::max_memory_bytes(name);
        OVERHEAD_BYTES + name.len() + compiled
    }
}

/// The subscriptions of a connection.
#[derive(Debug, Default)]
pub(super) struct Subscriptions {
    /// The channels or patterns of each kind.
    names: [BTreeSet<Bytes>; 3],
    pub(super) bytes: usize,
}

impl Subscriptions {
    pub(super) fn counts(&self) -> [usize; 3] {
        self.names.each_ref().map(BTreeSet::len)
    }
}

impl Session {
    /// Returns true if the client waits for messages.
    pub(crate) fn is_subscribed(&self) -> bool {
        self.subscriptions.bytes > 0
    }

    /// Returns `message` as the client gets it for its subscription `name`; `None` if that
    /// subscription has ended.
    pub(crate) fn notification(
        &self,
        kind: SubscriptionKind,
        name: &Bytes,
        message: &Message,
    ) -> Option<Reply> {
        let name = self.subscriptions.names[kind as usize].get(name)?;
        let mut parts = match kind {
            SubscriptionKind::Channel => vec![Reply::bulk("message")],
            SubscriptionKind::Pattern => vec![Reply::bulk("pmessage"), Reply::Bulk(name.clone())],
            SubscriptionKind::Shard => vec![Reply::bulk("smessage")],
        };
        parts.extend([message.channel.clone(), message.payload.clone()].map(Reply::Bulk));
        Some(Reply::Push(parts))
    }

    /// Ends all subscriptions. The server must call it when the connection closes.
    pub(crate) fn unsubscribe_all(&mut self, clients: &Clients) {
        let all = std::mem::take(&mut self.subscriptions).names;
        for (kind, names) in SubscriptionKind::ALL.into_iter().zip(all) {
            for name in names {
                clients.remove_subscription(self.id, kind, &name);
            }
        }
    }

    /// Executes SUBSCRIBE, PSUBSCRIBE or SSUBSCRIBE.
    pub(super) fn subscribe(&mut self, command: &Command<'_>, clients: &Clients) -> Reply {
        let kind = SubscriptionKind::from_command(command.name());
        let names = &command.args()[1..];

        let bytes: usize = names.iter().map(|name| kind.memory_bytes(name)).sum();
        if self.subscriptions.bytes + bytes > MAX_BYTES {
            return Reply::error(format!(
                "ERR the subscriptions take more than {MAX_BYTES} bytes: use a pattern, or several connections"
            ));
        }
        let is_too_long = |name: &Bytes| name.len() > MAX_PATTERN_BYTES;
        if kind == SubscriptionKind::Pattern && names.iter().any(is_too_long) {
            return Reply::error(format!(
                "ERR a pattern may have at most {MAX_PATTERN_BYTES} bytes"
            ));
        }

        let confirmations = names.iter().map(|name| {
            // Copy the name, because it may keep a large read buffer alive.
            let name = Bytes::copy_from_slice(name);
            if self.subscriptions.names[kind as usize].insert(name.clone()) {
                self.subscriptions.bytes += kind.memory_bytes(&name);
                clients.add_subscription(self.id, kind, &name);
            }
            self.confirmation(command, Reply::Bulk(name))
        });
        Reply::Several(confirmations.collect())
    }

    /// Executes UNSUBSCRIBE, PUNSUBSCRIBE or SUNSUBSCRIBE.
    pub(super) fn unsubscribe(&mut self, command: &Command<'_>, clients: &Clients) -> Reply {
        let kind = SubscriptionKind::from_command(command.name());
        let mut names = command.args()[1..].to_vec();
        // Without arguments, the command ends all subscriptions of its kind.
        if names.is_empty() {
            names.extend(self.subscriptions.names[kind as usize].iter().cloned());
        }
        if names.is_empty() {
            return self.confirmation(command, Reply::Null);
        }

        let confirmations = names.into_iter().map(|name| {
            if self.subscriptions.names[kind as usize].remove(&name) {
                self.subscriptions.bytes -= kind.memory_bytes(&name);
                clients.remove_subscription(self.id, kind, &name);
            }
            self.confirmation(command, Reply::Bulk(name))
        });
        Reply::Several(confirmations.collect())
    }

    fn confirmation(&self, command: &Command<'_>, name: Reply) -> Reply {
        let [channels, patterns, shard_channels] = self.subscriptions.counts();
        let count = match SubscriptionKind::from_command(command.name()) {
            SubscriptionKind::Shard => shard_channels,
            _ => channels + patterns,
        };
        let kind = Reply::bulk(command.name().to_ascii_lowercase());
        Reply::Push(vec![kind, name, Reply::Integer(count as i64)])
    }

    /// Returns the special reply for a subscriber with RESP2, which cannot tell normal replies from
    /// messages; `None` if the command is executed as usual.
    pub(super) fn reply_to_subscriber(&self, command: &Command<'_>) -> Option<Reply> {
        if !self.is_subscribed() || self.protocol == Protocol::Resp3 {
            return None;
        }
        match command.name() {
            _ if command.is_allowed_while_subscribed() => None,
            "PING" => {
                let message = command.args().get(1).cloned().unwrap_or_default();
                Some(Reply::Array(vec![
                    Reply::bulk("pong"),
                    Reply::Bulk(message),
                ]))
            }
            name => Some(Reply::error(format!(
                "ERR {name} is not allowed on a connection with subscriptions: unsubscribe first, or use RESP3"
            ))),
        }
    }
}
