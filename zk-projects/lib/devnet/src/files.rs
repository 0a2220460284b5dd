//! Reading the user's files, and keeping the devnet's directory safe from other users.

use std::fmt::Display;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::str::FromStr;

use zeroize::Zeroizing;

use crate::{Error, Result};

/// Reads a file without secrets. The path `-` means standard input.
///
/// # Errors
///
/// If the file cannot be read, or is not UTF-8.
pub fn read(path: &Path) -> Result<String> {
    let text = match path == Path::new("-") {
        true => io::read_to_string(io::stdin()),
        false => fs::read_to_string(path),
    };
    text.map_err(Error::file(path))
}

/// Returns whether `path` exists. Unlike [`Path::exists`], reports an I/O error instead of taking it for a missing file.
pub(crate) fn exists(path: &Path) -> Result<bool> {
    path.try_exists().map_err(Error::file(path))
}

/// Reads a secret from a file that only its owner may read.
///
/// # Errors
///
/// As [`read_secret_text`], or if the text is not a valid `T`.
pub fn read_secret<T: FromStr<Err: Display>>(path: &Path) -> Result<T> {
    read_secret_text(path)?.parse().map_err(Error::file(path))
}

/// Reads a text file that only its owner may read.
///
/// # Errors
///
/// If the file cannot be read, is open to other users, or is not UTF-8.
pub fn read_secret_text(path: &Path) -> Result<Zeroizing<String>> {
    let bytes = Zeroizing::new(secrets::read_private(path)?);
    let text =
        std::str::from_utf8(&bytes).map_err(|_| Error::file(path)("not a text file (UTF-8)"))?;
    Ok(Zeroizing::new(text.to_owned()))
}

/// Creates a directory of mode 0700 unless it exists. Refuses a directory in which another user could have replaced files. The user's
/// primary group may write to it, because many systems give each user a group and the umask 002.
pub(crate) fn create_own_directory(path: &Path) -> Result<()> {
    let created = DirBuilder::new().recursive(true).mode(0o700).create(path);
    let found = created
        .and_then(|()| path.metadata())
        .map_err(Error::file(path))?;
    let others_write = match found.gid() == rustix::process::getegid().as_raw() {
        true => 0o002,
        false => 0o022,
    };
    match found.uid() == rustix::process::geteuid().as_raw() && found.mode() & others_write == 0 {
        true => Ok(()),
        false => Err(Error::file(path)(
            "the directory belongs to another user, or other users may write to it: choose a directory of your own",
        )),
    }
}

/// Refuses a standard output that is a file which other users may read.
pub(crate) fn refuse_exposed_output() -> Result<()> {
    let output = File::from(io::stdout().as_fd().try_clone_to_owned()?).metadata()?;
    match output.is_file() && output.mode() & 0o044 != 0 {
        true => Err(Error::new(
            "the output contains secrets, and other users may read the file to which it is redirected: use a pipe, or remove the file and run `umask 077` first",
        )),
        false => Ok(()),
    }
}

/// Returns the path of `name` in `directory`. Refuses a link, and a directory that contains a link: writing to it would change another file.
pub(crate) fn entry(directory: &Path, name: impl AsRef<Path>) -> Result<PathBuf> {
    let path = directory.join(name);
    if path.is_symlink() {
        return Err(Error::file(&path)(
            "links are not followed: remove this link, or choose another directory",
        ));
    }
    if path.is_dir() {
        for child in fs::read_dir(&path).map_err(Error::file(&path))? {
            entry(&path, child.map_err(Error::file(&path))?.file_name())?;
        }
    }
    Ok(path)
}

/// Writes a file atomically: after a crash, the file has either the old or the complete new content.
pub(crate) fn write(path: &Path, bytes: &[u8]) -> Result<()> {
    let unfinished = path.with_added_extension("unfinished");
    // A process that was killed may have left this file. If it cannot be removed, `create_new` fails.
    let _ = fs::remove_file(&unfinished);
    let file = File::create_new(&unfinished);
    let written = file.and_then(|mut file| file.write_all(bytes).and_then(|()| file.sync_all()));
    written.map_err(Error::file(&unfinished))?;
    rename(&unfinished, path)
}

/// Renames a file or a directory, and syncs the new name.
pub(crate) fn rename(from: &Path, to: &Path) -> Result<()> {
    let renamed =
        fs::rename(from, to).and_then(|()| File::open(to.with_file_name("."))?.sync_all());
    renamed.map_err(Error::file(to))
}
