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

use super::subscribers::Table;
use crate::state::SubscriptionKind;
use crate::{Client, Clients};

/// A connection of a user other than `default`, with the rights that it uses at some moment.
pub(crate) struct Login {
    client: Arc<Client>,
    pub(crate) user: Arc<User>,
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
    pub(crate) fn enforce(self, current: Option<&User>, table: &mut Table) {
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

    pub(crate) fn logins(&self, table: &Table, is_wanted: impl Fn(&User) -> bool) -> Vec<Login> {
        let mut logins = BTreeMap::new();
        for client in self.open() {
            let user = client.last_activity.lock().session.user.clone();
            if let Some(user) = user.filter(|user| is_wanted(user)) {
                let login = Login {
                    user,
                    is_monitoring: client.is_monitoring(),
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
