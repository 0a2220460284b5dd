//! Stores a data set, serves it, and repeatedly kills the server under load.
//!
//! The short run is part of the test suite. The long run takes a file with lines such as
//! `{"key":"a","value":"1"}`:
//!
//! ```console
//! $ KEYPROOF_KILLS=100 KEYPROOF_PAIRS=pairs.jsonl cargo test --release -p kvs-server --test server data_set
//! ```

use std::collections::BTreeMap;
use std::net::TcpStream;
use std::thread;

use resp::{Client, Reply};
use test_support::size;

use crate::harness::{kill_under_load, on_disk, start};

const WRITERS: usize = 8;
/// Number of keys in one request that stores or reads the data set.
const BATCH: usize = 500;

#[test]
fn data_survives_kills_of_the_server_under_load() {
    let kills = std::env::var("KEYPROOF_KILLS").map_or(size(2, 5), |it| it.parse().unwrap());
    let mut expected = data_set();
    let keys = Vec::from_iter(expected.keys().cloned());
    let (mut server, dir) = on_disk(&["--sync=always"]);
    for batch in keys.chunks(BATCH) {
        let mut request = vec!["MSET"];
        request.extend(batch.iter().flat_map(|key| [key.as_str(), &expected[key]]));
        assert_eq!(server.call(&request), Reply::OK);
    }

    for round in 0..kills {
        let writes = thread::scope(|scope| {
            let mut writers = Vec::new();
            for share in keys.chunks(keys.len().div_ceil(WRITERS)) {
                let client = server.connect();
                writers.push(scope.spawn(move || write_until_killed(client, share, round)));
            }
            kill_under_load(server, round);
            Vec::from_iter(writers.into_iter().map(|writer| writer.join().unwrap()))
        });

        server = start(dir.path(), &["--sync=always"]);
        for mut writes in writes {
            // The write that got no reply may have been stored or not.
            let (key, value) = writes.pop().unwrap();
            expected.extend(writes);
            if server.call(&["GET", &key]) == Reply::bulk(value.clone()) {
                expected.insert(key, value);
            }
        }

        assert_eq!(server.keys(), keys.len() as i64);
        for batch in keys.chunks(BATCH) {
            let mut request = vec!["MGET"];
            request.extend(batch.iter().map(String::as_str));
            let values = batch.iter().map(|key| Reply::bulk(expected[key].clone()));
            assert_eq!(server.call(&request), Reply::Array(values.collect()));
        }
    }
}

/// Overwrites `keys` until the connection fails. Returns the pairs that it has sent: all but the
/// last one were acknowledged.
fn write_until_killed(
    mut client: Client<TcpStream>,
    keys: &[String],
    round: usize,
) -> Vec<(String, String)> {
    let mut writes = Vec::new();
    for key in keys.iter().cycle().skip(round * 7919) {
        let value = format!("round {round}, write {}", writes.len());
        let reply = client.call(&[b"SET", key.as_bytes(), value.as_bytes()]);
        writes.push((key.clone(), value));
        let Ok(reply) = reply else { break };
        assert_eq!(reply, Reply::OK);
    }
    writes
}

fn data_set() -> BTreeMap<String, String> {
    let Some(file) = std::env::var_os("KEYPROOF_PAIRS") else {
        let pair = |number: usize| (format!("city:{number:05}"), "x".repeat(number % 200));
        return (0..5000).map(pair).collect();
    };

    let pair = |line: &str| {
        let value: serde_json::Value = serde_json::from_str(line).unwrap();
        let text = |field: &str| value[field].as_str().unwrap().to_owned();
        (text("key"), text("value"))
    };
    let text = std::fs::read_to_string(file).unwrap();
    text.lines().map(pair).collect()
}
