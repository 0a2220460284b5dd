//! Milestone 5: one Tokio task for each client, and one thread that executes all commands.

use std::io::{self, ErrorKind};
use std::time::Duration;

use tokio::io::{AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio::sync::{mpsc, oneshot};

use crate::commands::Batch;
use crate::resp::read_request;
use crate::store::Store;

/// The capacity of the queue. If it is full, the tasks wait, and read no more requests.
const MAX_WAITING: usize = 1024;

/// A request, and the channel for its reply.
type Job = (Vec<String>, oneshot::Sender<String>);

pub fn run(mut store: Store, address: &str) -> io::Result<()> {
    let runtime = Runtime::new()?;
    let listener = runtime.block_on(TcpListener::bind(address))?;
    let (queue, mut jobs) = mpsc::channel(MAX_WAITING);
    runtime.spawn(accept(listener, queue));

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
        replies.push((batch.execute(&request)?, client));
    }

    if batch.has_changes() {
        batch.write()?;
    }

    for (reply, client) in replies {
        // This fails only if the task of the client has ended.
        let _ = client.send(reply);
    }
    Ok(())
}

/// Starts a task for each new connection.
async fn accept(listener: TcpListener, queue: mpsc::Sender<Job>) {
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
