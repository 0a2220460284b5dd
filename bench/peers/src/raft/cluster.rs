//! A cluster of three nodes of kvs-node or etcd, and connections to it.

use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use resp::Reply;

use super::etcd::{Etcd, MemberStatus};
use crate::error::{Error, Result};
use crate::server;
use test_support::{Info, Process, Resp, free_addrs, free_ports, initial_token, node_command};

/// Number of nodes in a cluster.
const NODES: usize = 3;
/// Maximum time in which a cluster must elect a leader, or a restarted node must catch up.
const READY_TIMEOUT: Duration = Duration::from_secs(30);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The two compared stores.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Side {
    Kvs,
    Etcd,
}

impl Side {
    pub(crate) const ALL: [Self; 2] = [Self::Etcd, Self::Kvs];

    /// Returns the store's name in the tables.
    pub(crate) fn text(self) -> &'static str {
        match self {
            Self::Kvs => "kvs-node",
            Self::Etcd => "etcd",
        }
    }

    /// Returns the store's default election timeout.
    fn election_timeout_ms(self) -> u64 {
        match self {
            Self::Kvs => 500,
            Self::Etcd => 1000,
        }
    }

    /// Returns the command that runs node `id`.
    fn command(
        self,
        kvs_node: &Path,
        dir: &Path,
        id: usize,
        addrs: &[NodeAddrs],
    ) -> Result<Command> {
        let addr = addrs[id - 1].client;
        let peer_addr = addrs[id - 1].peer;
        let data_dir = dir.join(id.to_string());
        let timeout = self.election_timeout_ms();

        if self == Self::Kvs {
            let log = dir.join(format!("{id}.log"));
            let mut command = node_command(kvs_node, id, &data_dir, [addr, peer_addr], &log)?;
            command.arg(format!("--election-timeout-ms={timeout}"));
            command.arg("--token-file").arg(initial_token(dir));
            for peer in (1..=NODES).filter(|&peer| peer != id) {
                command.arg(format!("--peer={peer}={}", addrs[peer - 1].peer));
            }
            return Ok(command);
        }

        let members = (1..=NODES).map(|id| format!("n{id}=http://{}", addrs[id - 1].peer));
        let members: Vec<_> = members.collect();
        let mut command = Command::new("etcd");
        command
            .arg(format!("--name=n{id}"))
            .arg(format!("--data-dir={}", data_dir.display()))
            .arg(format!("--listen-client-urls=http://{addr}"))
            .arg(format!("--advertise-client-urls=http://{addr}"))
            .arg(format!("--listen-peer-urls=http://{peer_addr}"))
            .arg(format!("--initial-advertise-peer-urls=http://{peer_addr}"))
            .arg(format!("--initial-cluster={}", members.join(",")))
            .arg("--initial-cluster-state=new")
            .arg(format!("--election-timeout={timeout}"))
            .arg(format!("--heartbeat-interval={}", timeout / 10))
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        Ok(command)
    }
}

/// The addresses at which a node serves clients and other nodes.
struct NodeAddrs {
    client: SocketAddr,
    peer: SocketAddr,
}

/// A running cluster, whose nodes are numbered from 1. Dropping it stops the nodes.
pub(crate) struct Cluster {
    side: Side,
    nodes: Vec<Process>,
    addrs: Vec<NodeAddrs>,
}

impl Cluster {
    /// Starts a new cluster with its data in `dir`, and waits until all nodes are ready.
    pub(crate) async fn start(side: Side, kvs_node: &Path, dir: &Path) -> Result<Self> {
        Self::start_with(side, kvs_node, dir, |_| {}).await
    }

    /// Works like [`Self::start`], and lets `prepare` change the command of each node.
    pub(crate) async fn start_with(
        side: Side,
        kvs_node: &Path,
        dir: &Path,
        prepare: impl Fn(&mut Command),
    ) -> Result<Self> {
        let addrs: Vec<_> = free_addrs(NODES)
            .into_iter()
            .map(|[client, peer]| NodeAddrs { client, peer })
            .collect();
        let mut nodes = Vec::new();
        for id in 1..=NODES {
            let mut command = side.command(kvs_node, dir, id, &addrs)?;
            prepare(&mut command);
            nodes.push(Process::start(command)?);
        }

        let cluster = Self { side, nodes, addrs };
        cluster.wait_until_up_to_date().await?;
        Ok(cluster)
    }

