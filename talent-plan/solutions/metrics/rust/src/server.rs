//! The server of milestone 5, with a log and metrics.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use tokio::io::{AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio::sync::{mpsc, oneshot};
use tracing::{debug, info, warn};

use crate::commands::Batch;
use crate::metrics::{self, COMMITS, CONNECTIONS};
use crate::resp::read_request;
use crate::store::Store;

/// The capacity of the queue. If it is full, the tasks wait, and read no more requests.
const MAX_WAITING: usize = 1024;

/// A request, and the channel for its reply.
type Job = (Vec<String>, oneshot::Sender<String>);

pub fn run(mut store: Store, address: SocketAddr, page: Option<SocketAddr>) -> io::Result<()> {
    let runtime = Runtime::new()?;
    let listener = runtime.block_on(TcpListener::bind(address))?;
    let (queue, mut jobs) = mpsc::channel(MAX_WAITING);

    if let Some(page) = page {
        let listener = runtime.block_on(TcpListener::bind(page))?;
        runtime.spawn(accept(listener, |connection, _| {
            tokio::spawn(metrics::serve(connection));
        }));
    }

    info!(%address, "listening");
    runtime.spawn(accept(listener, move |connection, peer| {
        tokio::spawn(serve_counted(queue.clone(), connection, peer));
    }));

    // This thread runs no tasks, so it may block. During a sync, the tasks fill the queue again.
    let mut waiting = Vec::new();
    while jobs.blocking_recv_many(&mut waiting, MAX_WAITING) > 0 {
        commit(&mut store, waiting.drain(..))?;
    }
    Ok(())
}

/// Executes the requests, stores their changes with one sync, and only then releases their replies.
fn commit(store: &mut Store, jobs: impl Iterator<Item = Job>) -> io::Result<()> {
    let mut batch = Batch::new(store);
    let mut replies = Vec::new();
    for (request, client) in jobs {
        let reply = batch.execute(&request);
        metrics::count(&request, &reply);
        replies.push((reply, client));
    }

    if batch.has_changes() {
        let start = Instant::now();
        batch.write()?;
        COMMITS.observe(start.elapsed().as_secs_f64());
    }

    for (reply, client) in replies {
        // This fails only if the task of the client has ended.
        let _ = client.send(reply);
    }
    Ok(())
}

/// Calls `start` for each new connection.
async fn accept(listener: TcpListener, start: impl Fn(TcpStream, SocketAddr)) {
    loop {
        match listener.accept().await {
            Ok((connection, peer)) => {
                debug!(%peer, "connected");
                start(connection, peer);
            }
            Err(error) => {
                // The usual cause is too many open files, so an immediate retry would fail too.
                warn!(%error, "cannot accept a connection");
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        }
    }
}

/// Serves a client, and counts its connection until it ends in any way.
async fn serve_counted(queue: mpsc::Sender<Job>, connection: TcpStream, peer: SocketAddr) {
    CONNECTIONS.inc();
    if let Err(error) = serve(queue, connection).await {
        debug!(%peer, %error, "connection failed");
    }
    CONNECTIONS.dec();
}

/// Passes the requests of one client to the queue, and sends the replies.
async fn serve(queue: mpsc::Sender<Job>, connection: TcpStream) -> io::Result<()> {
    // Send small replies at once.
    connection.set_nodelay(true)?;
    // The buffer keeps the bytes that arrive after the current request.
    let mut connection = BufReader::new(connection);

    loop {
        let request = match read_request(&mut connection).await {
            Ok(request) => request,
            // The start of the next request is unknown, so the connection must end.
            Err(error) if error.kind() == ErrorKind::InvalidData => {
                return connection.write_all(b"-ERR invalid request\r\n").await;
            }
            Err(_) => return Ok(()),
        };

        let (client, reply) = oneshot::channel();
        let job = (request, client);
        queue.send(job).await.map_err(io::Error::other)?;

        let reply = reply.await.map_err(io::Error::other)?;
        connection.write_all(reply.as_bytes()).await?;
    }
}
