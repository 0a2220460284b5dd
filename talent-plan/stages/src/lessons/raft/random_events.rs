//! The stage `model` of labs 2A to 2D. It plays all other servers at random, and [`Model`] checks
//! the answers.
//!
//! The other servers keep the promises of Raft: a term has one leader, each leader has all
//! committed entries, and an index with a term identifies an entry.

use std::collections::HashMap;

use serde_json::{Value, json};
use simulation::Random;

use super::Lab;
use super::answer::Role;
use super::model::{Entry, Log, Model, OWN_ID, number, state};
use super::script::{ELECTION_MS, HEARTBEAT_MS, Vote, acknowledgement, last_index, refusal, vote};
use crate::{Failure, StageResult, Stop, Trial};

/// The sizes of the cluster, one for each seed.
const SIZES: [u64; 4] = [3, 4, 5, 6];
const STEPS: usize = 800;
/// From lab 2C on, one in this many steps of each kind and role ends with a crash.
const CRASH_INTERVAL: u64 = 50;
/// Each third run begins with this term, and in lab 2D with this index. Both soon outgrow 32 bits.
const LARGE: u64 = (1 << 32) - 20;

/// After a failure, the stage looks for a shorter one in this many further runs of at most this
/// many steps.
const SHORT_RUNS: u64 = 150;
const SHORT_STEPS: usize = 80;

pub(super) fn run(trial: &Trial, lab: Lab) -> StageResult {
    for seed in trial.seeds(SIZES.len() as u64) {
        if let Some(failed) = play(trial, lab, seed, STEPS)? {
            return Err(Stop::Failed(shortest(trial, lab, failed)?.failure));
        }
    }
    Ok(None)
}

struct FailedRun {
    /// The number of steps, including the one that failed.
    steps: usize,
    failure: Box<Failure>,
}

/// Plays a run of up to `steps` steps. Returns `None` if the server passes.
fn play(trial: &Trial, lab: Lab, seed: u64, steps: usize) -> StageResult<Option<FailedRun>> {
    let servers = SIZES[(seed as usize - 1) % SIZES.len()];
    let mut peers = Peers::new(Model::start(trial, lab, servers)?, seed);
    let mut failure = match peers.play(seed.is_multiple_of(3), steps) {
        Err(Stop::Failed(failure)) => failure,
        other => return other.map(|()| None),
    };

    let title = format!("Seed {seed}, {servers} servers. The correct state is now:");
    failure.timeline.push(title);
    for line in peers.model.describe() {
        failure.timeline.push(format!("  {line}"));
    }

    let mut run = peers.model.server.run();
    run.correct = Some(peers.model.state());
    run.write(&failure, &trial.directory)?;

    let steps = peers.steps;
    Ok(Some(FailedRun { steps, failure }))
}

