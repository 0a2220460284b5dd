//! Starts nodes of the replicated store as processes.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use resp::Reply;
use tempfile::TempDir;

use crate::waiting::Players;
use crate::{
    Metrics, Process, Result, SmallDisk, ask, doing, free_ports, http_get, leader, private_file,
    skip, until,
};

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

/// The nodes of a cluster, numbered from 1. Dropping it kills them and deletes their files.
///
/// Options are separated by spaces, and paths in them are relative to [`Cluster::path`]. All
/// functions panic if they fail.
#[derive(Debug)]
pub struct Cluster {
    // Fields are dropped in this order: a disk cannot be unmounted while a node uses it.
    nodes: BTreeMap<usize, Process>,
    disks: Vec<SmallDisk>,
    dir: TempDir,
    program: PathBuf,
    /// The first of three consecutive ports of each node: for clients, for peers and for metrics.
    ports: Vec<u16>,
    initial_members: usize,
}

impl Cluster {
    /// Reserves addresses for `nodes` nodes that run `program`, without starting them. The first
    /// `initial_members` nodes create the cluster.
    pub fn new(program: impl Into<PathBuf>, nodes: usize, initial_members: usize) -> Self {
        let dir = tempfile::tempdir().expect("a temporary directory can be created");
        initial_token(dir.path());
        Self {
            nodes: BTreeMap::new(),
            disks: Vec::new(),
            dir,
            program: program.into(),
            ports: (0..nodes).map(|_| free_ports(3).start).collect(),
            initial_members,
        }
    }

    /// Returns the port on which a node serves clients.
    pub fn port(&self, id: usize) -> u16 {
        self.ports[id - 1]
    }

    /// Returns the address on which a node serves clients.
    pub fn addr(&self, id: usize) -> String {
        format!("127.0.0.1:{}", self.port(id))
    }

    /// Returns the address on which a node serves other nodes.
    pub fn peer_addr(&self, id: usize) -> String {
        format!("127.0.0.1:{}", self.port(id) + 1)
    }

    /// Returns the address on which an initial member serves its metrics.
    pub fn metrics_addr(&self, id: usize) -> String {
        format!("127.0.0.1:{}", self.port(id) + 2)
    }

    /// Returns the directory that contains the files of all nodes.
    pub fn path(&self) -> &Path {
        self.dir.path()
    }

    /// Returns the data directory of a node. Its name is the node's number.
    pub fn data_dir(&self, id: usize) -> PathBuf {
        self.path().join(id.to_string())
    }

    /// Returns the path of the file with the cluster's token, in the data directory of a node.
    pub fn token_file(&self, id: usize) -> PathBuf {
        self.data_dir(id).join("TOKEN")
    }

    /// Creates a file that only its owner can read, and returns its path.
    pub fn write_file(&self, name: &str, text: &str) -> PathBuf {
        let path = self.path().join(name);
        private_file(&path, text);
        path
    }

    /// Mounts a disk of `mib` MiB at `dir`. If that is not permitted, reports the test as skipped
    /// and returns false.
    #[must_use]
    pub fn mount(&mut self, dir: &Path, mib: u32) -> bool {
        match SmallDisk::mount(dir, mib) {
            Ok(disk) => self.disks.push(disk),
            Err(reason) => {
                skip(&format!("no disk can be mounted: {reason}"));
                return false;
            }
        }
        true
    }

    /// Returns the mounted disks.
    pub fn disks(&self) -> &[SmallDisk] {
        &self.disks
    }

    /// Returns the command for a node that gets only its directory, its addresses and `options`.
    pub fn command(&self, id: usize, options: &str) -> Command {
        self.command_on(id, [self.addr(id), self.peer_addr(id)], options)
    }

    /// Returns the same as [`Cluster::command`], with other addresses for clients and for peers.
    pub fn command_on(&self, id: usize, addrs: [impl Display; 2], options: &str) -> Command {
        let log = self.log_file(id);
        let command = node_command(&self.program, id, &self.data_dir(id), addrs, &log);
        let mut command = command.expect("the directory can be written");
        command.args(options.split_whitespace());
        command.current_dir(self.path()).env("HOME", self.path());
        command
    }

