//! Starts nodes of the replicated store as processes.

use std::fmt::Display;
use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use resp::Reply;
use tempfile::TempDir;

use crate::{Process, Result, ask, doing, free_addrs, private_file, until};

/// Returns the command that runs node `id`. `addrs` are the node's addresses for clients and for
/// other nodes. The node appends its log messages to the file `log`.
///
/// # Errors
/// Returns an error if the file `log` cannot be opened.
pub fn node_command(
    program: &Path,
    id: usize,
    data_dir: &Path,
    [addr, peer_addr]: [impl Display; 2],
    log: &Path,
) -> Result<Command> {
    let log = File::options().create(true).append(true).open(log);
    let mut command = Command::new(program);
    command
        .arg("run")
        .arg(format!("--id={id}"))
        .arg(format!("--data-dir={}", data_dir.display()))
        .arg(format!("--addr={addr}"))
        .arg(format!("--peer-addr={peer_addr}"))
        .env_remove("RUST_LOG")
        // Keep a pipe to the node's standard input. The program `test-node` of crate
        // `cluster-tests` ends when this pipe is closed.
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(log.map_err(doing("write the log of a node"))?);
    Ok(command)
}

/// Returns a file in `dir` with the token for the initial members of a test cluster. Creates the
/// file if it is missing.
pub fn initial_token(dir: &Path) -> PathBuf {
    let file = dir.join("initial-token");
    if !file.exists() {
        private_file(&file, "the-token-of-a-cluster-in-a-test\n");
    }
    file
}

/// A directory and addresses for the nodes of a cluster. Nodes are numbered from 1. The functions
/// panic if a node cannot be started.
#[derive(Debug)]
pub struct Place {
    program: PathBuf,
    dir: TempDir,
    addrs: Vec<[SocketAddr; 2]>,
    founders: usize,
}

impl Place {
    /// Reserves addresses for `nodes` nodes that run the program `program`. The first `founders`
    /// nodes are the initial members of the cluster.
    pub fn new(program: &str, nodes: usize, founders: usize) -> Self {
        Self {
            program: program.into(),
            dir: tempfile::tempdir().expect("a temporary directory can be created"),
            addrs: free_addrs(nodes),
            founders,
        }
    }

    /// Returns the port on which a node serves clients.
    pub fn port(&self, id: usize) -> u16 {
        self.addrs[id - 1][0].port()
    }

    /// Returns the address on which a node serves other nodes.
    pub fn peer_addr(&self, id: usize) -> String {
        self.addrs[id - 1][1].to_string()
    }

    /// Returns the directory that contains the files of all nodes.
    pub fn path(&self) -> &Path {
        self.dir.path()
    }

    /// Returns the data directory of a node.
    pub fn data_dir(&self, id: usize) -> PathBuf {
        self.path().join(id.to_string())
    }

    /// Returns the path of the file with the cluster's token, in the data directory of a node.
    pub fn token_file(&self, id: usize) -> PathBuf {
        self.data_dir(id).join("TOKEN")
    }

    /// Returns the path of a node's log file.
    pub fn log(&self, id: usize) -> PathBuf {
        self.path().join(format!("{id}.log"))
    }

    /// Waits until the log file of a node contains `text`.
    pub fn logs(&self, id: usize, text: &str) {
        until(&format!("the log of node {id} contains {text:?}"), || {
            let log = fs::read_to_string(self.log(id)).ok()?;
            log.contains(text).then_some(())
        });
    }

    /// Returns the command that starts a node. `addrs` are the node's addresses for clients and for
    /// other nodes.
    pub fn command(&self, id: usize, addrs: [impl Display; 2]) -> Command {
        let command = node_command(&self.program, id, &self.data_dir(id), addrs, &self.log(id));
        command.expect("the directory can be written")
    }

    /// Starts node `id`, which must already be a member of the cluster, on the addresses that were
    /// reserved for node `at`.
    pub fn start_at(&self, id: usize, at: usize) -> Process {
        let process = Process::start(self.command(id, self.addrs[at - 1]));
        process.expect("cargo has built the program")
    }

    /// Starts a node with additional arguments.
    pub fn start_with(&self, id: usize, arguments: &[String]) -> Process {
        let mut command = self.command(id, self.addrs[id - 1]);
        command.args(arguments);
        Process::start(command).expect("cargo has built the program")
    }

    /// Starts a node that is an initial member of the cluster.
    pub fn start(&self, id: usize) -> Process {
        self.found_with(id, &[])
    }

    /// Starts a node that is an initial member of the cluster, with additional arguments.
    pub fn found_with(&self, id: usize, arguments: &[String]) -> Process {
        let others = (1..=self.founders).filter(|&peer| peer != id);
        let peers = others.map(|peer| format!("--peer={peer}={}", self.peer_addr(peer)));
        let mut all: Vec<_> = peers.chain(arguments.iter().cloned()).collect();
        let has = |option| all.iter().any(|found| found.starts_with(option));
        if (self.founders > 1 || has("--tls-cert")) && !has("--token-file") {
            all.push(self.token_option());
        }
        self.start_with(id, &all)
    }

    /// Returns the option that gives the cluster's token to an initial member.
    pub fn token_option(&self) -> String {
        format!("--token-file={}", initial_token(self.path()).display())
    }

    /// Starts a node that joins an existing cluster through node `by`, with additional arguments.
    pub fn join(&self, id: usize, by: usize, token_file: &Path, arguments: &[String]) -> Process {
        let joining = [
            format!("--join={}", self.peer_addr(by)),
            format!("--token-file={}", token_file.display()),
        ];
        self.start_with(id, &[&joining, arguments].concat())
    }

    /// Repeats a request to a node until it answers without an error.
    pub fn ask(&self, id: usize, request: &[&str]) -> Reply {
        ask(self.port(id), request)
    }

    /// Starts node 1 with arguments that it must refuse. Returns the exit code and the error
    /// message.
    pub fn refusal(&self, arguments: &[String]) -> (Option<i32>, String) {
        self.refusal_on(self.addrs[0], arguments)
    }

    /// Starts node 1 on other addresses, with arguments that it must refuse. `addrs` are the
    /// addresses for clients and for other nodes. Returns the exit code and the error message.
    pub fn refusal_on(
        &self,
        addrs: [impl Display; 2],
        arguments: &[String],
    ) -> (Option<i32>, String) {
        // Delete the log file, so that it contains no messages of an earlier run.
        let _ = fs::remove_file(self.log(1));
        let mut command = self.command(1, addrs);
        command.args(arguments);
        let node = Process::start(command);
        let status = node.and_then(|mut node| node.wait());
        let said = fs::read_to_string(self.log(1)).expect("the node's log is text");
        (status.expect("the node ends").code(), said)
    }
}
