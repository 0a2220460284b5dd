//! WATCH in a cluster.
//!
//! WATCH is a log entry, and its reply is the entry's index, the *id* of the watch. From this entry
//! on, every server notes in memory whether the keys change. A transaction ends with
//! [`exec_command`], which names its watches. The leader executes it only if none of their keys has
//! changed: see `scripts`.
//!
//! A server forgets all watches when it restarts or installs a snapshot, and the oldest ones when
//! there are too many. If the leader does not know a watch, it aborts the transaction. The servers
//! need not know the same watches, because only the leader decides.

use std::collections::BTreeMap;

use bytes::Bytes;
use commands::clock::StoreTime;
use commands::{Context, WatchTable, Watches};
use raft::Index;
use storage::Op;

use crate::record::Request;

/// Maximum memory for the watched keys of all clients. If EXEC is never called for a watch, the
/// watch stays until newer ones need its memory.
const MAX_BYTES: usize = 32 << 20;
/// Approximate memory of a watch in addition to its keys.
const OVERHEAD_BYTES: usize = 1024;

/// Returns the last command for a request that must be executed only if no key of the `watches` has
/// changed. The reply to this command is OK if the request was executed, and null if it was
/// aborted.
#[must_use]
pub fn exec_command(watches: &[Index]) -> Vec<Bytes> {
    let ids = watches.iter().flat_map(|id| id.to_le_bytes());
    vec![Bytes::from_static(b"EXEC"), ids.collect()]
}

/// Returns the ids of the watches if the request ends with an [`exec_command`].
pub(crate) fn ids(request: &Request) -> Option<Vec<Index>> {
    match &request.last()?[..] {
        [name, ids] if name == "EXEC" => Some(
            ids.as_chunks()
                .0
                .iter()
                .copied()
                .map(Index::from_le_bytes)
                .collect(),
        ),
        _ => None,
    }
}

/// The watches that this server knows.
#[derive(Debug, Default)]
pub(crate) struct KnownWatches {
    table: WatchTable,
    by_id: BTreeMap<Index, Watches>,
    bytes: usize,
}

impl KnownWatches {
    /// Executes WATCH for the log entry `id`, and returns the reply.
    pub(crate) fn add(
        &mut self,
        id: Index,
        keys: &[Bytes],
        context: &Context<'_>,
    ) -> commands::Result<resp::Reply> {
        let mut watches = Watches::default();
        let reply = watches.add_all(&mut self.table, context, keys);
        if !matches!(&reply, Ok(reply) if *reply == resp::Reply::OK) {
            watches.clear(&mut self.table);
            return reply;
        }
        self.insert(id, watches);
        Ok(resp::Reply::Integer(id.cast_signed()))
    }

    fn insert(&mut self, id: Index, watches: Watches) {
        self.remove(id);
        self.bytes += OVERHEAD_BYTES + watches.bytes();
        self.by_id.insert(id, watches);
        while self.bytes > MAX_BYTES
            && let Some((&oldest, _)) = self.by_id.first_key_value()
        {
            self.remove(oldest);
        }
    }

    pub(crate) fn remove(&mut self, id: Index) {
        if let Some(mut watches) = self.by_id.remove(&id) {
            self.bytes -= OVERHEAD_BYTES + watches.bytes();
            watches.clear(&mut self.table);
        }
    }

    /// Records changes of the data.
    pub(crate) fn touch(&mut self, ops: &[Op]) {
        self.table.touch(ops);
    }

    /// Returns the watch if it is known, and none of its keys has changed or expired.
    pub(crate) fn unchanged(&self, id: Index, now: StoreTime) -> Option<&Watches> {
        self.by_id
            .get(&id)
            .filter(|watches| watches.hold(&self.table, now))
    }

    /// Returns a copy of those watches among `ids` whose keys are unchanged.
    pub(crate) fn copy(&self, ids: impl Iterator<Item = Index>, now: StoreTime) -> Self {
        let mut copy = Self::default();
        for id in ids {
            if let Some(watches) = self.unchanged(id, now) {
                let watches = watches.copy_into(&mut copy.table);
                copy.insert(id, watches);
            }
        }
        copy
    }
}
