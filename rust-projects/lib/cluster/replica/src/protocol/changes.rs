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
//!   Event::ConfirmLeadership
//!                   -->  Answer::Leads      this server leads in term 7, and has applied everything that was committed before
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

use raft::{Index, LogId, Refused, Term};

use crate::client::Client;
use crate::event::{Answer, Changes};
use crate::format::record::{Body, Effects, Source};
use crate::server::Server;
use crate::state::error::StateMachineError;

/// Clients that wait for the outcome of changes that this leader has proposed.
#[derive(Debug, Default)]
pub(crate) struct ProposedChanges {
    term: Term,
    pending: BTreeMap<Index, Client>,
}

impl ProposedChanges {
    pub(crate) fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    pub(crate) fn propose_changes(
        &mut self,
        server: &mut Server,
        proposals: Vec<(Client, Changes)>,
    ) -> Result<(), StateMachineError> {
        let mut clients = Vec::new();
        let mut bodies = Vec::new();
        for (client, changes) in proposals {
            let effects = Effects {
                batch: changes.batch,
                frees_space: changes.frees_space,
                ..Effects::default()
            };
            if !server.leads_in(changes.term) {
                server.refuse(client, Refused::NotLeader(server.core.leader()));
            } else if let Err(why) = server.alarm.admit(&effects) {
                server.refuse(client, why);
            } else {
                clients.push(client);
                bodies.push(Body::Write(Source::Changes(changes.epoch), effects));
            }
        }
        if clients.is_empty() {
            return Ok(());
        }

        let proposed = if server.is_behind() || server.write_stall().is_some() {
            Err(Refused::Busy)
        } else {
            server.propose_records(bodies)?
        };
        match proposed {
            Err(why) => {
                for client in clients {
                    server.refuse(client, why);
                }
            }
            // Answer the clients later, when their changes are applied.
            Ok(last) => {
                self.term = last.term;
                // Each client has one entry, and these entries end at `last`.
                let first = last.index + 1 - clients.len() as u64;
                self.pending.extend((first..).zip(clients));
            }
        }
        Ok(())
    }

    /// Answers the client whose changes are in entry `id`. `were_applied` is false if the changes
    /// were skipped because the region's epoch had changed.
    pub(crate) fn changes_applied(&mut self, server: &mut Server, id: LogId, were_applied: bool) {
        if id.term != self.term {
            return;
        }

        if let Some(client) = self.pending.remove(&id.index) {
            let answer = if were_applied {
                Answer::Done(id)
            } else {
                Answer::Stale
            };
            server.actions.answers.push((client, answer));
        }
    }

    /// Answers all waiting clients with [`Answer::Unknown`] if this server is no longer the leader.
    /// It cannot find out whether their changes will be committed.
    pub(crate) fn abandon_if_deposed(&mut self, server: &mut Server) {
        if !self.is_empty() && !server.leads_in(self.term) {
            for client in std::mem::take(&mut self.pending).into_values() {
                server.actions.answers.push((client, Answer::Unknown));
            }
        }
    }
}
