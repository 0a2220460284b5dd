//! Snapshots and log compaction (section 7). This module handles only the log; the state machine
//! holds the snapshot's data.

use crate::core::{Core, RoleState};
use crate::{Appended, Index, LogId, Message, NodeId, SnapshotMeta};

impl Core {
    /// Records a new snapshot, and sends it to the followers that need one.
    pub(crate) fn snapshot_taken(&mut self, snapshot: SnapshotMeta) {
        let is_newer = |held: &SnapshotMeta| snapshot.last.index > held.last.index;
        if self.snapshot.as_ref().is_none_or(is_newer) {
            self.snapshot = Some(snapshot);
            self.replicate();
        }
    }

    pub(crate) fn snapshot_sent(&mut self, peer: NodeId, delivered: bool) {
        if let RoleState::Leader(leader) = &mut self.role
            && let Some(progress) = leader.progress.get_mut(&peer)
        {
            progress.snapshot_sent(delivered);
        }
    }

    /// Deletes the log entries up to `index`, but keeps entries that are not applied yet.
    pub(crate) fn compact(&mut self, index: Index) {
        let index = index.min(self.applied);
        if index <= self.log.start().index {
            return;
        }

        let term = self
            .log
            .term_at(index)
            .expect("the log contains all applied entries that are not compacted");
        self.log.compact(LogId::new(term, index));

        // The log can no longer continue an older snapshot.
        self.snapshot
            .take_if(|snapshot| snapshot.last.index < index);
    }

    /// Handles InstallSnapshot from the leader (section 7). The snapshot's data has already been
    /// received.
    pub(crate) fn handle_install_snapshot(
        &mut self,
        from: NodeId,
        session: u64,
        snapshot: SnapshotMeta,
    ) {
        let last = snapshot.last;
        if last.index > self.committed {
            if self.log.holds(last) {
                // The log contains all entries of the snapshot, so the state machine can apply
                // these entries instead.
                self.commit_to(last.index);
            } else {
                self.log.reset(&snapshot);
                self.writes.reset(last.index);
                self.committed = last.index;
                self.applied = last.index;
                self.snapshot = None;
                self.write().snapshot = Some(snapshot.clone());
                self.out.install = Some(snapshot);
            }
        }

        let outcome = Appended::Matched(self.committed);
        self.send(from, Message::AppendReply { session, outcome });
    }
}
