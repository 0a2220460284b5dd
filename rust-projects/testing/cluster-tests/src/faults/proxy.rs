//! A TCP proxy for the messages from one node to another. It can delay data, cut the link, and
//! close connections.
//!
//! Each node opens its own connection to each other node. So cutting the link from A to B affects
//! only the messages from A to B. There are two kinds of cuts. A *silent* cut is like packet loss:
//! connections stay open, and the data arrives when the cut ends. A *refused* link closes all
//! connections, old and new.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use bytes::BytesMut;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

/// Maximum number of data blocks in transit per direction of a connection. If it is reached, the
/// sender has to wait, as with full socket buffers.
const MAX_BLOCKS: usize = 1024;
const BLOCK_BYTES: usize = 64 << 10;

/// The way in which a link is cut.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cut {
    Silent,
    Refused,
}

/// The settings of a link, which can change at any time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Rule {
    /// Time by which each block of data is delayed.
    pub(crate) delay: Duration,
    pub(crate) cut: Option<Cut>,
    /// When this number changes, existing connections are closed.
    pub(crate) break_number: u64,
}

/// A link that goes through a proxy. Dropping it closes the proxy.
pub(crate) struct Link {
    /// Address on which the proxy accepts connections.
    pub(crate) addr: SocketAddr,
    rule: watch::Sender<Rule>,
}

impl Link {
    /// Starts a proxy that forwards connections to `target`. Must be called within a tokio runtime.
    pub(crate) async fn to(target: SocketAddr) -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let addr = listener.local_addr()?;
        let (rule, rules) = watch::channel(Rule::default());
        tokio::spawn(accept(listener, target, rules));
        Ok(Self { addr, rule })
    }

    /// Sets the delay and the cut of the link. Does not close connections.
    pub(crate) fn set(&self, delay: Duration, cut: Option<Cut>) {
        self.rule.send_modify(|rule| {
            rule.delay = delay;
            rule.cut = cut;
        });
    }

    /// Closes all current connections.
    pub(crate) fn break_connections(&self) {
        self.rule.send_modify(|rule| rule.break_number += 1);
    }
}

async fn accept(listener: TcpListener, target: SocketAddr, mut rules: watch::Receiver<Rule>) {
    loop {
        tokio::select! {
            // The link was dropped, so the proxy ends.
            () = closed(&mut rules) => return,
            accepted = listener.accept() => {
                let Ok((stream, _)) = accepted else {
                    continue;
                };
                let rules = rules.clone();
                tokio::spawn(async move {
                    // Ignore the error: both ends notice that the connection is closed.
                    let _ = forward(stream, target, rules).await;
                });
            }
        }
    }
}

async fn closed(rules: &mut watch::Receiver<Rule>) {
    while rules.changed().await.is_ok() {}
}

/// Forwards data in both directions until one end closes the connection, or until a change of the
/// settings closes it.
async fn forward(
    stream: TcpStream,
    target: SocketAddr,
    rules: watch::Receiver<Rule>,
) -> io::Result<()> {
    let first_break_number = rules.borrow().break_number;
    let mut ends = rules.clone();
    let pass = async {
        let other = TcpStream::connect(target).await?;
        stream.set_nodelay(true)?;
        other.set_nodelay(true)?;
        let (from_stream, to_stream) = stream.into_split();
        let (from_other, to_other) = other.into_split();
        tokio::select! {
            there = pipe(from_stream, to_other, rules.clone()) => there,
            back = pipe(from_other, to_stream, rules) => back,
        }
    };

    let must_end =
        |rule: &Rule| rule.cut == Some(Cut::Refused) || rule.break_number != first_break_number;
    tokio::select! {
        // Check the settings first, so that no data of a refused connection reaches the target.
        biased;
        _ = ends.wait_for(must_end) => Ok(()),
        passed = pass => passed,
    }
}

