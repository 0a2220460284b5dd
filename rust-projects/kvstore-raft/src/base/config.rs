//! The configuration of a node.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::ValueEnum;
use clap::builder::TypedValueParser;
use command_line::address;
use raft::NodeId;

use super::access::Access;
use super::tls::split_address;

/// The configuration of a node.
#[derive(Debug, Clone, clap::Args)]
pub struct Config {
    /// Number of this node. Never reuse the number of a removed node
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
    pub id: NodeId,
    /// Name of the cluster; the node refuses to talk to other clusters [default: the name in the data directory, else keyproof]
    #[arg(long, value_name = "NAME", value_parser = cluster_name)]
    pub cluster: Option<String>,
    /// Data directory, created if missing
    #[arg(long, value_name = "DIR")]
    pub data_dir: PathBuf,
    /// Address for Redis clients. An address that other machines can reach needs --password-file or --client-tls-ca
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:4000", value_parser = address)]
    pub addr: SocketAddr,
    /// Address of this node that Sentinel and Cluster clients get, for example behind NAT [default: --addr, with the host of --peer-addr in place of 0.0.0.0]
    #[arg(long, value_name = "HOST:PORT", value_parser = advertised)]
    pub advertise_addr: Option<String>,
    /// Address for other nodes and TiKV clients. An address that other machines can reach needs --tls-cert, --tls-key and --tls-ca
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:2379", value_parser = address)]
    pub peer_addr: SocketAddr,
    /// Another initial member; repeat for each one. This address takes precedence over the one that the member announces
    #[arg(long = "peer", value_name = "ID=HOST:PORT", value_delimiter = ',', value_parser = peer)]
    pub peers: Vec<(NodeId, String)>,
    /// Election timeout in milliseconds, randomised up to twice this value. Must be the same on all nodes, and longer than a round trip plus
    /// a disk write
    #[arg(long = "election-timeout-ms", value_name = "MS", default_value = "500",
        value_parser = clap::value_parser!(u64).range(10..=60_000).map(Duration::from_millis))]
    pub election_timeout: Duration,
    /// Size of a file of the log or the store, in MiB. The log is compacted when it reaches this size
    // Compaction keeps a quarter of this size in the log, for peers that are slightly behind. While a peer receives a snapshot, compaction
    // keeps up to four times this size.
    #[arg(long = "segment-mib", value_name = "MIB", default_value = "64",
        value_parser = clap::value_parser!(u64).range(1..=1024).map(|mib| mib << 20))]
    pub segment_bytes: u64,
    /// Limits for Redis clients.
    #[command(flatten)]
    pub clients: resp_server::ClientOptions,
    /// Peer address of any node of the cluster to join
    #[arg(
        long,
        value_name = "HOST:PORT",
        conflicts_with = "peers",
        requires = "token_file"
    )]
    pub join: Option<String>,
    /// Address for metrics and health checks over HTTP: /metrics for Prometheus, /healthz, /livez [default: no metrics]
    #[arg(long, value_name = "HOST:PORT", value_parser = address)]
    pub metrics_addr: Option<SocketAddr>,
    /// Allow a --metrics-addr that other machines can reach; metrics have no password
    #[arg(long, requires = "metrics_addr", alias = "metrics-for-anybody")]
    pub metrics_public: bool,
    /// File with the cluster's token in its first line: at least 32 random characters. Needed to join a cluster, and to create one with certificates
    /// [default: TOKEN in the data directory; for a new cluster, ~/.keyproof-token]
    #[arg(long, value_name = "FILE")]
    pub token_file: Option<PathBuf>,
    /// TiKV API version of a new cluster; cannot be changed later
    #[arg(long = "api-version", value_enum, value_name = "VERSION", default_value_t = Api::V2)]
    pub api: Api,
    /// Password and certificate files.
    #[command(flatten)]
    pub access: Access,
}

impl Config {
    /// Returns the other initial members and their peer addresses.
    pub(crate) fn peers(&self) -> BTreeMap<NodeId, String> {
        self.peers.iter().cloned().collect()
    }
}

