//! SAVE and BGSAVE.
//!
//! | command | [RDB file](rdb_file) | [checkpoint] | reply |
//! |---|---|---|---|
//! | `SAVE` | yes | no | at the end |
//! | `BGSAVE` | yes | yes | at the start |
//! | `SAVE CHECKPOINT` | no | yes | at the end |
//!
//! Backup jobs copy the RDB file when LASTSAVE or INFO reports a success, so these ignore
//! `SAVE CHECKPOINT`.

mod checkpoint;
mod rdb_file;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use parking_lot::Mutex;
use resp::Reply;
use storage::{Checkpoint, Durability, EngineKind, Seq};
use tokio::sync::oneshot;

use super::Config;
use super::local::Clock;
use rdb_file::{RdbFile, Snapshot};

const NEEDS_KVS: &str =
    "ERR only the engine kvs writes RDB files: use `kvs-admin copy --to FILE.rdb`";

/// The state of the last SAVE or BGSAVE.
#[derive(Clone, Copy, Default)]
pub(crate) struct Status {
    /// The start of the save that is running, if there is one.
    pub(crate) running_since: Option<Instant>,
    pub(crate) has_failed: bool,
    /// Duration of the last save that has ended.
    pub(crate) took: Option<Duration>,
    /// Number of saves since the start of the server.
    pub(crate) count: u64,
    /// Time at which the last successful save ended, in seconds since 1970; 0 if there was none.
    pub(crate) saved_at_s: u64,
    /// The position of the last batch in that save; 0 if it was before the start of the server.
    pub(crate) saved_position: Seq,
    /// Works like `saved_at_s`, and also counts `SAVE CHECKPOINT`.
    pub(crate) backed_up_at_s: u64,
}

/// The backups of one data directory.
pub(crate) struct Backups {
    shared: Arc<Shared>,
    clock: Arc<Clock>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

/// The part of [`Backups`] that their threads use.
struct Shared {
    engine: Arc<dyn Durability>,
    /// `None` if the engine cannot be copied while it runs. The lock orders the checkpoints.
    checkpoints: Option<Mutex<Arc<dyn Checkpoint>>>,
    data_dir: PathBuf,
    rdb_file: RdbFile,
    status: Mutex<Status>,
}

/// The files that a save writes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Files {
    Rdb,
    RdbAndCheckpoint,
}

impl Backups {
    pub(crate) fn new(
        engine: Arc<dyn Durability>,
        checkpoints: Option<Arc<dyn Checkpoint>>,
        clock: Arc<Clock>,
        config: &Config,
    ) -> Self {
        let data_dir = config.data_dir.clone();
        let rdb_file = RdbFile::new(config);
        if checkpoints.is_some()
            && let Err(error) = checkpoint::remove_leftovers(&data_dir)
        {
            tracing::warn!(%error, "cannot remove the files of an interrupted backup");
        }

        let checkpoint_s = modified_s(&checkpoint::last_file(&data_dir));
        let saved_at_s = match engine.kind() {
            EngineKind::Kvs => rdb_file.own_path().map_or(0, modified_s),
            _ => checkpoint_s,
        };
        let status = Status {
            saved_at_s,
            backed_up_at_s: saved_at_s.max(checkpoint_s),
            ..Status::default()
        };

        let shared = Shared {
            engine,
            checkpoints: checkpoints.map(Mutex::new),
            data_dir,
            rdb_file,
            status: Mutex::new(status),
        };
        Self {
            shared: Arc::new(shared),
            clock,
            thread: Mutex::default(),
        }
    }

    pub(crate) fn status(&self) -> Status {
        *self.shared.status.lock()
    }

    /// Executes BGSAVE.
    pub(crate) fn save_in_background(&self) -> Reply {
        if self.shared.checkpoints.is_none() {
            return Reply::error(NEEDS_KVS);
        }
        match self.start(Files::RdbAndCheckpoint) {
            Ok(_) => Reply::Simple("Background saving started".into()),
            Err(refusal) => refusal,
        }
    }

    /// Executes SAVE.
    pub(crate) async fn save(&self) -> Reply {
        if self.shared.engine.kind() != EngineKind::Kvs {
            return Reply::error(NEEDS_KVS);
        }
        match self.start(Files::Rdb) {
            Ok(saving) => reply(saving.await.expect("a save does not panic")),
            Err(refusal) => refusal,
        }
    }

