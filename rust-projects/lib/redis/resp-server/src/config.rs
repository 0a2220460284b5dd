//! The command-line options that `kvs-server` and `kvs-node` share.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use command_line::secrets::Secret;
use commands::acl::User;
use commands::eviction::Policy;
use commands::{KeyspaceEvents, ScriptLimits};
use tokio_rustls::TlsAcceptor;

use service::{Address, MemoryBudget, Reloading};

/// Default address of the servers and of the client.
pub const DEFAULT_ADDR: &str = "127.0.0.1:4000";

/// Highest default of `--max-connections`, as in Redis.
const DEFAULT_MAX_CONNECTIONS: usize = 10_000;
/// Approximate memory of an idle connection without and with TLS, in bytes.
const CONNECTION_BYTES: usize = 4 << 10;
const TLS_CONNECTION_BYTES: usize = 12 << 10;

/// The options about Redis clients.
#[derive(Debug, Clone, clap::Args)]
pub struct ClientOptions {
    /// Address for Redis clients: HOST:PORT, or the path of a Unix socket; repeat for more. Port 0
    /// picks a free port. An address that other machines can reach needs --password-file,
    /// --client-tls-ca or --without-password
    #[arg(long, value_name = "ADDRESS", value_delimiter = ',', default_value = DEFAULT_ADDR)]
    pub addr: Vec<Address>,

    /// Port to listen on, instead of the port of --addr
    #[arg(short, long, value_name = "N")]
    pub port: Option<u16>,

    /// Permissions of a Unix socket, in octal
    #[arg(long, alias = "unixsocketperm", value_name = "MODE", default_value = "600", value_parser = mode)]
    #[arg(help_heading = "Security")]
    pub socket_mode: u32,

    /// File with the password of the user `default` in its first line; reloaded when it changes
    #[arg(long, value_name = "FILE", help_heading = "Security")]
    pub password_file: Option<PathBuf>,

    /// The password of Redis's directive `requirepass`, in place of `password_file`.
    #[arg(skip)]
    pub password: Option<Secret>,

    /// The user `default` of a Redis configuration, if it is off or has passwords. It takes the
    /// place of `password` and `password_file`.
    #[arg(skip)]
    pub default_user: Option<Arc<User>>,

    /// Allow an --addr that other machines can reach, although clients need no password. Everyone
    /// who can connect may then read and delete all data, so use it only in a private network
    #[arg(long, help_heading = "Security")]
    pub without_password: bool,

    /// Certificate chain to present to clients, in PEM; reloaded when it changes. Clients must
    /// then use TLS, except on Unix sockets
    #[arg(long, alias = "tls-cert-file", value_name = "FILE")]
    #[arg(help_heading = "Security")]
    pub client_tls_cert: Option<PathBuf>,

    /// Private key of --client-tls-cert, in PEM
    #[arg(long, alias = "tls-key-file", value_name = "FILE")]
    #[arg(help_heading = "Security")]
    pub client_tls_key: Option<PathBuf>,

    /// Trusted certificates in PEM; clients must then present one of them, or a certificate that
    /// one of them has issued (mutual TLS)
    #[arg(long, alias = "tls-ca-cert-file", value_name = "FILE")]
    #[arg(help_heading = "Security")]
    pub client_tls_ca: Option<PathBuf>,

    /// The cipher suites that clients may use.
    #[arg(skip)]
    pub tls_suites: tls::Suites,

    /// Maximum number of Redis clients; further clients get an error [default: as many as fit into
    /// an eighth of --max-memory, up to 10000]
    #[arg(long, alias = "maxclients", value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    #[arg(help_heading = "Connections")]
    pub max_connections: Option<u32>,

    /// Idle timeout for connections, in seconds; 0 for none
    #[arg(long, alias = "timeout", value_name = "SECONDS", default_value_t = 0)]
    #[arg(help_heading = "Connections")]
    pub idle_timeout_s: u32,

    /// Answer as a Redis Cluster with one shard, for clients that support nothing else. Other
    /// clients may then refuse commands with several keys, and SELECT
    #[arg(long, help_heading = "Connections")]
    pub emulate_cluster: bool,

    /// True if the server also answers as a Redis Sentinel, as a node of a cluster does.
    #[arg(skip)]
    pub is_sentinel: bool,

    /// Memory for the requests, replies and transactions of all clients together, in MiB. Large
    /// requests wait for it; above it, they are refused, and clients that do not read are closed
    /// [default: an eighth of --max-memory, from 32 to 1024]
    #[arg(long, value_name = "MIB", value_parser = clap::value_parser!(u32).range(16..))]
    #[arg(help_heading = "Memory")]
    pub max_client_memory_mib: Option<u32>,

    /// Minimum duration of the commands that SLOWLOG shows, in microseconds; -1 for none
    #[arg(long, value_name = "MICROS", default_value_t = Self::default().slowlog_log_slower_than)]
    #[arg(allow_negative_numbers = true, value_parser = clap::value_parser!(i64).range(-1..))]
    #[arg(help_heading = "Monitoring")]
    pub slowlog_log_slower_than: i64,

