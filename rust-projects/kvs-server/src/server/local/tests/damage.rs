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
    assert_eq!(
        LockedStore::new(&server.store).expire(Reads::MayWait),
        Some(false)
    );
    assert_eq!(server.store.host.expired_keys.get(), 1);
}

#[test]
fn damaged_key_does_not_stop_eviction() {
    let options = &["--max-data-size=5kb", "--max-memory-policy=allkeys-lru"];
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

/// Starts a server that has executed `commands`, and then lost one byte of each `marker` on its
/// disk.
fn start_with_damage(commands: &[String], marker: &[u8]) -> TestServer {
    let disk = FaultFs::new();
    let options = storage::kvs::Options {
        files: Arc::new(disk.clone()),
        cache_bytes: 0,
        background: false,
        returns_damaged_values: true,
        ..storage::kvs::Options::small()
    };
    let engine = LogEngine::open(Path::new("/data"), options).unwrap();
    let server = TestServer::start_on(disk, engine, &[]);

    let mut client = server.client();
    for command in commands {
        call(&mut client, command);
    }

    for path in server.disk.list(Path::new("/data")).unwrap() {
        server.disk.tamper(&path, |content| {
            while let Some(at) = content.windows(marker.len()).position(|it| it == marker) {
                content[at + marker.len() - 1] ^= 1;
            }
        });
    }
    server
}

/// Returns `template` for each of 400 jobs, with the job's number in place of `#`.
fn for_each_job(template: &str) -> Vec<String> {
    let numbers = (100..500).map(|number| number.to_string());
    numbers
        .map(|number| template.replace('#', &number))
        .collect()
}

#[test]
fn damaged_element_of_a_list_leaves_its_neighbours() {
    let server = start_with_damage(&for_each_job("RPUSH jobs job-#"), b"job-102");
    let mut client = server.client();
    let mut call = |command| call(&mut client, command);

    assert_eq!(call("LPOP jobs"), Reply::bulk("job-100"));
    assert_eq!(call("LPOP jobs"), Reply::bulk("job-101"));
    assert!(error_of(call("LPOP jobs")).contains("element 0 of the list \"jobs\" is corrupt"));
    assert_eq!(call("LREM jobs 1 job-104"), Reply::Integer(1));

    assert_eq!(call("LSET jobs 0 new"), Reply::OK);
    let expected = ["new", "job-103", "job-105"].map(Reply::bulk);
    assert_eq!(call("LPOP jobs 3"), Reply::Array(expected.into()));
}

#[test]
#[ignore = "slow"]
fn damaged_element_of_each_type_can_be_removed() {
    for (add, read, remove) in [
        ("RPUSH k job-#", "LRANGE k 0 -1", "LTRIM k 1 -1"),
        ("XADD k # f job-#", "XRANGE k - +", "XDEL k 100"),
        ("XADD k # f job-#", "XRANGE k - +", "XTRIM k MINID 101"),
        ("HSET k # job-#", "HVALS k", "HDEL k 100"),
        ("SADD k job-#", "SMEMBERS k", "SREM k job-100"),
    ] {
        let server = start_with_damage(&for_each_job(add), b"job-100");
        let mut client = server.client();
        assert!(
            error_of(call(&mut client, read)).contains("corrupt"),
            "{read}"
        );

        call(&mut client, remove);
        let rest = call(&mut client, read);
        assert!(
            matches!(&rest, Reply::Array(all) if all.len() == 399),
            "{remove}: {rest:?}"
        );
    }
}

#[test]
fn member_with_a_damaged_score_can_be_removed() {
    let record = [&b"job-100"[..], &100_f64.to_be_bytes()].concat();
    let server = start_with_damage(&for_each_job("ZADD k # job-#"), &record);
    let mut client = server.client();

    error_of(call(&mut client, "ZSCORE k job-100"));
    assert_eq!(call(&mut client, "ZREM k job-100"), Reply::Integer(1));
    assert_eq!(call(&mut client, "ZRANK k job-499"), Reply::Integer(398));
}

#[test]
#[ignore = "slow"]
fn deletion_of_damaged_metadata_removes_the_elements_too() {
    // The metadata of a set begins with its flags and its type.
    let server = start_with_damage(&for_each_job("SADD jobs job-#"), b"rjobs\x08\x03");
    let mut client = server.client();

    error_of(call(&mut client, "SCARD jobs"));
    assert_eq!(call(&mut client, "DEL jobs"), Reply::Integer(1));
    assert_eq!(
        commands::integrity::check(server.engine.latest()).unwrap(),
        []
    );
}
