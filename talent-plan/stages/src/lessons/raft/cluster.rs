//! Runs several processes of the learner's program as a cluster, with simulated time, network and
//! disks.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::rc::Rc;

use serde_json::{Value, json};
use simulation::{Network, Queue, Random, Time};

use super::answer::{self, Answer, Disk, Reply, Role, without_padding};
use super::clients::Clients;
use super::rules;
use super::state_machine::Committed;
use super::timeline::{self, Timeline};
use super::{Lab, SNAPSHOT_THRESHOLD};
use crate::{Failure, JsonLines, Rule, StageResult, Stop, Trial, viewer};

/// The number of lines of the timeline that a failure shows.
const SHOWN_LINES: usize = 14;
/// More events and sent messages in one simulated second mean that messages cause each other
/// without an end.
const EVENTS_PER_SECOND: u64 = 20_000;

/// Identifies one answer of one process.
#[derive(Clone, Copy, Default, PartialEq)]
pub(super) struct Source {
    pub id: u64,
    /// The number of the server's process, from 1.
    pub start: u64,
    /// The number of the answer, from 1.
    pub line: u64,
}

impl Source {
    fn name(self) -> String {
        match self.start {
            1 => format!("server-{}", self.id),
            start => format!("server-{}-start-{start}", self.id),
        }
    }

    /// Returns the id of this answer's step in the viewer.
    pub(super) fn step_id(self) -> String {
        format!("{}:{}", self.name(), self.line)
    }
}

/// Something that happens at a planned time.
pub(super) enum Due {
    /// The timer of the server with this id ends.
    Wake(u64),
    /// An event arrives at a server.
    Event(u64, Value),
    /// The write of this answer is on the disk, so the rest of the answer takes effect.
    Written(Source, Rc<Answer>),
    /// A reply arrives at its client.
    Reply(Source, Reply),
    /// The timer of the client with this id ends.
    Client(u64),
}

#[derive(Default)]
pub(super) struct Server {
    /// `None` while the server is down.
    process: Option<JsonLines>,
    /// The latest answer.
    pub latest: Source,
    pub role: Role,
    pub term: u64,
    /// The term of the latest answer whose messages have left the server.
    announced_term: u64,
    /// The servers from which a message has arrived in the current term.
    heard: BTreeSet<u64>,
    wake: Option<u64>,
    pub disk: Disk,
    /// The time at which all writes so far are on the disk.
    written_at: u64,
    /// The index of the last entry in the state machine.
    pub applied: u64,
    /// The index of the latest snapshot.
    pub snapshot: u64,
    /// The index of the latest snapshot that the server has installed, also before a crash.
    pub installed: u64,
}

/// A cluster in one run. Times are milliseconds.
pub(super) struct Cluster<'a> {
    trial: &'a Trial,
    pub lab: Lab,
    seed: u64,
    pub now: u64,
    pub random: Random,
    network: Network,
    /// The faults of `network`, for the timeline.
    faults: viewer::Network,
    queue: Queue<Due>,
    /// The server with id 1 comes first.
    servers: Vec<Server>,
    /// The answer with which the leader of each term took office.
    leaders: BTreeMap<u64, Source>,
    pub committed: Committed,
    pub clients: Clients,
    pub timeline: Timeline,
    /// The answers that the failure names, if the run has failed.
    marked: RefCell<Vec<Source>>,
    /// The number of messages that the servers have sent.
    pub messages: u64,
    /// The second of the latest event.
    second: u64,
    /// The number of events and sent messages in that second.
    load: u64,
}

fn good_network() -> Network {
    let mut network = Network::default();
    network.delay_low_us = 2000;
    network.delay_high_us = 10_000;
    network
}

impl<'a> Cluster<'a> {
    /// Returns a cluster whose servers are not started yet.
    pub(super) fn new(trial: &'a Trial, lab: Lab, servers: u64, seed: u64) -> Self {
        Self {
            trial,
            lab,
            seed,
            now: 0,
            random: Random::new(seed),
            network: good_network(),
            faults: viewer::Network::default(),
            queue: Queue::default(),
            servers: (0..servers).map(|_| Server::default()).collect(),
            leaders: BTreeMap::new(),
            committed: Committed::default(),
            clients: Clients::default(),
            timeline: Timeline::default(),
            marked: RefCell::default(),
            messages: 0,
            second: 0,
            load: 0,
        }
    }

    pub(super) fn ids(&self) -> Vec<u64> {
        (1..=self.servers.len() as u64).collect()
    }

