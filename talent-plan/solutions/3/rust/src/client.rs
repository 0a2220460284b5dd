//! A client for servers that speak RESP.

use std::io::{self, BufReader, ErrorKind, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use crate::Reply;
use crate::resp::bulk;

pub struct Client {
    /// `None` after an error: a late reply would look like the reply to the next request.
    connection: Option<BufReader<TcpStream>>,
}

impl Client {
    /// Connects to a server. `timeout` limits each wait for it, now and in later calls.
    pub fn connect(address: SocketAddr, timeout: Duration) -> io::Result<Self> {
        let stream = TcpStream::connect_timeout(&address, timeout)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(timeout))?;
        stream.set_write_timeout(Some(timeout))?;

        let connection = Some(BufReader::new(stream));
        Ok(Self { connection })
    }

    /// Sends a request once, and returns its reply. After an error, the server may or may not
    /// execute the request, and all later calls fail.
    pub fn call(&mut self, request: &[&str]) -> io::Result<Reply> {
        let mut connection = self.connection.take().ok_or(ErrorKind::NotConnected)?;

        let mut encoded = format!("*{}\r\n", request.len());
        encoded.extend(request.iter().map(|argument| bulk(Some(argument))));
        connection.get_mut().write_all(encoded.as_bytes())?;

        let reply = Reply::read(&mut connection)?;
        self.connection = Some(connection);
        Ok(reply)
    }
}
