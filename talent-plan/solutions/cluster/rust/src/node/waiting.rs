//! The clients that wait until their log entries are applied.

use std::collections::HashMap;
use std::time::Instant;

use kvs::{Job, Reply};
use serde::{Deserialize, Serialize};

use super::TIMEOUT;

/// The name of a request. It is unique in the cluster, because only one process leads a term.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RequestId {
    term: u64,
    number: u64,
}

#[derive(Default)]
pub struct Waiting {
    waiters: HashMap<RequestId, Waiter>,
    last_number: u64,
}

struct Waiter {
    job: Job,
    deadline: Instant,
}

impl Waiting {
    /// Keeps a job that this node proposes as the leader of `term`.
    pub fn add(&mut self, term: u64, job: Job) -> RequestId {
        self.last_number += 1;
        let number = self.last_number;
        let id = RequestId { term, number };

        let deadline = Instant::now() + TIMEOUT;
        self.waiters.insert(id, Waiter { job, deadline });
        id
    }

    /// Sends the reply, if the client of this request waits at this node.
    pub fn reply(&mut self, id: RequestId, reply: Reply) {
        if let Some(waiter) = self.waiters.remove(&id) {
            waiter.job.reply(reply);
        }
    }

    /// Gives up on the requests that have waited too long. Their entries may still be committed.
    pub fn expire(&mut self) {
        let now = Instant::now();
        for (_, waiter) in self.waiters.extract_if(|_, waiter| waiter.deadline <= now) {
            let reply = Reply::Error("UNKNOWN no majority has answered in time".into());
            waiter.job.reply(reply);
        }
    }
}
