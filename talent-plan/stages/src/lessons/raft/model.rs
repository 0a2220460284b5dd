//! A model of one Raft server, after figures 2 and 13 of the paper. It gets the same events as the
//! learner's server, and checks each answer.
//!
//! The model leaves these choices to the server:
//!
//! - whether a new leader appends an empty entry;
//! - how many entries a message contains;
//! - which index a refusal suggests;
//! - whether the commit index survives a crash;
//! - whether it accepts entries that begin inside its snapshot.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::answer::{Outgoing, Role};
use super::script::{HEARTBEAT_MS, Script, Vote, acknowledgement, last_index, vote};
use super::{Lab, rules};
use crate::{StageResult, Trial, viewer};

/// The id of the learner's server.
pub(super) const OWN_ID: u64 = 1;
/// Each election timeout is longer than this number of milliseconds.
const SHORTEST_TIMEOUT_MS: u64 = 100;
/// The number of entries that a failure shows.
const SHOWN_ENTRIES: usize = 8;

#[derive(Clone, Default, PartialEq, Deserialize, Serialize)]
pub(super) struct Entry {
    pub term: u64,
    #[serde(default)]
    pub command: Value,
}

/// Entries by their indexes. The first one is only the predecessor of the others.
#[derive(Clone)]
pub(super) struct Log(BTreeMap<u64, Entry>);

impl Log {
    /// Returns a log that begins after the entry with this index and term.
    pub(super) fn after(index: u64, term: u64) -> Self {
        let command = Value::Null;
        Self(BTreeMap::from([(index, Entry { term, command })]))
    }

    pub(super) fn first(&self) -> u64 {
        self.0.keys().next().copied().unwrap_or_default()
    }

    pub(super) fn last(&self) -> u64 {
        self.0.keys().next_back().copied().unwrap_or_default()
    }

    pub(super) fn term(&self, index: u64) -> Option<u64> {
        self.0.get(&index).map(|entry| entry.term)
    }

    pub(super) fn last_term(&self) -> u64 {
        self.term(self.last()).unwrap_or_default()
    }

    /// Returns the entries after the index `previous`, up to the index `last`.
    pub(super) fn entries(&self, previous: u64, last: u64) -> Vec<Entry> {
        let entries = (previous..last).map_while(|index| self.0.get(&(index + 1)));
        entries.cloned().collect()
    }

    pub(super) fn push(&mut self, entry: Entry) {
        self.0.insert(self.last() + 1, entry);
    }

    /// Appends the further entries of `other`, up to the index `last`.
    pub(super) fn extend_from(&mut self, other: &Self, last: u64) {
        for entry in other.entries(self.last(), last) {
            self.push(entry);
        }
    }

    /// Stores entries after the index `previous`. Only a conflict removes entries.
    fn merge(&mut self, previous: u64, entries: Vec<Entry>) {
        for (index, entry) in (previous + 1..).zip(entries) {
            if index > self.first() && self.term(index) != Some(entry.term) {
                self.0.split_off(&index);
                self.push(entry);
            }
        }
    }
}

/// The learner's server, and the state that it must have.
pub(super) struct Model<'a> {
    pub server: Script<'a>,
    pub lab: Lab,
    pub servers: u64,
    pub role: Role,
    pub term: u64,
    pub voted_for: Option<u64>,
    voters: BTreeSet<u64>,
    /// The latest time at which the server had to restart its election timeout.
    timer_started: u64,
    /// The model also keeps the entries that the server has compacted.
    pub log: Log,
    /// The index of the latest snapshot.
    pub snapshot: u64,
    /// The server must apply the entries up to this index.
    commit_index: u64,
    /// The server may apply the entries up to this index. A crash does not lower it.
    pub known_committed: u64,
    pub applied: u64,
    /// The highest index that each follower has confirmed to the leader.
    pub match_index: BTreeMap<u64, u64>,
    /// The messages that the leader has sent in its term.
    pub requests: Vec<Outgoing>,
}

impl<'a> Model<'a> {
    pub(super) fn start(trial: &'a Trial, lab: Lab, servers: u64) -> StageResult<Self> {
        Ok(Self {
            server: Script::start(trial, servers)?,
            lab,
            servers,
            role: Role::Follower,
            term: 0,
            voted_for: None,
            voters: BTreeSet::new(),
            timer_started: 0,
            log: Log::after(0, 0),
            snapshot: 0,
            commit_index: 0,
            known_committed: 0,
            applied: 0,
            match_index: BTreeMap::new(),
            requests: Vec::new(),
        })
    }

