//! Common mistakes of new users. Each must cause an error message that says what to do.

use std::collections::BTreeMap;
use std::fs::{self};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::process::{Pid, kill_process};
use test_support::{Signal, ask, assert_failure, free_ports, stderr, until};

use crate::support::{
    EXIT_FATAL, EXIT_MISUSE, EXIT_NO_MEMBER, NODE, kvs_node, prepare_cluster, start_cluster,
    start_dev,
};

#[test]
fn cluster_name_is_read_from_the_data_directory() {
    let mut cluster = start_cluster(1, "--cluster=dev");
    cluster.ask(1, &["SET", "key", "value"]);
    cluster.kill(1);
    cluster.assert_refuses("--cluster=other", 1, "pass `--cluster dev`");
    cluster.start(1, "");
    cluster.ask(1, &["GET", "key"]);
}

#[test]
fn node_without_its_log_does_not_start() {
    let mut cluster = start_cluster(1, "");
    cluster.ask(1, &["SET", "key", "value"]);
    cluster.kill(1);
    std::fs::remove_dir_all(cluster.data_dir(1).join("log")).unwrap();
    cluster.assert_refuses("", EXIT_FATAL, "log is missing");
}

#[test]
fn only_node_1_creates_a_cluster_of_one_node() {
    let mut cluster = prepare_cluster(2, 0);
    cluster.start(2, "");
    cluster.assert_exits(2, EXIT_MISUSE);
    cluster.wait_for_log(2, "check --data-dir");
    assert!(!cluster.data_dir(2).exists());
}

#[test]
fn node_1_without_its_data_stops_when_its_cluster_calls() {
    for options in ["--token-file=initial-token", ""] {
        let mut cluster = start_cluster(2, "");
        cluster.ask(1, &["SET", "key", "value"]);
        cluster.kill(1);
        fs::remove_dir_all(cluster.data_dir(1)).unwrap();
        if options.is_empty() {
            let in_home = cluster.path().join(".keyproof-token");
            fs::copy(cluster.token_file(2), in_home).unwrap();
        }
        cluster.run(1, cluster.command(1, options));
        cluster.assert_exits(1, EXIT_NO_MEMBER);

        cluster.kill(2);
        cluster.assert_refuses("", EXIT_NO_MEMBER, "check --data-dir");
        fs::remove_file(cluster.data_dir(1).join("CONFLICT")).unwrap();
        cluster.run(1, cluster.command(1, ""));
        cluster.ask(1, &["GET", "key"]);
    }
}

#[test]
fn cluster_with_another_token_cannot_stop_a_new_node() {
    let mut cluster = start_cluster(2, "");
    cluster.ask(1, &["SET", "key", "value"]);
    cluster.kill(1);
    fs::remove_dir_all(cluster.data_dir(1)).unwrap();
    cluster.run(1, cluster.command(1, ""));
    cluster.wait_for_log(1, "the token is wrong");
    cluster.ask(1, &["SET", "key", "value"]);
}

#[test]
fn wrong_token_file_does_not_replace_the_stored_token() {
    let mut cluster = start_cluster(1, "");
    cluster.ask(1, &["SET", "key", "value"]);
    cluster.kill(1);
    let stored = fs::read(cluster.token_file(1)).unwrap();
    cluster.assert_refuses(
        "--token-file=initial-token",
        EXIT_MISUSE,
        "--previous-token-file",
    );
    assert_eq!(fs::read(cluster.token_file(1)).unwrap(), stored);
}

#[test]
fn kvs_node_dev_keeps_the_token_if_node_1_is_missing() {
    let dir = tempfile::tempdir().unwrap();
    let (mut dev, _) = start_dev(dir.path(), "--nodes=2 --data-dir=.");
    dev.terminate().unwrap();
    let token = || fs::read(dir.path().join("node-2/TOKEN")).unwrap();
    let before = token();
    fs::remove_dir_all(dir.path().join("node-1")).unwrap();
    let output = kvs_node(dir.path(), "dev --port=0 --nodes=2 --data-dir=.").output();
    assert_failure(&output.unwrap(), 1, "lost");
    assert_eq!(token(), before);
}

#[test]
fn node_refuses_the_target_of_an_interrupted_restore() {
    let mut cluster = prepare_cluster(1, 1);
    fs::create_dir_all(cluster.data_dir(1).join("copy.partial")).unwrap();
    cluster.assert_refuses("", 1, "restore the backup again");
}

