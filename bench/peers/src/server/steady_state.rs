//! `steady-state`: CPU time and disk space of a server whose data is overwritten again and again.
//!
//! The other loads end before much compaction is due. This one includes it, and Valkey's rewrites
//! of its log.

use std::thread;
use std::time::Duration;

use rand::distr::{Alphanumeric, SampleString};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::{Program, Server, SyncPolicy, compare_builds};
use crate::data::VALUE_BYTES;
use crate::error::Result;
use crate::job::{disk_bytes, figures};
use crate::report::Section;
use crate::settings::Bench;

/// The memory budget of `kvs-server`, of which the cache gets a quarter by default.
const MEMORY_MIB: usize = 256;
/// Average number of times that a key is overwritten.
const PASSES: usize = 6;
/// Number of commands in a pipeline.
const DEPTH: usize = 100;
/// Length of a key, which is also a member of the sorted set.
const KEY_BYTES: usize = 16;
/// The client's data for each key: the key, its value and expiry time, the member and its score.
const LIVE_BYTES: usize = 2 * KEY_BYTES + VALUE_BYTES + size_of::<u64>() + size_of::<f64>();
/// Interval at which the disk space is sampled.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(20);

/// Measures `kvs-server` and Valkey.
pub(crate) fn section(bench: &Bench, section: &mut Section) -> Result<()> {
    let keys = bench.scale.overwritten_keys;
    let steps = PASSES * keys;
    let budget = [format!("--max-memory={MEMORY_MIB}mb")];

    compare_builds(bench, section, &[Program::Valkey], |program| {
        let sync = SyncPolicy::Interval;
        let server = Server::start_with(bench, program, sync, MEMORY_MIB / 4, &budget)?;
        write_and_settle(&server, 0..keys)?;
        let filled_bytes = disk_bytes(server.dir.path())?;

        let mut rng = SmallRng::seed_from_u64(1);
        let random_keys = (0..steps).map(|_| rng.random_range(0..keys));
        let before = server.processor_seconds()?;
        let peak_bytes = peak_disk_bytes(&server, || write_and_settle(&server, random_keys))?;
        let processor_s = server.processor_seconds()? - before;

        let mut client = server.connect()?;
        client.expect("DBSIZE", keys + 1)?;
        client.expect("ZCARD scores", keys)?;

        Ok(figures([
            ("step_processor_s", processor_s / steps as f64),
            ("filled_disk_bytes", filled_bytes as f64),
            ("peak_disk_bytes", peak_bytes as f64),
            (
                "space_amplification",
                peak_bytes as f64 / (keys * LIVE_BYTES) as f64,
            ),
        ]))
    })
}

/// Gives each of `keys` a new value and a new score, and waits for the server's background work.
fn write_and_settle(server: &Server, keys: impl Iterator<Item = usize>) -> Result<()> {
    // Valkey compresses its files, so the values are random.
    let mut rng = rand::rng();
    let step = |key| {
        let value = Alphanumeric.sample_string(&mut rng, VALUE_BYTES);
        let score: u32 = rng.random();
        [
            format!("SET {key:0KEY_BYTES$} {value} EX 100000"),
            format!("ZADD scores {score} {key:0KEY_BYTES$}"),
        ]
    };

    server.connect()?.call_all(keys.flat_map(step), DEPTH)?;
    server.wait_until_idle()
}

/// Calls `work`, and returns the largest size that the server's files had meanwhile.
fn peak_disk_bytes(server: &Server, work: impl FnOnce() -> Result<()> + Send) -> Result<u64> {
    thread::scope(|scope| {
        let worker = scope.spawn(work);
        let mut peak = 0;
        while !worker.is_finished() {
            peak = peak.max(disk_bytes(server.dir.path())?);
            thread::sleep(SAMPLE_INTERVAL);
        }

        worker.join().expect("the load does not panic")?;
        Ok(peak)
    })
}
