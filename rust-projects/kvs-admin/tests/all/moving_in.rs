//! A `kvs-server` in the directory of Redis: the move, the backups, and the restores.

use std::fs;
use std::path::Path;
use std::process::Command;

use resp::Reply;
use tempfile::TempDir;
use test_support::{Server, stderr, stdout};

use crate::support::{admin, assert_code, redis_file, serve};

const UNKNOWN: &str = "neither imported nor written";

/// Returns the directory of a Redis with an append-only file, after the copy of its snapshot.
fn moved_in() -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    let write = |name: &str, content: &[u8]| fs::write(dir.path().join(name), content).unwrap();
    fs::create_dir(dir.path().join("appendonlydir")).unwrap();
    write("appendonlydir/appendonly.aof.manifest", b"file ");
    write("appendonlydir/appendonly.aof.1.incr.aof", b"*");
    write("older.rdb", &redis_file(1, 1, "older"));
    write("dump.rdb", &redis_file(1 << 40, 1, "imported"));

    succeed(dir.path(), "copy --from dump.rdb --to .");
    dir
}

fn succeed(dir: &Path, arguments: &str) -> String {
    let output = admin(dir, arguments).output().unwrap();
    assert_code(&output, 0);
    stdout(&output)
}

fn refusal(dir: &Path) -> String {
    serve(dir).err().expect("the server refuses to start")
}

fn assert_value(server: &Server, expected: &'static str) {
    assert_eq!(server.call(&["GET", "key:0"]), Reply::bulk(expected));
}

#[test]
fn first_save_replaces_the_files_of_redis() {
    for request in ["SAVE", "BGSAVE"] {
        let dir = moved_in();
        let server = serve(dir.path()).unwrap();
        server.play(&format!(
            "a1 LASTSAVE => :0\na1 SET key:0 saved\na1 {request} => ..."
        ));
        test_support::wait_until("the save ends", || server.info("rdb_last_save_time") > 0);
        server.kill();

        assert!(succeed(dir.path(), "copy --from dump.rdb --to -").contains("saved"));
        let aside = dir.path().join("imported-from-redis");
        assert!(aside.join("appendonlydir").exists() && !dir.path().join("appendonlydir").exists());
        assert_eq!(
            fs::read(aside.join("dump.rdb")).unwrap(),
            redis_file(1 << 40, 1, "imported")
        );
        assert!(serve(dir.path()).unwrap().info("rdb_last_save_time") > 0);
    }
}

#[test]
fn changed_or_new_file_of_redis_stops_the_server() {
    for (name, content) in [
        ("dump.rdb", redis_file(2 << 40, 1, "later")),
        ("dump.rdb", redis_file(1, 1, "older")),
        ("6379.rdb", redis_file(2, 1, "other")),
        ("appendonlydir/appendonly.aof.1.incr.aof", b"**".to_vec()),
        ("appendonly.aof", b"**".to_vec()),
    ] {
        let dir = moved_in();
        serve(dir.path()).unwrap().kill();
        fs::write(dir.path().join(name), content).unwrap();

        let refusal = refusal(dir.path());
        let first_line = refusal.lines().find(|line| line.contains(UNKNOWN)).unwrap();
        assert!(
            first_line.ends_with(name.split('/').next().unwrap()),
            "{refusal}"
        );
    }
}

#[test]
fn backups_and_leftovers_beside_the_store_do_not_stop_it() {
    let dir = moved_in();
    let path = |name: &str| dir.path().join(name);
    fs::copy(path("dump.rdb"), path("dump.rdb.bak")).unwrap();
    fs::write(path("temp-77.rdb"), "REDIS0011").unwrap();
    fs::write(path("empty.rdb"), redis_file(2 << 40, 0, "")).unwrap();
    fs::write(
        path("appendonlydir/appendonly.aof.manifest"),
        "file endoffset",
    )
    .unwrap();

    let server = serve(dir.path()).unwrap();
    server.play("a1 SAVE");
    fs::copy(path("dump.rdb"), path("monday.rdb")).unwrap();
    server.play("a1 SET key:0 tuesday\na1 SAVE");
    server.kill();
    assert_value(&serve(dir.path()).unwrap(), "tuesday");
}

