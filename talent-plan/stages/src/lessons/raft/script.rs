//! Gives prepared events to one server. The script plays all other servers.

use std::rc::Rc;

use serde_json::{Value, json};

use super::answer::{self, Answer, Disk, Outgoing, Role, without_padding};
use super::cluster::Source;
use super::rules;
use super::timeline::Timeline;
use crate::viewer::{Run, Step};
use crate::{Failure, JsonLines, Rule, StageResult, Stop, Trial};

/// The number of events, each with its answer, that a failure shows.
const SHOWN_EVENTS: usize = 4;
/// The longest time between two heartbeats in milliseconds.
pub(super) const HEARTBEAT_MS: u64 = 150;
/// The longest election timeout in milliseconds.
pub(super) const ELECTION_MS: u64 = 1000;

/// The decision in a reply to `RequestVote`.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Vote {
    Granted,
    Refused,
}

/// Server 1 of a cluster. Time passes only when the script waits.
pub(super) struct Script<'a> {
    trial: &'a Trial,
    process: JsonLines,
    /// The event `start`, without the disk.
    start: Value,
    pub now: u64,
    pub disk: Disk,
    /// The latest answer.
    pub answer: Rc<Answer>,
    latest: Source,
    /// The messages since the script began to wait, or since the latest other event.
    pub sent: Vec<Outgoing>,
    timeline: Timeline,
}

impl<'a> Script<'a> {
    /// Starts server 1 of a cluster of this size.
    pub(super) fn start(trial: &'a Trial, servers: u64) -> StageResult<Self> {
        Self::start_with(trial, json!({"servers": Vec::from_iter(1..=servers)}))
    }

    /// Starts server 1 with these fields in the event `start`.
    pub(super) fn start_with(trial: &'a Trial, start: Value) -> StageResult<Self> {
        let mut script = Self {
            trial,
            process: JsonLines::start(trial, "server-1")?,
            start,
            now: 1000,
            disk: Disk::new(),
            answer: Rc::default(),
            latest: Source {
                id: 1,
                ..Source::default()
            },
            sent: Vec::new(),
            timeline: Timeline::default(),
        };
        script.send_start()?;
        Ok(script)
    }

    /// Replaces the process by a new one, which gets only the disk.
    pub(super) fn restart(&mut self) -> StageResult<()> {
        self.timeline.add_crash(self.now, self.latest.id);
        self.process = JsonLines::start(
            self.trial,
            &format!("server-1-after-event-{}", self.latest.line),
        )?;
        self.send_start()
    }

    fn send_start(&mut self) -> StageResult<()> {
        let mut event = self.start.clone();
        event["event"] = "start".into();
        event["id"] = 1.into();
        event["seed"] = 7.into();
        event["disk"] = self.disk.clone().into();
        self.event(event)
    }

    /// Gives the server an event.
    pub(super) fn event(&mut self, mut event: Value) -> StageResult<()> {
        event["now"] = self.now.into();
        if event["event"] != "wake" {
            self.sent.clear();
        }
        self.latest.line += 1;
        self.answer = Rc::new(self.process.ask(&event).map_err(|stop| {
            self.timeline.add_unanswered(self.latest.id, &event);
            self.run().attach_if_failed(stop, &self.trial.directory)
        })?);
        answer::write(&mut self.disk, &self.answer.write);
        self.sent.extend(self.answer.send.iter().cloned());

        self.timeline
            .add_exchange(self.latest, event, Rc::clone(&self.answer));

        let expected = format!("`wake` later than {}", self.now);
        let got = format!("`wake` is {}", self.answer.wake);
        self.expect(self.answer.wake > self.now, &expected, &got, &rules::WAKE)
    }

    /// Gives the server a message from another server.
    pub(super) fn receive(&mut self, from: u64, message: &Value) -> StageResult<()> {
        self.event(json!({"event": "message", "from": from, "message": message}))
    }

    /// Lets up to `ms` milliseconds pass, until `is_done` holds. Wakes the server when it has asked
    /// for it.
    pub(super) fn wait(&mut self, ms: u64, is_done: impl Fn(&Self) -> bool) -> StageResult<()> {
        let end = self.now + ms;
        self.sent.clear();
        while self.answer.wake <= end {
            self.now = self.answer.wake;
            self.event(json!({"event": "wake"}))?;
            if is_done(self) {
                return Ok(());
            }
        }
        self.now = end;
        Ok(())
    }

