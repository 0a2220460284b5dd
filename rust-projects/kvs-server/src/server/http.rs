//! The pages of `--metrics-addr`: `/metrics`, `/healthz` and `/livez`. Each connection gets one
//! response. Unlike `kvs-node`, this program does not use axum, which would add 21 crates to its
//! build.
//!
//! The pages need no password, so they contain no keys, values or addresses. They do not wait for
//! the lock under which commands are executed.

use std::collections::VecDeque;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use resp_server::prometheus::{CONTENT_TYPE, Page};
use resp_server::{WEB_PAGE_REFUSAL, choose_to_close, is_from_web_page, values};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;
use tokio::time;

use super::Shared;
use super::host::ServerHost;

/// Maximum number of connections. A further connection replaces an old one.
const MAX_CONNECTIONS: usize = 256;
const MAX_REQUEST_BYTES: usize = 16 << 10;
const MAX_HEADERS: usize = 64;
/// Time for a whole request and its response.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Pause after a failed `accept`, so that a lack of file descriptors does not become a busy loop.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Serves the pages until the runtime ends. `is_loopback` is true if `listener` has a loopback
/// address.
pub(super) async fn serve(listener: TcpListener, is_loopback: bool, shared: Arc<Shared>) {
    let mut tasks = VecDeque::<(IpAddr, JoinHandle<_>)>::new();
    loop {
        let Ok((socket, peer)) = listener.accept().await else {
            time::sleep(ACCEPT_RETRY_DELAY).await;
            continue;
        };
        tasks.retain(|(_, task)| !task.is_finished());
        if tasks.len() == MAX_CONNECTIONS
            && let Some(index) = choose_to_close(tasks.iter().map(|(peer, _)| *peer))
            && let Some((_, old)) = tasks.remove(index)
        {
            old.abort();
            // Wait until its socket is closed. Errors concern only that client.
            let _ = old.await;
        }
        let answer = answer(socket, is_loopback, Arc::clone(&shared));
        tasks.push_back((peer.ip(), tokio::spawn(time::timeout(TIMEOUT, answer))));
    }
}

async fn answer(mut socket: TcpStream, is_loopback: bool, shared: Arc<Shared>) -> io::Result<()> {
    let mut input = Vec::with_capacity(MAX_REQUEST_BYTES);
    while socket.read_buf(&mut input).await? > 0 {
        if let Some(response) = response(&input, is_loopback, &shared.host) {
            return socket.write_all(response.as_bytes()).await;
        }
    }
    Ok(())
}

/// Returns the response to the request in `input`; `None` if the request is incomplete.
fn response(input: &[u8], is_loopback: bool, host: &ServerHost) -> Option<String> {
    let mut headers = [httparse::EMPTY_HEADER; MAX_HEADERS];
    let mut request = httparse::Request::new(&mut headers);
    let (status, body) = match request.parse(input) {
        Ok(httparse::Status::Complete(_)) => page(&request, is_loopback, host),
        Ok(httparse::Status::Partial) if input.len() < MAX_REQUEST_BYTES => return None,
        _ => (
            "400 Bad Request",
            "the request is too long or is not HTTP/1\n".into(),
        ),
    };
    let length = body.len();
    let body = if request.method == Some("HEAD") {
        ""
    } else {
        &body
    };
    Some(format!(
        "HTTP/1.1 {status}\r\nAllow: GET, HEAD\r\nContent-Type: {CONTENT_TYPE}\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n{body}"
    ))
}

/// Returns the status and the body for a request.
fn page(
    request: &httparse::Request<'_, '_>,
    is_loopback: bool,
    host: &ServerHost,
) -> (&'static str, String) {
    let header = |name: &str| {
        let mut headers = request.headers.iter();
        Some(
            headers
                .find(|one| one.name.eq_ignore_ascii_case(name))?
                .value,
        )
    };
    if is_from_web_page(header, is_loopback) {
        return ("403 Forbidden", WEB_PAGE_REFUSAL.into());
    }
    if !matches!(request.method, Some("GET" | "HEAD")) {
        return ("405 Method Not Allowed", "use GET or HEAD\n".into());
    }
    match request.path.and_then(|path| path.split('?').next()) {
        Some("/metrics") => ("200 OK", metrics(host)),
        Some("/healthz") if !host.is_writable() => (
            "503 Service Unavailable",
            "the disk has failed: check it, and restart the server\n".into(),
        ),
        Some("/healthz" | "/livez") => ("200 OK", "ok\n".into()),
        _ => ("404 Not Found", "use /metrics, /healthz or /livez\n".into()),
    }
}

fn metrics(host: &ServerHost) -> String {
    let mut page = Page::default();
    host.clients.stats().add_metrics(&mut page);
    values! { page;
        gauge "kvs_up" "1 if the server works; 0 if it refuses writes because the disk has failed." = u8::from(host.is_writable());
        gauge "kvs_clock_skew_seconds" "Time by which the wall clock is ahead of the server's time; negative if it is behind." = host.clock.skew_ms() as f64 / 1000.0;
        counter "kvs_expired_keys_total" "Expired keys that were removed in the background, or after writes of keys with a TTL." = host.expired_keys.get();
    }
    page.histogram(
        "kvs_sync_duration_seconds",
        "Time to write and sync a group of changes, with --sync always.",
    )
    .durations(&[], &host.committer.sync_durations);
    let engine = (host.engine_stats)();
    let field = |name| Some(&engine.iter().find(|(other, _)| *other == name)?.1);
    let bytes = |name| field(name)?.parse::<u64>().ok();
    if let (Some(disk), Some(live)) = (bytes("disk_bytes"), bytes("live_bytes")) {
        values! { page;
            gauge "kvs_storage_size_bytes" "Size of the data in the files of the engine." = disk;
            gauge "kvs_storage_live_bytes" "Size of the data that is not overwritten or deleted." = live;
            gauge "kvs_storage_maintenance_failing" "1 while compaction fails." = u8::from(field("maintenance_error").is_some());
        }
    }
    page.into_text()
}
