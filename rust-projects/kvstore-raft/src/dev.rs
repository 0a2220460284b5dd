//! A cluster on this machine for development. Each node is a separate process, so that the user can
//! kill one.

use std::io::{self, PipeWriter, Write};
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use storage::file::{FileSystem, RealFs};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::net::{TcpSocket, TcpStream};
use tokio::process::{Child, ChildStderr, Command};
use tokio::task::JoinSet;

use crate::auth::token::{Token, random};
use crate::data_dir::identity::Identity;
use crate::data_dir::open::{keep_token, new_token};
use crate::{DataDirError, TikvOptions, token_file};

/// The port on which TiKV clients expect the placement driver.
const DEFAULT_PEER_PORT: u16 = 2379;
/// Pause between two attempts to connect to a node that is starting.
const PAUSE: Duration = Duration::from_millis(10);

/// The options of `kvs-node dev`.
#[derive(Debug, clap::Args)]
pub struct Dev {
    /// Number of nodes, 1 to 9
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=9))]
    nodes: u16,
    /// Directory for the data; each node gets a subdirectory
    #[arg(long, value_name = "DIR", default_value = "kvs-dev")]
    data_dir: PathBuf,
    /// Keep the data in a temporary directory, and delete it when the cluster stops
    #[arg(long, conflicts_with = "data_dir")]
    ephemeral: bool,
    /// Client port of the first node; the other nodes use the next ports. 0 chooses free ports
    #[arg(long, default_value_t = 4000)]
    port: u16,
    /// Port of the first node for other nodes and TiKV clients; the other nodes use the next ports
    /// [default: 2379; 0 with --port 0]
    #[arg(long, value_name = "PORT")]
    peer_port: Option<u16>,
    /// Port of the first node for metrics and health checks, such as 9400 or 0; the other nodes
    /// use the next ports [default: no metrics]
    #[arg(long, value_name = "PORT")]
    metrics_port: Option<u16>,
    #[command(flatten)]
    tikv: TikvOptions,
    /// Print the addresses as one line of JSON, as soon as all nodes accept connections
    #[arg(long)]
    json: bool,
}