    /// Returns the ids of all servers except those in `excluded`.
    pub(super) fn others(&self, excluded: &[u64]) -> Vec<u64> {
        let ids = self.ids().into_iter();
        ids.filter(|id| !excluded.contains(id)).collect()
    }

    pub(super) fn server(&self, id: u64) -> &Server {
        &self.servers[id as usize - 1]
    }

    pub(super) fn server_mut(&mut self, id: u64) -> &mut Server {
        &mut self.servers[id as usize - 1]
    }

    /// Returns the running server of `group` that is the leader of the highest term.
    pub(super) fn leader(&self, group: &[u64]) -> Option<u64> {
        let leaders = group
            .iter()
            .copied()
            .filter(|&id| self.server(id).role == Role::Leader);
        leaders.max_by_key(|&id| self.server(id).term)
    }

    /// Starts all servers that are down.
    pub(super) fn start_all(&mut self) -> StageResult<()> {
        let mut down = self.ids();
        down.retain(|&id| self.server(id).process.is_none());

        // All processes are created first, so that they load at the same time.
        for &id in &down {
            let start = self.server(id).latest.start + 1;
            let latest = Source { id, start, line: 0 };
            let process = Some(JsonLines::start(self.trial, &latest.name())?);
            let server = self.server_mut(id);
            server.process = process;
            server.latest = latest;
        }

        for id in down {
            let seed = self.random.below(1 << 31);
            let mut event = json!({"event": "start", "id": id, "servers": self.ids(), "seed": seed, "disk": self.server(id).disk});
            if self.lab == Lab::StoreWithSnapshots {
                event["limit"] = SNAPSHOT_THRESHOLD.into();
            }
            self.deliver(id, event)?;
        }
        Ok(())
    }

    /// Cuts the power of a server. It loses its memory, and the writes that have not finished.
    pub(super) fn crash(&mut self, id: u64) {
        self.timeline.add_crash(self.now, id);
        let server = self.server_mut(id);
        *server = Server {
            latest: server.latest,
            // The server may forget a term in which it has sent nothing.
            term: server.announced_term,
            announced_term: server.announced_term,
            installed: server.installed,
            disk: std::mem::take(&mut server.disk),
            ..Server::default()
        };
    }

    /// Lets only servers of the same group reach each other. The servers that are not listed form
    /// the last group.
    pub(super) fn partition(&mut self, groups: &[&[u64]]) {
        let rest = self.others(&groups.concat());
        let groups = [groups, &[&rest]].concat();
        self.network.unblock_all();
        for group in &groups {
            for to in self.others(group) {
                group.iter().for_each(|&from| self.network.block(from, to));
            }
        }

        if groups.len() == 1 {
            self.faults.groups.clear();
            self.record_faults("connects all servers");
        } else {
            self.faults.groups = groups.iter().map(|group| group.to_vec()).collect();
            self.record_faults(&format!("splits into the groups {groups:?}"));
        }
    }

    /// Lets the network lose, delay and repeat messages.
    pub(super) fn spoil_network(&mut self) {
        self.network = Network::unreliable();
        self.network.delay_low_us = 2000;
        // These rates are per thousand messages.
        self.network.duplicate = 100;
        self.network.old = 20;

        self.faults = viewer::Network {
            groups: Vec::new(),
            is_unreliable: true,
        };
        self.record_faults("begins to lose, delay and repeat messages");
    }

    /// Repairs the network, and starts all servers.
    pub(super) fn repair(&mut self) -> StageResult<()> {
        self.network = good_network();
        self.faults = viewer::Network::default();
        self.record_faults("connects all servers, and loses nothing");
        self.start_all()
    }

    fn record_faults(&mut self, text: &str) {
        self.timeline
            .add_network(self.now, text, self.faults.clone());
    }

    pub(super) fn plan(&mut self, at: u64, due: Due) {
        self.queue.push(Time::from_millis(at), due);
    }

    /// Plans the arrival of each copy of a message that the network delivers.
    pub(super) fn transmit(&mut self, arrival: impl Fn() -> Due) {
        let (delays, _) = self.network.arrivals(&mut self.random);
        for delay in delays {
            self.plan(self.now + delay.as_millis() as u64, arrival());
        }
    }

    pub(super) fn run(&mut self, ms: u64) -> StageResult<()> {
        self.run_until(ms, |_| false).map(drop)
    }

