//! The memory limit in a cluster. The leader chooses the keys to evict, and a log entry removes
//! them on all servers. The same entry says whether commands that add data are refused from now on.
//! Followers tell the leader which keys their clients read.

use bytes::Bytes;
use commands::eviction::Eviction;
use storage::{Batch, Reader};

use crate::event::PeerMessage;
use crate::record::Body;
use crate::replica::Replica;
use crate::state_machine::{StateMachine, StateMachineError};

impl Replica {
    /// Passes the memory limit to the state machine, which loses it with each snapshot. On a
    /// follower, reports the latest reads to the leader.
    pub(crate) fn track_memory(&mut self) {
        let Some(limit) = self.settings.memory_limit else {
            return;
        };
        self.machine.local.limit_memory(limit);
        if let Some(leader) = self.core.leader().filter(|_| !self.is_leader())
            && self.maintenance.next_read_report <= self.now.time
        {
            let keys = self.machine.local.take_reads();
            if !keys.is_empty() {
                self.maintenance.next_read_report = self.now.time + self.settings.expiry_interval;
                self.actions
                    .messages
                    .push((leader, PeerMessage::UsedKeys(keys)));
            }
        }
    }

    /// Handles a follower's report of the keys that its clients have read.
    pub(crate) fn keys_were_used(&self, keys: &[Bytes]) -> Result<(), StateMachineError> {
        Ok(self
            .machine
            .local
            .record_reads(self.machine.engine.latest(), keys)?)
    }
}

impl StateMachine {
    /// Returns the number of keys that this server has evicted since its start.
    #[must_use]
    pub fn evicted_keys(&self) -> u64 {
        self.evicted_keys
    }

    /// Returns the log entry that the leader must propose because of its memory limit, if there is
    /// one.
    pub(crate) fn next_eviction(&self) -> Result<Option<Body>, StateMachineError> {
        let eviction = self
            .local
            .plan_eviction(self.engine.latest(), self.time())?;
        let has_effect =
            !eviction.victims.is_empty() || eviction.is_full != self.apply_state.is_full;
        Ok(has_effect.then_some(Body::Evict(eviction)))
    }

    pub(crate) fn evict(
        &mut self,
        eviction: &Eviction,
        reader: &dyn Reader,
        batch: &mut Batch,
    ) -> Result<(), StateMachineError> {
        self.evicted_keys += eviction.apply(reader, batch)?;
        self.apply_state.is_full = eviction.is_full;
        Ok(())
    }
}
