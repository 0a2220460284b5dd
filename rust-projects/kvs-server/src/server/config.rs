//! The command line of `kvs-server`, and the validated configuration made from it.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::thread;
use std::time::Duration;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Parser, ValueEnum};
use secrets::{Secret, SecretError};
use storage::{EngineKind, SyncPolicy};

/// Default address of the server and of the client.
pub const DEFAULT_ADDR: &str = "127.0.0.1:4000";

const EXAMPLES: &str = "\
Examples:
  kvs-server                                 durable store in ./kvs-data, on port 4000
  kvs-server --data-dir data --sync interval faster; a power cut may lose the last second
  kvs-server --addr 0.0.0.0:4000 --password-file password
  kvs-server --port 6379 --engine sled --data-dir sled-data
  redis-cli -p 4000 SET greeting hello       any Redis client can use it

Exit codes: 0 stopped as asked, 1 failed, 2 wrong command line.";

/// A durable key-value server for Redis clients.
#[derive(Debug, Parser)]
#[command(name = "kvs-server", version, after_help = EXAMPLES)]
pub struct Args {
    /// Address to listen on; port 0 picks a free port. An address that other machines can reach
    /// needs a password
    #[arg(long, value_name = "HOST:PORT", default_value = DEFAULT_ADDR, value_parser = command_line::address)]
    pub addr: SocketAddr,

    /// Port to listen on, instead of the port of --addr
    // Kubernetes sets the usual variable KVS_SERVER_PORT to a URL if a service has this name.
    #[arg(short, long, value_name = "N", env = "KVS_SERVER_LISTEN_PORT")]
    pub port: Option<u16>,

    /// Storage engine; fjall needs a build with `--features fjall` [default: the engine of the
    /// existing data, else kvs]
    #[arg(long, value_name = "ENGINE", value_parser = engine_parser())]
    pub engine: Option<EngineKind>,

    /// Data directory, created if missing
    #[arg(long, value_name = "DIR", default_value = "kvs-data")]
    pub data_dir: PathBuf,

    /// Experimental: keep the data in a cluster that several servers can share. Tested with
    /// kvs-node, never with a real TiKV. Needs a build with `--features tikv`
    #[arg(long, value_name = "tikv://HOST:PORT/NAMESPACE",
        conflicts_with_all = ["engine", "data_dir", "sync", "sync_interval_ms", "max_memory", "metrics_addr"])]
    pub store: Option<storage_tikv::Address>,

    /// Let the cluster of --store remove versions that were replaced ten minutes ago. Affects all
    /// its applications; do not use it with TiDB
    #[arg(long, requires = "store")]
    pub store_gc: bool,

    /// When writes are flushed to the disk
    #[arg(long, value_enum, default_value_t = Sync::Always)]
    pub sync: Sync,

    /// Period of `--sync interval`, in milliseconds
    #[arg(long, value_name = "MS", default_value_t = 1000, value_parser = clap::value_parser!(u64).range(1..=3_600_000))]
    pub sync_interval_ms: u64,

    /// File with the clients' password in its first line; only its owner may have access
    #[arg(long, value_name = "FILE")]
    pub password_file: Option<PathBuf>,

    /// Maximum number of connections; further clients get an error
    #[arg(long, value_name = "N", default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..))]
    pub max_connections: u32,

    /// Limits for Redis clients.
    #[command(flatten)]
    pub clients: resp_server::ClientOptions,

    /// Maximum length of a value, in bytes
    #[arg(long, value_name = "BYTES", default_value_t = 512 << 20, value_parser = clap::value_parser!(u64).range(1..=512 << 20))]
    pub max_value_bytes: u64,

    /// Number of threads that serve connections [default: half the processors, at least 1]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=256))]
    pub threads: Option<u16>,

    /// Time without traffic after which a connection is closed, in seconds; 0 for never
    #[arg(long, value_name = "SECONDS", default_value_t = 0)]
    pub idle_timeout_s: u64,

    /// Address for metrics and health checks over HTTP: /metrics for Prometheus, /healthz, /livez
    /// [default: no metrics]
    #[arg(long, value_name = "HOST:PORT", value_parser = command_line::address)]
    pub metrics_addr: Option<SocketAddr>,

    /// Allow a --metrics-addr that other machines can reach; metrics have no password
    #[arg(long, requires = "metrics_addr")]
    pub metrics_public: bool,

    /// Log level: error, warn, info, debug or trace; or a filter such as `warn,kvs_server=debug`
    #[arg(long, env = "RUST_LOG", value_name = "LEVEL", default_value = "info", value_parser = command_line::log_filter)]
    pub log_level: String,
}