#[test]
fn archive_of_the_directory_starts_elsewhere() {
    for request in ["PING", "SAVE"] {
        let dir = moved_in();
        let server = serve(dir.path()).unwrap();
        server.play(&format!("a1 SET key:0 archived\na1 {request} => ..."));

        // The copies get new times and inodes.
        let elsewhere = tempfile::tempdir().unwrap();
        let copy = elsewhere.path().join("data");
        let copied = Command::new("cp")
            .arg("-r")
            .args([dir.path(), &copy])
            .status();
        assert!(copied.unwrap().success());
        assert_value(&serve(&copy).unwrap(), "archived");
    }
}

#[test]
fn archive_that_lacks_a_segment_is_restored_from_its_rdb_file() {
    let dir = moved_in();
    let server = serve(dir.path()).unwrap();
    server.play("a1 SET key:0 saved\na1 SAVE");
    server.kill();
    fs::remove_file(dir.path().join("0000000001.segment")).unwrap();

    let refusal = refusal(dir.path());
    let (_, command) = refusal.trim_end().rsplit_once("kvs-admin ").unwrap();
    succeed(dir.path(), command);
    assert_value(&serve(dir.path()).unwrap(), "saved");
}

#[test]
fn earlier_backup_is_restored_by_the_printed_command() {
    let dir = moved_in();
    let file = dir.path().join("dump.rdb");
    let server = serve(dir.path()).unwrap();
    server.play("a1 SET key:0 monday\na1 SAVE");
    let monday = fs::read(&file).unwrap();
    server.play("a1 MSET key:0 tuesday other 1\na1 ACL SETUSER app\na1 SAVE");

    // A running server neither overwrites the file, nor loses its store.
    fs::write(&file, &monday).unwrap();
    server.play("a1 SAVE => -ERR cannot save");
    assert_eq!(fs::read(&file).unwrap(), monday);
    let in_use = admin(dir.path(), "restore dump.rdb .").output().unwrap();
    assert!(stderr(&in_use).contains("in use"), "{in_use:?}");
    server.kill();

    let refusal = refusal(dir.path());
    let (_, command) = refusal.trim_end().rsplit_once("kvs-admin ").unwrap();
    assert!(succeed(dir.path(), command).contains("replaced"));

    let server = serve(dir.path()).unwrap();
    assert_value(&server, "monday");
    server.play("a1 DBSIZE => :1\na1 ACL USERS => *2 app default");
    assert_value(&serve(&dir.path().join("replaced")).unwrap(), "tuesday");
}

#[test]
fn store_without_a_list_adopts_the_files_once() {
    let dir = moved_in();
    fs::remove_file(dir.path().join("REDIS-FILES")).unwrap();
    fs::write(dir.path().join("dump.rdb"), redis_file(2, 1, "adopted")).unwrap();

    let server = serve(dir.path()).unwrap();
    assert!(
        server
            .log()
            .lines()
            .any(|line| line.contains("WARN") && line.contains("dump.rdb"))
    );
    assert_value(&server, "imported");
    server.kill();

    assert!(!serve(dir.path()).unwrap().log().contains("assumes"));
    fs::write(dir.path().join("dump.rdb"), redis_file(3, 1, "later")).unwrap();
    assert!(refusal(dir.path()).contains(UNKNOWN));
}

#[test]
fn file_that_a_running_server_has_imported_is_known() {
    let dir = tempfile::tempdir().unwrap();
    let server = serve(dir.path()).unwrap();
    fs::write(dir.path().join("dump.rdb"), redis_file(1, 1, "imported")).unwrap();
    succeed(
        dir.path(),
        &format!("copy --from dump.rdb --to redis://{}", server.addr),
    );
    server.kill();

    serve(dir.path()).unwrap().play("a1 SAVE");
}

