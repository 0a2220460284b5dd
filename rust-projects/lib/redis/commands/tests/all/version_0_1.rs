//! During an upgrade, old and new nodes execute the same log. They must write the same bytes, and
//! read the same amount, because reads have a limit.

use std::fmt::Write;

use commands::Version;

use crate::support::store::{Metered, Store};
use crate::support::words;

/// All write commands of release 0.1.
const WRITES: &str = "SET k 2,SET k LARGE,SET k 2 NX,SET k 2 XX GET,SET k 2 KEEPTTL,SET k 2 EX 5,SET k 2 PXAT 5,SET k 2 EXAT 2000,SETNX k 2,\
    SETEX k 5 2,PSETEX k 5 2,GETSET k 2,GETDEL k,GETEX k,GETEX k PERSIST,GETEX k PX 5,GETEX k PXAT 5,MSET k LARGE j 2 k 3,MSETNX j 2 k 3,\
    APPEND k 2,APPEND k LARGE,SETRANGE k 1 2,SETRANGE k 70000 2,INCR k,DECR k,INCRBY k 2,DECRBY k 2,INCRBYFLOAT k 0.5,EXPIRE k 5,\
    PEXPIRE k 0,EXPIREAT k 2000,PEXPIREAT k 2000000 GT,PERSIST k,DEL k j k,UNLINK k,FLUSHDB,FLUSHALL";

#[test]
fn version_0_1_reads_and_writes_like_release_0_1() {
    let large = "x".repeat(70_000);
    let mut history = String::new();
    for first in [
        "SET j 1",
        "SET k 1",
        "SET k 1 PX 1",
        "SET k 1 EX 9",
        "SET k LARGE EX 9",
    ] {
        for second in WRITES.split(',') {
            let mut store = Store::new();
            store.version = Version::V0_1;
            store.call(&first.replace("LARGE", &large));
            store.now_ms += 2;
            let second = words(&second.replace("LARGE", &large));
            let reader = Metered::new(&store.data);
            store.decide(&reader, &second);
            let read = reader.read();
            let (_, changes) = store.run(&second);
            store.now_ms += 10_000_000;
            let swept = store.sweep(usize::MAX);
            writeln!(
                history,
                "{} {} {:?} {:?}",
                read.keys,
                read.bytes,
                changes.ops(),
                swept.ops()
            )
            .unwrap();
        }
    }
    // The expected FNV-1a hash was computed with the commands of commit 1ab22d9. Never replace it
    // by a result of newer code.
    let hash = history
        .bytes()
        .fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
            (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3)
        });
    assert_eq!(hash, 12_604_046_342_406_537_657);
}

#[test]
fn version_0_1_refuses_new_commands_and_databases() {
    let mut store = Store::new();
    store.version = Version::V0_1;
    store.call("SET k 1");
    for line in [
        "SELECT 1",
        "RENAME k j",
        "RENAMENX k j",
        "COPY k j",
        "SETBIT k 0 1",
    ] {
        let (reply, changes) = store.run(&words(line));
        assert!(
            format!("{reply:?}").contains("upgrade all nodes") && changes.is_empty(),
            "{line}"
        );
    }
}

#[test]
fn outdated_expiry_entry_does_not_remove_the_new_value() {
    let mut store = Store::new();
    store.version = Version::V0_1;
    store.call("SET k old PX 5");
    store.call("SET k new");
    store.version = Version::LATEST;
    store.now_ms += 10;
    assert_eq!(store.call("DBSIZE"), resp::Reply::Integer(1));
    assert_eq!(store.sweep(usize::MAX).len(), 1);
    assert_eq!(store.call("GET k"), resp::Reply::bulk("new"));
}