    /// Returns the command for an initial member. If it needs a token, the default is the file
    /// `initial-token`.
    pub fn member_command(&self, id: usize, options: &str) -> Command {
        let mut command = self.command(id, options);
        command.arg(format!("--metrics-addr={}", self.metrics_addr(id)));
        for peer in (1..=self.initial_members).filter(|&peer| peer != id) {
            command.arg(format!("--peer={peer}={}", self.peer_addr(peer)));
        }

        let needs_token = self.initial_members > 1 || options.contains("--tls-cert");
        if needs_token && !options.contains("--token-file") {
            command.arg("--token-file=initial-token");
        }
        command
    }

    /// Runs `command` as node `id`. Kills an earlier process of this node first.
    pub fn run(&mut self, id: usize, command: Command) {
        self.nodes.remove(&id);
        let process = Process::start(command).expect("cargo has built the program");
        self.nodes.insert(id, process);
    }

    /// Starts an initial member.
    pub fn start(&mut self, id: usize, options: &str) {
        self.run(id, self.member_command(id, options));
    }

    /// Starts all initial members.
    pub fn start_all(&mut self, options: &str) {
        for id in 1..=self.initial_members {
            self.start(id, options);
        }
    }

    /// Starts a node that joins the cluster through node 1.
    pub fn join(&mut self, id: usize, token_file: &str, options: &str) {
        let member = self.peer_addr(1);
        let options = format!("--join={member} --token-file={token_file} {options}");
        self.run(id, self.command(id, &options));
    }

    /// Returns the process of a node that was started.
    pub fn node(&mut self, id: usize) -> &mut Process {
        self.nodes.get_mut(&id).expect("the node was started")
    }

    /// Returns the process id of a running node.
    pub fn pid(&self, id: usize) -> u32 {
        self.nodes[&id].id()
    }

    /// Kills a node with SIGKILL.
    pub fn kill(&mut self, id: usize) {
        self.node(id).kill();
    }

    /// Stops a node with SIGTERM, and checks that it exits with code 0.
    pub fn stop(&mut self, id: usize) {
        let status = self.node(id).terminate().expect("the node ends");
        assert!(status.success(), "{status}: {}", self.log(id));
    }

    /// Starts a node again with its last command.
    pub fn restart(&mut self, id: usize) {
        self.node(id).restart().expect("the program still exists");
    }

    /// Waits until a node ends, and checks its exit code.
    #[track_caller]
    pub fn assert_exits(&mut self, id: usize, code: i32) {
        let status = self.node(id).wait().expect("the node ends");
        assert_eq!(status.code(), Some(code), "{}", self.log(id));
    }

    /// Checks that node 1 refuses to start with `options`: it exits with `code` and logs `message`.
    #[track_caller]
    pub fn assert_refuses(&mut self, options: &str, code: i32, message: &str) {
        self.assert_fails(self.command(1, options), code, message);
    }

    /// Checks the same as [`Cluster::assert_refuses`], for any command of node 1.
    #[track_caller]
    pub fn assert_fails(&mut self, command: Command, code: i32, message: &str) {
        // The message must not come from an earlier run.
        fs::write(self.log_file(1), "").expect("the directory can be written");
        self.run(1, command);
        self.assert_exits(1, code);

        let log = self.log(1);
        assert!(log.contains(message), "{message:?} is not in {log}");
    }

    /// Repeats a request to a node until it answers without an error.
    pub fn ask(&self, id: usize, request: &[&str]) -> Reply {
        ask(self.port(id), request)
    }

    /// Plays a [script](Players::play) on a node.
    pub fn play(&self, id: usize, script: &str) {
        Players::new([self.port(id); 2]).play(script);
    }

    /// Returns the number of the leader, as known to node 1.
    pub fn leader(&self) -> usize {
        leader(self.port(1))
    }

    /// Returns the status and the body of a page at the metrics address of a node.
    pub fn page(&self, id: usize, path: &str) -> (u16, String) {
        until(path, || http_get(self.metrics_addr(id), path).ok())
    }

    /// Returns the current metrics of a node.
    pub fn metrics(&self, id: usize) -> Metrics {
        let (status, page) = self.page(id, "/metrics");
        assert_eq!(status, 200, "{page}");
        Metrics::parse(&page)
    }

    /// Returns all that a node has logged.
    pub fn log(&self, id: usize) -> String {
        fs::read_to_string(self.log_file(id)).expect("the node's log is text")
    }

    /// Waits until the log of a node contains `text`.
    pub fn wait_for_log(&self, id: usize, text: &str) {
        until(text, || self.log(id).find(text));
    }

    fn log_file(&self, id: usize) -> PathBuf {
        self.path().join(format!("{id}.log"))
    }
}
