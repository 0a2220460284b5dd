//! Reads the events of the simulator, and prints the answers. You need not change this file.

use std::mem;

use my_percolator::{Client, Network, Oracle, Outcome, Request, Response, Server, Store};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The time that a request waits for its response.
const TIMEOUT_MS: u64 = 100;

/// Plays the role that the first event names, until the input ends.
pub fn run() {
    let Event::Start { id } = read::<Request>().event else {
        panic!("the first event must be `start`");
    };

    if id == "oracle" {
        let mut oracle = Oracle::default();
        run_server(|_, _| Response::Timestamp {
            ts: oracle.timestamp(),
        });
    } else if id.starts_with("store") {
        let mut store = Store::default();
        run_server(|request, now| store.handle(request, now));
    } else {
        run_client();
    }
}

fn run_server(mut handle: impl FnMut(Request, u64) -> Response) {
    let mut simulator = Simulator::default();
    loop {
        if let Event::Message { from, message } = simulator.next_event() {
            let response = handle(message.body, simulator.now);
            simulator.send(&from, message.id, Body::Response(response));
        }
    }
}

fn run_client() {
    let mut simulator = Simulator::default();
    let mut client = Client::default();
    loop {
        let result = match simulator.next_event::<Response>() {
            Event::Begin => {
                client.begin(&mut simulator);
                CallResult::Done {}
            }
            Event::Get { key } => CallResult::Get {
                value: client.get(&mut simulator, &key),
            },
            Event::Set { key, value } => {
                client.set(&key, &value);
                CallResult::Done {}
            }
            Event::Commit => CallResult::Commit {
                outcome: client.commit(&mut simulator),
            },
            _ => continue,
        };
        simulator.answer.result = Some(result);
    }
}

#[derive(Default)]
struct Simulator {
    now: u64,
    /// The answer to the current event.
    answer: Answer,
    last_id: u64,
}

impl Network for Simulator {
    fn request(&mut self, to: Server, request: &Request) -> Option<Response> {
        let to = match to {
            Server::Oracle => "oracle",
            Server::Store1 => "store-1",
            Server::Store2 => "store-2",
        };
        self.last_id += 1;
        self.send(to, self.last_id, Body::Request(request.clone()));
        self.receive(TIMEOUT_MS, self.last_id)
    }

    fn wait(&mut self, milliseconds: u64) {
        // No request has the id 0, so no response ends the wait.
        self.receive(milliseconds, 0);
    }

    fn now(&self) -> u64 {
        self.now
    }
}

impl Simulator {
    /// Prints the answer to the current event, and reads the next event.
    fn next_event<T: DeserializeOwned>(&mut self) -> Event<T> {
        let answer = serde_json::to_string(&mem::take(&mut self.answer));
        println!("{}", answer.expect("each message is a JSON object"));

        let line = read();
        self.now = line.now;
        line.event
    }

    fn send(&mut self, to: &str, id: u64, body: Body) {
        self.answer.send.push(Outgoing {
            to: to.into(),
            message: Message { id, body },
        });
    }

    fn receive(&mut self, milliseconds: u64, id: u64) -> Option<Response> {
        let deadline = self.now + milliseconds;
        self.answer.wake = Some(deadline);

        while self.now < deadline {
            if let Event::Message { message, .. } = self.next_event()
                && message.id == id
            {
                return Some(message.body);
            }
        }
        None
    }
}

/// Reads one line. Ends the process at the end of the input.
fn read<T: DeserializeOwned>() -> Line<T> {
    let Some(Ok(line)) = std::io::stdin().lines().next() else {
        std::process::exit(0);
    };
    serde_json::from_str(&line).expect("each message fits the types in messages.rs")
}

#[derive(Deserialize)]
struct Line<T> {
    now: u64,
    #[serde(flatten)]
    event: Event<T>,
}

/// `T` is `Request` for a server, and `Response` for a client.
#[derive(Deserialize)]
#[serde(tag = "event", rename_all = "lowercase")]
enum Event<T> {
    Start { id: String },
    Message { from: String, message: Message<T> },
    Wake,
    Begin,
    Get { key: String },
    Set { key: String, value: String },
    Commit,
}

#[derive(Serialize, Deserialize)]
struct Message<T> {
    /// A response repeats the id of its request.
    id: u64,
    #[serde(flatten)]
    body: T,
}

#[derive(Default, Serialize)]
struct Answer {
    send: Vec<Outgoing>,
    #[serde(skip_serializing_if = "Option::is_none")]
    wake: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    result: Option<CallResult>,
}

#[derive(Serialize)]
struct Outgoing {
    to: String,
    message: Message<Body>,
}

#[derive(Serialize)]
#[serde(untagged)]
enum Body {
    Request(Request),
    Response(Response),
}

#[derive(Serialize)]
#[serde(untagged)]
enum CallResult {
    Done {},
    Get { value: Option<String> },
    Commit { outcome: Outcome },
}
