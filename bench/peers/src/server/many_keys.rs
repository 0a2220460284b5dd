//! `many-keys`: memory, restart, a new node's catch-up and the longest wait of a client, with ten
//! million keys. It takes minutes, so it runs only once.

use std::fmt::Write;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use rand::distr::{Alphanumeric, SampleString};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use test_support::{Process, free_addrs, initial_token, node_command};

use super::connection::Connection;
use super::{
    CACHE_MIB, Program, Server, SyncPolicy, compare, start, wait_until, wait_until_idle,
    wait_until_ready,
};
use crate::data::VALUE_BYTES;
use crate::error::Result;
use crate::job::{Figures, disk_bytes, figures, timed};
use crate::report::Section;
use crate::settings::Bench;

/// Number of keys in one MSET, and of commands in one pipeline. A server needs about a millisecond
/// for such a pipeline, so the writer itself hardly delays the reader.
const KEYS_PER_MSET: usize = 50;
const DEPTH: usize = 10;
/// Pause between two reads of the client whose waits are measured.
const READ_PAUSE: Duration = Duration::from_millis(1);
/// A prime that is larger than the number of keys. Its multiples visit the keys in no order.
const KEY_STRIDE: usize = 2_654_435_761;
/// Length of the random text from which all values are cut.
const VALUE_SOURCE_BYTES: usize = 1 << 20;
/// One in this many keys expires.
const EXPIRING_DIVISOR: usize = 10;
/// One in this many of the expiring keys takes part in a trial of how long it takes to set a TTL.
const TRIAL_DIVISOR: u32 = 50;

/// Measures `kvs-server` and Valkey.
pub(crate) fn section(bench: &Bench, section: &mut Section) -> Result<()> {
    let keys = bench.scale.many_keys;
    section.runs = 1;

    compare(section, &[Program::Valkey], |program| {
        let mut server = Server::start(bench, program, SyncPolicy::Interval, CACHE_MIB)?;
        let mut all = write_twice(&server, keys)?;
        all.extend(restart(&mut server, keys)?);

        all.extend(match program {
            Program::Kvs(_) => add_node(bench, keys)?,
            _ => add_replica(bench, program, &server, keys)?,
        });

        all.extend(expire(&server, keys)?);
        all.extend(flush(&server, keys)?);
        Ok(all)
    })
}

/// Writes all keys, and then overwrites them. This makes `kvs-server` compact its log, and Valkey
/// rewrite its own.
fn write_twice(server: &Server, keys: usize) -> Result<Figures> {
    let write = || {
        write_all(server.port, keys)?;
        server.wait_until_idle()
    };

    eprintln!("bench: writing {keys} keys");
    let write_wait_s = longest_wait(server.port, keys, write)?;
    let memory_bytes = server.memory_bytes();

    eprintln!("bench: overwriting them");
    let overwrite_wait_s = longest_wait(server.port, keys, write)?;

    Ok(figures([
        ("write_wait_s", write_wait_s),
        ("memory_bytes", memory_bytes),
        ("overwrite_wait_s", overwrite_wait_s),
        ("overwritten_memory_bytes", server.memory_bytes()),
        ("disk_bytes", disk_bytes(server.dir.path())? as f64),
    ]))
}

/// Kills the server, and measures the time until it answers again.
fn restart(server: &mut Server, keys: usize) -> Result<Figures> {
    eprintln!("bench: restarting after SIGKILL");
    server.process.kill();

    let ((), restart_s) = timed(|| {
        server.process.restart()?;
        wait_until_ready(&mut server.process, server.port)
    })?;
    server.connect()?.expect("DBSIZE", keys)?;
    Ok(figures([("restart_s", restart_s)]))
}

/// Fills a cluster of one `kvs-node`, and measures how a second node gets its data.
fn add_node(bench: &Bench, keys: usize) -> Result<Figures> {
    let program = test_support::build("kvs-node")?;
    let dir = bench.temporary()?;
    let [first, second] = [1, 2].map(|_| free_addrs(1)[0]);
    let command = |id: usize, addrs| -> Result<_> {
        let data_dir = dir.path().join(id.to_string());
        let log = data_dir.with_extension("log");
        let mut command = node_command(&program, id, &data_dir, addrs, &log)?;
        command.arg(format!("--cache-mib={CACHE_MIB}"));
        command.arg("--token-file").arg(initial_token(dir.path()));
        Ok(command)
    };

    eprintln!("bench: writing {keys} keys to kvs-node");
    let [leader_addr, leader_peer_addr] = first;
    let leader = start(command(1, first)?, leader_addr.port())?;
    write_all(leader_addr.port(), keys)?;
    wait_until_idle(&leader)?;
    let last_index = Connection::open(leader_addr.port())?.counter("raft_applied")?;

    let mut joining = command(2, second)?;
    joining.arg(format!("--join={leader_peer_addr}"));
    let _node = Process::start(joining)?;

    // The node refuses connections and requests until it has joined.
    let [node_addr, _] = second;
    let applied = || Connection::open(node_addr.port())?.counter("raft_applied");
    let has_caught_up = || Ok(applied().is_ok_and(|index| index >= last_index));
    let figures = catch_up(leader_addr.port(), keys, has_caught_up)?;

    // After READONLY, a node answers from its own data.
    let mut client = Connection::open(node_addr.port())?;
    client.call("READONLY")?;
    client.expect("DBSIZE", keys)?;
    Ok(figures)
}

