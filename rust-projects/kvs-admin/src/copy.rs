//! Backup and restore of a directory. The copy gets its final name once it is complete, verified and durable.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use storage::file::{FileSystem, RealFs};
use storage::kvs;
use storage::{EngineKind, Identity};

use crate::failure::Failure;
use crate::progress::Line;
use crate::report::Copied;
use crate::run::{refuse_node_state, require_data};

const CHUNK: usize = 1 << 20;

/// Copies the data directory `from` to `to`. `from` must not be in use; `to` must be empty or not exist.
pub(crate) fn copy(from: &Path, to: &Path) -> Result<Copied, Failure> {
    require_data(from)?;
    // The path `.` has no file name to derive the temporary name from.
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
    require_empty(to)?;
    let _lock = RealFs.lock_dir(from)?;
    let partial = partial_path(to);
    if let Some(parent) = partial.parent() {
        RealFs.create_dir_all(parent)?;
    }
    let created = fs::DirBuilder::new().mode(0o700).create(&partial);
    created.map_err(|source| match source.kind() {
        io::ErrorKind::AlreadyExists => Failure::Interrupted(partial.clone()),
        _ => Failure::io("create", &partial)(source),
    })?;
    let copied = fill(from, &partial).and_then(|copied| {
        publish(&partial, to)?;
        Ok(copied)
    });
    let (files, bytes) = copied.inspect_err(|_| {
        // Remove only a directory created by this call.
        let _ = fs::remove_dir_all(&partial);
    })?;
    Ok(Copied::new(from, to, files, bytes))
}

/// Returns the temporary path of a copy. It is next to the target, so that the copy can be renamed.
pub(crate) fn partial_path(to: &Path) -> PathBuf {
    let mut name = to.file_name().unwrap_or_default().to_owned();
    name.push(".partial");
    to.with_file_name(name)
}

/// Creates a new file that only its owner can open.
pub(crate) fn create_private(path: &Path) -> Result<File, Failure> {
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

fn require_empty(to: &Path) -> Result<(), Failure> {
    match fs::read_dir(to) {
        Ok(mut entries) => match entries.next() {
            None => Ok(()),
            Some(_) => Err(Failure::NotEmpty(to.to_owned())),
        },
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(Failure::io("list", to)(error)),
    }
}

/// Copies the files of a data directory and verifies the copy. Returns the number of files and bytes.
fn fill(from: &Path, to: &Path) -> Result<(usize, u64), Failure> {
    let mut paths = RealFs.list(from)?;
    paths.retain(|path| is_data(path));
    let mut total = 0;
    for path in &paths {
        let metadata = fs::metadata(path).map_err(Failure::io("inspect", path))?;
        total += metadata.len();
    }
    let mut line = Line::new("copy:");
    let mut done = 0;
    for path in &paths {
        let target = to.join(path.file_name().unwrap_or_default());
        copy_file(path, &target, &mut |bytes| {
            done += bytes;
            line.show(done, total);
        })?;
    }
    RealFs.sync_dir(to)?;
    drop(line);
    let mut line = Line::new("verify:");
    let report = kvs::verify(to, &RealFs, &mut |at| line.show(at.done, at.total))?;
    if !report.is_sound() {
        return Err(Failure::DamagedSource {
            from: from.to_owned(),
            findings: report.findings.len(),
        });
    }
    Ok((paths.len(), total))
}

fn is_data(path: &Path) -> bool {
    let extension = path.extension().and_then(|extension| extension.to_str());
    matches!(extension, Some("segment" | "hint")) || path.ends_with("KEYPROOF")
}

fn copy_file(from: &Path, to: &Path, advance: &mut dyn FnMut(u64)) -> Result<(), Failure> {
    let mut source = File::open(from).map_err(Failure::io("open", from))?;
    let mut target = create_private(to)?;
    let mut buffer = vec![0; CHUNK];
    loop {
        let read = source
            .read(&mut buffer)
            .map_err(Failure::io("read", from))?;
        if read == 0 {
            break;
        }
        let written = target.write_all(&buffer[..read]);
        written.map_err(Failure::io("write", to))?;
        advance(read as u64);
    }
    target.sync_all().map_err(Failure::io("sync", to))
}
