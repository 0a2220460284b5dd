//! Starts servers that log the address on which they listen.

use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};

/// A running server program. Dropping it kills the program with SIGKILL.
pub struct Server {
    child: Child,
    /// The address on which the server listens.
    pub addr: SocketAddr,
    /// The line that the server logged when it began to listen.
    pub first_line: String,
}

impl Server {
    /// Starts a server on a free port and waits until it listens.
    ///
    /// # Panics
    /// Panics if the server ends at once, or does not log `addr=IP:PORT`.
    pub fn start(mut command: Command) -> Self {
        let child = command
            .args(["--addr", "127.0.0.1:0"])
            .stderr(Stdio::piped())
            .spawn();
        let mut child = child.expect("the server starts");
        let mut lines = BufReader::new(child.stderr.take().expect("a pipe")).lines();
        let first_line = lines
            .find_map(|line| line.ok().filter(|line| line.contains("listening")))
            .expect("the server listens");
        // Read the rest of the log, so that the server does not block on a full pipe.
        std::thread::spawn(move || lines.for_each(drop));
        let mut words = first_line.split_whitespace();
        let addr = words.find_map(|word| word.strip_prefix("addr=")?.parse().ok());
        Self {
            child,
            addr: addr.expect("the line contains the server's address"),
            first_line,
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // Ignore errors, because the server may already have ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
