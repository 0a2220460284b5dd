//! Checks what clients observed against the records in the store.
//!
//! The timestamps of all transactions are known, so each read has exactly one correct result. In
//! addition, a checker without knowledge of timestamps (`history::snapshot`) looks for cycles of
//! dependencies.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use percolator::{
    Column, Lock, MvccReader, Oracle, Timestamp, Write, WriteKind, decode_key, default_key,
};
use simulation::history::snapshot::{self, Fate, Transaction};
use storage::{Batch, Direction, KeyRange, Op, Reader};

use super::workload::{ACCOUNTS, BALANCE, LISTS, Response, Seen, appended, list, total};

/// All committed versions of a key by commit timestamp, each with the start timestamp of its writer
/// and the value.
type Versions = BTreeMap<Timestamp, (Timestamp, Option<Bytes>)>;

/// The committed versions of each key.
pub(crate) struct Committed(BTreeMap<Bytes, Versions>);

impl Committed {
    /// Reads the records directly from the engine, without the code under test.
    pub(crate) fn of(reader: &dyn Reader) -> Self {
        let mut keys = BTreeMap::<Bytes, Versions>::new();
        for entry in reader.scan(&Column::Write.range(&KeyRange::all()), Direction::Forward) {
            let (engine_key, bytes) = entry.unwrap();
            let (key, commit_ts) = decode_key(Column::Write, &engine_key).unwrap();
            let write = Write::decode(&key, commit_ts, &bytes).unwrap();
            let value = match write.kind {
                WriteKind::Put => Some(write.short_value.unwrap_or_else(|| {
                    reader
                        .get(&default_key(&key, write.start_ts))
                        .unwrap()
                        .unwrap()
                })),
                WriteKind::Delete => None,
                WriteKind::Lock | WriteKind::Rollback => continue,
            };
            let versions = keys.entry(key).or_default();
            versions.insert(commit_ts, (write.start_ts, value));
        }
        Self(keys)
    }

    fn at(&self, key: &Bytes, ts: Timestamp) -> Option<Bytes> {
        let versions = self.0.get(key)?;
        let (_, (_, value)) = versions.range(..=ts).next_back()?;
        value.clone()
    }

    /// Returns the start timestamp of the transaction that made the last change of `key` at or
    /// before `ts`.
    fn writer_at(&self, key: &Bytes, ts: Timestamp) -> Option<Timestamp> {
        let (_, (writer, _)) = self.0.get(key)?.range(..=ts).next_back()?;
        Some(*writer)
    }

    /// Returns the timestamp at which the transaction that started at `start_ts` committed `key`,
    /// and the value that it wrote.
    fn version_written_by(
        &self,
        key: &Bytes,
        start_ts: Timestamp,
    ) -> Option<(Timestamp, &Option<Bytes>)> {
        let mut versions = self.0.get(key)?.iter();
        versions
            .find(|(_, (writer, _))| *writer == start_ts)
            .map(|(commit_ts, (_, value))| (*commit_ts, value))
    }
}

/// Returns true if `ts` is more than one above the newest timestamp of the oracle.
pub(crate) fn is_in_future(oracle: &Oracle, ts: Timestamp) -> bool {
    ts.previous()
        .is_some_and(|before| !oracle.has_issued(before))
}

/// Checks the locks and records that `changes` have just written to `reader`: none is in the
/// future, and each record has its value.
pub(crate) fn check_records(
    changes: &Batch,
    reader: &dyn Reader,
    oracle: &Oracle,
) -> Result<(), String> {
    for op in changes.ops() {
        let Op::Put { key, value } = op else { continue };
        let (key, highest) = if let Ok((key, commit_ts)) = decode_key(Column::Write, key) {
            let write = Write::decode(&key, commit_ts, value).unwrap();
            if write.kind == WriteKind::Put {
                let value = MvccReader::new(reader).value_of(&key, &write);
                value.map_err(|error| error.to_string())?;
            }
            (key, commit_ts)
        } else if let Ok((key, _)) = decode_key(Column::Lock, key) {
            let lock = Lock::decode(&key, value).unwrap();
            (
                key,
                lock.start_ts
                    .max(lock.for_update_ts)
                    .max(lock.min_commit_ts),
            )
        } else {
            continue;
        };
        if is_in_future(oracle, highest) {
            return Err(format!(
                "{key:?} is blocked until {highest}, which is in the future"
            ));
        }
    }
    Ok(())
}

