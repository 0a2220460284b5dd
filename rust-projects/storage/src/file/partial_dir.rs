//! Creates a data directory or a backup so that no program opens it before it is complete.

use std::fs;
use std::io;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};

use super::{DirLock, FileSystem, RealFs};
use crate::{Error, Result};

/// Name of the temporary directory inside a target that exists.
const INNER_NAME: &str = "copy.partial";

/// Checks that a directory without an identity is new, and not the target of an interrupted copy.
///
/// # Errors
/// The directory contains an incomplete copy; I/O errors.
pub fn refuse_partial_copy(files: &dyn FileSystem, dir: &Path) -> Result<()> {
    if !files.exists(&dir.join(INNER_NAME))? {
        return Ok(());
    }
    let why = "it contains an incomplete copy; empty it, and restore the backup again";
    Err(Error::io("open", dir, io::Error::other(why)))
}

/// Returns the temporary path of a file or directory. It is next to `target`, so that it can be
/// renamed.
pub fn partial_path(target: &Path) -> PathBuf {
    let mut name = target.file_name().unwrap_or_default().to_owned();
    name.push(".partial");
    target.with_file_name(name)
}

/// Returns the first of `path`, `path-2`, `path-3` and so on that does not exist.
pub fn unused_path(path: &Path) -> PathBuf {
    let numbered = (2_u64..).map(|number| {
        let mut name = path.as_os_str().to_owned();
        name.push(format!("-{number}"));
        PathBuf::from(name)
    });
    let mut candidates = std::iter::once(path.to_owned()).chain(numbered);
    let unused = candidates.find(|path| path.symlink_metadata().is_err());
    unused.expect("the numbers do not end")
}

/// A temporary directory for the files of a target directory. Dropping it removes the temporary
/// directory.
///
/// If the target exists, the temporary directory is inside it: the target may be a mount point,
/// which cannot be replaced, and the parent may be on another disk or read-only.
#[derive(Debug)]
pub struct PartialDir {
    path: PathBuf,
    target: PathBuf,
    /// The lock of the target, if the target exists.
    lock: Option<Box<dyn DirLock>>,
}

impl PartialDir {
    /// Creates the temporary directory for `target`, which must be empty or not exist. Only its
    /// owner gets access.
    ///
    /// # Errors
    /// The target is not empty, is in use or belongs to another user; the temporary directory
    /// exists; I/O errors.
    pub fn create(target: &Path) -> Result<Self> {
        let target =
            std::path::absolute(target).map_err(|source| Error::io("find", target, source))?;
        let exists = RealFs.exists(&target)?;
        let path = if exists {
            target.join(INNER_NAME)
        } else {
            partial_path(&target)
        };

        if RealFs.exists(&path)? {
            let why = "it is left from an interrupted copy, or belongs to a copy in progress; delete it if no other kvs-admin is running";
            return Err(Error::io("create", &path, io::Error::other(why)));
        }

        let mut lock = None;
        if exists {
            // Its owner could replace the temporary directory by a link.
            RealFs.create_own_dir(&target)?;
            require_empty(&target)?;
            restrict_to_owner(&target)?;
            lock = Some(RealFs.lock_dir(&target)?);
        }

        RealFs.create_dir_all(parent(&path))?;
        let created = fs::DirBuilder::new().mode(0o700).create(&path);
        created.map_err(|source| Error::io("create", &path, source))?;
        let partial = Self { path, target, lock };

        // This also turns off copy-on-write for the new files.
        RealFs.create_own_dir(&partial.path)?;
        Ok(partial)
    }

    /// Returns the path of the temporary directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Moves the content to the target, durably. The caller must have synced the files. The file
    /// `identity` is moved last, so that programs refuse the target if the move is interrupted.
    ///
    /// # Errors
    /// I/O errors.
    pub fn publish(self, identity: &str) -> Result<()> {
        if self.lock.is_none() {
            RealFs.rename(&self.path, &self.target)?;
            return RealFs.sync_dir(parent(&self.target));
        }

        let move_up = |name: &Path| RealFs.rename(&self.path.join(name), &self.target.join(name));
        for name in names(&self.path)? {
            if name != Path::new(identity) {
                move_up(&name)?;
            }
        }
        RealFs.sync_dir(&self.target)?;

        move_up(Path::new(identity))?;
        RealFs.sync_dir(&self.target)
    }
}

impl Drop for PartialDir {
    fn drop(&mut self) {
        // The directory is empty or gone, or the caller reports a more important error.
        let _ = fs::remove_dir_all(&self.path);
    }
}

fn parent(path: &Path) -> &Path {
    path.parent().unwrap_or(path)
}

/// Returns the names of the files and directories in `dir`, sorted.
fn names(dir: &Path) -> Result<Vec<PathBuf>> {
    let fail = |source| Error::io("list", dir, source);
    let entries = fs::read_dir(dir).map_err(fail)?;
    let names = entries.map(|entry| Ok(entry.map_err(fail)?.file_name().into()));
    let mut names = names.collect::<Result<Vec<PathBuf>>>()?;
    names.sort();
    Ok(names)
}

/// Keeps other users from replacing the files in `dir`. Does nothing for a mount point of root, who
/// decides on access, or on a file system without permissions.
fn restrict_to_owner(dir: &Path) -> Result<()> {
    use io::ErrorKind::{PermissionDenied, Unsupported};
    match fs::set_permissions(dir, fs::Permissions::from_mode(0o700)) {
        Err(error) if matches!(error.kind(), PermissionDenied | Unsupported) => Ok(()),
        result => result.map_err(|source| Error::io("set the permissions of", dir, source)),
    }
}

fn require_empty(dir: &Path) -> Result<()> {
    // A new ext4 file system contains `lost+found`, and a failed copy leaves `LOCK`.
    let is_ignored = |name: &PathBuf| name.ends_with("lost+found") || name.ends_with("LOCK");
    if names(dir)?.iter().all(is_ignored) {
        return Ok(());
    }
    let why = "the directory is not empty; choose another one, or move it away";
    Err(Error::io("write to", dir, io::Error::other(why)))
}
