//! The state of a session as other clients see it.

use std::sync::Arc;

use bytes::Bytes;
use commands::acl::{DEFAULT_USER, User};
use commands::{CommandId, Database};
use resp::Protocol;

use super::queue::Transaction;
use super::{Session, Tracking};

/// The state of a session for CLIENT LIST, MONITOR and SLOWLOG.
#[derive(Debug, Clone, Default)]
pub(crate) struct SessionSummary {
    /// The name from CLIENT SETNAME; empty if there is none.
    pub(crate) name: Bytes,
    /// The name of the client library from CLIENT SETINFO; empty if there is none.
    pub(crate) library_name: Bytes,
    /// The version of the client library from CLIENT SETINFO; empty if there is none.
    pub(crate) library_version: Bytes,
    /// The database that SELECT chose.
    pub(crate) database: Database,
    /// The protocol that HELLO selected.
    pub(crate) protocol: Protocol,
    /// The number of commands since MULTI; `None` outside of a transaction.
    pub(crate) queued_commands: Option<usize>,
    /// The number of keys that the client watches.
    pub(crate) watched_keys: usize,
    /// The number of subscriptions of each [`SubscriptionKind`](super::SubscriptionKind).
    pub(crate) subscriptions: [usize; 3],
    /// The options of CLIENT TRACKING; `None` while it is off.
    pub(crate) tracking: Option<Arc<Tracking>>,
    /// True after READONLY.
    pub(crate) reads_stale: bool,
    /// True after CLIENT NO-TOUCH ON.
    pub(crate) is_no_touch: bool,
    /// True after MONITOR.
    pub(crate) is_monitoring: bool,
    /// The result of [`Session::last_command`].
    pub(crate) last_command: Option<CommandId>,
    /// The result of [`Session::user`].
    pub(crate) user: Option<Arc<User>>,
}

impl SessionSummary {
    /// Returns true if the client has a subscription.
    pub(crate) fn is_subscribed(&self) -> bool {
        self.subscriptions != [0; 3]
    }

    /// Returns the name of the user.
    pub(crate) fn user_name(&self) -> &str {
        self.user.as_deref().map_or(DEFAULT_USER, User::name)
    }
}

impl Session {
    /// Returns a copy of the current state.
    pub(crate) fn summary(&self) -> SessionSummary {
        SessionSummary {
            name: self.name.clone(),
            library_name: self.library_name.clone(),
            library_version: self.library_version.clone(),
            database: self.database,
            protocol: self.protocol,
            queued_commands: self.transaction.as_ref().map(Transaction::len),
            watched_keys: self.watched_keys,
            subscriptions: self.subscriptions.counts(),
            tracking: self.tracking.clone(),
            reads_stale: self.reads_stale,
            is_no_touch: !self.touches_keys,
            is_monitoring: self.is_monitoring,
            last_command: self.last_command,
            user: self.user.clone(),
        }
    }
}
