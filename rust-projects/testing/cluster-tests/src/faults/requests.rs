//! Requests that belong to faults: expensive requests, and the measurement of a TTL while clocks
//! jump.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use resp::Reply;
use tokio::time::{Instant, sleep, timeout};

use super::load::Shared;
use test_support::Resp;

/// Time limit for one request.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum error of a measured TTL. A new leader's time can be behind by the delay of a message.
const TTL_TOLERANCE: Duration = Duration::from_millis(500);
const TTL: Duration = Duration::from_secs(600);

/// Sends commands on one connection; spaces separate their arguments. Returns the last reply, or
/// `None` if it is an error or does not arrive in time.
pub(crate) async fn send(addr: SocketAddr, commands: &[&str]) -> Option<Reply> {
    let mut node = Resp::connect(addr, TIMEOUT).await.ok()?;
    let mut last = None;
    for command in commands {
        let words: Vec<_> = command.split(' ').map(str::as_bytes).collect();
        last = Some(timeout(TIMEOUT, node.call(&words)).await.ok()?.ok()?);
    }
    last.filter(|reply| !matches!(reply, Reply::Error(_)))
}

/// Sends requests that need much time, memory or disk space to all nodes in turn, until the task is
/// cancelled. The nodes may refuse them.
pub(crate) async fn send_expensive(shared: Arc<Shared>) {
    let large_value = format!("SET expensive:a {}", "x".repeat(8 << 20));
    let large_reply = format!("MGET{}", " expensive:a".repeat(8));
    let long_key = format!("SET expensive:{} x", "a".repeat(4000));
    let slow_pattern = format!("KEYS {}b", "*a".repeat(2000));
    let many_keys: String = (0..5000).map(|n| format!(" expensive:{n} x")).collect();
    let many_keys = format!("MSET{many_keys}");
    let requests: [&[&str]; 5] = [
        &[&large_value, &large_reply],
        &[
            "SETRANGE expensive:b 16000000 x",
            "APPEND expensive:b x",
            "DEL expensive:b",
        ],
        &["MULTI", &long_key, &slow_pattern, "EXEC"],
        &[&many_keys, "SCAN 0 COUNT 1000000"],
        &["EVAL while(true)do\nend 0"],
    ];

    // Rotate the nodes after each round, so that each node gets each request.
    for round in (0..shared.addrs.len()).cycle() {
        for (number, request) in requests.iter().enumerate() {
            send(shared.addrs[(round + number) % shared.addrs.len()], request).await;
            sleep(Duration::from_millis(100)).await;
        }
    }
}

/// A key with a TTL, and the times at which its SET was sent and answered.
pub(crate) struct ExpiringKey {
    name: String,
    sent: Instant,
    answered: Instant,
}

impl ExpiringKey {
    /// Writes the key `expiring:{fault}` with a TTL. Returns `None` if the node does not execute
    /// the request.
    pub(crate) async fn set(addr: SocketAddr, fault: usize) -> Option<Self> {
        let name = format!("expiring:{fault}");
        let sent = Instant::now();
        send(addr, &[&format!("SET {name} x EX {}", TTL.as_secs())]).await?;
        let answered = Instant::now();
        Some(Self {
            name,
            sent,
            answered,
        })
    }

    /// Records a violation unless the TTL has decreased by the time that has passed. Returns false
    /// if the node does not answer.
    pub(crate) async fn check(&self, addr: SocketAddr, shared: &Shared) -> bool {
        // The node executes SET and PTTL at some time between request and reply, which gives two
        // bounds.
        let most = TTL.saturating_sub(self.answered.elapsed()) + TTL_TOLERANCE;
        let Some(Reply::Integer(ms)) = send(addr, &[&format!("PTTL {}", self.name)]).await else {
            return false;
        };
        let least = TTL.saturating_sub(self.sent.elapsed() + TTL_TOLERANCE);
        if !(least..=most).contains(&Duration::from_millis(ms.try_into().unwrap_or(0))) {
            shared.report_violation(format!(
                "after a clock jump, PTTL {} returns {ms}; expected {least:?} to {most:?}",
                self.name
            ));
        }
        true
    }
}
