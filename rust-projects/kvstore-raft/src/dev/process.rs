//! The process of one node.

use std::io::{self, Write};
use std::net::SocketAddr;
use std::process::Stdio;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::process::{Child, ChildStderr, Command};
use tokio::task::JoinHandle;

use super::node::Node;

/// Pause between two attempts to reach a node that is starting.
pub(super) const PAUSE: Duration = Duration::from_millis(10);

/// A node that can be started and stopped repeatedly.
pub(super) struct Process {
    pub(super) node: Node,
    command: Command,
    /// The process, and the task that copies its log.
    running: Option<(Child, JoinHandle<()>)>,
    /// True if the process has ended without a call of [`Process::stop`].
    has_exited: bool,
}

impl Process {
    pub(super) fn new(node: Node, mut command: Command) -> Self {
        command.stderr(Stdio::piped());
        Self {
            node,
            command,
            running: None,
            has_exited: false,
        }
    }

    pub(super) fn pid(&self) -> Option<u32> {
        let (child, _log) = self.running.as_ref()?;
        child.id()
    }

    /// Starts the node unless it is running.
    pub(super) fn start(&mut self) -> io::Result<()> {
        if self.has_exited()? || self.running.is_none() {
            let mut child = self.command.spawn()?;
            let output = child.stderr.take().expect("the output is a pipe");
            self.running = Some((child, tokio::spawn(copy_log(self.node.id, output))));
            self.has_exited = false;
        }
        Ok(())
    }

    /// Returns whether the node has loaded its data and answers clients.
    pub(super) async fn is_ready(&self) -> bool {
        let reply = tokio::time::timeout(Duration::from_secs(1), ping(self.node.addr)).await;
        matches!(reply, Ok(Ok(start)) if &start != b"-LOAD")
    }

    /// Returns whether the node has ended by itself, and reports this once.
    pub(super) fn has_exited(&mut self) -> io::Result<bool> {
        if let Some((child, _)) = &mut self.running
            && !self.has_exited
            && let Some(status) = child.try_wait()?
        {
            self.has_exited = true;
            log(self.node.id, &format!("exited with {status}"));
        }
        Ok(self.has_exited)
    }

    /// Sends `signal`, and waits until the node has ended and its log is copied.
    pub(super) async fn stop(&mut self, signal: Signal) -> io::Result<()> {
        if let Some(pid) = self.pid().and_then(|id| Pid::from_raw(id.try_into().ok()?)) {
            // The process may have ended in the meantime.
            let _ = kill_process(pid, signal);
            // A node that the user has paused with SIGSTOP would never exit.
            let _ = kill_process(pid, Signal::CONT);
        }

        if let Some((child, log)) = &mut self.running {
            child.wait().await?;
            let _ = log.await;
        }
        self.running = None;
        Ok(())
    }
}

/// Returns the first bytes of the reply to PING.
async fn ping(addr: SocketAddr) -> io::Result<[u8; 5]> {
    let mut stream = TcpStream::connect(addr).await?;
    stream.write_all(b"PING\r\n").await?;

    let mut start = [0; 5];
    stream.read_exact(&mut start).await?;
    Ok(start)
}

async fn copy_log(id: u16, output: ChildStderr) {
    let mut lines = BufReader::new(output).split(b'\n');
    while let Ok(Some(line)) = lines.next_segment().await {
        log(id, &String::from_utf8_lossy(&line));
    }
}

fn log(id: u16, line: &str) {
    // The cluster keeps running if its log cannot be written.
    let _ = io::stderr().write_all(format!("node {id} | {line}\n").as_bytes());
}
