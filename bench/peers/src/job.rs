//! Measurements that each run in their own process, so that they share no memory or cache: `bench
//! VERB ORDER`.
//!
//! The parent passes an [`Order`] as JSON in the arguments, and reads the results as a line of JSON
//! from stdout.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Instant;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::data::Scale;
use super::error::{Result, cannot};

/// Results of a measurement: values by name. The names contain the units.
pub(crate) type Figures = BTreeMap<String, f64>;

/// A kind of measurement that runs in its own process.
pub(crate) trait Job: Debug + Serialize + DeserializeOwned {
    /// First argument of the process. The second argument is the [`Order`] as JSON.
    const VERB: &str;

    /// Runs the measurement in this process.
    fn run(order: &Order<Self>) -> Result<Figures>;
}

/// A measurement to run, with its sizes, its directory and the seed of its data.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Order<J> {
    pub(crate) job: J,
    pub(crate) scale: Scale,
    pub(crate) dir: PathBuf,
    pub(crate) seed: u64,
}

/// Runs the measurement that `order` describes as JSON, and prints the results.
pub(crate) fn run_child<J: Job>(order: &str) -> Result<()> {
    let order: Order<J> =
        serde_json::from_str(order).map_err(cannot("parse the description of a measurement"))?;
    let figures = J::run(&order)?;
    println!("{}", serde_json::to_string(&figures)?);
    Ok(())
}

/// Runs the measurement `order` in a new process, and returns the results.
pub(crate) fn measure(order: &Order<impl Job>) -> Result<Figures> {
    let output = command(order)?
        .output()
        .map_err(cannot("run a measurement"))?;
    if !output.status.success() {
        return Err(format!("`{:?}`: {}", order.job, output.status).into());
    }

    let printed = String::from_utf8_lossy(&output.stdout);
    let figures = printed.lines().next_back().unwrap_or_default();
    serde_json::from_str(figures).map_err(cannot(format!("parse what {:?} printed", order.job)))
}

/// Waits until the disk is idle, and returns the command that runs `order`.
pub(crate) fn command<J: Job>(order: &Order<J>) -> Result<Command> {
    quiet_disk();
    fs::create_dir_all(&order.dir).map_err(cannot("create a directory"))?;

    // Start the program that is running now, even if its file was replaced in the meantime.
    let mut command = Command::new("/proc/self/exe");
    command.arg(J::VERB).arg(serde_json::to_string(order)?);
    command.stderr(Stdio::inherit());
    Ok(command)
}

/// Waits until the disk has finished the writes of earlier measurements.
pub(crate) fn quiet_disk() {
    // Ignore an error: without `sync`, the results only vary more.
    let _ = Command::new("sync").status();
}

/// Returns the results of a measurement from pairs of a name and a value.
pub(crate) fn figures<const N: usize>(items: [(&str, f64); N]) -> Figures {
    items.map(|(name, value)| (name.to_owned(), value)).into()
}

/// Runs `work` and returns its result with the time in seconds.
pub(crate) fn timed<T>(work: impl FnOnce() -> Result<T>) -> Result<(T, f64)> {
    let began = Instant::now();
    let value = work()?;
    Ok((value, began.elapsed().as_secs_f64()))
}

/// Returns the memory use of this process in bytes. `field` is `VmRSS` for the current use, or
/// `VmHWM` for the maximum.
pub(crate) fn memory(field: &str) -> f64 {
    test_support::memory_bytes(std::process::id(), field) as f64
}

/// Returns the number of bytes allocated on disk for the files below `dir`.
pub(crate) fn disk_bytes(dir: &Path) -> Result<u64> {
    use std::os::unix::fs::MetadataExt;

    let mut total = 0;
    for entry in fs::read_dir(dir).map_err(cannot("list a directory"))? {
        let entry = entry.map_err(cannot("list a directory"))?;
        total += match entry.metadata() {
            Ok(metadata) if metadata.is_dir() => disk_bytes(&entry.path())?,
            // `blocks` counts units of 512 bytes on every file system.
            Ok(metadata) => metadata.blocks() * 512,
            // Compaction has removed the file in the meantime.
            Err(_) => 0,
        };
    }
    Ok(total)
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn disk_space_of_a_directory_includes_subdirectories() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("below")).unwrap();
        let mut file = fs::File::create(dir.path().join("below/file")).unwrap();
        file.write_all(&[1; 100_000]).unwrap();
        file.sync_all().unwrap();
        assert!(disk_bytes(dir.path()).unwrap() >= 90_000);
    }
}
