//! Closes the connections that use a right which their user has lost.
//!
//! A command is checked when it is executed. But subscriptions, MONITOR and CLIENT TRACKING go on
//! without commands. So each change of a user is also a message, and a server handles it before it
//! delivers any later one. A server that misses the message notices the change within a second.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use commands::acl::User;
use commands::messages::Message;
use resp::Reply;

use crate::records::{Records, load_user};
use crate::session::{Session, SubscriptionKind};
use crate::subscribers::Table;
use crate::{Backend, Client, Clients, lock};

/// A connection of a user other than `default`, with the rights that it uses at some moment.
struct Login {
    client: Arc<Client>,
    user: Arc<User>,
    is_monitoring: bool,
    subscriptions: Vec<(SubscriptionKind, Bytes)>,
    /// The user as it was when the client turned on tracking.
    tracking_user: Option<Arc<User>>,
}

impl Login {
    /// Returns true if the connection may go on as the user `current`.
    fn is_allowed(&self, current: &User) -> bool {
        let may_monitor = || current.may_send(&["MONITOR".into()]);
        let may_subscribe = |(kind, name): &(SubscriptionKind, Bytes)| {
            current.may_send(&[kind.command().into(), name.clone()])
        };
        // The client's cache holds what the old rights allowed, and they select its invalidations.
        let has_same_rights = |old: &Arc<User>| old.has_same_data_rights(current);

        // A newer generation means that the user was disabled or replaced since the login.
        current.generation() <= self.user.generation()
            && (!self.is_monitoring || may_monitor())
            && self.subscriptions.iter().all(may_subscribe)
            && self.tracking_user.iter().all(has_same_rights)
    }

    /// Closes the connection unless it may go on. `current` is `None` for a deleted user.
    fn enforce(self, current: Option<&User>, table: &mut Table) {
        if current.is_some_and(|user| self.is_allowed(user)) {
            return;
        }

        let client = self.client;
        for (kind, name) in &self.subscriptions {
            table.unsubscribe(client.id(), *kind, name);
        }
        if client.is_changing_users.load(Relaxed) {
            client.close_after_reply();
        } else {
            client.clients.close(client.id());
        }
    }
}

impl Clients {
    /// Handles the message that a user was changed or deleted.
    pub(crate) fn apply_user_change(&self, message: Message, table: &mut Table) {
        let current = User::from_record(message.payload).ok();
        for login in self.logins(table, |user| user.name() == message.channel) {
            login.enforce(current.as_ref(), table);
        }
    }

    /// Compares all connections with their users in `records`.
    pub(crate) async fn check_logins(&self, records: &mut Records<'_, impl Backend>) {
        self.check_logins_of(|_| true, records).await;
    }

    async fn check_logins_of(
        &self,
        is_wanted: impl Fn(&User) -> bool,
        records: &mut Records<'_, impl Backend>,
    ) {
        // Look at the connections first, so that the users are at least as new.
        let mut by_name = BTreeMap::<_, Vec<_>>::new();
        for login in self.logins(&lock(&self.subscribers.table), is_wanted) {
            let name = login.user.name().to_owned();
            by_name.entry(name).or_default().push(login);
        }

        for (name, logins) in by_name {
            if let Ok(current) = load_user(name.as_bytes(), records).await {
                let table = &mut lock(&self.subscribers.table);
                for login in logins {
                    login.enforce(current.as_deref(), table);
                }
            }
        }
    }

    fn logins(&self, table: &Table, is_wanted: impl Fn(&User) -> bool) -> Vec<Login> {
        let mut logins = BTreeMap::new();
        for client in self.open() {
            let user = lock(&client.last_activity).session.user.clone();
            if let Some(user) = user.filter(|user| is_wanted(user)) {
                let login = Login {
                    user,
                    is_monitoring: client.monitor.is_on(),
                    subscriptions: Vec::new(),
                    tracking_user: self.trackers.user_of(client.id()),
                    client,
                };
                logins.insert(login.client.id(), login);
            }
        }

        if !logins.is_empty() {
            for (id, kind, name) in table.subscriptions() {
                if let Some(login) = logins.get_mut(&id) {
                    login.subscriptions.push((kind, name.clone()));
                }
            }
        }
        logins.into_values().collect()
    }
}

impl Client {
    /// Announces a request that changes users. If it ends the client's own login, the client still
    /// gets the reply. Call [`Client::finish_user_change`] before that reply is sent.
    pub(crate) fn begin_user_change(&self) {
        self.is_changing_users.store(true, Relaxed);
    }

    /// Waits until all servers have closed the connections that the change forbids. `reply` is the
    /// reply to that change.
    pub(crate) async fn finish_user_change(&self, reply: &Reply, backend: &mut impl Backend) {
        let others = match reply {
            Reply::Error(_) => 0,
            _ => backend.other_servers().await.unwrap_or(0),
        };

        self.clients.deliver_posted();

        // An answer shows that a server has handled all earlier messages. The change is committed,
        // so the client gets its reply even if the question fails.
        let records = &mut Records::local(backend);
        let _ = self.clients.ask_others(&[], others, records).await;

        // The message about the change may reach this server late, so check the own login now.
        let own = lock(&self.last_activity).session.user.clone();
        if let Some(own) = own {
            let is_own = |user: &User| user.name() == own.name();
            let records = &mut Records::latest(backend);
            self.clients.check_logins_of(is_own, records).await;
        }

        // The reply is not sent yet. If the change has ended this login, the flag stays set, so
        // that no later check aborts the connection before it has sent the reply and closed
        // itself.
        if !self.closes_after_reply.load(Relaxed) {
            self.is_changing_users.store(false, Relaxed);
        }
    }

    /// Finishes a command such as SUBSCRIBE, which starts or ends messages to the client.
    pub(crate) async fn confirm_messages(
        self: &Arc<Self>,
        session: &Session,
        backend: &mut impl Backend,
    ) {
        self.record_session(session);

        // The user may have changed between the check of the permission and the start of messages.
        let records = &mut Records::local(backend);
        if let Some(user) = session.user()
            && let Ok(current) = load_user(user.name().as_bytes(), records).await
            && current.as_ref() != Some(user)
        {
            self.clients.check_logins(records).await;
        }

        if !self.closes_after_reply.load(Relaxed) {
            self.clients.wait_for_census().await;
        }
    }
}
