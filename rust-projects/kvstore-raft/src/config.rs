//! The configuration of a node.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use clap::builder::TypedValueParser;
use command_line::address;
use raft::NodeId;
use storage::pool::MemoryPool;

use crate::auth::access::Access;
use crate::auth::tls::split_address;

/// The configuration of a node.
#[derive(Debug, Clone, clap::Args)]
pub struct Config {
    /// Numeric ID of this node. Never reuse the ID of a removed node
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
    pub id: NodeId,
    /// Name of the cluster; the node rejects peers from other clusters [default: the name in the
    /// data directory, else keyproof]
    #[arg(long, value_name = "NAME", value_parser = cluster_name)]
    #[arg(help_heading = "Cluster")]
    pub cluster: Option<String>,
    /// Data directory, created if missing
    #[arg(long, value_name = "DIR")]
    pub data_dir: PathBuf,
    /// Address advertised to Redis Sentinel and Cluster clients, for example behind NAT [default:
    /// --addr, with the advertised peer host in place of 0.0.0.0]
    #[arg(long, value_name = "HOST:PORT", value_parser = connectable)]
    #[arg(help_heading = "Network")]
    pub advertise_addr: Option<String>,
    /// Address to listen on for other nodes and kvs-admin. An address that other machines can
    /// reach needs --tls-cert, --tls-key and --tls-ca. The node waits until a host name
    /// resolves
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:2379", value_parser = listening)]
    pub peer_addr: String,
    /// Address to which other nodes and kvs-admin connect [default: this node's entry in --peer,
    /// else --peer-addr]
    #[arg(long, value_name = "HOST:PORT", value_parser = connectable)]
    #[arg(help_heading = "Network")]
    pub advertise_peer_addr: Option<String>,
    /// Address to listen on for TiKV clients, with the certificates of --peer-addr [default:
    /// --peer-addr if it is a loopback address, else none]
    #[arg(long, value_name = "HOST:PORT", value_parser = listening)]
    #[arg(help_heading = "Network")]
    pub tikv_addr: Option<String>,
    /// Address to which TiKV clients and other nodes send TiKV requests [default: --tikv-addr,
    /// with the advertised peer host in place of 0.0.0.0]
    #[arg(long, value_name = "HOST:PORT", value_parser = connectable)]
    #[arg(help_heading = "Network")]
    pub advertise_tikv_addr: Option<String>,
    /// Initial members, repeated or separated by commas; all nodes can get the same list. These
    /// addresses take precedence over those that the members advertise
    #[arg(long = "peer", value_name = "ID=HOST:PORT", value_delimiter = ',', value_parser = peer)]
    pub peers: Vec<(NodeId, String)>,
    /// Election timeout in milliseconds, randomised up to twice this value. Must be the same on
    /// all nodes, and longer than a round trip plus a disk write
    #[arg(long = "election-timeout-ms", value_name = "MS", default_value = "500",
        value_parser = clap::value_parser!(u64).range(10..=60_000).map(Duration::from_millis))]
    #[arg(help_heading = "Cluster")]
    pub election_timeout: Duration,
    /// Segment size of the Raft log and the storage engine, in MiB. The log is compacted when it
    /// reaches this size [default: a share of --max-memory, at most 64]
    // Compaction keeps a quarter of this size in the log, for peers that are slightly behind. While
    // a peer receives a snapshot, compaction keeps up to four times this size.
    #[arg(long = "segment-mib", value_name = "MIB",
        value_parser = clap::value_parser!(u64).range(1..=1024).map(|mib| mib << 20))]
    #[arg(help_heading = "Storage")]
    pub segment_bytes: Option<u64>,
    /// Maximum size of the value cache, in MiB. It uses only free memory [default: a quarter of
    /// --max-memory]
    #[arg(long, value_name = "MIB", help_heading = "Memory")]
    pub cache_mib: Option<u32>,
    /// Options for Redis clients.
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
    /// Address for HTTP: a status page at /, /metrics for Prometheus, /healthz and /livez
    /// [default: no metrics]
    #[arg(long, value_name = "HOST:PORT", value_parser = address)]
    #[arg(help_heading = "Monitoring")]
    pub metrics_addr: Option<SocketAddr>,
    /// Allow a --metrics-addr that other machines can reach; metrics have no password
    #[arg(long, requires = "metrics_addr")]
    #[arg(help_heading = "Monitoring")]
    pub metrics_public: bool,
    /// File with the cluster's token in its first line: at least 32 random characters. Needed to
    /// join a cluster, and to create one with certificates [default: TOKEN in the data
    /// directory; for a new cluster, ~/.keyproof-token]
    #[arg(long, value_name = "FILE", help_heading = "Security")]
    pub token_file: Option<PathBuf>,
    /// Options for TiKV clients.
    #[command(flatten)]
    pub tikv: TikvOptions,
    /// Certificates, and other rules for access.
    #[command(flatten)]
    pub access: Access,
}