/// The policies that `--sync` can select.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Sync {
    /// Before a write is acknowledged
    Always,
    /// In the background, every `--sync-interval-ms`
    #[value(alias = "everysec")]
    Interval,
    /// When the operating system decides
    #[value(alias = "no")]
    Never,
}

fn engine_parser() -> impl TypedValueParser<Value = EngineKind> {
    PossibleValuesParser::new(EngineKind::ALL.map(EngineKind::name))
        .try_map(|name| name.parse::<EngineKind>())
}

/// The validated configuration of a server.
#[derive(Debug, Clone)]
pub struct Config {
    /// Address to listen on.
    pub addr: SocketAddr,
    /// Address for metrics and health checks; `None` for no metrics.
    pub metrics_addr: Option<SocketAddr>,
    /// The storage engine; `None` selects the engine of the existing data.
    pub engine: Option<EngineKind>,
    /// The cluster that stores the data; `None` if the server uses its data directory.
    pub store: Option<storage_tikv::Address>,
    /// True if this server moves the safe point of garbage collection in that cluster.
    pub collects_garbage: bool,
    /// Settings that only tests use.
    pub store_test: Option<StoreTest>,
    /// The data directory.
    pub data_dir: PathBuf,
    /// When writes are synced to the disk.
    pub sync: SyncPolicy,
    /// Password that clients must send first; `None` if they need none.
    pub password: Option<Secret>,
    /// Maximum number of connections.
    pub max_connections: usize,
    /// The memory budget and the threshold of the slow log.
    pub clients: resp_server::ClientOptions,
    /// Maximum length of a value, in bytes.
    pub max_value_bytes: usize,
    /// Number of threads that serve connections.
    pub threads: usize,
    /// Time without traffic after which a connection is closed; `None` for never.
    pub idle_timeout: Option<Duration>,
}

/// The clock and the limits of a server with `--store` in a test. Such a server leaves expired keys
/// in the cluster.
#[derive(Debug, Clone, Copy)]
pub struct StoreTest {
    /// Converts a timestamp of the cluster to the time in milliseconds since 1970.
    pub clock: fn(u64) -> u64,
    /// Maximum size of the changes of a request, in bytes.
    pub batch_bytes: usize,
    /// Maximum size of a reply, in bytes.
    pub reply_bytes: usize,
}

/// Reasons why a configuration is refused. Each message says how to correct the configuration.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The address can be reached from other machines, and there is no password.
    #[error(
        "--addr {addr} can be reached from other machines: set a password with --password-file FILE, or listen on 127.0.0.1"
    )]
    OpenToTheWorld {
        /// The address that other machines can reach.
        addr: SocketAddr,
    },
    /// Other machines can reach the address for metrics, but `--metrics-public` is missing.
    #[error(
        "--metrics-addr {0} can be reached from other machines, and metrics have no password: use a loopback address, or add --metrics-public"
    )]
    MetricsNotLoopback(SocketAddr),
    /// The password file can't be used.
    #[error("--password-file: {0}")]
    Password(#[from] SecretError),
}

