//! Tests of a server whose disk has a damaged value.

use storage::Engine;
use storage::file::FileSystem;

use super::*;

/// Starts a server with the key `damaged`, whose value has a wrong byte.
fn start(expires_at_ms: Option<u64>, options: &'static [&'static str]) -> TestServer {
    let disk = FaultFs::new();
    let engine = open_engine(&disk, SyncPolicy::Always);
    let mut batch = storage::Batch::new();
    commands::keyspace::set(&mut batch, b"damaged", &[b'#'; 1000], expires_at_ms);
    engine.write(&batch).unwrap();
    for path in disk.list(Path::new("/data")).unwrap() {
        let content = disk.read(&path).unwrap();
        if let Some(at) = content.windows(100).position(|bytes| bytes == [b'#'; 100]) {
            let file = disk.open(&path).unwrap();
            file.write_all_at(b"?", at as u64 + 50).unwrap();
        }
    }
    TestServer::start_on(disk, engine, options)
}

#[test]
fn damaged_key_can_be_deleted_but_not_read() {
    let server = start(None, &[]);
    let mut client = server.client();
    error_of(call(&mut client, "GET damaged"));
    error_of(call(&mut client, "GETDEL damaged"));
    assert_eq!(call(&mut client, "del damaged"), Reply::Integer(1));
    assert_eq!(call(&mut client, "GET damaged"), Reply::Null);
}

#[test]
fn damaged_key_does_not_stop_the_expiry_of_other_keys() {
    let server = start(Some(0), &[]);
    let mut batch = storage::Batch::new();
    commands::keyspace::set(&mut batch, b"other", b"value", Some(1));
    server.engine.write(&batch).unwrap();
    // The test server does not remove expired keys itself.
    assert_eq!(Turn::new(&server.store).expire(Reads::MayWait), Some(false));
    assert_eq!(server.store.host.expired_keys.get(), 1);
}

#[test]
fn damaged_key_does_not_stop_eviction() {
    let options = &["--max-memory=5kb", "--max-memory-policy=allkeys-lru"];
    let server = start(None, options);
    let mut client = server.client();
    for number in 0..20 {
        let request = format!("SET key{number} {number:01000}");
        assert_eq!(call(&mut client, &request), Reply::OK);
    }
    assert_eq!(call(&mut client, "GET damaged"), Reply::Null);
}

#[test]
fn damaged_key_can_be_listed_and_overwritten() {
    for write in ["SET damaged 1", "SET damaged 1 ex 99", "SETEX damaged 99 1"] {
        let server = start(Some(i64::MAX as u64), &[]);
        let mut client = server.client();
        let page = vec![Reply::bulk("0"), Reply::Array(vec![Reply::bulk("damaged")])];
        assert_eq!(call(&mut client, "SCAN 0"), Reply::Array(page));
        for reads in ["GET", "KEEPTTL", "IFNE x", "EX 9 GET"] {
            error_of(call(&mut client, &format!("SET damaged 1 {reads}")));
        }
        assert_eq!(call(&mut client, write), Reply::OK);
        assert_eq!(call(&mut client, "GET damaged"), Reply::bulk("1"));
    }
}

#[test]
fn unreadable_sector_counts_as_damage() {
    let server = start(None, &[]);
    let is_read = |operation: &Operation| matches!(operation, Operation::Read { .. });
    server.disk.fail_from(1, Fault::Io, is_read);
    let mut client = server.client();
    assert!(error_of(call(&mut client, "GET damaged")).contains("cannot read"));
    assert_eq!(call(&mut client, "DEL damaged"), Reply::Integer(1));
}

#[test]
fn export_names_the_key_that_it_cannot_read() {
    let server = start(None, &[]);
    let addr = server.addr.to_string();
    let args = crate::client::Args::parse_from(["kvs-client", "export", "-", "--addr", &addr]);
    let message = crate::client::run(args, &mut Vec::new()).unwrap_err();
    let expected = "cannot read the key \"damaged\" in database 0: ";
    assert!(message.to_string().starts_with(expected), "{message}");
}