    /// Number of commands that SLOWLOG keeps
    #[arg(long, value_name = "N", default_value_t = Self::default().slowlog_max_len)]
    #[arg(help_heading = "Monitoring")]
    pub slowlog_max_len: u32,

    /// Keyspace events to publish, in Redis's letters, such as KEA for all [default: none]
    #[arg(long, value_name = "LETTERS", help_heading = "Monitoring")]
    pub notify_keyspace_events: Option<KeyspaceEvents>,

    /// Memory budget of the process, in bytes or with the unit kb, mb or gb; 0 for the memory of
    /// the container or the machine. It limits the number of keys. The values are on disk, and
    /// count only with an eviction policy: see --max-data-size
    #[arg(long, alias = "maxmemory", value_name = "SIZE", default_value_t = 0, value_parser = parse_size)]
    #[arg(help_heading = "Memory")]
    pub max_memory: u64,

    /// Maximum size of all keys and values, in bytes or with the unit kb, mb or gb; 0 for no
    /// limit. `auto` means --max-memory if there is an eviction policy, and else no limit
    #[arg(long, value_name = "SIZE", default_value = "auto")]
    #[arg(help_heading = "Memory")]
    pub max_data_size: DataSize,

    /// Eviction policy at --max-memory and --max-data-size: evict nothing (writes fail), the least
    /// recently used keys (LRU), or those that expire first
    #[arg(long, alias = "maxmemory-policy", value_name = "POLICY", default_value = Policy::default().name(), value_parser = policy())]
    #[arg(ignore_case = true, help_heading = "Memory")]
    pub max_memory_policy: Policy,

    /// Maximum length of a script, in bytes or with the unit kb, mb or gb
    #[arg(long, value_name = "SIZE", default_value_t = Self::default().max_script_size, value_parser = parse_size)]
    #[arg(help_heading = "Scripts")]
    pub max_script_size: u64,

    /// Timeout after which a script or a transaction is aborted without effect, in milliseconds
    #[arg(long, value_name = "MS", default_value_t = Self::default().max_script_time_ms, value_parser = clap::value_parser!(u32).range(1..))]
    #[arg(help_heading = "Scripts")]
    pub max_script_time_ms: u32,
}

impl Default for ClientOptions {
    fn default() -> Self {
        let scripts = ScriptLimits::default();
        Self {
            addr: DEFAULT_ADDR.parse().into_iter().collect(),
            port: None,
            socket_mode: 0o600,
            password_file: None,
            password: None,
            default_user: None,
            without_password: false,
            client_tls_cert: None,
            client_tls_key: None,
            client_tls_ca: None,
            tls_suites: tls::Suites::default(),
            max_connections: None,
            idle_timeout_s: 0,
            emulate_cluster: false,
            is_sentinel: false,
            max_client_memory_mib: None,
            slowlog_log_slower_than: 10_000,
            slowlog_max_len: 128,
            notify_keyspace_events: None,
            max_memory: 0,
            max_data_size: DataSize::Auto,
            max_memory_policy: Policy::default(),
            max_script_size: scripts.text_bytes as u64,
            max_script_time_ms: scripts.time.as_millis() as u32,
        }
    }
}

impl ClientOptions {
    /// Returns the memory budget with which the server starts.
    pub fn memory_budget(&self) -> MemoryBudget {
        MemoryBudget::new(self.max_memory)
    }

    /// Returns the limit on the data with which the server starts, in bytes; 0 for none.
    pub fn data_limit_bytes(&self) -> u64 {
        self.max_data_size
            .bytes(self.max_memory, self.max_memory_policy)
    }

    /// Returns the memory budget of all connections together, in bytes.
    pub fn client_memory_bytes(&self) -> usize {
        match self.max_client_memory_mib {
            Some(mib) => (mib as usize).saturating_mul(1 << 20),
            None => self.memory_budget().client_bytes(),
        }
    }

    /// Returns the memory that each connection costs even while it is idle, in bytes.
    pub(crate) fn connection_bytes(&self) -> usize {
        match self.client_tls_cert {
            Some(_) => TLS_CONNECTION_BYTES,
            None => CONNECTION_BYTES,
        }
    }

    /// Returns the number of connections that the memory budget covers.
    pub(crate) fn covered_connections(&self) -> usize {
        self.memory_budget().client_bytes() / self.connection_bytes()
    }

    /// Returns `--max-connections`, or its default.
    pub(crate) fn connection_limit(&self) -> u32 {
        let covered = self.covered_connections();
        let default = covered.min(DEFAULT_MAX_CONNECTIONS) as u32;
        self.max_connections.unwrap_or(default)
    }

    /// Returns true if clients need a password or a certificate. TLS alone accepts every client.
    pub fn authenticates_clients(&self) -> bool {
        self.has_password() || self.client_tls_ca.is_some()
    }

    /// Returns true if clients must log in.
    pub fn has_password(&self) -> bool {
        self.password_file.is_some() || self.password.is_some() || self.default_user.is_some()
    }

    /// Returns the first address that is not a Unix socket.
    pub fn tcp_addr(&self) -> Option<SocketAddr> {
        self.addresses().find_map(|address| address.tcp())
    }

