//! Infers the state of each server from its answers, for the viewer.
//!
//! A server chooses its own format on the disk, so only its messages reveal its log. A leader shows
//! the entries that it sends, a candidate the end of its log, and a follower what it acknowledges
//! or rejects. A faulty server may have lost what it has acknowledged. The inferred log then has
//! these entries until a later answer contradicts it.

use std::collections::{BTreeMap, HashMap};

use serde_json::Value;

use super::answer::{Answer, Role, without_padding};
use crate::viewer::{self, Entry};

/// The inferred state of all servers.
#[derive(Default)]
pub(super) struct Observed {
    servers: BTreeMap<u64, Server>,
    /// The term of each entry that a message has contained, by its index and command.
    terms: HashMap<(u64, String), u64>,
}

#[derive(Default)]
struct Server {
    /// `None` while the server is down.
    role: Option<Role>,
    term: u64,
    /// The candidates that it has voted for in each term, also before a crash.
    votes: BTreeMap<u64, Vec<u64>>,
    snapshot: u64,
    snapshot_term: Option<u64>,
    committed: u64,
    log: BTreeMap<u64, Entry>,
    /// The `prevLogIndex` that it has last sent to each follower, as the leader of this term.
    assumed: BTreeMap<u64, u64>,
    /// The contradictions that the latest answer has revealed, in words.
    surprises: Vec<String>,
}

impl Observed {
    /// Records that server `id` has lost power.
    pub(super) fn crash(&mut self, id: u64) {
        let server = self.servers.entry(id).or_default();
        server.role = None;
        server.assumed.clear();
        server.committed = server.snapshot;
    }

    /// Records the role and the term of an answer. Returns whether they have changed.
    pub(super) fn enter_role(&mut self, id: u64, answer: &Answer) -> bool {
        let server = self.servers.entry(id).or_default();
        let before = (server.role, server.term);

        server.role = Some(answer.role);
        server.term = answer.term;
        let has_changed = before != (server.role, server.term);
        if has_changed {
            server.assumed.clear();
        }
        has_changed
    }

    /// Records what server `id` reveals by its `answer` to `event`. Returns, in words, where this
    /// contradicts its earlier answers.
    pub(super) fn learn(&mut self, id: u64, event: &Value, answer: &Answer) -> Vec<String> {
        let server = self.servers.entry(id).or_default();
        if event["event"] == "snapshot" {
            server.compact(number(event, "index"));
        }
        if let Some(install) = &answer.install {
            server.compact(install.index);
        }

        for sent in &answer.send {
            let message = &sent.message;
            for entry in entries(message) {
                self.terms.extend(key(&entry).zip(entry.term));
            }

            match message["type"].as_str().unwrap_or_default() {
                "RequestVote" => server.request_vote(id, message),
                "RequestVoteReply" if message["voteGranted"] == true => server.vote(sent.to),
                "AppendEntries" => server.send_entries(sent.to, message),
                "InstallSnapshot" => {
                    server.compact(number(message, "lastIncludedIndex"));
                    server.learn_snapshot_term(message);
                }
                "AppendEntriesReply" if event["from"] == sent.to => {
                    server.reply(&event["message"], message);
                }
                _ => {}
            }
        }

        server.learn_snapshot_term(&event["message"]);

        for applied in &answer.apply {
            let command = without_padding(&applied.command.to_string());
            let term = self.terms.get(&(applied.index, command.clone())).copied();
            server.apply(applied.index, command, term);
        }
        std::mem::take(&mut server.surprises)
    }

    /// Returns the state of server `id` for the viewer.
    pub(super) fn state(&self, id: u64) -> Option<viewer::Server> {
        let server = self.servers.get(&id)?;
        Some(viewer::Server {
            id,
            role: server.role.map_or("down".into(), |role| role.to_string()),
            term: server.term,
            votes: server.votes.get(&server.term).cloned().unwrap_or_default(),
            snapshot: server.snapshot,
            snapshot_term: server.snapshot_term,
            committed: server.committed,
            log: server.log.values().cloned().collect(),
            assumed: server.assumed.clone(),
        })
    }
}

