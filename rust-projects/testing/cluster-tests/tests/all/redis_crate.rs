//! The client of the crate `redis`. It is tested here because its dependencies take long to build.

use std::process::{Command, Stdio};

use redis::{Commands, RedisResult};
use test_support::{Process, connect, free_ports};

#[test]
fn redis_crate_works_with_kvs_server() -> RedisResult<()> {
    let port = free_ports(1).start;
    let dir = tempfile::tempdir().unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_test-server"));
    command.arg(format!("--port={port}")).current_dir(&dir);
    command.stdin(Stdio::piped());
    let _server = Process::start(command).unwrap();
    connect(port);

    let mut db = redis::Client::open(("127.0.0.1", port))?.get_connection()?;
    let () = db.mset(&[("greeting", "hello"), ("n", "41")])?;
    let values: Vec<Option<String>> = db.mget(&["greeting", "absent"])?;
    assert_eq!(values, [Some("hello".into()), None]);
    let keys: Vec<String> = db.scan()?.collect::<RedisResult<_>>()?;
    assert_eq!(keys, ["greeting", "n"]);
    let refused: RedisResult<i64> = db.incr("greeting", 1);
    assert!(refused.unwrap_err().to_string().contains("not an integer"));

    let (stored,): (i64,) = redis::transaction(&mut db, &["n"], |db, pipe| {
        let n: i64 = db.get("n")?;
        pipe.set("n", n + 1).ignore().get("n").query(db)
    })?;
    assert_eq!(stored, 42);
    Ok(())
}
