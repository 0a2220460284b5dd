//! Opens the stored directories and backups of all format versions with the real programs.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use kvstore_raft::FORMAT;
use resp::Reply;
use serde_json::{Map, Value};
use storage::file::{FileSystem, RealFs};
use test_support::frozen::{assert_frozen, fixture, fixtures};
use test_support::{Cluster, Server, connect, sibling_program, stdout};

use super::{WORKLOAD, arguments, command_lines, server_format, show};
use crate::support::assert_code;

const ADMIN: &str = env!("CARGO_BIN_EXE_kvs-admin");
const QUERIES: &str = include_str!("queries.txt");
/// The files that a fixture omits: a lock, preallocated space and a secret.
const OMITTED: [&str; 3] = ["LOCK", "RESERVE", "TOKEN"];
const NODE_OPTIONS: &str = "--segment-mib=1 --token-file=initial-token";

/// Runs `kvs-admin` in `dir`, and returns its output.
fn admin(dir: &Path, line: &str) -> String {
    let output = Command::new(ADMIN)
        .args(line.split(' '))
        .current_dir(dir)
        .output()
        .unwrap();
    assert_code(&output, 0);
    stdout(&output)
}

fn copy(from: &Path, to: &Path) {
    if from.is_file() {
        fs::copy(from, to).unwrap();
        return;
    }

    RealFs.create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let name = entry.unwrap().file_name();
        if !OMITTED.iter().any(|omitted| name == *omitted) {
            copy(&from.join(&name), &to.join(&name));
        }
    }
}

/// Returns the stored data of all versions of a format. `create` writes that of the `current` one.
fn all_versions(format: &str, current: u32, create: fn(&Path)) -> impl Iterator<Item = PathBuf> {
    fixture(&format!("{format}-{current}/stored"), create);
    let paths =
        (1..=current).map(move |version| fixtures().join(format!("{format}-{version}/stored")));
    paths.filter(|path| path.exists())
}

fn text(reply: &Reply) -> String {
    match reply {
        Reply::Array(items) => format!("[{}]", Vec::from_iter(items.iter().map(text)).join(" ")),
        Reply::Bulk(bytes) => bytes.escape_ascii().to_string(),
        Reply::Simple(text) => text.to_string(),
        Reply::Integer(number) => number.to_string(),
        Reply::Null | Reply::NullArray => "nil".to_owned(),
        other => panic!("{other:?}"),
    }
}

/// Sends the commands of `script`, and returns a transcript with lines `COMMAND => REPLY`. If the
/// script is such a transcript, compares the replies.
fn play(port: u16, script: &str) -> String {
    let mut client = connect(port);
    let mut transcript = String::new();
    for line in command_lines(script) {
        let command = line.split(" => ").next().unwrap();
        let words = arguments(command);
        let reply = client.call(&Vec::from_iter(words.iter().map(|word| &word[..])));

        let played = format!("{command} => {}", show(text(&reply.unwrap()).as_bytes()));
        if line != command {
            assert_eq!(played, line);
        }
        transcript.extend([&played, "\n"]);
    }
    transcript
}

fn start_server(data_dir: &Path) -> Server {
    let mut command = Command::new(sibling_program(ADMIN, "kvs-server"));
    command.arg("--data-dir").arg(data_dir);
    Server::start(command)
}

fn store_server(stored: &Path) {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let mut server = start_server(&data);
    play(server.addr.port(), WORKLOAD);
    play(server.addr.port(), "SET last write");
    admin(
        dir.path(),
        &format!("backup data backup --addr {}", server.addr),
    );
    assert!(server.terminate().success());
    copy(dir.path(), stored);

    let server = start_server(&data);
    fs::write(
        stored.join("replies.txt"),
        play(server.addr.port(), QUERIES),
    )
    .unwrap();
}

#[test]
fn server_opens_stored_directories_and_backups() {
    for stored in all_versions("server", server_format(), store_server) {
        let replies = fs::read_to_string(stored.join("replies.txt")).unwrap();
        let dir = tempfile::tempdir().unwrap();
        copy(&stored, dir.path());
        admin(dir.path(), "restore backup restored");

        for name in ["data", "restored"] {
            admin(dir.path(), &format!("verify {name}"));
            let mut server = start_server(&dir.path().join(name));
            play(server.addr.port(), &replies);
            assert!(server.terminate().success());
            admin(dir.path(), &format!("check {name}"));
        }
    }
}

