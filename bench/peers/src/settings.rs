//! The settings that all measurements share.

use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;
use test_support::SlowSyncs;

use crate::data::Scale;
use crate::error::{Result, cannot};
use crate::job::{self, Figures, Job, Order};
use crate::machine::Machine;
use crate::report::Section;

/// The settings of all measurements.
#[derive(Debug, Clone)]
pub(crate) struct Bench {
    pub(crate) scale: Scale,
    pub(crate) quick: bool,
    pub(crate) runs: usize,
    /// Number of times that a leader is killed.
    pub(crate) trials: usize,
    #[cfg(feature = "zk")]
    pub(crate) program: Option<PathBuf>,
    /// The directory with the programs of a release archive.
    pub(crate) archive: Option<PathBuf>,
    pub(crate) dir: PathBuf,
    /// The delay of the servers' syncs.
    pub(crate) slow_syncs: Option<SlowSyncs>,
}

impl Bench {
    /// Returns the path of the `zk-prove` to measure, and builds it if the user named none.
    #[cfg(feature = "zk")]
    pub(crate) fn zk_prove(&self) -> Result<PathBuf> {
        Ok(match &self.program {
            Some(program) => std::path::absolute(program)?,
            None => test_support::build("zk-prove")?,
        })
    }

    /// Returns a new section for the results of a comparison.
    pub(crate) fn section(&self) -> Section {
        Section {
            machine: Machine::read(&self.dir),
            quick: self.quick,
            runs: self.runs,
            scale: self.scale,
            ..Section::default()
        }
    }

    /// Applies the settings to the `command` of a server.
    pub(crate) fn prepare(&self, command: &mut Command) {
        if let Some(slow_syncs) = &self.slow_syncs {
            slow_syncs.attach(command);
        }
    }

    /// Creates an empty directory on the measured disk.
    pub(crate) fn temporary(&self) -> Result<TempDir> {
        tempfile::Builder::new()
            .prefix("bench-")
            .tempdir_in(&self.dir)
            .map_err(cannot("create a directory for the data"))
    }

    /// Returns the [`Order`] that describes `job` in the directory `dir`. Each `run` has its own
    /// seed for the data.
    pub(crate) fn order<J>(&self, run: usize, job: J, dir: &Path) -> Order<J> {
        Order {
            job,
            scale: self.scale,
            dir: dir.to_owned(),
            seed: run as u64 + 1,
        }
    }

    /// Runs `job` in a new process, with a new directory.
    pub(crate) fn child(&self, run: usize, job: impl Job) -> Result<Figures> {
        let dir = self.temporary()?;
        eprintln!("bench: run {}: {job:?}", run + 1);
        job::measure(&self.order(run, job, dir.path()))
    }
}

/// Returns `sides` in another order for each run, so that none is always measured first.
pub(crate) fn rotated<T: Clone>(run: usize, sides: &[T]) -> Vec<T> {
    let mut sides = sides.to_vec();
    let first = run % sides.len().max(1);
    sides.rotate_left(first);
    sides
}