/// The reason why a development cluster does not start, or ends.
#[derive(Debug, thiserror::Error)]
pub enum DevError {
    /// A port cannot be used.
    #[error(
        "cannot listen on port {port}: {source}; choose other ports with {option}, or free ports with {option} 0"
    )]
    Port {
        /// The port that a node would listen on.
        port: u32,
        /// The option that changes the port.
        option: &'static str,
        /// The operating system's error.
        source: io::Error,
    },
    /// The data directory cannot be used, for example because another cluster uses it.
    #[error("{0}; choose another --data-dir, or pass --ephemeral")]
    DataDir(#[from] storage::Error),
    /// The token of a new cluster cannot be created.
    #[error(transparent)]
    Token(#[from] DataDirError),
    /// The data directory contains a cluster of another size.
    #[error("the cluster in {} was created with `--nodes {}`: pass this option, or choose another --data-dir", .0.display(), .1)]
    OtherSize(PathBuf, usize),
    /// A node has exited during the start, or all nodes have exited.
    #[error("the cluster has stopped, because nodes have exited: see their messages above")]
    Exited,
    /// A process could not be started or stopped.
    #[error("cannot start or stop a node: {0}")]
    Process(#[from] io::Error),
}

/// The id and the addresses of a node.
struct Node {
    id: u16,
    addr: SocketAddr,
    peer_addr: SocketAddr,
    metrics_addr: Option<SocketAddr>,
}

impl Dev {
    /// Starts the nodes and waits until `stop` completes or standard output is closed, then stops
    /// them. A node that ends by itself is reported and not started again. `log_level` is the
    /// log filter of the nodes, in the syntax of `RUST_LOG`.
    ///
    /// # Errors
    /// [`DevError`].
    pub async fn run(
        &self,
        log_level: &str,
        stop: impl Future<Output = ()>,
    ) -> Result<(), DevError> {
        let (nodes, _reserved_ports) = self.reserve_ports()?;
        let temporary = self.ephemeral.then(TemporaryDir::new).transpose()?;
        let dir = temporary.as_ref().map_or(&self.data_dir, |dir| &dir.path);
        RealFs.create_own_dir(dir)?;
        let _lock = RealFs.lock_dir(dir)?;
        let first_dir = node_dir(dir, 1);
        if let Ok(Some(first)) = Identity::read(&first_dir)
            && ![0, nodes.len()].contains(&first.founders.len())
        {
            return Err(DevError::OtherSize(dir.clone(), first.founders.len()));
        }
        if !token_file(&first_dir).exists() {
            RealFs.create_dir_all(&first_dir)?;
            // The other nodes have a token if only the directory of node 1 is missing.
            let stored = nodes
                .iter()
                .find_map(|node| Token::read(&token_file(&node_dir(dir, node.id))).ok());
            keep_token(&first_dir, &stored.map_or_else(new_token, Ok)?)?;
        }
        // The nodes exit when this pipe is closed. The operating system closes it even if this
        // process is killed.
        let (input, _keep_running) = io::pipe()?;
        let (mut processes, mut logs) = (Vec::new(), JoinSet::new());
        for node in &nodes {
            let mut command = self.command(node, &nodes, dir)?;
            command
                .arg(format!("--log-level={log_level}"))
                .stdin(input.try_clone()?);
            if let Some(dir) = &temporary {
                command.stdout(dir.in_use.try_clone()?);
            }
            let mut process = command.stderr(Stdio::piped()).spawn()?;
            logs.spawn(copy_log(
                processes.len(),
                process.stderr.take().expect("the output is a pipe"),
            ));
            processes.push(process);
        }
        let result = tokio::select! {
            // Ctrl-C also reaches the nodes. Their exit is then not an error.
            biased;
            () = stop => Ok(()),
            result = self.supervise(&nodes, dir, &mut processes, &mut logs) => result,
        };
        for process in &mut processes {
            terminate(process).await?;
        }
        logs.join_all().await;
        if let Some(dir) = temporary {
            dir.remove().await?;
        }
        result
    }

    /// Chooses and checks all ports. While the returned sockets are open, the system does not
    /// assign these ports to other programs.
    fn reserve_ports(&self) -> Result<(Vec<Node>, Vec<TcpSocket>), DevError> {
        let peer_port =
            self.peer_port
                .unwrap_or(if self.port == 0 { 0 } else { DEFAULT_PEER_PORT });
        let (mut nodes, mut sockets) = (Vec::new(), Vec::new());
        for index in 0..self.nodes {
            let mut next = |first: u16, option| {
                let port = if first == 0 {
                    0
                } else {
                    u32::from(first) + u32::from(index)
                };
                reserve(port, &mut sockets).map_err(|source| DevError::Port {
                    port,
                    option,
                    source,
                })
            };
            nodes.push(Node {
                id: index + 1,
                addr: next(self.port, "--port")?,
                peer_addr: next(peer_port, "--peer-port")?,
                metrics_addr: self
                    .metrics_port
                    .map(|port| next(port, "--metrics-port"))
                    .transpose()?,
            });
        }
        // Only Linux lets a node listen on a port that another socket has bound.
        if !cfg!(target_os = "linux") {
            sockets.clear();
        }
        Ok((nodes, sockets))
    }

    /// Returns the command `kvs-node run` for one of the nodes.
    fn command(&self, node: &Node, nodes: &[Node], dir: &Path) -> io::Result<Command> {
        let mut command = Command::new(std::env::current_exe()?);
        // Do not pass the environment variables of this program, such as KVS_NODE_JOIN, to the
        // nodes.
        for (name, _) in std::env::vars_os() {
            if name.as_encoded_bytes().starts_with(b"KVS_NODE_") {
                command.env_remove(name);
            }
        }
        let peers = nodes.iter().filter(|peer| peer.id != node.id);
        command
            .args(["run", "--exit-with-stdin", "--cluster=dev", "--data-dir"])
            .arg(std::path::absolute(node_dir(dir, node.id))?)
            .arg("--token-file")
            .arg(std::path::absolute(token_file(&node_dir(dir, 1)))?)
            .arg(format!("--id={}", node.id))
            .arg(format!("--addr={}", node.addr))
            .arg(format!("--peer-addr={}", node.peer_addr))
            .args(self.tikv.arguments())
            .args(
                node.metrics_addr
                    .map(|addr| format!("--metrics-addr={addr}")),
            )
            .args(peers.map(|peer| format!("--peer={}={}", peer.id, peer.peer_addr)));
        Ok(command)
    }

    /// Prints how to reach the nodes, and reports each node that exits. A task of `logs` ends when
    /// its node exits.
    async fn supervise(
        &self,
        nodes: &[Node],
        dir: &Path,
        processes: &mut [Child],
        logs: &mut JoinSet<usize>,
    ) -> Result<(), DevError> {
        // Printing fails if the reader of the output has exited, as `head` does.
        if !self.json && print_text(nodes, processes).is_err() {
            return Ok(());
        }
        for node in nodes {
            while TcpStream::connect(node.addr).await.is_err()
                || !is_member(&node_dir(dir, node.id))
            {
                if logs.try_join_next().is_some() {
                    return Err(DevError::Exited);
                }
                tokio::time::sleep(PAUSE).await;
            }
        }
        if self.json && print_json(nodes, dir, processes).is_err() {
            return Ok(());
        }
        while let Some(Ok(index)) = logs.join_next().await {
            let status = processes[index].wait().await?;
            log(index, format!("exited with {status}").as_bytes());
        }
        Err(DevError::Exited)
    }
}

fn node_dir(dir: &Path, id: u16) -> PathBuf {
    dir.join(format!("node-{id}"))
}

/// Returns whether the node with this data directory belongs to a cluster.
fn is_member(dir: &Path) -> bool {
    matches!(Identity::read(dir), Ok(Some(identity)) if identity.cluster.is_some())
}

/// Binds a port without listening on it, and adds the socket to `sockets`. Returns its address.
fn reserve(port: u32, sockets: &mut Vec<TcpSocket>) -> io::Result<SocketAddr> {
    let port = u16::try_from(port).map_err(|_| io::Error::other("the highest port is 65535"))?;
    let socket = resp_server::bind((Ipv4Addr::LOCALHOST, port).into())?;
    let addr = socket.local_addr()?;
    if sockets
        .iter()
        .any(|other| other.local_addr().ok() == Some(addr))
    {
        return Err(io::Error::other("another option uses the same port"));
    }
    sockets.push(socket);
    Ok(addr)
}

fn print_text(nodes: &[Node], processes: &[Child]) -> io::Result<()> {
    let mut text = String::new();
    for (node, process) in nodes.iter().zip(processes) {
        let metrics = node
            .metrics_addr
            .map(|addr| format!(", http://{addr}/metrics"));
        text += &format!(
            "node {}: redis-cli -p {}, tikv-client {}{}   (process {})\n",
            node.id,
            node.addr.port(),
            node.peer_addr,
            metrics.unwrap_or_default(),
            process.id().unwrap_or(0)
        );
    }
    writeln!(
        io::stdout(),
        "{text}any node takes any command; Ctrl-C stops them all"
    )
}

fn print_json(nodes: &[Node], dir: &Path, processes: &[Child]) -> io::Result<()> {
    let nodes = nodes.iter().zip(processes).map(|(node, process)| {
        serde_json::json!({
            "id": node.id,
            "addr": node.addr,
            "peer_addr": node.peer_addr,
            "metrics_addr": node.metrics_addr,
            "data_dir": node_dir(dir, node.id).to_string_lossy(),
            "pid": process.id(),
        })
    });
    let nodes: Vec<_> = nodes.collect();
    writeln!(io::stdout(), "{}", serde_json::json!({ "nodes": nodes }))
}

/// Copies the log of a node until the node exits. Returns `index`, which counts the nodes from 0.
async fn copy_log(index: usize, output: ChildStderr) -> usize {
    let mut lines = BufReader::new(output).split(b'\n');
    while let Ok(Some(line)) = lines.next_segment().await {
        log(index, &line);
    }
    index
}

fn log(index: usize, line: &[u8]) {
    let line = format!("node {} | {}\n", index + 1, String::from_utf8_lossy(line));
    // The cluster keeps running if its log cannot be written.
    let _ = io::stderr().write_all(line.as_bytes());
}

async fn terminate(process: &mut Child) -> io::Result<()> {
    if let Some(pid) = process
        .id()
        .and_then(|id| Pid::from_raw(id.try_into().ok()?))
    {
        // The process may have ended in the meantime.
        let _ = kill_process(pid, Signal::TERM);
        // A node that the user has paused with SIGSTOP would never exit.
        let _ = kill_process(pid, Signal::CONT);
    }
    process.wait().await.map(drop)
}

/// A directory that is removed even if this process is killed. A separate process removes it when
/// all copies of `in_use` are closed.
struct TemporaryDir {
    path: PathBuf,
    in_use: PipeWriter,
    remover: Child,
}

impl TemporaryDir {
    fn new() -> io::Result<Self> {
        let path = std::env::temp_dir().join(format!("kvs-dev-{:x}", random()?));
        let created = std::fs::DirBuilder::new().mode(0o700).create(&path);
        created.map_err(|error| {
            io::Error::other(format!("cannot create {}: {error}", path.display()))
        })?;
        let (input, in_use) = io::pipe()?;
        let remover = Command::new("/bin/sh")
            .args(["-c", "cat; rm -rf -- \"$0\""])
            .arg(&path)
            .stdin(input)
            .stdout(Stdio::null())
            // Signals to this program's process group, such as Ctrl-C, must not end the process.
            .process_group(0)
            .spawn()?;
        Ok(Self {
            path,
            in_use,
            remover,
        })
    }

    async fn remove(mut self) -> io::Result<()> {
        drop(self.in_use);
        self.remover.wait().await.map(drop)
    }
}