impl Server {
    fn vote(&mut self, candidate: u64) {
        let votes = self.votes.entry(self.term).or_default();
        if !votes.contains(&candidate) {
            votes.push(candidate);
        }
    }

    /// A candidate votes for itself, and names the last entry of its log.
    fn request_vote(&mut self, id: u64, message: &Value) {
        self.vote(id);

        if let Some(last) = message["lastLogIndex"].as_u64() {
            self.end_at(last);
            self.reveal(entry_without_command(last, &message["lastLogTerm"]));
        }
    }

    /// A leader has the entries that it sends, and the one before them.
    fn send_entries(&mut self, follower: u64, message: &Value) {
        let previous = number(message, "prevLogIndex");
        self.assumed.insert(follower, previous);
        self.reveal(entry_without_command(previous, &message["prevLogTerm"]));
        entries(message).for_each(|entry| self.reveal(entry));

        self.committed = self.committed.max(number(message, "leaderCommit"));
    }

    /// A follower answers the `request` of a leader with `reply`.
    fn reply(&mut self, request: &Value, reply: &Value) {
        if request["type"] == "InstallSnapshot" && reply["success"] == true {
            return self.install(request);
        }

        let previous = number(request, "prevLogIndex");
        if reply["success"] != true {
            // Only a missing entry explains a rejection in the leader's own term.
            let has_previous = self.has(previous, request["prevLogTerm"].as_u64());
            if request["term"] == reply["term"] && has_previous {
                self.end_at(previous - 1);
            }
            return;
        }

        // A follower replaces a conflicting entry, and all after it (Raft paper, section 5.3).
        let matched = number(reply, "matchIndex");
        let stored = self.snapshot.saturating_add(1)..=matched;
        for entry in entries(request).filter(|entry| stored.contains(&entry.index)) {
            if !self.has(entry.index, entry.term) {
                self.log.split_off(&entry.index);
                self.committed = self.committed.min(entry.index - 1);
            }
            self.log.insert(entry.index, entry);
        }
    }

    /// A follower keeps the entries after a snapshot only if it has the snapshot's last entry.
    fn install(&mut self, request: &Value) {
        let last = number(request, "lastIncludedIndex");
        let term = request["lastIncludedTerm"].as_u64();
        if last <= self.committed {
            return;
        }

        if !self.has(last, term) {
            self.log.clear();
        }
        self.compact(last);
    }

    fn apply(&mut self, index: u64, command: String, term: Option<u64>) {
        self.committed = self.committed.max(index);

        let known = self
            .log
            .get(&index)
            .and_then(|entry| entry.command.as_ref());
        if known != Some(&command) {
            let command = Some(command);
            self.reveal(Entry {
                index,
                term,
                command,
            });
        }
    }

    /// Takes the term from an `InstallSnapshot` that ends where the server's snapshot ends.
    fn learn_snapshot_term(&mut self, message: &Value) {
        if message["type"] == "InstallSnapshot" && message["lastIncludedIndex"] == self.snapshot {
            self.snapshot_term = message["lastIncludedTerm"].as_u64();
        }
    }

    fn compact(&mut self, index: u64) {
        if index > self.snapshot {
            self.snapshot = index;
            self.snapshot_term = self.log.get(&index).and_then(|entry| entry.term);
        }
        self.committed = self.committed.max(index);
        self.log.retain(|&other, _| other > index);
    }

    fn has(&self, index: u64, term: Option<u64>) -> bool {
        self.log.get(&index).is_some_and(|entry| entry.term == term)
    }

    /// Records that the log has no entry after the index `last`.
    fn end_at(&mut self, last: u64) {
        let lost = self.log.split_off(&last.saturating_add(1));
        self.surprises
            .extend(match Vec::from_iter(lost.keys())[..] {
                [] => None,
                [index] => Some(format!("no longer has entry {index}")),
                [first, .., last] => Some(format!("no longer has the entries {first} to {last}")),
            });

        self.committed = self.committed.min(last);
        self.snapshot = self.snapshot.min(last);
    }

