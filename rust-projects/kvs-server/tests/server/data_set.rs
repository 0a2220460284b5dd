//! Imports a data set, serves it, and repeatedly kills the server under load.
//!
//! The short run is part of the test suite. The long run takes JSON lines with the fields `key` and
//! `value`:
//!
//! ```console
//! $ KEYPROOF_KILLS=100 KEYPROOF_PAIRS=pairs.jsonl cargo test --release -p kvs-server --test server data_set -- --nocapture
//! ```

use std::collections::HashMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use crate::harness::Server;

const WRITERS: usize = 8;
/// Number of keys in one MSET or MGET.
const BATCH_KEYS: usize = 1000;

/// The writes of one client between a start of the server and its kill.
struct Round {
    /// Last acknowledged value of each key that the client wrote.
    acknowledged: HashMap<String, String>,
    /// The key and value that the client was writing when the server was killed.
    in_flight: Option<(String, String)>,
    writes: u64,
}

/// Overwrites the keys of one writer, starting at index `from`, until the connection fails. Each
/// value contains the number `round`.
fn write_until_killed(addr: SocketAddr, keys: &[String], from: usize, round: u64) -> Round {
    let mut done = Round {
        acknowledged: HashMap::new(),
        in_flight: None,
        writes: 0,
    };
    let client = redis::Client::open(format!("redis://{addr}/")).unwrap();
    let Ok(mut db) = client.get_connection() else {
        return done;
    };
    for key in keys.iter().cycle().skip(from) {
        let value = format!("round {round}, write {}", done.writes);
        let answer: redis::RedisResult<()> = redis::cmd("SET").arg(key).arg(&value).query(&mut db);
        if answer.is_err() {
            done.in_flight = Some((key.clone(), value));
            break;
        }
        done.acknowledged.insert(key.clone(), value);
        done.writes += 1;
    }
    done
}

/// Returns all pairs of the server.
fn stored_pairs(db: &mut redis::Connection) -> HashMap<String, String> {
    let keys: Vec<String> = redis::cmd("KEYS").arg("*").query(db).unwrap();
    let mut pairs = HashMap::new();
    for keys in keys.chunks(BATCH_KEYS) {
        let values: Vec<String> = redis::cmd("MGET").arg(keys).query(db).unwrap();
        pairs.extend(keys.iter().cloned().zip(values));
    }
    pairs
}

fn pairs(file: &Path) -> HashMap<String, String> {
    let text = std::fs::read_to_string(file).unwrap();
    let pair = |line: &str| {
        let value: serde_json::Value = serde_json::from_str(line).unwrap();
        let text = |field: &str| value[field].as_str().unwrap().to_owned();
        (text("key"), text("value"))
    };
    text.lines().map(pair).collect()
}

fn small_data_set(dir: &Path) -> PathBuf {
    let file = dir.join("pairs.jsonl");
    let line = |i: u32| {
        format!(
            "{{\"key\":\"city:{i:05}\",\"value\":\"{}\"}}\n",
            "x".repeat(i as usize % 200)
        )
    };
    std::fs::write(&file, (0..5_000).map(line).collect::<String>()).unwrap();
    file
}

#[test]
fn data_survives_kills_of_the_server_under_load() {
    let kills: u64 = std::env::var("KEYPROOF_KILLS").map_or(5, |kills| kills.parse().unwrap());
    let dir = tempfile::tempdir().unwrap();
    let file = std::env::var_os("KEYPROOF_PAIRS")
        .map_or_else(|| small_data_set(dir.path()), PathBuf::from);
    let data = dir.path().join("data");
    let flags = ["--sync", "always"];
    let server = Server::start(&data, &flags);
    let began = Instant::now();
    let mut expected = pairs(&file);
    for batch in Vec::from_iter(&expected).chunks(BATCH_KEYS) {
        redis::cmd("MSET")
            .arg(batch)
            .exec(&mut server.connect())
            .unwrap();
    }
    let mut keys: Vec<String> = expected.keys().cloned().collect();
    keys.sort();
    eprintln!("imported {} pairs in {:?}", keys.len(), began.elapsed());
    let shares: Vec<Vec<String>> = (0..WRITERS)
        .map(|writer| keys.iter().skip(writer).step_by(WRITERS).cloned().collect())
        .collect();
    let mut server = server;
    let mut writes = 0;
    let mut slowest = Duration::ZERO;
    for round in 0..kills {
        let (addr, from) = (server.addr, (round * 7919) as usize);
        let rounds: Vec<Round> = thread::scope(|scope| {
            let mut writers = Vec::new();
            for keys in &shares {
                writers.push(scope.spawn(move || write_until_killed(addr, keys, from, round)));
            }
            thread::sleep(Duration::from_millis(50 + 17 * (round % 20)));
            server.kill();
            writers
                .into_iter()
                .map(|writer| writer.join().unwrap())
                .collect()
        });
        let began = Instant::now();
        server = Server::start(&data, &flags);
        slowest = slowest.max(began.elapsed());
        let mut db = server.connect();
        for done in rounds {
            writes += done.writes;
            expected.extend(done.acknowledged);
            if let Some((key, value)) = done.in_flight {
                let found: String = redis::cmd("GET").arg(&key).query(&mut db).unwrap();
                assert!(
                    found == value || found == expected[&key],
                    "kill {round}: {key} holds {found:?}, acknowledged was {:?}",
                    expected[&key]
                );
                expected.insert(key, found);
            }
        }
        assert!(
            stored_pairs(&mut db) == expected,
            "kill {round}: the data differs from what was acknowledged"
        );
    }
    assert!(
        writes > kills * WRITERS as u64,
        "hardly any load: {writes} writes"
    );
    eprintln!("{kills} kills, {writes} acknowledged writes, slowest restart {slowest:?}");
}
