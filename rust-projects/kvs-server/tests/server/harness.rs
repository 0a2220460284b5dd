//! Starts servers on free ports, and waits with time limits.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Output, Stdio};
use std::thread;

use tempfile::NamedTempFile;
use test_support::{DEADLINE, Process, private_file, until};

pub(crate) const SERVER: &str = env!("CARGO_BIN_EXE_kvs-server");
pub(crate) const CLIENT: &str = env!("CARGO_BIN_EXE_kvs-client");

/// Returns those of `names` that are engines of this build.
pub(crate) fn engines<const N: usize>(names: [&str; N]) -> impl Iterator<Item = &str> {
    let is_built = |name: &&str| *name != "fjall" || cfg!(feature = "fjall");
    names.into_iter().filter(is_built)
}

/// A running server, killed when dropped.
pub(crate) struct Server {
    pub(crate) process: Process,
    pub(crate) addr: SocketAddr,
    log: NamedTempFile,
}

impl Server {
    /// Starts a server on `dir` and waits until it listens.
    pub(crate) fn start(dir: &Path, flags: &[&str]) -> Self {
        Self::try_start(dir, flags).unwrap_or_else(|log| panic!("the server did not start: {log}"))
    }

    /// Starts a server on `dir`. Returns the server's standard error as an error if it exits
    /// instead of listening.
    pub(crate) fn try_start(dir: &Path, flags: &[&str]) -> Result<Self, String> {
        let mut command = Command::new(SERVER);
        command.arg("--data-dir").arg(dir).args(flags);
        Self::run(command)
    }

    /// Runs a server with this command, on a free port. Returns the server's standard error as an
    /// error if it exits instead of listening.
    pub(crate) fn run(command: Command) -> Result<Self, String> {
        Self::run_watched(command, |_| {})
    }

    /// Does the same as [`Server::run`], and repeatedly passes the server's log to `watch` while
    /// the server starts.
    pub(crate) fn run_watched(
        mut command: Command,
        mut watch: impl FnMut(&str),
    ) -> Result<Self, String> {
        let log = NamedTempFile::new().unwrap();
        command
            .args(["--addr", "127.0.0.1:0"])
            .env_remove("RUST_LOG")
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log.reopen().unwrap());
        let mut process = Process::start(command).unwrap();
        let read = || std::fs::read_to_string(log.path()).unwrap();
        let addr = until("the server listens or exits", || {
            watch(&read());
            let addr = listening_addr(&read());
            addr.map(Ok)
                .or_else(|| process.ended().map(|_| Err(read())))
        })?;
        Ok(Self { process, addr, log })
    }

    /// Starts a server with the in-memory engine, for tests that need no disk. Also returns the
    /// server's temporary directory.
    pub(crate) fn in_memory(flags: &[&str]) -> (Self, tempfile::TempDir) {
        let dir = tempfile::tempdir().unwrap();
        let server = Self::start(dir.path(), &[&["--engine", "memory"], flags].concat());
        (server, dir)
    }

    pub(crate) fn log(&self) -> String {
        std::fs::read_to_string(self.log.path()).unwrap()
    }

    /// Stops the server with SIGTERM.
    pub(crate) fn terminate(mut self) -> ExitStatus {
        self.process.terminate().unwrap()
    }

    /// Stops the server with SIGKILL.
    pub(crate) fn kill(mut self) {
        self.process.kill();
    }

    pub(crate) fn connect(&self) -> redis::Connection {
        redis::Client::open(format!("redis://{}/", self.addr))
            .unwrap()
            .get_connection()
            .unwrap()
    }

    pub(crate) fn raw(&self) -> Raw {
        let stream = TcpStream::connect(self.addr).unwrap();
        stream.set_read_timeout(Some(DEADLINE)).unwrap();
        stream.set_write_timeout(Some(DEADLINE)).unwrap();
        Raw { stream }
    }

    /// Returns the number of keys in the store.
    pub(crate) fn keys(&self) -> i64 {
        redis::cmd("DBSIZE").query(&mut self.connect()).unwrap()
    }

    /// Returns a numeric field of INFO.
    pub(crate) fn info(&self, field: &str) -> u64 {
        let text: String = redis::cmd("INFO").query(&mut self.connect()).unwrap();
        let prefix = format!("{field}:");
        let line = text.lines().find_map(|line| line.strip_prefix(&prefix));
        line.unwrap_or_else(|| panic!("no {field} in {text}"))
            .parse()
            .unwrap()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if thread::panicking() {
            eprintln!("log of the server:\n{}", self.log());
        }
    }
}

/// Returns the address from the log line that says that the server listens. Ignores an incomplete
/// line.
fn listening_addr(log: &str) -> Option<SocketAddr> {
    let (line, _) = log.split_once(" listening ")?.1.split_once('\n')?;
    let (_, addr) = line.split_once("addr=")?;
    addr.split(' ').next()?.parse().ok()
}

/// A connection that sends and receives plain bytes.
pub(crate) struct Raw {
    pub(crate) stream: TcpStream,
}

impl Raw {
    pub(crate) fn send(&mut self, bytes: &[u8]) {
        self.stream.write_all(bytes).unwrap();
    }

    /// Sends requests and compares the replies.
    pub(crate) fn ask(&mut self, requests: &[u8], replies: &[u8]) {
        self.send(requests);
        self.expect(replies);
    }

    /// Sets key `k` to a value of this many bytes.
    pub(crate) fn set_large(&mut self, bytes: usize) {
        self.send(format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n${bytes}\r\n").as_bytes());
        self.send(&vec![b'x'; bytes]);
        self.ask(b"\r\n", b"+OK\r\n");
    }

    /// Reads as many bytes as `expected` has, and compares them.
    pub(crate) fn expect(&mut self, expected: &[u8]) {
        let mut found = vec![0; expected.len()];
        let mut filled = 0;
        while filled < found.len() {
            match self.stream.read(&mut found[filled..]) {
                Ok(n) if n > 0 => filled += n,
                end => panic!(
                    "{end:?} after {:?} instead of {:?}",
                    String::from_utf8_lossy(&found[..filled]),
                    String::from_utf8_lossy(expected)
                ),
            }
        }
        assert_eq!(
            String::from_utf8_lossy(&found),
            String::from_utf8_lossy(expected)
        );
    }

    /// Returns everything that the server sends until it closes the connection.
    pub(crate) fn until_closed(&mut self) -> String {
        let mut bytes = Vec::new();
        if let Err(error) = self.stream.read_to_end(&mut bytes) {
            assert_eq!(
                error.kind(),
                std::io::ErrorKind::ConnectionReset,
                "not closed: {error}"
            );
        }
        String::from_utf8_lossy(&bytes).into_owned()
    }
}

/// Runs `kvs-client` against `server`.
pub(crate) fn client(server: &Server, args: &[&str]) -> Output {
    Command::new(CLIENT)
        .args(args)
        .args(["--addr", &server.addr.to_string()])
        .stdin(Stdio::null())
        .output()
        .unwrap()
}

/// Creates a password file that only its owner can read.
pub(crate) fn secret_file(dir: &Path, text: &str) -> PathBuf {
    let path = dir.join("password");
    private_file(&path, text);
    path
}
