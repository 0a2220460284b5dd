//! Starts a server, and talks to it.

use std::fs;
use std::hash::{BuildHasher, RandomState};
use std::io::{self, BufRead, BufReader, ErrorKind, Write};
use std::net::TcpStream;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixListener};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Resource, Rlimit, prlimit};

use crate::process::{end_of_file, last_lines, with_descendants};
use crate::{Process, Status};

/// The longest wait for a server that is working.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The time between two checks whether a silent server is working.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The longest wait for a server whose threads all sleep. A slow machine does not put threads to
/// sleep, so this wait can be short.
const SLEEP_LIMIT: Duration = Duration::from_secs(3);

// States of a thread in proc_pid_stat(5).
const SLEEPING: char = 'S';
const ZOMBIE: char = 'Z';

/// A running server. Dropping it kills the server with SIGKILL.
pub struct Server {
    process: Process,
    /// The port on 127.0.0.1.
    pub port: u16,
    _reservation: UnixListener,
    output: PathBuf,
    /// The text that the server prints when it is ready, if it was started as
    /// `env LESSON_READY=TEXT PROGRAM`. This is for servers that answer `LOADING` at first.
    ready_text: Option<String>,
}

impl Server {
    /// Starts `command` with `--addr` in the subdirectory `data` of `directory`. Its output goes to
    /// the file `output` in `directory`.
    pub fn start(mut command: Command, directory: &Path) -> io::Result<Self> {
        let data = directory.join("data");
        let output = directory.join("output");
        fs::create_dir_all(&data)?;
        let file = fs::File::create(&output)?;

        let (port, _reservation) = reserve_port()?;
        command.args(["--addr", &format!("127.0.0.1:{port}")]);
        command.current_dir(data).stdin(Stdio::null());
        command.stdout(file.try_clone()?).stderr(file);

        Ok(Self {
            process: Process::start(&mut command)?,
            port,
            _reservation,
            output,
            ready_text: command
                .get_args()
                .find_map(|word| Some(word.to_str()?.strip_prefix("LESSON_READY=")?.to_owned())),
        })
    }

    /// Connects as soon as the server listens. The error says what the server did instead.
    pub fn connect(&mut self) -> Result<Connection, String> {
        let address = ([127, 0, 0, 1], self.port).into();
        let mut wait = WaitLimit::new(self.id());
        loop {
            let error = match TcpStream::connect_timeout(&address, Duration::from_secs(10)) {
                Ok(_) if self.is_loading() => ErrorKind::ResourceBusy.into(),
                Ok(stream) => return Connection::new(stream, self.id()).map_err(|e| e.to_string()),
                Err(error) => error,
            };

            if self.status().is_some() || wait.is_over() {
                let limit = SLEEP_LIMIT.as_secs();
                return Err(format!(
                    "cannot connect to {address}: {error}. The server has ended, or has been idle for {limit} s"
                ));
            }
            sleep(Duration::from_millis(2));
        }
    }

    /// Waits until all threads of the server sleep, but at most one second. Then it has handled all
    /// bytes that it was waiting for.
    pub(super) fn settle(&self) {
        let start = Instant::now();
        while is_working(self.id()) && start.elapsed() < Duration::from_secs(1) {
            sleep(Duration::from_millis(5));
        }
    }

    /// Returns lines that say whether the server has ended, and what it printed last. Each begins
    /// with a line break.
    pub fn last_output(&mut self) -> String {
        self.settle();
        let mut text = String::new();
        if let Some(status) = self.status() {
            text = format!("\nthe server has ended: {status}");
        }

        let output = last_lines(&end_of_file(&self.output).unwrap_or_default(), 6, "  ");
        if !output.is_empty() {
            text += "\nits output ends with:";
        }
        text + &output
    }

    /// Returns the number of threads of the server.
    pub(super) fn threads(&self) -> usize {
        thread_states(&with_descendants(self.id())).len()
    }

    /// Limits the size of each file that the server writes, in bytes.
    pub(crate) fn limit_file_size(&self, bytes: u64) -> io::Result<()> {
        let limit = Rlimit {
            current: Some(bytes),
            maximum: Some(bytes),
        };
        for process in with_descendants(self.id()) {
            prlimit(Some(process), Resource::Fsize, limit)?;
        }
        Ok(())
    }

    /// Kills the server. Returns when all its processes have released their files.
    pub fn kill(self) {
        let processes = with_descendants(self.id());
        let start = Instant::now();
        drop(self);
        while thread_states(&processes)
            .iter()
            .any(|state| *state != ZOMBIE)
            && start.elapsed() < TIMEOUT
        {
            sleep(Duration::from_millis(2));
        }
    }

    fn is_loading(&self) -> bool {
        let is_missing =
            |text: &String| !fs::read_to_string(&self.output).is_ok_and(|log| log.contains(text));
        self.ready_text.as_ref().is_some_and(is_missing)
    }

    fn status(&mut self) -> Option<Status> {
        let status = self.process.wait(Duration::ZERO).ok();
        status.filter(|status| !matches!(status, Status::TimedOut(_)))
    }

    fn id(&self) -> Pid {
        Pid::from_child(&self.process.child)
    }
}

