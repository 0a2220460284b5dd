//! `slow-disk` and `journal`: loads that wait for the disk, with a sync before each reply.

use std::thread;
use std::time::{Duration, Instant};

use test_support::{SlowSyncs, SmallDisk};

use crate::data::VALUE_BYTES;
use crate::error::{Result, cannot, wrong};
use crate::job::{Figures, figures};
use crate::queue::{self, NODES};
use crate::report::{Section, median};
use crate::server::connection::Connection;
use crate::server::{CACHE_MIB, Program, Server, SyncPolicy, compare};
use crate::settings::Bench;

/// The duration of a sync on the simulated disk.
const SYNC_TIME: Duration = Duration::from_millis(4);
/// The round trip of a busy client's network.
const ROUND_TRIP: Duration = Duration::from_micros(500);
const KEYS: u32 = 10_000;
const JOURNAL_DISK_MIB: u32 = 1024;

/// Clients that each send a command, wait for its reply, and pause.
struct Clients {
    count: usize,
    command: fn() -> String,
    pause: fn() -> Duration,
}

const ONE_WRITER: Clients = Clients {
    count: 1,
    command: set,
    pause: || Duration::ZERO,
};
const BUSY_WRITERS: Clients = Clients {
    count: 20,
    command: set,
    pause: || ROUND_TRIP.mul_f64(rand::random_range(0.8..1.2)),
};
const OCCASIONAL_WRITERS: Clients = Clients {
    count: 50,
    command: set,
    // The pauses have an exponential distribution, with a mean of 10 ms.
    pause: || Duration::from_millis(10).mul_f64(-(1.0 - rand::random::<f64>()).ln()),
};
const READERS: Clients = Clients {
    count: 10,
    command: || format!("GET key:{}", rand::random_range(0..KEYS)),
    ..OCCASIONAL_WRITERS
};

fn set() -> String {
    format!(
        "SET key:{} {}",
        rand::random_range(0..KEYS),
        "v".repeat(VALUE_BYTES)
    )
}

/// Measures a server, three nodes and Valkey while each sync takes [`SYNC_TIME`]. `is_serial` is
/// true for a disk on which syncs do not overlap.
pub(crate) fn section(bench: &Bench, is_serial: bool, section: &mut Section) -> Result<()> {
    let mut slow_syncs = SlowSyncs::build(SYNC_TIME)?;
    slow_syncs.is_serial = is_serial;
    let bench = &Bench {
        slow_syncs: Some(slow_syncs),
        ..bench.clone()
    };

    compare(section, &[Program::Valkey], |program| {
        let server = Server::start(bench, program, SyncPolicy::Always, CACHE_MIB)?;
        measure(bench, server.port)
    })?;
    let kvs_node = test_support::build("kvs-node")?;
    for run in 0..section.runs {
        eprintln!("bench: run {}: {NODES}", run + 1);
        let figures = queue::with_cluster(bench, &kvs_node, |_, port| measure(bench, port))?;
        section.add(run, NODES, figures);
    }
    Ok(())
}

/// Measures one client on ext4 with a journal, whose loop device counts its flushes.
pub(crate) fn journal(bench: &Bench, section: &mut Section) -> Result<()> {
    let parent = bench.temporary()?;
    let dir = parent.path().join("disk");
    let disk = SmallDisk::mount_ext4(&dir, JOURNAL_DISK_MIB)
        .map_err(cannot("mount ext4 on a loop device, which needs root"))?;
    let bench = &Bench {
        dir,
        ..bench.clone()
    };

    compare(section, &[Program::Valkey], |program| {
        let server = Server::start(bench, program, SyncPolicy::Always, CACHE_MIB)?;
        let before = disk.flushes()?;
        let writes = latencies(bench, server.port, &ONE_WRITER)?.len() as f64;
        let flushes = (disk.flushes()? - before) as f64;

        Ok(figures([
            ("set_per_s", writes / load_time(bench).as_secs_f64()),
            ("set_flushes", flushes / writes),
            ("jobs_per_s", jobs_per_s(bench, server.port, 1)?),
        ]))
    })
}

fn measure(bench: &Bench, port: u16) -> Result<Figures> {
    let latency = |clients| typical(latencies(bench, port, clients)?);
    let (occasional_s, get_s) = thread::scope(|scope| {
        let writers = scope.spawn(|| latency(&OCCASIONAL_WRITERS));
        let get_s = latency(&READERS);
        (writers.join().expect("a client does not panic"), get_s)
    });
    let busy = latencies(bench, port, &BUSY_WRITERS)?.len() as f64;
    let hand_overs = (0..15).map(|_| hand_over(port));

    Ok(figures([
        ("get_s", get_s?),
        ("one_set_s", latency(&ONE_WRITER)?),
        ("occasional_set_s", occasional_s?),
        ("busy_set_per_s", busy / load_time(bench).as_secs_f64()),
        ("hand_over_s", typical(hand_overs.collect::<Result<_>>()?)?),
        ("jobs_5_per_s", jobs_per_s(bench, port, 5)?),
        ("jobs_20_per_s", jobs_per_s(bench, port, 20)?),
    ]))
}

fn load_time(bench: &Bench) -> Duration {
    Duration::from_millis(if bench.quick { 100 } else { 1000 })
}

fn typical(seconds: Vec<f64>) -> Result<f64> {
    median(seconds).ok_or_else(|| wrong("no request was answered"))
}

/// Runs `clients` for the [`load_time`]. Returns the latency of each request, in seconds.
fn latencies(bench: &Bench, port: u16, clients: &Clients) -> Result<Vec<f64>> {
    let connections = (0..clients.count).map(|_| Connection::open(port));
    let connections = connections.collect::<Result<Vec<_>>>()?;
    let end = Instant::now() + load_time(bench);
    let run = |mut connection: Connection| -> Result<Vec<f64>> {
        let mut seconds = Vec::new();
        while Instant::now() < end {
            let began = Instant::now();
            connection.call(&(clients.command)())?;
            seconds.push(began.elapsed().as_secs_f64());
            thread::sleep((clients.pause)());
        }
        Ok(seconds)
    };

    thread::scope(|scope| {
        let threads = Vec::from_iter(connections.into_iter().map(|it| scope.spawn(|| run(it))));
        let all = threads
            .into_iter()
            .map(|it| it.join().expect("a client does not panic"));
        Ok(all.collect::<Result<Vec<_>>>()?.concat())
    })
}

/// Returns the seconds from an LPUSH until a waiting worker has the job.
fn hand_over(port: u16) -> Result<f64> {
    let mut producer = Connection::open(port)?;
    let mut worker = Connection::open(port)?;
    worker.send_now("BRPOP queue 0")?;
    // Let the worker block, and the disk become idle.
    thread::sleep(5 * SYNC_TIME);

    let began = Instant::now();
    producer.send_now("LPUSH queue job")?;
    worker.receive()?;
    Ok(began.elapsed().as_secs_f64())
}

/// Returns the throughput of BullMQ, if it adds and processes this number of jobs `at_once`.
fn jobs_per_s(bench: &Bench, port: u16, at_once: usize) -> Result<f64> {
    let jobs = if bench.quick {
        at_once
    } else {
        300 + 60 * at_once
    };
    Ok(jobs as f64 / queue::process_at_once(port, jobs, at_once)?)
}
