//! Log replication and commitment: sending and receiving of AppendEntries (sections 5.3 and 5.4).

use bytes::Bytes;

use crate::core::{Core, RoleState};
use crate::leader::Leader;
use crate::progress::{IfNoEntries, NextAction, Progress};
use crate::{Appended, Entry, Index, LogId, Message, NodeId, Payload, Refused, Time};

/// The round in a heartbeat that only announces a new commit index. Followers do not answer such a
/// heartbeat.
const NO_ROUND: u64 = 0;

/// Replication on the leader.
impl Core {
    /// Appends the commands to the leader's log in this order, and sends them to the followers.
    pub(crate) fn propose(&mut self, commands: Vec<Bytes>) {
        let checked = self.may_propose();
        if checked.is_ok() {
            for command in commands {
                self.append(Payload::Command(command));
            }
            self.replicate();
        }

        self.out.proposed = Some(checked.map(|()| self.log.last()));
    }

    fn may_propose(&self) -> Result<(), Refused> {
        let RoleState::Leader(leader) = &self.role else {
            return Err(Refused::NotLeader(self.leader));
        };
        if let Some(transfer) = &leader.transfer {
            return Err(Refused::Transferring(transfer.to));
        }
        if leader.uncommitted_bytes >= self.config.max_uncommitted_bytes {
            return Err(Refused::Busy);
        }
        Ok(())
    }

    /// Appends an entry with the current term to the leader's log.
    pub(crate) fn append(&mut self, payload: Payload) {
        let id = LogId::new(self.hard_state.term, self.log.last().index + 1);
        let entry = Entry { id, payload };
        let size = entry.size();
        let is_configuration = matches!(entry.payload, Payload::Configuration(_));

        self.log.push(entry.clone());
        self.write().entries.push(entry);

        let RoleState::Leader(leader) = &mut self.role else {
            return;
        };
        leader.uncommitted_bytes += size;
        if is_configuration {
            let current = self.log.configuration();
            leader.update_members(
                current.membership,
                current.index,
                self.config.id,
                id.index,
                self.now,
            );
        }
    }

    /// Sends to each follower as many messages as flow control allows.
    pub(crate) fn replicate(&mut self) {
        for peer in self.peers() {
            self.replicate_to(peer, IfNoEntries::Wait);
        }
    }

    pub(crate) fn peers(&self) -> Vec<NodeId> {
        let RoleState::Leader(leader) = &self.role else {
            return Vec::new();
        };
        let all = leader.progress.keys().copied();
        all.filter(|&node| node != self.config.id).collect()
    }

    /// Sends to a follower as many messages as flow control allows.
    pub(crate) fn replicate_to(&mut self, peer: NodeId, mut if_no_entries: IfNoEntries) {
        loop {
            let RoleState::Leader(leader) = &mut self.role else {
                return;
            };
            let Some(progress) = leader.progress.get_mut(&peer) else {
                return;
            };

            let flow = &self.config.flow;
            let snapshot = self.snapshot.as_ref();
            match progress.next_message(&self.log, self.committed, flow, snapshot, if_no_entries) {
                NextAction::Message(message) => {
                    if let Message::InstallSnapshot { session, .. } = message
                        && progress.matched == 0
                    {
                        self.send_compacted_terms(peer, session);
                    }
                    self.send(peer, message);
                }
                NextAction::SnapshotWanted => {
                    self.out.snapshot_wanted = true;
                    return;
                }
                NextAction::Load(indexes) => {
                    self.out.load.push((peer, indexes));
                    return;
                }
                NextAction::Nothing => return,
            }

            // The message that was just sent serves as the probe.
            if_no_entries = IfNoEntries::Wait;
        }
    }

    /// Handles a follower's answer to AppendEntries: commits entries, or goes back in the log.
    pub(crate) fn handle_append_reply(&mut self, from: NodeId, session: u64, outcome: Appended) {
        let last = self.log.last().index;
        let RoleState::Leader(leader) = &mut self.role else {
            return;
        };
        let Some(progress) = leader.peer(from, session) else {
            return;
        };
        progress.heard = self.now;

        match outcome {
            // The follower has committed entries that this leader lacks.
            Appended::Matched(index) if index > last => self.leave_shared_term(),
            Appended::Matched(index) => {
                let old_matched = progress.matched;
                let old_committed = self.committed;
                let has_advanced = progress.record_match(index, &self.log);
                if has_advanced {
                    self.advance_commit();
                    if self.committed == old_committed {
                        self.send_missed_commit(from, old_matched);
                    }
                }
                self.continue_transfer();
            }
            Appended::Conflict { previous, hint } => {
                progress.record_conflict(previous, hint, &self.log);
            }
        }

        self.replicate_to(from, IfNoEntries::Wait);
    }