    /// Returns the state in words, for a failure.
    pub(super) fn describe(&self) -> Vec<String> {
        let vote = json!(self.voted_for);
        let mut lines = vec![format!("{} in term {}, vote {vote}", self.role, self.term)];
        if self.lab == Lab::Election {
            return lines;
        }

        let entries = self.log.0.range(self.snapshot..);
        let entries = entries.map(|(index, entry)| format!("{index}:{}", entry.term));
        let mut entries = Vec::from_iter(entries.rev().take(SHOWN_ENTRIES));
        entries.reverse();
        lines.push(format!("end of the log (index:term) {}", entries.join(" ")));
        lines.push(format!("commit index {}", self.commit_index));
        if self.snapshot > 0 {
            lines.push(format!("snapshot up to entry {}", self.snapshot));
        }
        if self.role == Role::Leader {
            lines.push(format!("matchIndex {:?}", self.match_index));
        }
        lines
    }

    /// Returns the state for the viewer.
    pub(super) fn state(&self) -> viewer::Server {
        let entries = self.log.0.range(self.snapshot + 1..);
        let entries = entries.map(|(&index, entry)| viewer::Entry {
            index,
            term: Some(entry.term),
            command: Some(entry.command.to_string()),
        });

        viewer::Server {
            id: OWN_ID,
            role: self.role.to_string(),
            term: self.term,
            votes: Vec::from_iter(self.voted_for),
            snapshot: self.snapshot,
            snapshot_term: self.log.term(self.snapshot),
            committed: self.commit_index,
            log: entries.collect(),
            assumed: BTreeMap::new(),
        }
    }

    pub(super) fn restart(&mut self) -> StageResult<()> {
        self.server.restart()?;
        self.role = Role::Follower;
        self.commit_index = self.snapshot;
        self.applied = self.snapshot;

        self.server
            .expect_state(self.role, self.term, &rules::SAVE_VOTE)?;
        if self.snapshot > 0 {
            self.server
                .expect_installed(&install(self.snapshot), &rules::RESTORE)?;
        }
        self.check_answer()
    }

    /// Lets `ms` milliseconds pass, or fewer if an election starts.
    pub(super) fn wait(&mut self, ms: u64) -> StageResult<()> {
        let end = self.server.now + ms;
        while self.server.answer.wake <= end {
            self.server.wait(ms, |_| true)?;
            if self.role != Role::Leader && self.server.answer.term != self.term {
                return self.start_election();
            }

            // A leader that hears too little from its followers may give up.
            if self.role == Role::Leader && self.server.answer.role == Role::Follower {
                self.role = Role::Follower;
            }
            self.check_answer()?;
        }
        self.server.now = end;
        Ok(())
    }

    pub(super) fn propose(&mut self, command: Value) -> StageResult<()> {
        self.server
            .event(json!({"event": "propose", "command": command}))?;
        if self.role == Role::Leader {
            let term = self.term;
            self.log.push(Entry { term, command });
        }
        self.check_answer()
    }

    pub(super) fn take_snapshot(&mut self, index: u64) -> StageResult<()> {
        self.server
            .event(json!({"event": "snapshot", "index": index, "state": state(index)}))?;
        self.snapshot = self.snapshot.max(index);
        self.check_answer()
    }

    pub(super) fn receive(&mut self, from: u64, message: &Value) -> StageResult<()> {
        self.server.receive(from, message)?;
        let term = number(&message["term"]);
        if term > self.term {
            if self.role == Role::Leader {
                self.timer_started = self.server.now;
            }
            self.role = Role::Follower;
            self.term = term;
            self.voted_for = None;
            self.server
                .expect_state(self.role, term, &rules::NEWER_TERM)?;
        }

        match message["type"].as_str().unwrap_or_default() {
            kind if term < self.term => self.on_outdated(from, kind)?,
            "RequestVote" => self.on_request_vote(from, message)?,
            "RequestVoteReply" => self.on_vote(from, message)?,
            "AppendEntries" => self.on_append_entries(from, message)?,
            "InstallSnapshot" => self.on_install_snapshot(from, message)?,
            _ => self.on_append_reply(from, message),
        }
        self.check_answer()?;

        // If a new leader has appended an empty entry, its next heartbeat shows it.
        if self.may_append_empty_entry() && message["type"] == "RequestVoteReply" {
            self.wait(HEARTBEAT_MS)?;
        }
        Ok(())
    }

