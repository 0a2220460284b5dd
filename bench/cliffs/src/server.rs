//! A server with temporary data, and its CPU time.

use std::fs;
use std::io::Write;
use std::net::TcpStream;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use resp::{Client, Reply};
use tempfile::TempDir;
use test_support::{Process, connect, free_ports};

use crate::{DEPTH, Result};

/// Encoded requests, which both servers get.
#[derive(Default)]
pub(crate) struct Pipeline {
    encoded: Vec<u8>,
    /// The offset at which each request ends.
    ends: Vec<usize>,
}

impl Pipeline {
    pub(crate) fn push(&mut self, args: &[impl AsRef<[u8]>]) {
        resp::encode_request(args, &mut self.encoded);
        self.ends.push(self.encoded.len());
    }

    /// Sends the requests, `depth` at a time, and returns the last reply. Fails at an error reply.
    pub(crate) fn send(&self, client: &mut Client<TcpStream>, depth: usize) -> Result<Reply> {
        let mut last = Reply::Null;
        let mut start = 0;
        for ends in self.ends.chunks(depth) {
            let end = ends[ends.len() - 1];
            client.stream().write_all(&self.encoded[start..end])?;
            start = end;

            for _ in ends {
                last = client.receive()?;
                if let Reply::Error(message) = last {
                    return Err(message.into());
                }
            }
        }
        Ok(last)
    }
}

/// A server that appends its writes to a log, and syncs it every second.
pub(crate) struct Server {
    process: Process,
    client: Client<TcpStream>,
    _dir: TempDir,
}

impl Server {
    /// Starts the `kvs-server` at the absolute path `program`.
    pub(crate) fn ours(program: &Path) -> Result<Self> {
        let port = free_ports(1).start;
        let mut command = Command::new(program);
        command.args([
            "--data-dir=data",
            "--sync=interval",
            &format!("--addr=127.0.0.1:{port}"),
        ]);
        Self::start(command, port)
    }

    pub(crate) fn valkey() -> Result<Self> {
        let port = free_ports(1).start;
        let mut command = Command::new("valkey-server");
        command
            .args(["--bind", "127.0.0.1", "--port", &port.to_string()])
            .args(["--save", "", "--appendonly", "yes"])
            .args(["--auto-aof-rewrite-percentage", "0"]);
        Self::start(command, port)
    }

    fn start(mut command: Command, port: u16) -> Result<Self> {
        let dir = tempfile::tempdir()?;
        command
            .current_dir(&dir)
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        Ok(Self {
            process: Process::start(command)?,
            client: connect(port),
            _dir: dir,
        })
    }

    /// Sends `pipeline`, [`DEPTH`] requests at a time, and returns the last reply.
    pub(crate) fn run(&mut self, pipeline: &Pipeline) -> Result<Reply> {
        pipeline.send(&mut self.client, DEPTH)
    }

    /// Returns the CPU time that the server spends on [`Server::run`].
    pub(crate) fn measure(&mut self, pipeline: &Pipeline) -> Result<Duration> {
        let before = self.cpu_time()?;
        self.run(pipeline)?;
        Ok(self.cpu_time()?.saturating_sub(before))
    }

    /// Returns the CPU time of all threads.
    fn cpu_time(&self) -> Result<Duration> {
        // Linux adds a thread's last time slice only when the thread stops running.
        std::thread::sleep(Duration::from_millis(1));

        let mut total = Duration::ZERO;
        for thread in fs::read_dir(format!("/proc/{}/task", self.process.id()))? {
            // The thread may have ended meanwhile.
            let statistics =
                fs::read_to_string(thread?.path().join("schedstat")).unwrap_or_default();
            if let Some((running_ns, _)) = statistics.split_once(' ') {
                total += Duration::from_nanos(running_ns.parse()?);
            }
        }
        Ok(total)
    }
}