/// Measures how a new replica of Valkey gets the data of `primary`.
fn add_replica(bench: &Bench, valkey: &Program, primary: &Server, keys: usize) -> Result<Figures> {
    let replica = Server::start(bench, valkey, SyncPolicy::Interval, CACHE_MIB)?;
    let mut client = replica.connect()?;
    client.call(&format!("REPLICAOF 127.0.0.1 {}", primary.port))?;

    let has_caught_up = || Ok(client.info("master_link_status")?.as_deref() == Some("up"));
    let figures = catch_up(primary.port, keys, has_caught_up)?;
    client.expect("DBSIZE", keys)?;
    Ok(figures)
}

/// Measures the time until a new node has all data, and the waits at the sender's `port`.
fn catch_up(
    port: u16,
    keys: usize,
    has_caught_up: impl FnMut() -> Result<bool>,
) -> Result<Figures> {
    eprintln!("bench: adding a node");
    let wait = || wait_until("the new node", has_caught_up);
    let (wait_s, catch_up_s) = timed(|| longest_wait(port, keys, wait))?;

    Ok(figures([
        ("catch_up_s", catch_up_s),
        ("catch_up_wait_s", wait_s),
    ]))
}

/// Lets a tenth of the keys expire in the same millisecond.
fn expire(server: &Server, keys: usize) -> Result<Figures> {
    let expiring = keys / EXPIRING_DIVISOR;
    eprintln!("bench: letting {expiring} keys expire");

    let mut client = server.connect()?;
    let mut expire_at = |count: usize, time: SystemTime| {
        let time_ms = time.duration_since(SystemTime::UNIX_EPOCH)?.as_millis();
        let command = |number| format!("PEXPIREAT {} {time_ms}", key(number * EXPIRING_DIVISOR));
        client.call_all((0..count).map(command), KEYS_PER_MSET * DEPTH)
    };

    // All keys need their expiry time before it comes. Allow twice the time that the trial
    // suggests.
    let tomorrow = SystemTime::now() + Duration::from_hours(24);
    let ((), trial_s) = timed(|| expire_at(expiring / TRIAL_DIVISOR as usize, tomorrow))?;
    let allowed = Duration::from_secs_f64(trial_s) * TRIAL_DIVISOR * 2 + Duration::from_secs(1);
    eprintln!("bench: they expire in {allowed:.0?}");
    let due = SystemTime::now() + allowed;
    expire_at(expiring, due)?;

    let remaining = due.duration_since(SystemTime::now());
    thread::sleep(remaining.map_err(|_| "the server sets expiry times too slowly")?);

    let are_removed = || Ok(client.counter("expired_keys")? == expiring as u64);
    let wait = || wait_until("the removal of the expired keys", are_removed);
    let (wait_s, expiry_s) = timed(|| longest_wait(server.port, keys, wait))?;
    client.expect("DBSIZE", keys - expiring)?;

    Ok(figures([("expiry_s", expiry_s), ("expiry_wait_s", wait_s)]))
}

/// Deletes all keys with one command.
fn flush(server: &Server, keys: usize) -> Result<Figures> {
    eprintln!("bench: deleting all keys");
    let mut client = server.connect()?;

    let wait_s = longest_wait(server.port, keys, || {
        client.call("FLUSHALL ASYNC")?;
        server.wait_until_idle()
    })?;
    client.expect("DBSIZE", 0)?;
    Ok(figures([("flush_wait_s", wait_s)]))
}

/// Calls `work` while another client reads random keys. Returns the seconds of its slowest read.
fn longest_wait(port: u16, keys: usize, work: impl FnOnce() -> Result<()>) -> Result<f64> {
    let mut client = Connection::open(port)?;
    let is_done = AtomicBool::new(false);
    let read = || -> Result<f64> {
        let mut longest = Duration::ZERO;
        while !is_done.load(Ordering::Relaxed) {
            let command = format!("GET {}", key(rand::rng().random_range(0..keys)));
            let began = Instant::now();
            client.call(&command)?;
            longest = longest.max(began.elapsed());
            thread::sleep(READ_PAUSE);
        }
        Ok(longest.as_secs_f64())
    };

    thread::scope(|scope| {
        let reader = scope.spawn(read);
        let outcome = work();
        is_done.store(true, Ordering::Relaxed);
        outcome.and(reader.join().expect("the reader does not panic"))
    })
}

fn write_all(port: u16, keys: usize) -> Result<()> {
    // Valkey compresses its files, so the values are random.
    let mut rng = SmallRng::seed_from_u64(1);
    let text = Alphanumeric.sample_string(&mut rng, VALUE_SOURCE_BYTES);
    let mset = |first: usize| {
        let mut command = "MSET".to_owned();
        for position in first..keys.min(first + KEYS_PER_MSET) {
            let value = &text[rng.random_range(0..text.len() - VALUE_BYTES)..][..VALUE_BYTES];
            let _ = write!(command, " {} {value}", key(position * KEY_STRIDE % keys));
        }
        command
    };

    let mut client = Connection::open(port)?;
    client.call_all((0..keys).step_by(KEYS_PER_MSET).map(mset), DEPTH)?;
    client.expect("DBSIZE", keys)
}

fn key(number: usize) -> String {
    format!("key:{number:012}")
}
