//! Tests of `kvs-admin copy` from and to JSON lines, and of `--match` and `--replace`.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::process::{Command, Output};

use resp::Reply;
use tempfile::TempDir;
use test_support::{ask, call, connect, free_addrs, stderr, stdout};

use crate::copy::{copy, report, spawn_node};
use crate::support::assert_code;

/// A node that runs in this process.
struct Node {
    port: u16,
    url: String,
    _runtime: tokio::runtime::Runtime,
    dir: TempDir,
}

impl Node {
    fn start(options: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let [addr, peer_addr] = free_addrs(1)[0];
        let data_dir = dir.path().display();
        let runtime = spawn_node(&format!(
            "--addr={addr} --peer-addr={peer_addr} --data-dir={data_dir}/node {options}"
        ));
        ask(addr.port(), &["DBSIZE"]);
        Self {
            port: addr.port(),
            url: format!("redis://{addr}"),
            _runtime: runtime,
            dir,
        }
    }

    fn ask(&self, request: &str) -> Reply {
        ask(self.port, &Vec::from_iter(request.split(' ')))
    }
}

/// Runs `script` in `dir`. In the script, `copy` stands for `kvs-admin copy`.
fn shell(dir: &TempDir, script: &str) -> Output {
    Command::new("sh")
        .arg("-c")
        .arg(format!(r#"copy() {{ "$0" copy "$@"; }}; {script}"#))
        .arg(env!("CARGO_BIN_EXE_kvs-admin"))
        .current_dir(dir)
        .output()
        .unwrap()
}

/// Returns a directory with the file `in.jsonl`.
fn dir_with_input(text: &str) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("in.jsonl"), text).unwrap();
    dir
}

fn line(key: &str, value: &str) -> String {
    format!("{{\"key\":\"{key}\",\"value\":\"{value}\"}}\n")
}

#[track_caller]
fn assert_refused(output: &Output, reason: &str) {
    assert_code(output, 1);
    assert!(stderr(output).contains(reason), "{output:?}");
}

#[test]
fn pairs_travel_through_files_and_pipes_unchanged() {
    let mut text = String::from_iter((1000..4000).map(|n| line(&n.to_string(), r"value\n")));
    text += r#"{"key":"temporary","value":"v","expires_at_ms":4398046511104}
{"key_base64":"/wByYXc=","value_base64":"gIE="}
{"db":15,"key":"other","value":"v"}
"#;
    let dir = dir_with_input(&text);
    let node = Node::start("");
    let url = &node.url;

    let import = shell(&dir, &format!("cat in.jsonl | copy --from - --to {url}"));
    assert_code(&import, 0);
    assert_eq!(stderr(&import), "", "no progress in a pipe");
    assert_eq!(node.ask("DBSIZE"), Reply::Integer(3002));
    assert_eq!(node.ask("GET 3999"), Reply::bulk("value\n"));

    assert_code(
        &shell(&dir, &format!("copy --from {url} --to out.jsonl")),
        0,
    );
    let file = dir.path().join("out.jsonl");
    assert_eq!(fs::read_to_string(&file).unwrap(), text);
    assert_eq!(file.metadata().unwrap().mode() & 0o077, 0);

    let first = shell(&dir, &format!("copy --from {url} --to - | head -n 1"));
    assert_eq!(stdout(&first), line("1000", r"value\n"));
    assert_eq!(stderr(&first), "");
}

#[test]
fn matching_keys_are_copied_beside_others_and_verified() {
    let dir = dir_with_input(&(line("a", "new") + &line("b", "new")));
    let node = Node::start("");
    node.ask("MSET b old c old");
    let fill = format!("copy --from {} --to data", node.url);
    assert_code(&shell(&dir, &fill), 0);

    for target in [&node.url, "data"] {
        let import = format!("copy --from in.jsonl --to {target} --match");
        assert_refused(&shell(&dir, &format!("{import} b")), "keys that match");

        let report = stdout(&shell(&dir, &format!("{import} a")));
        assert!(report.contains("source and target are equal"), "{report}");

        let export = stdout(&shell(&dir, &format!("copy --from {target} --to -")));
        let mut lines = Vec::from_iter(export.split_inclusive('\n'));
        lines.sort_unstable();
        assert_eq!(
            lines,
            [line("a", "new"), line("b", "old"), line("c", "old")]
        );
    }
}

