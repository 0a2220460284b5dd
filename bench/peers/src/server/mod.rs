//! Compares `kvs-server` with Valkey and Kvrocks, on the same disk and with equal durability.

pub(crate) mod commands;
pub(crate) mod connection;
pub(crate) mod many_keys;
pub(crate) mod rates;
pub(crate) mod steady_state;

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread;
use std::time::Duration;

use procfs_core::FromRead;
use procfs_core::process::Stat;
use tempfile::TempDir;
use test_support::{Process, free_ports, is_installed, poll};

use self::connection::Connection;
use crate::error::Result;
use crate::job::{Figures, quiet_disk};
use crate::report::{Section, from_archive};
use crate::settings::{Bench, rotated};

/// The names of the servers in the tables.
pub(crate) const KVS: &str = "kvs-server";
pub(crate) const VALKEY: &str = "Valkey";
pub(crate) const KVROCKS: &str = "Kvrocks";

/// Size of a server's cache in MiB, unless a comparison needs another one.
pub(crate) const CACHE_MIB: usize = 256;
/// Maximum time for one step of a server, such as a restart with many keys.
const STEP_TIMEOUT: Duration = Duration::from_secs(1200);
/// Linux reports processor time in these units.
const TICKS_PER_SECOND: f64 = 100.0;
/// A server is idle if it uses less than [`IDLE_SHARE`] of a core during this time.
const IDLE_TIME: Duration = Duration::from_secs(1);
const IDLE_SHARE: f64 = 0.15;

/// A compared server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Program {
    /// `kvs-server`, with the path of its build.
    Kvs(PathBuf),
    /// The `kvs-server` of a release archive.
    Archive(PathBuf),
    Valkey,
    Kvrocks,
}

impl Program {
    fn name(&self) -> String {
        match self {
            Self::Kvs(_) => KVS.into(),
            Self::Archive(_) => from_archive(KVS),
            Self::Valkey => VALKEY.into(),
            Self::Kvrocks => KVROCKS.into(),
        }
    }

    pub(crate) fn path(&self) -> &Path {
        match self {
            Self::Kvs(path) | Self::Archive(path) => path,
            Self::Valkey => Path::new("valkey-server"),
            Self::Kvrocks => Path::new("kvrocks"),
        }
    }

    /// Builds `kvs-server`, and returns it with those of `peers` that are installed.
    fn with_peers(peers: &[Self], section: &mut Section) -> Result<Vec<Self>> {
        let mut programs = vec![Self::Kvs(test_support::build(KVS)?)];
        for peer in peers {
            if is_installed(peer.path()) {
                programs.push(peer.clone());
            } else {
                let path = peer.path().display();
                section.note(&format!("SKIPPED: {path} is not installed"));
            }
        }
        Ok(programs)
    }
}

/// The time at which a server syncs a write to the disk.
#[derive(Debug, Clone, Copy)]
pub(crate) enum SyncPolicy {
    /// Within a second after the reply. Kvrocks has no such option, and leaves it to the kernel.
    Interval,
    /// Before the reply.
    Always,
}

/// Calls `measure` in each run for `kvs-server` and for those of `peers` that are installed.
pub(crate) fn compare(
    section: &mut Section,
    peers: &[Program],
    measure: impl Fn(&Program) -> Result<Figures>,
) -> Result<()> {
    let programs = Program::with_peers(peers, section)?;
    for run in 0..section.runs {
        for program in rotated(run, &programs) {
            eprintln!("bench: run {}: {}", run + 1, program.name());
            section.add(run, &program.name(), measure(&program)?);
        }
    }
    Ok(())
}

/// Works like [`compare`], and also measures the release archive if the user has named one.
pub(crate) fn compare_builds(
    bench: &Bench,
    section: &mut Section,
    peers: &[Program],
    measure: impl Fn(&Program) -> Result<Figures>,
) -> Result<()> {
    let archive = bench
        .archive
        .iter()
        .map(|dir| Program::Archive(dir.join(KVS)));
    let others = Vec::from_iter(archive.chain(peers.iter().cloned()));
    compare(section, &others, measure)
}

/// A running server with a new directory.
pub(crate) struct Server {
    process: Process,
    pub(crate) port: u16,
    pub(crate) dir: TempDir,
}

impl Server {
    /// Starts a server. Valkey keeps all data in memory, so it ignores `cache_mib`.
    pub(crate) fn start(
        bench: &Bench,
        program: &Program,
        sync: SyncPolicy,
        cache_mib: usize,
    ) -> Result<Self> {
        Self::start_with(bench, program, sync, cache_mib, &[])
    }