    /// Records that the log has `entry`, of which a part may be unknown.
    fn reveal(&mut self, entry: Entry) {
        let index = entry.index;
        if index == self.snapshot {
            self.snapshot_term = entry.term.or(self.snapshot_term);
        }
        if index <= self.snapshot {
            return;
        }

        let known = self.log.entry(index).or_insert_with(|| entry.clone());
        if differ(&known.term, &entry.term) || differ(&known.command, &entry.command) {
            let surprise = format!("its entry {index} is not the one that it had");
            self.surprises.push(surprise);
            *known = entry;
        } else {
            known.term = known.term.or(entry.term);
            known.command = known.command.take().or(entry.command);
        }
    }
}

/// Returns true if both values are known, and are not the same.
fn differ<T: PartialEq>(one: &Option<T>, other: &Option<T>) -> bool {
    matches!((one, other), (Some(one), Some(other)) if one != other)
}

fn number(object: &Value, field: &str) -> u64 {
    object[field].as_u64().unwrap_or_default()
}

fn key(entry: &Entry) -> Option<(u64, String)> {
    Some((entry.index, entry.command.clone()?))
}

fn entry_without_command(index: u64, term: &Value) -> Entry {
    Entry {
        index,
        term: term.as_u64(),
        command: None,
    }
}

/// Returns the entries of an `AppendEntries`; none for any other message.
fn entries(message: &Value) -> impl Iterator<Item = Entry> {
    let previous = number(message, "prevLogIndex");
    let entries = message["entries"].as_array().into_iter().flatten();

    entries.zip(1..).map(move |(entry, offset)| Entry {
        index: previous.saturating_add(offset),
        term: entry["term"].as_u64(),
        command: Some(without_padding(&entry["command"].to_string())),
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::script::{acknowledgement, append, refusal};
    use super::*;

    /// Server 1 answers the `request` of server 2 with the message `reply`. Returns the surprises.
    fn exchange(observed: &mut Observed, request: &Value, reply: &Value) -> Vec<String> {
        let event = json!({"event": "message", "from": 2, "message": request});
        let send = json!([{"to": 2, "message": reply}]);
        let answer = json!({"role": "follower", "term": reply["term"], "wake": 1, "send": send});
        observed.learn(1, &event, &serde_json::from_value(answer).unwrap())
    }

    fn terms(observed: &Observed) -> Vec<u64> {
        let log = observed.state(1).unwrap().log;
        log.iter().filter_map(|entry| entry.term).collect()
    }

    /// Returns a follower that has acknowledged three entries of term 1.
    fn follower() -> Observed {
        let mut observed = Observed::default();
        let request = append(1, (0, 0), &[(1, "a"), (1, "b"), (1, "c")], 0);
        exchange(&mut observed, &request, &acknowledgement(&json!(1), 3));
        observed
    }

    #[test]
    fn conflicting_entry_replaces_the_rest_of_the_log() {
        let mut observed = follower();
        let request = append(2, (1, 1), &[(2, "d")], 0);

        exchange(&mut observed, &request, &acknowledgement(&json!(2), 2));

        assert_eq!(terms(&observed), [1, 2]);
    }

    #[test]
    fn late_or_outdated_message_removes_nothing() {
        let mut observed = follower();
        let late = append(1, (0, 0), &[(1, "a")], 0);
        let outdated = append(1, (3, 1), &[], 0);

        exchange(&mut observed, &late, &acknowledgement(&json!(1), 1));
        exchange(&mut observed, &outdated, &refusal(2, 0));

        assert_eq!(terms(&observed), [1, 1, 1]);
    }

    #[test]
    fn rejection_reveals_that_an_acknowledged_entry_is_lost() {
        let mut observed = follower();

        let surprises = exchange(&mut observed, &append(1, (3, 1), &[], 0), &refusal(1, 1));

        assert_eq!(surprises, ["no longer has entry 3"]);
        assert_eq!(terms(&observed), [1, 1]);
    }
}
