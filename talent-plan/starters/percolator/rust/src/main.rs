//! Reads events and prints answers. Write your code in percolator.rs.

#![allow(dead_code, reason = "the first stages do not use all functions")]

mod percolator;

use percolator::{Client, Oracle, Store};
use serde_json::{Value, json};

/// The time that a request waits for its reply.
const TIMEOUT_MS: u64 = 100;

/// The connection to the simulator.
#[derive(Default)]
struct Node {
    /// The time in milliseconds.
    now: u64,
    answer: Value,
    last_id: u64,
}

impl Node {
    /// Prints the answer to the previous event, and reads the next event.
    fn next_event(&mut self) -> Value {
        if !self.answer.is_null() {
            println!("{}", self.answer);
        }

        let Some(Ok(line)) = std::io::stdin().lines().next() else {
            std::process::exit(0);
        };
        let event: Value = serde_json::from_str(&line).expect("an event is JSON");
        self.now = number(&event["now"]);
        self.answer = json!({"send": []});
        event
    }

    fn send(&mut self, to: &str, message: Value) {
        let sent = self.answer["send"].as_array_mut().expect("a list");
        sent.push(json!({"to": to, "message": message}));
    }

    /// Sends the message once. Returns the reply, or `None` after `TIMEOUT_MS`.
    fn request(&mut self, to: &str, mut message: Value) -> Option<Value> {
        self.last_id += 1;
        message["id"] = self.last_id.into();
        self.send(to, message);
        self.receive(TIMEOUT_MS, self.last_id)
    }

    /// Lets this much time pass.
    fn wait(&mut self, milliseconds: u64) {
        // No request has the id 0, so no reply ends the wait.
        self.receive(milliseconds, 0);
    }

    fn receive(&mut self, milliseconds: u64, id: u64) -> Option<Value> {
        let deadline = self.now + milliseconds;
        self.answer["wake"] = deadline.into();

        while self.now < deadline {
            let mut event = self.next_event();
            if event["message"]["id"] == id {
                return Some(event["message"].take());
            }
        }
        None
    }
}

fn number(value: &Value) -> u64 {
    value.as_u64().expect("a number")
}

fn text(value: &Value) -> &str {
    value.as_str().expect("a string")
}

fn main() {
    let mut node = Node::default();
    let name = text(&node.next_event()["id"]).to_owned();
    let mut oracle = Oracle::default();
    let mut store = Store::default();
    let mut client = Client::default();

    loop {
        let event = node.next_event();
        let mut result = json!({});
        match text(&event["event"]) {
            "message" if !name.starts_with("client") => {
                let request = &event["message"];
                let mut reply = match &*name {
                    "oracle" => oracle.handle(request, node.now),
                    _ => store.handle(request, node.now),
                };
                reply["id"] = request["id"].clone();
                node.send(text(&event["from"]), reply);
                continue;
            }
            "begin" => client.begin(&mut node),
            "get" => result["value"] = client.get(&mut node, text(&event["key"])).into(),
            "set" => client.set(text(&event["key"]), text(&event["value"])),
            "commit" => result["outcome"] = client.commit(&mut node).into(),
            _ => continue,
        }
        node.answer["result"] = result;
    }
}
