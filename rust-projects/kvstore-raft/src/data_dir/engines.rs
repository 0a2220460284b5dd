//! The storage engines of the state machine in a data directory: one is in use, others receive
//! snapshots.
//!
//! ```text
//!   state          the first engine, in use while there is no file STATE
//!   state-1 ...    other engines
//!   STATE          one line: the name of the engine in use. To switch, the file is replaced in one durable step
//! ```
//!
//! The directory of an engine that is no longer in use is emptied in the background, or at the next
//! start.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use replica::{Space, Staging, StateEngine, StateWriter};
use service::http::Disk;
use storage::file::{FileSystem, RealFs};
use storage::kvs::{Loader, LogEngine, Options, Purpose, Reserve, Stats, is_engine_file};
use storage::pool::{MemoryPool, Part};

/// Number of bytes of the reserve that a write to the log must leave free, so that a deletion can
/// follow it. Writes of at most this size may use these bytes.
const LAST_RESERVE_BYTES: u64 = 256 << 10;
/// If the disk has no free inodes, deletions leave this many bytes of the current files for the log
/// entries that reads wait for.
const KEPT_FILE_BYTES: u64 = 128 << 10;
/// Maximum time for which a new engine waits until the readers of the old one have finished.
const READERS_TIMEOUT: Duration = Duration::from_secs(60);
const READERS_CHECK_INTERVAL: Duration = Duration::from_millis(10);

/// The engines of a data directory.
#[derive(Debug, Clone)]
pub(crate) struct StateDirs(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    dir: PathBuf,
    options: Options,
    /// The disk space that all engines and the log can use on a full disk.
    reserve: Arc<Reserve>,
    directories: Mutex<Directories>,
}

#[derive(Debug)]
struct Directories {
    live: LiveEngine,
    /// Numbers of the engines whose directories may contain files: the engine in use, and those
    /// that are being filled or emptied.
    taken: BTreeSet<u32>,
}

/// The engine in use.
#[derive(Debug)]
struct LiveEngine {
    number: u32,
    /// The engine, or the damage that prevents opening it.
    engine: storage::Result<LogEngine>,
}

/// An error when the state machine's engine is opened.
#[derive(Debug, thiserror::Error)]
pub enum StateError {
    /// The content of the file `STATE` is not the name of an engine's directory.
    #[error("{} is missing, or does not contain the name of the state machine's directory", .0.display())]
    NoName(PathBuf),
    /// The engine or a file failed.
    #[error(transparent)]
    Storage(#[from] storage::Error),
}

/// Returns the name of an engine's directory. The first engine has the number 0.
pub(super) fn name(number: u32) -> String {
    match number {
        0 => "state".to_owned(),
        number => format!("state-{number}"),
    }
}

fn pointer(dir: &Path) -> PathBuf {
    dir.join("STATE")
}

/// Returns the number of the engine in use.
fn in_use(files: &dyn FileSystem, dir: &Path) -> Result<u32, StateError> {
    let named = read_pointer(files, dir)?;
    let has_engine = |number| files.exists(&dir.join(name(number)).join("KEYPROOF"));
    if has_engine(named)? {
        return Ok(named);
    }

    // A switch of engines writes the file STATE before it empties the old engine. So if only other
    // engines exist, STATE is lost or damaged, and they must not be deleted as leftovers.
    let mut number = 0;
    while number == 0 || files.exists(&dir.join(name(number)))? {
        if has_engine(number)? {
            return Err(StateError::NoName(pointer(dir)));
        }
        number += 1;
    }
    Ok(named)
}

/// Returns the number of the engine that the file STATE names; 0 without this file.
fn read_pointer(files: &dyn FileSystem, dir: &Path) -> Result<u32, StateError> {
    let path = pointer(dir);
    if !files.exists(&path)? {
        return Ok(0);
    }

    let text = files.read(&path)?;
    let text = String::from_utf8_lossy(&text);
    let number = match text.trim_end() {
        "state" => Some(0),
        text => text
            .strip_prefix("state-")
            .and_then(|number| number.parse().ok()),
    };
    number.ok_or(StateError::NoName(path))
}

/// Deletes the engine's files in a directory, durably: an engine created there later finds no old
/// files, even after a crash.
fn empty(files: &dyn FileSystem, dir: &Path) -> storage::Result<()> {
    if !files.exists(dir)? {
        return Ok(());
    }

    for path in files.list(dir)? {
        if is_engine_file(&path) {
            files.remove(&path)?;
        }
    }
    files.sync_dir(dir)
}

impl StateDirs {
    /// Opens the engine in use, or creates one. Deletes the files of other engines that a crash
    /// left behind. All engines get `options`.
    ///
    /// # Errors
    /// [`StateError`].
    pub(crate) fn open(dir: &Path, mut options: Options) -> Result<Self, StateError> {
        let files = Arc::clone(&options.files);
        let reserve = Reserve::open(&files, dir, options.reserve_bytes);
        options.shared_reserve = Some(Arc::clone(&reserve));

        let number = in_use(&*files, dir)?;
        // An earlier process may have ended before it synced the directory. Make the entry of
        // `STATE` durable before the files of other engines are deleted.
        files.sync_dir(dir)?;
        let engine = match LogEngine::open(&dir.join(name(number)), options.clone()) {
            Err(damage) if damage.is_damage() => Err(damage),
            opened => Ok(opened?),
        };

        for other in 0.. {
            let path = dir.join(name(other));
            if !files.exists(&path)? && other > number {
                break;
            }
            if other != number {
                empty(&*files, &path)?;
            }
        }

        let directories = Directories {
            live: LiveEngine { number, engine },
            taken: [number].into(),
        };
        Ok(Self(Arc::new(Inner {
            dir: dir.to_owned(),
            options,
            reserve,
            directories: Mutex::new(directories),
        })))
    }