/// Returns the shortest failure with small numbers, or `first` if no short run fails.
fn shortest(trial: &Trial, lab: Lab, first: FailedRun) -> StageResult<FailedRun> {
    // Each run replaces the files to which a failure refers.
    let directory = tempfile::tempdir_in(&trial.directory)?;
    let scratch = Trial {
        program: trial.program.clone(),
        directory: directory.path().to_owned(),
        seeds: None,
    };

    let mut best = None;
    let mut steps = SHORT_STEPS;
    // Each third seed has large numbers, which are hard to read.
    for seed in (1..=SHORT_RUNS).filter(|seed| !seed.is_multiple_of(3)) {
        let Some(fewer) = steps.checked_sub(1) else {
            break;
        };
        if let Some(failed) = play(&scratch, lab, seed, fewer)? {
            best = Some(seed);
            steps = failed.steps;
        }
    }

    let repeated = best.map(|seed| play(trial, lab, seed, steps)).transpose()?;
    Ok(repeated.flatten().unwrap_or(first))
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Step {
    Wait,
    RequestVote,
    Vote,
    NewLeader,
    AppendEntries,
    /// A reply with a higher term arrives.
    NewerTerm,
    /// An earlier message arrives again.
    Repeat,
    Propose,
    AppendReply,
    TakeSnapshot,
    InstallSnapshot,
}

impl Step {
    /// Returns the steps of a lab. A step is listed more often for a role in which it matters.
    fn choices(lab: Lab, role: Role) -> Vec<Self> {
        // The weights are for a follower, a candidate and a leader.
        let table = [
            (Self::Wait, Lab::Election, [3, 1, 3]),
            (Self::RequestVote, Lab::Election, [4, 1, 1]),
            (Self::Vote, Lab::Election, [1, 20, 2]),
            (Self::NewLeader, Lab::Election, [2, 1, 1]),
            (Self::AppendEntries, Lab::Election, [12, 1, 0]),
            (Self::NewerTerm, Lab::Election, [1, 1, 1]),
            (Self::Repeat, Lab::Election, [4, 3, 8]),
            (Self::Propose, Lab::Log, [1, 1, 10]),
            (Self::AppendReply, Lab::Log, [1, 1, 25]),
            (Self::TakeSnapshot, Lab::Snapshots, [3, 1, 4]),
            (Self::InstallSnapshot, Lab::Snapshots, [3, 1, 0]),
        ];
        let rows = table.into_iter().filter(|(_, first, _)| lab >= *first);
        rows.flat_map(|(step, _, weights)| vec![step; weights[role as usize]])
            .collect()
    }
}

/// All servers but the learner's.
struct Peers<'a> {
    model: Model<'a>,
    random: Random,
    /// The latest of them that was a leader.
    leader: Leader,
    /// The latest term with a leader, which may be the learner's server.
    led_term: u64,
    committed: Log,
    /// All messages so far, each with its sender.
    sent: Vec<(u64, Value)>,
    /// The number of commands so far.
    commands: u64,
    /// The number of steps that have begun.
    steps: usize,
}

struct Leader {
    id: u64,
    term: u64,
    log: Log,
}

impl<'a> Peers<'a> {
    fn new(model: Model<'a>, seed: u64) -> Self {
        Self {
            model,
            random: Random::new(seed),
            leader: Leader {
                id: 2,
                term: 1,
                log: Log::after(0, 0),
            },
            led_term: 1,
            committed: Log::after(0, 0),
            sent: Vec::new(),
            commands: 0,
            steps: 0,
        }
    }

    fn play(&mut self, has_large_numbers: bool, steps: usize) -> StageResult<()> {
        if has_large_numbers {
            self.leader.term = LARGE;
            self.led_term = LARGE;
        }
        self.send_entries(0, 0)?;
        if has_large_numbers && self.model.lab == Lab::Snapshots {
            self.committed = Log::after(LARGE, LARGE);
            self.leader.log = self.committed.clone();
            self.install_snapshot()?;
        }

        let mut counts = HashMap::new();
        while self.steps < steps {
            self.steps += 1;
            let role = self.model.role;
            let choices = Step::choices(self.model.lab, role);
            let step = self.random.pick(&choices).unwrap_or(Step::Wait);

            // A step just before the timeout shows whether the server restarts its timer.
            if self.random.chance(100) {
                self.model.server.now = self.model.server.answer.wake - 1;
            }
            self.step(step)?;
            self.model.wait(1)?;

            let count = counts.entry((step, role)).or_insert(0);
            *count += 1;
            if self.model.lab >= Lab::Disk && *count % CRASH_INTERVAL == 5 {
                self.crash()?;
            }
        }
        Ok(())
    }

    fn step(&mut self, step: Step) -> StageResult<()> {
        match step {
            Step::Wait if self.model.role == Role::Leader => self.model.wait(HEARTBEAT_MS),
            Step::Wait => self.model.wait(ELECTION_MS),
            Step::RequestVote => self.request_vote(),
            Step::Vote => self.vote(),
            Step::NewLeader => {
                self.elect_peer();
                self.append_entries()
            }
            Step::AppendEntries => self.append_entries(),
            Step::NewerTerm => self.reply_with_newer_term(),
            Step::Repeat => self.repeat_message(),
            Step::Propose => {
                let command = self.new_command();
                self.model.propose(command)
            }
            Step::AppendReply => self.append_reply(),
            Step::TakeSnapshot => match self.near_end(0, self.model.applied, 2) {
                0 => Ok(()),
                index => self.model.take_snapshot(index),
            },
            Step::InstallSnapshot => self.install_snapshot(),
        }
    }

