//! Opens the log and the state machine of a data directory.

use std::hash::{BuildHasher, RandomState};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use raft::Configuration;
use raft_log::RaftLog;
use replica::{Now, Recovered, Replica, Settings, StateEngine};
use storage::SyncPolicy;
use storage::file::{FileSystem, RealFs};

use super::engines::{StateDirs, StateError};
use super::error::DataDirError;
use super::identity::{Identity, log_dir};
use crate::auth::token::{Token, random, write_private};

/// Returns the path of the token file in a data directory.
#[must_use]
pub fn token_file(dir: &Path) -> PathBuf {
    dir.join("TOKEN")
}

/// Returns the id of the cluster to which the data directory `dir` belongs, or `None` if it has no
/// readable id.
#[must_use]
pub fn cluster_id(dir: &Path) -> Option<[u8; 16]> {
    Some(Identity::read(dir).ok()??.cluster?.to_be_bytes())
}

/// Creates a random token.
pub(crate) fn new_token() -> Result<Token, DataDirError> {
    random().map(Token::of).map_err(DataDirError::Random)
}

/// Returns whether the token file of the data directory contains `token`.
fn is_stored(dir: &Path, token: &Token) -> bool {
    Token::read(&token_file(dir)).is_ok_and(|found| found.matches(token.as_str()))
}

/// Writes the token to the token file of the data directory, unless the file contains it already.
///
/// # Errors
/// I/O errors.
pub(crate) fn store_token(dir: &Path, token: &Token) -> Result<(), DataDirError> {
    if is_stored(dir, token) {
        return Ok(());
    }
    let path = token_file(dir);
    let text = format!("{}\n", token.as_str());
    write_private(&path, &text).map_err(|source| DataDirError::Write { path, source })
}

/// Opens the state machine's engines. Only the log is synced for each write: after a crash, the
/// node applies the entries of the log again.
pub(crate) fn open_states(
    files: Arc<dyn FileSystem>,
    dir: &Path,
    options: storage::kvs::Options,
) -> Result<StateDirs, StateError> {
    if let Some(warning) = RealFs.access_warning(dir) {
        tracing::warn!("{warning}");
    }

    let options = storage::kvs::Options {
        sync: SyncPolicy::Never,
        files,
        ..options
    };
    StateDirs::open(dir, options)
}

/// Opens the replica of a data directory, and its log.
///
/// # Errors
/// [`DataDirError`].
pub(crate) fn open(
    dir: &Path,
    identity: &Identity,
    settings: Settings,
    segment_bytes: u64,
    engine: Arc<dyn StateEngine>,
) -> Result<(Replica, RaftLog), DataDirError> {
    let seed = RandomState::new().hash_one(identity.node);
    let (mut log, found) = open_log(dir, segment_bytes)?;
    if let Some(cut) = &found.tail {
        tracing::warn!(file = %cut.path.display(), offset = cut.offset, bytes = cut.bytes, "removed an incomplete write from the end of the log");
    }
    for damage in &found.damage {
        tracing::warn!("{damage}; no data is lost, but check the disk");
    }

    let recovered = recovered(identity, found);
    let boot = next_boot(dir, 0)?;
    let (replica, new_base) =
        Replica::open(settings, engine, recovered, boot, Now::default(), seed)?;
    if let Some(snapshot) = new_base {
        let write = raft::Write {
            snapshot: Some(snapshot),
            ..raft::Write::default()
        };
        log.append(&[write])?;
        log.sync()?;
    }

    // Remove the segments that were kept for a follower before the restart. Later, this would block
    // the node's thread.
    match log.reclaim() {
        Ok(_) | Err(raft_log::Error::DiskFull { .. }) => Ok((replica, log)),
        Err(error) => Err(error.into()),
    }
}

/// Refuses a directory whose node has run before, but has no log: the node would forget its vote.
fn require_log(dir: &Path) -> Result<(), DataDirError> {
    let log = log_dir(dir);
    let is_segment = |path: &PathBuf| storage::log::segment_id(path).is_some();
    let has_log = RealFs.exists(&log)? && RealFs.list(&log)?.iter().any(is_segment);
    if has_log || !RealFs.exists(&dir.join("BOOT"))? {
        return Ok(());
    }
    let what = format!("the Raft log in {} is missing", log.display());
    Err(DataDirError::Damaged { what })
}

fn open_log(
    dir: &Path,
    segment_bytes: u64,
) -> Result<(RaftLog, raft_log::Recovered), DataDirError> {
    require_log(dir)?;
    let options = raft_log::Options {
        segment_bytes,
        ..raft_log::Options::default()
    };
    match RaftLog::open(Arc::new(RealFs), &log_dir(dir), options) {
        Err(raft_log::Error::Damaged(damage)) => Err(DataDirError::Damaged {
            what: damage.to_string(),
        }),
        opened => Ok(opened?),
    }
}

/// Returns the index of the last entry that was deleted from the log. The log must not be open.
pub(crate) fn compacted_index(dir: &Path, segment_bytes: u64) -> Result<raft::Index, DataDirError> {
    let (_, found) = open_log(dir, segment_bytes)?;
    Ok(found.base.map_or(0, |base| base.last.index))
}

fn recovered(identity: &Identity, found: raft_log::Recovered) -> Recovered {
    // The list of initial members is empty if this node joined the cluster later. The members are
    // then in the log.
    let founders = Configuration::from_voters(identity.founders.keys().copied());
    let (compacted, configuration) = match found.base {
        Some(base) => (base.last, base.configuration),
        None => (raft::LogId::default(), founders),
    };
    Recovered {
        hard_state: found.hard_state,
        compacted,
        configuration,
        entries: found.entries,
    }
}

/// Increments the stored number of starts of this node, durably, and returns it. The number
/// distinguishes the requests of this run from those of earlier runs. It exceeds `used`.
pub(super) fn next_boot(data_dir: &Path, used: u64) -> Result<u64, DataDirError> {
    let path = data_dir.join("BOOT");
    let before = if RealFs.exists(&path)? {
        String::from_utf8_lossy(&RealFs.read(&path)?)
            .trim()
            .parse()
            .ok()
            .filter(|boot: &u64| *boot < replica::MAX_BOOT - 1)
            .ok_or_else(|| DataDirError::UnknownIdentity(path.clone()))?
    } else {
        0
    };

    let boot = used.max(before) + 1;
    let line = format!("{boot}\n");
    match RealFs.write_durably(&path, line.as_bytes()) {
        // Overwriting the file needs no space.
        Err(storage::Error::DiskFull { .. }) if before > 0 => {
            let file = RealFs.open(&path)?;
            file.write_all_at(line.as_bytes(), 0)?;
            file.sync_data()?;
        }
        written => written?,
    }
    Ok(boot)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damaged_start_counter_file_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(next_boot(dir.path(), 0).unwrap(), 1);
        assert_eq!(next_boot(dir.path(), 0).unwrap(), 2);
        for damaged in ["", "99999999", "18446744073709551615"] {
            std::fs::write(dir.path().join("BOOT"), damaged).unwrap();
            let refused = next_boot(dir.path(), 0);
            assert!(matches!(refused, Err(DataDirError::UnknownIdentity(_))));
        }
    }
}