    /// Waits until the server starts an election.
    pub(super) fn time_out(&mut self) -> StageResult<()> {
        let term = self.answer.term;
        let wake = self.answer.wake;
        let expected = format!("`wake` at most {ELECTION_MS} ms after {}", self.now);
        self.expect(
            wake <= self.now + ELECTION_MS,
            &expected,
            &format!("`wake` is {wake}"),
            &rules::WAKE,
        )?;

        self.wait(ELECTION_MS, |script| {
            script.answer.term != term || script.answer.role == Role::Leader
        })?;
        self.expect_state(Role::Candidate, term + 1, &rules::ELECTION)
    }

    /// Makes the server the leader, with as few votes as possible.
    pub(super) fn elect(&mut self) -> StageResult<()> {
        self.time_out()?;
        let term = self.answer.term;
        let servers = self.start["servers"].as_array().map_or(0, Vec::len) as u64;
        for voter in 2..=servers / 2 + 1 {
            self.receive(voter, &vote(term, Vote::Granted))?;
        }
        self.expect_state(Role::Leader, term, &rules::MAJORITY)
    }

    /// Waits for the next heartbeat, unless the server has just sent a message for which
    /// `is_wanted` holds. Returns this message.
    pub(super) fn next_message(
        &mut self,
        is_wanted: impl Fn(&Outgoing) -> bool,
    ) -> StageResult<Option<Value>> {
        if !self.sent.iter().any(&is_wanted) {
            self.wait(HEARTBEAT_MS, |script| script.sent.iter().any(&is_wanted))?;
        }
        let found = self.sent.iter().rfind(|sent| is_wanted(sent));
        Ok(found.map(|sent| sent.message.clone()))
    }

    /// Returns the events so far for the viewer, with the latest one marked.
    pub(super) fn run(&self) -> Run {
        let title = "Raft: one server, whose peers the stage plays".to_owned();
        self.timeline.run(title, &[self.latest])
    }

    pub(super) fn expect(
        &self,
        holds: bool,
        expected: &str,
        got: &str,
        rule: &Rule,
    ) -> StageResult<()> {
        if holds {
            return Ok(());
        }

        let run = self.run();

        let lines = |step: &Step| match &step.exchange {
            Some([event, answer]) => vec![format!("> {event:.400}"), format!("< {answer:.400}")],
            None => vec!["The server crashes, and a new process starts.".to_owned()],
        };
        let shown = &run.steps[run.steps.len().saturating_sub(SHOWN_EVENTS)..];
        let mut failure = Failure {
            timeline: shown.iter().flat_map(lines).collect(),
            commands: vec![self.process.replay()],
            expected: without_padding(expected),
            got: format!("{:.400}", without_padding(got)),
            why: rule.why.to_owned(),
            hint: rule.hint,
        };

        run.attach_to(&mut failure, &self.trial.directory);
        Err(Stop::from(failure))
    }

    pub(super) fn expect_state(&self, role: Role, term: u64, rule: &Rule) -> StageResult<()> {
        let expected = format!("{role} in term {term}");
        let got = format!("{} in term {}", self.answer.role, self.answer.term);
        self.expect(expected == got, &expected, &got, rule)
    }

    /// Checks that the server has sent a message with the fields of `wanted` to server `to`. The
    /// message may have more fields.
    pub(super) fn expect_sent(&self, to: u64, wanted: &Value, rule: &Rule) -> StageResult<()> {
        let messages = self.sent.iter().filter(|sent| sent.to == to);
        let messages: Vec<_> = messages.map(|sent| &sent.message).collect();
        let mut fields = wanted.as_object().into_iter().flatten();
        let Some(last) = messages.last() else {
            return self.expect(
                false,
                &format!("{wanted} to server {to}"),
                &format!("no message to server {to} in `send`"),
                rule,
            );
        };

        let holds = fields.all(|(name, value)| last[name] == *value);
        self.expect(
            holds,
            &format!("{wanted} to server {to}"),
            &last.to_string(),
            rule,
        )
    }

