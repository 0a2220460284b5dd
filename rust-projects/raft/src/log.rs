//! The log in memory: the entries that are not compacted, and the configurations in them.
//!
//! ```text
//!   1  2  3  4  |  5  6  7  8  9  10  11     start 4, committed 7, durable 9, last 11
//!   compacted   |  in memory
//! ```
//!
//! All entries that are not compacted stay in memory, so only the module `catch_up` needs entries
//! from the disk. The crate `replica` limits the size of the log by compaction.

use std::collections::VecDeque;

use crate::{
    Configuration, CurrentConfiguration, Entry, Index, LogId, Payload, SnapshotMeta, Term,
};

/// Number of terms that [`Log::compacted_terms`] remembers. Each one can cost a message.
const MAX_COMPACTED_TERMS: usize = 64;

/// The entries that are not compacted, whether they are durable or not.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Log {
    /// Id of the last compacted entry; 0 if no entry was compacted.
    start: LogId,
    entries: VecDeque<Entry>,
    /// See [`Log::compacted_terms`].
    compacted_terms: Vec<LogId>,
    /// All configurations in the log, each with the index of its entry. The first one is in effect
    /// at `start`, and the last one is in effect now.
    configurations: Vec<LoggedConfiguration>,
}

/// A configuration, and the index from which it is in effect.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct LoggedConfiguration {
    from: Index,
    configuration: Configuration,
}

impl Log {
    pub(crate) fn new(start: LogId, configuration: Configuration) -> Self {
        Self {
            start,
            entries: VecDeque::new(),
            compacted_terms: Vec::new(),
            configurations: vec![LoggedConfiguration {
                from: start.index,
                configuration,
            }],
        }
    }

    /// Returns the last compacted entry.
    pub(crate) fn start(&self) -> LogId {
        self.start
    }

    pub(crate) fn last(&self) -> LogId {
        self.entries.back().map_or(self.start, |entry| entry.id)
    }

    pub(crate) fn entries(&self) -> impl DoubleEndedIterator<Item = &Entry> {
        self.entries.iter()
    }

    /// Returns the position of the entry with this log index in the list `entries`, or `None` if
    /// the log does not hold it.
    fn position(&self, index: Index) -> Option<usize> {
        usize::try_from(index.checked_sub(self.start.index + 1)?).ok()
    }

    fn get(&self, index: Index) -> Option<&Entry> {
        self.entries.get(self.position(index)?)
    }

    /// Returns the term of the entry at `index`, or `None` if it is compacted or not in the log
    /// yet.
    pub(crate) fn term_at(&self, index: Index) -> Option<Term> {
        if index == self.start.index {
            return Some(self.start.term);
        }
        self.get(index).map(|entry| entry.id.term)
    }

    pub(crate) fn holds(&self, id: LogId) -> bool {
        self.term_at(id.index) == Some(id.term)
    }

    /// Returns the last entry whose index is at most `limit` and whose term is at most `term`.
    /// After a conflict, this skips all entries that can't match the other server's log
    /// (section 5.3, "one RPC per conflicting term").
    pub(crate) fn last_possible_match(&self, limit: Index, term: Term) -> LogId {
        // Indexes increase along the log, and terms never decrease, so the possible entries come
        // before all others.
        let possible = |entry: &Entry| entry.id.index <= limit && entry.id.term <= term;
        let count = self.entries.partition_point(possible);
        let last = count.checked_sub(1).and_then(|last| self.entries.get(last));
        last.map_or(self.start, |entry| entry.id)
    }

    /// Returns the first compacted entry of each term, as far as this server has seen it since its
    /// start.
    pub(crate) fn compacted_terms(&self) -> &[LogId] {
        &self.compacted_terms
    }