    /// Returns the engine in use.
    ///
    /// # Errors
    /// The engine is too damaged to be opened.
    pub(crate) fn engine(&self) -> storage::Result<Arc<dyn StateEngine>> {
        Ok(Arc::new(self.0.directories.lock().live.engine.clone()?))
    }

    /// Returns the pool from which the engines take their memory.
    pub(crate) fn memory(&self) -> &Arc<MemoryPool> {
        &self.0.options.memory
    }

    /// Returns true while a snapshot's engine waits for the memory of the one that it replaces.
    pub(crate) fn is_being_replaced(&self) -> bool {
        let directories = self.0.directories.lock();
        matches!(
            directories.live.engine,
            Err(storage::Error::Poisoned { .. })
        )
    }

    /// Returns the damage that the engine in use has found in the background.
    pub(crate) fn damage(&self) -> Option<storage::Error> {
        let directories = self.0.directories.lock();
        directories.live.engine.as_ref().ok()?.damage()
    }

    /// Returns the statistics of the engine in use, unless it is too damaged to be opened.
    pub(crate) fn stats(&self) -> Option<Stats> {
        Some(self.0.directories.lock().live.engine.as_ref().ok()?.stats())
    }

    /// Returns the size and the free space of the disk, if the system reports them.
    pub(crate) fn disk(&self) -> Option<Disk> {
        let space = self.0.options.files.space(&self.0.dir);
        Disk::new(space.total, space.available)
    }

    /// Adapts the reserve to the amount of data, and measures the disk space.
    pub(crate) fn measure(&self, log: raft_log::Stats) -> Space {
        let Inner {
            dir,
            options,
            reserve,
            ..
        } = &*self.0;

        let engine = self.0.directories.lock().live.engine.clone();
        let (data_bytes, unused_bytes) = engine.as_ref().map_or((0, 0), |engine| {
            (engine.stats().live_bytes, engine.unused_bytes())
        });
        let available = match engine.and_then(|engine| engine.resize_reserve()) {
            Err(storage::Error::DiskFull { .. }) => 0,
            _ => options.files.space(dir).available,
        };

        // The reserve cannot pay for a new file. A deletion that needs one would block all reads,
        // so deletions must fit into the current files.
        let max_deleted_bytes = if available == 0 && RealFs.lacks_inodes(dir) {
            unused_bytes
                .min(log.unused_bytes)
                .saturating_sub(KEPT_FILE_BYTES)
        } else {
            u64::MAX
        };

        Space {
            available,
            reserved: reserve.usable_bytes(Purpose::Essential),
            reserved_for_deletions: reserve
                .usable_bytes(Purpose::Deletion)
                .min(max_deleted_bytes),
            reserved_for_consumers: reserve
                .usable_bytes(Purpose::Consumption)
                .min(max_deleted_bytes),
            data_bytes,
            log_bytes: log.bytes,
        }
    }

