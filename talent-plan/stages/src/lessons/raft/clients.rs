//! The clients of labs 3A and 3B. Each reply is checked for linearizability when it arrives.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use simulation::history;
use simulation::history::{Call, Operation, Response, Verdict};

use super::answer::Reply;
use super::blame::{self, Handled, SEARCH_STATES};
use super::cluster::{Cluster, Due, Source};
use super::rules;
use crate::{StageResult, viewer};

/// A client asks the next server after this many milliseconds without a reply.
const RETRY_MS: u64 = 100;
/// No client puts a value to this key, so a wrong increment is never overwritten.
const COUNTER: &str = "y";
const KEYS: [&str; 2] = ["x", COUNTER];
/// Client 1 only reads, so it stays with a server that gives it outdated values.
const READER: u64 = 1;
const CLIENTS: u64 = 4;
/// The number of requests that a failure shows.
const SHOWN_REQUESTS: usize = 10;

#[derive(Default)]
pub(super) struct Clients {
    clients: BTreeMap<u64, Client>,
    requests: Vec<Request>,
}

impl Clients {
    /// Returns all requests for the viewer.
    pub(super) fn bars(&self) -> Vec<viewer::Request> {
        self.requests.iter().map(Request::bar).collect()
    }

    /// Returns the answers with the replies that no order explains.
    pub(super) fn conflicting_replies(&self) -> impl Iterator<Item = Source> {
        self.requests
            .iter()
            .flat_map(|request| match request.blame {
                None => Vec::new(),
                Some(Blame::Conflicts) => Vec::from_iter(request.answer),
                Some(Blame::ExecutedTwice) => request.results.iter().map(|(by, _)| *by).collect(),
            })
    }

    /// Records that a leader got `event` at the time `now`, if it is a request.
    pub(super) fn record_copy(&mut self, now: u64, event: &Value) {
        if let Some((client, number)) = event["client"].as_u64().zip(event["number"].as_u64())
            && let Some(request) = self.request_mut(client, number)
        {
            request.copies.push(now);
        }
    }

    /// Records a reply that leaves a server, even if it is lost or its client ignores it.
    pub(super) fn record_result(&mut self, source: Source, reply: &Reply) {
        if let Some(request) = self.request_mut(reply.client, reply.number)
            && request.results.iter().all(|(_, old)| *old != reply.result)
        {
            request.results.push((source, reply.result.clone()));
        }
    }

    fn request_mut(&mut self, client: u64, number: u64) -> Option<&mut Request> {
        let mut requests = self.requests.iter_mut();
        requests.rfind(|request| request.client == client && request.number == number)
    }
}

#[derive(Default)]
struct Client {
    /// The server that the client asks.
    server: u64,
    /// The number of its latest request.
    number: u64,
    /// The position of the request that has no reply yet.
    waiting: Option<usize>,
    /// The time at which the client sends next.
    timer: u64,
}

struct Request {
    client: u64,
    number: u64,
    key: &'static str,
    call: Call,
    /// The answer of a server that contained the reply.
    answer: Option<Source>,
    /// The times at which a leader got a copy.
    copies: Vec<u64>,
    /// The different results that servers have replied, each with the first answer that had it.
    results: Vec<(Source, Value)>,
    blame: Option<Blame>,
}

/// The part of a request in a history that is not linearizable.
#[derive(Clone, Copy, PartialEq)]
enum Blame {
    /// Its result is one of those that no order explains.
    Conflicts,
    /// An order exists if it took effect again.
    ExecutedTwice,
}

impl Request {
    fn new(client: u64, number: u64, key: &'static str, operation: Operation, now: u64) -> Self {
        Self {
            client,
            number,
            key,
            call: Call {
                operation,
                called: now,
                returned: None,
            },
            answer: None,
            copies: Vec::new(),
            results: Vec::new(),
            blame: None,
        }
    }