    fn reply_with_newer_term(&mut self) -> StageResult<()> {
        let from = self.any_peer();
        let term = self.model.term + 1;

        if self.random.chance(500) {
            self.send(from, vote(term, Vote::Refused))
        } else {
            self.send(from, refusal(term, 0))
        }
    }

    fn repeat_message(&mut self) -> StageResult<()> {
        let position = self.near_end(0, self.sent.len() as u64 - 1, 20);
        let (from, message) = self.sent[position as usize].clone();
        self.send(from, message)
    }

    /// Restarts the server, and often lets it show its vote and its last entry at once.
    fn crash(&mut self) -> StageResult<()> {
        self.model.restart()?;
        if let Some(voted_for) = self.model.voted_for {
            let rival = if voted_for == 2 { 3 } else { 2 };
            let log = &self.model.log;
            let request = vote_request(self.model.term, log.last(), log.last_term());
            self.send(rival, request)?;
        }
        if self.random.chance(500) {
            self.model.wait(ELECTION_MS)?;
        }
        Ok(())
    }

    /// Asks for the vote, with a log that is a little better or worse than the server's, or equal.
    fn request_vote(&mut self) -> StageResult<()> {
        let term = self.model.term + self.random.below(2);
        let mut last = self.model.log.last();
        let mut last_term = self.model.log.last_term();
        if self.model.lab > Lab::Election && last > 0 && term > 1 {
            last = self.near_end(1, last + 1, 2);
            last_term = self.near_end(1, last_term + 1, 2).min(term - 1);
        }

        let from = self.any_peer();
        self.send(from, vote_request(term, last, last_term))
    }

    fn vote(&mut self) -> StageResult<()> {
        if self.model.voted_for != Some(OWN_ID) {
            return Ok(());
        }

        let from = self.any_peer();
        let has_voted_for_rival = (from + self.model.term).is_multiple_of(5);
        let decision = if self.has_all_committed() && !has_voted_for_rival {
            Vote::Granted
        } else {
            Vote::Refused
        };
        self.send(from, vote(self.model.term, decision))
    }

    /// Accepts or refuses one of the latest messages that the server has sent as the leader.
    fn append_reply(&mut self) -> StageResult<()> {
        let Some(latest) = self.model.requests.len().checked_sub(1) else {
            return Ok(());
        };
        let position = self.near_end(0, latest as u64, 3 * self.model.servers);
        let request = self.model.requests[position as usize].clone();
        let Some(&matched) = self.model.match_index.get(&request.to) else {
            return Ok(());
        };

        let term = &request.message["term"];
        let previous = number(&request.message["prevLogIndex"]);
        let reply = if previous > matched && self.random.chance(400) {
            refusal(number(term), self.near_end(matched, previous - 1, 5))
        } else {
            acknowledgement(term, last_index(&request.message))
        };
        self.send(request.to, reply)
    }

    /// Chooses a new leader. It may lack entries of the server that are not committed.
    fn elect_peer(&mut self) {
        let mut log = self.committed.clone();
        if self.has_all_committed() {
            let last = self.near_end(log.last(), self.model.log.last(), 3);
            log.extend_from(&self.model.log, last);
        }

        self.led_term = self.model.term.max(self.led_term + 1);
        self.leader = Leader {
            id: self.any_peer(),
            term: self.led_term,
            log,
        };
    }

