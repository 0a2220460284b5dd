//! The command line of `kvs-server`, and the validated configuration made from it.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Parser, ValueEnum};
use commands::restrictions::Restrictions;
use executor::Budget;
use storage::{EngineKind, Limits, SyncPolicy};

const EXAMPLES: &str = "\
Examples:
  kvs-server                             durable, in ./kvs-data, on port 4000
  kvs-server --sync interval             a power cut may lose the last second
  kvs-server --config kvs.conf --addr 127.0.0.1:4000,/run/kvs/kvs.sock
  kvs-server --addr 0.0.0.0:4000 --password-file password
  kvs-server --port 6379 --engine sled --data-dir sled-data
  kvs-server redis.conf --loglevel warning   the arguments of redis-server, on port 6379
  redis-cli -p 4000 SET greeting hello   any Redis client can use it

Exit codes: 0 stopped as asked, 1 failed, 2 wrong command line.";

/// The default and the highest value of `--max-value-bytes`.
pub(super) const MAX_VALUE_BYTES: u64 = 512 << 20;

#[cfg(feature = "tikv")]
type StoreAddress = storage_tikv::Address;
/// Any text: a server without the feature only says how to get it.
#[cfg(not(feature = "tikv"))]
type StoreAddress = String;

/// A durable key-value server for Redis clients.
#[derive(Debug, Parser)]
#[command(name = "kvs-server", version, after_help = EXAMPLES, arg = command_line::config_option())]
#[command(override_usage = "kvs-server [REDIS_CONF]... [OPTIONS]")]
#[command(args_override_self = true)]
// `parse_args` translates `tls-ca-cert-file`, because its meaning depends on `tls-auth-clients`.
#[command(mut_arg("client_tls_ca", |option| option.alias(None)))]
#[command(mut_arg("addr", without_default))]
pub struct Args {
    /// Options for Redis clients.
    #[command(flatten)]
    pub clients: resp_server::ClientOptions,

    /// Storage engine; fjall needs `cargo xtask install --fjall` [default: the engine of the
    /// existing data, else kvs]
    #[arg(long, value_name = "ENGINE", value_parser = engine_parser())]
    pub engine: Option<EngineKind>,

    /// Data directory, created if missing [default: kvs-data]
    #[arg(long, alias = "dir", value_name = "DIR")]
    pub data_dir: Option<PathBuf>,

    /// Name of the RDB file that SAVE and BGSAVE write; a file name, not a path
    #[arg(long, value_name = "NAME", default_value = "dump.rdb", value_parser = file_name)]
    #[arg(help_heading = "Storage")]
    pub dbfilename: PathBuf,

