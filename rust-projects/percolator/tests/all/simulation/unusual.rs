//! Requests that [`percolator::Client`] never sends: a change of the commit protocol, the deletion
//! of a range, and invented timestamps.

use bytes::Bytes;
use percolator::client::{AskError, CommitOutcome, Store, Transaction};
use percolator::{
    Acquire, CheckSecondaries, CheckStatus, Commit, Get, Intent, LOGICAL_BITS, Mode, Mutation,
    MvccReader, Prewrite, ReadAt, Rollback, SHORT_VALUE_BYTES, Timestamp,
};
use storage::{Direction, KeyRange};

use super::workload::{CONFIG, LISTS, Seen, list};
use super::world::Link;

/// The keys that are deleted as a range. No other transaction uses them.
pub(crate) const TABLE: [&str; 2] = ["table0", "table1"];

fn prewrite(mutations: &[Mutation], primary: &Bytes, start_ts: Timestamp) -> Prewrite {
    Prewrite {
        mutations: mutations.to_vec(),
        primary: primary.clone(),
        start_ts,
        ttl_ms: CONFIG.lock_ttl_ms,
        txn_size: 0,
        min_commit_ts: start_ts.next(),
        for_update_ts: Timestamp::ZERO,
        mode: Mode::TwoPhases,
    }
}

fn commit(key: &Bytes, start_ts: Timestamp, commit_ts: Timestamp) -> Commit {
    Commit {
        keys: vec![key.clone()],
        start_ts,
        commit_ts,
        held: KeyRange::all(),
    }
}

/// Commits the writes of an optimistic transaction in one phase or asynchronously. After one of the
/// prewrites has got no reply, repeats it and continues in two phases. Returns `None` if the
/// outcome is unknown; other clients then resolve the locks.
pub(crate) fn commit_with_mode_change(link: &Link<'_>, seen: &Seen) -> Option<CommitOutcome> {
    let mutations = seen.writes.iter().map(|(key, value)| {
        Mutation::new(
            key.clone(),
            value.clone().map_or(Intent::Delete, Intent::Put),
        )
    });
    let mutations: Vec<_> = mutations.collect();
    let start_ts = seen.start_ts;
    let keys: Vec<_> = seen.writes.keys().cloned().collect();

    let max_read_ts = Timestamp::ZERO;
    let (mode, chunk_keys) = match link.below(2) {
        0 => (Mode::OnePhase { max_read_ts }, keys.len()),
        _ => {
            let secondaries = keys[1..].to_vec();
            (
                Mode::Async {
                    secondaries,
                    max_read_ts,
                },
                1,
            )
        }
    };

    let unanswered = link.below(keys.len().div_ceil(chunk_keys) as u64) as usize;
    let min_commit_ts = link.timestamp().ok()?.next();
    for (number, chunk) in mutations.chunks(chunk_keys).enumerate() {
        let two_phases = prewrite(chunk, &keys[0], start_ts);
        let first = Prewrite {
            min_commit_ts,
            mode: mode.clone(),
            ..two_phases.clone()
        };
        if number == unanswered {
            read(link, &chunk[0].key)?;
            link.send_late(&first);
        }
        let request = if number < unanswered {
            first
        } else {
            two_phases
        };
        if let Some(commit_ts) = link.ask(&request).ok()?.committed {
            return Some(CommitOutcome::Committed(commit_ts));
        }
    }

    // The locks sometimes expire before the second phase.
    link.pause(link.below(2 * CONFIG.lock_ttl_ms));
    let commit_ts = link.timestamp().ok()?;
    let commit_ts = link.ask(&commit(&keys[0], start_ts, commit_ts)).ok()?;
    for key in &keys[1..] {
        let _ = link.ask(&commit(key, start_ts, commit_ts));
    }
    link.world
        .state()
        .counters
        .count("committed after a change of mode");
    Some(CommitOutcome::Committed(commit_ts))
}

/// Reads `key` in a transaction of its own, and adds it to the history. A later commit below this
/// read is then a violation.
fn read(link: &Link<'_>, key: &Bytes) -> Option<()> {
    let from = link.world.state().moment;
    let start_ts = link.timestamp().ok()?;
    let request = Get {
        key: key.clone(),
        at: ReadAt::new(start_ts),
    };
    let value = link.ask(&request).ok()?;

    let mut seen = Seen::new(from, start_ts);
    seen.reads.insert(key.clone(), value);
    link.world.state().single_reads.push(seen);
    Some(())
}

/// Writes long values to the [`TABLE`], while a request that deletes the table is in the network.
pub(crate) fn write_deleted_table(link: &Link<'_>, mut transaction: Transaction<'_, &Link<'_>>) {
    for key in TABLE {
        transaction.set(key, vec![b'v'; SHORT_VALUE_BYTES + 1]);
    }
    link.world
        .state()
        .send_deletion(&KeyRange::prefix(b"table"));
    let _ = transaction.commit();
}

/// Sends a request with a timestamp that is one hour in the future. The request is about a list, or
/// about a lock of another transaction.
pub(crate) fn invent_timestamp(link: &Link<'_>, now: Timestamp) -> Result<(), AskError> {
    let future = Timestamp(now.0 + (3_600_000 << LOGICAL_BITS));
    let key = list(link.below(LISTS));
    let keys = vec![key.clone()];
    let lock = prewrite(&[Mutation::new(key.clone(), Intent::Lock)], &key, now);
    let max_read_ts = Timestamp::ZERO;
    match link.below(7) {
        0 => link
            .ask(&Prewrite {
                start_ts: future,
                ..lock
            })
            .map(drop),
        1 => link
            .ask(&Prewrite {
                min_commit_ts: future,
                mode: Mode::OnePhase { max_read_ts },
                ..lock
            })
            .map(drop),
        2 => link
            .ask(&lock)
            .and_then(|_| link.ask(&commit(&key, now, future)))
            .map(drop),
        3 => link.ask(&Rollback {
            keys,
            start_ts: future,
        }),
        4 => link
            .ask(&CheckSecondaries {
                keys,
                start_ts: future,
            })
            .map(drop),
        5 => link.ask(&pessimistic_lock(key, now, future)).map(drop),
        _ => status_of_a_lock(link, now, future).map_or(Ok(()), |check| link.ask(&check).map(drop)),
    }
}

fn pessimistic_lock(key: Bytes, start_ts: Timestamp, min_commit_ts: Timestamp) -> Acquire {
    Acquire {
        keys: vec![key.clone()],
        must_be_new: false,
        only_if_exists: false,
        primary: key,
        start_ts,
        for_update_ts: start_ts,
        accepts_up_to: Timestamp::ZERO,
        ttl_ms: CONFIG.lock_ttl_ms,
        min_commit_ts,
    }
}

/// Returns a request for the status of the first lock's transaction; `None` if no key is locked.
fn status_of_a_lock(
    link: &Link<'_>,
    now: Timestamp,
    caller_start_ts: Timestamp,
) -> Option<CheckStatus> {
    let state = link.world.state();
    let mut locks = MvccReader::new(&state.engine).locks(&KeyRange::all(), Direction::Forward);
    let (_, lock) = locks.next()?.unwrap();
    Some(CheckStatus {
        primary: lock.primary,
        start_ts: lock.start_ts,
        caller_start_ts,
        now,
        rollback_if_unknown: false,
        about_pessimistic_lock: false,
        force_two_phases: false,
    })
}
