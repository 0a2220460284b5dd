//! The simulator: it owns the time and the network of an oracle, two stores and some clients.

use std::collections::BTreeMap;
use std::fs;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use simulation::{Network, Queue, Random, Time};

use super::hints;
use crate::viewer::{Run, Step};
use crate::{Failure, Hint, JsonLines, StageResult, Stop, Trial};

/// The longest time to live of a lock, in milliseconds.
pub(super) const LONGEST_TTL: u64 = 10_000;
/// The time in milliseconds within which a call must return on a working network. The call may have
/// to wait until a lock expires.
pub(super) const CALL_LIMIT: u64 = LONGEST_TTL + 5000;
/// The time from the end of a pause to the client's overdue timer. It exceeds a round trip, so that
/// the client gets the reply to its delayed request first.
const OVERDUE_TIMER: Time = Time::from_millis(20);
/// The number of lines of the timeline that a failure shows.
const SHOWN_LINES: usize = 30;
/// A failure shows a message only if it is among this many steps before the end, or before the
/// last step of the node that has failed.
const RECENT_STEPS: usize = 7;
/// The number of planned events at which the simulator assumes that messages multiply without end.
const MOST_PLANNED: usize = 50_000;

/// The answer of a node to an event.
#[derive(Deserialize)]
pub(super) struct Answer {
    pub(super) send: Option<Vec<Sent>>,
    /// It may have a fraction, as many random number generators return.
    wake: Option<f64>,
    result: Option<Map<String, Value>>,
}

/// A message in an answer.
#[derive(Clone, Deserialize, Serialize)]
pub(super) struct Sent {
    pub(super) to: String,
    pub(super) message: Value,
}

/// A message in the network.
#[derive(Clone)]
pub(super) struct Packet {
    from: String,
    sent: Sent,
}

/// The treatment that the network gives to the messages of one client.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Action {
    /// It loses one message from or to the client.
    LoseOne,
    /// It loses all messages from and to the client.
    LoseAll,
    /// It holds all messages from the client until [`Cluster::repair`].
    Hold,
    /// Like `Hold`, but the client's timer stops too. So the client does not give up, however long
    /// the locks live.
    Pause,
}

/// A fault that begins after a number of messages.
pub(super) struct Fault {
    node: String,
    action: Action,
    /// The number of messages that pass before the fault begins.
    after: usize,
    /// The messages that have passed.
    passed: Vec<Packet>,
    /// The messages that were lost or are held.
    stopped: Vec<Packet>,
}

enum Event {
    Deliver(Packet),
    Wake(String),
}

struct Node {
    process: JsonLines,
    wake: Option<Time>,
    /// The call that has not returned yet.
    call: Option<Value>,
    /// The result of the last call, until the stage takes it.
    result: Option<Value>,
}

/// The processes of one run.
pub(super) struct Cluster<'a> {
    trial: &'a Trial,
    nodes: BTreeMap<String, Node>,
    /// The clients that were killed. Messages to them are lost.
    dead: Vec<String>,
    queue: Queue<Event>,
    planned: usize,
    now: Time,
    fault: Option<Fault>,
    timeline: Vec<Step>,
    /// The first line of the current scenario.
    first_line: usize,
    /// The current scenario, as the first sentence of a failure's reason.
    pub(super) scenario: String,
    pub(super) network: Network,
    pub(super) random: Random,
    pub(super) hint: Hint,
}

/// Returns a network that delivers each message once, after 5 ms.
pub(super) fn working_network() -> Network {
    let mut network = Network::default();
    network.delay_low_us = 5000;
    network.delay_high_us = 5000;
    network
}

