//! One Tokio task for each client, and one queue for the requests of all clients.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::Duration;
use std::{iter, thread};

use tokio::io::{AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio::sync::oneshot;

use crate::batch::Batch;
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

    // Dropping the runtime would end all tasks, so a thread keeps it.
    thread::spawn(move || runtime.block_on(accept(listener, queue)));
    Ok(jobs)
}

/// Runs a server for one engine. Returns only after an error.
pub fn run(mut engine: impl Engine, address: &str) -> io::Result<()> {
    let jobs = listen(address.parse().map_err(io::Error::other)?)?;

    // This thread runs no tasks, so it may block. During a sync, the tasks fill the queue again.
    while let Ok(first) = jobs.recv() {
        commit(&mut engine, iter::once(first).chain(jobs.try_iter()))?;
    }
    Ok(())
}

/// Executes the requests, stores their changes with one sync, and only then releases their replies.
fn commit(engine: &mut impl Engine, jobs: impl Iterator<Item = Job>) -> io::Result<()> {
    let mut batch = Batch::new(engine);
    let mut replies = Vec::new();
    for job in jobs {
        let reply = execute(&mut batch, &job.request)?;
        replies.push((job, reply));
    }

    if batch.has_changes() {
        batch.commit()?;
    }

    for (job, reply) in replies {
        job.reply(reply);
    }
    Ok(())
}

/// Starts a task for each new connection.
async fn accept(listener: TcpListener, queue: Sender<Job>) {
    loop {
        match listener.accept().await {
            Ok((connection, _)) => {
                tokio::spawn(serve(queue.clone(), connection));
            }
            Err(error) => {
                // The usual cause is too many open files, so an immediate retry would fail too.
                eprintln!("cannot accept a connection: {error}");
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        }
    }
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
