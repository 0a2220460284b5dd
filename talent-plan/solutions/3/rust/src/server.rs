//! Milestone 3: a server for one client at a time.

use std::io::{self, BufReader, ErrorKind, Write};
use std::net::{TcpListener, TcpStream};

use crate::commands::execute;
use crate::resp::read_request;
use crate::store::Store;

pub fn run(mut store: Store, address: &str) -> io::Result<()> {
    let listener = TcpListener::bind(address)?;
    loop {
        let (connection, client) = listener.accept()?;
        if let Err(error) = serve(&mut store, &connection) {
            eprintln!("{client}: {error}");
        }
    }
}

/// Answers requests until the client leaves.
fn serve(store: &mut Store, mut connection: &TcpStream) -> io::Result<()> {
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

        let reply = execute(store, &request).unwrap_or_else(|error| {
            // A failed write can leave an incomplete record. The next start removes it.
            eprintln!("{error}");
            std::process::exit(1)
        });
        connection.write_all(reply.as_bytes())?;
    }
}