/// Returns a message or a call as short text, without its `id`.
pub(super) fn fields(message: &Value) -> String {
    let Some(object) = message.as_object() else {
        return format!("{:.120}", message.to_string());
    };

    let kind = ["event", "type", "status"]
        .iter()
        .find(|name| message[name].is_string());
    let mut words: Vec<_> = kind
        .and_then(|name| message[name].as_str())
        .map(str::to_owned)
        .into_iter()
        .collect();

    for (name, value) in object {
        if name != "id" && kind.is_none_or(|kind| kind != name) {
            words.push(format!("{name}={value}"));
        }
    }
    format!("{:.120}", words.join(" "))
}

fn line(step: &Step) -> String {
    let Step {
        ms, event, effects, ..
    } = step;
    match (&step.from, &step.node) {
        (_, None) => format!("{ms:6}  {event}"),
        (Some(from), Some(to)) => format!("{ms:6}      {from} > {to}  {event}"),
        (None, Some(node)) if effects.is_empty() => format!("{ms:6}  {node}  {event}"),
        (None, Some(node)) => format!("{ms:6}  {node}  {event}  => {effects}"),
    }
}

impl<'a> Cluster<'a> {
    /// Starts the servers. A client starts at its first call.
    pub(super) fn start(trial: &'a Trial, hint: Hint) -> StageResult<Self> {
        let mut cluster = Self {
            trial,
            nodes: BTreeMap::new(),
            dead: Vec::new(),
            queue: Queue::default(),
            planned: 0,
            now: Time::ZERO,
            fault: None,
            timeline: Vec::new(),
            first_line: 0,
            scenario: String::new(),
            network: working_network(),
            random: Random::new(0),
            hint,
        };
        cluster.start_nodes(&["oracle", "store-1", "store-2"])?;
        Ok(cluster)
    }

    fn start_nodes(&mut self, names: &[&str]) -> StageResult<()> {
        for &name in names {
            let process = JsonLines::start(self.trial, name)?;
            self.nodes.insert(
                name.into(),
                Node {
                    process,
                    wake: None,
                    call: None,
                    result: None,
                },
            );
        }

        for name in names {
            self.handle(name, json!({"event": "start", "id": name}))?;
        }
        Ok(())
    }

    /// Returns the time in milliseconds.
    pub(super) fn now(&self) -> u64 {
        self.now.as_millis() as u64
    }

    /// Begins a scenario. A failure does not show the lines of earlier scenarios.
    pub(super) fn begin_scenario(&mut self, description: &str) {
        self.first_line = self.timeline.len();
        self.scenario = description.into();
    }

    /// Adds a line to the timeline that each failure of this scenario shows.
    pub(super) fn note(&mut self, text: &str) {
        self.record(None, text.into(), String::new());
    }

    fn record(&mut self, node: Option<&str>, event: String, effects: String) {
        self.timeline.push(Step {
            ms: self.now(),
            node: node.map(str::to_owned),
            event,
            effects,
            ..Step::default()
        });
    }

    fn record_message(&mut self, from: &str, to: &str, message: &Value) {
        let from = Some(from.into());
        let node = Some(to.into());
        let event = fields(message);
        // A client that waits for a lock repeats the same request and gets the same reply.
        let is_same = |old: &Step| (&old.from, &old.node, &old.event) == (&from, &node, &event);
        self.timeline.push(Step {
            ms: self.now(),
            is_routine: self.timeline.iter().nth_back(1).is_some_and(is_same),
            from,
            node,
            event,
            ..Step::default()
        });
    }

    /// Ends a client.
    pub(super) fn kill(&mut self, client: &str) {
        self.note(&format!("{client} is killed"));
        self.nodes.remove(client);
        self.dead.push(client.into());
    }

    /// Returns the number of clients that were killed.
    pub(super) fn killed(&self) -> usize {
        self.dead.len()
    }

    /// Lets `after` messages of `node` pass, and then begins a fault.
    pub(super) fn plan_fault(&mut self, node: &str, action: Action, after: usize) {
        self.fault = Some(Fault {
            node: node.into(),
            action,
            after,
            passed: Vec::new(),
            stopped: Vec::new(),
        });
    }