    fn start_election(&mut self) -> StageResult<()> {
        self.server.expect(
            self.server.now > self.timer_started + SHORTEST_TIMEOUT_MS,
            &format!("a new election timeout from {} on", self.timer_started),
            &format!("an election at {}", self.server.now),
            &rules::TIMER,
        )?;

        self.role = Role::Candidate;
        self.term += 1;
        self.voted_for = Some(OWN_ID);
        self.voters = BTreeSet::from([OWN_ID]);
        self.timer_started = self.server.now;

        let request = json!({"type": "RequestVote", "term": self.term});
        let last = json!({"lastLogIndex": self.log.last(), "lastLogTerm": self.log.last_term()});
        for peer in 2..=self.servers {
            self.server.expect_sent(peer, &request, &rules::ELECTION)?;
            if self.lab > Lab::Election {
                self.server.expect_sent(peer, &last, &rules::LAST_ENTRY)?;
            }
        }
        self.check_answer()
    }

    fn on_outdated(&self, from: u64, kind: &str) -> StageResult<()> {
        let refusal = match kind {
            "RequestVote" => vote(self.term, Vote::Refused),
            "AppendEntries" | "InstallSnapshot" => self.append_reply(false),
            _ => return Ok(()),
        };
        self.server.expect_sent(from, &refusal, &rules::OLDER_TERM)
    }

    fn on_request_vote(&mut self, from: u64, message: &Value) -> StageResult<()> {
        let last_term = number(&message["lastLogTerm"]);
        let last = number(&message["lastLogIndex"]);
        let (decision, rule) = if self.voted_for.is_some_and(|other| other != from) {
            (Vote::Refused, &rules::ONE_VOTE)
        } else if (last_term, last) < (self.log.last_term(), self.log.last()) {
            (Vote::Refused, &rules::UP_TO_DATE)
        } else {
            (Vote::Granted, &rules::GRANT)
        };

        // A server may repeat its vote without another look at its log, which may have grown.
        if decision == Vote::Refused && self.voted_for == Some(from) {
            return Ok(());
        }
        if decision == Vote::Granted && self.voted_for.is_none() {
            self.voted_for = Some(from);
            self.timer_started = self.server.now;
        }
        self.server
            .expect_sent(from, &vote(self.term, decision), rule)
    }

    fn on_vote(&mut self, from: u64, message: &Value) -> StageResult<()> {
        if self.role == Role::Candidate && message["voteGranted"] == true {
            self.voters.insert(from);
            if self.is_majority(self.voters.len()) {
                self.role = Role::Leader;
                self.match_index = (2..=self.servers).map(|peer| (peer, 0)).collect();
                self.requests.clear();
            }
        }
        self.server
            .expect_state(self.role, self.term, &rules::MAJORITY)
    }

    fn on_append_entries(&mut self, from: u64, message: &Value) -> StageResult<()> {
        self.follow()?;
        if self.lab == Lab::Election {
            let reply = self.append_reply(true);
            return self.server.expect_sent(from, &reply, &rules::FOLLOW);
        }

        let previous = number(&message["prevLogIndex"]);
        if previous < self.snapshot {
            let reply = self.reply_to(from);
            if reply["success"] == false || self.confirms_only_committed(reply) {
                return Ok(());
            }
        } else if self.log.term(previous) != message["prevLogTerm"].as_u64() {
            let refusal = self.append_reply(false);
            return self.server.expect_sent(from, &refusal, &rules::PREVIOUS);
        }

        let last = last_index(message);
        self.log.merge(previous, entries(message));
        self.commit(last.min(number(&message["leaderCommit"])));
        let reply = acknowledgement(&message["term"], last);
        self.server.expect_sent(from, &reply, &rules::KEEP)
    }

    fn on_install_snapshot(&mut self, from: u64, message: &Value) -> StageResult<()> {
        self.follow()?;
        let index = number(&message["lastIncludedIndex"]);
        let term = number(&message["lastIncludedTerm"]);
        let has_entry = self.log.term(index) == Some(term);
        self.commit(index);

        if index <= self.applied {
            self.server
                .expect_installed(&Value::Null, &rules::INSTALL)?;
            if self.confirms_only_committed(self.reply_to(from)) {
                return Ok(());
            }
        } else if !has_entry || self.server.answer.apply.is_empty() {
            // A server that has the entries may apply them instead.
            if !has_entry {
                self.log = Log::after(index, term);
            }
            self.snapshot = index;
            self.applied = index;
            self.server
                .expect_installed(&install(index), &rules::INSTALL)?;
        }

        let reply = acknowledgement(&message["term"], index);
        self.server.expect_sent(from, &reply, &rules::INSTALL)
    }

