//! The running nodes, and the execution of commands such as `kvs-node dev stop 2`.

use std::sync::Arc;
use std::time::Duration;

use rustix::process::Signal;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, sleep};

use super::control::{self, Action, Reply, Socket, Verb};
use super::error::DevError;
use super::page::Page;
use super::process::{PAUSE, Process};

/// Time for which a command for the leader waits for an election.
const LEADER_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct Cluster {
    /// The nodes, ordered by id.
    pub(super) processes: Vec<Process>,
    pub(super) page: Arc<Page>,
    /// Indexes of the nodes that were stopped as `leader` and are still down, the latest last.
    pub(super) stopped_leaders: Vec<usize>,
}

impl Cluster {
    /// Executes commands and reports each node that exits, until all nodes have exited by
    /// themselves.
    pub(super) async fn supervise(&mut self, socket: &Socket) -> Result<(), DevError> {
        let mut exits = signal(SignalKind::child())?;
        while count_exited(&mut self.processes)? < self.processes.len() {
            let mut stream = tokio::select! {
                _ = exits.recv() => continue,
                stream = socket.accept() => stream?,
            };
            if let Ok(action) = control::receive(&mut stream).await {
                // The sender may have gone.
                let _ = control::send(&mut stream, &self.execute(&action).await).await;
            }
        }
        Err(DevError::Exited)
    }

    async fn execute(&mut self, Action { verb, node }: &Action) -> Reply {
        let count = self.processes.len();
        let index = match node.parse::<usize>() {
            Ok(id) if (1..=count).contains(&id) => id - 1,
            _ if node == "leader" && matches!(verb, Verb::Start) => {
                let latest = self.stopped_leaders.last();
                *latest.ok_or("no node was stopped as `leader`: pass the number of a node")?
            }
            _ if node == "leader" => self.leader_index().await?,
            _ => {
                return Err(format!(
                    "there is no node `{node}`: pass 1 to {count}, or `leader`"
                ));
            }
        };

        if matches!(verb, Verb::Start | Verb::Restart) {
            self.stopped_leaders.retain(|&stopped| stopped != index);
        } else if node == "leader" {
            self.stopped_leaders.push(index);
        }

        let process = &mut self.processes[index];
        match apply(*verb, process).await {
            Ok(()) => Ok((process.node.id, process.pid())),
            Err(DevError::Exited) => Err("the node has exited: see the cluster's log".to_owned()),
            Err(error) => Err(error.to_string()),
        }
    }

    async fn leader_index(&self) -> Result<usize, String> {
        let deadline = Instant::now() + LEADER_TIMEOUT;
        loop {
            match self.page.leader().await.map(|id| id as usize - 1) {
                // The page may still show a leader that the previous command has stopped.
                Ok(index) if self.processes[index].pid().is_some() => return Ok(index),
                result if Instant::now() > deadline => return result,
                _ => sleep(PAUSE).await,
            }
        }
    }
}

async fn apply(verb: Verb, process: &mut Process) -> Result<(), DevError> {
    match verb {
        Verb::Stop | Verb::Restart => process.stop(Signal::TERM).await?,
        Verb::Kill => process.stop(Signal::KILL).await?,
        Verb::Start => {}
    }
    if matches!(verb, Verb::Start | Verb::Restart) {
        process.start()?;
        wait_until_ready(std::slice::from_mut(process)).await?;
    }
    Ok(())
}

/// Waits until all `processes` answer clients. Fails if one of them exits.
pub(super) async fn wait_until_ready(processes: &mut [Process]) -> Result<(), DevError> {
    for index in 0..processes.len() {
        while !processes[index].is_ready().await {
            if count_exited(processes)? > 0 {
                return Err(DevError::Exited);
            }
            sleep(PAUSE).await;
        }
    }
    Ok(())
}

fn count_exited(processes: &mut [Process]) -> std::io::Result<usize> {
    let exited = processes.iter_mut().map(Process::has_exited);
    exited.map(|exited| exited.map(usize::from)).sum()
}