    /// Returns the kind of server that HELLO and INFO report.
    pub(crate) fn mode(&self) -> &'static str {
        if self.emulate_cluster {
            "cluster"
        } else {
            "standalone"
        }
    }

    pub(crate) fn addresses(&self) -> impl Iterator<Item = Address> {
        self.addr.iter().map(|address| address.with_port(self.port))
    }

    pub(crate) fn read_password(&self) -> Result<Option<Reloading<Secret>>, String> {
        if let Some(password) = self.password.clone() {
            let load = move || Ok(password.clone());
            return Reloading::new("the password", Vec::new(), load).map(Some);
        }

        let Some(path) = self.password_file.clone() else {
            return Ok(None);
        };
        let paths = vec![path.clone()];
        let load = move || Secret::read(&path).map_err(|error| format!("--password-file: {error}"));
        Reloading::new("the password", paths, load).map(Some)
    }

    pub(crate) fn read_certificates(&self) -> Result<Option<Reloading<TlsAcceptor>>, String> {
        let files = [
            &self.client_tls_cert,
            &self.client_tls_key,
            &self.client_tls_ca,
        ]
        .map(Option::clone);
        let paths = files.iter().flatten().cloned().collect();
        match files {
            [None, None, None] => Ok(None),
            [Some(cert), Some(key), ca] => {
                let suites = self.tls_suites.clone();
                let load = move || tls::client_acceptor(&cert, &key, ca.as_deref(), &suites);
                Reloading::new("the certificates for clients", paths, load).map(Some)
            }
            _ => Err(
                "--client-tls-cert and --client-tls-key must be used together: pass all or none"
                    .to_owned(),
            ),
        }
    }
}

/// The setting `max-data-size`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DataSize {
    /// As in Redis, a cache holds no more data than `maxmemory`. Any other store has no limit.
    Auto,
    /// A limit in bytes; 0 for none.
    Bytes(u64),
}

impl DataSize {
    /// Returns the limit in bytes, given the settings `maxmemory` and `maxmemory-policy`; 0 for
    /// none.
    #[inline]
    pub(crate) fn bytes(self, max_memory: u64, policy: Policy) -> u64 {
        match self {
            Self::Bytes(bytes) => bytes,
            Self::Auto if policy == Policy::NoEviction => 0,
            Self::Auto => max_memory,
        }
    }
}

impl FromStr for DataSize {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text.eq_ignore_ascii_case("auto") {
            Ok(Self::Auto)
        } else {
            parse_size(text).map(Self::Bytes)
        }
    }
}

fn mode(text: &str) -> Result<u32, &'static str> {
    let mode = u32::from_str_radix(text, 8)
        .ok()
        .filter(|&mode| mode <= 0o777);

    // As in Redis, 0 selects the default.
    match mode.ok_or("expected three octal digits, as in 660")? {
        0 => Ok(ClientOptions::default().socket_mode),
        mode => Ok(mode),
    }
}

/// Parses a number of bytes. As in Redis, `1kb` is 1024 bytes, and `1k` is 1000.
///
/// # Errors
/// A message for the user.
pub fn parse_size(text: &str) -> Result<u64, &'static str> {
    const EXPECTED: &str = "expected a whole number with the unit kb, mb or gb, as in 512mb";
    let digits = text.trim_end_matches(char::is_alphabetic);
    let unit = match &*text[digits.len()..].to_ascii_lowercase() {
        "" | "b" => 1,
        "k" => 1000,
        "m" => 1_000_000,
        "g" => 1_000_000_000,
        "kb" | "kib" => 1 << 10,
        "mb" | "mib" => 1 << 20,
        "gb" | "gib" => 1 << 30,
        _ => return Err(EXPECTED),
    };

    let number: u64 = digits.parse().map_err(|_| EXPECTED)?;
    number.checked_mul(unit).ok_or("the size is too large")
}

fn policy() -> impl TypedValueParser<Value = Policy> {
    PossibleValuesParser::new(Policy::ALL.map(Policy::name)).try_map(|name| {
        let mut all = Policy::ALL.into_iter();
        all.find(|policy| policy.name().eq_ignore_ascii_case(&name))
            .ok_or("unknown policy")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_connection_limit_follows_the_budget_and_tls() {
        let small = ClientOptions {
            max_memory: 256 << 20,
            ..ClientOptions::default()
        };
        assert_eq!(small.connection_limit(), 8192);

        let mut with_tls = small;
        with_tls.client_tls_cert = Some("node.crt".into());
        assert_eq!(with_tls.connection_limit(), 2730);

        with_tls.max_connections = Some(5000);
        assert_eq!(with_tls.connection_limit(), 5000);
    }

    #[test]
    fn size_is_a_whole_number_with_an_optional_unit() {
        assert_eq!(
            ["7", "2KB", "3GiB"].map(parse_size),
            [7, 2048, 3 << 30].map(Ok)
        );
        for wrong in ["", "mb", "-1", "1.5gb", "1x", "99999999999gb"] {
            assert!(parse_size(wrong).is_err(), "{wrong}");
        }
    }
}