    /// Lets another server lead, append entries, and perhaps commit some.
    fn advance_leader(&mut self) {
        if self.leader.term < self.model.term {
            self.elect_peer();
        }
        if self.model.lab == Lab::Election {
            return;
        }

        for _ in 0..self.random.below(3) {
            let term = self.leader.term;
            let command = self.new_command();
            self.leader.log.push(Entry { term, command });
        }
        if self.random.chance(400) {
            let last = self.near_end(self.committed.last(), self.leader.log.last(), 4);
            self.committed.extend_from(&self.leader.log, last);
        }
    }

    /// Sends entries that begin near the last entry which the leader and the server have in common.
    fn append_entries(&mut self) -> StageResult<()> {
        self.advance_leader();
        if self.model.lab == Lab::Election {
            return self.send_entries(0, 0);
        }

        let end = self.leader.log.last();
        let highest = end.min(self.last_common() + 2);
        let previous = self.near_end(self.leader.log.first(), highest, 5);
        let last = self.near_end(previous, end, 2);
        self.send_entries(previous, last)?;

        // A heartbeat shows at once whether the server has what it has confirmed.
        if previous < self.model.snapshot || self.random.chance(300) {
            self.send_entries(self.last_common(), self.last_common())?;
        }
        Ok(())
    }

    fn install_snapshot(&mut self) -> StageResult<()> {
        self.advance_leader();
        let index = self.near_end(self.committed.first(), self.committed.last(), 1);
        if index == 0 {
            return self.send_entries(0, 0);
        }

        let message = json!({
            "type": "InstallSnapshot", "term": self.leader.term, "data": state(index),
            "lastIncludedIndex": index, "lastIncludedTerm": self.committed.term(index),
        });
        self.send(self.leader.id, message)
    }

    /// Sends the leader's entries after the index `previous`, up to the index `last`.
    fn send_entries(&mut self, previous: u64, last: u64) -> StageResult<()> {
        let Leader { id, term, log } = &self.leader;
        let own_term = self.model.log.term(previous);
        let is_conflict = own_term.is_some() && own_term != log.term(previous);
        let message = json!({
            "type": "AppendEntries", "term": term, "leaderCommit": self.committed.last(),
            "prevLogIndex": previous, "prevLogTerm": log.term(previous),
            "entries": log.entries(previous, last),
        });
        self.send(*id, message)?;

        // A server that refuses may keep or remove its conflicting entries. After the repair, its
        // log is the same in both cases.
        if is_conflict {
            self.send_entries(self.last_common(), last)?;
        }
        Ok(())
    }

    fn send(&mut self, from: u64, message: Value) -> StageResult<()> {
        self.model.receive(from, &message)?;
        self.sent.push((from, message));

        if let Some(request) = self.model.requests.last() {
            self.led_term = self.led_term.max(number(&request.message["term"]));
        }
        self.committed
            .extend_from(&self.model.log, self.model.known_committed);
        Ok(())
    }

    /// Returns whether the server may become the leader.
    fn has_all_committed(&self) -> bool {
        self.model.log.term(self.committed.last()) == Some(self.committed.last_term())
    }

    /// Returns the index up to which the server has the leader's log.
    fn last_common(&self) -> u64 {
        let log = &self.leader.log;
        (log.first()..=log.last())
            .rfind(|&index| log.term(index) == self.model.log.term(index))
            .unwrap_or_default()
    }

    /// Returns a number from `low` to `high` that is at most `distance` below `high`.
    fn near_end(&mut self, low: u64, high: u64, distance: u64) -> u64 {
        self.random
            .between(low.max(high.saturating_sub(distance)), high)
    }

    fn any_peer(&mut self) -> u64 {
        self.random.between(2, self.model.servers)
    }

    /// Returns a command. Some are empty, so that different entries can have equal commands.
    fn new_command(&mut self) -> Value {
        self.commands += 1;
        if self.random.chance(250) {
            json!("")
        } else {
            json!(format!("c{}", self.commands))
        }
    }
}

fn vote_request(term: u64, last: u64, last_term: u64) -> Value {
    json!({"type": "RequestVote", "term": term, "lastLogIndex": last, "lastLogTerm": last_term})
}
