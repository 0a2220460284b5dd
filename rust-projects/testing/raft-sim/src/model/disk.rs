//! One server with its disk: the durable state, the writes that are not durable yet, and the
//! messages that wait for them.

use std::collections::VecDeque;
use std::hash::{Hash, Hasher};
use std::time::Duration;

use raft::{
    Config, Configuration, Core, FlowControl, Index, Input, LogId, NodeId, Outgoing, Outputs,
    SnapshotMeta, Start, Time, Write, WriteNumber,
};

/// A server with its disk, as a part of a state of the model.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Server {
    /// The Raft server that is tested.
    pub(super) core: Core,
    /// The term, vote and log that are durable.
    pub(super) disk: Start,
    /// The latest snapshot of the state machine, created by this server or received from another
    /// one. It is durable before the log refers to it.
    pub(super) snapshot: Option<SnapshotMeta>,
    /// Writes that the disk has not carried out yet.
    pub(super) unsynced: VecDeque<Write>,
    /// Number of the last durable write, if it has not been reported to the core yet.
    pub(super) unreported: Option<WriteNumber>,
    /// Messages that wait until a write is durable.
    pub(super) held: Vec<Outgoing>,
    /// Index of the last entry that the state machine has applied.
    pub(super) applied: Index,
}

/// The hash contains write numbers relative to the first write that is not durable. So servers that
/// differ only in the number of earlier writes have equal hashes.
impl Hash for Server {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.core.hash(state);
        (&self.disk, &self.snapshot).hash(state);

        let first = self.unsynced.front().map_or(0, |write| write.number);
        state.write_usize(self.unsynced.len());
        for write in &self.unsynced {
            (&write.hard_state, &write.snapshot, &write.entries).hash(state);
        }

        // Leave out the number of this write, because it follows from the first number in
        // `unsynced`.
        self.unreported.is_some().hash(state);
        state.write_usize(self.held.len());
        for held in &self.held {
            let after = held.after.map(|number| number.wrapping_sub(first));
            (after, &held.envelope).hash(state);
        }
        self.applied.hash(state);
    }
}

/// A timeout that never passes. The model has no time: elections and heartbeats are actions that
/// can happen at any moment.
const NEVER: Duration = Duration::from_secs(1 << 40);

fn config(id: NodeId, max_message_bytes: usize) -> Config {
    Config {
        id,
        election_timeout: NEVER,
        election_spread: Duration::ZERO,
        heartbeat_interval: NEVER,
        leader_stickiness: Duration::ZERO,
        flow: FlowControl {
            max_message_bytes,
            max_inflight_bytes: 1 << 20,
            max_inflight_messages: 16,
        },
        max_uncommitted_bytes: 1 << 20,
    }
}

impl Server {
    /// Creates a server with an empty log. `configuration` contains the initial members, or is
    /// empty for a server that joins the cluster later.
    #[must_use]
    pub(super) fn new(id: NodeId, configuration: Configuration, max_message_bytes: usize) -> Self {
        let disk = Start {
            configuration,
            ..Start::default()
        };
        let config = config(id, max_message_bytes);
        Self {
            core: Core::new(config, disk.clone(), Time::ZERO, 0),
            disk,
            snapshot: None,
            unsynced: VecDeque::new(),
            unreported: None,
            held: Vec::new(),
            applied: 0,
        }
    }

    /// Passes an input to the core, and returns the outputs.
    pub(super) fn step(&mut self, input: Input) -> Outputs {
        self.core.step(Time::ZERO, input)
    }

    /// Makes the oldest `count` writes durable. Returns the messages that can be sent now. The
    /// second result is false if the log on disk has a gap.
    pub(super) fn sync(&mut self, count: usize) -> (Vec<Outgoing>, bool) {
        let mut has_no_gap = true;
        for write in self.unsynced.drain(..count) {
            self.unreported = Some(write.number);
            has_no_gap &= self.disk.write(write);
        }

        let done = self.unreported.unwrap_or(0);
        let held = std::mem::take(&mut self.held).into_iter();
        let (sendable, held) = held.partition(|held| held.after.is_none_or(|after| after <= done));
        self.held = held;
        (sendable, has_no_gap)
    }

    /// Crashes and restarts the server. The oldest `survive` writes become durable, and all later
    /// ones are lost. Returns false if the log on disk has a gap.
    pub(super) fn crash(&mut self, survive: usize, max_message_bytes: usize) -> bool {
        let has_no_gap = self
            .unsynced
            .drain(..survive)
            .all(|write| self.disk.write(write));
        if let Some(snapshot) = &self.snapshot {
            let _ = self.disk.reconcile(snapshot.last, &snapshot.configuration);
        }

        let config = config(self.core.id(), max_message_bytes);
        self.core = Core::new(config, self.disk.clone(), Time::ZERO, 0);
        // The disk does not store the applied index, because a restart computes it from the
        // snapshot.
        self.applied = std::mem::take(&mut self.disk.applied);
        self.unsynced.clear();
        self.held.clear();
        self.unreported = None;
        has_no_gap
    }

    /// Takes a snapshot of the state machine, and deletes the log entries up to the snapshot from
    /// the disk. Returns `None` if the snapshot would contain no new entries.
    pub(super) fn take_snapshot(&mut self) -> Option<SnapshotMeta> {
        let index = self.applied;
        if index <= self.disk.compacted.index {
            return None;
        }

        let last = LogId::new(self.core.term_at(index)?, index);
        let meta = SnapshotMeta {
            id: index,
            last,
            configuration: self.core.configuration_at(index).clone(),
        };

        self.disk.purge(last, meta.configuration.clone());
        self.snapshot = Some(meta.clone());
        Some(meta)
    }
}