    /// Works like [`Self::start`], and passes further options to `kvs-server`.
    fn start_with(
        bench: &Bench,
        program: &Program,
        sync: SyncPolicy,
        cache_mib: usize,
        kvs_options: &[String],
    ) -> Result<Self> {
        let dir = bench.temporary()?;
        let port = free_ports(1).start;
        let (kvs_sync, valkey_sync, kvrocks_sync) = match sync {
            SyncPolicy::Interval => ("interval", "everysec", "no"),
            SyncPolicy::Always => ("always", "always", "yes"),
        };

        // The last option of each server takes the directory.
        let mut command = Command::new(program.path());
        let options = match program {
            Program::Kvs(_) | Program::Archive(_) => {
                command.args(kvs_options);
                format!(
                    "--addr 127.0.0.1:{port} --sync {kvs_sync} --cache-mib {cache_mib} \
                    --log-level error --data-dir"
                )
            }
            Program::Valkey => {
                // By default, Valkey waits five seconds for more replicas before it sends its data.
                command.args(["--save", "", "--repl-diskless-sync-delay", "0"]);
                format!(
                    "--bind 127.0.0.1 --port {port} --appendonly yes --appendfsync {valkey_sync} \
                    --dir"
                )
            }
            Program::Kvrocks => format!(
                "--bind 127.0.0.1 --port {port} --rocksdb.write_options.sync {kvrocks_sync} \
                --rocksdb.block_cache_size {cache_mib} --dir"
            ),
        };
        command.args(options.split(' ')).arg(dir.path());
        bench.prepare(&mut command);

        quiet_disk();
        let process = start(command, port)?;
        Ok(Self { process, port, dir })
    }

    pub(crate) fn connect(&self) -> Result<Connection> {
        Connection::open(self.port)
    }

    pub(crate) fn processor_seconds(&self) -> Result<f64> {
        processor_seconds(&self.process)
    }

    /// Waits until the server has finished its background work.
    pub(crate) fn wait_until_idle(&self) -> Result<()> {
        // Valkey rewrites its log in a child process, whose time counts only after its end.
        let mut client = self.connect()?;
        let is_done = || Ok(client.info("aof_rewrite_in_progress")?.as_deref() != Some("1"));
        wait_until_idle(&self.process)?;
        wait_until("the end of the log's rewrite", is_done)
    }

    /// Returns the memory of the server in bytes, without the kernel's page cache.
    pub(crate) fn memory_bytes(&self) -> f64 {
        test_support::memory_bytes(self.process.id(), "RssAnon") as f64
    }
}

/// Starts a server, and waits until it has loaded its data.
pub(crate) fn start(mut command: Command, port: u16) -> Result<Process> {
    command.stdin(Stdio::null()).stdout(Stdio::null());
    let mut server = Process::start(command)?;
    wait_until_ready(&mut server, port)?;
    Ok(server)
}

/// Waits until `server` answers a read.
fn wait_until_ready(server: &mut Process, port: u16) -> Result<()> {
    let read = || Connection::open(port)?.call("GET ready");
    let answers = poll(STEP_TIMEOUT, || match server.ended() {
        Some(status) => Some(Err(format!("the server exited at once: {status}"))),
        None => read().is_ok().then_some(Ok(())),
    });
    Ok(answers.ok_or("the server does not answer")??)
}

/// Waits until `server` has finished its background work, such as compaction.
fn wait_until_idle(server: &Process) -> Result<()> {
    let is_idle = || -> Result<bool> {
        let before = processor_seconds(server)?;
        thread::sleep(IDLE_TIME);
        Ok(processor_seconds(server)? - before < IDLE_SHARE * IDLE_TIME.as_secs_f64())
    };
    wait_until("the end of the server's background work", is_idle)
}

/// Waits until `has_happened` returns true. `event` is for the error after [`STEP_TIMEOUT`].
pub(crate) fn wait_until(
    event: &str,
    mut has_happened: impl FnMut() -> Result<bool>,
) -> Result<()> {
    let outcome = poll(STEP_TIMEOUT, || match has_happened() {
        Ok(false) => None,
        ended => Some(ended.map(drop)),
    });
    outcome.ok_or_else(|| format!("timed out while waiting for {event}"))?
}

/// Returns the processor time of `process` and of its children that have ended.
pub(crate) fn processor_seconds(process: &Process) -> Result<f64> {
    let stat = Stat::from_file(format!("/proc/{}/stat", process.id()))?;
    let ticks = (stat.utime + stat.stime) as f64 + (stat.cutime + stat.cstime) as f64;
    Ok(ticks / TICKS_PER_SECOND)
}