    /// Returns the entries from index `first` on, up to `max_bytes` in total. The entry at `first`
    /// is returned even if it is larger.
    pub(crate) fn slice(&self, first: Index, max_bytes: usize) -> Vec<Entry> {
        let Some(position) = self.position(first) else {
            return Vec::new();
        };

        let mut entries = Vec::new();
        let mut bytes = 0;
        for entry in self.entries.iter().skip(position) {
            bytes += entry.size();
            if bytes > max_bytes && !entries.is_empty() {
                break;
            }
            entries.push(entry.clone());
        }
        entries
    }

    /// Returns the entries in `first..=last`.
    pub(crate) fn range(&self, first: Index, last: Index) -> impl Iterator<Item = &Entry> {
        let position = self.position(first).unwrap_or(0);
        let count = (last + 1).saturating_sub(first);
        self.entries
            .iter()
            .skip(position)
            .take(usize::try_from(count).unwrap_or(usize::MAX))
    }

    /// Appends an entry to the log. If it contains a configuration, this configuration is in effect
    /// immediately (section 6).
    pub(crate) fn push(&mut self, entry: Entry) {
        assert_eq!(entry.id.index, self.last().index + 1, "a log has no gaps");

        if let Payload::Configuration(configuration) = &entry.payload {
            self.configurations.push(LoggedConfiguration {
                from: entry.id.index,
                configuration: configuration.clone(),
            });
        }
        self.entries.push_back(entry);
    }

    /// Deletes the entries from index `first` on, and the configurations in them.
    pub(crate) fn truncate(&mut self, first: Index) {
        let position = self
            .position(first)
            .expect("only uncommitted entries are deleted, and these are never compacted");
        self.entries.truncate(position);

        self.configurations
            .retain(|logged| logged.from < first || logged.from == self.start.index);
    }

    /// Deletes the entries up to `last`, which must be in the log.
    pub(crate) fn compact(&mut self, last: LogId) {
        let count = self.position(last.index).map_or(0, |position| position + 1);
        let deleted = self.entries.drain(..count).map(|entry| entry.id);
        for id in std::iter::once(self.start).chain(deleted) {
            if id.term > self.compacted_terms.last().map_or(0, |known| known.term) {
                self.compacted_terms.push(id);
            }
        }
        let forgotten = self
            .compacted_terms
            .len()
            .saturating_sub(MAX_COMPACTED_TERMS);
        self.compacted_terms.drain(..forgotten);

        self.start = last;

        // The configuration in effect at `last` outlives its entry.
        self.configurations
            .drain(..self.configuration_position(last.index));
        self.configurations[0].from = last.index;
    }

    /// Replaces the log by an empty log that begins after the snapshot's last entry.
    pub(crate) fn reset(&mut self, snapshot: &SnapshotMeta) {
        *self = Self::new(snapshot.last, snapshot.configuration.clone());
    }