impl Config {
    /// Returns the segment size of the Raft log, at which it is also compacted, in bytes.
    pub(crate) fn log_bytes(&self) -> u64 {
        let share = self.clients.memory_budget().raft_log_bytes();
        self.segment_bytes.unwrap_or(share)
    }

    /// Returns the options of a storage engine that takes its memory from `pool`.
    pub(crate) fn engine_options(&self, pool: &Arc<MemoryPool>) -> storage::kvs::Options {
        let memory = self.clients.memory_budget();
        let mut options = memory.engine_options(pool, self.cache_mib);
        options.segment_bytes = self.segment_bytes.unwrap_or(options.segment_bytes);
        options
    }

    /// Returns the limits on one request.
    pub(crate) fn request_budget(&self) -> executor::Budget {
        executor::Budget::within(
            self.clients.client_memory_bytes(),
            storage::Limits::default(),
        )
    }

    /// Returns the other initial members and their peer addresses.
    pub(crate) fn peers(&self) -> BTreeMap<NodeId, String> {
        let others = self.peers.iter().filter(|(id, _)| *id != self.id);
        others.cloned().collect()
    }
}

/// Checks an address to listen on, without resolving its host. The port may be 0.
fn listening(text: &str) -> Result<String, String> {
    match text.strip_suffix(":0") {
        Some(host) => connectable(&format!("{host}:1")).map(|_| text.to_owned()),
        None => connectable(text),
    }
}

/// Checks an address to connect to, without resolving its host.
fn connectable(text: &str) -> Result<String, String> {
    split_address(text)
        .map(|_| text.to_owned())
        .map_err(|_| "expected HOST:PORT, as in kv1.example.com:2379".to_owned())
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
    if (1..=255).contains(&name.len()) && !name.contains(char::is_control) {
        Ok(name.to_owned())
    } else {
        Err("expected 1 to 255 bytes without control characters".to_owned())
    }
}

/// The options that must be the same on all nodes, as `NAME=VALUE` separated by spaces. Nodes send
/// this text to each other.
#[derive(Clone, Debug, Default)]
pub(crate) struct CommonSettings(pub(crate) String);

impl CommonSettings {
    pub(crate) fn of(config: &Config) -> Self {
        let clients = &config.clients;
        let is_set = |is_set| if is_set { "set" } else { "unset" };

        let settings = [
            format!(
                "--election-timeout-ms={}",
                config.election_timeout.as_millis()
            ),
            format!("--max-memory={}", clients.max_memory),
            format!("--max-data-size={}", clients.data_limit_bytes()),
            format!("--max-memory-policy={}", clients.max_memory_policy.name()),
            format!(
                "--notify-keyspace-events={}",
                clients.notify_keyspace_events.unwrap_or_default()
            ),
            format!("--max-script-size={}", clients.max_script_size),
            format!("--max-script-time-ms={}", clients.max_script_time_ms),
            format!("--emulate-cluster={}", is_set(clients.emulate_cluster)),
            format!(
                "--password-file={}",
                is_set(clients.password_file.is_some())
            ),
            format!(
                "--client-tls-cert={}",
                is_set(clients.client_tls_cert.is_some())
            ),
            format!(
                "--client-tls-ca={}",
                is_set(clients.client_tls_ca.is_some())
            ),
            format!(
                "--tikv-without-password={}",
                is_set(config.access.tikv_without_password)
            ),
        ];
        Self(settings.join(" "))
    }

