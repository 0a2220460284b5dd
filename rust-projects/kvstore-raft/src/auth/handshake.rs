//! The TLS handshake of a server, and the reasons why one fails.

use std::collections::BTreeMap;
use std::error::Error;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::Poll;
use std::time::{Duration, Instant};

use resp_server::{Throttled, Turns};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tonic::{Code, Status};

pub(super) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// Minimum time between two identical log lines.
const LINE_PAUSE: Duration = Duration::from_secs(10);
/// Maximum number of different log lines per [`LINE_PAUSE`].
const MAX_LINES: usize = 16;

/// Performs the TLS handshake as the server, on `runtime`. A signature can take milliseconds, so
/// handshakes wait in the queue `turns`. Those of unauthenticated clients must not use the runtime
/// of the node, where they would slow down the task that accepts the connections of members.
///
/// # Errors
/// The client has no valid certificate, does not speak TLS, or takes longer than
/// [`HANDSHAKE_TIMEOUT`].
pub(crate) async fn handshake<S: AsyncRead + AsyncWrite + Unpin + Send + 'static>(
    acceptor: TlsAcceptor,
    stream: S,
    turns: Turns,
    runtime: Handle,
) -> io::Result<TlsStream<Throttled<S>>> {
    let steps = async move { turns.run(acceptor.accept(Throttled::new(stream))).await };
    let shaken = tokio::time::timeout(HANDSHAKE_TIMEOUT, run_on(&runtime, steps)).await;
    let mut stream = shaken.unwrap_or_else(|_| {
        Err(io::Error::new(
            io::ErrorKind::TimedOut,
            "the handshake took longer than five seconds",
        ))
    })?;
    stream.get_mut().0.lift();
    Ok(stream)
}

/// Runs `work` on `runtime`. Dropping the returned future drops `work` at once, even if `runtime`
/// is busy. Otherwise the sockets of closed connections could use up the file descriptors.
async fn run_on<T: Send + 'static>(
    runtime: &Handle,
    work: impl Future<Output = io::Result<T>> + Send + 'static,
) -> io::Result<T> {
    let work = Arc::new(Mutex::new(Box::pin(work)));
    let weak = Arc::downgrade(&work);
    let steps = std::future::poll_fn(move |context| {
        let Some(work) = weak.upgrade() else {
            return Poll::Pending;
        };
        let mut work = work.lock().unwrap_or_else(PoisonError::into_inner);
        work.as_mut().poll(context)
    });
    // Dropping the set aborts the task.
    let mut task = JoinSet::new();
    task.spawn_on(steps, runtime);
    task.join_next().await.expect("the set has a task")?
}

/// Logs why the TLS handshake with the node or client at `from` failed, unless `lines` shows that
/// the same line was logged recently.
pub(crate) fn refused(from: SocketAddr, error: &io::Error, lines: &LogRateLimiter) {
    let why = match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(rustls::Error::InvalidMessage(_) | rustls::Error::NoCertificatesPresented) => {
            "the node or client has no certificate: was it started without --tls-cert?".to_owned()
        }
        Some(error) => error.to_string(),
        None => error.to_string(),
    };
    if lines.lets_through(&why) {
        tracing::warn!(%from, why, "refused the TLS handshake of a node or client");
    }
}

/// Returns the TLS error that made a request fail, if there is one.
pub(crate) fn distrust(status: &Status) -> Option<String> {
    let mut next = status.source();
    while let Some(error) = next {
        let inner = error
            .downcast_ref::<io::Error>()
            .and_then(io::Error::get_ref);
        let found = inner.and_then(|inner| inner.downcast_ref::<rustls::Error>());
        if let Some(found) = error.downcast_ref().or(found) {
            return Some(explained(found));
        }
        next = error.source();
    }
    None
}