    /// Checks the field `apply` of the latest answer. The first of `commands` has the index
    /// `first`.
    pub(super) fn expect_applied(
        &self,
        first: u64,
        commands: &[&str],
        rule: &Rule,
    ) -> StageResult<()> {
        let entry = |(index, command)| json!({"index": index, "command": command});
        let wanted: Value = (first..).zip(commands).map(entry).collect();
        self.expect_field("apply", &wanted, &json!(self.answer.apply), rule)
    }

    pub(super) fn expect_installed(&self, wanted: &Value, rule: &Rule) -> StageResult<()> {
        self.expect_field("install", wanted, &json!(self.answer.install), rule)
    }

    /// Checks a field of the latest answer.
    pub(super) fn expect_field(
        &self,
        name: &str,
        wanted: &Value,
        got: &Value,
        rule: &Rule,
    ) -> StageResult<()> {
        let describe = |value: &Value| {
            if value.is_null() || *value == json!([]) {
                format!("nothing in `{name}`")
            } else {
                format!("\"{name}\": {value}")
            }
        };
        self.expect(wanted == got, &describe(wanted), &describe(got), rule)
    }

    /// Lets server `from` ask for a vote, and checks the reply. `last` is the index and the term of
    /// its last entry.
    pub(super) fn expect_vote(
        &mut self,
        from: u64,
        term: u64,
        last: (u64, u64),
        decision: Vote,
        rule: &Rule,
    ) -> StageResult<()> {
        let (last_index, last_term) = last;
        let newest = term.max(self.answer.term);
        self.receive(from, &json!({"type": "RequestVote", "term": term, "lastLogIndex": last_index, "lastLogTerm": last_term}))?;
        if term == newest && self.answer.term != term {
            self.expect_state(Role::Follower, term, &rules::NEWER_TERM)?;
        }
        self.expect_sent(from, &vote(newest, decision), rule)
    }

    /// Gives the server a message from server 2 as leader, and checks that the server accepts it up
    /// to the entry `matched`.
    pub(super) fn expect_accepted(
        &mut self,
        message: &Value,
        matched: u64,
        rule: &Rule,
    ) -> StageResult<()> {
        self.receive(2, message)?;
        self.expect_sent(2, &acknowledgement(&message["term"], matched), rule)
    }

    /// Gives the server a message from server 2 as leader, and checks that the server refuses it.
    pub(super) fn expect_refused(&mut self, message: &Value, rule: &Rule) -> StageResult<()> {
        self.receive(2, message)?;
        self.expect_sent(
            2,
            &json!({"type": "AppendEntriesReply", "success": false}),
            rule,
        )
    }
}

pub(super) fn vote(term: u64, decision: Vote) -> Value {
    json!({"type": "RequestVoteReply", "term": term, "voteGranted": decision == Vote::Granted})
}

/// Returns an `AppendEntries`. `previous` is an index and a term, and each entry is a term and a
/// command.
pub(super) fn append(
    term: u64,
    previous: (u64, u64),
    entries: &[(u64, &str)],
    committed: u64,
) -> Value {
    let (previous_index, previous_term) = previous;
    let entry = |(term, command): &(u64, &str)| json!({"term": term, "command": command});
    json!({
        "type": "AppendEntries", "term": term, "prevLogIndex": previous_index, "prevLogTerm": previous_term,
        "entries": Value::from_iter(entries.iter().map(entry)), "leaderCommit": committed,
    })
}

pub(super) fn acknowledgement(term: &Value, matched: u64) -> Value {
    json!({"type": "AppendEntriesReply", "term": term, "success": true, "matchIndex": matched})
}

pub(super) fn refusal(term: u64, hint: u64) -> Value {
    json!({"type": "AppendEntriesReply", "term": term, "success": false, "matchIndex": hint})
}

/// Returns the index of the last entry in an `AppendEntries` or an `InstallSnapshot`.
pub(super) fn last_index(message: &Value) -> u64 {
    if message["type"] == "InstallSnapshot" {
        return message["lastIncludedIndex"].as_u64().unwrap_or(0);
    }
    let previous = message["prevLogIndex"].as_u64().unwrap_or(0);
    previous.saturating_add(message["entries"].as_array().map_or(0, Vec::len) as u64)
}
