//! The leader's view of one follower: how much of the log the follower has, and whether it can
//! receive more messages.
//!
//! ```text
//!   Probe      sends one message at a time, until the last entry that both logs contain is known
//!   Replicate  sends several messages without waiting for the answers
//!   Snapshot   sends a snapshot, because the follower needs compacted entries
//!
//!   Probe      -- the follower accepts a message -->   Replicate
//!   Replicate  -- the follower refuses a message -->   Probe
//!   Snapshot   -- the transfer ends or fails -->       Probe
//! ```

use std::collections::VecDeque;
use std::ops::RangeInclusive;

use crate::catch_up::KeptEntries;
use crate::log::Log;
use crate::{Index, LogId, Message, SnapshotMeta, Time};

/// Limits on the unacknowledged messages to one peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct FlowControl {
    /// Maximum number of bytes of entries in one message. A single larger entry is still sent.
    pub max_message_bytes: usize,
    /// Maximum number of unacknowledged bytes of entries.
    pub max_inflight_bytes: usize,
    /// Maximum number of unacknowledged messages with entries.
    pub max_inflight_messages: usize,
}

/// The message for a follower to which all entries were already sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum IfNoEntries {
    /// No message.
    Wait,
    /// A message without entries. The follower refuses it if earlier messages were lost.
    Probe,
}

/// A message with entries that the follower has not acknowledged yet.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct InflightMessage {
    last: Index,
    bytes: usize,
}

/// The way in which the leader sends to a follower; see the [module](self).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum State {
    /// The leader searches for the last entry that both logs contain. It sends one message at a
    /// time; `waiting` is true until that message is answered.
    Probe { waiting: bool },
    /// The leader sends several messages with entries without waiting for the answers.
    Replicate,
    /// The leader is sending a snapshot whose last entry has this index.
    Snapshot(Index),
}

/// The leader's view of one follower: `nextIndex` and `matchIndex` of Figure 2, and the state of
/// flow control.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Progress {
    /// Identifies the follower's current membership: the index of the configuration with which the
    /// leader began to track the follower. A server that is removed and added again has a new
    /// session, so that the leader ignores its replies from before the removal.
    pub(crate) session: u64,
    /// Index up to which the follower's log is durable and equal to the leader's log.
    pub(crate) matched: Index,
    /// Index of the next entry to send to the follower.
    pub(crate) next: Index,
    pub(crate) state: State,
    inflight: VecDeque<InflightMessage>,
    /// Number of the latest round of heartbeats that the follower answered.
    pub(crate) round: u64,
    /// The time at which the leader last heard from the follower.
    pub(crate) heard: Time,
    /// The time of the follower's last accepted keep-alive.
    pub(crate) kept_alive: Time,
    /// The time of the last call of [`Progress::resume`].
    pub(crate) resumed: Time,
    /// Set while the caller keeps compacted entries for the follower.
    pub(crate) kept: Option<KeptEntries>,
}

impl Progress {
    pub(crate) fn new(session: u64, next: Index, now: Time) -> Self {
        Self {
            session,
            matched: 0,
            next,
            state: State::Probe { waiting: false },
            inflight: VecDeque::new(),
            round: 0,
            heard: now,
            kept_alive: now,
            resumed: now,
            kept: None,
        }
    }

    /// Returns the next message for the follower, if flow control allows one now.
    pub(crate) fn next_message(
        &mut self,
        log: &Log,
        committed: Index,
        flow: &FlowControl,
        snapshot: Option<&SnapshotMeta>,
        if_no_entries: IfNoEntries,
    ) -> NextAction {
        if self.is_full(flow) {
            return NextAction::Nothing;
        }

        // Compacted entries come from the caller's disk if it has kept them. Otherwise the follower
        // needs a snapshot.
        let source = match &mut self.kept {
            Some(kept) if self.next <= log.start().index && kept.covers(self.next) => {
                match kept.part_with(self.next) {
                    Some(part) => part,
                    None => {
                        return kept
                            .load(self.next, log)
                            .map_or(NextAction::Nothing, NextAction::Load);
                    }
                }
            }
            _ => log,
        };
        let Some(term) = source.term_at(self.next - 1) else {
            return self.next_snapshot(log, snapshot);
        };

        let entries = source.slice(self.next, flow.max_message_bytes);
        if entries.is_empty()
            && if_no_entries == IfNoEntries::Wait
            && self.state == State::Replicate
        {
            return NextAction::Nothing;
        }

        let previous = LogId::new(term, self.next - 1);
        let last = entries.last().map_or(previous, |entry| entry.id);
        self.sent(last.index, entries.iter().map(crate::Entry::size).sum());
        NextAction::Message(Message::Append {
            session: self.session,
            previous,
            entries,
            committed,
        })
    }

