//! Lab 3A: a key-value store that executes each request once (Raft paper, section 8).

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::protocol::{Answer, Command, Data, Event, Operation, Outcome, Reply, Request, Role};

/// Turns a request into a proposal for Raft. Returns other events unchanged.
///
/// Reads go through the log too: a server cannot know by itself that it is still the leader.
pub fn request_to_proposal(event: Event) -> Event {
    match event {
        Event::Request(request) => Event::Propose {
            command: Data::encode(&request),
        },
        other => other,
    }
}

#[derive(Default, Serialize, Deserialize)]
pub struct Store {
    values: BTreeMap<String, i64>,
    sessions: BTreeMap<u64, Session>,
}

/// The latest request of one client.
#[derive(Serialize, Deserialize)]
struct Session {
    number: u64,
    result: Outcome,
}

impl Store {
    /// Executes the committed requests in an answer of Raft. The leader adds the replies to the
    /// answer.
    pub fn apply(&mut self, answer: &mut Answer) {
        for entry in &answer.apply {
            // The first entry of a leader, and the commands of labs 2B to 2D, are not requests.
            let Some(Ok(request)) = entry.command.as_ref().map(Data::decode) else {
                continue;
            };

            if let Some(result) = self.execute_once(&request)
                && answer.role == Role::Leader
            {
                answer.reply.push(Reply {
                    client: request.client,
                    number: request.number,
                    result,
                });
            }
        }
    }

    /// Returns the result of a request, or `None` if the client has already sent a later request.
    fn execute_once(&mut self, request: &Request) -> Option<Outcome> {
        let number = request.number;
        match self.sessions.get(&request.client) {
            Some(latest) if number < latest.number => None,
            Some(latest) if number == latest.number => Some(latest.result),
            _ => {
                let result = self.execute(&request.command);
                let session = Session { number, result };
                self.sessions.insert(request.client, session);
                Some(result)
            }
        }
    }

    fn execute(&mut self, command: &Command) -> Outcome {
        match command.operation {
            Operation::Put => {
                self.values.insert(command.key.clone(), command.value);
                Outcome::Ok
            }
            Operation::Increment => {
                let value = self.values.entry(command.key.clone()).or_default();
                *value += 1;
                Outcome::Value(Some(*value))
            }
            Operation::Get => Outcome::Value(self.values.get(&command.key).copied()),
        }
    }
}
