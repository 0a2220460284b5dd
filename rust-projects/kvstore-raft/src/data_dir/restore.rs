//! Operations on the data directory of a stopped node: restoring a backup, and recovery without a
//! majority.

use std::io::Read;
use std::path::Path;
use std::sync::Arc;

use raft::{Configuration, Entry, HardState, Index, LogId, NodeId, Payload, Write};
use raft_log::RaftLog;
use replica::{Restore, Settings};
use storage::file::{FileSystem, PartialDir, RealFs};
use storage::kvs::Loader;

use super::error::DataDirError;
use super::identity::{self, Identity, log_dir};
use super::marker::Marker;
use super::open::{next_boot, open, open_states};
use crate::auth::token::random;

/// Size of new log and state files in bytes. The node may create later files with another size.
const SEGMENT_BYTES: u64 = 1 << 20;
/// Number of bytes of a backup that are read at once.
const PIECE_BYTES: usize = 1 << 20;

/// Restores a backup into `dir`, which must be empty or not exist. Creates a new cluster `name`
/// whose only member is node `node`. The data is written to a temporary directory, and is moved to
/// `dir` once it is complete. The first line of the backup must already have been
/// read from `backup`. The directory has no token: the node gets one when it first starts.
///
/// # Errors
/// `dir` is not empty; `backup` cannot be read, is incomplete or of another version; errors of the
/// engine and the log.
pub fn restore(
    dir: &Path,
    node: NodeId,
    name: &str,
    backup: &mut dyn Read,
) -> Result<LogId, DataDirError> {
    let partial = PartialDir::create(dir)?;
    let last = fill(partial.path(), node, name, backup)?;
    partial.publish(identity::FILE)?;
    Ok(last)
}

/// Writes the state, the log and the identity of the restored node to the directory `partial`.
fn fill(
    partial: &Path,
    node: NodeId,
    name: &str,
    backup: &mut dyn Read,
) -> Result<LogId, DataDirError> {
    let mut engine = Loader::create(&partial.join(super::engines::name(0)), engine_options())?;
    let mut filling = Restore::new(&mut engine);
    let mut piece = vec![0; PIECE_BYTES];
    loop {
        match backup.read(&mut piece).map_err(DataDirError::Backup)? {
            0 => break,
            len => filling.take(&piece[..len])?,
        }
    }
    let base = filling.finish(node)?;
    drop(engine);

    // The log begins after the last entry that the backup contains.
    let last = base.last;
    let write = Write {
        hard_state: Some(HardState {
            term: last.term,
            voted_for: None,
        }),
        snapshot: Some(base),
        ..Write::default()
    };
    let options = raft_log::Options {
        segment_bytes: SEGMENT_BYTES,
        ..raft_log::Options::default()
    };
    let (mut log, _) = RaftLog::open(Arc::new(RealFs), &log_dir(partial), options)?;
    log.append(&[write])?;
    log.close()?;

    let mut identity = Identity::new(name, node)?;
    identity.founders = [(node, identity.incarnation)].into();
    identity.cluster = Some(identity.incarnation);
    identity.write(partial)?;
    Ok(last)
}

/// The result of [`recover`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecoveryReport {
    /// The node that is now the only voter.
    pub node: NodeId,
    /// The members of the lost cluster.
    pub members: Vec<NodeId>,
    /// Index of the last entry in this node's log. Later entries are lost, even if they were
    /// acknowledged.
    pub last: Index,
}

