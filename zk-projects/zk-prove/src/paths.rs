//! Reading and writing whole files. To write a file with secrets, use the crate [`secrets`]
//! instead.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use command_line::secrets;
use program::MappedFile;
use tempfile::TempDir;
use zeroize::Zeroizing;

use crate::error::CliError;

/// Reads a whole file. The path `-` means standard input.
pub(crate) fn read(path: &Path) -> Result<Vec<u8>, CliError> {
    if path == Path::new("-") {
        let mut bytes = Vec::new();
        io::stdin()
            .read_to_end(&mut bytes)
            .map_err(CliError::io("read", path))?;
        return Ok(bytes);
    }
    fs::read(path).map_err(CliError::io("read", path))
}

/// Like [`read`], but refuses a file that other users may read.
pub(crate) fn read_private(path: &Path) -> Result<Zeroizing<Vec<u8>>, CliError> {
    if path == Path::new("-") {
        return read(path).map(Zeroizing::new);
    }
    Ok(Zeroizing::new(secrets::read_private(path)?))
}

pub(crate) fn temporary_directory() -> Result<TempDir, CliError> {
    TempDir::new().map_err(CliError::io("create a directory in", &std::env::temp_dir()))
}

/// Maps a file into memory, so that only the used parts of a large file are read.
pub(crate) fn map(path: &Path) -> Result<MappedFile, CliError> {
    MappedFile::open(path).map_err(CliError::io("read", path))
}

/// Returns an error if the path exists.
pub(crate) fn refuse_existing(path: &Path) -> Result<(), CliError> {
    match path.symlink_metadata() {
        Ok(_) => Err(CliError::Exists(path.to_owned())),
        Err(_) => Ok(()),
    }
}

/// Creates a directory and its parents.
pub(crate) fn create_dir(path: &Path) -> Result<(), CliError> {
    fs::create_dir_all(path).map_err(CliError::io("create", path))
}

/// Writes a file atomically: after a crash, the file has either the old or the complete new
/// content.
pub(crate) fn write(path: &Path, bytes: &[u8]) -> Result<(), CliError> {
    write_with(path, |file| {
        file.write_all(bytes).map_err(CliError::io("write", path))
    })
}

/// Writes a file atomically. The closure `fill` writes the content.
pub(crate) fn write_with<T>(
    path: &Path,
    fill: impl FnOnce(&mut io::BufWriter<&File>) -> Result<T, CliError>,
) -> Result<T, CliError> {
    let beside = unfinished(path);
    let filled = fill_file(&beside, fill);
    let named = filled.and_then(|result| {
        fs::rename(&beside, path).map_err(CliError::io("rename to", path))?;
        Ok(result)
    });
    if named.is_err() {
        // Ignore an error here: the first error is more useful for the user.
        let _ = fs::remove_file(&beside);
    }
    named
}

fn fill_file<T>(
    path: &Path,
    fill: impl FnOnce(&mut io::BufWriter<&File>) -> Result<T, CliError>,
) -> Result<T, CliError> {
    // A process that was killed may have left an incomplete file with this name.
    if let Err(error) = fs::remove_file(path)
        && error.kind() != io::ErrorKind::NotFound
    {
        return Err(CliError::io("remove", path)(error));
    }
    let mut options = OpenOptions::new();
    options.write(true).create_new(true);
    let file = options.open(path).map_err(CliError::io("create", path))?;
    let mut writer = io::BufWriter::with_capacity(1 << 18, &file);
    let result = fill(&mut writer)?;
    writer.flush().map_err(CliError::io("write", path))?;
    drop(writer);
    file.sync_all().map_err(CliError::io("sync", path))?;
    Ok(result)
}

fn unfinished(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".unfinished");
    name.into()
}
