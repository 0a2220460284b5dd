//! The engine `fjall` notices when its library has dropped flushed writes.

use std::fs;

use storage::{Engine, Error, Reader, SyncPolicy};
use storage_fjall::FjallEngine;

/// Writes 20 keys, and cuts the log within the value of key 10.
#[test]
fn fjall_refuses_a_log_that_has_lost_flushed_writes() {
    let log = "fjall/0.jnl";
    let dir = tempfile::tempdir().unwrap();
    let open = || FjallEngine::open(dir.path(), SyncPolicy::Always, 0);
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