    /// Runs `write`, which writes to the log, and lets it use the reserve. Returns false if the
    /// disk is too full even with the reserve.
    pub(crate) fn write_log<T>(
        &self,
        mut write: impl FnMut() -> raft_log::Result<T>,
    ) -> raft_log::Result<bool> {
        let written = self.0.reserve.retry(Purpose::Essential, || match write() {
            Err(raft_log::Error::DiskFull { path }) => Err(storage::Error::DiskFull { path }),
            result => Ok(result),
        });
        Ok(written.ok().transpose()?.is_some())
    }

    /// Like [`StateDirs::write_log`], for `bytes` bytes of entries. Does not use the reserve if it
    /// is too small for them: another program could take the freed space.
    pub(crate) fn append_log<T>(
        &self,
        bytes: u64,
        mut append: impl FnMut() -> raft_log::Result<T>,
    ) -> raft_log::Result<bool> {
        match append() {
            Err(raft_log::Error::DiskFull { .. }) => {}
            appended => return appended.map(|_| true),
        }

        let available = self.0.options.files.space(&self.0.dir).available;
        let usable = available.saturating_add(self.0.reserve.usable_bytes(Purpose::Essential));
        let may_fit = bytes <= LAST_RESERVE_BYTES || bytes + LAST_RESERVE_BYTES <= usable;
        Ok(may_fit && self.write_log(append)?)
    }

    /// Creates an empty engine beside the one in use.
    ///
    /// # Errors
    /// Errors of the engine.
    pub(crate) fn stage(&self) -> storage::Result<Box<dyn Staging>> {
        let inner = Arc::clone(&self.0);
        let number = inner.take_number();
        let created = inner.reserve.retry(Purpose::Essential, || {
            empty(&*inner.options.files, &inner.path(number))?;
            Loader::create(&inner.path(number), inner.options.clone())
        });
        let loader = created.inspect_err(|_| inner.release(number))?;

        Ok(Box::new(StagedEngine {
            inner,
            number,
            loader: Some(loader),
            engine: None,
            must_be_kept: false,
        }))
    }
}

impl Inner {
    fn path(&self, number: u32) -> PathBuf {
        self.dir.join(name(number))
    }

    fn take_number(&self) -> u32 {
        let taken = &mut self.directories.lock().taken;
        let free = (0..).find(|number| !taken.contains(number));
        let free = free.expect("there are fewer than 2^32 engines");
        taken.insert(free);
        free
    }

    fn release(&self, number: u32) {
        self.directories.lock().taken.remove(&number);
    }

    /// Closes an engine that is not in use, and empties its directory. This is slow, so it usually
    /// runs on another thread.
    fn discard(self: Arc<Self>, number: u32, engine: Option<LogEngine>) {
        let is_background = self.options.background;
        let work = move || {
            // The data is deleted next, so an error does not matter.
            let _ = engine.map(LogEngine::close);
            if let Err(error) = empty(&*self.options.files, &self.path(number)) {
                let dir = self.path(number);
                tracing::warn!(dir = %dir.display(), %error, "cannot remove an unused directory of the state machine");
            }
            self.release(number);
        };

        if is_background {
            crate::system::run_in_background(work);
        } else {
            work();
        }
    }
}

/// An engine that receives a snapshot beside the engine in use. It has no index until there is
/// memory for one.
struct StagedEngine {
    inner: Arc<Inner>,
    number: u32,
    /// `None` once all pairs are written.
    loader: Option<Loader>,
    /// The finished engine, if its index fits into memory beside the one in use.
    engine: Option<LogEngine>,
    /// True once the file `STATE` may name this engine.
    must_be_kept: bool,
}

impl StagedEngine {
    fn open(&self) -> storage::Result<LogEngine> {
        LogEngine::open(&self.inner.path(self.number), self.inner.options.clone())
    }

    /// Discards the engine in use, and opens this one when the old index has left the memory.
    fn open_instead(&self) -> storage::Result<LogEngine> {
        let cause = "a snapshot is replacing the state".to_owned();
        let former = self.make_live(Err(storage::Error::Poisoned { cause }));
        let is_in_memory = former.engine.as_ref().ok().map(LogEngine::watch_index);
        Arc::clone(&self.inner).discard(former.number, former.engine.ok());

        let deadline = Instant::now() + READERS_TIMEOUT;
        while is_in_memory.as_ref().is_some_and(|check| check()) {
            if Instant::now() >= deadline {
                tracing::warn!(
                    "a long read still uses the replaced state, so this node may exceed its memory budget"
                );
                break;
            }
            std::thread::sleep(READERS_CHECK_INTERVAL);
        }

        let opened = self.open();
        self.make_live(opened.clone());
        opened
    }

