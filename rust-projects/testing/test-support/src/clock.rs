//! Changes the wall clock of one process, with the library libfaketime.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::{Result, doing};

/// A wall clock that a test can set. It does not affect the monotonic clock.
#[derive(Debug)]
pub struct FakeClock {
    library: PathBuf,
    file: PathBuf,
}

impl FakeClock {
    /// Creates a clock that shows the true time, and stores its setting in `file`. Returns `None`
    /// if libfaketime is not installed.
    pub fn new(file: &Path) -> Option<Self> {
        let architectures = fs::read_dir("/usr/lib").ok()?.flatten();
        let dirs = architectures
            .map(|dir| dir.path())
            .chain(["/usr/lib".into()]);
        let mut libraries = dirs.map(|dir| dir.join("faketime/libfaketimeMT.so.1"));
        Some(Self {
            library: libraries.find(|library| library.exists())?,
            file: file.to_owned(),
        })
    }

    /// Lets the process of `command` use this clock.
    pub fn attach(&self, command: &mut Command) {
        command
            .env("LD_PRELOAD", &self.library)
            .env("FAKETIME_TIMESTAMP_FILE", &self.file)
            .env("FAKETIME_CACHE_DURATION", "0")
            .env("FAKETIME_DONT_FAKE_MONOTONIC", "1");
    }

    /// Sets the clock to the true time plus `seconds`. A running process sees the change within a
    /// second.
    ///
    /// # Errors
    /// Returns an error if the clock's file cannot be written.
    pub fn set_offset(&self, seconds: i64) -> Result<()> {
        // Replace the file, so that the process never reads it while it is empty.
        let new = self.file.with_extension("new");
        fs::write(&new, format!("{seconds:+}\n"))
            .and_then(|()| fs::rename(&new, &self.file))
            .map_err(doing(format!("write {}", self.file.display())))
    }
}

/// Removes the files that libfaketime leaves behind if its process is killed. A later process with
/// the same id could not start otherwise.
pub(crate) fn remove_files_of(process: u32) {
    for name in ["faketime_shm", "sem.faketime_sem"] {
        // Most processes have no such files.
        let _ = fs::remove_file(format!("/dev/shm/{name}_{process}"));
    }
}
