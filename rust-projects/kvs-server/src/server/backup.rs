//! BGSAVE: copies the data of the running server to the directory `bgsave` in the data directory.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant, UNIX_EPOCH};

use parking_lot::Mutex;
use resp::Reply;
use storage::file::{FileSystem, RealFs};
use storage::{Checkpoint, Error, Identity, Result};

const DIR_NAME: &str = "bgsave";
/// The directory of a backup that is not complete yet.
const NEW_DIR_NAME: &str = "bgsave.partial";
/// The directory of a backup that is being replaced.
const OLD_DIR_NAME: &str = "bgsave.being-removed";

/// The state of the last BGSAVE.
#[derive(Clone, Copy, Default)]
pub(crate) struct Status {
    /// The start of the backup that is running, if there is one.
    pub(crate) running_since: Option<Instant>,
    pub(crate) has_failed: bool,
    /// Duration of the last backup that has ended.
    pub(crate) took: Option<Duration>,
    /// Number of backups since the start of the server.
    pub(crate) count: u64,
    /// Time at which the last successful backup ended, in seconds since 1970; 0 if there was none.
    pub(crate) saved_at_s: u64,
}

/// The backups of one data directory.
pub(crate) struct Backups {
    /// `None` if the engine cannot be copied while it runs.
    engine: Option<Arc<dyn Checkpoint>>,
    data_dir: Arc<Path>,
    status: Arc<Mutex<Status>>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

impl Backups {
    pub(crate) fn new(engine: Option<Arc<dyn Checkpoint>>, data_dir: &Path) -> Self {
        if engine.is_some()
            && let Err(error) = remove_leftovers(data_dir)
        {
            tracing::warn!(%error, "cannot remove the files of an interrupted backup");
        }

        let status = Status {
            saved_at_s: saved_at_s(data_dir).unwrap_or(0),
            ..Status::default()
        };
        Self {
            engine,
            data_dir: data_dir.into(),
            status: Arc::new(Mutex::new(status)),
            thread: Mutex::default(),
        }
    }

    pub(crate) fn status(&self) -> Status {
        *self.status.lock()
    }

    /// Starts a backup on another thread, and returns the reply to BGSAVE.
    pub(crate) fn start(&self) -> Reply {
        let Some(engine) = self.engine.clone() else {
            return Reply::error("ERR BGSAVE needs the engine kvs or fjall: use `kvs-admin copy`");
        };
        let began = Instant::now();
        match &mut self.status.lock().running_since {
            Some(_) => return Reply::error("ERR Background save already in progress"),
            idle => *idle = Some(began),
        }

        let data_dir = Arc::clone(&self.data_dir);
        let status = Arc::clone(&self.status);
        let started = thread::Builder::new().spawn(move || {
            let saved = save(&*engine, &data_dir);
            match &saved {
                Ok(()) => {
                    tracing::info!(dir = %data_dir.join(DIR_NAME).display(), "saved a backup");
                }
                Err(error) => tracing::error!(%error, "cannot save a backup"),
            }

            let saved_at_s = saved_at_s(&data_dir);
            let mut status = status.lock();
            *status = Status {
                running_since: None,
                took: Some(began.elapsed()),
                count: status.count + 1,
                has_failed: saved.is_err(),
                saved_at_s: saved_at_s.unwrap_or(status.saved_at_s),
            };
        });

        match started {
            Ok(thread) => {
                *self.thread.lock() = Some(thread);
                Reply::Simple("Background saving started".into())
            }
            Err(error) => {
                let mut status = self.status.lock();
                status.running_since = None;
                status.has_failed = true;
                Reply::error(format!(
                    "ERR cannot start a thread for the backup: {error}; try again"
                ))
            }
        }
    }
}

/// Waits for a running backup, because it keeps the engine open.
impl Drop for Backups {
    fn drop(&mut self) {
        if let Some(thread) = self.thread.lock().take() {
            let _ = thread.join();
        }
    }
}

/// Returns the time at which the last file of the existing backup was written, in seconds since
/// 1970.
fn saved_at_s(data_dir: &Path) -> Option<u64> {
    let file = data_dir.join(DIR_NAME).join("KEYPROOF").metadata().ok()?;
    let since_1970 = file.modified().ok()?.duration_since(UNIX_EPOCH).ok()?;
    Some(since_1970.as_secs())
}

/// Replaces the backup. The old backup stays until the new one is complete and durable.
fn save(engine: &dyn Checkpoint, data_dir: &Path) -> Result<()> {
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

/// Removes the files of an interrupted BGSAVE, because they keep the disk space of deleted keys.
fn remove_leftovers(data_dir: &Path) -> Result<()> {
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
