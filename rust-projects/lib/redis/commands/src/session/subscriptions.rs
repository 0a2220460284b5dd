//! SUBSCRIBE and PSUBSCRIBE for the channels on which Redis Sentinel announces a new master.
//! Clients cannot publish messages.

use bytes::Bytes;
use resp::{Protocol, Reply};

use super::state::Subscription;
use super::{Endpoint, Session};
use crate::Command;
use crate::glob::{Case, Pattern};

const NEW_MASTER: &str = "+switch-master";
const NEW_REPLICA: &str = "+slave";
/// Maximum number of channels and patterns of a connection, and in a request.
const MAX_NAMES: usize = 32;
const MAX_NAME_BYTES: usize = 128;

impl Subscription {
    fn new(name: &[u8], is_pattern: bool) -> Self {
        let mut channels = vec![NEW_MASTER, NEW_REPLICA];
        if is_pattern {
            let pattern = Pattern::for_texts(name, Case::Sensitive, NEW_MASTER.len());
            channels.retain(|channel| pattern.matches(channel.as_bytes()));
        } else {
            channels.retain(|channel| channel.as_bytes() == name);
        }
        Self {
            is_pattern,
            // Copy the name, because it may keep a large read buffer alive.
            name: Bytes::copy_from_slice(name),
            channels,
        }
    }

    fn message(&self, channel: &'static str, text: &str) -> Reply {
        let mut parts = if self.is_pattern {
            vec![Reply::bulk("pmessage"), Reply::Bulk(self.name.clone())]
        } else {
            vec![Reply::bulk("message")]
        };
        parts.extend([Reply::bulk(channel), Reply::bulk(text.to_owned())]);
        Reply::Push(parts)
    }
}

impl Session {
    /// Returns true if the client waits for [`Session::failover_messages`].
    pub fn is_subscribed(&self) -> bool {
        !self.subscriptions.is_empty()
    }

    /// Returns the messages for this client after the master of the cluster `name` has changed from
    /// `old` to `new`.
    pub fn failover_messages(&self, name: &str, old: &Endpoint, new: &Endpoint) -> Reply {
        let replica = format!("{}:{}", old.host, old.port);
        let [old, new] = [old, new].map(|node| format!("{} {}", node.host, node.port));
        let mut messages = Vec::new();
        for (channel, text) in [
            (NEW_MASTER, format!("{name} {old} {new}")),
            (NEW_REPLICA, format!("slave {replica} {old} @ {name} {new}")),
        ] {
            let matching = self
                .subscriptions
                .iter()
                .filter(|it| it.channels.contains(&channel));
            messages.extend(matching.map(|it| it.message(channel, &text)));
        }
        Reply::Several(messages)
    }

    /// Executes SUBSCRIBE, PSUBSCRIBE, UNSUBSCRIBE or PUNSUBSCRIBE.
    pub(super) fn change_subscriptions(&mut self, command: &Command<'_>) -> Reply {
        let is_pattern = command.name().starts_with('P');
        let adds = matches!(command.name(), "SUBSCRIBE" | "PSUBSCRIBE");
        let names = &command.args[1..];
        let count = names.len() + if adds { self.subscriptions.len() } else { 0 };
        if count > MAX_NAMES || names.iter().any(|name| name.len() > MAX_NAME_BYTES) {
            return Reply::error(format!(
                "ERR a connection can have at most {MAX_NAMES} subscriptions, with names of at most {MAX_NAME_BYTES} bytes"
            ));
        }
        let subscription = |name: &Bytes| Subscription::new(name, is_pattern);
        let mut chosen: Vec<_> = names.iter().map(subscription).collect();
        // Libraries also name other channels of Sentinel in the same request. So refuse only a
        // request that can never receive a message.
        if adds && chosen.iter().all(|it| it.channels.is_empty()) {
            return Reply::error(format!(
                "ERR publish/subscribe is not supported, except for the Sentinel channels {NEW_MASTER} and {NEW_REPLICA}"
            ));
        }
        if chosen.is_empty() {
            let all = self.subscriptions.iter();
            chosen.extend(all.filter(|it| it.is_pattern == is_pattern).cloned());
        }
        if chosen.is_empty() {
            return self.confirmation(command, Reply::Null);
        }
        let confirmations = chosen.into_iter().map(|subscription| {
            if adds {
                self.subscriptions.insert(subscription.clone())
            } else {
                self.subscriptions.remove(&subscription)
            };
            self.confirmation(command, Reply::Bulk(subscription.name))
        });
        Reply::Several(confirmations.collect())
    }

    fn confirmation(&self, command: &Command<'_>, name: Reply) -> Reply {
        let kind = Reply::bulk(command.name().to_ascii_lowercase());
        let count = self.subscriptions.len().try_into().unwrap_or(i64::MAX);
        Reply::Push(vec![kind, name, Reply::Integer(count)])
    }

    /// Returns the special reply for a subscriber with RESP2, which cannot tell normal replies from
    /// messages; `None` if the command is executed as usual.
    pub(super) fn reply_to_subscriber(&self, command: &Command<'_>) -> Option<Reply> {
        if !self.is_subscribed() || self.protocol == Protocol::Resp3 {
            return None;
        }
        match command.name() {
            "PSUBSCRIBE" | "PUNSUBSCRIBE" | "QUIT" | "RESET" | "SUBSCRIBE" | "UNSUBSCRIBE" => None,
            "PING" => {
                let message = command.args.get(1).cloned().unwrap_or_default();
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