    /// Returns whether the planned fault has stopped a message.
    pub(super) fn fault_has_begun(&self) -> bool {
        self.fault
            .as_ref()
            .is_some_and(|fault| !fault.stopped.is_empty())
    }

    /// Delivers a second copy of the messages that passed before the fault.
    pub(super) fn repeat_earlier_messages(&mut self) {
        self.note("the network delivers the writer's earlier messages again");
        let Some(fault) = &self.fault else { return };
        for packet in fault.passed.clone() {
            self.plan(Time::ZERO, Event::Deliver(packet));
        }
    }

    /// Ends the fault, and delivers the messages that were held.
    pub(super) fn repair(&mut self) {
        let Some(fault) = self.fault.take().filter(|fault| !fault.stopped.is_empty()) else {
            return;
        };
        match fault.action {
            Action::LoseOne => return,
            Action::LoseAll => return self.note("the network works again"),
            Action::Hold => self.note("the network delivers the delayed messages"),
            Action::Pause => self.resume(&fault.node),
        }
        for packet in fault.stopped {
            self.plan(Time::ZERO, Event::Deliver(packet));
        }
    }

    /// Restarts the timer of a paused client, if it became due during the pause.
    fn resume(&mut self, client: &str) {
        self.note(&format!("{client} resumes, and its messages are delivered"));
        if let Some(node) = self.nodes.get_mut(client)
            && node.wake.is_some_and(|wake| wake <= self.now)
        {
            node.wake = Some(self.now + OVERDUE_TIMER);
            self.plan(OVERDUE_TIMER, Event::Wake(client.into()));
        }
    }

    fn is_paused(&self, client: &str) -> bool {
        let pauses = |fault: &Fault| fault.action == Action::Pause && fault.node == client;
        self.fault_has_begun() && self.fault.as_ref().is_some_and(pauses)
    }

    /// Gives a call to a client, and does not wait for its result.
    pub(super) fn begin_call(&mut self, client: &str, call: Value) -> StageResult<()> {
        if !self.nodes.contains_key(client) {
            self.start_nodes(&[client])?;
        }
        if let Some(node) = self.nodes.get_mut(client) {
            node.call = Some(call.clone());
            node.result = None;
        }
        if call["event"] == "commit" {
            self.record(Some(client), "commit ...".into(), String::new());
        }
        self.handle(client, call)
    }

    /// Returns whether the last call of the client has not returned yet.
    pub(super) fn is_busy(&self, client: &str) -> bool {
        self.nodes
            .get(client)
            .is_some_and(|node| node.call.is_some())
    }

    /// Removes and returns the result of the client's last call, if it has returned.
    pub(super) fn take_result(&mut self, client: &str) -> Option<Value> {
        self.nodes.get_mut(client)?.result.take()
    }

    /// Waits for the result of the client's last call.
    pub(super) fn finish_call(&mut self, client: &str) -> StageResult<Value> {
        self.run_until(CALL_LIMIT, |cluster| !cluster.is_busy(client))?;
        self.take_result(client).ok_or_else(|| {
            let call = self.nodes.get(client).and_then(|node| node.call.as_ref());
            let expected = format!("a result of `{}`", call.map_or_default(fields));
            let why = "A call must return within 15 s while its client can reach the oracle and the stores of its keys.";
            self.failure(client, &expected, "no result after 15 s of simulated time", why)
        })
    }

    /// Gives a call to a client, and returns its result.
    pub(super) fn call(&mut self, client: &str, call: Value) -> StageResult<Value> {
        self.begin_call(client, call)?;
        self.finish_call(client)
    }

    /// Lets this many milliseconds pass.
    pub(super) fn run_for(&mut self, milliseconds: u64) -> StageResult<()> {
        self.run_until(milliseconds, |_| false)
    }

