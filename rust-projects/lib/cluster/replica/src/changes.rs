//! Changes that a caller computed outside of the state machine, from the state that the leader had
//! applied. The transactions of TiKV clients are executed in this way. The caller prevents
//! conflicts between concurrent transactions with its own latches.
//!
//! The changes are valid only while the same server leads in the same term, and only if the region
//! has not changed. So [`Changes`] contain the term and the region's epoch. Only the leader of this
//! term proposes them, and they are applied only if the region still has this epoch. Otherwise they
//! are refused, and the caller computes new changes from the new state.
//!
//! ```text
//!   Event::Lead     -->  Answer::Leads      this server leads in term 7, and has applied everything that was committed before
//!
//!   (the caller computes changes from a snapshot of the engine)
//!
//!   Event::Changes  -->  Answer::Done       the changes were applied
//!                   -->  Answer::Refused    not applied: this server no longer leads in term 7
//!                   -->  Answer::Stale      not applied: the region's epoch has changed
//!                   -->  Answer::Unknown    leadership ended after the changes were proposed: the next leader may still apply them
//! ```
//!
//! A leader confirms its leadership only after it has applied all entries of earlier terms. So its
//! first changes take the changes of earlier leaders into account.

use std::collections::BTreeMap;
use std::sync::Arc;

use raft::{Index, LogId, Refused, Term};
use storage::Batch;

use crate::event::{Answer, Client};
use crate::record::Body;
use crate::region::Epoch;
use crate::replica::Replica;
use crate::state_machine::{StateEngine, StateMachineError};

/// Changes to the state, with the term and the region's epoch for which they are valid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Changes {
    /// The term of the leader from whose state the changes were computed.
    pub term: Term,
    /// The region's epoch when the changes were computed.
    pub epoch: Epoch,
    /// The changes to the engine's keys.
    pub batch: Batch,
}

/// The state of a leader whose leadership was confirmed by a majority.
#[derive(Clone)]
pub struct Lead {
    /// The term in which the server is the leader.
    pub term: Term,
    /// The leader's engine. It contains everything that was committed before the caller passed
    /// [`crate::Event::Lead`].
    pub engine: Arc<dyn StateEngine>,
}

impl std::fmt::Debug for Lead {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Lead")
            .field("term", &self.term)
            .finish_non_exhaustive()
    }
}

impl PartialEq for Lead {
    fn eq(&self, other: &Self) -> bool {
        self.term == other.term && Arc::ptr_eq(&self.engine, &other.engine)
    }
}

/// Clients that wait for the outcome of changes that this leader has proposed.
#[derive(Debug, Default)]
pub(crate) struct PendingChanges {
    term: Term,
    pending: BTreeMap<Index, Client>,
}

impl PendingChanges {
    pub(crate) fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }
}

impl Replica {
    /// Returns whether this server is the leader of `term`.
    pub(crate) fn leads_in(&self, term: Term) -> bool {
        self.is_leader() && self.core.hard_state().term == term
    }

    pub(crate) fn take_changes(
        &mut self,
        proposals: Vec<(Client, Changes)>,
    ) -> Result<(), StateMachineError> {
        if self.scripts.holds_log() {
            self.scripts.changes.extend(proposals);
            return Ok(());
        }
        let (mut good, stale): (Vec<_>, Vec<_>) = proposals
            .into_iter()
            .partition(|(_, changes)| self.leads_in(changes.term));
        let why = Refused::NotLeader(self.core.leader());
        for (client, _) in stale {
            self.refuse(client, why);
        }
        good.retain(|(client, changes)| {
            let admitted = self.admit_changes(&changes.batch);
            admitted.map_err(|why| self.refuse(*client, why)).is_ok()
        });
        let (clients, bodies): (Vec<_>, Vec<_>) = good
            .into_iter()
            .map(|(client, changes)| (client, Body::Changes(changes)))
            .unzip();
        if clients.is_empty() {
            return Ok(());
        }
        let proposed = if self.is_behind() {
            Err(Refused::Busy)
        } else {
            self.propose_records(bodies)?
        };
        match proposed {
            Err(why) => clients
                .into_iter()
                .for_each(|client| self.refuse(client, why)),
            // Answer the clients later, when their changes are applied.
            Ok(last) => {
                self.changes.term = last.term;
                let first = last.index + 1 - clients.len() as u64;
                self.changes.pending.extend((first..).zip(clients));
            }
        }
        Ok(())
    }

    /// Answers the client whose changes are in entry `id`. `were_applied` is false if the changes
    /// were skipped because the region's epoch had changed.
    pub(crate) fn changes_applied(&mut self, id: LogId, were_applied: bool) {
        if id.term != self.changes.term {
            return;
        }
        if let Some(client) = self.changes.pending.remove(&id.index) {
            let answer = if were_applied {
                Answer::Done(id)
            } else {
                Answer::Stale
            };
            self.actions.answers.push((client, answer));
        }
    }

    /// Answers all waiting clients with [`Answer::Unknown`] if this server is no longer the leader.
    /// It cannot find out whether their changes will be committed.
    pub(crate) fn retry_changes(&mut self) {
        if !self.changes.is_empty() && !self.leads_in(self.changes.term) {
            let pending = std::mem::take(&mut self.changes.pending);
            let answers = &mut self.actions.answers;
            answers.extend(
                pending
                    .into_values()
                    .map(|client| (client, Answer::Unknown)),
            );
        }
    }
}
