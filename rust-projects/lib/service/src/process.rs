//! The server's process: its use of memory and processor time, and the signals that stop it.

use std::path::Path;
use std::{fs, io};

use procfs_core::FromRead;
use procfs_core::process::Stat;
use tokio::runtime::Builder;
use tokio::signal::unix::{SignalKind, signal};

/// Unit of the processor times in `/proc`, which Linux calls `USER_HZ`.
const TICKS_PER_SECOND: f64 = 100.0;

/// The resources that this process uses.
#[derive(Debug)]
pub struct Usage {
    /// The resident set size (RSS).
    pub resident_bytes: u64,
    /// The highest RSS so far.
    pub peak_resident_bytes: u64,
    /// CPU time in user mode.
    pub user_seconds: f64,
    /// CPU time in the kernel.
    pub system_seconds: f64,
}

impl Usage {
    /// Returns the current values; `None` if the system has no `/proc`.
    pub fn read() -> Option<Self> {
        let status = fs::read_to_string("/proc/self/status").ok()?;
        let stat = Stat::from_file("/proc/self/stat").ok()?;
        Some(Self {
            resident_bytes: size_field(&status, "VmRSS:")?,
            peak_resident_bytes: size_field(&status, "VmHWM:")?,
            user_seconds: stat.utime as f64 / TICKS_PER_SECOND,
            system_seconds: stat.stime as f64 / TICKS_PER_SECOND,
        })
    }
}

/// Returns the resident memory of this process, in bytes; `None` if the system has no `/proc`.
pub fn resident_bytes() -> Option<u64> {
    size_field(&fs::read_to_string("/proc/self/status").ok()?, "VmRSS:")
}

/// Returns the operating system and the architecture, such as `Linux 6.1.0 x86_64`.
pub fn operating_system() -> String {
    use std::env::consts::{ARCH, OS};

    match fs::read_to_string("/proc/sys/kernel/osrelease") {
        Ok(release) => format!("Linux {} {ARCH}", release.trim()),
        Err(_) => format!("{OS} {ARCH}"),
    }
}

/// Returns the memory of the machine, in bytes; `None` if the system has no `/proc`.
pub fn system_memory_bytes() -> Option<u64> {
    size_field(&fs::read_to_string("/proc/meminfo").ok()?, "MemTotal:")
}

/// Returns the memory limit of the container or the systemd service, in bytes; `None` if there is
/// none below the machine's memory.
pub(crate) fn container_memory_bytes() -> Option<u64> {
    let limit = control_group_limit(|path| fs::read_to_string(path).ok())?;
    // Version 1 of control groups reports a huge number instead of no limit.
    (limit < system_memory_bytes()?).then_some(limit)
}

/// Returns the lowest limit on memory among the control groups of this process, in bytes.
/// Containers and systemd set such limits. `read` returns the text of a file; see `man 7 cgroups`.
fn control_group_limit(read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
    let mut limits = Vec::new();
    for line in read(Path::new("/proc/self/cgroup"))?.lines() {
        // A line is `id:controllers:path`. Version 2 of control groups names no controllers.
        let (root, files, group) = match line.splitn(3, ':').collect::<Vec<_>>()[..] {
            // Above `memory.high`, the kernel throttles a process almost to a halt.
            [_, "", group] => ("/sys/fs/cgroup", &["memory.max", "memory.high"][..], group),
            [_, "memory", group] => (
                "/sys/fs/cgroup/memory",
                &["memory.limit_in_bytes"][..],
                group,
            ),
            _ => continue,
        };

        // The limits of the parent groups apply too. A group without a limit has the text `max`.
        for group in Path::new(group.trim_start_matches('/')).ancestors() {
            let texts = files
                .iter()
                .filter_map(|file| read(&Path::new(root).join(group).join(file)));
            limits.extend(texts.filter_map(|text| text.trim().parse::<u64>().ok()));
        }
    }
    limits.into_iter().min()
}

/// Returns the size after `name` in the `text` of a file in `/proc`, in bytes. The parsers of
/// `procfs_core` would fail if an unrelated field is missing, and the memory limit needs these
/// sizes.
fn size_field(text: &str, name: &str) -> Option<u64> {
    let (_, rest) = text.split_once(name)?;
    let kib: u64 = rest.split_whitespace().next()?.parse().ok()?;
    Some(kib << 10)
}

/// Ignores SIGHUP from now on, as Redis does, so that the server keeps running when its terminal is
/// closed. Must be called outside of a runtime.
pub fn ignore_hangup() {
    // The handler stays installed when the runtime is dropped. If there are no resources for it,
    // the server reports this when it starts.
    if let Ok(runtime) = Builder::new_current_thread().enable_io().build() {
        let _ = runtime.block_on(async { signal(SignalKind::hangup()) });
    }
}

/// Catches SIGTERM and SIGINT from now on. The returned future logs the first of these signals, and
/// then completes.
///
/// # Errors
/// The error of the operating system if the signals cannot be caught.
pub fn stop_signal() -> io::Result<impl Future<Output = ()>> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    Ok(async move {
        let name = tokio::select! {
            _ = terminate.recv() => "SIGTERM",
            _ = interrupt.recv() => "SIGINT",
        };
        tracing::info!("received {name}: stopping");
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_converted_to_bytes() {
        let status = "VmHWM:\t 3 kB\nVmRSS:\t 2 kB\n";
        assert_eq!(size_field(status, "VmRSS:"), Some(2048));
    }

    fn limit_with(files: &[(&str, &str)]) -> Option<u64> {
        control_group_limit(|path| {
            let (_, text) = files.iter().find(|(name, _)| path == Path::new(name))?;
            Some((*text).to_owned())
        })
    }

    #[test]
    fn lowest_memory_limit_of_all_parent_groups_counts() {
        let service = [
            ("/proc/self/cgroup", "0::/system.slice/kvs.service\n"),
            (
                "/sys/fs/cgroup/system.slice/kvs.service/memory.max",
                "max\n",
            ),
            ("/sys/fs/cgroup/system.slice/memory.max", "1000\n"),
            ("/sys/fs/cgroup/memory.max", "2000\n"),
            ("/sys/fs/cgroup/system.slice/memory.high", "900\n"),
        ];
        assert_eq!(limit_with(&service), Some(900));
        assert_eq!(limit_with(&service[..4]), Some(1000));
        assert_eq!(limit_with(&service[..2]), None);

        let old_container = [
            ("/proc/self/cgroup", "5:cpu:/docker/1\n4:memory:/docker/1\n"),
            ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "500\n"),
        ];
        assert_eq!(limit_with(&old_container), Some(500));
    }
}
