//! A conversation with the learner's server. It records each step, for the timeline and for a
//! script that repeats the steps.

use std::collections::HashMap;
use std::fs;
use std::net::SocketAddr;
use std::process::Command;
use std::time::Duration;

use super::running::{Connection, Incomplete, Server, request};
use crate::{Failure, Hint, Rule, StageResult, Stop, Trial};

pub(super) const OK: &str = "+OK\r\n";
pub(super) const PONG: &str = "+PONG\r\n";
pub(super) const NULL: &str = "$-1\r\n";
/// As an expected reply: any error.
pub(super) const ERROR: &str = "-";
/// As an expected reply: the server closes the connection.
pub(super) const CLOSED: &str = "";

/// The number of events in the timeline of a failure.
const SHOWN_EVENTS: usize = 10;

const LISTENS: Rule = Rule {
    why: "with `--addr IP:PORT`, the program must listen on this TCP address and keep running.",
    hint: Hint {
        question: "What does your program do with the arguments `--addr 127.0.0.1:4000`?",
        idea: "Create a socket that listens on this address, and accept connections in a loop. The port differs in each test. The section \"The first stage\" of project-3.md has the code.",
        solution: ("3/rust/src/server.rs", "fn run("),
    },
};

/// The number of a client. The first one is 1.
pub(super) type Client = usize;

/// A server, its clients, and all steps so far.
pub(super) struct Session<'a> {
    pub(super) trial: &'a Trial,
    /// The rule that the next steps test.
    pub(super) rule: &'static Rule,
    /// True if the mistake may be a race. Then the script makes several attempts.
    pub(super) is_race: bool,
    pub(super) server: Server,
    connections: HashMap<Client, Connection>,
    last_client: Client,
    timeline: Vec<String>,
    /// Calls of the functions in `replay.py`.
    script: Vec<String>,
}

impl<'a> Session<'a> {
    /// Starts the server, and connects the first client.
    pub(super) fn start(trial: &'a Trial, rule: &'static Rule) -> StageResult<(Self, Client)> {
        Self::start_with(trial, rule, trial.program.command(), "")
    }

    /// Like [`Self::start`], but with another command. `prefix` is what a shell needs in front of
    /// the program for the same effect.
    pub(super) fn start_with(
        trial: &'a Trial,
        rule: &'static Rule,
        command: Command,
        prefix: &str,
    ) -> StageResult<(Self, Client)> {
        let mut session = Self {
            trial,
            rule: &LISTENS,
            is_race: false,
            server: Server::start(command, &trial.directory)?,
            connections: HashMap::new(),
            last_client: 0,
            timeline: Vec::new(),
            script: vec![start_step(trial, prefix)],
        };

        let client = session.connect()?;
        session.rule = rule;
        Ok((session, client))
    }

    /// Kills the server with SIGKILL, starts it again in the same directory, and connects a client.
    pub(super) fn restart(mut self) -> StageResult<(Self, Client)> {
        self.server.kill();
        self.server = Server::start(self.trial.program.command(), &self.trial.directory)?;
        self.connections.clear();

        let event = "the server is killed with `kill -9`, and starts again";
        self.record(event, "kill()");
        self.script.push(start_step(self.trial, ""));
        let client = self.connect()?;
        Ok((self, client))
    }

    pub(super) fn connect(&mut self) -> StageResult<Client> {
        self.last_client += 1;
        let client = self.last_client;
        let event = format!("client {client} connects");
        self.record(&event, &format!("connect({client})"));

        match self.server.connect() {
            Ok(connection) => self.connections.insert(client, connection),
            Err(error) => {
                // The script may connect just before the server ends. A request then fails.
                let ping = python(request(&["PING"]).as_bytes());
                let pong = python(PONG.as_bytes());
                self.script.push(format!("send({client}, {ping})"));
                self.script.push(format!("expect([{client}], [{pong}])"));

                let got = error + &self.server.last_output();
                return Err(self.fail("a connection", &got));
            }
        };
        Ok(client)
    }

    /// Returns `first` and new clients, `count` in all. Each has got a reply, so the server has
    /// accepted them all.
    pub(super) fn group(&mut self, first: Client, count: usize) -> StageResult<Vec<Client>> {
        let mut clients = vec![first];
        self.call(first, &["PING"], PONG)?;
        while clients.len() < count {
            clients.push(self.connect()?);
            self.call(self.last_client, &["PING"], PONG)?;
        }
        Ok(clients)
    }

