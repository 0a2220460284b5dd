//! Tests of servers that are started with the arguments and the files of `redis-server`.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixDatagram;
use std::os::unix::process::CommandExt;
use std::path::Path;

use test_support::{Server, assert_failure};

use crate::harness::{SERVER, command, run};

/// Starts a server in `dir` with a `redis.conf` that has the text `conf`.
fn start_with(dir: &Path, conf: &str) -> Server {
    fs::write(dir.join("redis.conf"), conf).unwrap();
    Server::start(command(SERVER, dir, "redis.conf"))
}

#[test]
fn server_starts_with_the_arguments_of_redis_server() {
    let dir = tempfile::tempdir().unwrap();
    let write = |name, text| std::fs::write(dir.path().join(name), text).unwrap();
    write(
        "redis.conf",
        "maxclients 7\ninclude more.conf\nsave 60 1\nsave \"\"\n",
    );
    write("more.conf", "maxclients 9\nappendfsync everysec\nhz 10\n");

    let arguments = "redis.conf --requirepass s3cret --appendonly yes";
    let server = Server::start(command(SERVER, dir.path(), arguments));
    server.play(
        "
        a1 GET key => -NOAUTH
        a1 AUTH s3cret
        a1 CONFIG GET maxclients => *2 maxclients 9
        ",
    );

    let log = server.log();
    for part in ["appendonly, save", "hz", "appendfsync", "sync=\"always\""] {
        assert!(log.contains(part), "no {part} in {log}");
    }
    assert!(!log.contains("s3cret"), "{log}");

    write("more.conf", "include redis.conf");
    assert_failure(&run(SERVER, dir.path(), arguments), 2, "include each other");
}

#[test]
fn environment_is_between_the_command_line_and_a_file() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(
        dir.path().join("a.conf"),
        "requirepass file\nloglevel nothing",
    )
    .unwrap();
    test_support::private_file(&dir.path().join("password"), "variable");
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();

    // `Server::start` passes `--addr`.
    let mut server = command(SERVER, dir.path(), "a.conf --log-level info");
    server.env("KVS_SERVER_PASSWORD_FILE", "password");
    server.env(
        "KVS_SERVER_PORT",
        taken.local_addr().unwrap().port().to_string(),
    );
    Server::start(server).play(
        "
        a1 AUTH file => -WRONGPASS
        a1 AUTH variable
        ",
    );
}

#[test]
#[cfg(target_os = "linux")]
fn passwords_leave_the_list_of_processes() {
    for arguments in [
        &["--requirepass", "s3cret"][..],
        &["--REQUIREPASS=s3cret"],
        &["--hz 10 --masterauth s3cret"],
        &["--user", "app", "on", ">s3cret"],
        &["--tls-client-key-file-pass", "s3cret"],
    ] {
        let dir = tempfile::tempdir().unwrap();
        let mut server = command(SERVER, dir.path(), "--log-level=debug");
        server.args(arguments);
        let server = Server::start(server);

        let title = fs::read_to_string(format!("/proc/{}/cmdline", server.process.id())).unwrap();
        assert!(title.contains("--log-level=debug"), "{title}");
        assert!(!(title + &server.log()).contains("s3cret"), "{arguments:?}");
    }
}

#[test]
fn user_lines_restrict_clients_and_cannot_be_changed() {
    let dir = tempfile::tempdir().unwrap();
    let conf = "requirepass operator\nuser stats on nopass ~quota:* -@all +get +eval";
    start_with(dir.path(), conf).play(
        "
        a1 AUTH stats any
        a1 GET quota:1 => $-1
        a1 GET other => -NOPERM
        a1 SET quota:1 1 => -NOPERM
        a1 EVAL return(redis.call('SET','quota:1',1)) 0 => -NOPERM
        a2 AUTH operator
        a2 ACL USERS => *2 default stats
        a2 ACL SETUSER stats +set => -ERR The server's configuration
        a2 ACL DELUSER stats => -ERR The server's configuration
        a2 ACL FORGET => -ERR
        a1 SET quota:1 1 => -NOPERM
        ",
    );
}