    /// Sends heartbeats because the heartbeat interval has passed.
    pub(crate) fn heartbeat(&mut self) {
        let next = self.now + self.config.heartbeat_interval;
        if let RoleState::Leader(leader) = &mut self.role {
            leader.timed_round = leader.reads.round + 1;
            leader.heartbeat_deadline = next;
        }
        self.send_round();
    }

    /// Starts a new round of heartbeats, and sends one to each follower.
    pub(crate) fn send_round(&mut self) {
        if let RoleState::Leader(leader) = &mut self.role {
            leader.reads.round += 1;
            let round = leader.reads.round;
            self.send_heartbeats(round, |_, _| true);
        }
    }

    /// Sends the commit index to a follower that acknowledged entries after they were committed, so
    /// that its clients need not wait for the next heartbeat. `old_matched` is the follower's
    /// previous match index. Does nothing while the log has uncommitted entries.
    fn send_missed_commit(&mut self, peer: NodeId, old_matched: Index) {
        if old_matched < self.committed && self.committed == self.log.last().index {
            self.send_heartbeats(NO_ROUND, |node, _| node == peer);
        }
    }

    /// Sends a heartbeat to the followers for which `is_receiver` returns true. The commit index in
    /// it is limited to the entries that the follower is known to hold.
    fn send_heartbeats(&mut self, round: u64, is_receiver: impl Fn(NodeId, &Progress) -> bool) {
        let RoleState::Leader(leader) = &self.role else {
            return;
        };

        let heartbeats: Vec<_> = leader
            .progress
            .iter()
            .filter(|&(&peer, progress)| peer != self.config.id && is_receiver(peer, progress))
            .map(|(&peer, progress)| {
                // Unlike the paper's empty AppendEntries, a heartbeat has no consistency check.
                // Beyond its match index, the follower could commit entries that differ from the
                // leader's.
                let message = Message::Heartbeat {
                    session: progress.session,
                    committed: self.committed.min(progress.matched),
                    round,
                };
                (peer, message)
            })
            .collect();

        for (peer, message) in heartbeats {
            self.send(peer, message);
        }
    }

    pub(crate) fn handle_heartbeat_reply(&mut self, from: NodeId, session: u64, round: u64) {
        let last = self.log.last().index;
        let RoleState::Leader(leader) = &mut self.role else {
            return;
        };
        if round > leader.reads.round {
            return;
        }
        let timed_round = leader.timed_round;
        let Some(progress) = leader.peer(from, session) else {
            return;
        };
        progress.heard = self.now;

        // Call `resume` at most once per heartbeat interval, because each call allows one more
        // message with entries. Heartbeats for reads and commits are often more frequent:
        // with a call for each of them, a follower with a slow disk would get too many messages.
        let answers_latest = progress.round < timed_round && round >= timed_round;
        // If a round trip takes longer than the heartbeat interval, the follower never answers the
        // latest heartbeat in time.
        let is_overdue = self.now > progress.resumed + self.config.election_timeout;
        progress.round = progress.round.max(round);

        if answers_latest || is_overdue {
            progress.resumed = self.now;
            progress.resume(&self.config.flow);
            if progress.matched < last {
                self.replicate_to(from, IfNoEntries::Probe);
            }
        }

        self.confirm_reads();
    }

    /// Advances the commit index to the last entry that a majority holds, if this entry has the
    /// leader's current term. An entry of an earlier term can still be overwritten, even if a
    /// majority holds it (section 5.4.2, Figure 8).
    pub(crate) fn advance_commit(&mut self) {
        let configuration = self.log.configuration().membership;
        let RoleState::Leader(leader) = &mut self.role else {
            return;
        };

        // The commit rule (Figure 2, "Leaders"). A majority must hold the entry, or the other
        // servers could elect a leader without it. It must also be from this term, or a candidate
        // that lacks it could still win with a higher last term (Figure 8). Under joint consensus,
        // a quorum is a majority of both the old and the new voters (section 6). Committing an
        // entry also commits all earlier ones, because a log that holds it holds them too (Log
        // Matching).
        let matched = |node| leader.progress.get(&node).map_or(0, |peer| peer.matched);
        let Some(index) = configuration
            .quorum(matched)
            .filter(|&index| index > self.committed)
        else {
            return;
        };
        if self.log.term_at(index) != Some(self.hard_state.term) {
            return;
        }

        let newly_committed = self.log.range(self.committed + 1, index);
        let bytes: usize = newly_committed.map(Entry::size).sum();
        assert!(
            bytes <= leader.uncommitted_bytes,
            "each uncommitted entry was counted"
        );
        leader.uncommitted_bytes -= bytes;
        let old_committed = std::mem::replace(&mut self.committed, index);
        self.output_committed();

        // Send the new commit index only to the followers that hold some of the newly committed
        // entries. `send_missed_commit` sends it to the others later.
        self.send_heartbeats(NO_ROUND, |_, progress| progress.matched > old_committed);

        self.configuration_committed();
        self.start_read_round();
    }