/// Checks an address without resolving its host, because only clients may know the name.
fn advertised(text: &str) -> Result<String, String> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-._:[]".contains(c);
    let is_valid = text.rsplit_once(':').is_some_and(|(host, port)| {
        (1..=253).contains(&host.len())
            && host.chars().all(is_allowed)
            && port.parse().is_ok_and(|port: u16| port > 0)
    });
    is_valid
        .then(|| text.to_owned())
        .ok_or("expected HOST:PORT, as in kv1.example.com:4000".to_owned())
}

fn peer(text: &str) -> Result<(NodeId, String), String> {
    let (id, address) = text
        .split_once('=')
        .ok_or("expected ID=HOST:PORT, as in 2=127.0.0.1:2380")?;
    let id = id
        .parse()
        .ok()
        .filter(|&id| id != 0)
        .ok_or_else(|| format!("`{id}` is not a node id"))?;
    split_address(address)
        .map_err(|_| format!("`{address}` is not a host with a port: expected ID=HOST:PORT"))?;
    Ok((id, address.to_owned()))
}

/// Checks the name of a cluster.
///
/// # Errors
/// The name is empty, is too long, or contains a control character.
pub fn cluster_name(name: &str) -> Result<String, String> {
    match (1..=255).contains(&name.len()) && !name.contains(char::is_control) {
        true => Ok(name.to_owned()),
        false => Err("expected 1 to 255 bytes without control characters".to_owned()),
    }
}

/// The options that must be the same on all nodes, as `NAME=VALUE` separated by spaces. Nodes send this text to each other.
#[derive(Clone, Debug, Default)]
pub(crate) struct CommonSettings(pub(crate) String);

impl CommonSettings {
    pub(crate) fn of(config: &Config) -> Self {
        let access = &config.access;
        let is_set = |is_set| if is_set { "set" } else { "unset" };
        let settings = [
            format!(
                "--election-timeout-ms={}",
                config.election_timeout.as_millis()
            ),
            format!("--max-memory={}", config.clients.max_memory),
            format!(
                "--max-memory-policy={}",
                config.clients.max_memory_policy.name()
            ),
            format!("--password-file={}", is_set(access.password_file.is_some())),
            format!(
                "--client-tls-cert={}",
                is_set(access.client_tls.client_tls_cert.is_some())
            ),
            format!(
                "--client-tls-ca={}",
                is_set(access.client_tls.client_tls_ca.is_some())
            ),
            format!(
                "--tikv-without-password={}",
                is_set(access.tikv_without_password)
            ),
        ];
        Self(settings.join(" "))
    }

    /// Returns the name, this node's value and the other node's value of each option that differs. Ignores options that only one node knows.
    pub(crate) fn differences<'a>(&'a self, other: &'a str) -> impl Iterator<Item = [&'a str; 3]> {
        let options = |text: &'a str| text.split(' ').filter_map(|option| option.split_once('='));
        options(&self.0).filter_map(move |(name, here)| {
            let (_, there) = options(other).find(|&(other_name, _)| other_name == name)?;
            (here != there).then_some([name, here, there])
        })
    }
}

/// A version of TiKV's API and, for version 1, the kind of keys that the cluster stores.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Api {
    /// Version 2: raw and transactional keys, for clients with a keyspace
    #[default]
    #[value(name = "2")]
    V2,
    /// Version 1 with raw keys only, for clients without a keyspace
    #[value(name = "1-raw")]
    V1Raw,
    /// Version 1 with transactional keys only, for clients without a keyspace
    #[value(name = "1-txn")]
    V1Transactional,
}

impl Api {
    /// Returns the name of the version, as in `--api-version` and in the replicated state.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::V2 => "2",
            Self::V1Raw => "1-raw",
            Self::V1Transactional => "1-txn",
        }
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let all = Self::value_variants().iter();
        all.copied().find(|api| api.name().as_bytes() == bytes)
    }
}
