//! Lab 3B: the store takes its own snapshots (Raft paper, sections 7 and 8).

use serde_json::{Value, json};

use crate::fields::list;
use crate::raft::Raft;
use crate::store::Store;

#[derive(Default)]
pub struct Server {
    raft: Raft,
    store: Store,
    /// The bytes of the entries that were applied after the latest snapshot.
    applied_bytes: u64,
    limit: Option<u64>,
}

impl Server {
    /// Returns the answer to one event.
    pub fn handle(&mut self, event: &Value) -> Value {
        if event["event"] == "start" {
            self.limit = event["limit"].as_u64();
        }

        let mut answer = self.raft.handle(event);
        if let Some(snapshot) = answer.get("install") {
            let state = snapshot["state"].clone();
            let (values, sessions) = serde_json::from_value(state).expect("the snapshot is valid");
            self.store = Store { values, sessions };
            self.applied_bytes = 0;
        }

        self.store.apply(&mut answer);
        for entry in list(&answer["apply"]) {
            self.applied_bytes += entry.to_string().len() as u64;
        }

        if self.limit.is_some_and(|limit| self.applied_bytes >= limit) {
            self.take_snapshot(&event["now"], &mut answer);
        }
        answer
    }

    /// Gives Raft the event `snapshot` of lab 2D, and adds the resulting writes to `answer`.
    fn take_snapshot(&mut self, now: &Value, answer: &mut Value) {
        let Some(last) = list(&answer["apply"]).last() else {
            return;
        };

        // Without the sessions, a restored store would execute a repeated request again.
        let state = json!([self.store.values, self.store.sessions]);
        let event =
            json!({"event": "snapshot", "now": now, "index": last["index"], "state": state});
        let compacted = self.raft.handle(&event);

        for (key, value) in compacted["write"].as_object().into_iter().flatten() {
            answer["write"][key] = value.clone();
        }
        self.applied_bytes = 0;
    }
}