#[test]
fn only_replace_overwrites_keys_and_only_matching_ones() {
    let dir = dir_with_input(&(line("a", "new") + &line("b", "new")));
    let node = Node::start("");
    node.ask("MSET a old b old c old");
    assert_code(
        &shell(
            &dir,
            &format!("copy --from {} --to data --match '[ab]'", node.url),
        ),
        0,
    );

    for target in [&node.url, "data"] {
        let import = format!("copy --from in.jsonl --to {target}");
        assert_refused(&shell(&dir, &import), "--replace");
        assert_code(&shell(&dir, &format!("{import} --replace --match 'a*'")), 0);
    }

    let export = |source| stdout(&shell(&dir, &format!("copy --from {source} --to -")));
    let expected = line("a", "new") + &line("b", "old");
    assert_eq!(export("data"), expected);
    assert_eq!(export(&node.url), expected + &line("c", "old"));
}

#[test]
fn unfinished_copy_is_no_source_even_for_some_keys() {
    let dir = dir_with_input(&(line("a", "1") + &line("keyproof:copy", "marker")));
    let node = Node::start("");
    node.ask("MSET a 1 keyproof:copy marker");

    for source in [&node.url, "in.jsonl"] {
        for target in ["out.jsonl", "out.jsonl --match a", "data --match a"] {
            let output = shell(&dir, &format!("copy --from {source} --to {target}"));
            assert_refused(&output, "unfinished copy");
        }
    }
}

#[test]
fn replace_tells_another_server_from_another_address() {
    let source = Node::start("");
    let other = Node::start("");
    source.ask("SET a 1");
    let copy_to = |node: &Node| {
        let target = format!("redis://localhost:{}", node.port);
        copy(&source.url, &target)
            .arg("--replace")
            .output()
            .unwrap()
    };

    assert_refused(&copy_to(&source), "the same endpoint");
    assert_code(&copy_to(&other), 0);

    for node in [&source, &other] {
        assert_eq!(node.ask("DBSIZE"), Reply::Integer(1));
    }
}

#[test]
#[ignore = "slow"]
fn collections_larger_than_one_reply_are_exported() {
    // With this option, a request or a reply may have 9 MiB.
    let source = Node::start("--max-client-memory-mib=16");
    for n in 1..=40 {
        let long = format!("{n}{}", "x".repeat(250_000));
        source.ask(&format!("RPUSH list {long}"));
        source.ask(&format!("HSET hash {n} {long}"));
        source.ask(&format!("ZADD zset 0.{n} {}", &long[..130_000]));
        source.ask(&format!("XADD stream {n} job {long}"));
    }
    source.ask("XGROUP CREATE stream group 38");
    source.ask("XREADGROUP GROUP group a STREAMS stream >");
    source.ask("XDEL stream 40");
    let refusal = call(&mut connect(source.port), &["DUMP", "list"]);
    assert!(matches!(refusal, Reply::Error(text) if text.contains("in parts")));

    let target = Node::start("");
    let script = format!(
        "copy --from {} --to - | copy --from - --to {}",
        source.url, target.url
    );
    assert_code(&shell(&source.dir, &script), 0);

    let fields = Vec::from_iter((1..=40).map(|n| format!("HGET hash {n}")));
    let others = [
        "HLEN hash",
        "LRANGE list 0 19",
        "LRANGE list 20 -1",
        "ZRANGE zset 0 -1 WITHSCORES",
        "XRANGE stream - 20",
        "XRANGE stream 21 +",
        "XINFO GROUPS stream",
        "XPENDING stream group",
    ];
    for request in fields.iter().map(String::as_str).chain(others) {
        // `assert_eq` would print megabytes.
        assert!(target.ask(request) == source.ask(request), "{request}");
    }
}

/// The requests and replies for one page of keys exceed the sockets' buffers, so client and server
/// must each read before they have written everything.
#[test]
#[ignore = "slow"]
fn pairs_larger_than_socket_buffers_can_be_exported() {
    const PAIRS: usize = 300;
    let node = Node::start("");
    for n in 0..PAIRS {
        node.ask(&format!("SET {n:060000} {}", "v".repeat(100_000)));
    }

    let file = node.dir.path().join("out.jsonl");
    let output = copy(&node.url, file.to_str().unwrap()).output().unwrap();
    assert_eq!(report(&output)["keys"], PAIRS);
}