/// Returns an unused port, and a lock that keeps other runs of this tool from choosing it.
///
/// The port is below the range that Linux gives to clients. It has no closed connections, so the
/// server does not need `SO_REUSEADDR`.
pub(super) fn reserve_port() -> io::Result<(u16, UnixListener)> {
    let used = fs::read_to_string("/proc/net/tcp")?
        + &fs::read_to_string("/proc/net/tcp6").unwrap_or_default();
    let random = RandomState::new();
    let reserve = |attempt: u32| {
        let port = 20_000 + (random.hash_one(attempt) % 10_000) as u16;
        // Only one socket can have this abstract name. The kernel frees it when the process ends.
        let name = SocketAddr::from_abstract_name(format!("lesson-port-{port}")).ok()?;
        let lock = UnixListener::bind_addr(&name).ok()?;
        (!used.contains(&format!(":{port:04X} "))).then_some((port, lock))
    };

    let error = || io::Error::other("no port from 20000 to 29999 is free; try again in a minute");
    (0..1000).find_map(reserve).ok_or_else(error)
}

/// Returns the state of each thread of the processes, as in proc_pid_stat(5).
fn thread_states(processes: &[Pid]) -> Vec<char> {
    let threads = |process: &Pid| fs::read_dir(format!("/proc/{}/task", process.as_raw_nonzero()));
    let state = |thread: fs::DirEntry| {
        let stat = fs::read_to_string(thread.path().join("stat")).ok()?;
        let (_, after_name) = stat.rsplit_once(") ")?;
        after_name.chars().next()
    };
    let threads = processes.iter().flat_map(threads).flatten().flatten();
    threads.filter_map(state).collect()
}

/// Returns whether a thread of the server runs, or waits for a processor, the disk or `strace`.
fn is_working(server: Pid) -> bool {
    let states = thread_states(&with_descendants(server));
    states
        .iter()
        .any(|state| !matches!(*state, SLEEPING | ZOMBIE))
}

/// The time that is left to wait for a server.
struct WaitLimit {
    server: Pid,
    start: Instant,
    checked: Instant,
    /// The time since the server was seen working. A pause of this tool does not count.
    asleep: Duration,
}

impl WaitLimit {
    fn new(server: Pid) -> Self {
        Self {
            server,
            start: Instant::now(),
            checked: Instant::now(),
            asleep: Duration::ZERO,
        }
    }

    fn is_over(&mut self) -> bool {
        if self.checked.elapsed() >= CHECK_INTERVAL {
            self.checked = Instant::now();
            self.asleep += CHECK_INTERVAL;
            if is_working(self.server) {
                self.asleep = Duration::ZERO;
            }
        }
        self.asleep >= SLEEP_LIMIT || self.start.elapsed() >= TIMEOUT
    }
}

/// Returns a request in RESP.
pub fn request(arguments: &[&str]) -> String {
    let encoded: String = arguments.iter().map(|argument| bulk(argument)).collect();
    format!("*{}\r\n{encoded}", arguments.len())
}

/// Returns a bulk string in RESP.
pub fn bulk(text: &str) -> String {
    format!("${}\r\n{text}\r\n", text.len())
}

/// The connection of a client.
pub struct Connection {
    stream: BufReader<TcpStream>,
    server: Pid,
}

/// A reply that did not arrive completely.
pub struct Incomplete {
    /// The bytes that arrived.
    pub bytes: Vec<u8>,
    /// True if the server closed the connection, false if it stayed silent.
    pub is_closed: bool,
}

impl Connection {
    fn new(stream: TcpStream, server: Pid) -> io::Result<Self> {
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(CHECK_INTERVAL))?;
        stream.set_write_timeout(Some(TIMEOUT))?;
        let stream = BufReader::new(stream);
        Ok(Self { stream, server })
    }

    /// Returns the address of the client.
    pub(super) fn address(&self) -> io::Result<std::net::SocketAddr> {
        self.stream.get_ref().local_addr()
    }

    /// Sends bytes. If that fails, the next [`Self::receive`] fails too.
    pub fn send(&mut self, bytes: &[u8]) {
        let _ = self.stream.get_mut().write_all(bytes);
    }

    /// Returns the bytes of the next reply.
    pub fn receive(&mut self) -> Result<Vec<u8>, Incomplete> {
        let mut wait = WaitLimit::new(self.server);
        self.receive_until(|| wait.is_over())
    }

    /// Like [`Self::receive`], but waits until `is_over` returns true.
    pub(crate) fn receive_until(
        &mut self,
        mut is_over: impl FnMut() -> bool,
    ) -> Result<Vec<u8>, Incomplete> {
        let mut bytes = Vec::new();
        loop {
            let arrived = match self.stream.fill_buf() {
                Ok([]) => break,
                Ok(arrived) => arrived,
                Err(e) if matches!(e.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => &[],
                Err(_) => break,
            };

            // Consume only the bytes of this reply. The buffer may already contain the next one.
            let before = bytes.len();
            bytes.extend(arrived);
            let length = reply_length(&bytes).filter(|length| *length <= bytes.len());
            self.stream.consume(length.unwrap_or(bytes.len()) - before);
            if let Some(length) = length {
                bytes.truncate(length);
                return Ok(bytes);
            }

            if is_over() {
                let is_closed = false;
                return Err(Incomplete { bytes, is_closed });
            }
        }

        let is_closed = true;
        Err(Incomplete { bytes, is_closed })
    }
}

/// Returns the length of the reply that begins with `bytes`, if its first line is complete. Bytes
/// that are not RESP count as one reply.
fn reply_length(bytes: &[u8]) -> Option<usize> {
    if !b"+-:$".contains(bytes.first()?) || bytes.len() > 16 << 20 {
        return Some(bytes.len());
    }

    let line = bytes.iter().position(|byte| *byte == b'\n')? + 1;
    let text = String::from_utf8_lossy(&bytes[..line]);
    let declared = text.strip_prefix('$').map(str::trim_end);
    let declared = declared.and_then(|digits| digits.parse::<u32>().ok());
    Some(line + declared.map_or(0, |length| length as usize + "\r\n".len()))
}