    /// Makes `engine` the one in use, and returns the former one.
    fn make_live(&self, engine: storage::Result<LogEngine>) -> LiveEngine {
        let number = self.number;
        std::mem::replace(
            &mut self.inner.directories.lock().live,
            LiveEngine { number, engine },
        )
    }
}

impl StateWriter for StagedEngine {
    fn put(&mut self, key: Bytes, value: Bytes) -> storage::Result<()> {
        let loader = self.loader.as_mut().expect("no pair follows the end");
        loader.put(&key, &value)
    }

    fn finish(&mut self) -> storage::Result<()> {
        let Some(mut loader) = self.loader.take() else {
            return Ok(());
        };
        loader.finish()?;
        let index_bytes = loader.index_bytes();
        drop(loader);

        // Building the index here spares the node's thread a pause.
        let memory = &self.inner.options.memory;
        let both_bytes = memory.used(Part::Index) + index_bytes + index_bytes / 8;
        if both_bytes <= memory.index_ceiling() {
            self.engine = Some(self.open()?);
        }
        Ok(())
    }
}

impl Staging for StagedEngine {
    fn switch(mut self: Box<Self>) -> storage::Result<Arc<dyn StateEngine>> {
        self.finish()?;

        // If the file `STATE` cannot be written, a restart may open the old or the new engine, so
        // both are kept.
        self.must_be_kept = true;
        let inner = Arc::clone(&self.inner);
        let text = format!("{}\n", name(self.number));
        let path = pointer(&inner.dir);
        inner.reserve.retry(Purpose::Essential, || {
            inner.options.files.write_durably(&path, text.as_bytes())
        })?;

        let Some(engine) = self.engine.take() else {
            return Ok(Arc::new(self.open_instead()?));
        };
        let former = self.make_live(Ok(engine.clone()));
        inner.discard(former.number, former.engine.ok());
        Ok(Arc::new(engine))
    }
}

impl Drop for StagedEngine {
    fn drop(&mut self) {
        self.loader = None;
        if !self.must_be_kept {
            Arc::clone(&self.inner).discard(self.number, self.engine.take());
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // clippy exempts test functions only, not their helpers
mod tests {
    use storage::file::fault::{CrashMode, FaultFs};
    use storage::{Batch, Direction, KeyRange, Reader};

    use super::*;

    const DIR: &str = "/node";

    fn open(files: &FaultFs) -> Result<StateDirs, StateError> {
        let options = Options {
            sync: storage::SyncPolicy::Never,
            background: false,
            files: Arc::new(files.clone()),
            ..Options::small()
        };
        files.create_dir_all(Path::new(DIR))?;
        StateDirs::open(Path::new(DIR), options)
    }

    fn fill(engine: &dyn StateEngine, text: &'static str) -> storage::Result<()> {
        for key in 0..10_u8 {
            let mut batch = Batch::new();
            batch.put(vec![key], text);
            engine.submit(&batch)?;
        }
        engine.sync().map(drop)
    }

    /// Works like [`fill`] for a new engine.
    fn load(staging: &mut dyn Staging, text: &'static str) -> storage::Result<()> {
        for key in 0..10_u8 {
            staging.put(vec![key].into(), text.into())?;
        }
        staging.finish()
    }

    /// Returns the value that all keys in `reader` have, or `None` if there are no keys. Panics if
    /// the values differ, because then the data of two engines was mixed.
    fn found(reader: &dyn Reader) -> Option<String> {
        let pairs = reader.scan(&KeyRange::all(), Direction::Forward);
        let mut values: Vec<_> = pairs.map(|pair| pair.unwrap().1).collect();
        assert!(values.is_empty() || values.len() == 10);
        values.dedup();
        assert!(values.len() <= 1, "{values:?}");
        let value = values.pop()?;
        Some(String::from_utf8(value.to_vec()).unwrap())
    }

    fn files_in(files: &FaultFs, number: u32) -> usize {
        let dir = Path::new(DIR).join(name(number));
        files.list(&dir).map_or(0, |list| list.len())
    }

    #[test]
    fn missing_or_wrong_state_file_is_an_error_and_deletes_no_data() {
        let dir = tempfile::tempdir().unwrap();
        let open = || {
            StateDirs::open(
                dir.path(),
                Options {
                    background: false,
                    ..Options::small()
                },
            )
        };
        let states = open().unwrap();
        let unused = states.stage().unwrap();
        states.stage().unwrap().switch().unwrap();
        drop((unused, states));
        std::fs::write(pointer(dir.path()), "state-3\n").unwrap();
        assert!(matches!(open(), Err(StateError::NoName(_))));
        std::fs::remove_file(pointer(dir.path())).unwrap();
        assert!(matches!(open(), Err(StateError::NoName(_))));
        assert!(dir.path().join("state-2/KEYPROOF").exists());
    }

    #[test]
    fn replacing_the_engine_is_durable_and_keeps_open_snapshots() {
        let files = FaultFs::new();
        let states = open(&files).unwrap();
        fill(&*states.engine().unwrap(), "old").unwrap();
        let view = states.engine().unwrap().snapshot().unwrap();
        for (number, text) in [(1, "new"), (0, "newer"), (1, "newest")] {
            let mut staging = states.stage().unwrap();
            load(&mut *staging, text).unwrap();
            let engine = staging.switch().unwrap();
            assert_eq!(found(&*engine).as_deref(), Some(text));
            assert_eq!(found(&*states.engine().unwrap()).as_deref(), Some(text));
            assert_eq!(states.0.directories.lock().live.number, number);
            assert_eq!(files_in(&files, 1 - number), 0);
        }
        assert_eq!(found(&*view).as_deref(), Some("old"));
        drop(states);
        let states = open(&files.crash(CrashMode::LoseAll)).unwrap();
        assert_eq!(found(&*states.engine().unwrap()).as_deref(), Some("newest"));
    }

    #[test]
    fn unused_replacement_engine_leaves_no_files() {
        let files = FaultFs::new();
        let states = open(&files).unwrap();
        fill(&*states.engine().unwrap(), "old").unwrap();
        let mut first = states.stage().unwrap();
        let mut second = states.stage().unwrap();
        load(&mut *first, "new").unwrap();
        load(&mut *second, "newer").unwrap();
        drop((first, second));
        assert_eq!((files_in(&files, 1), files_in(&files, 2)), (0, 0));
        assert_eq!(found(&*states.engine().unwrap()).as_deref(), Some("old"));
        assert_eq!(states.0.directories.lock().taken, [0].into());
    }

    /// Replaces the engine twice. Returns an error if the simulated power failure happens before
    /// the second replacement is complete.
    fn two_switches(files: &FaultFs) -> Result<(), StateError> {
        let states = open(files)?;
        for text in ["new", "newer"] {
            let mut staging = states.stage()?;
            load(&mut *staging, text)?;
            staging.switch()?;
        }
        Ok(())
    }

    #[test]
    fn engine_replacement_is_atomic_if_power_fails() {
        let start = FaultFs::new();
        fill(&*open(&start).unwrap().engine().unwrap(), "old").unwrap();
        let rehearsal = start.fork();
        let before = rehearsal.operations();
        two_switches(&rehearsal).unwrap();
        let operations = rehearsal.operations() - before;

        let mut seen = BTreeSet::new();
        for operation in 1..=operations {
            let modes = [
                CrashMode::LoseAll,
                CrashMode::KeepAll,
                CrashMode::Random(operation),
            ];
            for mode in modes {
                let files = start.fork();
                files.crash_at(files.operations() + operation);
                // Ignore the result: the simulated power failure may have interrupted the
                // replacements.
                let _ = two_switches(&files);

                // Also test a case in which first only the process ends, and the power fails after
                // the next start.
                let killed = files.fork();
                drop(open(&killed).unwrap());
                for files in [files.crash(mode), killed.crash(mode)] {
                    let states = open(&files).unwrap();
                    let text =
                        found(&*states.engine().unwrap()).expect("the directory contains a state");
                    let live = states.0.directories.lock().live.number;
                    assert!((0..3).all(|other| other == live || files_in(&files, other) == 0));
                    // Check that the engine can still be replaced after the power failure.
                    drop(states);
                    two_switches(&files).unwrap();
                    seen.insert(text);
                }
            }
        }

        let all = ["old", "new", "newer"].map(str::to_owned);
        assert_eq!(seen, all.into());
    }

    #[test]
    fn invalid_pointer_to_the_state_machine_directory_is_refused() {
        let files = FaultFs::new();
        drop(open(&files).unwrap());
        let path = pointer(Path::new(DIR));
        files.write_durably(&path, b"elsewhere\n").unwrap();
        assert!(matches!(open(&files), Err(StateError::NoName(at)) if at == path));
    }
}