    fn next_snapshot(&mut self, log: &Log, snapshot: Option<&SnapshotMeta>) -> NextAction {
        match snapshot {
            Some(snapshot) if snapshot.last.index >= log.start().index => {
                self.state = State::Snapshot(snapshot.last.index);
                self.inflight.clear();
                NextAction::Message(Message::InstallSnapshot {
                    session: self.session,
                    snapshot: snapshot.clone(),
                })
            }
            _ => NextAction::SnapshotWanted,
        }
    }

    fn is_full(&self, flow: &FlowControl) -> bool {
        match self.state {
            State::Probe { waiting } => waiting,
            State::Snapshot(_) => true,
            State::Replicate => {
                self.inflight.len() >= flow.max_inflight_messages
                    || self.inflight_bytes() >= flow.max_inflight_bytes
            }
        }
    }

    fn inflight_bytes(&self) -> usize {
        self.inflight.iter().map(|message| message.bytes).sum()
    }

    fn sent(&mut self, last: Index, bytes: usize) {
        match &mut self.state {
            State::Probe { waiting } => *waiting = true,
            State::Replicate => {
                self.next = last + 1;
                if bytes > 0 {
                    self.inflight.push_back(InflightMessage { last, bytes });
                }
            }
            State::Snapshot(_) => {}
        }
    }

    /// Records that the follower's log is equal to the leader's log up to `index`. Returns true if
    /// `index` is higher than before.
    pub(crate) fn record_match(&mut self, index: Index, log: &Log) -> bool {
        while let Some(oldest) = self.inflight.front()
            && oldest.last <= index
        {
            self.inflight.pop_front();
        }

        let has_advanced = index > self.matched;
        self.matched = self.matched.max(index);
        self.next = self.next.max(self.matched + 1);

        match self.state {
            State::Probe { .. } => self.replicate(),
            State::Snapshot(_) if self.matched >= log.start().index => self.replicate(),
            State::Snapshot(_) | State::Replicate => {}
        }
        has_advanced
    }

    fn replicate(&mut self) {
        self.state = State::Replicate;
        self.inflight.clear();
        self.next = self.matched + 1;
    }

    /// Handles the follower's answer that it does not have the entry at `previous`. Ignores the
    /// answer if it is outdated.
    pub(crate) fn record_conflict(&mut self, previous: Index, hint: LogId, log: &Log) {
        let next = match self.state {
            State::Replicate if previous > self.matched => self.matched + 1,
            State::Probe { .. } if previous == self.next - 1 => {
                let possible_match = log.last_possible_match(hint.index.min(previous), hint.term);
                (possible_match.index.min(hint.index) + 1).max(self.matched + 1)
            }
            _ => return,
        };

        // A follower that refuses an entry that it had acknowledged has lost this entry, unless
        // the answer is delayed. It would refuse the same message again, so the leader waits for
        // the next heartbeat, from which the follower learns of its loss.
        let waiting = next > previous;
        self.next = next;
        self.state = State::Probe { waiting };
        self.inflight.clear();
    }

    /// Allows one more message after the follower has answered a heartbeat: an earlier message may
    /// be lost, or may still wait for the follower's disk.
    pub(crate) fn resume(&mut self, flow: &FlowControl) {
        let is_full = self.is_full(flow);
        match &mut self.state {
            State::Probe { waiting } => *waiting = false,
            State::Replicate if is_full => {
                self.inflight.pop_front();
            }
            State::Replicate | State::Snapshot(_) => {}
        }
    }