    /// Returns the time at which the leader must step down if a majority does not answer before.
    pub(crate) fn quorum_deadline(&self, leader: &Leader) -> Option<Time> {
        let configuration = self.log.configuration().membership;
        let heard = configuration.quorum(|node| match leader.progress.get(&node) {
            Some(progress) if node != self.config.id => {
                self.silent_since(progress.heard.max(progress.kept_alive))
            }
            _ => self.now,
        });
        heard.map(|heard| heard + self.config.election_timeout)
    }
}

/// Replication on a follower.
impl Core {
    /// Handles AppendEntries from the leader (Figure 2, "Receiver implementation").
    pub(crate) fn handle_append(
        &mut self,
        from: NodeId,
        session: u64,
        previous: LogId,
        entries: Vec<Entry>,
        committed: Index,
    ) {
        // Step 1, rejecting a stale term, is done in `receive`.
        //
        // Step 2, the consistency check: reject the entries unless the log holds `previous`. This
        // is the induction step of Log Matching (section 5.3); without it, the follower could
        // append to a prefix that differs from the leader's.
        //
        // An entry that this follower knows to be committed is also in the leader's log (Leader
        // Completeness). So the new entries are accepted even if `previous` is already compacted on
        // this follower.
        if previous.index > self.committed && !self.log.holds(previous) {
            // The hint lets the leader backtrack by whole terms, not by one entry per round trip.
            let limit = (previous.index - 1).min(self.log.last().index);
            let outcome = Appended::Conflict {
                previous: previous.index,
                hint: self.log.last_possible_match(limit, previous.term),
            };
            self.send(from, Message::AppendReply { session, outcome });
            return;
        }

        // Steps 3 and 4: truncate a conflicting suffix, and append the new entries.
        let sent = entries
            .last()
            .map_or(previous.index, |entry| entry.id.index);
        self.append_new_entries(entries);

        // The log now matches the leader's up to `sent`. The committed prefix matches too, and may
        // reach further if the message is delayed or the leader has backtracked too far. Reporting
        // the maximum saves the leader from resending that prefix.
        let matched = if previous.index <= self.committed {
            sent.max(self.committed)
        } else {
            sent
        };

        // Step 5: follow the leader's commit index, but only up to `matched`. Later entries may be
        // left over from a deposed leader, and applying them would violate State Machine Safety.
        self.commit_to(committed.min(matched));

        // The leader counts this reply towards a quorum, so it is sent only once the entries are
        // durable (`write_before`).
        let outcome = Appended::Matched(matched);
        self.send(from, Message::AppendReply { session, outcome });
    }

    /// Appends the entries that this log does not contain yet, and first deletes existing entries
    /// that conflict with them.
    fn append_new_entries(&mut self, entries: Vec<Entry>) {
        let committed = self.committed;
        let new: Vec<_> = entries
            .into_iter()
            .skip_while(|entry| entry.id.index <= committed || self.log.holds(entry.id))
            .collect();
        let Some(first) = new.first().map(|entry| entry.id.index) else {
            return;
        };

        // Step 3: truncate only at a real conflict (same index, different term). If every message
        // truncated the log, a delayed one would delete entries that this follower has since
        // acknowledged, and that the leader may have committed.
        if first <= self.log.last().index {
            self.truncate(first);
        }

        // Step 4: append only what is missing, which makes AppendEntries idempotent.
        for entry in &new {
            self.log.push(entry.clone());
        }
        self.write().entries = new;
    }

    pub(crate) fn handle_heartbeat(
        &mut self,
        from: NodeId,
        session: u64,
        committed: Index,
        round: u64,
    ) {
        // A heartbeat has no consistency check. After a rollback, entries of earlier terms may be
        // other ones than this server has acknowledged, so they wait for the next AppendEntries.
        if self.log.last().term == self.hard_state.term {
            self.commit_to(committed);
        } else if committed > self.committed {
            self.acknowledged = self.acknowledged.max(committed);
        }

        if round != NO_ROUND {
            self.send(from, Message::HeartbeatReply { session, round });
        }
    }

    /// Advances the commit index to `index`. The entry at `index` must be committed by the leader
    /// and present in this server's log.
    pub(crate) fn commit_to(&mut self, index: Index) {
        self.committed = self.committed.max(index);
        self.output_committed();
    }
}
