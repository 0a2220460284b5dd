//! A checkpoint: a copy of the engine's files in the directory `bgsave` in the data directory.

use std::fs;
use std::path::{Path, PathBuf};

use storage::file::{FileSystem, RealFs};
use storage::{Checkpoint, Error, Identity, Result};

const DIR_NAME: &str = "bgsave";
/// The directory of a backup that is not complete yet.
const NEW_DIR_NAME: &str = "bgsave.partial";
/// The directory of a backup that is being replaced.
const OLD_DIR_NAME: &str = "bgsave.being-removed";

/// Returns the file that a checkpoint gets last.
pub(super) fn last_file(data_dir: &Path) -> PathBuf {
    Identity::path(&data_dir.join(DIR_NAME))
}

/// Replaces the backup. The old backup stays until the new one is complete and durable.
pub(super) fn save(engine: &dyn Checkpoint, data_dir: &Path) -> Result<()> {
    let target = data_dir.join(DIR_NAME);
    let new = data_dir.join(NEW_DIR_NAME);
    let old = data_dir.join(OLD_DIR_NAME);

    // The lock fails while `kvs-admin` copies the old backup.
    let old_lock = if RealFs.exists(&target)? {
        Some(RealFs.lock_dir(&target)?)
    } else {
        None
    };

    remove(&new)?;
    let saved = engine.checkpoint(&new).and_then(|()| {
        Identity::upgrade(&RealFs, &new)?;
        if old_lock.is_some() {
            remove(&old)?;
            RealFs.rename(&target, &old)?;
        }
        RealFs.rename(&new, &target).inspect_err(|_| {
            // Give the old backup its name again. If this fails too, the first error is reported.
            if old_lock.is_some() {
                let _ = RealFs.rename(&old, &target);
            }
        })?;
        RealFs.sync_dir(data_dir)?;
        remove(&old)
    });

    // After a failure, the partial copy is still there.
    saved.and(remove(&new))
}

/// Removes the files of an interrupted checkpoint, because they keep the disk space of deleted
/// keys.
pub(super) fn remove_leftovers(data_dir: &Path) -> Result<()> {
    if RealFs.exists(&data_dir.join(DIR_NAME))? {
        remove(&data_dir.join(OLD_DIR_NAME))?;
    }
    remove(&data_dir.join(NEW_DIR_NAME))
}

fn remove(dir: &Path) -> Result<()> {
    if RealFs.exists(dir)? {
        fs::remove_dir_all(dir).map_err(|source| Error::io("remove", dir, source))
    } else {
        Ok(())
    }
}
