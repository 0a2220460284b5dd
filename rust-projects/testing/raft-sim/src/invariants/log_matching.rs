//! Log Matching: if two logs contain an entry with the same index and term, then the logs are
//! identical in all entries up through the given index (Raft paper, Figure 3; section 5.3). It is
//! enough to check that two entries with the same index and term have the same content and the same
//! previous entry.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use raft::{LogId, Payload};

use super::{Checked, ObservedStep, broken};

#[derive(Debug, Default)]
pub(super) struct LogMatching {
    /// For each entry that a server has ever written, a hash of its content, and the id of the
    /// previous entry.
    entries: BTreeMap<LogId, (u64, LogId)>,
}

impl LogMatching {
    pub(super) fn check(&mut self, seen: &ObservedStep<'_>) -> Checked {
        let Some(write) = &seen.actions.write else {
            return Ok(());
        };
        let Some(first) = write.entries.first() else {
            return Ok(());
        };
        let before = first.id.index - 1;
        let Some(term) = seen.replica.core().term_at(before) else {
            return Ok(());
        };

        let mut previous = LogId::new(term, before);
        for entry in &write.entries {
            if entry.id.index != previous.index + 1 || entry.id.term < previous.term {
                return broken(
                    "log matching",
                    format!(
                        "server {}: entry {:?} cannot follow entry {previous:?}",
                        seen.node, entry.id
                    ),
                );
            }

            let this = (hash(&entry.payload), previous);
            let known = *self.entries.entry(entry.id).or_insert(this);
            if known != this {
                return broken(
                    "log matching",
                    format!(
                        "server {}: entry {:?} differs from an earlier entry with the same id",
                        seen.node, entry.id
                    ),
                );
            }
            previous = entry.id;
        }
        Ok(())
    }
}

fn hash(payload: &Payload) -> u64 {
    // The hasher has a fixed key, so that all runs compute the same hash.
    let mut hasher = DefaultHasher::new();
    payload.hash(&mut hasher);
    hasher.finish()
}
