//! Clusters of this build's `kvs-node`.

use std::fs;
use std::path::Path;
use std::process::Command;

use kvstore_raft::{Credentials, Operator, Token};
use serde_json::Value;
use test_support::{Cluster, Process, until};

pub(crate) const NODE: &str = env!("CARGO_BIN_EXE_kvs-node");

/// The exit code for an invalid command line.
pub(crate) const EXIT_MISUSE: i32 = 2;
/// The exit code of a node whose disk or data failed.
pub(crate) const EXIT_FATAL: i32 = 3;
/// The exit code of a node that is not a member of the cluster.
pub(crate) const EXIT_NO_MEMBER: i32 = 4;

/// Prepares a cluster, without starting its nodes.
pub(crate) fn prepare_cluster(nodes: usize, initial_members: usize) -> Cluster {
    Cluster::new(NODE, nodes, initial_members)
}

/// Starts a cluster, and reserves addresses for one more node.
pub(crate) fn start_cluster(nodes: usize, options: &str) -> Cluster {
    let mut cluster = prepare_cluster(nodes + 1, nodes);
    cluster.start_all(options);
    cluster
}

/// Starts a cluster that requires the password `s3cret`.
pub(crate) fn start_with_password(nodes: usize) -> Cluster {
    let mut cluster = prepare_cluster(nodes, nodes);
    cluster.write_file("password", "s3cret\n");
    cluster.start_all("--password-file=password");
    cluster
}

/// Waits until node 1 has stored the cluster's token, and returns it.
pub(crate) fn token(cluster: &Cluster) -> Token {
    until("the token", || Token::read(&cluster.token_file(1)).ok())
}

/// Returns a client for an operator's commands to a node without TLS.
pub(crate) fn operator(cluster: &Cluster, id: usize) -> Operator {
    let token = Some(token(cluster));
    Operator::new(cluster.peer_addr(id), token, Credentials::default())
}

pub(crate) fn block_on<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Runtime::new().unwrap().block_on(future)
}

/// Returns the command that runs `kvs-node` in `dir`.
pub(crate) fn kvs_node(dir: &Path, arguments: &str) -> Command {
    let mut command = Command::new(NODE);
    command.args(arguments.split(' ')).current_dir(dir);
    command
}

/// Starts `kvs-node dev` in `dir`, with its log in the file `log`. Also returns what it prints.
pub(crate) fn start_dev(dir: &Path, options: &str) -> (Process, Value) {
    let mut command = kvs_node(dir, &format!("dev --port=0 --json {options}"));
    command.stdout(fs::File::create(dir.join("output")).unwrap());
    command.stderr(fs::File::create(dir.join("log")).unwrap());
    let process = Process::start(command).unwrap();

    let printed = until("the addresses are printed", || {
        serde_json::from_slice(&fs::read(dir.join("output")).unwrap()).ok()
    });
    (process, printed)
}
