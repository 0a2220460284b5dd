//! Starts, kills and calls the processes of a cluster, and records each step.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};
use std::{fmt, fs, thread};

use super::network::{Cut, Id, Network};
use crate::lessons::server::{Connection, Server, request};
use crate::{Failure, Rule, StageResult, Stop, Trial};

/// Processes with other ids are coordinators.
pub(super) const NODES: [Id; 3] = [1, 2, 3];

/// The longest wait for a reply, a leader or a successful request.
const PATIENCE: Duration = Duration::from_secs(20);
/// The pause between two attempts.
const PAUSE: Duration = Duration::from_millis(100);
/// The number of events in the timeline of a failure.
const SHOWN_EVENTS: usize = 14;

pub(super) struct Cluster<'a> {
    trial: &'a Trial,
    rule: &'static Rule,
    running: BTreeMap<Id, Server>,
    network: Network,
    started: Instant,
    timeline: Vec<String>,
}

/// A request whose reply has not been read. Each request has its own connection.
pub(super) struct Sent {
    id: Id,
    text: String,
    connection: Connection,
}

#[derive(Clone, PartialEq)]
pub(super) enum Reply {
    Status(String),
    Error(String),
    Integer(i64),
    Bulk(String),
    Null,
    /// The connection was closed without a reply.
    Closed,
    /// Bytes that are not RESP.
    Invalid(String),
}

impl<'a> Cluster<'a> {
    /// Starts the three nodes.
    pub(super) fn new(trial: &'a Trial, rule: &'static Rule) -> StageResult<Self> {
        let mut cluster = Self {
            trial,
            rule,
            running: BTreeMap::new(),
            network: Network::default(),
            started: Instant::now(),
            timeline: Vec::new(),
        };
        for id in NODES {
            cluster.start(id)?;
        }
        Ok(cluster)
    }

    /// Starts a process with the files that it had before, and waits until it listens.
    pub(super) fn start(&mut self, id: Id) -> StageResult<()> {
        self.start_with(id, self.trial.program.command())
    }

    pub(super) fn start_with(&mut self, id: Id, mut command: Command) -> StageResult<()> {
        let mut addresses = Vec::new();
        for node in NODES {
            addresses.push(self.network.address(id, node)?.to_string());
        }
        command.args(["--nodes", &addresses.join(",")]);
        if NODES.contains(&id) {
            command.args(["--id", &id.to_string()]);
        }

        self.note(&format!("{} starts", name(id)));
        let server = Server::start(command, &self.directory(id))?;
        self.network.add(id, server.port);
        self.running.insert(id, server);
        self.connect(id).map(drop)
    }

    pub(super) fn kill(&mut self, id: Id) {
        self.network.remove(id);
        if let Some(server) = self.running.remove(&id) {
            server.kill();
        }
        self.note(&format!("{} is killed with kill -9", name(id)));
    }

    /// Restarts a node with a disk that refuses to make a file larger than `bytes`.
    pub(super) fn limit_disk(&mut self, id: Id, bytes: u64) -> StageResult<()> {
        // If the signal is ignored, the write fails instead of killing the process.
        let program = &self.trial.program;
        let mut shell = program.with_environment(Command::new("sh"));
        shell.args(["-c", &format!("trap '' XFSZ; exec {program} \"$@\""), "sh"]);
        self.kill(id);
        self.start_with(id, shell)?;

        self.note(&format!(
            "the files of {} cannot exceed {bytes} bytes",
            name(id)
        ));
        Ok(self.running[&id].limit_file_size(bytes)?)
    }

    /// Kills all running processes, and then starts them again.
    pub(super) fn restart_all(&mut self) -> StageResult<()> {
        let ids = Vec::from_iter(self.running.keys().copied());
        for &id in &ids {
            self.kill(id);
        }
        ids.into_iter().try_for_each(|id| self.start(id))
    }