    /// Executes `SAVE CHECKPOINT`.
    pub(crate) async fn save_checkpoint(&self) -> Reply {
        let shared = Arc::clone(&self.shared);
        let saving = tokio::task::spawn_blocking(move || shared.write_checkpoint());
        let saved = saving.await.expect("a checkpoint does not panic");
        if saved.is_ok() {
            self.shared.status.lock().backed_up_at_s = seconds(SystemTime::now());
        }
        reply(saved)
    }

    /// Takes a snapshot, and saves it on another thread. The error is the reply for the client.
    fn start(&self, files: Files) -> Result<oneshot::Receiver<Result<(), String>>, Reply> {
        let began = Instant::now();
        match &mut self.shared.status.lock().running_since {
            Some(_) => return Err(Reply::error("ERR Background save already in progress")),
            idle => *idle = Some(began),
        }

        let position = self.shared.engine.applied();
        let snapshot = Snapshot::take(&self.shared.engine, &self.clock);
        let shared = Arc::clone(&self.shared);
        let (sender, result) = oneshot::channel();
        let started = thread::Builder::new().spawn(move || {
            let mut saved = shared.write_rdb_file(snapshot);
            if files == Files::RdbAndCheckpoint {
                saved = saved.and(shared.write_checkpoint());
            }
            shared.finish(began, saved.is_ok().then_some(position));
            // The client may have gone.
            let _ = sender.send(saved);
        });

        let thread = started.map_err(|error| {
            self.shared.finish(began, None);
            Reply::error(format!(
                "ERR cannot start a thread for the backup: {error}; try again"
            ))
        })?;
        *self.thread.lock() = Some(thread);
        Ok(result)
    }
}

/// Ends a running save, because it keeps the engine open.
impl Drop for Backups {
    fn drop(&mut self) {
        self.shared.rdb_file.is_cancelled.store(true, Relaxed);
        if let Some(thread) = self.thread.lock().take() {
            let _ = thread.join();
        }
    }
}

impl Shared {
    fn write_rdb_file(&self, snapshot: Option<Snapshot>) -> Result<(), String> {
        let path = self.rdb_file.path.display();
        let saved = match snapshot {
            Some(snapshot) => self.rdb_file.save(snapshot),
            // A backup job must not copy the file from the day of the move.
            None => self.rdb_file.move_imported_files_aside(),
        };
        saved.map_err(|error| {
            let message = format!("cannot save {path}: {error}");
            tracing::error!("{message}");
            message
        })
    }

    fn write_checkpoint(&self) -> Result<(), String> {
        let engine = self.checkpoints.as_ref();
        let engine =
            engine.ok_or("a checkpoint needs the engine kvs or fjall: use `kvs-admin copy`")?;

        if let Err(error) = checkpoint::save(&**engine.lock(), &self.data_dir) {
            tracing::error!(%error, "cannot save a checkpoint");
            return Err(format!("cannot save a checkpoint: {error}"));
        }
        tracing::info!(dir = %self.data_dir.join("bgsave").display(), "saved a checkpoint");
        Ok(())
    }

    /// Records the end of a save. `position` is that of its last batch; `None` if it has failed.
    fn finish(&self, began: Instant, position: Option<Seq>) {
        let mut status = self.status.lock();
        status.running_since = None;
        status.took = Some(began.elapsed());
        status.count += 1;
        status.has_failed = position.is_none();

        if let Some(position) = position {
            status.saved_position = position;
            status.saved_at_s = seconds(SystemTime::now());
            status.backed_up_at_s = status.saved_at_s;
        }
    }
}

fn reply(saved: Result<(), String>) -> Reply {
    saved.map_or_else(|why| Reply::error(format!("ERR {why}")), |()| Reply::OK)
}

/// Returns the time at which `file` was written, in seconds since 1970; 0 if it does not exist.
fn modified_s(file: &Path) -> u64 {
    file.metadata()
        .and_then(|file| file.modified())
        .map_or(0, seconds)
}

fn seconds(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH)
        .unwrap_or_default()
        .as_secs()
}