    /// Handles events until `is_done` is true, but for at most this many milliseconds.
    pub(super) fn run_until(
        &mut self,
        milliseconds: u64,
        is_done: impl Fn(&Self) -> bool,
    ) -> StageResult<()> {
        let end = self.now + Time::from_millis(milliseconds);
        while !is_done(self) {
            let is_due = self.queue.next_time().is_some_and(|time| time <= end);
            let Some((time, event)) = is_due.then(|| self.queue.pop()).flatten() else {
                self.now = end;
                break;
            };

            self.now = time;
            self.planned -= 1;
            match event {
                Event::Deliver(Packet {
                    from,
                    sent: Sent { to, message },
                }) => {
                    self.record_message(&from, &to, &message);
                    self.handle(
                        &to,
                        json!({"event": "message", "from": from, "message": message}),
                    )?;
                }
                Event::Wake(name) if self.is_paused(&name) => {}
                Event::Wake(name) => {
                    // The queue still has the timers that the node has replaced. Only its latest
                    // one counts.
                    let wake = self
                        .nodes
                        .get_mut(&name)
                        .and_then(|node| node.wake.take_if(|wake| *wake == time));
                    if wake.is_some() {
                        self.handle(&name, json!({"event": "wake"}))?;
                    }
                }
            }
        }
        Ok(())
    }

    fn plan(&mut self, delay: Time, event: Event) {
        self.planned += 1;
        self.queue.push(self.now + delay, event);
    }

    /// Gives an event to a node, and carries out its answer.
    fn handle(&mut self, name: &str, mut event: Value) -> StageResult<()> {
        let now = self.now();
        event["now"] = now.into();
        let Some(node) = self.nodes.get_mut(name) else {
            return Ok(());
        };

        let answer: Answer = match node.process.ask(&event) {
            Ok(answer) => answer,
            Err(Stop::Failed(failure)) => return Err(self.with_timeline(name, *failure)),
            Err(other) => return Err(other),
        };

        if let Some(wake) = answer.wake {
            let wake = Time::from_millis((wake.ceil() as u64).max(now + 1));
            if node.wake != Some(wake) {
                node.wake = Some(wake);
                self.plan(wake - self.now, Event::Wake(name.into()));
            }
        }

        for sent in answer.send.into_iter().flatten() {
            if !self.nodes.contains_key(&sent.to) && !self.dead.contains(&sent.to) {
                let got = format!("a message to {:?}", sent.to);
                return Err(self.broke_protocol(
                    name,
                    "a message to oracle, store-1, store-2 or a client",
                    &got,
                ));
            }
            self.send(Packet {
                from: name.into(),
                sent,
            });
        }

        if self.planned > MOST_PLANNED {
            return Err(self.broke_protocol(
                name,
                "a few messages for each call",
                "thousands of messages at the same time",
            ));
        }

        match answer.result {
            Some(result) => self.accept_result(name, result.into()),
            None => Ok(()),
        }
    }

    fn accept_result(&mut self, name: &str, result: Value) -> StageResult<()> {
        let got = format!("\"result\": {result}");
        let Some(call) = self.nodes.get_mut(name).and_then(|node| node.call.take()) else {
            return Err(self.broke_protocol(
                name,
                "no result, because no call is waiting for one",
                &got,
            ));
        };

        self.record(Some(name), fields(&call), fields(&result));
        let is_outcome = matches!(
            result["outcome"].as_str(),
            Some("committed" | "aborted" | "unknown")
        );
        if call["event"] == "commit" && !is_outcome {
            return Err(self.broke_protocol(
                name,
                "the \"outcome\" committed, aborted or unknown",
                &got,
            ));
        }

        if let Some(node) = self.nodes.get_mut(name) {
            node.result = Some(result);
        }
        Ok(())
    }