    fn handled(&self) -> Handled<'_> {
        Handled {
            call: self.call,
            copies: &self.copies,
            results: self.results.len(),
        }
    }

    fn command(&self) -> Value {
        match self.call.operation {
            Operation::Set(value) => json!(["put", self.key, value]),
            Operation::Increment => json!(["increment", self.key]),
            _ => json!(["get", self.key]),
        }
    }

    /// Returns the meaning of a result, or `None` if it has the wrong type for this request.
    fn parse_result(&self, result: &Value) -> Option<Response> {
        match self.call.operation {
            Operation::Set(_) => (result == "OK").then_some(Response::Done),
            Operation::Increment => result.as_i64().map(Response::Number),
            _ if result.is_null() => Some(Response::Value(None)),
            _ => Some(Response::Value(Some(result.as_i64()?))),
        }
    }

    /// Returns the time and the result of the reply, if there is one.
    fn reply(&self) -> Option<(u64, Value)> {
        let (at, response) = self.call.returned?;
        let result = match response {
            Response::Done => json!("OK"),
            Response::Number(number) => json!(number),
            Response::Value(value) => json!(value),
        };
        Some((at, result))
    }

    fn bar(&self) -> viewer::Request {
        let key = self.key;
        let mut label = match (self.call.operation, self.reply()) {
            (Operation::Set(value), _) => format!("put {key} {value}"),
            (Operation::Increment, None) => format!("incr {key}"),
            (Operation::Increment, Some((_, result))) => format!("incr {key} → {result}"),
            (_, None) => format!("get {key}"),
            (_, Some((_, result))) => format!("get {key} → {result}"),
        };

        let mut answer = self.answer;
        if self.blame == Some(Blame::ExecutedTwice) {
            label += ", executed twice";
            answer = self.results.last().map(|(by, _)| *by);
        }

        viewer::Request {
            client: self.client,
            label,
            sent_ms: self.call.called,
            replied_ms: self.call.returned.map(|(at, _)| at),
            step: answer.map(Source::step_id),
            is_marked: self.blame.is_some(),
        }
    }

    fn describe(&self) -> String {
        let end = match self.reply() {
            None => "no reply yet".to_owned(),
            Some((at, result)) => format!("{result} at {at}"),
        };
        format!(
            "client {} sent {} at {}: {end}",
            self.client,
            self.command(),
            self.call.called
        )
    }
}

