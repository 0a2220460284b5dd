//! The context of a measurement: machine, commit and versions.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use procfs_core::{CpuInfo, FromRead, Meminfo, MountEntry};
use serde::Serialize;
use test_support::root;

/// The outside programs that the comparisons of the store need.
pub(crate) const PEERS: [&str; 5] = [
    "valkey-server",
    "kvrocks",
    "etcd",
    "redis-benchmark",
    "node",
];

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
    /// Versions of the outside programs. The lock files of the commit have those of the libraries.
    peers: BTreeMap<&'static str, String>,
}

impl Machine {
    /// Collects the data about this machine. `dir` is the directory in which the measurement stores
    /// its data.
    pub(crate) fn read(dir: &Path) -> Self {
        let version = |program| version_in(&output_of(program, &["--version"]));
        let peers = PEERS.map(|program| (program, version(program)));

        let processors = CpuInfo::from_file("/proc/cpuinfo").ok();
        let processor = processors.as_ref().and_then(|all| all.model_name(0));
        let memory =
            Meminfo::from_file("/proc/meminfo").map(|memory| memory.mem_total as f64 / GIB);
        let mounts = Vec::from_file("/proc/mounts").unwrap_or_default();

        Self {
            date: output_of("date", &["-u", "+%Y-%m-%d"]),
            commit: output_of("git", &["describe", "--always", "--dirty", "--abbrev=12"]),
            cores: std::thread::available_parallelism().map_or(0, Into::into),
            processor: processor.unwrap_or(UNKNOWN).to_owned(),
            memory: memory.map_or_else(|_| UNKNOWN.to_owned(), |gib| format!("{gib:.0} GiB")),
            kernel: version_in(&read("/proc/sys/kernel/osrelease")),
            file_system: file_system(&mounts, dir).to_owned(),
            rustc: version("rustc"),
            load: or_unknown(read("/proc/loadavg").split(' ').next().unwrap_or_default()),
            peers: peers.into(),
        }
    }

    /// Describes the measurement in a paragraph of Markdown.
    pub(crate) fn description(&self) -> String {
        let Self {
            date,
            commit,
            cores,
            processor,
            memory,
            kernel,
            file_system,
            rustc,
            ..
        } = self;
        let peers = self
            .peers
            .iter()
            .map(|(name, version)| format!("{name} {version}"));
        let peers = Vec::from_iter(peers).join(", ");

        format!(
            "Measured on {date} at commit {commit}, with rustc {rustc}.\n\
            The machine: {processor}, {cores} cores, {memory} of memory, Linux {kernel}, {file_system}.\n\
            The other programs: {peers}.\n"
        )
    }
}

const UNKNOWN: &str = "unknown";
const GIB: f64 = (1 << 30) as f64;

fn or_unknown(text: &str) -> String {
    match text.trim() {
        "" => UNKNOWN.to_owned(),
        text => text.to_owned(),
    }
}

/// Returns the first number in `text` that has a dot, such as "9.1.0".
fn version_in(text: &str) -> String {
    let mut numbers = text.split(|c: char| !c.is_ascii_digit() && c != '.');
    or_unknown(
        numbers
            .find(|number| number.contains('.'))
            .unwrap_or_default(),
    )
}

fn read(path: impl AsRef<Path>) -> String {
    std::fs::read_to_string(path).unwrap_or_default()
}

/// Runs a program and returns its output without the final line break, or "unknown" if the program
/// fails.
fn output_of(program: &str, arguments: &[&str]) -> String {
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

/// Returns the type of the file system that contains `dir`.
fn file_system<'a>(mounts: &'a [MountEntry], dir: &Path) -> &'a str {
    mounts
        .iter()
        .filter(|mount| dir.starts_with(&mount.fs_file))
        .max_by_key(|mount| mount.fs_file.len())
        .map_or(UNKNOWN, |mount| &mount.fs_vfstype)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_system_is_found_by_the_longest_mount_point() {
        let mounts = "a / ext4 rw 0 0\nb /mnt tmpfs rw 0 0\nc /mnt/deep xfs rw 0 0\n";
        let mounts = Vec::from_read(mounts.as_bytes()).unwrap();
        let kind = |dir: &str| file_system(&mounts, Path::new(dir));
        assert_eq!(kind("/mnt/deep/data"), "xfs");
        assert_eq!(kind("/mnt/other"), "tmpfs");
        assert_eq!(kind("/mntshop"), "ext4");
        assert_eq!(file_system(&[], Path::new("/")), UNKNOWN);
    }
}
