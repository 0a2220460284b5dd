use std::fs;
use std::path::Path;

use kvs::{Changes, Engine, Store};

const ROUNDS: usize = 4;
const KEYS: usize = 4000;
const KEYS_PER_BATCH: usize = 20;
const VALUE_BYTES: usize = 16_000;
const LIVE_BYTES: usize = KEYS * VALUE_BYTES;
const MEMORY_LIMIT: usize = LIVE_BYTES / 4;
const WRITE_AMPLIFICATION_LIMIT: usize = 5;
const SPACE_AMPLIFICATION_LIMIT: usize = 3;
const EMPTY_STORE_LIMIT: usize = 5_000_000;

/// Writes all keys `ROUNDS` times, and reads them before and after reopening the store.
fn check() {
    let directory = Path::new("data");
    let _ = fs::remove_dir_all(directory);
    fs::create_dir(directory).unwrap();

    let mut store = Store::open(directory).unwrap();
    for round in 1..=ROUNDS {
        write_all(&mut store, round);
        read_all(&mut store, round);
    }
    drop(store);

    let limit = SPACE_AMPLIFICATION_LIMIT * LIVE_BYTES;
    expect_at_most("the size of the directory", disk_usage(directory), limit);

    let mut store = Store::open(directory).unwrap();
    check_memory("Store::open");
    read_all(&mut store, ROUNDS);

    remove_all(&mut store);
    drop(store);

    let subject = "after all keys were removed, the size of the directory";
    expect_at_most(subject, disk_usage(directory), EMPTY_STORE_LIMIT);
}

fn remove_all(engine: &mut impl Engine) {
    for first in (0..KEYS).step_by(KEYS_PER_BATCH) {
        let removals = (first..first + KEYS_PER_BATCH).map(|index| (index.to_string(), None));
        engine.write(removals.collect()).unwrap();
    }
    check_memory("removing all keys");
}

fn value(index: usize, round: usize) -> String {
    format!("{round}-{index:05} ").repeat(VALUE_BYTES / 8)
}

fn write_all(engine: &mut impl Engine, round: usize) {
    for first in (0..KEYS).step_by(KEYS_PER_BATCH) {
        let change = |index: usize| (index.to_string(), Some(value(index, round)));
        let changes: Changes = (first..first + KEYS_PER_BATCH).map(change).collect();
        engine.write(changes).unwrap();
        check_memory("write");

        // Not every kernel counts a process's I/O.
        if let Some(written) = process_counter("io", "wchar:") {
            let limit = WRITE_AMPLIFICATION_LIMIT * round * LIVE_BYTES;
            let subject = format!("in round {round}, the amount written to files");
            expect_at_most(&subject, written, limit);
        }
    }
}

fn read_all(engine: &mut impl Engine, round: usize) {
    for index in 0..KEYS {
        let is_right = engine.get(&index.to_string()).unwrap() == Some(value(index, round));
        let subject = format!("after round {round}, `get(\"{index}\") returns the newest value`");
        expect(&subject, is_right, true);
    }
    check_memory("get");
}

fn check_memory(call: &str) {
    let peak_kib = process_counter("status", "VmHWM:").expect("Linux reports peak memory");
    let subject = format!("after {call}, peak resident memory");
    expect_at_most(&subject, peak_kib * 1024, MEMORY_LIMIT);
}

fn process_counter(file: &str, name: &str) -> Option<usize> {
    let text = fs::read_to_string(format!("/proc/self/{file}")).ok()?;
    let (_, rest) = text.split_once(name)?;
    rest.split_whitespace().next()?.parse().ok()
}

fn disk_usage(path: &Path) -> usize {
    match fs::read_dir(path) {
        Ok(entries) => entries.map(|it| disk_usage(&it.unwrap().path())).sum(),
        Err(_) => fs::metadata(path).unwrap().len() as usize,
    }
}

fn expect_at_most(subject: &str, bytes: usize, limit: usize) {
    if bytes > limit {
        let [got, limit] = [bytes, limit].map(|bytes| bytes.div_ceil(1_000_000));
        println!("\nexpected: {subject} is at most {limit} MB\ngot: {got} MB");
        std::process::exit(1);
    }
}