    pub(super) fn cut(&mut self, cut: Cut) {
        self.network.set_cut(Some(cut));
        self.note(&match cut {
            Cut::Both(id) => format!("{} is cut off from the other processes", name(id)),
            Cut::Closing(id) => format!("the connections of {} close before a reply", name(id)),
            Cut::Incoming { id, pieces } => {
                format!(
                    "{} can send, but gets {pieces} more messages from the nodes",
                    name(id)
                )
            }
        });
    }

    pub(super) fn heal(&mut self) {
        self.network.set_cut(None);
        self.note("the network works again");
    }

    /// Returns the running nodes that are not cut off.
    pub(super) fn connected(&self) -> Vec<Id> {
        let is_connected = |id: &Id| self.running.contains_key(id) && !self.network.is_cut_off(*id);
        NODES.into_iter().filter(is_connected).collect()
    }

    /// Waits until one connected node leads and the others follow. Returns the leader.
    pub(super) fn leader(&mut self) -> StageResult<Id> {
        self.eventually("one leader, which the other nodes follow", |cluster| {
            let mut leaders = Vec::new();
            for id in cluster.connected() {
                match cluster.call(id, &["ROLE"])? {
                    Reply::Status(role) if role == "leader" => leaders.push(id),
                    Reply::Status(role) if role == "follower" => {}
                    Reply::Status(role) if role == "candidate" => return Ok(None),
                    other => return Err(cluster.fail("+leader, +follower or +candidate", &other)),
                }
            }
            Ok((leaders.len() == 1).then(|| leaders[0]))
        })
    }

    /// Repeats `attempt` until it returns a value.
    pub(super) fn eventually<T>(
        &mut self,
        expected: &str,
        mut attempt: impl FnMut(&mut Self) -> StageResult<Option<T>>,
    ) -> StageResult<T> {
        let start = Instant::now();
        while start.elapsed() < PATIENCE {
            if let Some(value) = attempt(self)? {
                return Ok(value);
            }
            thread::sleep(PAUSE);
        }
        Err(self.fail(expected, &format!("none within {PATIENCE:?}")))
    }

    /// Sends a request once, and checks its reply.
    pub(super) fn expect(&mut self, id: Id, words: &[&str], expected: &Reply) -> StageResult<()> {
        let reply = self.call(id, words)?;
        self.compare(&reply, expected)
    }

    /// Checks a reply. Of an error, only the first word counts.
    pub(super) fn compare(&self, reply: &Reply, expected: &Reply) -> StageResult<()> {
        match expected {
            Reply::Error(kind) if reply.is_error(kind) => Ok(()),
            _ if reply == expected => Ok(()),
            _ => Err(self.fail(&expected.to_string(), reply)),
        }
    }

    pub(super) fn call(&mut self, id: Id, words: &[&str]) -> StageResult<Reply> {
        let sent = self.send(id, words)?;
        self.receive(sent)
    }

    pub(super) fn send(&mut self, id: Id, words: &[&str]) -> StageResult<Sent> {
        let mut connection = self.connect(id)?;
        connection.send(request(words).as_bytes());

        let text = format!("{:.40}", words.join(" "))
            .escape_debug()
            .to_string();
        self.note(&format!("{} gets    {text}", name(id)));
        Ok(Sent {
            id,
            text,
            connection,
        })
    }

    pub(super) fn receive(&mut self, sent: Sent) -> StageResult<Reply> {
        let reply = self.receive_unless(sent, |_| false)?;
        Ok(reply.expect("the wait was not given up"))
    }

    /// Waits for a reply. Returns `None` if `gives_up` becomes true first.
    pub(super) fn receive_unless(
        &mut self,
        mut sent: Sent,
        gives_up: fn(&Network) -> bool,
    ) -> StageResult<Option<Reply>> {
        let start = Instant::now();
        let is_over = || gives_up(&self.network) || start.elapsed() > PATIENCE;
        let reply = match sent.connection.receive_until(is_over) {
            Ok(bytes) => {
                let text = String::from_utf8_lossy(&bytes);
                Reply::parse(&text).unwrap_or_else(|| Reply::Invalid(text.into()))
            }
            Err(end) if end.is_closed => Reply::Closed,
            Err(_) if gives_up(&self.network) => return Ok(None),
            Err(_) => {
                let expected = format!("a reply from {} to {}", name(sent.id), sent.text);
                return Err(self.fail(&expected, &format!("none within {PATIENCE:?}")));
            }
        };

        self.note(&format!(
            "{} answers {} with {reply}",
            name(sent.id),
            sent.text
        ));
        Ok(Some(reply))
    }