    fn send(&mut self, packet: Packet) {
        if let Some(fault) = &mut self.fault
            && (packet.from == fault.node
                || packet.sent.to == fault.node
                    && matches!(fault.action, Action::LoseOne | Action::LoseAll))
        {
            let is_first = fault.stopped.is_empty();
            if fault.passed.len() < fault.after {
                fault.passed.push(packet.clone());
            } else if is_first || fault.action != Action::LoseOne {
                let fate = match fault.action {
                    Action::LoseOne => "LOST",
                    Action::LoseAll => "LOST, like all later messages of this node",
                    Action::Hold => "NOT DELIVERED, like all later messages from this client",
                    Action::Pause => "NOT SENT, because this client is paused",
                };
                let Packet { from, sent } = &packet;
                let line = format!("{from} > {}  {}  {fate}", sent.to, fields(&sent.message));
                fault.stopped.push(packet);
                if is_first {
                    self.note(&line);
                }
                return;
            }
        }

        let (delays, _) = self.network.arrivals(&mut self.random);
        for delay in delays {
            self.plan(delay, Event::Deliver(packet.clone()));
        }
    }

    /// Returns the lines of this scenario, without the repetitions of a client that waits.
    pub(super) fn story(&self) -> Vec<String> {
        let steps = self.timeline[self.first_line..].iter();
        steps.filter(|step| !step.is_routine).map(line).collect()
    }

    /// Returns this scenario for the viewer.
    pub(super) fn view(&self) -> Run {
        Run {
            title: format!("Percolator. {}", self.scenario),
            steps: self.timeline[self.first_line..].to_vec(),
            ..Run::default()
        }
    }

    /// Adds the last calls, faults and messages of this scenario to `failure`. Writes the viewer,
    /// in which the last step of `node` is marked.
    fn with_timeline(&self, node: &str, mut failure: Failure) -> Stop {
        let all: String = self.timeline.iter().map(|step| line(step) + "\n").collect();
        let steps = self.timeline[self.first_line..].iter().rev();
        let is_own = |step: &Step| step.node.as_deref() == Some(node);
        let own_age = steps.clone().position(is_own).unwrap_or_default();
        let is_recent =
            |age| age < RECENT_STEPS || (own_age..own_age + RECENT_STEPS).contains(&age);
        let shown = steps
            .enumerate()
            .filter(|(age, step)| step.from.is_none() || is_recent(*age));
        let mut lines: Vec<_> = shown
            .take(SHOWN_LINES)
            .map(|(_, step)| line(step))
            .collect();
        if fs::write(self.trial.directory.join("timeline.txt"), all).is_ok() {
            lines.push("    ms  (the file timeline.txt has all messages)".into());
        }
        lines.reverse();
        failure.timeline = lines;

        let mut run = self.view();
        if let Some(last) = run.steps.iter_mut().rfind(|step| is_own(step)) {
            last.is_marked = true;
        }
        run.attach_to(&mut failure, &self.trial.directory);
        failure.into()
    }

    /// Returns the command that prints the last answer of `node`, unless it was killed.
    pub(super) fn replay(&self, node: &str) -> Option<String> {
        self.nodes.get(node).map(|node| node.process.replay())
    }

    /// Returns the command that prints the outcome of the client's last commit.
    pub(super) fn replay_outcome(&self, client: &str) -> String {
        let program = &self.trial.program;
        format!("{program} < {client}.jsonl | grep outcome | tail -n 1")
    }

    /// Returns the failure for the last answer of `node`.
    pub(super) fn failure(&self, node: &str, expected: &str, got: &str, why: &str) -> Stop {
        self.with_timeline(
            node,
            Failure {
                timeline: Vec::new(),
                commands: Vec::from_iter(self.replay(node)),
                expected: expected.into(),
                got: got.into(),
                why: format!("{}\n{why}", self.scenario).trim().into(),
                hint: self.hint,
            },
        )
    }

    fn broke_protocol(&mut self, node: &str, expected: &str, got: &str) -> Stop {
        self.hint = hints::PROTOCOL;
        self.failure(
            node,
            expected,
            got,
            &format!("The answer of {node} does not follow the protocol."),
        )
    }
}