    pub(super) fn close(&mut self, client: Client) {
        let event = format!("client {client} disconnects");
        self.record(&event, &format!("close({client})"));
        self.connections.remove(&client);
    }

    pub(super) fn address(&mut self, client: Client) -> StageResult<SocketAddr> {
        Ok(self.connection(client).address()?)
    }

    /// Sends a request, and checks its reply.
    pub(super) fn call(&mut self, client: Client, words: &[&str], reply: &str) -> StageResult<()> {
        self.send(client, words);
        self.expect(client, reply)
    }

    pub(super) fn send(&mut self, client: Client, words: &[&str]) {
        let bytes = request(words).into_bytes();
        self.send_bytes(client, &bytes);
        if let Some(event) = self.timeline.last_mut() {
            let words = show(words.join(" ").as_bytes());
            *event = match bytes.len() {
                0..=48 => format!("client {client} sends {words:20} as {}", show(&bytes)),
                _ => format!("client {client} sends {words}"),
            };
        }
    }

    pub(super) fn send_bytes(&mut self, client: Client, bytes: &[u8]) {
        let event = format!("client {client} sends {}", show(bytes));
        self.record(&event, &format!("send({client}, {})", python(bytes)));
        self.connection(client).send(bytes);
    }

    /// Checks the next reply to `client`.
    pub(super) fn expect(&mut self, client: Client, reply: &str) -> StageResult<()> {
        self.expect_in_any_order(&[client], &[reply])
    }

    /// Checks that each client gets one of `replies`, and that each of them is used once.
    pub(super) fn expect_in_any_order(
        &mut self,
        clients: &[Client],
        replies: &[impl AsRef<str>],
    ) -> StageResult<()> {
        let mut missing: Vec<_> = replies.iter().map(AsRef::as_ref).collect();
        let literals: Vec<_> = missing.iter().map(|text| python(text.as_bytes())).collect();
        let step = format!("expect({clients:?}, [{}])", literals.join(", "));
        self.script.push(step);

        for &client in clients {
            let got = self.receive(client);
            let Some(index) = missing.iter().position(|reply| matches(reply, &got)) else {
                return Err(self.wrong_reply(client, &missing, &got));
            };
            missing.remove(index);
        }
        Ok(())
    }

