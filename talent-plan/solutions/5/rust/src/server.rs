//! Milestone 5: one thread for each client, and one thread that executes all commands.

use std::io::{self, BufReader, ErrorKind, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;

use crate::commands::Batch;
use crate::resp::read_request;
use crate::store::Store;

/// A request, and the channel for its reply.
type Job = (Vec<String>, Sender<String>);

pub fn run(store: Store, address: &str) -> io::Result<()> {
    let listener = TcpListener::bind(address)?;
    let (queue, jobs) = channel();
    thread::spawn(move || {
        for connection in listener.incoming().flatten() {
            let queue = queue.clone();
            thread::spawn(move || serve(&queue, &connection));
        }
    });
    commit(store, &jobs)
}

/// Executes all waiting requests, stores their changes with one sync, and only then releases their replies.
fn commit(mut store: Store, jobs: &Receiver<Job>) -> io::Result<()> {
    for first in jobs {
        let mut batch = Batch::new(&mut store);
        let waiting = [first].into_iter().chain(jobs.try_iter());
        let replies: Vec<_> = waiting
            .map(|(request, client)| (batch.execute(&request), client))
            .collect();
        // During the sync, the other threads fill the queue again.
        batch.write()?;
        for (reply, client) in replies {
            client.send(reply).expect("the thread of the client waits");
        }
    }
    Ok(())
}

/// Passes the requests of one client to the queue, and sends the replies.
fn serve(queue: &Sender<Job>, mut connection: &TcpStream) -> io::Result<()> {
    // Send small replies at once.
    connection.set_nodelay(true)?;
    // The reader keeps the bytes that arrive after the current request.
    let mut reader = BufReader::new(connection);
    loop {
        let request = match read_request(&mut reader) {
            Ok(request) => request,
            // The start of the next request is unknown, so the connection must end.
            Err(error) if error.kind() == ErrorKind::InvalidData => {
                return connection.write_all(b"-ERR invalid request\r\n");
            }
            Err(_) => return Ok(()),
        };
        let (client, reply) = channel();
        queue.send((request, client)).map_err(io::Error::other)?;
        let reply = reply.recv().map_err(io::Error::other)?;
        connection.write_all(reply.as_bytes())?;
    }
}