/// Checks the history of the clients against the committed versions, and returns the first
/// violation.
pub(crate) fn check(history: &[Seen], committed: &Committed) -> Result<(), String> {
    let mut ends = Vec::new();
    for seen in history {
        snapshot_reads(seen, committed)?;
        if seen.reads.len() as u64 == ACCOUNTS && total(&seen.reads) != ACCOUNTS * BALANCE {
            return Err(format!(
                "the money of {seen:?} is not {}",
                ACCOUNTS * BALANCE
            ));
        }
        let end = all_or_nothing(seen, committed)?;
        if let Some(commit_ts) = end {
            locked_until_commit(seen, commit_ts, committed)?;
        }
        ends.extend(end.map(|commit_ts| (seen, commit_ts)));
    }
    first_committer_wins(&ends)?;
    no_lost_appends(committed)?;
    real_time(history)?;
    no_dependency_cycle(history, committed)
}

/// Checks that the observed reads and writes contain no cycle that snapshot isolation forbids.
fn no_dependency_cycle(history: &[Seen], committed: &Committed) -> Result<(), String> {
    let numbers = history.iter().enumerate();
    let numbers = numbers.map(|(number, seen)| (seen.start_ts, number));
    let numbers: HashMap<_, _> = numbers.collect();
    // The transaction that created the accounts is not in `history`, so its versions count as the
    // initial state.
    let number = |writer: Option<Timestamp>| writer.and_then(|ts| numbers.get(&ts).copied());

    let all = history.iter().map(|seen| {
        let end = seen
            .writes
            .keys()
            .find_map(|key| committed.version_written_by(key, seen.start_ts));
        let end = end.map(|(commit_ts, _)| commit_ts);
        let mut reads: Vec<_> = seen
            .reads
            .keys()
            .map(|key| (key, committed.writer_at(key, seen.start_ts)))
            .collect();
        // A locked key does not change until the commit, so it counts as read just before the
        // commit. Without a commit, it is unknown when the lock ended.
        if let Some(before) = end.and_then(Timestamp::previous) {
            let locked = seen.locked.keys();
            reads.extend(locked.map(|key| (key, committed.writer_at(key, before))));
        }

        // The workload reads each key before it writes it, so that read names the replaced version.
        let named = reads.into_iter();
        let named = named.map(|(key, writer)| (key, (key_id(key), number(writer))));
        let (writes, reads): (Vec<_>, Vec<_>) =
            named.partition(|(key, _)| seen.writes.contains_key(*key));
        Transaction {
            called: seen.from,
            fate: match (seen.told, end) {
                (Response::Committed(_), _) => Fate::Committed(seen.to),
                (Response::Aborted, _) | (Response::Unknown, None) => Fate::Aborted,
                (Response::Unknown, Some(_)) => Fate::Unknown,
            },
            reads: reads.into_iter().map(|(_, seen)| seen).collect(),
            writes: writes.into_iter().map(|(_, seen)| seen).collect(),
        }
    });

    let all: Vec<_> = all.collect();
    snapshot::check(&all)
        .map(drop)
        .map_err(|anomaly| anomaly.to_string())
}

/// Returns a number for a key, because the cycle checker identifies keys by numbers.
fn key_id(key: &Bytes) -> u64 {
    key.iter()
        .fold(0, |name, byte| name << 8 | u64::from(*byte))
}