#[test]
fn kvs_node_refuses_a_data_directory_of_kvs_server() {
    let mut cluster = prepare_cluster(1, 1);
    std::fs::create_dir(cluster.data_dir(1)).unwrap();
    std::fs::write(cluster.data_dir(1).join("KEYPROOF"), "keyproof kvs 1\n").unwrap();
    cluster.assert_refuses("", 1, "kvs-admin copy");
}

#[test]
fn directory_of_another_version_is_refused_unchanged() {
    let mut cluster = start_cluster(1, "");
    cluster.ask(1, &["SET", "key", "value"]);
    cluster.kill(1);
    let file = cluster.data_dir(1).join("NODE");
    let current = fs::read_to_string(&file).unwrap();
    for other in ["keyproof-node 1", "keyproof-node 6", "keyproof-node 8"] {
        fs::write(&file, current.replace("keyproof-node 7", other)).unwrap();
        let before = contents(&cluster.data_dir(1));
        cluster.assert_refuses("", EXIT_FATAL, "another version");
        assert!(contents(&cluster.data_dir(1)) == before);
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
    let mut cluster = start_cluster(1, "");
    let mut other = start_cluster(1, "");
    cluster.ask(1, &["SET", "key", "value"]);
    other.ask(1, &["SET", "key", "value"]);
    cluster.kill(1);
    std::os::unix::fs::symlink(other.data_dir(1), cluster.path().join("other")).unwrap();

    let join = format!("--join={} --token-file=other/TOKEN", other.peer_addr(1));
    cluster.assert_refuses(&join, EXIT_NO_MEMBER, "use an empty --data-dir");
    other.kill(1);
    cluster.assert_refuses(&join, EXIT_NO_MEMBER, "use an empty --data-dir");

    cluster.start(1, &join.replace("other/TOKEN", "1/TOKEN"));
    cluster.ask(1, &["GET", "key"]);
}

#[test]
fn too_low_limit_on_open_files_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let script = "ulimit -n 512; exec timeout 300 \"$0\" run --id=1 --data-dir=node";
    let output = Command::new("sh")
        .args(["-c", script, NODE])
        .current_dir(&dir)
        .output()
        .unwrap();
    assert_failure(&output, 1, "raise it with `ulimit -n`");
}

#[test]
fn unusable_ports_are_refused() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let taken = listener.local_addr().unwrap().port().to_string();
    let in_use = format!("dev --nodes=1 --port=0 --peer-port={taken}");
    let free = free_ports(4).start;
    let overlapping = format!("dev --port={free} --peer-port={}", free + 1);

    for (arguments, code, message) in [
        (
            "run --id=1 --data-dir=node --peer=2=127.0.0.1",
            EXIT_MISUSE,
            "expected ID=HOST:PORT",
        ),
        ("dev --port=65535 --peer-port=0", 1, "port 65536"),
        (&overlapping, 1, "the same port"),
        (&in_use, 1, "--peer-port"),
        (&in_use, 1, &taken),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let output = kvs_node(dir.path(), arguments).output().unwrap();
        assert_failure(&output, code, message);
    }
}

#[test]
fn kvs_node_dev_exits_quietly_when_its_output_is_closed() {
    let dir = tempfile::tempdir().unwrap();
    let script = format!("{NODE} dev --nodes=1 --port=0 | true");
    let shell = Command::new("sh")
        .args(["-c", &script])
        .current_dir(&dir)
        .env("RUST_LOG", "error")
        .output()
        .unwrap();
    assert!(shell.status.success());
    assert_eq!(stderr(&shell), "");
}

#[test]
fn ephemeral_clusters_run_side_by_side_and_leave_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let clusters = ["killed", "hung-up", "stopped"].map(|name| {
        let dir = dir.path().join(name);
        fs::create_dir(&dir).unwrap();
        let (process, printed) = start_dev(&dir, "--nodes=2 --ephemeral --log-level=info");
        let log = dir.join("log");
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
    let dir = tempfile::tempdir().unwrap();
    let (mut dev, printed) = start_dev(dir.path(), "--nodes=1 --ephemeral");
    let pid = printed["nodes"][0]["pid"].as_i64().unwrap();
    let pid = Pid::from_raw(pid.try_into().unwrap()).unwrap();
    kill_process(pid, Signal::STOP).unwrap();
    assert!(dev.terminate().unwrap().success());
}

#[test]
fn node_does_not_start_if_it_cannot_check_the_conflict_file() {
    let mut cluster = prepare_cluster(1, 1);
    fs::create_dir(cluster.data_dir(1)).unwrap();
    std::os::unix::fs::symlink("CONFLICT", cluster.data_dir(1).join("CONFLICT")).unwrap();
    cluster.assert_refuses("", 1, "CONFLICT");
}
