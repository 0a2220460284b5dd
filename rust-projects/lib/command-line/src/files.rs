//! Replaces files atomically.

use std::fs::{self, Permissions};
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use crate::secrets::sync_name;

/// Size of one write. Keys and powers of tau can have gigabytes.
const BUFFER_BYTES: usize = 1 << 18;

/// The users who can open a new file.
#[derive(Debug, Clone, Copy)]
pub enum Access {
    /// Only the owner, from the moment of its creation.
    Owner = 0o600,
    /// All users that the umask allows.
    Umask = 0o666,
}

/// Creates or replaces the file `path` with the content that `fill` writes, and syncs the file and
/// its directory. After a crash, the file has either the old or the complete new content.
///
/// The content is first written to `PATH.unfinished`, so a path must have one writer at a time.
///
/// # Errors
/// If `fill` or the file system fails.
pub fn replace(
    path: &Path,
    access: Access,
    fill: impl FnOnce(&mut dyn Write) -> io::Result<()>,
) -> io::Result<()> {
    // A killed process may have left this file. Never write to it: it could be a link. If it cannot
    // be removed, the next step fails.
    let _ = fs::remove_file(path.with_added_extension("unfinished"));
    let unfinished = tempfile::Builder::new()
        .prefix(path.file_name().ok_or(io::ErrorKind::IsADirectory)?)
        .rand_bytes(0)
        .suffix(".unfinished")
        .permissions(Permissions::from_mode(access as u32))
        .tempfile_in(path.with_file_name("."))?;

    let mut writer = BufWriter::with_capacity(BUFFER_BYTES, unfinished.as_file());
    fill(&mut writer)?;
    writer.into_inner()?.sync_all()?;

    unfinished.persist(path)?;
    sync_name(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_write_leaves_only_the_old_private_file() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("file");
        replace(&path, Access::Owner, |out| out.write_all(b"old")).unwrap();
        std::os::unix::fs::symlink(&path, path.with_extension("unfinished")).unwrap();

        let failed = replace(&path, Access::Umask, |out| {
            out.write_all(b"new")?;
            Err(io::ErrorKind::StorageFull.into())
        });

        assert_eq!(failed.unwrap_err().kind(), io::ErrorKind::StorageFull);
        assert_eq!(crate::secrets::read_private(&path).unwrap(), b"old");
        assert_eq!(fs::read_dir(&directory).unwrap().count(), 1);
    }
}
