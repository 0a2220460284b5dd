//! A server with one task for each connection.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use resp::strings::{LIMITS, Request};
use resp::{Protocol, Reply, RequestParser};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tracing::{debug, warn};

use crate::Store;

/// Maximum number of open connections. A further client waits until one of them closes.
const MAX_CONNECTIONS: usize = 10_000;

/// Pause after a failed accept. The usual cause is too many open files, and an immediate retry
/// would fail too.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Accepts connections until the future is dropped, and starts a task for each of them.
pub async fn serve(listener: TcpListener, store: Store) {
    let permits = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    while let Ok(permit) = Arc::clone(&permits).acquire_owned().await {
        match listener.accept().await {
            Ok((stream, peer)) => {
                let store = store.clone();
                tokio::spawn(async move {
                    if let Err(error) = answer_requests(stream, &store).await {
                        debug!(%peer, %error, "connection ended");
                    }
                    // Naming the permit moves it into the task, which holds it until here.
                    drop(permit);
                });
            }
            Err(error) => {
                warn!(%error, "cannot accept a connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

/// Answers the requests of a connection in order until the client closes it. While this task waits
/// at an `await`, its thread runs other tasks.
async fn answer_requests(mut stream: TcpStream, store: &Store) -> io::Result<()> {
    // Send small replies at once, instead of waiting for more bytes to fill a packet.
    stream.set_nodelay(true)?;

    let mut parser = RequestParser::new(LIMITS);
    let mut input = BytesMut::new();
    loop {
        match parser.parse(&mut input) {
            Ok(Some(request)) => {
                let reply = match Request::parse(&request.args) {
                    Ok(request) => store.execute(request).await,
                    Err(refusal) => refusal,
                };
                send(&mut stream, &reply).await?;
            }
            // The next request is not complete yet.
            Ok(None) => {
                parser.reserve(&mut input);
                if stream.read_buf(&mut input).await? == 0 {
                    return Ok(());
                }
            }
            // After malformed input, the start of the next request is unknown, so send an error and
            // close the connection.
            Err(error) => {
                send(&mut stream, &error.to_reply()).await?;
                return Err(io::Error::other(error));
            }
        }
    }
}

async fn send(stream: &mut TcpStream, reply: &Reply) -> io::Result<()> {
    let mut output = Vec::new();
    reply.encode(Protocol::Resp2, &mut output);
    stream.write_all(&output).await
}