    /// Handles the end of a snapshot transfer, successful or not. The next message to the follower
    /// finds out which entries it has, because it may have installed the snapshot even if its
    /// answer was lost.
    pub(crate) fn snapshot_sent(&mut self, delivered: bool) {
        if let State::Snapshot(last) = self.state {
            let assumed = if delivered { last } else { 0 };
            self.state = State::Probe { waiting: true };
            self.next = self.matched.max(assumed) + 1;
        }
    }
}

/// The next action of the leader for one follower.
pub(crate) enum NextAction {
    Nothing,
    Message(Message),
    /// The follower needs compacted entries, and there is no suitable snapshot to send.
    SnapshotWanted,
    /// The follower needs these compacted entries, which the caller has kept.
    Load(RangeInclusive<Index>),
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::{Configuration, Entry, Payload};

    const FLOW: FlowControl = FlowControl {
        max_message_bytes: 60,
        max_inflight_bytes: 150,
        max_inflight_messages: 4,
    };

    #[derive(Clone, Debug)]
    enum Step {
        /// The leader appends an entry to its log.
        Append,
        Compact(u64),
        Snapshot,
        /// The leader sends messages to the follower, if flow control allows it.
        Send {
            if_no_entries: IfNoEntries,
        },
        /// A message arrives. The test chooses any message that was sent, so messages can arrive in
        /// any order, several times or never.
        Deliver(prop::sample::Index),
        Answer(prop::sample::Index),
        Heartbeat,
        SnapshotSent(bool),
    }

    fn step() -> impl Strategy<Value = Step> {
        let any = any::<prop::sample::Index>;
        prop_oneof![
            4 => Just(Step::Append),
            1 => (0..4u64).prop_map(Step::Compact),
            1 => Just(Step::Snapshot),
            3 => Just(Step::Send { if_no_entries: IfNoEntries::Wait }),
            3 => Just(Step::Send { if_no_entries: IfNoEntries::Probe }),
            6 => any().prop_map(Step::Deliver),
            6 => any().prop_map(Step::Answer),
            3 => Just(Step::Heartbeat),
            1 => prop::bool::ANY.prop_map(Step::SnapshotSent),
        ]
    }

    enum Reply {
        Matched(Index),
        Conflict(Index, LogId),
    }

    /// A leader and a follower whose logs have a common prefix. In the leader's log, entry `n` has
    /// term `n`. All writes are durable at once.
    struct World {
        log: Log,
        progress: Progress,
        snapshot: Option<SnapshotMeta>,
        peer: Index,
        wire: Vec<Message>,
        replies: Vec<Reply>,
    }

    impl World {
        fn append(&mut self) {
            let next = self.log.last().index + 1;
            let id = LogId::new(next, next);
            self.log.push(Entry {
                id,
                payload: Payload::Noop,
            });
        }

        fn take_snapshot(&mut self) {
            let last = self.log.last();
            let configuration = Configuration::default();
            self.snapshot = Some(SnapshotMeta {
                id: last.index,
                last,
                configuration,
            });
        }

        fn send(&mut self, if_no_entries: IfNoEntries) -> Result<(), TestCaseError> {
            let snapshot = self.snapshot.as_ref();
            if let NextAction::Message(message) =
                self.progress
                    .next_message(&self.log, 0, &FLOW, snapshot, if_no_entries)
            {
                if let Message::Append {
                    previous, entries, ..
                } = &message
                {
                    prop_assert_eq!(self.log.term_at(previous.index), Some(previous.term));
                    let first = entries.first().map(|entry| entry.id.index);
                    prop_assert!(first.is_none_or(|first| first == previous.index + 1));
                    let bytes: usize = entries.iter().map(Entry::size).sum();
                    prop_assert!(bytes <= FLOW.max_message_bytes || entries.len() == 1);
                }
                self.wire.push(message);
            }
            Ok(())
        }