/// Forwards data in one direction until the sender or the receiver closes the connection.
async fn pipe(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    mut rules: watch::Receiver<Rule>,
) -> io::Result<()> {
    // Reading continues while earlier blocks wait, so that their delays do not add up.
    let (sender, mut receiver) = mpsc::channel(MAX_BLOCKS);
    let delays = rules.clone();
    let read = async move {
        let mut buffer = BytesMut::new();
        loop {
            buffer.reserve(BLOCK_BYTES);
            if from.read_buf(&mut buffer).await? == 0 {
                return io::Result::Ok(());
            }
            let due = Instant::now() + delays.borrow().delay;
            if sender.send((due, buffer.split())).await.is_err() {
                return Ok(());
            }
        }
    };

    let write = async move {
        while let Some((due, piece)) = receiver.recv().await {
            if due > Instant::now() {
                tokio::time::sleep_until(due).await;
            }
            if rules.wait_for(|rule| rule.cut.is_none()).await.is_err() {
                return Ok(());
            }
            to.write_all(&piece).await?;
        }
        io::Result::Ok(())
    };

    tokio::try_join!(read, write).map(|_| ())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a link, the listener that is its target, and both ends of a connection through the
    /// link.
    async fn connected() -> (Link, TcpListener, TcpStream, TcpStream) {
        let target = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let link = Link::to(target.local_addr().unwrap()).await.unwrap();
        let mut here = TcpStream::connect(link.addr).await.unwrap();
        let (mut there, _) = target.accept().await.unwrap();
        send(&mut here, b"a").await;
        receive(&mut there, b"a").await;
        send(&mut there, b"b").await;
        receive(&mut here, b"b").await;
        (link, target, here, there)
    }

    async fn send(stream: &mut TcpStream, bytes: &[u8]) {
        stream.write_all(bytes).await.unwrap();
    }

    async fn receive(stream: &mut TcpStream, expected: &[u8]) {
        let mut found = vec![0; expected.len()];
        stream.read_exact(&mut found).await.unwrap();
        assert_eq!(found, expected);
    }

    /// Returns whether the other end has closed the connection.
    async fn is_ended(stream: &mut TcpStream) -> bool {
        !matches!(stream.read(&mut [0; 1]).await, Ok(1..))
    }

    #[tokio::test]
    async fn silently_cut_link_delays_data_until_it_is_restored() {
        let (link, _target, mut here, mut there) = connected().await;
        link.set(Duration::ZERO, Some(Cut::Silent));
        send(&mut here, b"late").await;
        // This test waits only a short time for data that must not arrive. The following lines show
        // that the data was only delayed.
        let mut found = [0; 1];
        let early = tokio::time::timeout(Duration::from_millis(50), there.peek(&mut found)).await;
        assert!(
            early.is_err(),
            "the data must not arrive while the link is cut"
        );
        link.set(Duration::ZERO, None);
        receive(&mut there, b"late").await;
    }

    #[tokio::test]
    async fn proxy_in_refuse_mode_closes_all_connections() {
        let (link, target, mut here, mut there) = connected().await;
        link.set(Duration::ZERO, Some(Cut::Refused));
        assert!(is_ended(&mut here).await);
        assert!(is_ended(&mut there).await);
        let mut refused = TcpStream::connect(link.addr).await.unwrap();
        assert!(is_ended(&mut refused).await);
        link.set(Duration::ZERO, None);
        let mut here = TcpStream::connect(link.addr).await.unwrap();
        send(&mut here, b"again").await;
        let (mut there, _) = target.accept().await.unwrap();
        receive(&mut there, b"again").await;
    }

    #[tokio::test]
    async fn broken_link_closes_old_connections_and_accepts_new_ones() {
        let (link, target, mut here, _there) = connected().await;
        link.break_connections();
        assert!(is_ended(&mut here).await);
        let mut here = TcpStream::connect(link.addr).await.unwrap();
        let (mut there, _) = target.accept().await.unwrap();
        send(&mut here, b"new").await;
        receive(&mut there, b"new").await;
    }

    #[tokio::test]
    async fn delayed_link_delivers_data_late_and_in_order() {
        let (link, _target, mut here, mut there) = connected().await;
        let delay = Duration::from_millis(30);
        link.set(delay, None);
        let began = Instant::now();
        send(&mut here, b"one").await;
        send(&mut here, b"two").await;
        receive(&mut there, b"onetwo").await;
        assert!(began.elapsed() >= delay);
    }
}
