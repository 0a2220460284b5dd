//! Leader Completeness: if a log entry is committed in a given term, then that entry will be
//! present in the logs of the leaders for all higher-numbered terms (Raft paper, Figure 3; section
//! 5.4). This file also checks a rule on which Leader Completeness depends: a leader commits
//! entries of earlier terms only together with an entry of its own term (section 5.4.2, Figure 8).

use raft::{Index, Role, Term};

use super::{Checked, ObservedStep, broken};
use crate::counters::{Counters, Sometimes};

const NAME: &str = "leader completeness";

#[derive(Debug, Default)]
pub(super) struct LeaderCompleteness {
    /// For each log index from 1 on: the term of the committed entry, and the term of the leader
    /// that committed the entry.
    committed: Vec<(Term, Term)>,
}

impl LeaderCompleteness {
    pub(super) fn check(&mut self, seen: &ObservedStep<'_>, counters: &mut Counters) -> Checked {
        if seen.newly_leads() {
            self.check_leader(seen)?;
        }
        for index in seen.before.committed + 1..=seen.after.committed {
            self.commit(seen, index, counters)?;
        }
        check_commits_own_term(seen)
    }

    fn known(&self, index: Index) -> Option<(Term, Term)> {
        let position = usize::try_from(index.checked_sub(1)?).ok()?;
        self.committed.get(position).copied()
    }

    fn check_leader(&self, seen: &ObservedStep<'_>) -> Checked {
        let core = seen.replica.core();
        for index in core.compacted().index + 1..=self.committed.len() as u64 {
            let Some((entry_term, commit_term)) = self.known(index) else {
                break;
            };
            if commit_term < seen.after.term && core.term_at(index) != Some(entry_term) {
                return broken(
                    NAME,
                    format!(
                        "server {} leads term {} without entry {index} of term {entry_term}, committed in term {commit_term}",
                        seen.node, seen.after.term
                    ),
                );
            }
        }
        Ok(())
    }

    /// Records that a server knows the entry at `index` to be committed. Checks that all servers
    /// have the same committed entry.
    fn commit(
        &mut self,
        seen: &ObservedStep<'_>,
        index: Index,
        counters: &mut Counters,
    ) -> Checked {
        // An entry that is missing in the log came with a snapshot. State Machine Safety checks
        // this case.
        let Some(term) = seen.replica.core().term_at(index) else {
            return Ok(());
        };
        match self.known(index) {
            Some((known, _)) if known != term => broken(
                NAME,
                format!(
                    "server {} considers entry {index} of term {term} committed, but the committed entry has term {known}",
                    seen.node
                ),
            ),
            Some(_) => Ok(()),
            None if index == self.committed.len() as u64 + 1 => {
                if term < seen.after.term {
                    counters.add(Sometimes::CommittedAcrossTerms);
                }
                self.committed.push((term, seen.after.term));
                Ok(())
            }
            None => broken(
                NAME,
                format!(
                    "server {} considers entry {index} committed before any leader did",
                    seen.node
                ),
            ),
        }
    }
}

/// Checks that a leader advances its commit index only to an entry of its own term.
fn check_commits_own_term(seen: &ObservedStep<'_>) -> Checked {
    let ObservedStep { before, after, .. } = seen;
    if after.role != Role::Leader || after.committed == before.committed {
        return Ok(());
    }

    let entry_term = seen.replica.core().term_at(after.committed);
    if entry_term.is_some_and(|entry_term| entry_term != after.term) {
        return broken(
            NAME,
            format!(
                "server {} committed entry {} of an earlier term by counting replicas in term {}",
                seen.node, after.committed, after.term
            ),
        );
    }
    Ok(())
}
