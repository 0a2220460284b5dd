//! The hints of the Percolator lab.

use crate::Hint;

pub(super) const ORACLE: Hint = Hint {
    question: "What does the oracle reply to two requests in the same millisecond?",
    idea: "Keep a counter. Add 1 for each request, and reply with the field `ts`.",
    solution: ("percolator/rust/src/percolator.rs", "impl Oracle"),
};

pub(super) const VERSIONS: Hint = Hint {
    question: "Which timestamp decides whether a reader sees a value: `start_ts` or `commit_ts`?",
    idea: "`prewrite` stores the value under `start_ts`, and `commit` stores the pair of both timestamps. `get` finds the highest `commit_ts` that is not above `ts`, and returns its value.",
    solution: ("percolator/rust/src/percolator.rs", "fn get(&self, ts"),
};

pub(super) const LOCKS: Hint = Hint {
    question: "Which transactions can still commit below the reader's timestamp? What has happened to the key since the writer began?",
    idea: "`prewrite` refuses a key with a commit after `start_ts`, or with a lock of another transaction. `get` reports a lock only if the lock's `start_ts` is not above `ts`.",
    solution: ("percolator/rust/src/percolator.rs", "fn prewrite("),
};

pub(super) const CLIENT: Hint = Hint {
    question: "Where are the writes before the commit? Which store gets the requests for a key?",
    idea: "`begin` gets a timestamp and empties a buffer. `set` fills the buffer, and `get` looks there first. `commit` prewrites all keys, gets a second timestamp, and commits all keys.",
    solution: ("percolator/rust/src/percolator.rs", "pub fn commit("),
};

pub(super) const SNAPSHOT: Hint = Hint {
    question: "Which timestamp does each `get` of a transaction send?",
    idea: "Get one timestamp in `begin`, and use it for all reads. Send no write before `commit`.",
    solution: ("percolator/rust/src/percolator.rs", "pub fn get("),
};

pub(super) const CONFLICT: Hint = Hint {
    question: "What does the client do if a prewrite is refused? What happens to the keys that it has already locked?",
    idea: "If any prewrite reports a conflict, commit no key. Add a request `rollback` that removes the lock of this transaction, send it for all keys, and return `aborted`.",
    solution: ("percolator/rust/src/percolator.rs", "fn abort("),
};

pub(super) const WAIT: Hint = Hint {
    question: "A reader finds a lock. Can the writer's commit timestamp be below the reader's timestamp?",
    idea: "It can, so the reader waits and asks again. The writer must get its commit timestamp after all prewrites: otherwise a reader can miss both the lock and the commit.",
    solution: ("percolator/rust/src/percolator.rs", "fn ask("),
};

pub(super) const RETRY: Hint = Hint {
    question: "The reply to a request is lost. What does the store reply when the request comes again?",
    idea: "Repeat a request until a reply arrives. A repeated prewrite finds its own lock, and a repeated commit finds its own record in the column `write`. Both must succeed.",
    solution: (
        "percolator/rust/src/percolator.rs",
        "fn commit(&mut self, start_ts",
    ),
};

pub(super) const RESOLVE: Hint = Hint {
    question: "Which single key shows whether the transaction of a dead client is committed?",
    idea: "When a lock has expired, try to roll back its primary key. If the primary key is committed, commit the locked key with the same `commit_ts`. Otherwise roll it back. Readers and writers both do this.",
    solution: ("percolator/rust/src/percolator.rs", "fn resolve("),
};

pub(super) const UNKNOWN: Hint = Hint {
    question: "No reply to the commit of the primary key arrives. Was the request lost, or the reply?",
    idea: "The client cannot know. It must repeat the request until a reply arrives, or return `unknown`. After the primary key is committed, it must never return `aborted`.",
    solution: ("percolator/rust/src/percolator.rs", "fn retry("),
};

pub(super) const LATE: Hint = Hint {
    question: "A reader has rolled back a transaction. What does the store do when a prewrite or a commit of this transaction arrives afterwards?",
    idea: "A rollback leaves a record, and a prewrite that finds it is refused. A commit needs the transaction's lock.",
    solution: ("percolator/rust/src/percolator.rs", "fn rollback("),
};

pub(super) const REJECTED: Hint = Hint {
    question: "A reader has rolled back the primary key. What does the store reply to the writer's commit, and what does the writer do with this reply?",
    idea: "The store rejects a commit that finds neither its lock nor its commit record. The client then commits no other key, and returns `aborted`.",
    solution: ("percolator/rust/src/percolator.rs", "pub fn commit("),
};

pub(super) const OWNER: Hint = Hint {
    question: "Can a request of one transaction remove or replace the lock of another transaction? Look at the key in timeline.txt.",
    idea: "Each request can come late, twice, or for a key that the transaction never locked. Compare `start_ts` before you change a lock, and never change a commit record or a rollback record.",
    solution: ("percolator/rust/src/percolator.rs", "fn rollback("),
};

pub(super) const PROTOCOL: Hint = Hint {
    question: "Which field of the answer differs from the tables on the lab's page?",
    idea: "Send messages only to nodes that exist. Give exactly one `result` for each call. Before you repeat a request, wait for its reply or for a `wake` event.",
    solution: (
        "../starters/percolator/rust/src/simulator.rs",
        "impl Network",
    ),
};
