//! The state of one connection, as plain data. The commands in [`crate::session`] change it.

mod queue;
mod subscriptions;
mod summary;
mod tracking;

use std::sync::Arc;

use bytes::Bytes;
use commands::acl::User;
use commands::{CommandId, Database};
use executor::Request;
use resp::{Protocol, Reply};

pub(crate) use queue::Transaction;
pub(crate) use subscriptions::{SubscriptionKind, Subscriptions};
pub(crate) use summary::SessionSummary;
pub(crate) use tracking::{Invalidation, Tracking, TrackingMode};

/// The requests that get a reply, as chosen with CLIENT REPLY.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReplyMode {
    On,
    Off,
    SkipNext,
}

/// The state of one connection.
#[derive(Debug)]
pub struct Session {
    pub(crate) id: u64,
    pub(crate) protocol: Protocol,
    pub(crate) is_authenticated: bool,
    pub(crate) user: Option<Arc<User>>,
    /// The stored user that the next AUTH or HELLO names.
    pub(crate) login_candidate: Option<Arc<User>>,
    /// The reply to the next request, if the server has already refused it.
    pub(crate) refusal: Option<Box<Reply>>,
    pub(crate) name: Bytes,
    pub(crate) library_name: Bytes,
    pub(crate) library_version: Bytes,
    pub(crate) last_command: Option<CommandId>,
    pub(crate) reply_mode: ReplyMode,
    /// True if the last request gets no reply.
    pub(crate) is_silent: bool,
    pub(crate) is_monitoring: bool,
    pub(crate) subscriptions: Subscriptions,
    pub(crate) tracking: Option<Arc<Tracking>>,
    /// True if CLIENT CACHING applies to the current command or transaction.
    pub(crate) follows_caching: bool,
    pub(crate) transaction: Option<Transaction>,
    pub(crate) watched_keys: usize,
    pub(crate) has_failed_watch: bool,
    pub(crate) reads_stale: bool,
    /// False after CLIENT NO-TOUCH ON.
    pub(crate) touches_keys: bool,
    /// True once the connection has named the marker of an unfinished copy.
    pub(crate) is_copying: bool,
    pub(crate) database: Database,
}

impl Session {
    /// Creates the state of a new connection; CLIENT ID returns `id`.
    pub(crate) fn new(id: u64) -> Self {
        Self {
            id,
            protocol: Protocol::Resp2,
            is_authenticated: false,
            user: commands::restrictions::limited_default_user(),
            login_candidate: None,
            refusal: None,
            name: Bytes::new(),
            library_name: Bytes::new(),
            library_version: Bytes::new(),
            last_command: None,
            reply_mode: ReplyMode::On,
            is_silent: false,
            is_monitoring: false,
            subscriptions: Subscriptions::default(),
            tracking: None,
            follows_caching: false,
            transaction: None,
            watched_keys: 0,
            has_failed_watch: false,
            reads_stale: false,
            touches_keys: true,
            is_copying: false,
            database: Database::default(),
        }
    }

    /// Returns the connection's id, which CLIENT ID reports.
    pub(crate) fn id(&self) -> u64 {
        self.id
    }

    /// Returns the protocol for the reply. Read it after [`Session::admit`] or
    /// [`Session::execute`], which may change it.
    pub(crate) fn protocol(&self) -> Protocol {
        self.protocol
    }

    /// Returns the protocol for the reply to the last request; `None` if the client has turned this
    /// reply off with CLIENT REPLY.
    pub(crate) fn reply_protocol(&self) -> Option<Protocol> {
        (!self.is_silent).then_some(self.protocol)
    }

    /// Returns the command of the last request; `None` if the command was unknown or not allowed.
    pub(crate) fn last_command(&self) -> Option<CommandId> {
        self.last_command
    }

    /// Returns true if the client gave a correct password.
    pub(crate) fn is_authenticated(&self) -> bool {
        self.is_authenticated
    }

    /// Returns the user that has logged in; `None` for the default user, unless it has limits.
    pub(crate) fn user(&self) -> Option<&Arc<User>> {
        self.user.as_ref()
    }

    /// Gives `request` the user and the modes that the client has chosen.
    #[inline]
    pub(crate) fn configure(&self, request: &mut Request) {
        request.set_sender(self.user.clone(), self.noloop_id());
        request.set_touches_keys(self.touches_keys);
        if self.reads_stale {
            request.allow_stale_reads();
        }
    }

    /// Returns the approximate memory for the subscriptions and the tracked prefixes, in bytes.
    pub(crate) fn memory_bytes(&self) -> usize {
        let tracking = self.tracking.as_ref();
        self.subscriptions.bytes + tracking.map_or(0, |tracking| tracking.prefix_bytes)
    }

    /// Returns the approximate memory for the open transaction, in bytes.
    pub(crate) fn queued_bytes(&self) -> usize {
        let transaction = self.transaction.as_ref();
        transaction.map_or(0, |open| open.queued_bytes)
    }

    /// Returns the selected database.
    pub fn database(&self) -> Database {
        self.database
    }

    /// Sets the number of watched keys that CLIENT LIST shows.
    pub(crate) fn set_watched_keys(&mut self, count: usize) {
        self.watched_keys = count;
    }
}
