//! Opens a data directory, and refuses directories that a command must not use.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use storage::file::{FileSystem, RealFs};
use storage::kvs::{LogEngine, Options};

use crate::failure::Failure;

/// Opens the engine in an existing data directory.
pub(crate) fn open(dir: &Path) -> Result<LogEngine, Failure> {
    require_data(dir)?;
    require_owner_of_data(dir)?;
    LogEngine::open(dir, options()).map_err(Failure::in_dir(dir))
}

/// Returns options with which the engine creates small files, and starts no background work.
pub(crate) fn options() -> Options {
    Options {
        background: false,
        ..Options::small()
    }
}

/// Applies [`require_owner`] to the data in `dir`, if there is any.
pub(crate) fn require_owner_of_data(dir: &Path) -> Result<(), Failure> {
    data_file(dir)?.map_or(Ok(()), |file| require_owner(&file))
}

/// Refuses a directory without data: opening it would create a new, empty store.
pub(crate) fn require_data(dir: &Path) -> Result<(), Failure> {
    match data_file(dir)? {
        Some(_) => Ok(()),
        None if dir.join("NODE").is_file() => Err(Failure::NodeDir(dir.to_owned())),
        None => Err(Failure::Io {
            op: "find a data directory in",
            path: dir.to_owned(),
            source: std::io::Error::new(
                std::io::ErrorKind::NotFound,
                "it has neither a KEYPROOF file nor a segment",
            ),
        }),
    }
}

/// Refuses to write to the data directory of another user, because the server could not read the
/// new files. `file` is a file that the server has created. Does nothing without `/proc`, which
/// shows the user of this process.
pub(crate) fn require_owner(file: &Path) -> Result<(), Failure> {
    let owner = |path: &Path| std::fs::metadata(path).map(|metadata| metadata.uid());
    match (owner(file), owner(Path::new("/proc/self"))) {
        (Ok(uid), Ok(own)) if uid != own => Err(Failure::OtherOwner(file.to_owned(), uid)),
        _ => Ok(()),
    }
}

/// Refuses the data of a node. After a repair or restore, the node would serve old values.
pub(crate) fn refuse_node_state(dir: &Path) -> Result<(), Failure> {
    if storage::belongs_to_node(dir) {
        Err(Failure::NodeState(dir.to_owned()))
    } else {
        Ok(())
    }
}

/// Returns the file KEYPROOF of `dir`, or a segment if that file is missing.
pub(crate) fn data_file(dir: &Path) -> Result<Option<PathBuf>, Failure> {
    let identity = dir.join("KEYPROOF");
    if RealFs.exists(&identity)? {
        return Ok(Some(identity));
    }
    let is_segment = |path: &PathBuf| path.extension().is_some_and(|e| e == "segment");
    Ok(RealFs.list(dir)?.into_iter().find(is_segment))
}
