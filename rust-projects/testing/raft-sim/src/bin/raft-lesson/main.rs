//! `raft::Core` as a program for the Raft labs of the course. `talent-plan/raft-protocol.md`
//! describes its input and output.
//!
//! It uses pre-vote and its own messages, so it passes the stages "Cluster", but not the stages
//! "One server".

mod encoding;
mod store;

use std::collections::{BTreeSet, VecDeque};
use std::io::Write;
use std::process::ExitCode;

use raft::{
    Config, Configuration, Core, Entry, Envelope, HardState, Index, Input, LogId, Message, Outputs,
    Role, Start, Time,
};
use serde_json::{Map, Value, json};

use crate::store::Store;

fn main() -> ExitCode {
    match serve() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}

fn serve() -> Result<(), Box<dyn std::error::Error>> {
    let mut server = None;
    for line in std::io::stdin().lines() {
        let event: Value = serde_json::from_str(&line?)?;
        server = server.or_else(|| Server::start(&event));
        let answer = server.as_mut().and_then(|server| server.handle(&event));
        let answer = answer
            .ok_or_else(|| format!("cannot handle {event}; see talent-plan/raft-protocol.md"))?;
        writeln!(std::io::stdout(), "{answer}")?;
    }
    Ok(())
}

/// The lists and the write of the next answer.
#[derive(Default)]
struct Answer {
    send: Vec<Value>,
    write: Map<String, Value>,
    install: Value,
    apply: Vec<Value>,
    reply: Vec<Value>,
}

struct Server {
    core: Core,
    members: Configuration,
    store: Store,
    /// The size of the log at which the store takes a snapshot; `None` before lab 3B.
    limit: Option<u64>,
    /// The state after the last compacted entry.
    snapshot: Value,
    /// The indexes of the entries on the disk.
    stored: BTreeSet<Index>,
    answer: Answer,
}

/// The methods return `None` if an event does not follow the protocol.
impl Server {
    fn start(event: &Value) -> Option<Self> {
        let disk = &event["disk"];
        let members = Configuration::from_voters(
            event["servers"]
                .as_array()?
                .iter()
                .filter_map(Value::as_u64),
        );
        let compacted = encoding::id_from_json(&disk["snapshot"]["last"]).unwrap_or_default();
        let entries = (compacted.index + 1..)
            .map_while(|index| encoding::entry_from_json(&disk[index.to_string()]));
        let start = Start {
            hard_state: HardState {
                term: disk["term"].as_u64().unwrap_or(0),
                voted_for: disk["vote"].as_u64(),
            },
            compacted,
            configuration: members.clone(),
            entries: entries.collect(),
            applied: compacted.index,
        };

        let config =
            Config::new(event["id"].as_u64()?).with_election_timeout(Time::from_millis(300));
        let now = Time::from_millis(event["now"].as_u64()?);
        let mut server = Self {
            stored: start.entries.iter().map(|entry| entry.id.index).collect(),
            core: Core::new(config, start, now, event["seed"].as_u64()?),
            members,
            store: Store::default(),
            limit: event["limit"].as_u64(),
            snapshot: Value::Null,
            answer: Answer::default(),
        };

        if compacted.index > 0 {
            server.install(compacted, &disk["snapshot"]["state"])?;
        }
        Some(server)
    }

