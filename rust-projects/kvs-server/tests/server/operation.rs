//! Configuration, addresses, TLS, users, and the start.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use resp::Reply;
use test_support::administration::{
    check_memory_limit, check_scripts_see_server, check_users, play,
};
use test_support::certificates::Authority;
use test_support::client_commands::exchange;
use test_support::{Process, Server, ask, free_ports, http_get, private_file, stderr, until};

use crate::harness::{CLIENT, SERVER, command, on_disk, run, start, without_sync};

fn can_write(dir: &Path, options: &str) -> bool {
    let output = run(CLIENT, dir, &format!("set a 1 {options}"));
    output.status.success()
}

#[test]
fn scripts_see_the_server() {
    let (server, _dir) = on_disk(&[]);
    check_scripts_see_server(server.addr.port());
}

#[test]
fn users_are_enforced_and_survive_a_crash_but_settings_do_not() {
    let (server, dir) = on_disk(&[]);
    check_users([server.addr.port(); 2]);
    check_memory_limit([server.addr.port(); 2]);
    server.kill();
    let server = start(dir.path(), &[]);
    play(
        [server.addr.port(); 2],
        "0 AUTH gone password => WRONGPASS\n0 AUTH app new\n0 SET app:1 1",
    );
}

#[test]
fn sort_and_georadius_reach_only_the_keys_of_their_user() {
    let (server, _dir) = without_sync(&[]);
    play(
        [server.addr.port(); 2],
        "
        0 ACL SETUSER app on >password ~own %R~shared +@all
        0 ACL SETUSER reader on >password %R~* +@all
        0 AUTH app password
        0 SORT own BY secret:* => denied
        0 SORT own GET secret:* => denied
        0 SORT shared BY nothing STORE own => :0
        0 SORT own STORE own STORE shared => NOPERM
        0 GEORADIUS shared 0 0 1 m STORE own => :0
        0 GEORADIUS own 0 0 1 m STORE own STOREDIST shared => NOPERM
        0 AUTH reader password
        0 SORT own BY secret:* GET secret:* => *0
    ",
    );
}

#[test]
fn changed_settings_take_effect() {
    let (server, _dir) = on_disk(&["--engine=sled"]);
    let mut idle = server.raw();
    play(
        [server.addr.port(); 2],
        "
        0 CONFIG SET maxmemory-policy allkeys-lru => needs the engine
        0 CONFIG SET slowlog-log-slower-than 0 slowlog-max-len 1
        0 ACL SETUSER app >password
        0 SLOWLOG GET => (redacted)
        0 SLOWLOG LEN => :1
        0 CONFIG RESETSTAT
        0 INFO stats => total_connections_received:0
        0 CONFIG SET timeout 1
    ",
    );
    assert_eq!(idle.until_closed(), "");
}

#[test]
#[ignore = "needs redis-server"]
fn commands_have_the_categories_of_redis() {
    test_support::require("redis-server");
    let (server, dir) = without_sync(&[]);
    let port = free_ports(1).start;
    let options = format!("--bind 127.0.0.1 --port {port} --logfile log");
    let _redis = Process::start(command("redis-server", dir.path(), &options)).unwrap();

    let names = |port, request: &[&str]| match ask(port, request) {
        Reply::Array(names) => names.into_iter().map(|name| match name {
            Reply::Bulk(name) => name.escape_ascii().to_string(),
            other => panic!("{other:?}"),
        }),
        other => panic!("{other:?}"),
    };
    let [ours, theirs] = [server.addr.port(), port].map(|port| {
        let mut all = BTreeMap::<_, BTreeSet<_>>::new();
        for category in names(server.addr.port(), &["ACL", "CAT"]) {
            for name in names(port, &["ACL", "CAT", &category]) {
                all.entry(name).or_default().insert(category.clone());
            }
        }
        all
    });

    // Redis 7.2 has moved WAIT.
    for (name, categories) in ours.iter().filter(|(name, _)| *name != "wait") {
        assert_eq!(categories, theirs.get(name).unwrap_or(categories), "{name}");
    }
}

#[test]
fn command_line_overrides_the_environment_and_the_file() {
    let dir = tempfile::tempdir().unwrap();
    let configured = |text| {
        fs::write(dir.path().join("conf"), text).unwrap();
        command(SERVER, dir.path(), "--config conf --max-memory 33")
    };

    let mut start = configured("# comment\nmaxmemory 11\nmaxclients 11\ndata-dir \"my data\"\n");
    start.envs([
        ("KVS_SERVER_MAX_MEMORY", "22"),
        ("KVS_SERVER_MAX_CONNECTIONS", "22"),
        ("KVS_SERVER_PORT", "tcp://10.0.0.1:4000"),
    ]);
    let server = Server::start(start);
    assert_eq!(
        [server.info("maxmemory"), server.info("maxclients")],
        [33, 22]
    );
    assert!(dir.path().join("my data").is_dir());

    let error = stderr(&configured("\npassword s3cret\n").output().unwrap());
    assert!(
        error.contains("conf, line 2") && !error.contains("s3cret"),
        "{error}"
    );
}

