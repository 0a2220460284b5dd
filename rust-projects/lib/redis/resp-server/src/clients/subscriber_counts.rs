//! Lets each node of a cluster know how many subscribers the other nodes have, for the reply to
//! PUBLISH.
//!
//! A node publishes the new number of its subscribers whenever that of a channel or pattern has
//! changed. These reports are messages in the log, and are not stored. So a node that starts, or
//! that has missed messages, publishes a *restart*: the others forget its numbers, and report all
//! of their own again.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes};
use commands::messages::{Message, MessageKind, put_field, take_field};
use tokio::sync::{Notify, oneshot};

use super::subscribers::Table;
use crate::Clients;
use crate::state::SubscriptionKind;

/// Size from which a report takes no further channel, in bytes.
const REPORT_BYTES: usize = 1 << 20;
/// Maximum time for which a client waits for the report of its subscriptions.
const REPORT_TIMEOUT: Duration = Duration::from_secs(3);

/// The part of a node's [`Table`] that concerns the reports.
#[derive(Debug)]
pub(crate) struct SubscriberCounts {
    own_node: u64,
    /// The channels and patterns for the next report.
    changed: BTreeSet<(SubscriptionKind, Bytes)>,
    needs_restart: bool,
    /// Each sender is dropped when all earlier changes are reported.
    waiting: Vec<oneshot::Sender<()>>,
    has_work: Arc<Notify>,
    /// The nodes whose subscribers count: they have sent a report, and still answer.
    pub(crate) live_nodes: BTreeSet<u64>,
    /// All nodes that have sent a report.
    known_nodes: BTreeSet<u64>,
}

impl SubscriberCounts {
    /// Notes that the number of this node's subscribers of `name` has changed.
    pub(crate) fn mark_changed(&mut self, kind: SubscriptionKind, name: &Bytes) {
        self.changed.insert((kind, name.clone()));
        self.has_work.notify_one();
    }

    fn is_idle(&self) -> bool {
        self.changed.is_empty() && self.waiting.is_empty() && !self.needs_restart
    }
}

/// Numbers of subscribers that a node must publish. Drop it after the commit.
#[derive(Debug)]
pub struct CensusReport {
    /// The encoded messages; empty if nothing has changed.
    pub messages: Vec<u8>,
    _waiting: Vec<oneshot::Sender<()>>,
}

impl Table {
    /// Applies a report or a restart of another node.
    pub(crate) fn receive_census(&mut self, mut message: Message) {
        let Some(census) = &mut self.census else {
            return;
        };
        let node = message.channel.try_get_u64().ok();
        let Some(node) = node.filter(|&node| node != census.own_node) else {
            return;
        };
        census.known_nodes.insert(node);
        census.live_nodes.insert(node);

        if message.kind == MessageKind::CensusRestart {
            self.forget_remote(|other| other == node);
            self.mark_all_changed();
        }
        while let Some((kind, name, count)) = take_count(&mut message.payload) {
            self.change(kind, &name, |audience| {
                audience.remote.insert(node, count);
                audience.remote.retain(|_, count| *count > 0);
            });
        }
    }

    /// Forgets the numbers of the other nodes, and lets all nodes report theirs again.
    pub(crate) fn restart_census(&mut self) {
        if let Some(census) = &mut self.census {
            census.needs_restart = true;
            census.has_work.notify_one();

            self.forget_remote(|_| true);
            self.mark_all_changed();
        }
    }

    fn forget_remote(&mut self, is_affected: impl Fn(u64) -> bool) {
        for audiences in &mut self.audiences {
            audiences.retain(|_, audience| {
                audience.remote.retain(|&node, _| !is_affected(node));
                !audience.is_empty()
            });
        }
    }

    fn mark_all_changed(&mut self) {
        let Some(mut census) = self.census.take() else {
            return;
        };
        for (_, kind, name) in self.subscriptions() {
            census.mark_changed(kind, name);
        }
        self.census = Some(census);
    }

    fn take_report(&mut self) -> Option<CensusReport> {
        let census = self.census.as_mut().filter(|census| !census.is_idle())?;

        let mut counts = Vec::new();
        while counts.len() < REPORT_BYTES
            && let Some((kind, name)) = census.changed.pop_first()
        {
            let audience = self.audiences[kind as usize].get(&name);
            counts.push(kind as u8);
            put_field(&name, &mut counts);
            counts.put_u64(audience.map_or(0, |audience| audience.clients.len() as u64));
        }

        let is_restart = std::mem::take(&mut census.needs_restart);
        let message = Message {
            kind: if is_restart {
                MessageKind::CensusRestart
            } else {
                MessageKind::Census
            },
            channel: Bytes::copy_from_slice(&census.own_node.to_be_bytes()),
            payload: counts.into(),
        };

        let mut report = CensusReport {
            messages: Vec::new(),
            _waiting: Vec::new(),
        };
        if is_restart || !message.payload.is_empty() {
            report.messages = message.encode();
        }
        // The changes may need several reports. Only the last one releases the waiting clients.
        if census.changed.is_empty() {
            report._waiting = std::mem::take(&mut census.waiting);
        }
        Some(report)
    }
}

fn take_count(input: &mut Bytes) -> Option<(SubscriptionKind, Bytes, u64)> {
    let kind = *SubscriptionKind::ALL.get(usize::from(input.try_get_u8().ok()?))?;
    // Copy the name, because it would keep all posted messages alive.
    let name = Bytes::copy_from_slice(&take_field(input)?);
    Some((kind, name, input.try_get_u64().ok()?))
}

impl Clients {
    /// Lets PUBLISH count the subscribers of the other nodes. The node must then publish each
    /// [`Clients::next_census_report`].
    pub fn start_census(&self, own_node: u64) {
        let mut table = self.subscribers.table.lock();
        table.census = Some(SubscriberCounts {
            own_node,
            changed: BTreeSet::new(),
            needs_restart: false,
            waiting: Vec::new(),
            has_work: Arc::clone(&self.subscribers.has_census_work),
            live_nodes: BTreeSet::new(),
            known_nodes: BTreeSet::new(),
        });
        table.restart_census();
    }

    /// Waits until this node has something to report.
    pub async fn next_census_report(&self) -> CensusReport {
        loop {
            if let Some(report) = self.subscribers.table.lock().take_report() {
                return report;
            }
            self.subscribers.has_census_work.notified().await;
        }
    }

    /// Lets all nodes report their subscribers again. Call it if a report may have been lost.
    pub fn restart_census(&self) {
        self.subscribers.table.lock().restart_census();
    }

    /// Chooses the nodes whose subscribers count.
    pub fn set_live_nodes(&self, is_live: impl Fn(u64) -> bool) {
        if let Some(census) = &mut self.subscribers.table.lock().census {
            let known = census.known_nodes.iter().copied();
            census.live_nodes = known.filter(|&node| is_live(node)).collect();
        }
    }

    /// Waits until the current subscriptions of this node are reported, or for [`REPORT_TIMEOUT`].
    pub(crate) async fn wait_for_census(&self) {
        let (sender, reported) = oneshot::channel();
        match &mut self.subscribers.table.lock().census {
            Some(census) => {
                census.waiting.push(sender);
                census.has_work.notify_one();
            }
            None => return,
        }
        // After a timeout, only the replies to PUBLISH are inexact for a while.
        let _ = tokio::time::timeout(REPORT_TIMEOUT, reported).await;
    }
}