#[test]
fn user_that_is_removed_from_the_file_does_not_return() {
    let dir = tempfile::tempdir().unwrap();
    let start = |users: &str| {
        fs::write(dir.path().join("users.acl"), users).unwrap();
        start_with(dir.path(), "aclfile users.acl")
    };

    start("").play(
        "
        a1 ACL SETUSER app on >stored ~* +@all
        a1 ACL SETUSER other on >stored ~* +@all
        ",
    );
    start("user app on >it's ~* +@all").play(
        "
        a1 AUTH app stored => -WRONGPASS
        a1 AUTH app it's
        a1 SET key value
        ",
    );
    start("").play(
        "
        a1 AUTH app it's => -WRONGPASS
        a1 AUTH app stored => -WRONGPASS
        a1 AUTH other stored
        ",
    );
}

#[test]
fn default_user_can_be_hashed_limited_or_turned_off() {
    // The SHA-256 of `abc`.
    const HASH: &str = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
    let dir = tempfile::tempdir().unwrap();

    let conf = format!("user default on sanitize-payload #{HASH} ~* &* alldbs +@all -flushall");
    start_with(dir.path(), &conf).play(
        "
        a1 GET key => -NOAUTH
        a1 AUTH wrong => -WRONGPASS
        a1 AUTH abc
        a1 SET key value
        a1 FLUSHALL => -NOPERM
        ",
    );
    start_with(dir.path(), "user default on nopass ~* +@all -@write").play(
        "
        a1 DEL key => -NOPERM
        a1 RESET => ...
        a1 DEL key => -NOPERM
        a1 AUTH default any
        a1 DEL key => -NOPERM
        a1 GET key => value
        ",
    );
    start_with(
        dir.path(),
        "user default off nopass ~* +@all\nuser app on >a ~* +get",
    )
    .play(
        "
        a1 GET key => -NOAUTH
        a1 AUTH default any => -WRONGPASS
        a1 AUTH app a
        a1 GET key => value
        ",
    );
}

#[test]
fn disabled_command_is_unknown_everywhere() {
    let dir = tempfile::tempdir().unwrap();
    let conf = "rename-command FLUSHDB \"\"\nrename-command flushall ''\nrename-command DEBUG \"\"";
    start_with(dir.path(), conf).play(
        "
        a1 SET key value
        a1 FLUSHDB => -ERR unknown command
        a1 FlushAll => -ERR unknown command
        a1 EVAL return(redis.call('flushall')) 0 => -ERR Unknown Redis command
        a1 MULTI
        a1 FLUSHALL => -ERR unknown command
        a1 EXEC => -EXECABORT
        a1 COMMAND INFO flushall => *1 $-1
        a1 GET key => value
        ",
    );
}

#[test]
fn systemd_hears_ready_only_if_the_data_is_open() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("notify");
    let systemd = UnixDatagram::bind(&path).unwrap();
    let unit = |arguments| {
        let mut unit = command(SERVER, dir.path(), "--supervised systemd --daemonize no");
        unit.env("NOTIFY_SOCKET", &path).args(arguments);
        unit
    };
    let mut message = [0; 64];

    let failed = unit(["-p0", "--dir=/dev/null/data"]).output().unwrap();
    assert_failure(&failed, 1, "/dev/null");
    systemd.set_nonblocking(true).unwrap();
    systemd.recv(&mut message).unwrap_err();

    let _server = Server::start(unit(["--dir", "data"]));
    let len = test_support::until("the server is ready", || systemd.recv(&mut message).ok());
    assert_eq!(&message[..len], b"READY=1\n");
}

#[test]
fn unwritable_directory_is_reported_with_a_remedy() {
    let dir = tempfile::tempdir().unwrap();
    // Another user may be unable to reach the directory of the build.
    let program = dir.path().join("kvs-server");
    let copied = std::process::Command::new("cp")
        .arg(SERVER)
        .arg(&program)
        .status();
    assert!(copied.unwrap().success());
    let set_mode = |mode| fs::set_permissions(&dir, fs::Permissions::from_mode(mode)).unwrap();
    set_mode(0o555);

    let arguments = "-p0 --dir=. --save= --appendonly no";
    let mut server = command(program.to_str().unwrap(), dir.path(), arguments);
    if rustix::process::geteuid().is_root() {
        server.uid(65534).gid(65534);
    }
    let output = server.output().unwrap();
    set_mode(0o700);
    assert_failure(&output, 1, "give its user write access");
}
