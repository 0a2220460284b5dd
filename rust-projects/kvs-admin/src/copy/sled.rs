//! Reads a data directory of the engine `sled`, which `kvs-server` refuses.
//!
//! If a read fails while sled opens its files, it erases data without an error. So sled gets only a
//! temporary copy of the files. The comparison uses a second copy, and therefore notices data that
//! only one of them has lost.

use std::fs;
use std::path::{Path, PathBuf};

use storage::file::{DirLock, FileSystem, RealFs};
use storage::{Error, SledEngine, SyncPolicy};
use tempfile::TempDir;

use crate::failure::Failure;

/// A locked data directory, and the temporary copy that is open.
pub(super) struct SledDirectory {
    dir: PathBuf,
    copy: Option<(SledEngine, TempDir)>,
    _lock: Box<dyn DirLock>,
}

impl SledDirectory {
    pub(super) fn lock(dir: &Path) -> Result<Self, Failure> {
        Ok(Self {
            dir: dir.to_owned(),
            copy: None,
            _lock: RealFs.lock_dir_to_read(dir)?,
        })
    }

    /// Removes the previous copy, and opens a new one inside the data directory.
    pub(super) fn open_new_copy(&mut self) -> Result<&SledEngine, Failure> {
        self.copy = None;
        let dir = &self.dir;
        let copy = TempDir::with_prefix_in("temporary-", dir)
            .map_err(Failure::io("create a temporary directory in", dir))?;
        for part in ["", "sled", "sled/blobs"] {
            let target = copy.path().join(part);
            RealFs.create_dir_all(&target)?;
            for file in RealFs.list(&dir.join(part))? {
                let name = file.file_name().unwrap_or_default();
                fs::copy(&file, target.join(name)).map_err(Failure::io("copy", &file))?;
            }
        }
        let engine = match SledEngine::open(copy.path(), SyncPolicy::Never) {
            // The original may be intact, so the usual advice is wrong.
            Err(Error::LostWrites { file, .. }) => {
                return Err(Failure::Copy(format!(
                    "sled has lost confirmed writes in a temporary copy of {}: run the command again; if it keeps failing, delete {} to continue without these writes",
                    dir.display(),
                    dir.join(file.file_name().unwrap_or_default()).display()
                )));
            }
            opened => opened?,
        };
        Ok(&self.copy.insert((engine, copy)).0)
    }
}
