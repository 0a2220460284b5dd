//! Reading and writing whole files. To write a file with secrets, use [`secrets`]
//! instead.

use std::fs;
use std::io::{self, Read, Write};
use std::path::Path;

use command_line::files::{Access, replace};
use command_line::{secrets, text};
use tempfile::TempDir;
use zeroize::Zeroizing;
use zk_program::MappedFile;

use crate::error::CliError;

/// The first bytes of a witness file of Noir.
const GZIP: &[u8] = &[0x1f, 0x8b];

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

/// Like [`read`], for a text file. See [`text::decode`].
pub(crate) fn read_text(path: &Path) -> Result<Zeroizing<Vec<u8>>, CliError> {
    decode(path, &Zeroizing::new(read(path)?))
}

/// Reads the inputs of a program: a text, or the witness file of `nargo execute`. Refuses a file
/// that other users may read.
pub(crate) fn read_private(path: &Path) -> Result<Zeroizing<Vec<u8>>, CliError> {
    let content = Zeroizing::new(if path == Path::new("-") {
        read(path)?
    } else {
        secrets::read_private(path)?
    });

    if content.starts_with(GZIP) {
        return Ok(content);
    }
    decode(path, &content)
}

fn decode(path: &Path, content: &[u8]) -> Result<Zeroizing<Vec<u8>>, CliError> {
    let text = text::decode(content).map_err(CliError::io("read", path))?;
    Ok(Zeroizing::new(text))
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
    replace(path, Access::Umask, |out| out.write_all(bytes)).map_err(CliError::io("write", path))
}

/// Creates a file atomically, with the content that `fill` writes. Fails if the file exists.
pub(crate) fn write_new(
    path: &Path,
    fill: impl FnOnce(&mut dyn Write) -> io::Result<()>,
) -> Result<(), CliError> {
    refuse_existing(path)?;
    replace(path, Access::Umask, fill).map_err(CliError::io("write", path))
}
