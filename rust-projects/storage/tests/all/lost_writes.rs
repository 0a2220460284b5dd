//! The engines `sled` and `fjall` notice when their library has dropped flushed writes.

use std::fs;
use std::path::Path;

use storage::{Engine, Error, FjallEngine, Result, SledEngine, SyncPolicy};

/// Writes 20 keys, and cuts the file `log` within the value of key 10.
fn check_loss_is_refused<E: Engine>(open: fn(&Path, SyncPolicy) -> Result<E>, log: &str) {
    let dir = tempfile::tempdir().unwrap();
    let open = || open(dir.path(), SyncPolicy::Always);
    let engine = open().unwrap();
    for number in 0..20 {
        let value = format!("<{number}>");
        engine.put(&[number], value.as_bytes()).unwrap();
    }
    drop(engine);
    let mut bytes = fs::read(dir.path().join(log)).unwrap();
    let at = bytes.windows(4).position(|bytes| bytes == b"<10>").unwrap();
    bytes.truncate(at);
    fs::write(dir.path().join(log), bytes).unwrap();

    for _ in 0..2 {
        assert!(matches!(open().err(), Some(Error::LostWrites { .. })));
    }
    fs::remove_file(dir.path().join("FLUSHES")).unwrap();
    let engine = open().unwrap();
    assert!(engine.contains(&[9]).unwrap() && !engine.contains(&[19]).unwrap());
    engine.put(b"new", b"").unwrap();
    drop(engine);
    assert!(open().unwrap().contains(b"new").unwrap());
}

#[test]
fn sled_refuses_a_log_that_has_lost_flushed_writes() {
    check_loss_is_refused(SledEngine::open, "sled/db");
}

#[test]
fn fjall_refuses_a_log_that_has_lost_flushed_writes() {
    check_loss_is_refused(FjallEngine::open, "fjall/0.jnl");
}
