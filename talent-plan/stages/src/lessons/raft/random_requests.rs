//! The stage `model` of labs 3A and 3B. One leader gets random requests, and each reply is compared
//! with that of a map.

use std::collections::{BTreeMap, VecDeque};

use serde_json::{Value, json};
use simulation::Random;

use super::answer::Outgoing;
use super::model::number;
use super::script::{HEARTBEAT_MS, Script, acknowledgement, last_index, refusal};
use super::{Lab, SNAPSHOT_THRESHOLD, rules};
use crate::{StageResult, Trial};

const SEEDS: u64 = 4;
const ROUNDS: usize = 100;
const CLIENTS: u64 = 12;
const KEYS: [&str; 4] = ["x", "X", "7", ""];
const VALUES: [i64; 6] = [0, -1, -2, 7, i32::MAX as i64, u32::MAX as i64];
/// The leader must reply before its followers have got this many more messages.
const MOST_MESSAGES: usize = 1000;

pub(super) fn run(trial: &Trial, lab: Lab) -> StageResult {
    for seed in trial.seeds(SEEDS) {
        let mut start = json!({"servers": [1, 2, 3]});
        if lab == Lab::StoreWithSnapshots {
            start["limit"] = SNAPSHOT_THRESHOLD.into();
        }
        let mut store = Store {
            server: Script::start_with(trial, start)?,
            absent: (lab == Lab::StoreWithSnapshots).then_some(3),
            random: Random::new(seed),
            values: BTreeMap::new(),
            requests: Vec::new(),
            waiting: Vec::new(),
            messages: VecDeque::new(),
            confirmed: 0,
        };

        store.server.elect()?;
        (0..ROUNDS).try_for_each(|_| store.round())?;
    }
    Ok(None)
}

#[derive(Clone)]
struct Request {
    client: u64,
    number: u64,
    command: Value,
    result: Value,
}

/// The learner's server, and the values that it must have.
struct Store<'a> {
    server: Script<'a>,
    /// In lab 3B, this follower misses all messages until it becomes the leader.
    absent: Option<u64>,
    random: Random,
    values: BTreeMap<&'static str, i64>,
    requests: Vec<Request>,
    /// The requests whose clients wait for a reply.
    waiting: Vec<Request>,
    /// The messages that the followers have not confirmed yet.
    messages: VecDeque<Outgoing>,
    /// The highest index that a follower has confirmed.
    confirmed: u64,
}