    /// Runs until `is_done` holds, but at most for `ms` milliseconds. Returns whether it holds.
    pub(super) fn run_until(
        &mut self,
        ms: u64,
        is_done: impl Fn(&Self) -> bool,
    ) -> StageResult<bool> {
        let end = self.now + ms;
        while !is_done(self) {
            let is_due = self
                .queue
                .next_time()
                .is_some_and(|at| at <= Time::from_millis(end));
            let Some((at, due)) = is_due.then(|| self.queue.pop()).flatten() else {
                self.now = end;
                return Ok(false);
            };

            self.now = at.as_millis() as u64;
            match due {
                Due::Wake(id) if self.server(id).wake == Some(self.now) => {
                    self.deliver(id, json!({"event": "wake"}))?;
                }
                // The server has replaced this timer, or has crashed.
                Due::Wake(_) => {}
                Due::Event(id, event) => self.deliver(id, event)?,
                Due::Written(source, answer) => self.take_effect(source, &answer)?,
                Due::Reply(source, reply) => self.receive_reply(source, &reply)?,
                Due::Client(client) => self.send_request(client),
            }
        }
        Ok(true)
    }

    /// Gives an event to a server, unless the server is down or the sender cannot reach it.
    pub(super) fn deliver(&mut self, id: u64, mut event: Value) -> StageResult<()> {
        let now = self.now;
        let from = event["from"].as_u64();
        let is_blocked = from.is_some_and(|from| self.network.is_blocked(from, id));
        let server = &mut self.servers[id as usize - 1];
        let Some(process) = server.process.as_mut().filter(|_| !is_blocked) else {
            return Ok(());
        };

        event["now"] = now.into();
        server.latest.line += 1;
        let source = server.latest;
        let answer: Rc<Answer> = process.ask(&event).map(Rc::new).map_err(|stop| {
            self.timeline.add_unanswered(id, &event);
            self.with_timeline(&[], stop)
        })?;
        if answer.role == Role::Leader {
            self.clients.record_copy(now, &event);
        }

        let is_wake = event["event"] == "wake";
        self.timeline
            .add_exchange(source, event, Rc::clone(&answer));
        self.check_state(source, from, &answer)?;
        self.check_activity(source, is_wake, &answer)?;

        let wake = answer.wake.max(now);
        if self.server_mut(id).wake.replace(wake) != Some(wake) {
            self.plan(wake, Due::Wake(id));
        }

        // The answer takes effect when its write and all earlier writes are on the disk.
        let duration = if answer.write.is_empty() {
            0
        } else {
            self.random.between(1, 4)
        };
        let written_at = self.server(id).written_at.max(now + duration);
        self.server_mut(id).written_at = written_at;
        self.plan(written_at, Due::Written(source, answer));
        Ok(())
    }

    /// Records the role and the term of an answer, and checks the rules of elections.
    fn check_state(
        &mut self,
        source: Source,
        from: Option<u64>,
        answer: &Answer,
    ) -> StageResult<()> {
        let id = source.id;
        let term = answer.term;
        let majority = self.servers.len() / 2 + 1;
        let before = self.server(id).term;
        if term < before {
            let rule = if source.line == 1 {
                &rules::SAVE_VOTE
            } else {
                &rules::TERM_RISES
            };
            let got = format!("server {id} is in term {term}");
            return Err(self.failure(&[source], &format!("at least term {before}"), &got, rule));
        }

        let server = self.server_mut(id);
        if term > before {
            server.heard.clear();
        }
        server.heard.extend(from);
        server.role = answer.role;
        server.term = term;
        if answer.role != Role::Leader {
            return Ok(());
        }

        // The cluster does not judge messages, so it cannot count votes. But each vote of another
        // server needs at least one message from it.
        if server.heard.len() + 1 < majority {
            let heard = Vec::from_iter(server.heard.clone());
            let expected =
                format!("a leader with the votes of {majority} servers, including its own");
            let got = format!(
                "server {id} is the leader of term {term}, but in this term it has only heard from the servers {heard:?}"
            );
            return Err(self.failure(&[source], &expected, &got, &rules::MAJORITY));
        }

        let first = *self.leaders.entry(term).or_insert(source);
        if first.id != id {
            let got = format!("first server {}, then server {id}", first.id);
            return Err(self.failure(
                &[first, source],
                &format!("one leader in term {term}"),
                &got,
                &rules::ONE_LEADER,
            ));
        }
        Ok(())
    }

