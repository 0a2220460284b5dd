//! Checks that this crate passes the stages of the course's Percolator lab.
//!
//! The stages start this test program again, with the argument `--node`. Then it is an oracle, a
//! store or a client.

#![allow(clippy::unwrap_used, reason = "every function here is part of a test")]

mod messages;

use std::cell::{Cell, RefCell};
use std::path::Path;

use percolator::client::{AskError, CommitOutcome, Config, Store};
use percolator::{Client, Clock, Local, Request, Timestamp};
use serde_json::{Value, json};
use stages::{Program, lessons, run};
use storage::MemoryEngine;

const NAME: &str = "passes_the_stages_of_the_lab";
/// The stages that need the messages of the lab's page. This crate has TiKV's requests instead.
const OTHER_MESSAGES: [&str; 3] = ["versions", "locks", "model"];
/// The time in milliseconds after which the client repeats a request.
const TIMEOUT_MS: u64 = 100;

fn main() {
    let arguments: Vec<_> = std::env::args().collect();
    let has = |option: &str| arguments.iter().any(|argument| argument == option);
    let mut filters = arguments[1..]
        .iter()
        .filter(|argument| !argument.starts_with('-'))
        .peekable();
    if has("--node") {
        let node = Node::default();
        match node.next_event()["id"].as_str().unwrap() {
            "oracle" | "store-1" | "store-2" => serve(&node),
            _ => run_transactions(&node),
        }
    } else if !has("--list")
        && !has("--ignored")
        && (filters.peek().is_none() || filters.any(|filter| NAME.contains(filter)))
    {
        let lesson = lessons::find("percolator").unwrap();
        let program = Program::new(&[&arguments[0], "--node"], Path::new(".")).unwrap();
        for stage in lesson
            .stages
            .iter()
            .filter(|stage| !OTHER_MESSAGES.contains(&stage.name))
        {
            run::assert_passes_stage(lesson, stage, &program);
        }
        println!("test {NAME} ... ok");
    }
}

fn serve(node: &Node) {
    let store = Local::open(MemoryEngine::new(), node).unwrap();
    loop {
        let event = node.next_event();
        let mut reply = messages::execute(&store, &event["message"]);
        reply["id"] = event["message"]["id"].clone();
        node.answer.borrow_mut()["send"] = json!([{"to": event["from"], "message": reply}]);
    }
}

fn run_transactions(node: &Node) {
    let config = Config {
        lock_ttl_ms: 1000,
        // In the lab, `begin` and `get` cannot fail.
        retries: u32::MAX,
        // The keys are on different stores.
        keys_per_request: 1,
        ..Config::default()
    };
    let client = Client::new(node, config);
    let mut transaction = None;
    loop {
        let event = node.next_event();
        let mut result = json!({});
        match event["event"].as_str().unwrap() {
            "begin" => transaction = Some(client.begin().unwrap()),
            "get" => {
                let value = transaction
                    .as_mut()
                    .unwrap()
                    .get(&messages::bytes(&event["key"]));
                result["value"] = value.unwrap().as_ref().map(messages::text).into();
            }
            "set" => {
                let key = messages::bytes(&event["key"]);
                let value = messages::bytes(&event["value"]);
                transaction.as_mut().unwrap().set(key, value);
            }
            "commit" => {
                result["outcome"] = json!(match transaction.take().unwrap().commit() {
                    CommitOutcome::Committed(_) => "committed",
                    CommitOutcome::Aborted(_) => "aborted",
                    CommitOutcome::Undetermined => "unknown",
                });
            }
            _ => continue,
        }
        node.answer.borrow_mut()["result"] = result;
    }
}

/// The connection to the simulator.
#[derive(Default)]
struct Node {
    now: Cell<u64>,
    /// The answer to the current event. It is null before the first event.
    answer: RefCell<Value>,
    last_id: Cell<u64>,
}

impl Node {
    /// Prints the answer to the previous event, and reads the next event.
    fn next_event(&self) -> Value {
        let answer = self.answer.replace(json!({}));
        if !answer.is_null() {
            println!("{answer}");
        }
        let Some(line) = std::io::stdin().lines().next() else {
            std::process::exit(0);
        };
        let event: Value = serde_json::from_str(&line.unwrap()).unwrap();
        self.now.set(event["now"].as_u64().unwrap());
        event
    }

    fn request(&self, to: &str, mut message: Value) -> Result<Value, AskError> {
        self.last_id.update(|id| id + 1);
        message["id"] = self.last_id.get().into();
        self.answer.borrow_mut()["send"] = json!([{"to": to, "message": message}]);
        self.wait(TIMEOUT_MS, self.last_id.get())
            .ok_or(AskError::Lost)
    }

    /// Waits for at most `ms` milliseconds for the reply with this id.
    fn wait(&self, ms: u64, id: u64) -> Option<Value> {
        let deadline = self.now.get() + ms;
        self.answer.borrow_mut()["wake"] = deadline.into();
        while self.now.get() < deadline {
            let mut event = self.next_event();
            if event["message"]["id"] == id {
                return Some(event["message"].take());
            }
        }
        None
    }
}

impl Clock for &Node {
    fn now_ms(&self) -> u64 {
        self.now.get()
    }

    fn pause(&self, ms: u64) {
        self.wait(ms, 0);
    }
}

impl Store for Node {
    fn ask<R: Request>(&self, request: &R) -> Result<R::Reply, AskError> {
        let message = messages::encode(request);
        let store = if message["key"].as_str() < Some("m") {
            "store-1"
        } else {
            "store-2"
        };
        messages::decode_reply::<R>(&self.request(store, message)?)
    }

    fn timestamp(&self) -> Result<Timestamp, AskError> {
        Ok(messages::timestamp(
            &self.request("oracle", json!({"type": "timestamp"}))?["ts"],
        ))
    }

    /// Limits the pause, because the client doubles it at each retry.
    fn pause(&self, ms: u64) {
        self.wait(ms.min(400), 0);
    }
}
