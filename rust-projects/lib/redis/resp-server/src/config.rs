//! The settings of a server.

use std::time::Duration;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use commands::eviction::{MemoryLimit, Policy};
use secrets::Secret;

/// Approximate memory of a connection without TLS: its task, its session, and the buffers that are
/// too small to be counted.
pub const CONNECTION_BYTES: usize = 32 << 10;
/// Approximate memory of a connection with TLS.
pub const TLS_CONNECTION_BYTES: usize = CONNECTION_BYTES + (24 << 10);

/// Command-line options that both servers have.
#[derive(Debug, Clone, Copy, clap::Args)]
pub struct ClientOptions {
    /// Memory for the requests, replies and transactions of all clients together, in MiB; above
    /// it, the largest connections are closed
    #[arg(long, value_name = "MIB", default_value_t = Self::default().max_client_memory_mib, value_parser = clap::value_parser!(u32).range(16..))]
    pub max_client_memory_mib: u32,

    /// Minimum duration of the commands that SLOWLOG shows, in milliseconds
    #[arg(long, value_name = "MS", default_value_t = Self::default().slowlog_ms)]
    pub slowlog_ms: u32,

    /// Maximum size of all Redis keys and values, in bytes or with the unit kb, mb or gb; 0 for no
    /// limit
    #[arg(long, alias = "maxmemory", value_name = "SIZE", default_value_t = 0, value_parser = size)]
    pub max_memory: u64,

    /// Keys to remove above --max-memory: none (writes fail), the least recently used, or those
    /// that expire first
    #[arg(long, alias = "maxmemory-policy", value_name = "POLICY", default_value = Policy::default().name(), value_parser = policy())]
    pub max_memory_policy: Policy,
}

impl Default for ClientOptions {
    fn default() -> Self {
        Self {
            max_client_memory_mib: 1024,
            slowlog_ms: 10,
            max_memory: 0,
            max_memory_policy: Policy::default(),
        }
    }
}

impl ClientOptions {
    /// Returns the memory budget of all connections together, in bytes.
    pub fn client_memory_bytes(&self) -> usize {
        (self.max_client_memory_mib as usize).saturating_mul(1 << 20)
    }

    /// Returns the limit on the size of the data, or `None` if there is none.
    pub fn data_limit(&self) -> Option<MemoryLimit> {
        (self.max_memory > 0).then_some(MemoryLimit {
            max_bytes: self.max_memory,
            policy: self.max_memory_policy,
        })
    }

    pub(crate) fn slowlog_threshold(&self) -> Duration {
        Duration::from_millis(self.slowlog_ms.into())
    }
}

/// Parses a number of bytes. As in Redis, `1kb` is 1024 bytes.
fn size(text: &str) -> Result<u64, &'static str> {
    const EXPECTED: &str = "expected a whole number with the unit kb, mb or gb, as in 512mb";
    let digits = text.trim_end_matches(char::is_alphabetic);
    let unit = match &*text[digits.len()..].to_ascii_lowercase() {
        "" => 1,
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
        all.find(|policy| policy.name() == name)
            .ok_or("unknown policy")
    })
}

/// The settings of a server.
#[derive(Debug, Clone, Default)]
pub struct Config {
    /// The port on which the server listens, for INFO and CONFIG GET.
    pub port: u16,
    /// Maximum number of open connections. Further clients get an error reply and are
    /// disconnected, unless the server can close a connection that has not authenticated.
    pub max_connections: usize,
    /// Memory that each connection takes from the budget in addition to its requests and replies,
    /// in bytes: [`CONNECTION_BYTES`] or [`TLS_CONNECTION_BYTES`].
    pub connection_bytes: usize,
    /// Time after which a connection without any traffic is closed; `None` to keep it open.
    pub idle_timeout: Option<Duration>,
    /// Password that clients must send first; `None` if they need none.
    pub password: Option<Secret>,
    /// Limits on the requests of authenticated clients.
    pub limits: resp::Limits,
    /// The memory budget and the threshold of the slow log.
    pub options: ClientOptions,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn size_is_a_whole_number_with_an_optional_unit() {
        assert_eq!(["7", "2KB", "3GiB"].map(size), [7, 2048, 3 << 30].map(Ok));
        for wrong in ["", "mb", "-1", "1.5gb", "1x", "99999999999gb"] {
            assert!(size(wrong).is_err(), "{wrong}");
        }
    }
}
