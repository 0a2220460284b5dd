//! Requests and replies as text that does not depend on the cluster's clock or key prefix.

use std::fmt;

use bytes::Bytes;
use proto::tikv::kvrpcpb::{KeyError, KvPair, LockInfo};

#[derive(PartialEq, Eq)]
pub(super) struct Line {
    pub(super) request: String,
    pub(super) reply: String,
}

impl fmt::Display for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} => {}", self.request, self.reply)
    }
}

#[derive(Default)]
pub(super) struct Transcript {
    pub(super) lines: Vec<Line>,
    /// The timestamps that the player has obtained, in ascending order.
    pub(super) timestamps: Vec<u64>,
}

impl Transcript {
    /// Records a request with its errors, or else with `reply`. Returns true if it has succeeded.
    pub(super) fn record(&mut self, request: &str, errors: &[KeyError], reply: &str) -> bool {
        let failure = list(errors, error);
        self.lines.push(Line {
            request: self.rank_timestamps(request),
            reply: self.rank_timestamps(if errors.is_empty() { reply } else { &failure }),
        });
        errors.is_empty()
    }

    /// Replaces the player's third timestamp by `t3`, and one that the store has computed between
    /// the third and the fourth by `t3+`.
    fn rank_timestamps(&self, text: &str) -> String {
        let rank = |word: &str| {
            let (name, value) = word.split_once('=')?;
            match self.timestamps.binary_search(&value.parse().ok()?) {
                Ok(index) => Some(format!("{name}=t{}", index + 1)),
                Err(0) => None,
                Err(index) => Some(format!("{name}=t{index}+")),
            }
        };
        let words = text
            .split_whitespace()
            .map(|word| rank(word).unwrap_or_else(|| word.into()));
        Vec::from_iter(words).join(" ")
    }
}

pub(super) fn list<T>(items: &[T], show: impl Fn(&T) -> String) -> String {
    Vec::from_iter(items.iter().map(show)).join("; ")
}

/// Returns the letter that follows the namespace in a key.
pub(super) fn key(key: &Bytes) -> char {
    key.last().map_or('-', |&letter| letter.into())
}

pub(super) fn keys(keys: &[Bytes]) -> String {
    keys.iter().map(key).collect()
}

/// Abbreviates a value, which repeats one byte.
pub(super) fn value(value: &Bytes) -> String {
    format!("{}x{}", value.len(), value.first().unwrap_or(&0))
}

pub(super) fn pair(pair: &KvPair) -> String {
    match &pair.error {
        Some(failure) => error(failure),
        None => format!("{}:{}", key(&pair.key), value(&pair.value)),
    }
}

pub(super) fn lock(lock: &LockInfo) -> String {
    format!(
        "{} {:?} start={} primary={} ttl={} size={} for_update={} min_commit={} async={}",
        key(&lock.key),
        lock.lock_type(),
        lock.lock_version,
        key(&lock.primary_lock),
        lock.lock_ttl,
        lock.txn_size,
        lock.lock_for_update_ts,
        lock.min_commit_ts,
        lock.use_async_commit,
    )
}

/// Describes an error without its message.
fn error(error: &KeyError) -> String {
    if let Some(locked) = &error.locked {
        format!("locked {}", lock(locked))
    } else if let Some(it) = &error.conflict {
        format!(
            "conflict {:?} start={} commit={} key={}",
            it.reason(),
            it.conflict_ts,
            it.conflict_commit_ts,
            key(&it.key)
        )
    } else if let Some(it) = &error.already_exist {
        format!("already_exist {}", key(&it.key))
    } else if let Some(it) = &error.commit_ts_expired {
        format!("commit_ts_expired min_commit={}", it.min_commit_ts)
    } else if let Some(it) = &error.txn_not_found {
        format!(
            "txn_not_found start={} primary={}",
            it.start_ts,
            key(&it.primary_key)
        )
    } else if !error.retryable.is_empty() {
        "retryable".into()
    } else if !error.abort.is_empty() {
        "abort".into()
    } else {
        format!("{error:?}")
    }
}
