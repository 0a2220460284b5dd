//! The clients of the replicated store. Each reply is checked for linearizability when it arrives.

use simulation::history::{self, Call, Operation, Response, Verdict};

use super::network::Id;
use super::processes::{Cluster, Reply, Sent};
use crate::{StageResult, Stop};

/// The search for an order ends without a result after this many states.
const SEARCH_STATES: usize = 1_000_000;

/// A key, and all operations on it. A history is linearizable exactly if that of each key is.
pub(super) struct Key {
    name: String,
    /// `None` stands for a request that a node has refused with `TRYAGAIN`.
    calls: Vec<Option<Call>>,
}

/// An operation whose reply has not been read.
pub(super) struct Pending {
    sent: Sent,
    call: Call,
    position: usize,
}

impl Key {
    pub(super) fn new(name: &str) -> Self {
        Self {
            name: name.into(),
            calls: Vec::new(),
        }
    }

    /// Repeats an operation until the node replies with a result.
    pub(super) fn execute(
        &mut self,
        cluster: &mut Cluster<'_>,
        node: Id,
        operation: Operation,
    ) -> StageResult<()> {
        cluster.eventually(&format!("a result from node-{node}"), |cluster| {
            if self.attempt(cluster, node, operation)?.is_result() {
                return Ok(Some(()));
            }

            // Wait with reads: each write without a result makes the search longer.
            if operation != Operation::Get {
                self.execute(cluster, node, Operation::Get)?;
            }
            Ok(None)
        })
    }

    /// Reads the key at each connected node.
    pub(super) fn read_everywhere(&mut self, cluster: &mut Cluster<'_>) -> StageResult<()> {
        for node in cluster.connected() {
            self.execute(cluster, node, Operation::Get)?;
        }
        Ok(())
    }

    /// Sends an operation once, and checks its reply.
    pub(super) fn attempt(
        &mut self,
        cluster: &mut Cluster<'_>,
        node: Id,
        operation: Operation,
    ) -> StageResult<Reply> {
        let pending = self.send(cluster, node, operation)?;
        self.receive(cluster, pending)
    }

    pub(super) fn send(
        &mut self,
        cluster: &mut Cluster<'_>,
        node: Id,
        operation: Operation,
    ) -> StageResult<Pending> {
        let key = self.name.as_str();
        let sent = match operation {
            Operation::Set(value) => cluster.send(node, &["SET", key, &value.to_string()]),
            Operation::Delete => cluster.send(node, &["DEL", key]),
            Operation::Increment => cluster.send(node, &["INCR", key]),
            Operation::Get => cluster.send(node, &["GET", key]),
        }?;

        let call = Call {
            operation,
            called: cluster.moment(),
            returned: None,
        };
        let position = self.calls.len();
        self.calls.push(Some(call));
        Ok(Pending {
            sent,
            call,
            position,
        })
    }

    pub(super) fn receive(
        &mut self,
        cluster: &mut Cluster<'_>,
        pending: Pending,
    ) -> StageResult<Reply> {
        let Pending {
            sent,
            mut call,
            position,
        } = pending;
        let reply = cluster.receive(sent)?;

        if reply.is_result() {
            let Some(response) = response(call.operation, &reply) else {
                return Err(
                    cluster.fail("the result of this request, -TRYAGAIN or -UNKNOWN", &reply)
                );
            };
            call.returned = Some((cluster.moment(), response));
        }
        self.calls[position] = (!reply.is_error("TRYAGAIN")).then_some(call);

        let calls = Vec::from_iter(self.calls.iter().flatten().copied());
        match history::search(&calls, SEARCH_STATES) {
            Verdict::Linearizable => Ok(reply),
            Verdict::Impossible => Err(cluster.fail(
                "replies that a single server could have given",
                &format!(
                    "{reply}, which no order of the requests for `{}` explains",
                    self.name
                ),
            )),
            Verdict::Inconclusive => Err(Stop::CannotTest(
                "too many writes have ended with UNKNOWN; let a request wait longer".into(),
            )),
        }
    }
}

/// Returns the meaning of a reply, or `None` if it has the wrong type for this operation.
fn response(operation: Operation, reply: &Reply) -> Option<Response> {
    match (operation, reply) {
        (Operation::Set(_), _) if *reply == Reply::ok() => Some(Response::Done),
        (Operation::Increment | Operation::Delete, Reply::Integer(number)) => {
            Some(Response::Number(*number))
        }
        (Operation::Get, Reply::Null) => Some(Response::Value(None)),
        (Operation::Get, Reply::Bulk(text)) => Some(Response::Value(Some(text.parse().ok()?))),
        _ => None,
    }
}

/// Repeats a request until the node replies with a result, and checks it. Repeating the request
/// must do no harm.
pub(super) fn expect_result(
    cluster: &mut Cluster<'_>,
    node: Id,
    words: &[&str],
    expected: &Reply,
) -> StageResult<()> {
    let reply = cluster.eventually(&format!("a result from node-{node}"), |cluster| {
        Ok(Some(cluster.call(node, words)?).filter(Reply::is_result))
    })?;
    cluster.compare(&reply, expected)
}