    fn on_append_reply(&mut self, from: u64, message: &Value) {
        if self.role != Role::Leader || message["success"] == false {
            return;
        }
        let matched = self.match_index.entry(from).or_default();
        *matched = number(&message["matchIndex"]).max(*matched);

        for index in self.applied + 1..=self.log.last() {
            let followers = self.match_index.values().filter(|&&last| last >= index);
            if self.is_majority(1 + followers.count()) && self.log.term(index) == Some(self.term) {
                self.commit(index);
            }
        }
    }

    /// Checks the parts of the latest answer that follow the same rules after each event.
    fn check_answer(&mut self) -> StageResult<()> {
        self.server
            .expect_state(self.role, self.term, &rules::SAME_ROLE)?;
        for sent in self.server.answer.send.clone() {
            if let Some("AppendEntries" | "InstallSnapshot") = sent.message["type"].as_str() {
                self.check_request(&sent.message)?;
                self.requests.push(sent);
            }
        }

        let reported = &self.server.answer.apply;
        let last = self.applied + reported.len() as u64;
        let last = last.clamp(self.commit_index, self.known_committed);
        let wanted = (self.applied + 1..)
            .zip(self.log.entries(self.applied, last))
            .map(|(index, entry)| json!({"index": index, "command": entry.command}))
            .collect();
        let rule = match self.role {
            Role::Leader => &rules::COMMIT,
            _ => &rules::APPLY,
        };
        self.applied = last;
        self.server
            .expect_field("apply", &wanted, &json!(reported), rule)
    }

    /// Checks that an `AppendEntries` or an `InstallSnapshot` tells the truth.
    fn check_request(&mut self, message: &Value) -> StageResult<()> {
        let last = last_index(message);
        if self.may_append_empty_entry() && last > self.log.last() {
            self.log.push(Entry {
                term: self.term,
                command: Value::Null,
            });
        }

        let got = message.to_string();
        let expect = |holds, text: &str| self.server.expect(holds, text, &got, &rules::OWN_LOG);
        let expect_field =
            |name, wanted: Value| expect(message[name] == wanted, &format!("\"{name}\": {wanted}"));
        expect(self.role == Role::Leader, "no message of a leader")?;
        expect_field("term", json!(self.term))?;
        if self.lab == Lab::Election {
            return Ok(());
        }

        if message["type"] == "InstallSnapshot" {
            expect_field("lastIncludedIndex", json!(self.snapshot))?;
            expect_field("lastIncludedTerm", json!(self.log.term(self.snapshot)))?;
            return expect_field("data", state(self.snapshot));
        }

        let previous = number(&message["prevLogIndex"]);
        let previous_term = self.log.term(previous);
        expect(previous_term.is_some(), "a `prevLogIndex` in the log")?;
        expect_field("prevLogTerm", json!(previous_term))?;

        let wanted = self.log.entries(previous, last);
        let text = format!("\"entries\": {:.300}", json!(wanted).to_string());
        expect(entries(message) == wanted, &text)?;
        expect(
            number(&message["leaderCommit"]) <= self.known_committed,
            &format!("`leaderCommit` at most {}", self.known_committed),
        )
    }

    fn follow(&mut self) -> StageResult<()> {
        self.role = Role::Follower;
        self.timer_started = self.server.now;
        self.server
            .expect_state(self.role, self.term, &rules::FOLLOW)
    }

    fn commit(&mut self, index: u64) {
        self.commit_index = self.commit_index.max(index);
        self.known_committed = self.known_committed.max(index);
    }

    fn is_majority(&self, count: usize) -> bool {
        count as u64 > self.servers / 2
    }

    fn may_append_empty_entry(&self) -> bool {
        self.role == Role::Leader && self.log.last_term() < self.term
    }

    /// Such a reply is always true, because each leader has all committed entries.
    fn confirms_only_committed(&self, reply: &Value) -> bool {
        reply["success"] == true && number(&reply["matchIndex"]) <= self.known_committed
    }

    fn append_reply(&self, success: bool) -> Value {
        json!({"type": "AppendEntriesReply", "term": self.term, "success": success})
    }

    fn reply_to(&self, peer: u64) -> &Value {
        let sent = self.server.sent.iter().rfind(|sent| sent.to == peer);
        sent.map_or(&Value::Null, |sent| &sent.message)
    }
}

/// Returns the content of the snapshot up to the entry at `index`.
pub(super) fn state(index: u64) -> Value {
    json!(format!("state {index}"))
}

pub(super) fn number(field: &Value) -> u64 {
    field.as_u64().unwrap_or_default()
}

fn install(index: u64) -> Value {
    json!({"index": index, "state": state(index)})
}

fn entries(message: &Value) -> Vec<Entry> {
    Vec::deserialize(&message["entries"]).unwrap_or_default()
}