fn one_node() -> Cluster {
    Cluster::new(sibling_program(ADMIN, "kvs-node"), 1, 1)
}

fn start_node(cluster: &mut Cluster) {
    cluster.start(1, NODE_OPTIONS);
    test_support::wait_until("the node leads", || {
        assert_eq!(cluster.node(1).ended(), None, "{}", cluster.log(1));
        test_support::http_get(cluster.metrics_addr(1), "/healthz")
            .is_ok_and(|(status, _)| status == 200)
    });
    cluster.ask(1, &["DBSIZE"]);
}

fn back_up(cluster: &Cluster) -> PathBuf {
    let target = format!("--addr {} --token-file 1/TOKEN", cluster.peer_addr(1));
    admin(cluster.path(), &format!("cluster backup backup {target}"));
    cluster.path().join("backup")
}

/// Returns the address of a namespace, which the node stores as Percolator records.
fn namespace(cluster: &Cluster) -> String {
    format!("tikv://{}/shop", cluster.peer_addr(1))
}

fn export_namespace(cluster: &Cluster) -> String {
    admin(
        cluster.path(),
        &format!("copy --from {} --to -", namespace(cluster)),
    )
}

fn store_node(stored: &Path) {
    let mut cluster = one_node();
    let data = cluster.data_dir(1);
    start_node(&mut cluster);
    play(cluster.port(1), WORKLOAD);
    let ends = format!(
        "--from redis://{} --to {}",
        cluster.addr(1),
        namespace(&cluster)
    );
    admin(cluster.path(), &format!("copy {ends} --match st*"));
    cluster.stop(1);
    copy(&data.join("state"), &stored.join("data/state"));

    // The stored state lacks this write, as after a power cut, so the node must replay its log.
    start_node(&mut cluster);
    play(cluster.port(1), "SET last write");
    copy(&back_up(&cluster), &stored.join("backup"));
    cluster.stop(1);
    for name in ["BOOT", "NODE", "log"] {
        copy(&data.join(name), &stored.join("data").join(name));
    }

    start_node(&mut cluster);
    fs::write(stored.join("replies.txt"), play(cluster.port(1), QUERIES)).unwrap();
    fs::write(stored.join("namespace.jsonl"), export_namespace(&cluster)).unwrap();
}

fn assert_node_serves(mut cluster: Cluster, stored: &Path) {
    let expected = |name| fs::read_to_string(stored.join(name)).unwrap();
    start_node(&mut cluster);
    play(cluster.port(1), &expected("replies.txt"));
    assert_eq!(export_namespace(&cluster), expected("namespace.jsonl"));
    cluster.stop(1);
    admin(cluster.path(), "check 1/state");
}

#[test]
fn node_opens_stored_directories_and_backups() {
    for stored in all_versions("node", FORMAT.into(), store_node) {
        let reopened = one_node();
        copy(&stored.join("data"), &reopened.data_dir(1));
        assert_node_serves(reopened, &stored);

        let restored = one_node();
        copy(&stored.join("backup"), &restored.path().join("backup"));
        admin(
            restored.path(),
            "cluster restore backup --id 1 --data-dir 1",
        );
        assert_node_serves(restored, &stored);
    }
}

#[test]
fn fields_of_the_identity_and_the_backup_header_are_unchanged() {
    let mut cluster = one_node();
    start_node(&mut cluster);

    // The values are random, except for the versions.
    let identity = fs::read_to_string(cluster.data_dir(1).join("NODE")).unwrap();
    let (version, fields) = identity.split_once('\n').unwrap();
    let fields = Vec::from_iter(fields.lines().filter_map(|line| line.split(' ').next()));

    let backup = fs::read(back_up(&cluster)).unwrap();
    let header = backup.split(|&byte| byte == b'\n').next().unwrap();
    let header: Map<String, Value> = serde_json::from_slice(header).unwrap();
    let mut header_fields = Vec::from_iter(header.keys());
    header_fields.sort();

    let lines = [
        format!("{version}: {fields:?}"),
        format!(
            "keyproof-backup {}: {header_fields:?}",
            header["keyproof-backup"]
        ),
    ];
    assert_frozen(&format!("node-{FORMAT}/headers.txt"), &lines);
}
