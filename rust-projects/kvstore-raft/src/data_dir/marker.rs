//! Files that keep a node from starting with its data directory, so that an automatic restart does
//! not undo a deliberate stop.

use std::path::Path;

use storage::file::{FileSystem, RealFs};

use super::error::DataDirError;
use crate::auth::token::write_private;

/// A reason not to start.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Marker {
    /// The directory was created by mistake: another cluster expects this node.
    Conflict,
    /// The node has found [`replica::Evidence`] against its data.
    Untrusted,
}

impl Marker {
    /// Returns the name of the file in the data directory.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Conflict => "CONFLICT",
            Self::Untrusted => "UNTRUSTED",
        }
    }

    /// Creates the file in `dir`. On a full disk, it stays empty instead of containing `text`.
    pub(crate) fn write(self, dir: &Path, text: &str) {
        let name = self.name();
        let file = dir.join(name);

        // Renaming the empty file LOCK needs no free space. The next start creates that file again.
        let written =
            write_private(&file, text).or_else(|_| std::fs::rename(dir.join("LOCK"), &file));
        if let Err(error) = written {
            tracing::error!(%error, "cannot create the file {name}: do not restart this node with this data directory");
        }
    }

    /// Returns the text of the file in `dir`, or `None` if there is no such file.
    pub(crate) fn read(self, dir: &Path) -> Result<Option<String>, DataDirError> {
        let file = dir.join(self.name());
        if !RealFs.exists(&file)? {
            return Ok(None);
        }

        let text = RealFs.read(&file)?;
        Ok(Some(String::from_utf8_lossy(&text).trim().to_owned()))
    }

    /// Deletes the file in `dir`, if there is one.
    pub(crate) fn remove(self, dir: &Path) -> Result<(), DataDirError> {
        let path = dir.join(self.name());
        match std::fs::remove_file(&path) {
            Err(source) if source.kind() != std::io::ErrorKind::NotFound => {
                Err(DataDirError::Write { path, source })
            }
            _ => Ok(()),
        }
    }
}
