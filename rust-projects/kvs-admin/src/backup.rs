//! Backup and restore of a directory. The copy gets its final name once it is complete, verified
//! and durable.

use std::fs::{self, File, TryLockError};
use std::io::{Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use storage::file::{FileSystem, PartialDir, RealFs};
use storage::kvs;
use storage::{EngineKind, Identity};

use crate::data_dir::{refuse_node_state, require_data};
use crate::failure::Failure;
use crate::progress::Progress;
use crate::report::Copied;

const CHUNK_BYTES: usize = 1 << 20;

/// Copies the data directory `from` to `to`. `from` must not be in use; `to` must be empty or not
/// exist.
pub(crate) fn copy(from: &Path, to: &Path) -> Result<Copied, Failure> {
    require_data(from)?;
    let to = &std::path::absolute(to).map_err(Failure::io("find", to))?;
    match Identity::read_engine(&RealFs, from) {
        Ok(Some(found)) if found != EngineKind::Kvs => {
            return Err(Failure::Storage(storage::Error::WrongEngine {
                dir: from.to_owned(),
                found,
                wanted: EngineKind::Kvs,
            }));
        }
        Err(error @ storage::Error::NoEngine { .. }) => return Err(Failure::Storage(error)),
        _ => {}
    }

    refuse_node_state(to)?;
    let partial = PartialDir::create(to)?;
    let _lock = RealFs.lock_dir_to_read(from)?;
    let (files, bytes) = copy_and_verify(from, partial.path())?;

    partial.publish("KEYPROOF")?;
    Ok(Copied::new(from, to, files, bytes))
}

/// Creates and locks the file `partial`. Replaces the file of an interrupted command, but not that
/// of a running one.
pub(crate) fn create_locked(partial: &Path) -> Result<File, Failure> {
    let lock = |file: File| match file.try_lock() {
        Err(TryLockError::WouldBlock) => Err(Failure::BeingWritten(partial.to_owned())),
        // Some network file systems have no locks.
        _ => Ok(file),
    };

    // Do not reuse the old file: other users may have access to it.
    if let Ok(old) = File::open(partial) {
        let _old = lock(old)?;
        fs::remove_file(partial).map_err(Failure::io("remove", partial))?;
    }
    lock(create_private(partial)?)
}

/// Lets `fill` write a new file, whose temporary path it also gets. The file gets the name `path`
/// only when it is complete and durable, and only its owner can read it.
pub(crate) fn write_file<T>(
    path: &Path,
    fill: impl FnOnce(&File, &Path) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let partial = storage::file::partial_path(path);
    let file = create_locked(&partial)?;
    let sync = |result| file.sync_all().map(|()| result).map_err(Failure::Output);
    let written = fill(&file, &partial).and_then(sync);
    if written.is_err() {
        // The original error is more important.
        let _ = fs::remove_file(&partial);
    }

    match written {
        Ok(result) => publish(&partial, path).map(|()| result),
        Err(Failure::Output(error)) => Err(Failure::io("write", path)(error)),
        Err(failure) => Err(failure),
    }
}

/// Creates a new file that only its owner can open.
fn create_private(path: &Path) -> Result<File, Failure> {
    File::options()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(path)
        .map_err(Failure::io("create", path))
}

/// Gives a complete copy its final name, durably.
pub(crate) fn publish(partial: &Path, to: &Path) -> Result<(), Failure> {
    fs::rename(partial, to).map_err(Failure::io("rename to", to))?;
    let parent = to.parent().filter(|parent| !parent.as_os_str().is_empty());
    Ok(RealFs.sync_dir(parent.unwrap_or(Path::new(".")))?)
}

/// Copies the files of a data directory, then verifies and seals the copy. Returns the number of
/// files and bytes.
fn copy_and_verify(from: &Path, to: &Path) -> Result<(usize, u64), Failure> {
    let (paths, total) = data_files(from)?;
    let mut progress = Progress::new("copy:");
    let mut done = 0;
    for path in &paths {
        let target = to.join(path.file_name().unwrap_or_default());
        copy_file(path, &target, &mut |bytes| {
            done += bytes;
            progress.show(done, total);
        })?;
    }

    RealFs.sync_dir(to)?;
    drop(progress);

    let mut progress = Progress::new("verify:");
    let report = kvs::verify(to, &RealFs, &mut |at| progress.show(at.done, at.total))?;
    if !report.is_sound() {
        return Err(Failure::DamagedSource {
            from: from.to_owned(),
            findings: report.findings.len(),
        });
    }

    kvs::seal_copy(&report, &RealFs)?;
    data_files(to).map(|(paths, bytes)| (paths.len(), bytes))
}

/// Returns the files that belong in a copy of `dir`, and their total size in bytes.
fn data_files(dir: &Path) -> Result<(Vec<PathBuf>, u64), Failure> {
    let mut paths = RealFs.list(dir)?;
    paths.retain(|path| is_data(path));

    let mut total = 0;
    for path in &paths {
        let metadata = fs::metadata(path).map_err(Failure::io("inspect", path))?;
        total += metadata.len();
    }
    Ok((paths, total))
}

pub(crate) fn is_data(path: &Path) -> bool {
    let extension = path.extension().and_then(|extension| extension.to_str());
    matches!(extension, Some("segment" | "hint")) || path.ends_with("KEYPROOF")
}

fn copy_file(from: &Path, to: &Path, advance: &mut dyn FnMut(u64)) -> Result<(), Failure> {
    let mut source = File::open(from).map_err(Failure::io("open", from))?;
    let mut target = create_private(to)?;
    let mut buffer = vec![0; CHUNK_BYTES];

    loop {
        let read = source
            .read(&mut buffer)
            .map_err(Failure::io("read", from))?;
        if read == 0 {
            break;
        }
        target
            .write_all(&buffer[..read])
            .map_err(Failure::io("write", to))?;
        advance(read as u64);
    }

    target.sync_all().map_err(Failure::io("sync", to))
}
