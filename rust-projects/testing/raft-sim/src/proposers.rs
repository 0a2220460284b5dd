//! Clients that work like transactions. A client asks a server whether it is the leader, computes a
//! change from the server's state, and sends this change to the server.
//!
//! Each change adds one to a counter. Each server has only one such client at a time, as if the
//! client held a latch. The test fails if two applied changes start from the same value, or if a
//! change starts from an outdated value.

use std::collections::BTreeMap;
use std::sync::Weak;

use raft::{NodeId, Role, Term, Time};
use redis_replica::Answer;
use replica::{Changes, Client, ConfirmedLeader, StateEngine};
use simulation::Random;
use storage::{Batch, Reader};

use crate::cluster::{Cluster, Notification, Stepped};
use crate::counters::Sometimes;
use crate::invariants::{ExactlyOnce, MonotonicReads, Violation, broken};

/// The key of the counter in the engine.
const KEY: &[u8] = b"decided";
/// The name of the counter in error messages.
const COUNTER: &str = "decided";

#[derive(Debug)]
enum Stage {
    /// The client has asked whether the server is the leader.
    Asked,
    /// The client has sent a change that sets the counter to this new value.
    Proposed(i64),
}

#[derive(Debug)]
struct OpenTransaction {
    client: Client,
    stage: Stage,
    at_least: i64,
}

/// The clients that compute a change from the state of a server, as a transaction does.
#[derive(Debug)]
pub(crate) struct TransactionClients {
    random: Random,
    next: Option<Time>,
    /// For each server, the transaction that is in progress.
    under_way: BTreeMap<NodeId, OpenTransaction>,
    /// For each server, the last term in which a majority confirmed it as the leader, and its
    /// engine at that time.
    confirmed: BTreeMap<NodeId, (Term, Weak<dyn StateEngine>)>,
    exactly_once: ExactlyOnce,
    monotonic_reads: MonotonicReads,
}

impl TransactionClients {
    pub(crate) fn new(random: Random) -> Self {
        Self {
            random,
            next: Some(Time::from_millis(300)),
            under_way: BTreeMap::new(),
            confirmed: BTreeMap::new(),
            exactly_once: ExactlyOnce::default(),
            monotonic_reads: MonotonicReads::default(),
        }
    }

    /// Returns the time at which the next transaction starts.
    pub(crate) fn next_time(&self) -> Option<Time> {
        self.next
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.under_way.is_empty()
    }

    /// Prevents further transactions from starting.
    pub(crate) fn retire(&mut self) {
        self.next = None;
    }

    /// Starts the next transaction if its time has come.
    pub(crate) fn ask(&mut self, cluster: &mut Cluster) -> Stepped {
        let now = cluster.now();
        if self.next.is_none_or(|at| at > now) {
            return Ok(());
        }
        self.next = Some(now + self.random.micros(1000, 30_000));

        let free: Vec<_> = cluster
            .ids()
            .filter(|id| cluster.replica(*id).is_some() && !self.under_way.contains_key(id))
            .collect();
        // Choose the leader most of the time.
        let leader = cluster.leader().filter(|leader| free.contains(leader));
        let node = match leader {
            Some(leader) if self.random.chance(800) => leader,
            _ => match self.random.pick(&free) {
                Some(node) => node,
                None => return Ok(()),
            },
        };

        let at_least = self.monotonic_reads.begin(COUNTER);
        match self.presumed_lead(node, cluster) {
            Some(lead) if self.random.chance(500) => {
                cluster.counters.add(Sometimes::ChangesUnconfirmed);
                self.propose(node, &lead, at_least, cluster)
            }
            _ => {
                let client = cluster.lead(node)?;
                let transaction = OpenTransaction {
                    client,
                    stage: Stage::Asked,
                    at_least,
                };
                self.begin(node, transaction, cluster)
            }
        }
    }

    /// Returns the state of a server that believes that it is the leader, without asking a majority
    /// again. Returns `None` unless a majority has confirmed the server as the leader earlier
    /// in this term.
    fn presumed_lead(&self, node: NodeId, cluster: &Cluster) -> Option<ConfirmedLeader> {
        let (term, engine) = self.confirmed.get(&node)?;
        let core = cluster.replica(node)?.core();
        let leads = core.role() == Role::Leader && core.hard_state().term == *term;
        let engine = engine.upgrade()?;
        leads.then_some(ConfirmedLeader {
            term: *term,
            engine,
        })
    }