#[test]
fn import_skips_byte_order_marks() {
    let [first, second] = ["a", "b"].map(|key| line(key, "v"));
    let dir = dir_with_input(&format!("\u{feff}{first}\u{feff}\r\n\u{feff}{second}"));
    assert_eq!(
        stdout(&shell(&dir, "copy --from in.jsonl --to -")),
        first + &second
    );
}

#[test]
fn invalid_line_in_a_file_or_pipe_stores_nothing() {
    let dir = dir_with_input(&(line("a", "v").repeat(2500) + "\n{\"key\":\"b\"}\n"));
    for source in ["in.jsonl", "-", "- --replace"] {
        let output = shell(
            &dir,
            &format!("cat in.jsonl | copy --to data --from {source}"),
        );
        assert_refused(&output, "line 2502");
        assert!(!dir.path().join("data").exists());
    }
}

#[test]
#[ignore = "slow"]
fn error_names_the_key_that_the_server_refuses() {
    let node = Node::start("--max-client-memory-mib=16");
    // Without CONFIG, the copy cannot know the limits in advance.
    node.ask("ACL SETUSER writer on nopass ~* +@all -config");

    // The first key is too long for the engine, and the second one for a request.
    for (pair, reason) in [
        (line(&"k".repeat(70_000), "v"), "refuses SET \"kkk"),
        (line(&"x".repeat(32 << 20), "v"), "refuses SET \"xxx"),
    ] {
        let dir = dir_with_input(&(line("a", "v") + &pair));
        let import = format!(
            "copy --from in.jsonl --to {} --replace --to-user writer",
            node.url
        );
        assert_refused(&shell(&dir, &import), reason);
    }

    node.ask("ACL SETUSER app on nopass ~* +@all -dump -getrange");
    let export = copy(&node.url, "-").arg("--user=app").output().unwrap();
    assert_refused(&export, "cannot read the key \"a\" in database 0: ");
}

#[test]
fn failed_export_names_the_file_and_keeps_its_content() {
    let dir = dir_with_input(&line("a", &"v".repeat(1 << 20)));
    let file = dir.path().join("out.jsonl");
    fs::write(&file, line("older", "")).unwrap();

    let script = "trap '' XFSZ; ulimit -f 1; copy --from in.jsonl --to out.jsonl --replace";
    assert_refused(&shell(&dir, script), "cannot write out.jsonl");
    assert_eq!(fs::read_to_string(&file).unwrap(), line("older", ""));
    assert_eq!(fs::read_dir(&dir).unwrap().count(), 2);
}

#[test]
fn export_without_keys_keeps_the_earlier_export() {
    let dir = dir_with_input(&line("a", "v"));
    let file = dir.path().join("out.jsonl");
    fs::write(&file, line("older", "")).unwrap();

    let script = "copy --from in.jsonl --to out.jsonl --replace --match typo";
    assert_refused(&shell(&dir, script), "has no keys to copy");
    assert_eq!(fs::read_to_string(&file).unwrap(), line("older", ""));
}

#[test]
fn output_of_a_failed_export_cannot_be_imported() {
    let dir = dir_with_input(&(line("a", "v") + "damage\n"));

    let script = "copy --from in.jsonl --to - | copy --from - --to data";
    assert_refused(&shell(&dir, script), "the export has failed");
    assert!(!dir.path().join("data").exists());
}

#[test]
fn directory_of_a_node_is_refused_in_favour_of_its_address() {
    let node = Node::start("");

    for script in ["copy --from node --to data", "copy --from - --to node"] {
        assert_refused(&shell(&node.dir, script), "redis://HOST:PORT");
    }
}

#[test]
fn export_replaces_only_an_earlier_export() {
    let new = line("new", "");
    let dir = dir_with_input(&new);
    let file = dir.path().join("out.jsonl");
    let export = "copy --from in.jsonl --to out.jsonl";
    for (old, is_replaced) in [
        ("a segment", false),
        (r#"{"port":80}"#, false),
        (&line("old", ""), true),
        ("", true),
    ] {
        fs::write(&file, old).unwrap();
        assert_refused(&shell(&dir, export), "--replace");
        let output = shell(&dir, &format!("{export} --replace"));
        assert_eq!(output.status.success(), is_replaced, "{old}");
        assert_eq!(fs::read_to_string(&file).unwrap() == new, is_replaced);
    }

    let to_link = shell(
        &dir,
        &format!("ln -sf /dev/stdout out.jsonl; {export} --replace"),
    );
    assert_refused(&to_link, "is not a regular file");
    assert!(file.is_symlink());
}
