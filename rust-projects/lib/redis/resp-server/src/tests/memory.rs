//! Memory use of commands over many keys.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use commands::keyspace;
use resp::Reply;
use storage::{Direction, Entries, KeyRange, Keys, Reader, Result};

use super::support::{Client, Store, assert_error};

const KEYS: usize = 1000;
const VALUE_BYTES: usize = 1000;

/// A reader that creates each value when it is read, as an engine on disk does, and counts the
/// values in memory.
#[derive(Default)]
struct CountingReader {
    live_values: Arc<LiveValues>,
}

#[derive(Default)]
struct LiveValues {
    now: AtomicUsize,
    peak: AtomicUsize,
}

/// A value in memory, counted until it is dropped.
struct CountedValue {
    bytes: Vec<u8>,
    live_values: Arc<LiveValues>,
}

impl AsRef<[u8]> for CountedValue {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for CountedValue {
    fn drop(&mut self) {
        self.live_values.now.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Reader for CountingReader {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        if !key.starts_with(b"rkey:") {
            return Ok(None);
        }
        let live_values = Arc::clone(&self.live_values);
        let now = live_values.now.fetch_add(1, Ordering::Relaxed) + 1;
        live_values.peak.fetch_max(now, Ordering::Relaxed);
        let bytes = keyspace::encode(&[b'x'; VALUE_BYTES], None).to_vec();
        Ok(Some(Bytes::from_owner(CountedValue { bytes, live_values })))
    }

    fn multi_get(&self, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>> {
        keys.iter().map(|key| self.get(key)).collect()
    }

    fn scan(&self, _: &KeyRange, _: Direction) -> Entries<'_> {
        unreachable!("no command here reads values it did not ask for")
    }

    fn scan_keys(&self, range: &KeyRange, _: Direction) -> Keys<'_> {
        let range = range.clone();
        let keys = (0..KEYS)
            .map(|n| commands::Database::default().value_key(format!("key:{n:04}").as_bytes()));
        Box::new(keys.filter(move |key| range.contains(key)).map(Ok))
    }
}

/// Returns the last reply to `commands`, and the largest number of values in memory at one time.
fn measure(reply_bytes: usize, commands: &str) -> (Reply, usize) {
    let store = Store::new();
    let reader = CountingReader::default();
    let live_values = Arc::clone(&reader.live_values);
    store.lock().unwrap().reader = Some(Box::new(reader));
    let mut client = Client::new(&store, 1);
    client.budget().reply_bytes = reply_bytes;
    (
        client.send(commands),
        live_values.peak.load(Ordering::Relaxed),
    )
}

fn over_all_keys(name: &str) -> String {
    (0..KEYS).fold(name.to_owned(), |line, n| line + &format!(" key:{n:04}"))
}

#[test]
fn commands_on_many_keys_load_one_value_at_a_time() {
    for name in ["EXISTS", "TOUCH", "DEL", "UNLINK"] {
        let expected = (Reply::Integer(KEYS as i64), 1);
        assert_eq!(
            measure(usize::MAX, &over_all_keys(name)),
            expected,
            "{name}"
        );
    }
    let (reply, peak) = measure(usize::MAX, "SCAN 0 COUNT 100000");
    assert!(reply.memory_bytes() > KEYS * size_of::<Reply>());
    assert_eq!(peak, 1);
}

#[test]
fn request_stops_reading_at_the_reply_size_limit() {
    let transaction = format!("MULTI; {}EXEC", "GET key:0001; ".repeat(KEYS));
    for commands in [over_all_keys("MGET"), transaction] {
        let (reply, peak) = measure(20 * VALUE_BYTES, &commands);
        assert_error(&reply, "more than 20000 bytes");
        assert!((10..=21).contains(&peak), "{peak}");
    }
}
