//! Common mistakes of new users. Each must cause an error message that says what to do.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use rustix::process::{Pid, Signal, kill_process};
use test_support::{Process, ask, stderr, until};

use crate::support::place;

fn kvs_node(arguments: &[&str], dir: &Path) -> Output {
    Command::new(env!("CARGO_BIN_EXE_kvs-node"))
        .args(arguments)
        .current_dir(dir)
        .output()
        .unwrap()
}

#[test]
fn cluster_name_is_read_from_the_data_directory() {
    let place = place(1, 1);
    let mut node = place.found_with(1, &["--cluster=dev".to_owned()]);
    place.ask(1, &["SET", "key", "value"]);
    node.kill();
    let (code, said) = place.refusal(&["--cluster=other".to_owned()]);
    assert_eq!(code, Some(1));
    assert!(said.contains("pass `--cluster dev`"), "{said}");
    let _node = place.start(1);
    place.ask(1, &["GET", "key"]);
}

#[test]
fn node_without_its_log_does_not_start() {
    let place = place(1, 1);
    let mut node = place.found_with(1, &[]);
    place.ask(1, &["SET", "key", "value"]);
    node.kill();
    std::fs::remove_dir_all(place.data_dir(1).join("log")).unwrap();
    let (code, said) = place.refusal(&[]);
    assert_eq!(code, Some(3));
    assert!(said.contains("log is missing"), "{said}");
}

#[test]
fn only_node_1_creates_a_cluster_of_one_node() {
    let place = place(2, 0);
    let status = place.start(2).wait().unwrap();
    assert_eq!(status.code(), Some(2));
    place.logs(2, "check --data-dir");
    assert!(!place.data_dir(2).exists());
}

#[test]
fn node_1_without_its_data_stops_when_its_cluster_calls() {
    for has_token_option in [true, false] {
        let place = place(2, 2);
        let mut nodes = [1, 2].map(|id| place.start(id));
        place.ask(1, &["SET", "key", "value"]);
        nodes[0].kill();
        fs::remove_dir_all(place.data_dir(1)).unwrap();
        let addr = format!("127.0.0.1:{}", place.port(1));
        let mut command = place.command(1, [addr, place.peer_addr(1)]);
        command.env("HOME", place.path());
        if has_token_option {
            command.arg(place.token_option());
        } else {
            fs::copy(place.token_file(2), place.path().join(".keyproof-token")).unwrap();
        }
        let status = Process::start(command).unwrap().wait().unwrap();
        assert_eq!(status.code(), Some(4));
        nodes[1].kill();
        let (code, said) = place.refusal(&[]);
        assert_eq!(code, Some(4));
        assert!(said.contains("check --data-dir"), "{said}");
        fs::remove_file(place.data_dir(1).join("CONFLICT")).unwrap();
        let _node = place.start_with(1, &[]);
        place.ask(1, &["GET", "key"]);
    }
}

#[test]
fn cluster_with_another_token_cannot_stop_a_new_node() {
    let place = place(2, 2);
    let mut nodes = [1, 2].map(|id| place.start(id));
    place.ask(1, &["SET", "key", "value"]);
    nodes[0].kill();
    fs::remove_dir_all(place.data_dir(1)).unwrap();
    nodes[0] = place.start_with(1, &[]);
    place.logs(1, "the token is wrong");
    place.ask(1, &["SET", "key", "value"]);
}

#[test]
fn wrong_token_file_does_not_replace_the_stored_token() {
    let place = place(1, 1);
    let mut node = place.start(1);
    place.ask(1, &["SET", "key", "value"]);
    node.kill();
    let stored = fs::read(place.token_file(1)).unwrap();
    let (code, said) = place.refusal(&[place.token_option()]);
    assert_eq!(code, Some(2));
    assert!(said.contains("--previous-token-file"), "{said}");
    assert_eq!(fs::read(place.token_file(1)).unwrap(), stored);
}

