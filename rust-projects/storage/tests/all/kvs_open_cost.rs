//! Limits for the cost of opening: bytes read and memory used (S7 in
//! `docs/internals/bug-classes.md`). The duration is measured in benchmarks, not tested.

use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use storage::file::fault::{Fault, FaultFs, Operation};
use storage::kvs::{LogEngine, Options};
use storage::{Batch, Engine, SyncPolicy};

use crate::support;

const KEY_BYTES: u64 = 24;
/// Maximum memory per key in bytes, in addition to the key itself.
const OVERHEAD_BYTES: u64 = 96;

fn key(number: u64) -> Vec<u8> {
    // Scatter the numbers, so that keys are not written in order.
    let scattered = number.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    format!("{scattered:016x}{number:08}").into_bytes()
}

fn fill(engine: &LogEngine, keys: u64, value: &[u8]) {
    for first in (0..keys).step_by(1000) {
        let mut batch = Batch::new();
        for number in first..keys.min(first + 1000) {
            batch.put(key(number), value.to_vec());
        }
        engine.write(&batch).unwrap();
    }
}

#[test]
fn opening_a_store_reads_its_keys_but_not_its_values() {
    const KEYS: u64 = 20_000;
    const VALUE_BYTES: usize = 1000;
    const SEGMENT: u64 = 1 << 20;
    let fs = FaultFs::new();
    let open = |disk: &FaultFs| {
        let options = Options {
            sync: SyncPolicy::Never,
            segment_bytes: SEGMENT,
            ..support::options(disk)
        };
        support::open_with(options).unwrap()
    };
    let engine = open(&fs);
    fill(&engine, KEYS, &[7; VALUE_BYTES]);
    engine.maintain().unwrap();
    let crashed = fs.fork();
    engine.close().unwrap();
    // Maximum total size of the hint files: for each key 20 bytes in addition to the key, and 40
    // bytes for each file.
    let keys = KEYS * (KEY_BYTES + 20) + 40 * 100;
    assert!(keys * 10 < KEYS * VALUE_BYTES as u64);
    for (disk, most) in [(fs, keys), (crashed, keys + 2 * SEGMENT)] {
        let read = Arc::new(AtomicU64::new(0));
        let counter = Arc::clone(&read);
        // This rule makes no operation fail. It only counts the bytes read.
        disk.fail_from(1, Fault::Io, move |operation| {
            if let Operation::Read { len, .. } = operation {
                counter.fetch_add(*len as u64, Ordering::Relaxed);
            }
            false
        });
        let engine = open(&disk);
        assert_eq!(engine.stats().keys, KEYS);
        let read = read.load(Ordering::Relaxed);
        assert!(
            read > KEYS * KEY_BYTES,
            "{read} bytes are less than the keys"
        );
        assert!(read <= most, "{read} bytes read, at most {most} expected");
    }
}

/// Returns the memory of this process in bytes, if the operating system provides it.
fn resident_bytes() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find(|line| line.starts_with("VmRSS:"))?;
    let kib: u64 = line.split_ascii_whitespace().nth(1)?.parse().ok()?;
    Some(kib << 10)
}

const OPEN_THIS: &str = "KEYPROOF_TEST_OPEN_THIS";

/// Runs in its own process, whose allocator holds no free memory from other tests.
#[test]
#[ignore = "slow"]
fn store_needs_at_most_96_bytes_of_memory_per_key() {
    const KEYS: u64 = 300_000;
    let options = || Options {
        background: false,
        ..Options::default().with_sync(SyncPolicy::Never)
    };
    if let Some(dir) = std::env::var_os(OPEN_THIS) {
        let before = resident_bytes().unwrap();
        let engine = LogEngine::open(Path::new(&dir), options()).unwrap();
        let taken = resident_bytes().unwrap() - before;
        assert_eq!(engine.stats().keys, KEYS);
        let most = KEYS * (KEY_BYTES + OVERHEAD_BYTES);
        assert!(taken > KEYS * KEY_BYTES, "{taken} bytes cannot be all");
        assert!(taken <= most, "{taken} bytes taken, at most {most} allowed");
        return;
    }

    let dir = tempfile::tempdir().unwrap();
    let engine = LogEngine::open(dir.path(), options()).unwrap();
    fill(&engine, KEYS, b"value");
    engine.close().unwrap();
    let name = "kvs_open_cost::store_needs_at_most_96_bytes_of_memory_per_key";
    let child = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", "--ignored", name])
        .env(OPEN_THIS, dir.path())
        .output()
        .unwrap();
    let said = String::from_utf8_lossy(&child.stdout);
    assert!(child.status.success(), "{said}");
    assert!(said.contains("1 passed"), "{said}");
}
