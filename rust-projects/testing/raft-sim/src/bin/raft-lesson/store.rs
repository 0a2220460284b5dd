//! The state machine of labs 3A and 3B.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

#[derive(Default, Deserialize, Serialize)]
pub(crate) struct Store {
    values: BTreeMap<String, i64>,
    /// The number and the result of each client's latest request.
    sessions: BTreeMap<u64, (u64, Value)>,
}

impl Store {
    /// Executes an event `request` unless it was executed before. Returns the reply, or `None` if
    /// no client waits for one.
    pub(crate) fn apply(&mut self, request: &Value) -> Option<Value> {
        let client = request["client"].as_u64()?;
        let number = request["number"].as_u64()?;

        let session = self.sessions.get(&client);
        if session.is_none_or(|(latest, _)| number > *latest) {
            let result = self.execute(&request["command"])?;
            self.sessions.insert(client, (number, result));
        }

        let (latest, result) = self.sessions.get(&client)?;
        (*latest == number).then(|| json!({"client": client, "number": number, "result": result}))
    }

    fn execute(&mut self, command: &Value) -> Option<Value> {
        let key = command[1].as_str()?.to_owned();
        match command[0].as_str()? {
            "put" => {
                self.values.insert(key, command[2].as_i64()?);
                return Some(json!("OK"));
            }
            "increment" => *self.values.entry(key.clone()).or_default() += 1,
            _ => {}
        }
        Some(json!(self.values.get(&key)))
    }
}