    /// Checks that the next reply to `client` is one of `replies`, and returns this one.
    pub(super) fn expect_one_of<'r>(
        &mut self,
        client: Client,
        replies: &[&'r str],
    ) -> StageResult<&'r str> {
        self.script.push(format!("receive({client})"));
        let got = self.receive(client);
        let found = replies.iter().copied().find(|reply| matches(reply, &got));
        found.ok_or_else(|| self.wrong_reply(client, replies, &got))
    }

    /// Waits until the server has handled the bytes that were sent.
    pub(super) fn settle(&mut self) {
        self.script.push("time.sleep(0.2)".into());
        self.server.settle();
    }

    /// Waits, so that the next request probably arrives later. A correct server passes for any
    /// length of the pause.
    pub(super) fn pause(&mut self, time: Duration) {
        let step = format!("time.sleep({})", time.as_secs_f32());
        self.script.push(step);
        std::thread::sleep(time);
    }

    /// Adds an event to the timeline.
    pub(super) fn note(&mut self, event: &str) {
        self.timeline.push(event.to_owned());
    }

    /// Replaces the timeline by these events of the server. The script then prints a summary of its
    /// system calls.
    pub(super) fn show_trace(&mut self, events: Vec<String>) {
        self.timeline = events;
        self.script.push("show_trace()".into());
    }

    /// Adds a shell command to the script.
    pub(super) fn add_command(&mut self, command: &str) {
        self.script.push(format!("shell({command:?})"));
    }

    /// Limits the size of each file that the running server writes.
    pub(super) fn limit_file_size(&mut self, bytes: u64) -> StageResult<()> {
        self.note(&format!("from now on, a file can have only {bytes} bytes"));
        self.add_command(&format!("prlimit --pid $PID --fsize={bytes}"));
        Ok(self.server.limit_file_size(bytes)?)
    }

    /// Writes the script, and returns a failure of the current rule.
    pub(super) fn fail(&self, expected: &str, got: &str) -> Stop {
        let attempts = if self.is_race { 20 } else { 1 };
        let script = format!(
            "{}    {}\n\n\nreplay(steps, attempts={attempts})\n",
            include_str!("replay.py"),
            self.script.join("\n    ")
        );
        if let Err(error) = fs::write(self.trial.directory.join("replay.py"), script) {
            return error.into();
        }

        let hidden = self.timeline.len().saturating_sub(SHOWN_EVENTS);
        let first = (hidden > 0).then(|| "... (replay.py has all steps)".to_owned());
        let last = self.timeline[hidden..].iter().cloned();
        Stop::from(Failure {
            timeline: first.into_iter().chain(last).collect(),
            commands: vec!["python3 replay.py".into()],
            expected: expected.into(),
            got: got.into(),
            why: self.rule.why.into(),
            hint: self.rule.hint,
        })
    }

    fn receive(&mut self, client: Client) -> Result<Vec<u8>, Incomplete> {
        let got = self.connection(client).receive();
        if let Ok(reply) = &got {
            self.note(&format!("client {client} gets  {}", show(reply)));
        }
        got
    }

    fn wrong_reply(
        &mut self,
        client: Client,
        replies: &[&str],
        got: &Result<Vec<u8>, Incomplete>,
    ) -> Stop {
        let describe = |reply: &&str| match *reply {
            ERROR => r"an error, such as -ERR some text\r\n".into(),
            CLOSED => "the end of the connection".into(),
            reply => show(reply.as_bytes()),
        };
        let mut expected: Vec<_> = replies.iter().map(describe).collect();
        expected.dedup();
        if expected.len() > 3 {
            expected.splice(2..expected.len() - 1, ["...".to_owned()]);
        }

        let text = match got {
            Ok(reply) => describe_wrong(reply, replies[0].as_bytes()),
            Err(Incomplete { bytes, is_closed }) => {
                let start = match bytes[..] {
                    [] => "no reply".into(),
                    _ => format!("only {}", show(bytes)),
                };
                let end = if *is_closed {
                    "was closed"
                } else {
                    "stays open"
                };
                format!("{start}; the connection {end}{}", self.server.last_output())
            }
        };

        let expected = format!("{} for client {client}", expected.join(" or "));
        self.fail(&expected, &text)
    }

    fn record(&mut self, event: &str, step: &str) {
        self.note(event);
        self.script.push(step.to_owned());
    }

    fn connection(&mut self, client: Client) -> &mut Connection {
        let connection = self.connections.get_mut(&client);
        connection.expect("a stage uses only clients that are connected")
    }
}

fn start_step(trial: &Trial, prefix: &str) -> String {
    let command = format!("{prefix}{}", trial.program);
    format!("start({})", serde_json::Value::from(command))
}

fn matches(expected: &str, got: &Result<Vec<u8>, Incomplete>) -> bool {
    match got {
        Ok(reply) if expected == ERROR => reply.starts_with(b"-") && reply.ends_with(b"\r\n"),
        Ok(reply) => reply == expected.as_bytes(),
        Err(end) => expected == CLOSED && end.is_closed && end.bytes.is_empty(),
    }
}

/// Returns the reply for the learner. If the shortened text hides the mistake, it says where the
/// mistake is.
fn describe_wrong(reply: &[u8], expected: &[u8]) -> String {
    let same = reply.iter().zip(expected).take_while(|(a, b)| a == b);
    match show(reply) {
        text if text == show(expected) => format!("{text}, which differs at byte {}", same.count()),
        text => text,
    }
}

/// Returns bytes with escapes such as `\r\n`. A long text is shortened.
fn show(bytes: &[u8]) -> String {
    match bytes.len() {
        0..=64 => bytes.escape_ascii().to_string(),
        length => format!("{}... ({length} bytes)", bytes[..48].escape_ascii()),
    }
}

/// Returns a Python expression for `bytes`. It writes a long run of one byte as a product.
fn python(bytes: &[u8]) -> String {
    let mut text = String::from("b\"");
    for run in bytes.chunk_by(|a, b| a == b) {
        text += &match run.len() {
            0..64 => run.escape_ascii().to_string(),
            length => format!("\" + b\"{}\" * {length} + b\"", run[0].escape_ascii()),
        };
    }
    text + "\""
}