    fn propose(
        &mut self,
        node: NodeId,
        lead: &ConfirmedLeader,
        at_least: i64,
        cluster: &mut Cluster,
    ) -> Stepped {
        let Some(replica) = cluster.replica(node) else {
            return Ok(());
        };

        let epoch = replica.machine().epoch();
        let value = counter(lead.engine.latest())? + 1;
        let mut batch = Batch::new();
        batch.put(KEY, value.to_string());
        let changes = Changes {
            term: lead.term,
            epoch,
            batch,
            frees_space: false,
        };

        let client = cluster.propose_changes(node, changes)?;
        let transaction = OpenTransaction {
            client,
            stage: Stage::Proposed(value),
            at_least,
        };
        self.begin(node, transaction, cluster)
    }

    fn begin(
        &mut self,
        node: NodeId,
        transaction: OpenTransaction,
        cluster: &mut Cluster,
    ) -> Stepped {
        self.under_way.insert(node, transaction);
        // The server may have crashed while it processed this request.
        match cluster.replica(node) {
            Some(_) => Ok(()),
            None => self.stopped(node, cluster),
        }
    }

    /// Processes an answer, or the stop of a server. Returns true if the answer belongs to a
    /// transaction.
    pub(crate) fn notify(
        &mut self,
        notification: &Notification,
        cluster: &mut Cluster,
    ) -> Stepped<bool> {
        let (node, client, answer) = match notification {
            Notification::Stopped(node) => {
                self.stopped(*node, cluster)?;
                return Ok(false);
            }
            Notification::Answered {
                node,
                client,
                answer,
            } => (*node, *client, answer),
        };

        let found = self.under_way.get(&node);
        if found.is_none_or(|transaction| transaction.client != client) {
            return Ok(false);
        }
        if let Some(transaction) = self.under_way.remove(&node) {
            self.answered(node, &transaction, answer, cluster)?;
        }
        Ok(true)
    }

    fn stopped(&mut self, node: NodeId, cluster: &mut Cluster) -> Stepped {
        self.confirmed.remove(&node);
        match self.under_way.remove(&node) {
            Some(transaction) => self.answered(node, &transaction, &Answer::Unknown, cluster),
            None => Ok(()),
        }
    }

    fn answered(
        &mut self,
        node: NodeId,
        transaction: &OpenTransaction,
        answer: &Answer,
        cluster: &mut Cluster,
    ) -> Stepped {
        match (&transaction.stage, answer) {
            (Stage::Asked, Answer::Leads(lead)) => {
                let engine = std::sync::Arc::downgrade(&lead.engine);
                self.confirmed.insert(node, (lead.term, engine));
                let seen = counter(lead.engine.latest())?;
                self.monotonic_reads
                    .end(COUNTER, transaction.at_least, seen)?;
                self.propose(node, lead, transaction.at_least, cluster)
            }
            // The client has not sent a change yet, so there is nothing to check.
            (Stage::Asked, _) => Ok(()),
            (Stage::Proposed(value), Answer::Done(_)) => {
                cluster.counters.add(Sometimes::ChangesApplied);
                self.exactly_once.incremented(COUNTER, *value)?;
                // The transaction must have read at least the value that was known when it began.
                let seen = value - 1;
                self.monotonic_reads
                    .end(COUNTER, transaction.at_least, seen)?;
                // Record the new value as the minimum for later reads.
                self.monotonic_reads.end(COUNTER, 0, *value)
            }
            (Stage::Proposed(_), Answer::Unknown) => {
                cluster.counters.add(Sometimes::ChangesUnknown);
                self.exactly_once.unknown(COUNTER);
                Ok(())
            }
            (Stage::Proposed(_), Answer::Stale) => {
                cluster.counters.add(Sometimes::ChangesStale);
                Ok(())
            }
            (
                Stage::Proposed(_),
                Answer::Refused(_) | Answer::NoLeader | Answer::MembershipError(_),
            ) => Ok(()),
            (Stage::Proposed(_), other) => broken(
                "replies",
                format!("a transaction received the unexpected answer {other:?}"),
            ),
        }
    }

    /// Checks the counter's final value in the state of a member.
    pub(crate) fn ended(&self, reader: &dyn Reader) -> Stepped {
        self.exactly_once.ended(COUNTER, counter(reader)?)
    }
}

fn counter(reader: &dyn Reader) -> Stepped<i64> {
    let violation = |description| Violation {
        invariant: "a counter is a number",
        description,
    };
    let found = reader.get(KEY);
    let Some(found) = found.map_err(|error| violation(error.to_string()))? else {
        return Ok(0);
    };
    let text = std::str::from_utf8(&found).ok();
    let value = text.and_then(|text| text.parse().ok());
    value.ok_or_else(|| violation(format!("the counter contains {found:?}")))
}