    /// Returns the name, this node's value and the other node's value of each option that differs.
    /// Ignores options that only one node knows.
    pub(crate) fn differences<'a>(&'a self, other: &'a str) -> impl Iterator<Item = [&'a str; 3]> {
        let options = |text: &'a str| text.split(' ').filter_map(|option| option.split_once('='));
        options(&self.0).filter_map(move |(name, here)| {
            let (_, there) = options(other).find(|&(other_name, _)| other_name == name)?;
            (here != there).then_some([name, here, there])
        })
    }
}

/// The options of a node that concern only TiKV clients.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct TikvOptions {
    /// For tests of TiKV clients: a split key, at which the node reports a region boundary; repeat
    /// for more. Write a byte such as zero as %00
    #[arg(long, value_name = "KEY", value_parser = |text: &str| unescape(text).map(|_| text.to_owned()))]
    #[arg(help_heading = "Testing TiKV clients")]
    pub split_at: Vec<String>,
    /// Time after which the regions of --split-at split or merge, in milliseconds [default: never]
    #[arg(long, value_name = "MS", requires = "split_at", value_parser = clap::value_parser!(u64).range(10..))]
    #[arg(help_heading = "Testing TiKV clients")]
    pub split_interval_ms: Option<u64>,
    /// For tests of TiKV clients: drop the protections that TiKV lacks, and inject the faults that
    /// FILE lists (see the module `imitation`). Careless clients can then lose data
    #[arg(
        long,
        value_name = "FILE",
        require_equals = true,
        hide = true,
        hide_env = true
    )]
    pub imitate_tikv: Option<Option<PathBuf>>,
}

impl TikvOptions {
    /// Returns the options as arguments for another node.
    pub(crate) fn arguments(&self) -> impl Iterator<Item = String> {
        let keys = self.split_at.iter().map(|key| format!("--split-at={key}"));
        let imitation = self.imitate_tikv.as_ref().map(|faults| match faults {
            Some(path) => format!("--imitate-tikv={}", path.display()),
            None => "--imitate-tikv".to_owned(),
        });
        let interval = self
            .split_interval_ms
            .map(|ms| format!("--split-interval-ms={ms}"));

        keys.chain(imitation).chain(interval)
    }

    /// Returns the boundaries of `--split-at`, for clients without a keyspace and for both kinds of
    /// keys in the keyspace.
    pub(crate) fn splits(&self) -> Splits {
        let keys = self.split_at.iter().flat_map(|text| unescape(text));
        let in_keyspaces = keys.flat_map(|key| {
            [&b""[..], b"r\0\0\0", b"x\0\0\0"].map(|prefix| [prefix, &key].concat())
        });
        Splits::new(in_keyspaces, self.split_interval_ms)
    }
}

/// The keys at which a node shows boundaries between regions to TiKV clients.
#[derive(Clone, Debug, Default)]
pub(crate) struct Splits {
    /// The keys in memory-comparable form, sorted.
    pub(crate) keys: Vec<Bytes>,
    /// Time after which the node chooses other boundaries among `keys`, in milliseconds. With
    /// `None`, each key is always a boundary.
    pub(crate) interval_ms: Option<u64>,
}

impl Splits {
    pub(crate) fn new(keys: impl Iterator<Item = Vec<u8>>, interval_ms: Option<u64>) -> Self {
        let keys: BTreeSet<_> = keys
            .map(|key| percolator::memcomparable_key(&key))
            .collect();
        Self {
            keys: keys.into_iter().map(Bytes::from).collect(),
            interval_ms,
        }
    }
}

/// Replaces each `%` and the two hexadecimal digits after it by a byte.
fn unescape(text: &str) -> Result<Vec<u8>, String> {
    let mut parts = text.split('%');
    let mut key = parts.next().unwrap_or_default().as_bytes().to_vec();
    for part in parts {
        let byte = part
            .get(..2)
            .and_then(|hex| u8::from_str_radix(hex, 16).ok());
        key.push(byte.ok_or("expected two hexadecimal digits after %, as in %00")?);
        key.extend(&part.as_bytes()[2..]);
    }

    match key.first() {
        None | Some(0xff) => {
            Err("expected a key that is not empty and does not begin with %ff".into())
        }
        Some(_) => Ok(key),
    }
}