/// Returns whether the connection ended before the server replied. The server may have exited, or
/// may not trust the client's certificate: in TLS 1.3 a client completes the handshake before the
/// server has checked the client's certificate, and the server's alert can get lost.
pub(crate) fn is_cut(status: &Status) -> bool {
    // A status without a source was sent by the server.
    status.source().is_some() && status.code() != Code::Unavailable
}

/// Returns the TLS error that made a request fail, if there is one. Otherwise, if the client showed
/// a certificate and the connection was cut, returns the message that the server may have rejected
/// the certificate.
pub(crate) fn likely_tls_error(status: &Status, shows_certificate: bool) -> Option<String> {
    let may_be = || {
        (shows_certificate && is_cut(status))
            .then(|| "the other side closed the connection; its log shows if it rejected this certificate".to_owned())
    };
    distrust(status).or_else(may_be)
}

fn explained(error: &rustls::Error) -> String {
    match error {
        rustls::Error::AlertReceived(rustls::AlertDescription::CertificateRequired) => {
            "the other side requires a certificate".to_owned()
        }
        rustls::Error::AlertReceived(alert) => {
            format!("the other side rejected this certificate: {alert:?}")
        }
        rustls::Error::InvalidMessage(_) => "the other side does not use TLS".to_owned(),
        rustls::Error::InvalidCertificate(rustls::CertificateError::BadEncoding) => {
            "the other side has no certificate: was it started without --tls-cert?".to_owned()
        }
        other => format!("the certificate of the other side is invalid: {other}"),
    }
}

/// Limits how often the same line is logged.
#[derive(Default)]
pub(crate) struct LogRateLimiter(Mutex<BTreeMap<String, Instant>>);

impl LogRateLimiter {
    /// Returns whether `line` may be logged now, given the lines that were logged recently.
    pub(crate) fn lets_through(&self, line: &str) -> bool {
        // The map is consistent at any time, even if another thread has panicked while it held the
        // lock.
        let mut recent = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        recent.retain(|_, at| at.elapsed() < LINE_PAUSE);
        let is_due = !recent.contains_key(line) && recent.len() < MAX_LINES;
        if is_due {
            recent.insert(line.to_owned(), Instant::now());
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn other_tasks_run_between_simultaneous_handshakes() {
        let (turns, mut clients) = (Turns::default(), Vec::new());
        let mut handshakes = Vec::new();
        for _ in 0..50 {
            let (client, server) = tokio::io::duplex(1024);
            let acceptor = super::super::anonymous_tls::ACCEPTOR.clone();
            handshakes.push(tokio::spawn(handshake(
                acceptor,
                server,
                turns.clone(),
                Handle::current(),
            )));
            clients.push(client);
        }
        for _ in 0..100 {
            tokio::task::yield_now().await;
        }
        // This wakes all handshakes at once, and each one ends at its next step.
        drop(clients);
        while !handshakes.is_empty() {
            tokio::task::yield_now().await;
            let ended = handshakes.extract_if(.., |task| task.is_finished()).count();
            assert!(ended <= 16, "{ended}");
        }
    }

    #[test]
    fn cancelled_work_is_dropped_although_its_runtime_is_busy() {
        // No thread runs this runtime.
        let busy = tokio::runtime::Builder::new_current_thread()
            .build()
            .unwrap();
        let socket = Arc::new(());
        let owned = Arc::clone(&socket);
        let mut work = Box::pin(run_on(busy.handle(), async move { Ok(owned) }));
        let mut context = std::task::Context::from_waker(std::task::Waker::noop());
        assert!(work.as_mut().poll(&mut context).is_pending());
        drop(work);
        assert_eq!(Arc::strong_count(&socket), 1);
    }

    #[test]
    fn log_rate_limiter_drops_repeated_and_excess_lines() {
        let lines = LogRateLimiter::default();
        assert!(lines.lets_through("a"));
        assert!(lines.lets_through("b"));
        assert!(!lines.lets_through("a"));
        let others = (0..2 * MAX_LINES).filter(|n| lines.lets_through(&n.to_string()));
        assert_eq!(others.count(), MAX_LINES - 2);
    }
}
