//! Milestone 4: a server with one thread for each client.

use std::io::{self, BufReader, ErrorKind, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

use crate::commands::execute;
use crate::resp::read_request;
use crate::store::Store;

pub fn run(store: Store, address: &str) -> io::Result<()> {
    let listener = TcpListener::bind(address)?;
    let store = Arc::new(Mutex::new(store));

    loop {
        let (connection, client) = listener.accept()?;
        let store = Arc::clone(&store);
        thread::spawn(move || {
            if let Err(error) = serve(&store, &connection) {
                eprintln!("{client}: {error}");
            }
        });
    }
}

/// Answers requests until the client leaves. Holds the lock for a whole command, but never while it
/// waits for the client.
fn serve(store: &Mutex<Store>, mut connection: &TcpStream) -> io::Result<()> {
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

        let mut store = store.lock().expect("no command panics");
        let reply = execute(&mut store, &request).unwrap_or_else(|error| {
            // A failed write can leave an incomplete record. The next start removes it.
            eprintln!("{error}");
            std::process::exit(1)
        });

        // Release the lock before waiting for the client.
        drop(store);
        connection.write_all(reply.as_bytes())?;
    }
}
