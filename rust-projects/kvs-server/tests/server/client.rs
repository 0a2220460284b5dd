//! Tests of the commands `scan`, `import` and `export` of `kvs-client`.

use std::fs;
use std::io::Write;
use std::process::{Command, Stdio};

use resp::Reply;
use test_support::{Server, call, is_installed, number, skip, stderr, stdout};

use crate::harness::{CLIENT, client, in_memory};

#[test]
fn exported_data_can_be_imported_into_another_server() {
    let (from, dir) = in_memory(&[]);
    let mut db = from.connect();
    for n in 0..3000 {
        call(
            &mut db,
            &["SET", &format!("key:{n:05}"), &format!("value {n}\n")],
        );
    }
    db.call(&[b"SET", b"\xff\x00raw", b"\x80\x81"]).unwrap();
    from.play("a1 SET temporary v EX 1000");
    from.raw()
        .ask(b"SELECT 15\r\nSET other v\r\n", b"+OK\r\n+OK\r\n");
    let file = dir.path().join("pairs.jsonl");
    let file = file.to_str().unwrap();
    let export = client(&from, &["export", file]);
    assert!(export.status.success(), "{}", stderr(&export));
    assert_eq!(fs::read_to_string(file).unwrap().lines().count(), 3003);

    let (to, _dir) = in_memory(&[]);
    let import = client(&to, &["import", file]);
    assert!(import.status.success(), "{}", stderr(&import));
    assert!(
        import.stdout.is_empty() && import.stderr.is_empty(),
        "quiet in a pipe"
    );
    let mut db = to.connect();
    assert_eq!(to.keys(), 3002);
    to.raw()
        .ask(b"SELECT 15\r\nEXISTS other\r\n", b"+OK\r\n:1\r\n");
    assert_eq!(to.call(&["GET", "key:02999"]), Reply::bulk("value 2999\n"));
    let raw = db.call(&[b"GET", b"\xff\x00raw"]).unwrap();
    assert_eq!(raw, Reply::bulk(&b"\x80\x81"[..]));
    assert!(number(&to.call(&["TTL", "temporary"])) > 900);

    let sorted = |server: &Server| {
        let export = client(server, &["export", "-"]);
        let mut lines: Vec<String> = stdout(&export).lines().map(str::to_owned).collect();
        lines.sort();
        lines
    };
    assert_eq!(sorted(&from), sorted(&to));
}

/// Returns the replies that show the content of the keys of the following test.
fn collections(server: &Server) -> [resp::Reply; 6] {
    let mut client = test_support::connect(server.addr.port());
    [
        "LRANGE list 0 -1",
        "HGETALL hash",
        "ZRANGE zset 0 -1 WITHSCORES",
        "XRANGE stream - +",
        "XINFO GROUPS stream",
        "XPENDING stream group",
    ]
    .map(|request| test_support::call(&mut client, &Vec::from_iter(request.split(' '))))
}

#[test]
fn collections_larger_than_one_reply_are_exported() {
    // With this option, a request or a reply may have 9 MiB.
    let (from, dir) = in_memory(&["--max-client-memory-mib=16"]);
    let [(expected, _first), (to, _second)] = [(); 2].map(|()| in_memory(&[]));
    for server in [&from, &expected] {
        let mut client = test_support::connect(server.addr.port());
        let mut call = |request: &[&str]| test_support::call(&mut client, request);
        for n in 1..=40 {
            let (n, long) = (&n.to_string(), &format!("{n}{}", "x".repeat(250_000)));
            call(&["RPUSH", "list", long]);
            call(&["HSET", "hash", n, long]);
            call(&["ZADD", "zset", &format!("0.{n}"), &long[..130_000]]);
            call(&["XADD", "stream", n, "job", long]);
        }
        call(&["XGROUP", "CREATE", "stream", "group", "38"]);
        call(&[
            "XREADGROUP",
            "GROUP",
            "group",
            "a",
            "STREAMS",
            "stream",
            ">",
        ]);
        call(&["XDEL", "stream", "40"]);
    }
    assert!(format!("{:?}", from.call(&["DUMP", "list"])).contains("in parts"));
    let file = dir.path().join("pairs.jsonl");
    for (server, action) in [(&from, "export"), (&to, "import")] {
        let output = client(server, &[action, file.to_str().unwrap()]);
        assert!(output.status.success(), "{}", stderr(&output));
    }
    // `assert_eq` would print 80 MB.
    assert!(collections(&to) == collections(&expected));
}