/// Checks that each read of a transaction returned the newest version committed at or below the
/// transaction's start timestamp. This must also hold for aborted transactions.
fn snapshot_reads(seen: &Seen, committed: &Committed) -> Result<(), String> {
    for (key, value) in &seen.reads {
        let expected = committed.at(key, seen.start_ts);
        if *value != expected {
            return Err(format!(
                "{key:?} at {} should be {expected:?}: {seen:?}",
                seen.start_ts
            ));
        }
    }
    Ok(())
}

/// Checks that a key did not change between its pessimistic lock and the commit.
fn locked_until_commit(
    seen: &Seen,
    commit_ts: Timestamp,
    committed: &Committed,
) -> Result<(), String> {
    for (key, value) in &seen.locked {
        let expected = commit_ts
            .previous()
            .and_then(|before| committed.at(key, before));
        if *value != expected {
            return Err(format!(
                "{key:?} changed to {expected:?} under the lock of {seen:?}"
            ));
        }
    }
    Ok(())
}

/// Checks that a transaction is committed on all of its keys at the same timestamp, or on none of
/// them, and that its client got the right outcome. Returns the commit timestamp; `None` if the
/// transaction is not committed.
fn all_or_nothing(seen: &Seen, committed: &Committed) -> Result<Option<Timestamp>, String> {
    let mut ends = Vec::new();
    for (key, value) in &seen.writes {
        let end = committed.version_written_by(key, seen.start_ts);
        if end.is_some_and(|(_, found)| found != value) {
            return Err(format!("{key:?} has another value: {end:?}, {seen:?}"));
        }
        ends.push(end.map(|(commit_ts, _)| commit_ts));
    }

    ends.dedup();
    match (ends[..].first().copied().flatten(), seen.told) {
        _ if ends.len() > 1 => Err(format!("committed in part, at {ends:?}: {seen:?}")),
        (Some(end), Response::Committed(at)) if at != end => {
            Err(format!("committed at {end}: {seen:?}"))
        }
        (Some(end), Response::Aborted) => {
            Err(format!("committed at {end} though aborted: {seen:?}"))
        }
        (None, Response::Committed(_)) if !seen.writes.is_empty() => {
            Err(format!("not committed: {seen:?}"))
        }
        (end, _) => Ok(end),
    }
}

/// Checks that of two concurrent transactions that wrote the same key without locking it first, at
/// most one committed.
fn first_committer_wins(ends: &[(&Seen, Timestamp)]) -> Result<(), String> {
    for (index, (one, one_end)) in ends.iter().enumerate() {
        for (two, two_end) in &ends[..index] {
            let overlap = one.start_ts < *two_end && two.start_ts < *one_end;
            let was_locked = |key| one.locked.contains_key(key) || two.locked.contains_key(key);
            let mut both = one
                .writes
                .keys()
                .filter(|key| two.writes.contains_key(*key));
            if overlap && both.any(|key| !was_locked(key)) {
                return Err(format!(
                    "both committed: {one:?} at {one_end}, {two:?} at {two_end}"
                ));
            }
        }
    }
    Ok(())
}

/// Checks that no append was lost: each version of a list must be the previous version plus the id
/// of the transaction that wrote it.
fn no_lost_appends(committed: &Committed) -> Result<(), String> {
    for key in (0..LISTS).map(list) {
        let mut before: Option<&Bytes> = None;
        for (commit_ts, (writer, value)) in committed.0.get(&key).into_iter().flatten() {
            let expected = appended(before, *writer);
            if value.as_ref() != Some(&expected) {
                return Err(format!(
                    "{key:?} at {commit_ts} should be {expected:?}: {value:?}"
                ));
            }
            before = value.as_ref();
        }
    }
    Ok(())
}

