//! The metrics of the server, and their page for Prometheus.

use std::io;
use std::sync::LazyLock;

use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

use crate::Reply;

/// The longest HTTP request that the server reads, in bytes.
const MAX_REQUEST: u64 = 8192;

static REQUESTS: LazyLock<Family<[(&str, String); 1], Counter>> = LazyLock::new(Family::default);
static ERRORS: LazyLock<Counter> = LazyLock::new(Counter::default);
pub static CONNECTIONS: LazyLock<Gauge> = LazyLock::new(Gauge::default);
pub static COMMITS: LazyLock<Histogram> = LazyLock::new(|| Histogram::new([0.001, 0.01, 0.1, 1.0]));

/// Counts a request and its reply.
pub fn count(request: &[String], reply: &Reply) {
    // A label takes memory for each of its values, so a client must not choose them.
    let name = match request.first().map(|name| name.to_lowercase()) {
        Some(name) if ["ping", "get", "set", "del", "incr"].contains(&&*name) => name,
        _ => "other".into(),
    };
    REQUESTS.get_or_create(&[("command", name)]).inc();
    if matches!(reply, Reply::Error(_)) {
        ERRORS.inc();
    }
}

/// Answers one HTTP request with all metrics, whatever its path.
pub async fn serve(mut connection: TcpStream) -> io::Result<()> {
    // An empty line ends the request.
    let mut lines = BufReader::new((&mut connection).take(MAX_REQUEST)).lines();
    while let Some(line) = lines.next_line().await? {
        if line.is_empty() {
            break;
        }
    }

    let mut registry = Registry::with_prefix("kvs");
    registry.register("requests", "Answered requests", REQUESTS.clone());
    registry.register("errors", "Replies that are errors", ERRORS.clone());
    registry.register("connections", "Connected clients", CONNECTIONS.clone());
    registry.register("commit_seconds", "Write and sync", COMMITS.clone());

    let mut page =
        String::from("HTTP/1.0 200 OK\r\nContent-Type: application/openmetrics-text\r\n\r\n");
    encode(&mut page, &registry).map_err(io::Error::other)?;
    connection.write_all(page.as_bytes()).await
}