/// Returns a line of an import file that sets `key`.
fn line(key: &str) -> String {
    format!("{{\"key\":\"{key}\",\"value\":\"v\"}}\n")
}

#[test]
fn import_skips_byte_order_marks() {
    let (server, dir) = in_memory(&[]);
    let file = dir.path().join("pairs.jsonl");
    let parts = [line("a"), "\r\n".to_owned(), line("b")];
    fs::write(&file, parts.map(|part| format!("\u{feff}{part}")).concat()).unwrap();
    let import = client(&server, &["import", file.to_str().unwrap()]);
    assert!(import.status.success(), "{}", stderr(&import));
    assert_eq!(server.keys(), 2);
}

#[test]
fn import_says_which_line_cannot_be_stored() {
    let without_value = line("a") + "\n{\"key\":\"b\"}\n";
    let with_long_key = line("a") + &line(&"k".repeat(70_000)) + &line("c");
    for (text, place, stored, keys) in [
        (without_value, "line 3", "nothing was stored", 0),
        (with_long_key, "line 2", "2 pairs were stored", 2),
    ] {
        let (server, dir) = in_memory(&[]);
        let file = dir.path().join("pairs.jsonl");
        fs::write(&file, text).unwrap();
        let import = client(&server, &["import", file.to_str().unwrap()]);
        assert_eq!(import.status.code(), Some(1));
        let message = stderr(&import);
        assert!(
            message.contains(place) && message.contains(stored),
            "{message}"
        );
        assert_eq!(server.keys(), keys);
    }
}

