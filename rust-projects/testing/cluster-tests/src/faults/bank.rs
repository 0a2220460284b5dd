//! The load with transactions: runs the example program `bank` as a process. The program transfers
//! money with the published TiKV client, and checks the results itself.

use std::path::Path;
use std::process::Stdio;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};
use tokio::task::JoinHandle;

use super::load::Shared;
use super::{Arguments, locked};
use test_support::{Error, Result, doing};

/// Maximum time for the program's last read and its check of the history, after all faults have
/// ended.
const TIMEOUT: Duration = Duration::from_secs(300);

/// The results of the program `bank`. Until the end of the run, they contain only the number of
/// transactions by outcome.
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize)]
pub(crate) struct Figures {
    /// Number of transfers that were committed.
    pub(crate) transfers: u64,
    /// Number of successful reads of all accounts.
    pub(crate) looks: u64,
    /// Number of transfers that had no effect.
    pub(crate) aborted: u64,
    /// Number of transfers whose outcome is unknown.
    pub(crate) unknown: u64,
    /// Number of transfers that the client wrongly reported as committed.
    pub(crate) false_commits: u64,
    /// Number of committed transactions, including reads of all accounts, that the check of the
    /// history found; 0 until the end.
    #[serde(default)]
    pub(crate) committed: u64,
    /// Number of transfers whose outcome was unknown to the client, but which were certainly
    /// committed: other transactions have read their writes.
    #[serde(default)]
    pub(crate) told_by_others: u64,
    /// Number of dependencies between transactions that the check of the history examined.
    #[serde(default)]
    pub(crate) dependencies: u64,
}

/// The running process of the program `bank`.
pub(crate) struct Bank {
    child: Child,
    input: ChildStdin,
    figures: Arc<Mutex<Figures>>,
    reading: JoinHandle<()>,
}

impl Bank {
    /// Starts the program `bank`. It writes its log to `bank.log` in `dir`. If it finds an anomaly,
    /// it writes the history of all transactions to `bank-history.jsonl` in `dir`.
    pub(crate) fn start(
        program: &Path,
        arguments: &Arguments,
        seed: u64,
        endpoints: &[String],
        dir: &Path,
    ) -> Result<Self> {
        let log = std::fs::File::create(dir.join("bank.log"))
            .map_err(doing("write the output of the bank program"))?;
        let mut child = Command::new(program)
            .arg(format!("--endpoints={}", endpoints.join(",")))
            .arg(format!("--clients={}", arguments.clients()))
            .arg(format!("--seed={}", seed % 1_000_000))
            .arg("--history")
            .arg(dir.join("bank-history.jsonl"))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(log)
            .kill_on_drop(true)
            .spawn()
            .map_err(doing("start the bank"))?;
        let (Some(input), Some(output)) = (child.stdin.take(), child.stdout.take()) else {
            return Err(failed("standard input or output is missing"));
        };

        let figures = Arc::default();
        let reading = tokio::spawn(read(output, Arc::clone(&figures)));
        Ok(Self {
            child,
            input,
            figures,
            reading,
        })
    }

    /// Returns the latest results that the program has printed.
    pub(crate) fn figures(&self) -> Figures {
        *locked(&self.figures)
    }

    /// Stops the run if the program `bank` has ended by itself, because this means that it has
    /// found an error.
    pub(crate) fn check_for_exit(&self, shared: &Shared) {
        if self.reading.is_finished() && shared.violations().is_empty() {
            shared.report_violation(
                "the bank program exited too early; its output is in bank.log".into(),
            );
        }
    }

    /// Asks the program `bank` to end, waits until it has checked the history, and returns the
    /// results. Call this function only after all faults have ended.
    pub(crate) async fn end(self, shared: &Shared) -> Result<Figures> {
        let Self {
            mut child,
            input,
            figures,
            reading,
        } = self;

        // The end of its input tells the program to stop.
        drop(input);
        let status = tokio::time::timeout(TIMEOUT, child.wait()).await;
        let status = status.map_err(|_| failed("the check of the history takes too long"))?;
        let status = status.map_err(doing("wait for the bank program"))?;
        if !status.success() && shared.violations().is_empty() {
            shared.report_violation(format!(
                "the bank program failed: {status}; its output is in bank.log"
            ));
        }

        // Wait for the task that reads the program's output, so that no result is missing.
        let _ = reading.await;
        Ok(*locked(&figures))
    }
}

fn failed(reason: &str) -> Error {
    Error::Program {
        program: "bank".into(),
        reason: reason.into(),
    }
}

async fn read(output: ChildStdout, figures: Arc<Mutex<Figures>>) {
    let mut lines = BufReader::new(output).lines();
    while let Ok(Some(line)) = lines.next_line().await {
        if let Ok(latest) = serde_json::from_str(&line) {
            *locked(&figures) = latest;
        }
    }
}
