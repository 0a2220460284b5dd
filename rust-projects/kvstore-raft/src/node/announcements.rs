//! Wakes the leader's blocked clients before a push is committed, so that their pop is committed
//! together with it.
//!
//! A pop cannot be recalled once it is in the log. If the leader had lost its majority, the worker
//! would give up, and a later commit would remove a job that no worker receives. So the leader
//! first confirms its leadership, which takes a round of heartbeats but no sync.

use raft::{Entry, Index};
use redis_replica::Answer;
use replica::Client;
use resp_server::Waiters;
use storage::Op;

/// Size of the largest entry that is announced, in bytes. It is decoded once more for that.
const MAX_ENTRY_BYTES: usize = 1 << 20;

/// A change that has an element for a blocked client, with the index of its entry.
type Offer = (Index, Op);

/// The offers that wait for a confirmation of the leadership.
#[derive(Default)]
pub(super) struct Announcements {
    /// The open question, and the offers that are older than it.
    asked: Option<(Client, Vec<Offer>)>,
    unasked: Vec<Offer>,
}

impl Announcements {
    /// Keeps the changes in the leader's new `entry` that have an element for one of `waiters`.
    pub(super) fn add(&mut self, entry: &Entry, waiters: &Waiters) {
        if entry.size() <= MAX_ENTRY_BYTES
            && let Some(changes) = replica::changes_of(entry)
        {
            let offers = changes.ops().iter().filter(|it| waiters.can_serve(it));
            self.unasked
                .extend(offers.map(|it| (entry.id.index, it.clone())));
        }
    }

    /// Returns the id under which the caller must confirm the leadership, if that is due.
    pub(super) fn ask(&mut self, new_id: impl FnOnce() -> Client) -> Option<Client> {
        if self.asked.is_some() || self.unasked.is_empty() {
            return None;
        }

        let client = new_id();
        self.asked = Some((client, std::mem::take(&mut self.unasked)));
        Some(client)
    }

    /// Returns the changes that may be announced after `client` has got `answer`. Those up to the
    /// entry `applied` have already woken their clients.
    pub(super) fn confirmed(&mut self, client: Client, answer: &Answer, applied: Index) -> Vec<Op> {
        match (self.asked.take_if(|(id, _)| *id == client), answer) {
            (Some((_, offers)), Answer::Leads(_)) => {
                let pending = offers.into_iter().filter(|(index, _)| *index > applied);
                pending.map(|(_, change)| change).collect()
            }
            _ => Vec::new(),
        }
    }
}
