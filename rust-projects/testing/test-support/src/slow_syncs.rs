//! Gives the syncs of a process the duration of a slow disk, with the crate `slow-syncs`.

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use crate::{Result, build_target};

/// A simulated delay of each sync.
#[derive(Debug, Clone)]
pub struct SlowSyncs {
    library: PathBuf,
    duration: Duration,
    /// True if a sync first waits for the running one, as on a disk that flushes its cache.
    /// Otherwise syncs overlap, as on a network volume.
    pub is_serial: bool,
}

impl SlowSyncs {
    /// Builds the library, for overlapping syncs that take at least `duration`.
    ///
    /// # Errors
    /// Returns an error if cargo fails.
    pub fn build(duration: Duration) -> Result<Self> {
        Ok(Self {
            library: build_target(&["--package"], "slow-syncs", "libslow_syncs.so")?,
            duration,
            is_serial: false,
        })
    }

    /// Delays the syncs of the process of `command`. Keeps a library that it preloads already.
    pub fn attach(&self, command: &mut Command) {
        let mut libraries = OsString::from(&self.library);
        let preloaded = command.get_envs().find(|(name, _)| *name == "LD_PRELOAD");
        if let Some((_, Some(other))) = preloaded {
            libraries.extend([":".as_ref(), other]);
        }

        let micros = self.duration.as_micros().to_string();
        command
            .env("LD_PRELOAD", libraries)
            .env("SLOW_SYNCS_MICROS", micros)
            .envs(self.is_serial.then_some(("SLOW_SYNCS_SERIAL", "1")));
    }
}
