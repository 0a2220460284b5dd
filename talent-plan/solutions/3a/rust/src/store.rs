//! Lab 3A: a key-value store that executes each request once (Raft paper, section 8).

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::fields::{list, number, push, text};

/// Turns a request into a proposal for Raft. Returns other events unchanged.
///
/// Reads go through the log too: a server cannot know by itself that it is still the leader.
pub fn request_to_proposal(event: Value) -> Value {
    if event["event"] != "request" {
        return event;
    }
    let request = json!([event["client"], event["number"], event["command"]]);
    json!({"event": "propose", "now": event["now"], "command": request})
}

#[derive(Default)]
pub struct Store {
    pub values: BTreeMap<String, i64>,
    /// The number and the result of each client's latest request.
    pub sessions: BTreeMap<u64, (u64, Value)>,
}

impl Store {
    /// Executes the committed requests in an answer of Raft. The leader adds the replies to the
    /// answer.
    pub fn apply(&mut self, answer: &mut Value) {
        let mut replies = Value::Null;
        for entry in list(&answer["apply"]) {
            // The first entry of a leader has no request.
            if let [client, sequence, command] = list(&entry["command"])
                && let Some(result) = self.execute_once(number(client), number(sequence), command)
            {
                let reply = json!({"client": client, "number": sequence, "result": result});
                push(&mut replies, reply);
            }
        }

        if answer["role"] == "leader" {
            answer["reply"] = replies;
        }
    }

    /// Returns the result of a request, or `None` if the client has already sent a later request.
    fn execute_once(&mut self, client: u64, number: u64, command: &Value) -> Option<Value> {
        match self.sessions.get(&client) {
            Some((latest, _)) if number < *latest => None,
            Some((latest, result)) if number == *latest => Some(result.clone()),
            _ => {
                let result = self.execute(command);
                self.sessions.insert(client, (number, result.clone()));
                Some(result)
            }
        }
    }

    /// Executes `[operation, key]` or `["put", key, value]`, and returns the result.
    fn execute(&mut self, command: &Value) -> Value {
        let key = text(&command[1]);
        match text(&command[0]) {
            "put" => {
                let value = command[2].as_i64().expect("the value is an integer");
                self.values.insert(key.to_owned(), value);
                return json!("OK");
            }
            "increment" => *self.values.entry(key.to_owned()).or_default() += 1,
            _ => {}
        }
        json!(self.values.get(key))
    }
}