impl Cluster<'_> {
    pub(super) fn start_clients(&mut self) {
        for id in 1..=CLIENTS {
            self.clients.clients.entry(id).or_default().server = 1;
            self.set_timer(id, id);
        }
    }

    /// Runs until each client has got the replies to `count` more requests.
    pub(super) fn expect_replies(&mut self, count: u64) -> StageResult<()> {
        let done = |client: &Client| client.number - u64::from(client.waiting.is_some());
        let before: Vec<_> = self.clients.clients.values().map(done).collect();
        let slow = |cluster: &Self| {
            let mut clients = cluster.clients.clients.iter().zip(&before);
            let found = clients.find(|((_, client), before)| done(client) < *before + count);
            found.map(|((id, client), _)| (*id, done(client) + 1))
        };
        let seconds = 5 + count;
        self.run_until(seconds * 1000, |cluster| slow(cluster).is_none())?;

        let Some((id, number)) = slow(self) else {
            return Ok(());
        };
        let expected = format!("{count} more replies to each client within {seconds} s");
        let got = format!("client {id} has no reply to its request {number}");
        Err(self.failure_of(&self.ids(), &expected, &got, &rules::SERVES))
    }

    /// Gives a server a copy of the only request of a further client, which ignores all replies.
    pub(super) fn send_single_request(&mut self, server: u64) -> StageResult<()> {
        let client = CLIENTS + 1;
        let requests = &mut self.clients.requests;
        let request = Request::new(client, 1, COUNTER, Operation::Increment, self.now);
        let event = json!({"event": "request", "client": client, "number": 1, "command": request.command()});

        if requests.iter().all(|request| request.client != client) {
            requests.push(request);
        }
        self.deliver(server, event)
    }

    fn set_timer(&mut self, id: u64, ms: u64) {
        self.clients.clients.entry(id).or_default().timer = self.now + ms;
        self.plan(self.now + ms, Due::Client(id));
    }

    /// Sends a new request, or the waiting request to the next server.
    pub(super) fn send_request(&mut self, id: u64) {
        let servers = self.ids().len() as u64;
        let Clients { clients, requests } = &mut self.clients;
        // The queue still has the timers that the client has replaced. Only its latest one counts.
        let Some(client) = clients
            .get_mut(&id)
            .filter(|client| client.timer == self.now)
        else {
            return;
        };

        if client.waiting.is_some() {
            client.server = client.server % servers + 1;
        }
        let position = *client.waiting.get_or_insert_with(|| {
            let key = self.random.pick(&KEYS).unwrap_or_default();
            let operation = match self.random.below(5) {
                _ if id == READER => Operation::Get,
                0 => Operation::Get,
                // The values are far apart, so that a reader of the timeline sees which `put` a
                // value comes from.
                1 | 2 if key != COUNTER => Operation::Set(100 * (requests.len() as i64 + 1)),
                _ => Operation::Increment,
            };
            client.number += 1;
            requests.push(Request::new(id, client.number, key, operation, self.now));
            requests.len() - 1
        });

        let event = json!({"event": "request", "client": id, "number": client.number, "command": requests[position].command()});
        let server = client.server;
        self.transmit(|| Due::Event(server, event.clone()));
        self.set_timer(id, RETRY_MS);
    }

    /// Ends the waiting request of a client, and checks its result. Clients ignore replies to other
    /// requests.
    pub(super) fn receive_reply(&mut self, source: Source, reply: &Reply) -> StageResult<()> {
        let Clients { clients, requests } = &mut self.clients;
        let client = clients
            .get_mut(&reply.client)
            .filter(|client| client.number == reply.number);
        let Some(client) = client else {
            return Ok(());
        };
        let Some(position) = client.waiting.take() else {
            return Ok(());
        };
        client.server = source.id;

        let request = &mut requests[position];
        let key = request.key;
        let command = request.command();
        let mut got = format!(
            "server {} replies {} to {command} of client {}",
            source.id, reply.result, reply.client
        );
        let Some(result) = request.parse_result(&reply.result) else {
            let expected = r#""OK" for put, a number for increment, and a number or null for get"#;
            return Err(self.failure(&[source], expected, &got, &rules::REPLY));
        };
        request.call.returned = Some((self.now, result));
        request.answer = Some(source);

        // A history is linearizable exactly if the history of each key is.
        let mut of_key: Vec<_> = requests
            .iter_mut()
            .filter(|request| request.key == key)
            .collect();
        let calls: Vec<_> = of_key.iter().map(|request| request.call).collect();
        if history::search(&calls, SEARCH_STATES) == Verdict::Impossible {
            let is_new = |request: &&mut Request| request.client == reply.client;
            let newest = of_key.iter().rposition(is_new).unwrap_or_default();
            got += &assign_blame(&mut of_key, newest);

            of_key.sort_by_key(|request| request.call.returned.map_or(u64::MAX, |(at, _)| at));
            got += &format!(". The last requests for {key}, in the order of their replies:");
            for request in &of_key[of_key.len().saturating_sub(SHOWN_REQUESTS)..] {
                got += &format!("\n{}", request.describe());
            }
            return Err(self.failure(
                &[source],
                "a result that a single server could have given",
                &got,
                &rules::LINEARIZABLE,
            ));
        }

        let pause = self.random.between(20, 200);
        self.set_timer(reply.client, pause);
        Ok(())
    }
}

/// Marks the requests that are to blame for the result of the one at `newest`. Returns a clause
/// that names those which were executed twice, or an empty text.
fn assign_blame(requests: &mut [&mut Request], newest: usize) -> String {
    let handled = Vec::from_iter(requests.iter().map(|request| request.handled()));
    let twice = blame::executed_twice(&handled, newest);
    if twice.is_empty() {
        let calls = Vec::from_iter(handled.iter().map(|request| request.call));
        for position in blame::conflicts(&calls, newest) {
            requests[position].blame = Some(Blame::Conflicts);
        }
        return String::new();
    }

    requests[newest].blame = Some(Blame::Conflicts);
    let mut names = Vec::new();
    for position in twice {
        let request = &mut requests[position];
        request.blame = Some(Blame::ExecutedTwice);
        names.push(format!(
            "request {} of client {}",
            request.number, request.client
        ));
    }
    format!(", as if it had executed {} twice", names.join(" and "))
}