impl Config {
    /// Checks `args`.
    ///
    /// # Errors
    /// [`ConfigError`] if the options are not safe or can't be used.
    pub fn new(args: &Args) -> Result<Self, ConfigError> {
        let password = args
            .password_file
            .as_deref()
            .map(Secret::read)
            .transpose()?;
        let mut addr = args.addr;
        addr.set_port(args.port.unwrap_or(addr.port()));
        if password.is_none() && !is_loopback(addr) {
            return Err(ConfigError::OpenToTheWorld { addr });
        }
        if let Some(addr) = args.metrics_addr
            && !is_loopback(addr)
            && !args.metrics_public
        {
            return Err(ConfigError::MetricsNotLoopback(addr));
        }
        Ok(Self {
            metrics_addr: args.metrics_addr,
            addr,
            engine: args.engine,
            store: args.store.clone(),
            collects_garbage: args.store_gc,
            store_test: None,
            data_dir: args.data_dir.clone(),
            sync: match args.sync {
                Sync::Always => SyncPolicy::Always,
                Sync::Interval => {
                    SyncPolicy::Interval(Duration::from_millis(args.sync_interval_ms))
                }
                Sync::Never => SyncPolicy::Never,
            },
            password,
            max_connections: args.max_connections as usize,
            clients: args.clients,
            max_value_bytes: usize::try_from(args.max_value_bytes).unwrap_or(usize::MAX),
            threads: args.threads.map_or_else(default_threads, usize::from),
            idle_timeout: (args.idle_timeout_s > 0)
                .then(|| Duration::from_secs(args.idle_timeout_s)),
        })
    }

    /// Returns the settings for the connections of a server that listens on `port`.
    pub(crate) fn for_connections(&self, port: u16) -> resp_server::Config {
        resp_server::Config {
            port,
            max_connections: self.max_connections,
            connection_bytes: resp_server::CONNECTION_BYTES,
            idle_timeout: self.idle_timeout,
            password: self.password.clone(),
            limits: resp::Limits {
                // The limit also applies to names of commands, keys and options, so it must not be
                // too small for them.
                max_arg_bytes: self.max_value_bytes.max(64 << 10),
                max_request_bytes: self.max_message_bytes(),
                ..resp::Limits::default()
            },
            options: self.clients,
        }
    }

    /// Returns the maximum size of a request or a reply in bytes: half of the memory budget,
    /// because the server needs a copy of each message. One more MiB is added, so that a value
    /// of this size fits together with its key.
    pub(crate) fn max_message_bytes(&self) -> usize {
        self.clients.client_memory_bytes() / 2 + (1 << 20)
    }
}

pub(super) fn is_loopback(addr: SocketAddr) -> bool {
    addr.ip().to_canonical().is_loopback()
}

/// Returns half the number of processors. The other half is for the committer, compaction and,
/// often, the client.
fn default_threads() -> usize {
    let processors = thread::available_parallelism().map_or(1, usize::from);
    (processors / 2).max(1)
}

/// Returns the name of a sync policy on the command line.
pub(crate) fn sync_name(policy: SyncPolicy) -> &'static str {
    match policy {
        SyncPolicy::Always => "always",
        SyncPolicy::Interval(_) => "interval",
        SyncPolicy::Never => "never",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(flags: &[&str]) -> Result<Config, ConfigError> {
        let args = Args::try_parse_from([&["kvs-server"], flags].concat()).unwrap();
        Config::new(&args)
    }

    #[test]
    fn public_metrics_address_must_be_allowed_explicitly() {
        let error = config(&["--metrics-addr=0.0.0.0:0"]).unwrap_err();
        assert!(error.to_string().contains("--metrics-public"), "{error}");
        config(&["--metrics-addr=0.0.0.0:0", "--metrics-public"]).unwrap();
    }

    #[test]
    fn default_server_syncs_each_write_and_listens_locally() {
        let config = config(&[]).unwrap();
        assert_eq!(config.addr.to_string(), DEFAULT_ADDR);
        assert_eq!(config.sync, SyncPolicy::Always);
        assert_eq!(config.engine, None);
        assert!(config.threads >= 1);
    }

    #[test]
    fn address_reachable_from_other_machines_needs_a_password() {
        for addr in ["0.0.0.0:0", "[::]:0", "10.0.0.1:0", "[::ffff:10.0.0.1]:0"] {
            let error = config(&["--addr", addr]).unwrap_err();
            assert!(error.to_string().contains("--password-file"), "{error}");
        }
        for addr in [
            "127.0.0.1:0",
            "127.1.2.3:0",
            "[::1]:0",
            "[::ffff:127.0.0.1]:0",
        ] {
            config(&["--addr", addr]).unwrap();
        }
    }
}
