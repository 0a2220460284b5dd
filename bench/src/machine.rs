//! The context of a measurement: machine, commit and versions.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use serde::Serialize;

use crate::{root, zk};

/// The machine and the commit of a measurement. Values that cannot be determined are "unknown".
#[derive(Debug, Clone, Default, Serialize)]
pub(crate) struct Machine {
    date: String,
    pub(crate) commit: String,
    cores: usize,
    processor: String,
    memory: String,
    kernel: String,
    pub(crate) file_system: String,
    rustc: String,
    /// The system's load average over one minute, at the start. If it exceeds the number of cores,
    /// other programs disturbed the measurement.
    pub(crate) load: String,
    /// Versions of the programs and libraries with which keyproof is compared.
    peers: BTreeMap<String, String>,
}

impl Machine {
    /// Collects the data about this machine. `dir` is the directory in which the measurement stores
    /// its data.
    pub(crate) fn read(dir: &Path) -> Self {
        let libraries = ["sled", "redb", "fjall", "ark-groth16"];
        let mut peers = locked_versions(&read(root().join("Cargo.lock")), &libraries);
        for program in ["redis-server", "etcd", "node"] {
            let version = said(program, &["--version"]);
            let line = version.lines().next().unwrap_or_default();
            peers.insert(program.into(), line.into());
        }
        if let Some(snarkjs) = zk::snarkjs() {
            let version = field(&read(snarkjs.join("package.json")), "\"version\"");
            let version = version.trim_matches(['"', ',']);
            peers.insert("snarkjs".into(), version.into());
        }
        Self {
            date: said("date", &["-u", "+%Y-%m-%d"]),
            commit: commit(),
            cores: std::thread::available_parallelism().map_or(0, Into::into),
            processor: field(&read("/proc/cpuinfo"), "model name"),
            memory: field(&read("/proc/meminfo"), "MemTotal"),
            kernel: or_unknown(&read("/proc/sys/kernel/osrelease")),
            file_system: file_system(&read("/proc/mounts"), dir),
            rustc: said("rustc", &["--version"]),
            load: or_unknown(read("/proc/loadavg").split(' ').next().unwrap_or_default()),
            peers,
        }
    }
}

const UNKNOWN: &str = "unknown";

fn or_unknown(text: &str) -> String {
    match text.trim() {
        "" => UNKNOWN.to_owned(),
        text => text.to_owned(),
    }
}

fn read(path: impl AsRef<Path>) -> String {
    std::fs::read_to_string(path).unwrap_or_default()
}

/// Runs a program and returns its output without the final line break, or "unknown" if the program
/// fails.
fn said(program: &str, arguments: &[&str]) -> String {
    let output = Command::new(program)
        .args(arguments)
        .current_dir(root())
        .output();
    match output {
        Ok(output) if output.status.success() => {
            or_unknown(&String::from_utf8_lossy(&output.stdout))
        }
        _ => UNKNOWN.to_owned(),
    }
}

/// Returns the commit, and whether the working tree has changes. Ignores changes to recorded
/// benchmark results.
fn commit() -> String {
    let commit = said("git", &["rev-parse", "--short=12", "HEAD"]);
    let unchanged = [
        "status",
        "--porcelain",
        "--",
        ".",
        ":!docs/benchmarks*",
        ":!docs/plots",
        ":!docs/tikv-client-tests.md",
    ];
    match said("git", &unchanged).as_str() {
        UNKNOWN => commit,
        _ => format!("{commit} and changes not committed"),
    }
}

/// Returns the value of the line `name: value`. Files such as `/proc/cpuinfo` have this format.
fn field(text: &str, name: &str) -> String {
    text.lines()
        .filter_map(|line| line.split_once(':'))
        .find(|(key, _)| key.trim() == name)
        .map_or_else(|| UNKNOWN.to_owned(), |(_, value)| or_unknown(value))
}

/// Returns the type of the file system that contains `dir`. `mounts` is the content of
/// `/proc/mounts`.
fn file_system(mounts: &str, dir: &Path) -> String {
    mounts
        .lines()
        .filter_map(|line| {
            let mut words = line.split(' ').skip(1);
            Some((words.next()?, words.next()?))
        })
        .filter(|(point, _)| dir.starts_with(point))
        .max_by_key(|(point, _)| point.len())
        .map_or_else(|| UNKNOWN.to_owned(), |(_, kind)| kind.to_owned())
}

/// Returns the versions of the crates `names` in a `Cargo.lock`. If a crate has several versions,
/// returns the newest one, which is listed last.
fn locked_versions(lock: &str, names: &[&str]) -> BTreeMap<String, String> {
    let mut versions = BTreeMap::new();
    for package in lock.split("[[package]]\n") {
        // The first two lines are `name = "redb"` and `version = "4.6.0"`.
        let mut values = package.split('"').skip(1).step_by(2);
        if let (Some(name), Some(version)) = (values.next(), values.next())
            && names.contains(&name)
        {
            versions.insert(name.to_owned(), version.to_owned());
        }
    }
    versions
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_system_is_found_by_the_longest_mount_point() {
        let mounts = "a / ext4 rw 0 0\nb /mnt tmpfs rw 0 0\nc /mnt/deep xfs rw 0 0\n";
        let kind = |dir: &str| file_system(mounts, Path::new(dir));
        assert_eq!(kind("/mnt/deep/data"), "xfs");
        assert_eq!(kind("/mnt/other"), "tmpfs");
        assert_eq!(kind("/mntshop"), "ext4");
        assert_eq!(file_system("", Path::new("/")), UNKNOWN);
    }

    #[test]
    fn crate_versions_are_read_from_a_cargo_lock_file() {
        let lock = "version = 4\n\n[[package]]\nname = \"redb\"\nversion = \"4.6.0\"\n\n[[package]]\nname = \"other\"\nversion = \"1.0.0\"\n";
        let versions = locked_versions(lock, &["redb", "sled"]);
        assert_eq!(versions, [("redb".into(), "4.6.0".into())].into());
    }

    #[test]
    fn fields_of_linux_proc_files_are_read_by_name() {
        let cpuinfo =
            "processor\t: 0\nmodel name\t: Some Processor\nmodel name\t: Some Processor\n";
        assert_eq!(field(cpuinfo, "model name"), "Some Processor");
        assert_eq!(field(cpuinfo, "other"), UNKNOWN);
    }
}