#[test]
fn backup_of_a_running_server_writes_no_rdb_file() {
    let dir = moved_in();
    let server = serve(dir.path()).unwrap();
    let target = tempfile::tempdir().unwrap();
    let backup = target.path().join("monday");
    succeed(
        dir.path(),
        &format!("backup . {} --addr {}", backup.display(), server.addr),
    );

    // A job that waits for LASTSAVE would copy the old file.
    server.play("a1 LASTSAVE => :0");
    assert!(!dir.path().join("imported-from-redis").exists());
    assert_value(&serve(&backup).unwrap(), "imported");
}

#[test]
fn files_of_a_redis_that_keeps_other_keys_are_left_alone() {
    let dir = tempfile::tempdir().unwrap();
    let file = redis_file(1, 2, "of Redis");
    fs::write(dir.path().join("dump.rdb"), &file).unwrap();
    succeed(dir.path(), "copy --from dump.rdb --to . --match key:0");

    let server = serve(dir.path()).unwrap();
    assert!(matches!(server.call(&["SAVE"]), Reply::Error(why) if why.contains(UNKNOWN)));
    assert_eq!(fs::read(dir.path().join("dump.rdb")).unwrap(), file);
}

#[test]
fn copies_elsewhere_do_not_make_a_file_known() {
    let (dir, elsewhere) = (moved_in(), tempfile::tempdir().unwrap());
    let other = serve(elsewhere.path()).unwrap();
    fs::write(dir.path().join("dump.rdb"), redis_file(1 << 41, 1, "later")).unwrap();
    succeed(
        dir.path(),
        &format!("copy --from dump.rdb --to redis://{}", other.addr),
    );
    assert!(refusal(dir.path()).contains(UNKNOWN));

    let new = tempfile::tempdir().unwrap();
    fs::write(new.path().join("dump.rdb"), redis_file(1, 1, "other")).unwrap();
    succeed(
        new.path(),
        &format!("copy --from redis://{} --to .", other.addr),
    );
    assert!(refusal(new.path()).contains(UNKNOWN));
}

#[test]
fn restore_creates_no_store_within_a_store() {
    let dir = moved_in();
    let refused = admin(dir.path(), "restore older.rdb kvs-data").output();
    assert!(stderr(&refused.unwrap()).contains("lies in one"));
}

#[test]
fn merge_fails_if_the_target_evicts() {
    let dir = tempfile::tempdir().unwrap();
    let options = ["--max-data-size=1mb", "--max-memory-policy=allkeys-lru"];
    let server = crate::support::serve_with(&dir.path().join("data"), &options).unwrap();
    fs::write(
        dir.path().join("big.rdb"),
        redis_file(1, 300, &"x".repeat(10_000)),
    )
    .unwrap();
    let merge = format!("copy --from big.rdb --to redis://{} --replace", server.addr);
    let message = stderr(&admin(dir.path(), &merge).output().unwrap());
    assert!(message.contains("has evicted"), "{message}");
}

#[test]
fn misspelt_variable_does_not_leave_the_server_open() {
    for variable in ["KVS_SERVER_REQUIREPASS", "KVS_SERVER_TLS_CLIENT_CA"] {
        let dir = tempfile::tempdir().unwrap();
        let mut command = Command::new(test_support::sibling_program(
            crate::support::ADMIN,
            "kvs-server",
        ));
        command.current_dir(&dir).env(variable, "secret");
        let refusal = Server::try_start(command, |_| {}).err().unwrap();
        assert!(
            refusal.contains(variable) && !refusal.contains("secret"),
            "{refusal}"
        );
    }
}

#[test]
fn store_restarts_after_a_save_beside_a_foreign_log() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("appendonly.aof"), "*").unwrap();
    fs::write(
        dir.path().join("keys.jsonl"),
        r#"{"key":"key:0","value":"copied"}"#,
    )
    .unwrap();
    succeed(dir.path(), "copy --from keys.jsonl --to . --match key:0");

    serve(dir.path()).unwrap().play("a1 SAVE");
    assert_value(&serve(dir.path()).unwrap(), "copied");
    assert!(dir.path().join("appendonly.aof").exists());
}