#[test]
fn unix_socket_replaces_only_the_socket_of_a_dead_server() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let port = free_ports(1).start;
    let start = |addr: &str, data_dir: &str| {
        let options = format!("--data-dir {data_dir} --log-level off --addr {addr}");
        command(SERVER, dir, &options)
    };

    // A killed server leaves its socket behind, and the next one replaces it.
    let mut server = Process::start(start(&format!("a.sock,127.0.0.1:{port}"), "first")).unwrap();
    ask(port, &["PING"]);
    server.kill();
    server.restart().unwrap();
    ask(port, &["PING"]);

    // The socket of a running server and an ordinary file are not replaced.
    fs::write(dir.join("file"), "").unwrap();
    for taken in ["a.sock", "./file"] {
        assert!(stderr(&start(taken, "second").output().unwrap()).contains("cannot listen"));
    }
    assert!(can_write(dir, "--addr a.sock"));
    assert_eq!(
        dir.join("a.sock").metadata().unwrap().permissions().mode() & 0o777,
        0o600
    );

    assert!(server.terminate().unwrap().success());
    assert!(!dir.join("a.sock").exists() && dir.join("file").exists());
}

#[test]
fn replaced_certificate_and_password_are_used_without_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    for name in ["old", "new"] {
        Authority::new(name).issue(dir, name);
        private_file(&dir.join(format!("{name}.password")), name);
    }
    let install = |name, kinds: &[&str]| {
        for kind in kinds {
            std::os::unix::fs::symlink(format!("{name}.{kind}"), dir.join("link")).unwrap();
            fs::rename(dir.join("link"), dir.join(kind)).unwrap();
        }
    };

    install("old", &["crt", "key", "password"]);
    let options = "--client-tls-cert crt --client-tls-key key --password-file password";
    let server = Server::start(command(SERVER, dir, options));
    let works = |ca, password| {
        let access = format!("--user default --tls-ca {ca}.ca --password-file {password}.password");
        can_write(dir, &format!("--addr {} {access}", server.addr))
    };

    // The new certificate does not match the old key, so the server keeps the old pair.
    install("new", &["crt"]);
    server.wait_for_log("cannot reload");
    assert!(works("old", "old"));

    install("new", &["key", "password"]);
    until("the new files are used", || {
        works("new", "new").then_some(())
    });
    assert!(!works("old", "new") && !works("new", "old"));
}

#[test]
fn server_answers_and_stops_while_it_opens_its_data() {
    let dir = tempfile::tempdir().unwrap();
    let port = free_ports(2).start;
    // Opening a named pipe blocks.
    assert!(run("mkfifo", dir.path(), "KEYPROOF").status.success());
    let options = format!(
        "--data-dir . --log-level off --port {port} --metrics-addr 127.0.0.1:{}",
        port + 1
    );
    let mut server = Process::start(command(SERVER, dir.path(), &options)).unwrap();

    let status = |path| until("the page", || http_get(("127.0.0.1", port + 1), path).ok()).0;
    assert_eq!([status("/livez"), status("/healthz")], [200, 503]);
    let replies = exchange(port, "SELECT 1\nPING\nINFO\nQUIT\n");
    assert!(
        replies.starts_with("+OK\r\n-LOADING") && replies.contains("loading:1"),
        "{replies}"
    );
    assert!(server.terminate().unwrap().success());
}

#[test]
#[ignore = "needs setpriv"]
fn closed_working_directory_is_reported() {
    test_support::require("setpriv");
    for data_dir in [".", "data", "data/nested"] {
        let dir = tempfile::tempdir().unwrap();
        // Root must give up its capabilities, which open every directory.
        let script = r#"chmod 0 . && [ "$(id -u)" = 0 ] && set -- setpriv --bounding-set=-all "$@"
            exec "$@" --addr=127.0.0.1:0"#;
        let mut shell = crate::harness::command("sh", dir.path(), "-c");
        shell.args([script, "sh", crate::harness::SERVER, "--data-dir", data_dir]);
        let output = shell.output().unwrap();

        let message = test_support::stderr(&output);
        assert_eq!(output.status.code(), Some(1), "{message}");
        assert!(message.contains("permission denied for user"), "{message}");
        let open = std::os::unix::fs::PermissionsExt::from_mode(0o700);
        std::fs::set_permissions(dir.path(), open).unwrap();
    }
}