    /// Returns the current configuration, and the index of its entry.
    pub(crate) fn configuration(&self) -> CurrentConfiguration<'_> {
        let latest = self
            .configurations
            .last()
            .expect("the first configuration is never deleted");
        CurrentConfiguration {
            index: latest.from,
            membership: &latest.configuration,
        }
    }

    /// Returns the configuration that was in effect at `index`, and all later ones. The entry at
    /// `index` must not be compacted.
    pub(crate) fn configurations_since(
        &self,
        index: Index,
    ) -> impl Iterator<Item = &Configuration> {
        let since = &self.configurations[self.configuration_position(index)..];
        since.iter().map(|logged| &logged.configuration)
    }

    /// Returns the position in `configurations` of the one that was in effect at `index`.
    fn configuration_position(&self, index: Index) -> usize {
        let after = self
            .configurations
            .partition_point(|logged| logged.from <= index);
        after.saturating_sub(1)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[derive(Clone, Debug)]
    enum Step {
        Command(u64),
        Configuration(u64),
        Truncate(prop::sample::Index),
        Compact(prop::sample::Index),
        Reset(u64),
    }

    fn step() -> impl Strategy<Value = Step> {
        prop_oneof![
            6 => (0..2u64).prop_map(Step::Command),
            2 => (1..6u64).prop_map(Step::Configuration),
            2 => any::<prop::sample::Index>().prop_map(Step::Truncate),
            1 => any::<prop::sample::Index>().prop_map(Step::Compact),
            1 => (1..3u64).prop_map(Step::Reset),
        ]
    }

    /// A simple model of the log, to compare the log with. `entries` holds all entries from index 1
    /// on, even compacted ones. `None` stands for an entry that a snapshot replaced before the
    /// server had received the entry.
    struct Model {
        entries: Vec<Option<Entry>>,
        start: LogId,
        /// The configuration that is in effect at entry `start`.
        configuration: Configuration,
    }

    impl Model {
        fn last(&self) -> LogId {
            let last = self.entries.last().and_then(Option::as_ref);
            last.map_or(self.start, |entry| entry.id)
        }

        fn kept(&self) -> impl DoubleEndedIterator<Item = &Entry> {
            let start = usize::try_from(self.start.index).unwrap();
            self.entries[start..].iter().flatten()
        }

        /// Returns the configuration that was in effect at `index`, and the index of the entry that
        /// contains it.
        fn configuration_at(&self, index: Index) -> (Index, Configuration) {
            let upto = self.kept().take_while(|entry| entry.id.index <= index);
            upto.filter_map(|entry| match &entry.payload {
                Payload::Configuration(new) => Some((entry.id.index, new.clone())),
                _ => None,
            })
            .last()
            .unwrap_or((self.start.index, self.configuration.clone()))
        }
    }

    fn take(log: &mut Log, model: &mut Model, step: &Step) {
        let last = model.last();
        let mut push = |term, payload| {
            let id = LogId::new(term, last.index + 1);
            let entry = Entry { id, payload };
            log.push(entry.clone());
            model.entries.push(Some(entry));
        };
        match step {
            Step::Command(later) => {
                let term = last.term + later;
                let bytes = vec![0; usize::try_from(term).unwrap()];
                push(term, Payload::Command(bytes.into()));
            }
            Step::Configuration(voters) => {
                let members = Configuration::from_voters(1..=*voters);
                push(last.term, Payload::Configuration(members));
            }
            Step::Truncate(at) if last.index > model.start.index => {
                let kept = usize::try_from(last.index - model.start.index).unwrap();
                let first = model.start.index + 1 + at.index(kept) as u64;
                log.truncate(first);
                model.entries.truncate(usize::try_from(first - 1).unwrap());
            }
            Step::Compact(at) if last.index > model.start.index => {
                let kept: Vec<_> = model.kept().map(|entry| entry.id).collect();
                let id = kept[at.index(kept.len())];
                log.compact(id);
                model.configuration = model.configuration_at(id.index).1;
                model.start = id;
            }
            Step::Truncate(_) | Step::Compact(_) => {}
            Step::Reset(ahead) => {
                let last = LogId::new(last.term + 1, last.index + ahead);
                let configuration = Configuration::from_voters(1..=*ahead);
                log.reset(&SnapshotMeta {
                    id: 1,
                    last,
                    configuration: configuration.clone(),
                });
                model
                    .entries
                    .resize(usize::try_from(last.index).unwrap(), None);
                model.configuration = configuration;
                model.start = last;
            }
        }
    }

    fn check(log: &Log, model: &Model) -> Result<(), TestCaseError> {
        prop_assert_eq!(log.start(), model.start);
        prop_assert_eq!(log.last(), model.last());
        prop_assert!(log.entries().eq(model.kept()));
        let start = model.start.index;
        let last = model.last().index;
        for index in 0..=last + 2 {
            let kept = model.kept().find(|entry| entry.id.index == index);
            let known = (index == start).then_some(model.start.term);
            prop_assert_eq!(
                log.term_at(index),
                known.or(kept.map(|entry| entry.id.term))
            );
        }
        let current = log.configuration();
        prop_assert_eq!(
            (current.index, current.membership.clone()),
            model.configuration_at(last)
        );
        for index in start..=last {
            let mut expected = vec![model.configuration_at(index).1];
            let later = model.kept().filter(|entry| entry.id.index > index);
            expected.extend(later.filter_map(|entry| match &entry.payload {
                Payload::Configuration(new) => Some(new.clone()),
                _ => None,
            }));
            let since: Vec<_> = log.configurations_since(index).cloned().collect();
            prop_assert_eq!(since, expected);
            for to in index..=last {
                let range = model
                    .kept()
                    .filter(|e| e.id.index > index && e.id.index <= to);
                prop_assert!(log.range(index + 1, to).eq(range));
            }
        }
        Ok(())
    }

    proptest! {
        #[test]
        fn log_behaves_like_a_list_of_entries(steps in prop::collection::vec(step(), 1..40)) {
            let configuration = Configuration::from_voters([1]);
            let mut log = Log::new(LogId::default(), configuration.clone());
            let mut model = Model { entries: Vec::new(), start: LogId::default(), configuration };
            for step in &steps {
                take(&mut log, &mut model, step);
                check(&log, &model)?;
            }
        }

        #[test]
        fn log_slice_is_limited_in_bytes_but_has_at_least_one_entry(
            steps in prop::collection::vec(step(), 1..20),
            first in 1..20u64,
            max_bytes in 0..200usize,
        ) {
            let configuration = Configuration::from_voters([1]);
            let mut log = Log::new(LogId::default(), configuration.clone());
            let mut model = Model { entries: Vec::new(), start: LogId::default(), configuration };
            for step in &steps {
                take(&mut log, &mut model, step);
            }
            let slice = log.slice(first, max_bytes);
            let rest: Vec<_> = model.kept().filter(|e| e.id.index >= first).cloned().collect();
            if first <= model.start.index {
                prop_assert!(slice.is_empty(), "the slice contains compacted entries");
                return Ok(());
            }
            prop_assert!(rest.starts_with(&slice));
            prop_assert_eq!(slice.is_empty(), rest.is_empty());
            let bytes = |entries: &[Entry]| entries.iter().map(Entry::size).sum::<usize>();
            prop_assert!(slice.len() <= 1 || bytes(&slice) <= max_bytes);
            if let Some(next) = rest.get(slice.len()) {
                prop_assert!(
                    bytes(&slice) + next.size() > max_bytes,
                    "the slice has room for another entry"
                );
            }
        }

        #[test]
        fn matching_entries_are_not_resent_after_a_log_conflict(
            shared in prop::collection::vec(0..2u64, 0..6),
            ours in prop::collection::vec(0..2u64, 0..6),
            theirs in prop::collection::vec(0..2u64, 0..6),
        ) {
            let build = |tails: [&[u64]; 2], leaps: u64| {
                let mut log = Log::new(LogId::default(), Configuration::default());
                for (part, steps) in tails.into_iter().enumerate() {
                    for later in steps {
                        // In the second part of the log (`part` is 1), one log has only even terms and the other only odd ones, so that they have no
                        // further entry in common.
                        let grown = log.last().term + later;
                        let term = if part == 0 { 2 * grown } else { (grown / 2 + later) * 2 + leaps };
                        let term = term.max(log.last().term);
                        let id = LogId::new(term, log.last().index + 1);
                        log.push(Entry { id, payload: Payload::Noop });
                    }
                }
                log
            };
            let one = build([&shared, &ours], 0);
            let other = build([&shared, &theirs], 1);
            let common = (0..=one.last().index.min(other.last().index))
                .rev()
                .find(|&index| one.term_at(index) == other.term_at(index));
            let common = common.unwrap();
            let last = one.last();
            let hint = other.last_possible_match(last.index.min(other.last().index), last.term);
            prop_assert!(
                hint.index >= common,
                "the result is before entry {}, which both logs contain",
                common
            );
            let back = one.last_possible_match(hint.index, hint.term);
            prop_assert!(back.index >= common);
        }
    }
}