    /// Experimental: keep the data in a cluster that several servers can share. Needs the
    /// build of `cargo xtask install`
    #[arg(long, value_name = "tikv://HOST:PORT/NAMESPACE",
        conflicts_with_all = ["engine", "data_dir", "sync", "sync_interval_ms", "max_memory_policy", "max_data_size", "cache_mib"])]
    #[arg(help_heading = "External store (experimental)")]
    pub store: Option<StoreAddress>,

    /// Let the --store cluster garbage-collect MVCC versions superseded over ten minutes ago.
    /// Pass it to every server. Affects all the cluster's applications; do not use it with TiDB
    #[arg(long, requires = "store")]
    #[arg(help_heading = "External store (experimental)")]
    pub store_gc: bool,

    /// Timeout for requests to the --store cluster, for example during a leader election
    #[arg(long, value_name = "SECONDS", requires = "store", default_value_t = 40, value_parser = clap::value_parser!(u64).range(1..=3600))]
    #[arg(help_heading = "External store (experimental)")]
    pub store_timeout: u64,

    /// When to fsync writes
    #[arg(long, value_enum, ignore_case = true, default_value_t = Sync::Always)]
    pub sync: Sync,

    /// Period of `--sync interval`, in milliseconds
    #[arg(long, value_name = "MS", default_value_t = 1000, value_parser = clap::value_parser!(u64).range(1..=3_600_000))]
    pub sync_interval_ms: u64,

    /// Maximum size of the kvs engine's value cache, in MiB. It uses only free memory [default: a
    /// quarter of --max-memory]
    #[arg(long, value_name = "MIB", help_heading = "Memory")]
    pub cache_mib: Option<u32>,

    /// Maximum length of a value, in bytes
    #[arg(long, value_name = "BYTES", default_value_t = MAX_VALUE_BYTES, value_parser = clap::value_parser!(u64).range(1..=MAX_VALUE_BYTES))]
    #[arg(help_heading = "Storage")]
    pub max_value_bytes: u64,

    /// Number of threads that serve connections [default: half the CPUs, at least 1]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=256))]
    #[arg(help_heading = "Connections")]
    pub threads: Option<u16>,

    /// Address for metrics and health checks over HTTP: /metrics for Prometheus, /healthz, /livez
    /// [default: no metrics]
    #[arg(long, value_name = "HOST:PORT", value_parser = command_line::address)]
    #[arg(help_heading = "Monitoring")]
    pub metrics_addr: Option<SocketAddr>,

    /// Allow a --metrics-addr that other machines can reach; metrics have no password
    #[arg(long, requires = "metrics_addr", help_heading = "Monitoring")]
    pub metrics_public: bool,

    /// Log level: error, warn, info, debug or trace; or a filter such as `warn,kvs_server=debug`
    #[arg(long, env = "RUST_LOG", value_name = "LEVEL", default_value = "info", value_parser = command_line::log_filter)]
    pub log_level: String,

    /// The users and the disabled commands of Redis's directives.
    #[arg(skip)]
    pub restrictions: Restrictions,

    /// Lines for the log about the directives of Redis that have no effect.
    #[arg(skip)]
    pub notes: Vec<String>,
}

/// The policies that `--sync` can select.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Sync {
    /// Before a write is acknowledged
    Always,
    /// In the background, every `--sync-interval-ms`
    Interval,
    /// When the operating system decides
    Never,
}

/// Leaves the default of `--addr` to [`parse_args`](super::parse_args), because it depends on the
/// directives of Redis.
fn without_default(addr: clap::Arg) -> clap::Arg {
    let help = addr.get_help().cloned().unwrap_or_default();
    let default = resp_server::DEFAULT_ADDR;
    addr.default_value(None)
        .help(format!("{help} [default: {default}]"))
}

fn file_name(name: &str) -> Result<PathBuf, &'static str> {
    let is_name = Path::new(name).file_name().is_some_and(|last| last == name);
    is_name
        .then(|| name.into())
        .ok_or("expected a file name, not a path; --data-dir sets the directory")
}

fn engine_parser() -> impl TypedValueParser<Value = EngineKind> {
    PossibleValuesParser::new(EngineKind::ALL.map(EngineKind::name))
        .try_map(|name| name.parse::<EngineKind>())
}

/// The validated configuration of a server.
#[derive(Debug, Clone)]
pub struct Config {
    /// Address for metrics and health checks; `None` for no metrics.
    pub metrics_addr: Option<SocketAddr>,
    /// The storage engine; `None` selects the engine of the existing data.
    pub engine: Option<EngineKind>,
    /// The cluster that stores the data; `None` if the server uses its data directory.
    pub store: Option<StoreAddress>,
    /// True if this server moves the safe point of garbage collection in that cluster.
    pub collects_garbage: bool,
    /// Time after which a request to that cluster gives up.
    pub store_timeout: Duration,
    /// Settings that only tests use.
    pub store_test: Option<StoreTest>,
    /// The data directory.
    pub data_dir: PathBuf,
    /// The directory in which Redis, given the same options, would look for its data.
    pub redis_dir: PathBuf,
    /// The name of the RDB file in `redis_dir`.
    pub rdb_name: PathBuf,
    /// When writes are synced to the disk.
    pub sync: SyncPolicy,
    /// Size of the engine's cache in MiB; `None` for its share of the memory budget.
    pub cache_mib: Option<u32>,
    /// The options about Redis clients.
    pub clients: resp_server::ClientOptions,
    /// The users and the disabled commands of the configuration.
    pub restrictions: Restrictions,
    /// Maximum length of a value, in bytes.
    pub max_value_bytes: usize,
    /// Number of threads that serve connections.
    pub threads: usize,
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
    /// Other machines can reach the address for metrics, but `--metrics-public` is missing.
    #[error(
        "--metrics-addr {0} can be reached from other machines, and metrics have no password: use a loopback address, or add --metrics-public"
    )]
    MetricsNotLoopback(SocketAddr),
}