/// Makes a stopped node the only voter of a new cluster, with everything that its log contains. Use
/// this function only if a majority of the nodes is lost permanently, or to read the data of a node
/// that cannot be trusted. The cluster gets a new id, so that it refuses nodes of the old cluster
/// that come back.
///
/// # Errors
/// [`DataDirError::NoNode`]; [`DataDirError::NotMember`]; the log is damaged; errors of the engine
/// and the log.
pub fn recover(dir: &Path) -> Result<RecoveryReport, DataDirError> {
    let identity = Identity::read(dir)?.filter(|identity| identity.cluster.is_some());
    let identity = identity.ok_or_else(|| DataDirError::NoNode(dir.to_owned()))?;
    let _lock = RealFs.lock_dir(dir)?;

    let node = identity.node;
    let engine = open_states(Arc::new(RealFs), dir, engine_options())?.engine()?;
    let settings = Settings::new(node);
    let (replica, mut log) = open(dir, &identity, settings, SEGMENT_BYTES, Arc::clone(&engine))?;

    let core = replica.core();
    let members: Vec<_> = core.configuration().membership.members().collect();
    // A node that applies its own removal stops, so it could never start again.
    if !members.contains(&node) {
        return Err(DataDirError::NotMember(node));
    }

    let last = core.last();
    let term = core.hard_state().term.max(last.term) + 1;
    let alone = Configuration::from_voters([node]);
    let payloads = [
        Some(Payload::Configuration(alone.clone())),
        replica.end_of_attestation(alone),
    ];
    let entries = (last.index + 1..).zip(payloads.into_iter().flatten());
    let entries = entries.map(|(index, payload)| Entry {
        id: LogId::new(term, index),
        payload,
    });
    let write = Write {
        hard_state: Some(HardState {
            term,
            voted_for: Some(node),
        }),
        entries: entries.collect(),
        ..Write::default()
    };

    let identity = Identity {
        founders: [(node, identity.incarnation)].into(),
        addresses: Default::default(),
        cluster: Some(random().map_err(DataDirError::Random)?),
        ..identity
    };

    // Write the identity before the log. In the other order, a crash in between would leave a node
    // that still accepts messages of the old cluster. If the process ends after this line, the
    // recovery can be repeated.
    identity.write(dir)?;
    log.append(&[write])?;
    engine.sync()?;

    // New nodes must get a snapshot, because the log may have checks of the old cluster that fail.
    let applied = replica.machine().applied();
    if applied.index > core.compacted().index {
        log.sync()?;
        log.purge(applied, core.configuration_at(applied.index))?;
    }
    log.close()?;

    // The new cluster has no other history that this directory could contradict.
    next_boot(dir, replica.last_logged_boot()?)?;
    Marker::Untrusted.remove(dir)?;

    Ok(RecoveryReport {
        node,
        members,
        last: last.index,
    })
}

fn engine_options() -> storage::kvs::Options {
    storage::kvs::Options {
        segment_bytes: SEGMENT_BYTES,
        cache_bytes: 0,
        ..storage::kvs::Options::default()
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn unsafe_recovery_refuses_a_removed_node() {
        let dir = tempfile::tempdir().unwrap();
        let mut identity = Identity::new("c", 1).unwrap();
        identity.founders = [(1, identity.incarnation), (2, 5)].into();
        identity.cluster = Some(7);
        identity.write(dir.path()).unwrap();
        let removal = Write {
            hard_state: Some(HardState {
                term: 1,
                voted_for: None,
            }),
            entries: vec![Entry {
                id: LogId::new(1, 1),
                payload: Payload::Configuration(Configuration::from_voters([2])),
            }],
            ..Write::default()
        };
        let options = raft_log::Options::default();
        let (mut log, _) = RaftLog::open(Arc::new(RealFs), &log_dir(dir.path()), options).unwrap();
        log.append(&[removal]).unwrap();
        log.close().unwrap();
        let error = recover(dir.path()).unwrap_err();
        assert!(matches!(error, DataDirError::NotMember(1)), "{error}");
        let identity = Identity::read(dir.path()).unwrap().unwrap();
        assert_eq!(identity.cluster, Some(7));
    }

    #[test]
    fn unsafe_recovery_can_be_repeated_after_an_interruption() {
        let dir = tempfile::tempdir().unwrap();
        let mut identity = Identity::new("c", 1).unwrap();
        identity.founders = [(1, identity.incarnation), (2, 5), (3, 6)].into();
        identity.cluster = Some(7);
        identity.write(dir.path()).unwrap();
        // This directory has the name of the temporary file, so `recover` cannot write the new
        // identity.
        let obstacle = dir.path().join("NODE.tmp");
        fs::create_dir(&obstacle).unwrap();
        recover(dir.path()).unwrap_err();
        fs::remove_dir(&obstacle).unwrap();
        assert_eq!(recover(dir.path()).unwrap().members, [1, 2, 3]);
        assert_eq!(recover(dir.path()).unwrap().members, [1]);
    }
}
