//! `rates` and `large-data`: requests per second, with `redis-benchmark` as the client.

use std::fs::{self, File};
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::Duration;

use rand::distr::{Alphanumeric, SampleString};
use rustix::fs::{Advice, fadvise};
use test_support::is_installed;

use super::{CACHE_MIB, Program, Server, SyncPolicy, compare, compare_builds};
use crate::data::VALUE_BYTES;
use crate::error::{Result, cannot};
use crate::job::{Figures, quiet_disk};
use crate::report::Section;
use crate::settings::Bench;

/// Number of keys in [`set_and_get`].
const KEYS: usize = 100_000;
/// Size of a value in [`large_data`].
const LARGE_VALUE_BYTES: usize = 4096;
/// Interval at which [`large_data`] empties the page cache.
const EVICTION_INTERVAL: Duration = Duration::from_millis(100);

/// Measures SET and GET, with and without pipelines, for both times of the sync.
pub(crate) fn set_and_get(bench: &Bench, section: &mut Section) -> Result<()> {
    require_client()?;
    let scale = bench.scale;
    // These are the names that `redis-benchmark` uses, so each GET finds a value.
    let set = |key| format!("SET key:{key:012} {}", "v".repeat(VALUE_BYTES));

    compare_builds(bench, section, &[Program::Valkey], |program| {
        let mut figures = Figures::new();
        for (sync, sync_name) in [
            (SyncPolicy::Interval, "interval"),
            (SyncPolicy::Always, "always"),
        ] {
            for (pipeline, requests) in [(1, scale.requests), (16, scale.pipelined_requests)] {
                let server = Server::start(bench, program, sync, CACHE_MIB)?;
                server.connect()?.call_all((0..KEYS).map(set), 100)?;

                for test in ["set", "get"] {
                    let name = format!("{sync_name}_p{pipeline}_{test}");
                    let load = format!("-d {VALUE_BYTES} -r {KEYS} -P {pipeline} -t {test}");
                    figures.extend(measure(&server, &name, requests, &load)?);
                }
            }
        }
        Ok(figures)
    })
}

/// Measures random GETs of values that take four times the server's cache. The operating system is
/// told again and again to forget the files, so that its own cache does not help.
pub(crate) fn large_data(bench: &Bench, section: &mut Section) -> Result<()> {
    require_client()?;
    let cache_mib = if bench.quick { 4 } else { 64 };
    let keys = 4 * (cache_mib << 20) / LARGE_VALUE_BYTES;

    // Kvrocks compresses values, so they are random.
    let set = |key| {
        let value = Alphanumeric.sample_string(&mut rand::rng(), LARGE_VALUE_BYTES);
        format!("SET key:{key:012} {value}")
    };

    compare(section, &[Program::Kvrocks], |program| {
        let server = Server::start(bench, program, SyncPolicy::Interval, cache_mib)?;
        server.connect()?.call_all((0..keys).map(set), 16)?;
        server.wait_until_idle()?;
        quiet_disk();

        let load = format!("-t get -r {keys}");
        let mut figures = thread::scope(|scope| {
            evict_from_page_cache(server.dir.path());
            let reader = scope.spawn(|| measure(&server, "get", keys, &load));
            while !reader.is_finished() {
                thread::sleep(EVICTION_INTERVAL);
                evict_from_page_cache(server.dir.path());
            }
            reader.join().expect("the measurement does not panic")
        })?;

        figures.insert("memory_bytes".into(), server.memory_bytes());
        Ok(figures)
    })
}

fn require_client() -> Result<()> {
    if is_installed("redis-benchmark") {
        Ok(())
    } else {
        Err("install redis-benchmark (Debian package redis-tools)".into())
    }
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

/// Runs `redis-benchmark` with 50 connections and the arguments `load`. It fails at an error
/// reply. The names of the figures begin with `name`.
fn measure(server: &Server, name: &str, requests: usize, load: &str) -> Result<Figures> {
    let port = server.port;
    let arguments = format!("-h 127.0.0.1 -p {port} -c 50 -n {requests} --csv {load}");

    let before = server.processor_seconds()?;
    let output = Command::new("redis-benchmark")
        .args(arguments.split(' '))
        .output()
        .map_err(cannot("run redis-benchmark"))?;
    let processor_s = (server.processor_seconds()? - before) / requests as f64;

    let csv = String::from_utf8_lossy(&output.stdout);
    let Some((per_s, p99_ms)) = cell(&csv, "rps").zip(cell(&csv, "p99_latency_ms")) else {
        let stderr = String::from_utf8_lossy(&output.stderr);
        return Err(format!("`redis-benchmark`: {}: {stderr}", output.status).into());
    };

    Ok(Figures::from([
        (format!("{name}_per_s"), per_s),
        (format!("{name}_p99_s"), p99_ms / 1000.0),
        (format!("{name}_processor_s"), processor_s),
    ]))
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
