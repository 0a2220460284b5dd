//! Starts servers that log the address on which they listen.

use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::process::{Command, ExitStatus, Stdio};

use resp::{Client, Reply};
use tempfile::NamedTempFile;

use crate::waiting::Players;
use crate::{DEADLINE, Process, call, info_number, until};

/// A running server program. Dropping it kills the program with SIGKILL. All functions panic if
/// they fail.
pub struct Server {
    /// The server's process.
    pub process: Process,
    /// The address on which the server listens.
    pub addr: SocketAddr,
    /// The line that the server logged when it began to listen.
    pub first_line: String,
    log: NamedTempFile,
}

impl Server {
    /// Starts a server on a free port, and waits until it logs `listening` and `addr=IP:PORT`.
    pub fn start(command: Command) -> Self {
        Self::start_watched(command, |_| {})
    }

    /// Starts a server, and repeatedly passes its log to `watch` until it listens.
    pub fn start_watched(command: Command, watch: impl FnMut(&str)) -> Self {
        Self::try_start(command, watch)
            .unwrap_or_else(|log| panic!("the server did not start: {log}"))
    }

    /// Works like [`Server::start_watched`].
    ///
    /// # Errors
    /// The log of a server that has ended instead.
    pub fn try_start(mut command: Command, mut watch: impl FnMut(&str)) -> Result<Self, String> {
        let log = NamedTempFile::new().expect("a temporary file can be created");
        command
            .args(["--addr", "127.0.0.1:0"])
            .env_remove("RUST_LOG")
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log.reopen().expect("the file exists"));
        let mut process = Process::start(command).expect("cargo has built the program");

        let first_line = until("the server listens", || {
            let status = process.ended();
            let text = std::fs::read_to_string(&log).ok()?;
            if status.is_some() {
                return Some(Err(text));
            }
            watch(&text);

            let (complete, _) = text.rsplit_once('\n')?;
            let line = complete.lines().find(|line| line.contains("listening"))?;
            Some(Ok(line.to_owned()))
        })?;

        let mut words = first_line.split_whitespace();
        let addr = words.find_map(|word| word.strip_prefix("addr=")?.parse().ok());
        Ok(Self {
            process,
            addr: addr.expect("the line contains the server's address"),
            first_line,
            log,
        })
    }

    /// Returns all that the server has logged.
    pub fn log(&self) -> String {
        std::fs::read_to_string(&self.log).expect("the log is text")
    }

    /// Waits until the log contains `text`.
    pub fn wait_for_log(&self, text: &str) {
        until(text, || self.log().find(text));
    }

    /// Stops the server with SIGTERM.
    pub fn terminate(&mut self) -> ExitStatus {
        self.process.terminate().expect("the server ends")
    }

    /// Stops the server with SIGKILL.
    pub fn kill(mut self) {
        self.process.kill();
    }

    /// Opens a connection for requests.
    pub fn connect(&self) -> Client<TcpStream> {
        Client::connect(self.addr, DEADLINE).expect("the server listens")
    }

    /// Opens a connection for plain bytes.
    pub fn raw(&self) -> RawConnection {
        RawConnection::open(self.addr.port())
    }

    /// Sends a request on a new connection, and returns the reply.
    pub fn call(&self, request: &[&str]) -> Reply {
        call(&mut self.connect(), request)
    }

    /// Plays a [script](Players::play).
    pub fn play(&self, script: &str) {
        Players::new([self.addr.port(); 2]).play(script);
    }

    /// Returns the number of keys in the store.
    pub fn keys(&self) -> i64 {
        crate::number(&self.call(&["DBSIZE"]))
    }

    /// Returns a numeric field of INFO.
    pub fn info(&self, field: &str) -> u64 {
        info_number(self.addr.port(), field)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("log of the server:\n{}", self.log());
        }
    }
}

/// A connection that sends and receives plain bytes. All functions panic if they fail.
pub struct RawConnection {
    /// The socket. Reads and writes fail after [`DEADLINE`].
    pub stream: TcpStream,
}

impl RawConnection {
    /// Connects to a port of this machine.
    pub fn open(port: u16) -> Self {
        let stream = TcpStream::connect(("127.0.0.1", port)).expect("the server listens");
        stream.set_read_timeout(Some(DEADLINE)).expect("not zero");
        stream.set_write_timeout(Some(DEADLINE)).expect("not zero");
        Self { stream }
    }

    /// Sends bytes, without waiting for a reply.
    pub fn send(&mut self, bytes: &[u8]) {
        self.stream.write_all(bytes).expect("the server receives");
    }

    /// Sends requests and compares the replies.
    #[track_caller]
    pub fn ask(&mut self, requests: &[u8], replies: &[u8]) {
        self.send(requests);
        self.expect(replies);
    }

    /// Sets key `k` to a value of this many bytes.
    pub fn set_large(&mut self, bytes: usize) {
        self.send(format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n${bytes}\r\n").as_bytes());
        self.send(&vec![b'x'; bytes]);
        self.ask(b"\r\n", b"+OK\r\n");
    }

    /// Reads as many bytes as `expected` has, and compares them.
    #[track_caller]
    pub fn expect(&mut self, expected: &[u8]) {
        let mut found = Vec::new();
        let mut part = (&self.stream).take(expected.len() as u64);
        let result = part.read_to_end(&mut found);

        let found = String::from_utf8_lossy(&found);
        assert_eq!(found, String::from_utf8_lossy(expected), "{result:?}");
    }

    /// Returns everything that the server sends until it closes the connection.
    pub fn until_closed(&mut self) -> String {
        let mut bytes = Vec::new();
        if let Err(error) = self.stream.read_to_end(&mut bytes) {
            assert_eq!(error.kind(), ErrorKind::ConnectionReset, "not closed");
        }
        String::from_utf8_lossy(&bytes).into_owned()
    }
}
