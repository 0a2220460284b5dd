//! Compares `kvs-server` with Valkey, Redis and Kvrocks on the same disk. `redis-benchmark` is the
//! client of all. Each load gives a rate, a 99th percentile and the server's processor time.

use std::fs::{self, File};
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread;
use std::time::Duration;

use rand::RngCore;
use resp::{Client, Reply};
use rustix::fs::{Advice, fadvise};
use tempfile::TempDir;
use test_support::{DEADLINE, Process, free_ports, is_installed, poll};

use super::error::{Result, cannot, wrong};
use super::job::{Figures, quiet_disk};
use super::report::Section;
use super::settings::{Bench, rotated};

const KVS: &str = "kvs-server";
const VALKEY: &str = "valkey-server";
const REDIS: &str = "redis-server";
const KVROCKS: &str = "kvrocks";

/// Linux reports processor time in these units.
const TICKS_PER_SECOND: f64 = 100.0;
/// Size of a server's cache in all comparisons except [`large_data`].
const CACHE_MIB: usize = 256;

/// For each part of the interpreter, a statement that a script repeats 100 times.
const SCRIPTS: [(&str, &str); 4] = [
    ("call", "redis.call('SET', 'k', i) redis.call('GET', 'k')"),
    (
        "cjson",
        "cjson.decode(cjson.encode({id = i, name = 'welcome mail', tags = {'a', 'b'}}))",
    ),
    (
        "string",
        "string.format('user:%d:name', i):gsub(':', '/'):match('^user/(%d+)')",
    ),
    (
        "table",
        "local t = {3, 1} table.insert(t, i) table.sort(t) table.concat(t, ',')",
    ),
];

/// Measures SET and GET, with and without pipelines, for both sync policies.
pub(crate) fn commands(bench: &Bench, section: &mut Section) -> Result<()> {
    let scale = bench.scale;
    compare(bench, section, &[VALKEY, REDIS], |program| {
        let mut figures = Figures::new();
        for sync in ["interval", "always"] {
            for (pipeline, requests) in [(1, scale.requests), (16, scale.pipelined_requests)] {
                let server = Server::start(bench, program, sync, CACHE_MIB)?;
                for test in ["set", "get"] {
                    let name = format!("{sync}_p{pipeline}_{test}");
                    // Values of 100 bytes, under 100,000 random keys.
                    let load = format!("-d 100 -r 100000 -P {pipeline} -t {test}");
                    figures.extend(server.measure(&name, requests, load.split(' '))?);
                }
            }
        }
        Ok(figures)
    })
}

/// Measures each of [`SCRIPTS`], and a script with a single command.
pub(crate) fn scripts(bench: &Bench, section: &mut Section) -> Result<()> {
    compare(bench, section, &[VALKEY, REDIS], |program| {
        let server = Server::start(bench, program, "interval", CACHE_MIB)?;
        let short = ["EVAL", "return redis.call('INCR', KEYS[1])", "1", "n"];
        let mut figures = server.measure("short", bench.scale.requests / 2, short)?;
        for (name, statement) in SCRIPTS {
            let load = ["EVAL", &format!("for i = 1, 100 do {statement} end"), "0"];
            figures.extend(server.measure(name, bench.scale.requests / 50, load)?);
        }
        Ok(figures)
    })
}

/// Measures random GETs of values that take four times the server's cache. The operating system is
/// told again and again to forget the files, so that its own cache does not help.
pub(crate) fn large_data(bench: &Bench, section: &mut Section) -> Result<()> {
    const VALUE_BYTES: usize = 4096;
    let cache_mib = if bench.quick { 4 } else { 128 };
    let keys = 4 * (cache_mib << 20) / VALUE_BYTES;

    compare(bench, section, &[KVROCKS], |program| {
        let server = Server::start(bench, program, "interval", cache_mib)?;
        let mut client = Client::connect(("127.0.0.1", server.port), DEADLINE)?;
        let mut value = [0; VALUE_BYTES];
        for key in 0..keys {
            rand::rng().fill_bytes(&mut value);
            if client.call(&[b"SET", format!("key:{key:012}").as_bytes(), &value])? != Reply::OK {
                return Err(wrong("a SET was refused"));
            }
        }
        quiet_disk();

        let load = ["-t", "get", "-r", &keys.to_string()];
        let mut figures = thread::scope(|scope| {
            evict_from_page_cache(server.dir.path());
            let reader = scope.spawn(|| server.measure("get", keys, load));
            while !reader.is_finished() {
                thread::sleep(Duration::from_millis(100));
                evict_from_page_cache(server.dir.path());
            }
            reader.join().expect("the measurement does not panic")
        })?;

        let memory = test_support::memory_bytes(server.process.id(), "VmRSS");
        figures.insert("memory_bytes".into(), memory as f64);
        Ok(figures)
    })
}

/// Removes the files at or below `path` from the page cache. Files may vanish meanwhile.
fn evict_from_page_cache(path: &Path) {
    if let Ok(entries) = fs::read_dir(path) {
        for entry in entries.flatten() {
            evict_from_page_cache(&entry.path());
        }
    } else if let Ok(file) = File::open(path) {
        let _ = fadvise(file, 0, None, Advice::DontNeed);
    }
}

