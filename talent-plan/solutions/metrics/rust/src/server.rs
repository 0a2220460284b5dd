//! The server of milestone 6, with a log and metrics.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::{Duration, Instant};
use std::{iter, thread};

use tokio::io::{AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::oneshot;
use tracing::{debug, info, warn};

use crate::batch::Batch;
use crate::metrics::{self, COMMITS, CONNECTIONS};
use crate::resp::read_request;
use crate::{Engine, Reply, execute};

/// A request whose client waits for the reply. Dropping the job closes the connection.
pub struct Job {
    pub request: Vec<String>,
    client: oneshot::Sender<Reply>,
}

impl Job {
    /// Hands the reply to the task of the connection. It does not wait for the client.
    pub fn reply(self, reply: Reply) {
        // This fails only if that task has ended.
        let _ = self.client.send(reply);
    }
}

/// Serves clients in the background, and returns the queue of their requests.
///
/// The queue needs no limit of its own, because each connection has at most one job in it.
pub fn listen(address: SocketAddr) -> io::Result<Receiver<Job>> {
    let runtime = Runtime::new()?;
    let listener = runtime.block_on(TcpListener::bind(address))?;
    let (queue, jobs) = mpsc::channel();

    info!(%address, "listening");
    let start = move |connection, peer| {
        tokio::spawn(serve_counted(queue.clone(), connection, peer));
    };

    // Dropping the runtime would end all tasks, so a thread keeps it.
    thread::spawn(move || runtime.block_on(accept(listener, start)));
    Ok(jobs)
}

/// Runs a server for one engine. Returns only after an error.
pub fn run(
    mut engine: impl Engine,
    address: SocketAddr,
    page: Option<SocketAddr>,
) -> io::Result<()> {
    if let Some(page) = page {
        publish_metrics(page)?;
    }
    let jobs = listen(address)?;

    // This thread runs no tasks, so it may block. During a sync, the tasks fill the queue again.
    while let Ok(first) = jobs.recv() {
        commit(&mut engine, iter::once(first).chain(jobs.try_iter()))?;
    }
    Ok(())
}

/// Serves the page with the metrics in the background, on one thread.
fn publish_metrics(address: SocketAddr) -> io::Result<()> {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let listener = runtime.block_on(TcpListener::bind(address))?;

    let start = |connection, _| {
        tokio::spawn(metrics::serve(connection));
    };
    thread::spawn(move || runtime.block_on(accept(listener, start)));
    Ok(())
}

/// Executes the requests, stores their changes with one sync, and only then releases their replies.
fn commit(engine: &mut impl Engine, jobs: impl Iterator<Item = Job>) -> io::Result<()> {
    let mut batch = Batch::new(engine);
    let mut replies = Vec::new();
    for job in jobs {
        let reply = execute(&mut batch, &job.request)?;
        metrics::count(&job.request, &reply);
        replies.push((job, reply));
    }

    if batch.has_changes() {
        let start = Instant::now();
        batch.commit()?;
        COMMITS.observe(start.elapsed().as_secs_f64());
    }

    for (job, reply) in replies {
        job.reply(reply);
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
async fn serve_counted(queue: Sender<Job>, connection: TcpStream, peer: SocketAddr) {
    CONNECTIONS.inc();
    if let Err(error) = serve(queue, connection).await {
        debug!(%peer, %error, "connection failed");
    }
    CONNECTIONS.dec();
}

/// Passes the requests of one client to the queue, and sends the replies.
async fn serve(queue: Sender<Job>, connection: TcpStream) -> io::Result<()> {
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
        let job = Job { request, client };
        queue.send(job).map_err(io::Error::other)?;

        let reply = reply.await.map_err(io::Error::other)?;
        connection.write_all(reply.encode().as_bytes()).await?;
    }
}