    /// Returns the directory with the output of a process, and with its directory `data`.
    pub(super) fn directory(&self, id: Id) -> PathBuf {
        self.trial.directory.join(name(id))
    }

    /// Returns the number of events so far. It serves as the clock of a history.
    pub(super) fn moment(&self) -> u64 {
        self.timeline.len() as u64
    }

    pub(super) fn note(&mut self, event: &str) {
        let time = self.started.elapsed().as_millis();
        self.timeline.push(format!("{time:6} ms  {event}"));
    }

    /// Returns a failure. No script can repeat the timing of real processes, so its commands show
    /// the records of this run.
    pub(super) fn fail(&self, expected: &str, got: &impl fmt::Display) -> Stop {
        let text = format!("{}\nWRONG: {got}\n", self.timeline.join("\n"));
        if let Err(error) = fs::write(self.trial.directory.join("timeline.txt"), text) {
            return error.into();
        }

        let hidden = self.timeline.len().saturating_sub(SHOWN_EVENTS);
        Stop::from(Failure {
            timeline: self.timeline[hidden..].to_vec(),
            commands: vec!["grep -v ROLE timeline.txt".into(), "tail */output".into()],
            expected: expected.into(),
            got: got.to_string(),
            why: self.rule.why.into(),
            hint: self.rule.hint,
        })
    }

    fn connect(&mut self, id: Id) -> StageResult<Connection> {
        let server = self.running.get_mut(&id);
        let server = server.expect("a stage calls only processes that it has started");
        let connection = server
            .connect()
            .map_err(|error| error + &server.last_output());
        connection.map_err(|got| self.fail(&format!("a connection to {}", name(id)), &got))
    }
}

/// Returns the two other nodes.
pub(super) fn others(id: Id) -> [Id; 2] {
    [id % 3 + 1, (id + 1) % 3 + 1]
}

fn name(id: Id) -> String {
    if NODES.contains(&id) {
        format!("node-{id}")
    } else {
        format!("coordinator-{}", id - NODES.len() as Id)
    }
}

impl Reply {
    pub(super) fn ok() -> Self {
        Self::Status("OK".into())
    }

    /// Returns whether this is an error whose first word is `kind`.
    pub(super) fn is_error(&self, kind: &str) -> bool {
        matches!(self, Self::Error(text) if text.split(' ').next() == Some(kind))
    }

    /// Returns whether the request may or may not take effect.
    pub(super) fn is_unknown(&self) -> bool {
        self.is_error("UNKNOWN") || *self == Self::Closed
    }

    /// Returns whether the cluster has executed the request, and this is its result.
    pub(super) fn is_result(&self) -> bool {
        !self.is_unknown() && !self.is_error("TRYAGAIN")
    }

    fn parse(text: &str) -> Option<Self> {
        Some(match text.strip_suffix("\r\n")?.split_at_checked(1)? {
            ("+", text) => Self::Status(text.into()),
            ("-", text) => Self::Error(text.into()),
            (":", digits) => Self::Integer(digits.parse().ok()?),
            ("$", "-1") => Self::Null,
            ("$", rest) => Self::Bulk(rest.split_once("\r\n")?.1.into()),
            _ => return None,
        })
    }
}

impl fmt::Display for Reply {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Status(text) => write!(formatter, "+{text}"),
            Self::Error(text) => write!(formatter, "-{text}"),
            Self::Integer(number) => write!(formatter, ":{number}"),
            Self::Bulk(text) => write!(formatter, "{text:?}"),
            Self::Null => formatter.write_str("(nil)"),
            Self::Closed => formatter.write_str("a closed connection"),
            Self::Invalid(text) => write!(formatter, "{text:?}, which is not RESP"),
        }
    }
}