    /// Checks that the simulation can carry out an answer, and that its time advances.
    fn check_activity(
        &mut self,
        source: Source,
        is_wake: bool,
        answer: &Answer,
    ) -> StageResult<()> {
        let peers = self.others(&[source.id]);
        if let Some(sent) = answer.send.iter().find(|sent| !peers.contains(&sent.to)) {
            let got = format!("server {} sends a message to {}", source.id, sent.to);
            return Err(self.failure(
                &[source],
                &format!("messages to the servers {peers:?}"),
                &got,
                &rules::RECEIVER,
            ));
        }

        if is_wake && answer.wake <= self.now {
            let got = format!("`wake` is {}", answer.wake);
            return Err(self.failure(
                &[source],
                &format!("`wake` later than {}", self.now),
                &got,
                &rules::WAKE,
            ));
        }

        let second = self.now / 1000;
        if second != self.second {
            self.second = second;
            self.load = 0;
        }
        self.load += 1 + answer.send.len() as u64;
        if self.load > EVENTS_PER_SECOND {
            let expected =
                format!("at most {EVENTS_PER_SECOND} events and sent messages in one second");
            return Err(self.failure(
                &[source],
                &expected,
                "more; see timeline.txt. Does each answer begin with an empty `send`?",
                &rules::FEW_MESSAGES,
            ));
        }
        Ok(())
    }

    /// Carries out an answer whose write has finished, unless its process has crashed.
    fn take_effect(&mut self, source: Source, answer: &Answer) -> StageResult<()> {
        let server = self.server_mut(source.id);
        if server.process.is_none() || server.latest.start != source.start {
            self.timeline.lose(source);
            return Ok(());
        }

        answer::write(&mut server.disk, &answer.write);
        if !answer.send.is_empty() {
            server.announced_term = answer.term;
        }

        for sent in &answer.send {
            self.messages += 1;
            self.transmit(|| {
                Due::Event(
                    sent.to,
                    json!({"event": "message", "from": source.id, "message": sent.message}),
                )
            });
        }

        if self.lab < Lab::Store {
            return self.update_state_machine(source, answer);
        }
        for reply in &answer.reply {
            self.clients.record_result(source, reply);
            self.transmit(|| Due::Reply(source, reply.clone()));
        }
        Ok(())
    }

    /// Returns a failure whose commands print the answers `sources`.
    pub(super) fn failure(
        &self,
        sources: &[Source],
        expected: &str,
        got: &str,
        rule: &Rule,
    ) -> Stop {
        let replay = |source: &Source| {
            format!(
                "{} < {}.jsonl | sed -n {}p",
                self.trial.program,
                source.name(),
                source.line
            )
        };
        self.with_timeline(
            sources,
            Stop::from(Failure {
                timeline: Vec::new(),
                commands: sources.iter().map(replay).collect(),
                expected: without_padding(expected),
                got: without_padding(got),
                why: rule.why.to_owned(),
                hint: rule.hint,
            }),
        )
    }

    /// Returns a failure whose commands print the latest answer of each server in `group`.
    pub(super) fn failure_of(&self, group: &[u64], expected: &str, got: &str, rule: &Rule) -> Stop {
        let sources: Vec<_> = group.iter().map(|&id| self.server(id).latest).collect();
        self.failure(&sources, expected, got, rule)
    }

    /// Returns the run so far for the viewer.
    pub(super) fn view(&self) -> viewer::Run {
        let title = format!(
            "Raft with {} servers, seed {}",
            self.servers.len(),
            self.seed
        );
        let mut marked = self.marked.borrow().clone();
        marked.extend(self.clients.conflicting_replies());

        viewer::Run {
            requests: self.clients.bars(),
            disputed_index: self.committed.disputed_index,
            ..self.timeline.run(title, &marked)
        }
    }

    /// Adds the end of the timeline to a failure. Writes the whole timeline to a file, and the
    /// viewer, in which the answers `sources` are marked.
    fn with_timeline(&self, sources: &[Source], stop: Stop) -> Stop {
        let Stop::Failed(mut failure) = stop else {
            return stop;
        };
        self.marked.replace(sources.to_vec());
        let run = self.view();

        let lines = run.steps.iter().map(|step| timeline::line(step) + "\n");
        let path = self.trial.directory.join("timeline.txt");
        if let Err(error) = fs::write(path, String::from_iter(lines)) {
            return error.into();
        }

        failure.timeline = vec![format!(
            "The faults, the leaders and the last changes with seed {}; times are in ms. timeline.txt has all events.",
            self.seed
        )];
        failure
            .timeline
            .extend(timeline::summary(&run.steps, SHOWN_LINES));

        run.attach_to(&mut failure, &self.trial.directory);
        Stop::Failed(failure)
    }
}