impl Store<'_> {
    /// Sends a read or several writes, and checks the replies. The server may crash in between.
    fn round(&mut self) -> StageResult<()> {
        let first = self.random.between(1, CLIENTS);
        let is_read = self.random.chance(300);
        let last = if is_read { first } else { first + 2 };
        for client in first..=last {
            let request = self.new_request(client, is_read);
            self.send(&request)?;
        }

        // A copy of an earlier write arrives, perhaps before the original is committed.
        let age = self.random.below(2 * CLIENTS) as usize;
        let copy = self.requests.iter().nth_back(age).cloned();
        if let Some(copy) = copy.filter(|copy| copy.command[0] != "get") {
            self.send(&copy)?;
        }

        if self.random.chance(150) {
            self.repeat_last_writes()?;
        }

        let crashes = self.random.chance(100);
        if crashes {
            let confirmed = self.random.below(8) as usize;
            self.confirm(confirmed)?;
            self.restart()?;
        }
        self.confirm(MOST_MESSAGES)?;

        // A server that reads without its log may wait for messages of its own design.
        self.waiting.retain(|request| request.command[0] != "get");
        if let Some(request) = self.waiting.first() {
            return self.expect_result(request, None);
        }

        match self.absent {
            Some(follower) if crashes || self.random.chance(50) => self.hand_over(follower),
            _ => Ok(()),
        }
    }

    /// Sends a late copy of the last write of each client. The server must have forgotten none.
    fn repeat_last_writes(&mut self) -> StageResult<()> {
        let writes = self.requests.iter().filter(|it| it.command[0] != "get");
        let last = BTreeMap::from_iter(writes.map(|write| (write.client, write.clone())));
        last.values().try_for_each(|write| self.send(write))
    }

    /// Collects what the leader sends to an empty follower. A new process with an empty disk gets
    /// these messages, and becomes the leader.
    fn hand_over(&mut self, follower: u64) -> StageResult<()> {
        let mut accepted = Vec::new();
        let mut matched = 0;
        for _ in 0..MOST_MESSAGES {
            if matched >= self.confirmed {
                break;
            }
            let Some(message) = self.server.next_message(|sent| sent.to == follower)? else {
                continue;
            };

            let mut reply = refusal(self.server.answer.term, matched);
            if message["type"] == "InstallSnapshot" || number(&message["prevLogIndex"]) <= matched {
                matched = last_index(&message);
                reply = acknowledgement(&message["term"], matched);
                accepted.push(message);
            }
            self.server.receive(follower, &reply)?;
        }
        self.server.expect(
            matched >= self.confirmed,
            &format!(
                "a snapshot and entries up to {} for server {follower}",
                self.confirmed
            ),
            &format!("only up to {matched}"),
            &rules::CATCH_UP,
        )?;

        self.server.disk.clear();
        self.server.restart()?;
        for message in &accepted {
            self.server.receive(2, message)?;
        }
        self.server.elect()
    }

    /// Chooses the next request of a client, and executes it on the map.
    fn new_request(&mut self, client: u64, is_read: bool) -> Request {
        let key = self.random.pick(&KEYS).unwrap_or_default();
        let (command, result) = if is_read && self.random.chance(300) {
            (json!(["get", "missing"]), Value::Null)
        } else if is_read {
            (json!(["get", key]), json!(self.values.get(key)))
        } else if self.random.chance(400) {
            let value = self.random.pick(&VALUES).unwrap_or_default();
            self.values.insert(key, value);
            (json!(["put", key, value]), json!("OK"))
        } else {
            let value = self.values.entry(key).or_default();
            *value += 1;
            (json!(["increment", key]), json!(value))
        };

        let request = Request {
            client,
            number: self.latest_number(client) + 1,
            command,
            result,
        };
        self.requests.push(request.clone());
        request
    }

    fn latest_number(&self, client: u64) -> u64 {
        let latest = self.requests.iter().rfind(|old| old.client == client);
        latest.map_or(0, |request| request.number)
    }

    fn send(&mut self, request: &Request) -> StageResult<()> {
        if request.number == self.latest_number(request.client) {
            self.waiting.push(request.clone());
        }
        self.server.event(json!({
            "event": "request", "client": request.client, "number": request.number,
            "command": request.command,
        }))?;
        self.check_answer()
    }

    /// Lets the server crash and lead again. The waiting clients repeat their requests.
    fn restart(&mut self) -> StageResult<()> {
        self.messages.clear();
        self.server.restart()?;
        self.server.elect()?;
        let waiting = std::mem::take(&mut self.waiting);
        waiting.iter().try_for_each(|request| self.send(request))
    }

    /// Confirms up to `count` messages in their order, until no client waits.
    fn confirm(&mut self, count: usize) -> StageResult<()> {
        let end = self.server.now + 10 * HEARTBEAT_MS;
        for _ in 0..count {
            if let Some(Outgoing { to, message }) = self.messages.pop_front() {
                self.confirmed = self.confirmed.max(last_index(&message));
                let reply = acknowledgement(&message["term"], last_index(&message));
                self.server.receive(to, &reply)?;
            } else if self.waiting.is_empty() || self.server.now > end {
                break;
            } else {
                self.server.wait(HEARTBEAT_MS, |_| true)?;
            }
            self.check_answer()?;
        }
        Ok(())
    }

    fn check_answer(&mut self) -> StageResult<()> {
        self.messages.extend(self.server.sent.iter().cloned());
        self.messages.retain(|sent| Some(sent.to) != self.absent);
        for reply in &self.server.answer.reply {
            let is_answered = |request: &Request| {
                request.client == reply.client && request.number == reply.number
            };
            if let Some(request) = self.waiting.iter().find(|request| is_answered(request)) {
                self.expect_result(request, Some(&reply.result))?;
            }
            self.waiting.retain(|request| !is_answered(request));
        }
        Ok(())
    }

    fn expect_result(&self, request: &Request, result: Option<&Value>) -> StageResult<()> {
        let expected = format!(
            "the result {} for request {} of client {}: {}",
            request.result, request.number, request.client, request.command
        );
        let got = result.map_or("no reply".to_owned(), Value::to_string);
        let is_right = result == Some(&request.result);
        self.server
            .expect(is_right, &expected, &got, &rules::LIKE_A_MAP)
    }
}
