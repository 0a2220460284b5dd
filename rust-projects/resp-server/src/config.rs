//! The settings of a server.

use std::time::Duration;

use secrets::Secret;

/// Command-line options that both servers have.
#[derive(Debug, Clone, Copy, clap::Args)]
pub struct ClientOptions {
    /// Memory for the requests, replies and transactions of all clients together, in MiB; above it, the largest connections are closed
    #[arg(long, value_name = "MIB", default_value_t = Self::default().max_client_memory_mib, value_parser = clap::value_parser!(u32).range(16..))]
    pub max_client_memory_mib: u32,

    /// Minimum duration of the commands that SLOWLOG shows, in milliseconds
    #[arg(long, value_name = "MS", default_value_t = Self::default().slowlog_ms)]
    pub slowlog_ms: u32,
}

impl Default for ClientOptions {
    fn default() -> Self {
        Self {
            max_client_memory_mib: 1024,
            slowlog_ms: 10,
        }
    }
}

impl ClientOptions {
    /// Returns the memory budget of all connections together, in bytes.
    pub fn max_memory_bytes(&self) -> usize {
        (self.max_client_memory_mib as usize).saturating_mul(1 << 20)
    }

    pub(crate) fn slowlog_threshold(&self) -> Duration {
        Duration::from_millis(self.slowlog_ms.into())
    }
}

/// The settings of a server.
#[derive(Debug, Clone, Default)]
pub struct Config {
    /// The port on which the server listens, for INFO and CONFIG GET.
    pub port: u16,
    /// Maximum number of open connections. Further clients get an error reply and are disconnected, unless the server can close a connection that
    /// has not authenticated.
    pub max_connections: usize,
    /// Time after which a connection without any traffic is closed; `None` to keep it open.
    pub idle_timeout: Option<Duration>,
    /// Password that clients must send first; `None` if they need none.
    pub password: Option<Secret>,
    /// Limits on the requests of authenticated clients.
    pub limits: wire::Limits,
    /// The memory budget and the threshold of the slow log.
    pub options: ClientOptions,
}