    fn handle(&mut self, event: &Value) -> Option<Value> {
        let now = Time::from_millis(event["now"].as_u64()?);
        let propose = |command: &Value| Input::Propose(vec![command.to_string().into()]);
        let input = match event["event"].as_str()? {
            "message" => Input::Message(Envelope {
                from: event["from"].as_u64()?,
                to: self.core.id(),
                term: event["message"]["term"].as_u64()?,
                message: encoding::message_from_json(&event["message"], &self.members)?,
            }),
            "propose" => propose(&event["command"]),
            "request" => propose(event),
            "snapshot" => self.compact(event["index"].as_u64()?, &event["state"]),
            _ => Input::Tick,
        };
        self.run(now, input, event)?;

        let size: usize = self.core.entries().map(Entry::size).sum();
        if self.limit.is_some_and(|limit| size as u64 >= limit) {
            let input = self.compact(self.core.applied(), &json!(self.store));
            self.run(now, input, event)?;
        }

        // Delete the entries from the disk that were compacted or truncated.
        let log = self.core.compacted().index + 1..=self.core.last().index;
        for index in self.stored.extract_if(.., |index| !log.contains(index)) {
            self.answer.write.insert(index.to_string(), Value::Null);
        }

        let role = match self.core.role() {
            Role::Follower | Role::PreCandidate => "follower",
            Role::Candidate => "candidate",
            Role::Leader => "leader",
        };
        let wake = self.core.deadline()?.as_nanos().div_ceil(1_000_000) as u64;
        let Answer {
            send,
            write,
            install,
            apply,
            reply,
        } = std::mem::take(&mut self.answer);
        Some(json!({
            "role": role, "term": self.core.hard_state().term, "wake": wake,
            "send": send, "write": write, "install": install, "apply": apply, "reply": reply,
        }))
    }

    /// Gives the core an input, and then all inputs that follow from its outputs.
    fn run(&mut self, now: Time, input: Input, event: &Value) -> Option<()> {
        let mut inputs = VecDeque::from([input]);
        while let Some(input) = inputs.pop_front() {
            let outputs = self.core.step(now, input);
            inputs.extend(self.handle_outputs(outputs, event)?);
        }
        Some(())
    }

    /// Adds the outputs to the answer, and returns the inputs that report their completion.
    fn handle_outputs(&mut self, outputs: Outputs, event: &Value) -> Option<Vec<Input>> {
        let mut inputs = Vec::new();
        if let Some(snapshot) = outputs.install {
            self.install(snapshot.last, &event["message"]["state"])?;
            self.save_snapshot(snapshot.last);
        }

        if let Some(write) = outputs.write {
            if let Some(HardState { term, voted_for }) = write.hard_state {
                self.answer.write.insert("term".into(), term.into());
                self.answer.write.insert("vote".into(), voted_for.into());
            }
            for entry in &write.entries {
                self.stored.insert(entry.id.index);
                self.answer
                    .write
                    .insert(entry.id.index.to_string(), encoding::entry_to_json(entry));
            }
            // The simulator delays all effects of an answer until its write is on the disk.
            inputs.push(Input::Persisted(write.number));
        }

        for outgoing in outputs.messages {
            let Envelope {
                to, term, message, ..
            } = outgoing.envelope;
            let mut encoded = encoding::message_to_json(&message)?;
            encoded["term"] = term.into();
            if let Message::InstallSnapshot { .. } = message {
                encoded["state"] = self.snapshot.clone();
                inputs.push(Input::SnapshotSent {
                    to,
                    delivered: true,
                });
            }
            self.answer.send.push(json!({"to": to, "message": encoded}));
        }

        for entry in &outputs.apply {
            let command = encoding::command(entry);
            let reply = self.store.apply(&command);
            self.answer
                .reply
                .extend(reply.filter(|_| self.core.role() == Role::Leader));
            self.answer
                .apply
                .push(json!({"index": entry.id.index, "command": command}));
        }

        if outputs.snapshot_wanted {
            inputs.push(Input::SnapshotTaken(encoding::snapshot(
                self.core.compacted(),
                &self.members,
            )));
        }
        Some(inputs)
    }

    fn install(&mut self, last: LogId, state: &Value) -> Option<()> {
        if self.limit.is_some() {
            self.store = serde_json::from_value(state.clone()).ok()?;
        }
        self.snapshot = state.clone();
        self.answer.install = json!({"index": last.index, "state": state});
        Some(())
    }

    /// Stores `state` as the snapshot up to `index` if it is newer than the latest one. Returns the
    /// input that compacts the log.
    fn compact(&mut self, index: Index, state: &Value) -> Input {
        if index > self.core.compacted().index
            && let Some(term) = self.core.term_at(index)
        {
            self.snapshot = state.clone();
            self.save_snapshot(LogId::new(term, index));
        }
        Input::Compact(index)
    }

    fn save_snapshot(&mut self, last: LogId) {
        let snapshot = json!({"last": encoding::id_to_json(last), "state": self.snapshot});
        self.answer.write.insert("snapshot".into(), snapshot);
    }
}