    fn failed(&self, reason: &str) -> Error {
        format!("`{}`: {reason}", self.side.text()).into()
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = usize> + use<> {
        1..=self.nodes.len()
    }

    /// Returns the addresses at which the nodes serve other nodes and TiKV clients.
    pub(crate) fn peer_addrs(&self) -> Vec<String> {
        self.addrs
            .iter()
            .map(|addr| addr.peer.to_string())
            .collect()
    }

    /// Returns the port on which a node serves clients.
    pub(crate) fn port(&self, id: usize) -> u16 {
        self.addrs[id - 1].client.port()
    }

    /// Returns the processor time that all nodes have used.
    pub(crate) fn processor_seconds(&self) -> Result<f64> {
        self.nodes.iter().map(server::processor_seconds).sum()
    }

    /// Starts a `kvs-server` that keeps its data in this cluster, and returns it with its port.
    pub(crate) fn start_shared_store(&self) -> Result<(Process, u16)> {
        let port = free_ports(1).start;
        let nodes = self.peer_addrs().join(",");

        let mut command = Command::new(test_support::build("kvs-server")?);
        command.arg(format!("--store=tikv://{nodes}/bench"));
        command.args([&format!("--addr=127.0.0.1:{port}"), "--log-level=warn"]);
        Ok((server::start(command, port)?, port))
    }

    /// Returns the number of the node that reports to be the leader.
    pub(crate) async fn leader(&self) -> Result<usize> {
        let began = Instant::now();
        while began.elapsed() < READY_TIMEOUT {
            for id in self.ids() {
                if self.status(id).await.is_some_and(|status| status.leads) {
                    return Ok(id);
                }
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Err(self.failed("no node became the leader"))
    }

    /// Waits until all nodes know the leader and have applied its log entries.
    pub(crate) async fn wait_until_up_to_date(&self) -> Result<()> {
        let began = Instant::now();
        let leader = self.leader().await?;
        let target = self
            .status(leader)
            .await
            .map_or(u64::MAX, |status| status.index);
        let is_up_to_date = |status: MemberStatus| status.has_leader && status.index >= target;

        for id in self.ids() {
            while !self.status(id).await.is_some_and(is_up_to_date) {
                if began.elapsed() > READY_TIMEOUT {
                    return Err(
                        self.failed(&format!("node {id} does not catch up with the leader"))
                    );
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
        Ok(())
    }

    async fn status(&self, id: usize) -> Option<MemberStatus> {
        let addr = self.addrs[id - 1].client;
        match self.side {
            Side::Kvs => {
                let info = Info::of(addr).await?;
                Some(MemberStatus {
                    has_leader: info.leader.is_some(),
                    leads: info.leader == Some(id),
                    index: info.applied,
                })
            }
            Side::Etcd => {
                let mut etcd = Etcd::new(addr, CONNECT_TIMEOUT);
                let asked = tokio::time::timeout(CONNECT_TIMEOUT, etcd.status()).await;
                asked.ok()?.ok()
            }
        }
    }

    /// Opens a new connection to a node.
    pub(crate) async fn connect(&self, id: usize) -> Result<Connection> {
        let connection = self.endpoint(id).connect().await;
        connection.map_err(|reason| self.failed(&reason))
    }

    /// Returns the client address and the protocol of a node.
    pub(crate) fn endpoint(&self, id: usize) -> Endpoint {
        Endpoint {
            side: self.side,
            addr: self.addrs[id - 1].client,
        }
    }

    /// Sends SIGKILL to a node.
    pub(crate) fn kill(&mut self, id: usize) {
        self.nodes[id - 1].kill();
    }

    /// Restarts a node that was killed, and waits until all nodes are up to date.
    pub(crate) async fn restart(&mut self, id: usize) -> Result<()> {
        self.nodes[id - 1].restart()?;
        self.wait_until_up_to_date().await
    }

    /// Stops all nodes cleanly.
    pub(crate) fn stop(mut self) -> Result<()> {
        for node in &mut self.nodes {
            node.terminate()?;
        }
        Ok(())
    }
}

/// Client address and protocol of a node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Endpoint {
    side: Side,
    addr: SocketAddr,
}

impl Endpoint {
    pub(crate) async fn connect(self) -> std::result::Result<Connection, String> {
        Ok(match self.side {
            Side::Kvs => {
                let resp = Resp::connect(self.addr, CONNECT_TIMEOUT).await;
                Connection::Kvs(resp.map_err(|error| error.to_string())?)
            }
            Side::Etcd => {
                let mut etcd = Etcd::new(self.addr, CONNECT_TIMEOUT);
                // The connection opens only with the first call.
                etcd.status().await.map_err(|status| status.to_string())?;
                Connection::Etcd(etcd)
            }
        })
    }
}

/// A client's connection, which sends one request at a time.
pub(crate) enum Connection {
    Kvs(Resp),
    Etcd(Etcd),
}

impl Connection {
    /// Writes a value and waits for the acknowledgement. Any other reply is an error.
    pub(crate) async fn put(
        &mut self,
        key: &[u8],
        value: &[u8],
    ) -> std::result::Result<(), String> {
        match self {
            Self::Kvs(resp) => match resp.call(&[b"SET", key, value]).await {
                Ok(Reply::Simple(text)) if text == "OK" => Ok(()),
                other => Err(format!("unexpected reply to SET: {other:?}")),
            },
            Self::Etcd(etcd) => etcd
                .put(key, value)
                .await
                .map_err(|status| status.to_string()),
        }
    }

    /// Returns the length of a key's value, or `None` if the key does not exist. The read is
    /// linearizable.
    pub(crate) async fn get(&mut self, key: &[u8]) -> std::result::Result<Option<usize>, String> {
        match self {
            Self::Kvs(resp) => match resp.call(&[b"GET", key]).await {
                Ok(Reply::Bulk(value)) => Ok(Some(value.len())),
                Ok(Reply::Null) => Ok(None),
                other => Err(format!("unexpected reply to GET: {other:?}")),
            },
            Self::Etcd(etcd) => {
                let value = etcd.get(key).await.map_err(|status| status.to_string())?;
                Ok(value.map(|value| value.len()))
            }
        }
    }
}