/// Checks that a transaction sees all transactions that were reported as committed before it
/// started.
fn real_time(history: &[Seen]) -> Result<(), String> {
    for early in history {
        let Response::Committed(commit_ts) = early.told else {
            continue;
        };
        let late = history
            .iter()
            .find(|late| late.from > early.to && late.start_ts < commit_ts);
        if let Some(late) = late {
            return Err(format!(
                "{late:?} began after {early:?}, but has a lower timestamp"
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn committed(versions: &[(&'static str, u64, u64, &'static str)]) -> Committed {
        let mut keys = BTreeMap::<Bytes, Versions>::new();
        for (key, start, commit, value) in versions {
            let versions = keys.entry((*key).into()).or_default();
            let version = (Timestamp(*start), Some((*value).into()));
            versions.insert(Timestamp(*commit), version);
        }
        Committed(keys)
    }

    fn seen(
        start: u64,
        reads: &[(&'static str, &'static str)],
        writes: &[(&'static str, &'static str)],
        told: Response,
    ) -> Seen {
        let map = |pairs: &[(&'static str, &'static str)]| {
            let pairs = pairs.iter();
            pairs
                .map(|&(key, value)| (key.into(), Some(value.into())))
                .collect()
        };
        Seen {
            from: start,
            to: match told {
                Response::Committed(at) => at.0,
                Response::Aborted | Response::Unknown => start,
            },
            start_ts: Timestamp(start),
            reads: map(reads),
            locked: BTreeMap::new(),
            writes: map(writes),
            told,
        }
    }

    fn at(ts: u64) -> Response {
        Response::Committed(Timestamp(ts))
    }

    #[test]
    fn the_checker_of_the_simulation_accepts_write_skew() {
        let recorded = committed(&[
            ("a", 1, 2, "0"),
            ("b", 1, 2, "0"),
            ("a", 3, 6, "1"),
            ("b", 4, 5, "1"),
        ]);
        let history = [
            seen(3, &[("a", "0"), ("b", "0")], &[("a", "1")], at(6)),
            seen(4, &[("a", "0"), ("b", "0")], &[("b", "1")], at(5)),
        ];
        assert_eq!(check(&history, &recorded), Ok(()));
    }

    #[test]
    fn the_checker_of_the_simulation_finds_every_violation() {
        let recorded = || committed(&[("a", 1, 2, "0"), ("a", 3, 6, "1"), ("b", 3, 6, "1")]);
        let found = |history: &[Seen], recorded: &Committed| check(history, recorded).unwrap_err();

        let stale = seen(7, &[("a", "0")], &[], at(7));
        assert!(found(&[stale], &recorded()).contains("should be"));

        let both = [("a", "1"), ("b", "1")];
        let in_part = committed(&[("a", 3, 6, "1")]);
        assert!(found(&[seen(3, &[], &both, Response::Unknown)], &in_part).contains("in part"));
        assert!(
            found(&[seen(3, &[], &both, Response::Aborted)], &recorded())
                .contains("though aborted")
        );
        assert!(found(&[seen(3, &[], &both, at(7))], &recorded()).contains("committed at 6"));
        assert!(found(&[seen(9, &[], &both, at(12))], &recorded()).contains("not committed"));

        let mut late = [
            seen(3, &[], &both, at(6)),
            seen(4, &[], &[], Response::Aborted),
        ];
        late[1].from = 7;
        assert!(found(&late, &recorded()).contains("began after"));

        let lost = committed(&[("a", 3, 6, "1"), ("a", 4, 7, "2")]);
        let update = [
            seen(3, &[], &[("a", "1")], Response::Unknown),
            seen(4, &[], &[("a", "2")], Response::Unknown),
        ];
        assert!(found(&update, &lost).contains("both committed"));

        let list = committed(&[("list0", 1, 2, "1 "), ("list0", 3, 6, "3 ")]);
        assert!(found(&[], &list).contains("should be"));

        let mut under_lock = seen(4, &[], &[("a", "2")], at(7));
        under_lock.locked.insert("a".into(), Some("0".into()));
        assert!(found(&[under_lock], &lost).contains("under the lock"));
    }
}