#[test]
fn kvs_node_dev_keeps_the_token_if_node_1_is_missing() {
    let dir = tempfile::tempdir().unwrap();
    let arguments = ["dev", "--nodes=2", "--port=0", "--json", "--data-dir=."];
    let output = dir.path().join("output");
    let mut command = Command::new(env!("CARGO_BIN_EXE_kvs-node"));
    command.args(arguments).current_dir(&dir);
    command.stdout(File::create(&output).unwrap());
    let mut dev = Process::start(command).unwrap();
    until("the addresses are printed", || {
        fs::read(&output).unwrap().pop()
    });
    dev.terminate().unwrap();
    let token = || fs::read(dir.path().join("node-2/TOKEN")).unwrap();
    let before = token();
    fs::remove_dir_all(dir.path().join("node-1")).unwrap();
    let said = stderr(&kvs_node(&arguments, dir.path()));
    assert!(said.contains("lost"), "{said}");
    assert_eq!(token(), before);
}

#[test]
fn node_refuses_the_target_of_an_interrupted_restore() {
    let place = place(1, 1);
    fs::create_dir_all(place.data_dir(1).join("copy.partial")).unwrap();
    let (_, said) = place.refusal(&[]);
    assert!(said.contains("restore the backup again"), "{said}");
}

#[test]
fn kvs_node_refuses_a_data_directory_of_kvs_server() {
    let place = place(1, 1);
    std::fs::create_dir(place.data_dir(1)).unwrap();
    std::fs::write(place.data_dir(1).join("KEYPROOF"), "keyproof kvs 1\n").unwrap();
    let (code, said) = place.refusal(&[]);
    assert_eq!(code, Some(1));
    assert!(said.contains("kvs-admin copy"), "{said}");
}

#[test]
fn old_data_directory_is_refused_and_left_unchanged() {
    let place = place(1, 1);
    let mut node = place.start(1);
    place.ask(1, &["SET", "key", "value"]);
    node.kill();
    let file = place.data_dir(1).join("NODE");
    let current = fs::read_to_string(&file).unwrap();
    for old in ["keyproof-node 1", "keyproof-node 5"] {
        fs::write(&file, current.replace("keyproof-node 6", old)).unwrap();
        let before = contents(&place.data_dir(1));
        let (_, said) = place.refusal(&[]);
        assert!(said.contains("kvs-admin copy"), "{said}");
        assert!(contents(&place.data_dir(1)) == before);
    }
}

/// Returns the bytes of all files at or below `path`.
fn contents(path: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    match fs::read_dir(path) {
        Ok(entries) => entries
            .flat_map(|entry| contents(&entry.unwrap().path()))
            .collect(),
        Err(_) => [(path.to_owned(), fs::read(path).unwrap())].into(),
    }
}

#[test]
fn join_refuses_the_directory_of_another_cluster() {
    let [place, other] = [place(1, 1), place(1, 1)];
    let mut nodes = [&place, &other].map(|place| {
        let node = place.start(1);
        place.ask(1, &["SET", "key", "value"]);
        node
    });
    // The other cluster is running in the first round, and stopped in the second.
    for node in &mut nodes {
        node.kill();
        let (code, said) = place.refusal(&[
            format!("--join={}", other.peer_addr(1)),
            format!("--token-file={}", other.token_file(1).display()),
        ]);
        assert_eq!(code, Some(4));
        assert!(said.contains("use an empty --data-dir"), "{said}");
    }
    let _node = place.start_with(
        1,
        &[
            format!("--join={}", other.peer_addr(1)),
            format!("--token-file={}", place.token_file(1).display()),
        ],
    );
    place.ask(1, &["GET", "key"]);
}

#[test]
fn too_low_limit_on_open_files_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let script = "ulimit -n 512; exec timeout 60 \"$0\" run --id=1 --data-dir=node";
    let output = Command::new("sh")
        .args(["-c", script, env!("CARGO_BIN_EXE_kvs-node")])
        .current_dir(&dir)
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(1));
    assert!(stderr(&output).contains("raise it with `ulimit -n`"));
}

#[test]
fn peer_address_without_a_port_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let output = kvs_node(
        &["run", "--id=1", "--data-dir=node", "--peer=2=127.0.0.1"],
        dir.path(),
    );
    assert_eq!(output.status.code(), Some(2));
    assert!(stderr(&output).contains("expected ID=HOST:PORT"));
}