/// Calls `measure` in each run for `kvs-server` and for those of `peers` that are installed.
fn compare(
    bench: &Bench,
    section: &mut Section,
    peers: &[&'static str],
    measure: impl Fn(&Path) -> Result<Figures>,
) -> Result<()> {
    if !is_installed("redis-benchmark") {
        return Err("install redis-benchmark (Debian package redis-tools)".into());
    }

    let mut servers = vec![(KVS, test_support::build(KVS)?)];
    for &peer in peers {
        if is_installed(peer) {
            servers.push((peer, peer.into()));
        } else {
            section.note(&format!("SKIPPED: {peer} is not installed"));
        }
    }

    for run in 0..bench.runs {
        for (name, program) in rotated(run, &servers) {
            eprintln!("bench: run {}: {name}", run + 1);
            section.add(run, name, measure(&program)?);
        }
    }
    Ok(())
}

/// A running server with a new directory.
struct Server {
    process: Process,
    port: u16,
    dir: TempDir,
}

impl Server {
    /// Starts a server that is as durable as `kvs-server --sync SYNC`. Valkey and Redis keep all
    /// data in memory, so they ignore `cache_mib`.
    fn start(bench: &Bench, program: &Path, sync: &str, cache_mib: usize) -> Result<Self> {
        let dir = bench.temporary()?;
        let port = free_ports(1).start;

        // The last option of each server takes the directory.
        let mut command = Command::new(program);
        let options = if program.ends_with(KVS) {
            format!(
                "--addr 127.0.0.1:{port} --sync {sync} --cache-mib {cache_mib} \
                --log-level error --data-dir"
            )
        } else if program.ends_with(KVROCKS) {
            let sync = if sync == "always" { "yes" } else { "no" };
            format!(
                "--bind 127.0.0.1 --port {port} --rocksdb.write_options.sync {sync} \
                --rocksdb.block_cache_size {cache_mib} --dir"
            )
        } else {
            let sync = if sync == "always" { sync } else { "everysec" };
            command.args(["--save", ""]);
            format!("--bind 127.0.0.1 --port {port} --appendonly yes --appendfsync {sync} --dir")
        };
        command.args(options.split(' ')).arg(dir.path());

        quiet_disk();
        let process = start(command, port)?;
        Ok(Self { process, port, dir })
    }

    /// Runs `redis-benchmark` with 50 connections and the arguments `load`. It fails at an error
    /// reply. The names of the figures begin with `name`.
    fn measure<'a>(
        &self,
        name: &str,
        requests: usize,
        load: impl IntoIterator<Item = &'a str>,
    ) -> Result<Figures> {
        let before = self.processor_seconds()?;
        let output = Command::new("redis-benchmark")
            .args(format!("-h 127.0.0.1 -p {} -c 50 -n {requests} --csv", self.port).split(' '))
            .args(load)
            .output()
            .map_err(cannot("run redis-benchmark"))?;
        let processor_us = 1e6 * (self.processor_seconds()? - before) / requests as f64;

        let csv = String::from_utf8_lossy(&output.stdout);
        let Some((per_s, p99_ms)) = cell(&csv, "rps").zip(cell(&csv, "p99_latency_ms")) else {
            let stderr = String::from_utf8_lossy(&output.stderr);
            return Err(format!("`redis-benchmark`: {}: {stderr}", output.status).into());
        };

        Ok(Figures::from([
            (format!("{name}_per_s"), per_s),
            (format!("{name}_p99_ms"), p99_ms),
            (format!("{name}_processor_us"), processor_us),
        ]))
    }

    /// Returns the sum of `utime` and `stime` of proc_pid_stat(5).
    fn processor_seconds(&self) -> Result<f64> {
        let stat = fs::read_to_string(format!("/proc/{}/stat", self.process.id()))?;
        // They are the fields 14 and 15.
        let ticks = stat.split(' ').skip(13).take(2).flat_map(str::parse::<f64>);
        Ok(ticks.sum::<f64>() / TICKS_PER_SECOND)
    }
}

/// Starts a server, and waits until it answers a PING.
pub(crate) fn start(mut command: Command, port: u16) -> Result<Process> {
    command.stdin(Stdio::null()).stdout(Stdio::null());
    let mut server = Process::start(command)?;

    let answers = poll(DEADLINE, || match server.ended() {
        Some(status) => Some(Err(format!("the server exited at once: {status}"))),
        None => answers_ping(port).then_some(Ok(())),
    });
    answers.ok_or("the server does not answer")??;
    Ok(server)
}

fn answers_ping(port: u16) -> bool {
    let client = Client::connect(("127.0.0.1", port), Duration::from_secs(1));
    let reply = client.and_then(|mut client| client.call(&[b"PING"]));
    reply.is_ok_and(|reply| reply == Reply::Simple("PONG".into()))
}

/// Returns a number from the last line of `redis-benchmark --csv`, version 7. Columns are counted
/// from the right, because the first one can contain commas.
fn cell(csv: &str, column: &str) -> Option<f64> {
    let mut lines = csv.lines().rev();
    let mut cells = lines.next()?.rsplit(',').zip(lines.next()?.rsplit(','));
    let (value, _) = cells.find(|(_, name)| name.trim_matches('"') == column)?;
    value.trim_matches('"').parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn redis_benchmark_columns_are_read_by_name() {
        let csv = "\"test\",\"rps\",\"p99_latency_ms\"\n\"EVAL f(1, 2)\",\"9000.00\",\"1.500\"\n";
        assert_eq!(cell(csv, "rps"), Some(9000.0));
        assert_eq!(cell("ERROR: something\n", "rps"), None);
    }
}