#[test]
fn import_names_the_line_with_a_value_that_is_too_large() {
    let (server, dir) = in_memory(&["--max-value-bytes=1000"]);
    let file = dir.path().join("pairs.jsonl");
    let large = format!(r#"{{"key":"b","value":"{}"}}"#, "x".repeat(32 << 20));
    fs::write(&file, line("a") + &large).unwrap();
    let message = stderr(&client(&server, &["import", file.to_str().unwrap()]));
    assert!(message.contains("line 2: the server answered"), "{message}");
    assert!(message.contains("1 pair was stored"), "{message}");
}

#[test]
fn import_from_standard_input_stops_at_the_invalid_line() {
    let (server, _dir) = in_memory(&[]);
    let mut import = Command::new(CLIENT)
        .args(["import", "-", "--addr", &server.addr.to_string()])
        .stdin(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut input = import.stdin.take().unwrap();
    for n in 1..=2500 {
        input.write_all(line(&n.to_string()).as_bytes()).unwrap();
    }
    writeln!(input, "nonsense").unwrap();
    drop(input);
    let output = import.wait_with_output().unwrap();
    assert_eq!(output.status.code(), Some(1));
    let message = stderr(&output);
    assert!(
        message.contains("line 2501") && message.contains("2500 pairs were stored"),
        "{message}"
    );
    assert_eq!(server.keys(), 2500);
}

#[test]
fn failed_export_does_not_overwrite_the_existing_file() {
    let (server, dir) = in_memory(&[]);
    let file = dir.path().join("pairs.jsonl");
    let older = r#"{"key":"older","value":""}"#;
    fs::write(&file, older).unwrap();
    drop(server);
    let (gone, _dir) = in_memory(&[]);
    let addr = gone.addr.to_string();
    gone.kill();
    let export = Command::new(CLIENT)
        .args(["export", file.to_str().unwrap(), "--addr", &addr])
        .output()
        .unwrap();
    assert_eq!(export.status.code(), Some(1));
    assert_eq!(fs::read_to_string(&file).unwrap(), older);
}

#[test]
fn export_replaces_only_an_earlier_export() {
    let (server, dir) = in_memory(&[]);
    let file = dir.path().join("file");
    for (content, is_replaced) in [
        ("a segment", false),
        (r#"{"port":80}"#, false),
        (r#"{"key":"a","value":""}"#, true),
        ("", true),
    ] {
        fs::write(&file, content).unwrap();
        let export = client(&server, &["export", file.to_str().unwrap()]);
        assert_eq!(export.status.success(), is_replaced, "{content}");
        assert_eq!(fs::read(&file).unwrap().is_empty(), is_replaced);
    }
}

/// As root, `export /dev/stdout` would replace this link.
#[test]
fn export_replaces_only_a_regular_file() {
    let (server, dir) = in_memory(&[]);
    let link = dir.path().join("stdout");
    std::os::unix::fs::symlink("/proc/self/fd/1", &link).unwrap();
    let export = client(&server, &["export", link.to_str().unwrap()]);
    assert!(stderr(&export).contains("is not a regular file"));
    assert!(link.is_symlink());
}

#[test]
fn export_names_the_file_that_it_cannot_write() {
    let (server, dir) = in_memory(&[]);
    server.raw().set_large(1 << 20);
    let file = dir.path().join("pairs.jsonl");
    let export = Command::new("sh")
        .args(["-c", "trap '' XFSZ; ulimit -f 1; exec \"$@\"", "sh", CLIENT])
        .args(["export", file.to_str().unwrap()])
        .args(["--addr", &server.addr.to_string()])
        .output()
        .unwrap();
    let message = stderr(&export);
    assert!(message.contains(file.to_str().unwrap()), "{message}");
}

#[test]
fn scan_prints_keys_or_pairs_up_to_a_limit() {
    let (server, _dir) = in_memory(&[]);
    server.play("a1 MSET user:1 v user:2 v user:3 v other v");
    let lines = |args: &[&str]| {
        let output = client(&server, args);
        assert!(output.status.success(), "{}", stderr(&output));
        let mut lines: Vec<String> = stdout(&output).lines().map(str::to_owned).collect();
        lines.sort();
        lines
    };
    assert_eq!(lines(&["scan"]), ["other", "user:1", "user:2", "user:3"]);
    assert_eq!(lines(&["scan", "user:*"]), ["user:1", "user:2", "user:3"]);
    assert_eq!(lines(&["scan", "user:*", "--limit", "2"]).len(), 2);
    assert_eq!(
        lines(&["scan", "oth*", "--json"]),
        [r#"{"key":"other","value":"v"}"#]
    );
    assert_eq!(lines(&["scan", "none*"]).len(), 0);
}

#[test]
fn pairs_larger_than_socket_buffers_can_be_exported() {
    const PAIRS: usize = 300;
    let (server, _dir) = in_memory(&[]);
    let mut db = server.connect();
    // The requests and replies for one page of keys are much larger than the sockets' buffers, so
    // client and server must each read before they have written everything.
    let key = |n: usize| format!("{n:03}{}", "k".repeat(60_000));
    for n in 0..PAIRS {
        call(&mut db, &["SET", &key(n), &"v".repeat(100_000)]);
    }
    for args in [
        &["scan", "--json", "--timeout-s", "20"][..],
        &["export", "-", "--timeout-s", "20"],
    ] {
        let output = client(&server, args);
        assert!(output.status.success(), "{}", stderr(&output));
        assert_eq!(stdout(&output).lines().count(), PAIRS);
    }
}

#[test]
fn control_characters_are_escaped_only_for_a_terminal() {
    let (server, _dir) = in_memory(&[]);
    let value = b"\x1b[2J\xc2\x9b\xff caf\xc3\xa9";
    server.connect().call(&[b"SET", b"k", value]).unwrap();
    assert_eq!(
        client(&server, &["get", "k"]).stdout.trim_ascii_end(),
        value
    );
    if !is_installed("script") {
        return skip("script, which provides a terminal, is not installed");
    }
    let command = format!("'{CLIENT}' get k --addr {}", server.addr);
    let output = Command::new("script")
        .args(["-qec", &command, "/dev/null"])
        .output()
        .unwrap();
    assert_eq!(stdout(&output).trim_end(), r"\u001b[2J\u009b\xff café");
}