#[test]
fn kvs_node_dev_reports_a_port_that_is_in_use() {
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = taken.local_addr().unwrap().port();
    let dir = tempfile::tempdir().unwrap();
    let output = kvs_node(
        &["dev", "--nodes=1", &format!("--peer-port={port}")],
        dir.path(),
    );
    assert_eq!(output.status.code(), Some(1));
    let said = stderr(&output);
    assert!(
        said.contains(&port.to_string()) && said.contains("--peer-port"),
        "{said}"
    );
}

#[test]
fn kvs_node_dev_exits_quietly_when_its_output_is_closed() {
    let place = place(1, 1);
    let script = format!(
        "{} dev --nodes=1 --port={} --peer-port={} | true",
        env!("CARGO_BIN_EXE_kvs-node"),
        place.port(1),
        place.port(1) + 1,
    );
    let shell = Command::new("sh")
        .args(["-c", &script])
        .current_dir(place.path())
        .env("RUST_LOG", "error")
        .output()
        .unwrap();
    assert!(shell.status.success());
    assert_eq!(stderr(&shell), "");
}

#[test]
fn kvs_node_dev_refuses_impossible_port_ranges() {
    let dir = tempfile::tempdir().unwrap();
    let port = test_support::free_ports(4).start;
    for (port, peer_port, expected) in [(65535, 0, "port 65536"), (port, port + 1, "the same port")]
    {
        let output = kvs_node(
            &[
                "dev",
                &format!("--port={port}"),
                &format!("--peer-port={peer_port}"),
            ],
            dir.path(),
        );
        assert_eq!(output.status.code(), Some(1));
        assert!(stderr(&output).contains(expected), "{output:?}");
    }
}

#[test]
fn ephemeral_clusters_run_side_by_side_and_leave_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let clusters = ["killed", "hung-up", "stopped"].map(|name| {
        let [output, log] = ["json", "log"].map(|kind| dir.path().join(name).with_extension(kind));
        let mut command = Command::new(env!("CARGO_BIN_EXE_kvs-node"));
        command
            .args([
                "dev",
                "--nodes=2",
                "--port=0",
                "--ephemeral",
                "--json",
                "--log-level=info",
            ])
            .stdout(File::create(&output).unwrap())
            .stderr(File::create(&log).unwrap());
        let process = Process::start(command).unwrap();
        let printed: serde_json::Value = until("the addresses are printed", || {
            serde_json::from_slice(&fs::read(&output).unwrap()).ok()
        });
        until("a log line names node 2", || {
            fs::read_to_string(&log).unwrap().find("node 2 | ")
        });
        (name, process, printed["nodes"][1].clone())
    });
    for (name, mut process, node) in clusters {
        let addr: SocketAddr = node["addr"].as_str().unwrap().parse().unwrap();
        let data = Path::new(node["data_dir"].as_str().unwrap())
            .parent()
            .unwrap();
        ask(addr.port(), &["SET", "key", name]);
        assert!(data.exists());
        match name {
            "killed" => assert!(process.kill()),
            "hung-up" => assert!(process.signal(Signal::HUP)),
            _ => assert!(process.terminate().unwrap().success()),
        }
        until("the node has exited", || TcpStream::connect(addr).err());
        until("the data is removed", || fs::metadata(data).err());
    }
}

#[test]
fn kvs_node_dev_stops_a_paused_node() {
    let output = tempfile::NamedTempFile::new().unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_kvs-node"));
    command.args(["dev", "--nodes=1", "--port=0", "--ephemeral", "--json"]);
    command.stdout(output.reopen().unwrap());
    let mut dev = Process::start(command).unwrap();
    let printed: serde_json::Value = until("the addresses are printed", || {
        serde_json::from_slice(&fs::read(&output).unwrap()).ok()
    });
    let pid = printed["nodes"][0]["pid"].as_i64().unwrap();
    let pid = Pid::from_raw(pid.try_into().unwrap()).unwrap();
    kill_process(pid, Signal::STOP).unwrap();
    assert!(dev.terminate().unwrap().success());
}

#[test]
fn node_does_not_start_if_it_cannot_check_the_conflict_file() {
    let place = place(1, 1);
    fs::create_dir(place.data_dir(1)).unwrap();
    std::os::unix::fs::symlink("CONFLICT", place.data_dir(1).join("CONFLICT")).unwrap();
    let (code, said) = place.refusal(&[]);
    assert_eq!(code, Some(1));
    assert!(said.contains("CONFLICT"), "{said}");
}