        fn deliver(&mut self, message: &Message) {
            match message {
                Message::Append {
                    previous, entries, ..
                } if previous.index <= self.peer => {
                    let sent = previous.index + entries.len() as u64;
                    self.peer = self.peer.max(sent);
                    self.replies.push(Reply::Matched(sent));
                }
                Message::Append { previous, .. } => {
                    let hint = LogId::new(self.peer, self.peer);
                    self.replies.push(Reply::Conflict(previous.index, hint));
                }
                Message::InstallSnapshot { snapshot, .. } => {
                    self.peer = self.peer.max(snapshot.last.index);
                    self.replies.push(Reply::Matched(self.peer));
                }
                _ => {}
            }
        }

        fn answer(&mut self, at: usize) {
            match self.replies[at] {
                Reply::Matched(index) => {
                    self.progress.record_match(index, &self.log);
                }
                Reply::Conflict(previous, hint) => {
                    self.progress.record_conflict(previous, hint, &self.log);
                }
            }
        }

        fn take(&mut self, step: &Step) -> Result<(), TestCaseError> {
            match step {
                Step::Append => self.append(),
                Step::Compact(kept) => {
                    let index = self.log.last().index.saturating_sub(*kept);
                    if index > self.log.start().index {
                        self.log.compact(LogId::new(index, index));
                        self.snapshot
                            .take_if(|snapshot| snapshot.last.index < index);
                    }
                }
                Step::Snapshot => self.take_snapshot(),
                Step::Send { if_no_entries } => self.send(*if_no_entries)?,
                Step::Deliver(at) if !self.wire.is_empty() => {
                    let message = self.wire[at.index(self.wire.len())].clone();
                    self.deliver(&message);
                }
                Step::Answer(at) if !self.replies.is_empty() => {
                    self.answer(at.index(self.replies.len()));
                }
                Step::Deliver(_) | Step::Answer(_) => {}
                Step::Heartbeat => self.progress.resume(&FLOW),
                Step::SnapshotSent(delivered) => self.progress.snapshot_sent(*delivered),
            }
            Ok(())
        }
    }

    proptest! {
        #[test]
        fn follower_gets_the_whole_log_despite_message_loss(
            entries in 0..8u64,
            shared in 0..8u64,
            steps in prop::collection::vec(step(), 0..80),
        ) {
            let mut world = World {
                log: Log::new(LogId::default(), Configuration::default()),
                progress: Progress::new(0, entries + 1, Time::ZERO),
                snapshot: None,
                peer: shared.min(entries),
                wire: Vec::new(),
                replies: Vec::new(),
            };
            for _ in 0..entries {
                world.append();
            }
            let mut matched = 0;
            for step in &steps {
                world.take(step)?;
                let progress = &world.progress;
                prop_assert!(
                    progress.matched <= world.peer,
                    "the match index is higher than the follower's last entry"
                );
                prop_assert!(progress.matched >= matched, "the match index decreased");
                prop_assert!(progress.next > progress.matched);
                prop_assert!(progress.next <= world.log.last().index + 1);
                prop_assert!(progress.inflight.len() <= FLOW.max_inflight_messages);
                prop_assert!(progress.inflight_bytes() < FLOW.max_inflight_bytes + FLOW.max_message_bytes);
                matched = progress.matched;
            }
            // Lose all messages that have not arrived. No later message is lost.
            world.wire.clear();
            world.replies.clear();
            world.progress.snapshot_sent(false);
            world.take_snapshot();
            for _ in 0..200 {
                world.progress.resume(&FLOW);
                world.send(IfNoEntries::Probe)?;
                for message in std::mem::take(&mut world.wire) {
                    let transported = matches!(message, Message::InstallSnapshot { .. });
                    world.deliver(&message);
                    if transported {
                        world.progress.snapshot_sent(true);
                    }
                }
                for at in 0..world.replies.len() {
                    world.answer(at);
                }
                world.replies.clear();
            }
            prop_assert_eq!(world.progress.matched, world.log.last().index);
        }
    }
}