impl Config {
    /// Checks `args`.
    ///
    /// # Errors
    /// [`ConfigError`] if the options are not safe or can't be used.
    pub fn new(args: &Args) -> Result<Self, ConfigError> {
        if let Some(addr) = args.metrics_addr
            && !is_loopback(addr)
            && !args.metrics_public
        {
            return Err(ConfigError::MetricsNotLoopback(addr));
        }

        Ok(Self {
            metrics_addr: args.metrics_addr,
            engine: args.engine,
            store: args.store.clone(),
            collects_garbage: args.store_gc,
            store_timeout: Duration::from_secs(args.store_timeout),
            store_test: None,
            data_dir: args.data_dir.clone().unwrap_or_else(|| "kvs-data".into()),
            redis_dir: args.data_dir.clone().unwrap_or_else(|| ".".into()),
            rdb_name: args.dbfilename.clone(),
            sync: match args.sync {
                Sync::Always => SyncPolicy::Always,
                Sync::Interval => {
                    SyncPolicy::Interval(Duration::from_millis(args.sync_interval_ms))
                }
                Sync::Never => SyncPolicy::Never,
            },
            cache_mib: args.cache_mib,
            clients: args.clients.clone(),
            restrictions: args.restrictions.clone(),
            max_value_bytes: usize::try_from(args.max_value_bytes).unwrap_or(usize::MAX),
            threads: args.threads.map_or_else(default_threads, usize::from),
        })
    }

    /// Returns the limits on the requests of authenticated clients.
    pub(crate) fn request_limits(&self) -> resp::Limits {
        resp::Limits {
            // The limit also applies to names of commands, keys and options, so it must not be
            // too small for them.
            max_arg_bytes: self.max_value_bytes.max(64 << 10),
            max_request_bytes: self.max_message_bytes(),
            ..resp::Limits::default()
        }
    }

    /// Returns the maximum size of a request or a reply, in bytes.
    pub(crate) fn max_message_bytes(&self) -> usize {
        Budget::within(self.clients.client_memory_bytes(), Limits::default()).reply_bytes
    }
}

fn is_loopback(addr: SocketAddr) -> bool {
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
        let arguments = ["kvs-server"].iter().chain(flags).map(Into::into);
        Config::new(&crate::server::parse_args(arguments.collect()).unwrap())
    }

    #[test]
    fn public_metrics_address_must_be_allowed_explicitly() {
        let error = config(&["--metrics-addr=0.0.0.0:0"]).unwrap_err();
        assert!(error.to_string().contains("--metrics-public"), "{error}");
        config(&["--metrics-addr=0.0.0.0:0", "--metrics-public"]).unwrap();
    }

    #[test]
    fn dbfilename_is_a_file_name_and_not_a_path() {
        assert_eq!(config(&[]).unwrap().rdb_name, Path::new("dump.rdb"));
        assert_eq!(
            config(&["--dbfilename=a.rdb"]).unwrap().rdb_name,
            Path::new("a.rdb")
        );
        for path in ["", ".", "..", "a/", "/a", "a/b", "./a"] {
            assert!(file_name(path).is_err(), "{path}");
        }
    }

    #[test]
    fn default_server_syncs_each_write_and_listens_locally() {
        let config = config(&[]).unwrap();
        assert_eq!(config.clients.addr[0].to_string(), "127.0.0.1:4000");
        assert_eq!(config.sync, SyncPolicy::Always);
        assert_eq!(config.engine, None);
        assert!(config.threads >= 1);
    }
}
