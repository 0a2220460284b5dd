//! The context of a measurement: machine, commit and versions.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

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
        Self {
            date: output_of("date", &["-u", "+%Y-%m-%d"]),
            commit: output_of("git", &["describe", "--always", "--dirty", "--abbrev=12"]),
            cores: std::thread::available_parallelism().map_or(0, Into::into),
            processor: field(&read("/proc/cpuinfo"), "model name"),
            memory: in_gib(&field(&read("/proc/meminfo"), "MemTotal")),
            kernel: version_in(&read("/proc/sys/kernel/osrelease")),
            file_system: file_system(&read("/proc/mounts"), dir),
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

/// Converts a size such as "24681188 kB" to whole GiB.
fn in_gib(size: &str) -> String {
    match size.trim_end_matches(" kB").parse::<f64>() {
        Ok(kib) => format!("{:.0} GiB", kib / f64::from(1 << 20)),
        Err(_) => UNKNOWN.to_owned(),
    }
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
            // A line begins with the device, the mount point and the type.
            let mut fields = line.split(' ').skip(1);
            Some((fields.next()?, fields.next()?))
        })
        .filter(|(point, _)| dir.starts_with(point))
        .max_by_key(|(point, _)| point.len())
        .map_or_else(|| UNKNOWN.to_owned(), |(_, kind)| kind.to_owned())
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
    fn fields_of_linux_proc_files_are_read_by_name() {
        let cpuinfo =
            "processor\t: 0\nmodel name\t: Some Processor\nmodel name\t: Some Processor\n";
        assert_eq!(field(cpuinfo, "model name"), "Some Processor");
        assert_eq!(field(cpuinfo, "other"), UNKNOWN);
    }
}
