//! The write requests of this server's clients, until their effects are applied.
//!
//! A server forwards each request to the leader, which may be the server itself. It tries again
//! when the leader changes, or when the request is not answered in time. The replies arrive in the
//! log entry with the request's effects, so they survive a change of the leader.

use std::collections::{BTreeMap, BTreeSet};

use raft::{NodeId, Refused, Term, Time};

use crate::event::{Answer, Client};
use crate::format::request::{Request, RequestId};
use crate::message::PeerMessage;
use crate::server::{Server, extra_time};
use crate::state::sessions::WINDOW;

/// Size of unanswered requests, in bytes, for which a server waits one more
/// [`crate::Settings::retry`] before it repeats a request. On a slow network, copies would
/// otherwise delay the requests, and cause further copies.
const BYTES_PER_RETRY: usize = 256 << 10;

#[derive(Debug)]
struct PendingRequest {
    client: Client,
    request: Request,
    /// Numbers of this request's attempts that have an unknown outcome. Each of these attempts may
    /// be in the log now or later.
    open_attempts: BTreeSet<u64>,
    /// Term and leader of the last attempt; `None` before the first attempt, and after a refused
    /// attempt.
    sent_to: Option<(Term, NodeId)>,
    next_try: Time,
    deadline: Time,
}

/// Requests of this server's clients that are not applied yet, by sequence number.
#[derive(Debug, Default)]
pub(crate) struct Requests {
    pending: BTreeMap<u64, PendingRequest>,
    last_sequence: u64,
    /// Number of attempts to send a request since this server's start, over all requests.
    attempts: u64,
}

impl Requests {
    pub(crate) fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    pub(crate) fn deadline(&self) -> Option<Time> {
        let times = self
            .pending
            .values()
            .map(|pending| pending.next_try.min(pending.deadline));
        times.min()
    }

    /// Lets this server send each request again at once, because the leader changed.
    pub(crate) fn try_again(&mut self, now: Time) {
        for pending in self.pending.values_mut() {
            pending.next_try = now;
        }
    }

    /// Returns the number of retry intervals after which an attempt counts as lost.
    fn retry_intervals(&self) -> u32 {
        let bytes: usize = self
            .pending
            .values()
            .map(|pending| pending.request.size())
            .sum();
        u32::try_from(1 + bytes / BYTES_PER_RETRY).unwrap_or(u32::MAX)
    }

    /// Returns the number of the oldest unanswered request, counting `sequence` as unanswered.
    fn oldest(&self, sequence: u64) -> u64 {
        self.pending
            .keys()
            .next()
            .map_or(sequence, |&first| first.min(sequence))
    }

    /// Answers the client of an applied request, if it waits on this server.
    pub(crate) fn applied(&mut self, server: &mut Server, origin: RequestId, answer: Answer) {
        if (origin.node, origin.boot) == (server.core.id(), server.boot)
            && let Some(pending) = self.pending.remove(&origin.sequence)
        {
            let answer = match pending.request {
                Request::Barrier => Answer::Readable(server.machine.time()),
                Request::Execute(_) | Request::Attest(_) => answer,
            };
            server.actions.answers.push((pending.client, answer));
        }
    }

    /// Ends the requests that an installed snapshot includes. Their replies are lost.
    pub(crate) fn installed(&mut self, server: &mut Server) {
        let sessions = &server.machine.apply_state.sessions;
        let mut included: Vec<_> = self.pending.keys().copied().collect();
        included.retain(|&sequence| sessions.was_applied(server.core.id(), server.boot, sequence));
        for sequence in included {
            let origin = self.origin(server, sequence);
            self.applied(server, origin, Answer::Unknown);
        }
    }

    /// Accepts new requests of clients, and passes them to the leader. Refuses them if too many
    /// requests are waiting.
    pub(crate) fn propose_requests(
        &mut self,
        server: &mut Server,
        requests: Vec<(Client, Request)>,
    ) {
        let mut accepted = Vec::new();
        let is_behind = server.is_behind();
        for (client, request) in requests {
            let next = self.last_sequence + 1;
            if is_behind || next >= self.oldest(next) + WINDOW {
                server.refuse(client, Refused::Busy);
                continue;
            }

            self.last_sequence = next;
            let timeout = server.settings.request_timeout + extra_time(request.size());
            let pending = PendingRequest {
                client,
                request,
                open_attempts: BTreeSet::new(),
                sent_to: None,
                next_try: server.now.time,
                deadline: server.now.time + timeout,
            };
            self.pending.insert(next, pending);
            accepted.push(next);
        }

        self.submit(server, &accepted);
    }

    /// Forwards the requests with these sequence numbers. Without a leader, the requests wait.
    fn submit(&mut self, server: &mut Server, sequences: &[u64]) {
        let Some(leader) = server.core.leader() else {
            for sequence in sequences {
                if let Some(pending) = self.pending.get_mut(sequence) {
                    pending.next_try = pending.deadline;
                }
            }
            return;
        };

        let term = server.core.hard_state().term;
        let retry = server.settings.retry * self.retry_intervals();
        for &sequence in sequences {
            let origin = self.origin(server, sequence);
            let Some(pending) = self.pending.get_mut(&sequence) else {
                continue;
            };

            // A message to this server itself cannot be lost.
            if server.core.id() == leader && pending.sent_to == Some((term, leader)) {
                pending.next_try = pending.deadline;
                continue;
            }

            pending.sent_to = Some((term, leader));
            self.attempts += 1;
            let attempt = self.attempts;
            pending.open_attempts.insert(attempt);
            pending.next_try = server.now.time + retry;

            let request = pending.request.clone();
            server.send_to(
                leader,
                PeerMessage::Forward {
                    term,
                    origin,
                    attempt,
                    request,
                },
            );
        }
    }

    fn origin(&self, server: &Server, sequence: u64) -> RequestId {
        RequestId {
            node: server.core.id(),
            boot: server.boot,
            sequence,
            oldest: self.oldest(sequence),
        }
    }

    /// Handles a `NotProposed` message: the receiver of a forwarded request did not propose it.
    /// Passes the refusal to the client if the leader was busy or had no disk space, and no
    /// other attempt of the request can be in the log.
    pub(crate) fn not_proposed(
        &mut self,
        server: &mut Server,
        boot: u64,
        sequence: u64,
        attempt: u64,
        why: Refused,
    ) {
        if boot != server.boot {
            return;
        }
        let Some(pending) = self.pending.get_mut(&sequence) else {
            return;
        };

        pending.open_attempts.remove(&attempt);
        pending.sent_to = None;
        if !pending.open_attempts.is_empty() {
            return;
        }

        let retry_at = server.now.time + server.settings.retry;
        pending.next_try = pending.next_try.min(retry_at);
        if matches!(why, Refused::Busy | Refused::DiskFull) {
            server.refuse(pending.client, why);
            self.pending.remove(&sequence);
        }
    }

    /// Repeats requests that were not answered in time, and fails those that have waited too long.
    pub(crate) fn retry_requests(&mut self, server: &mut Server) {
        let now = server.now.time;
        if self.deadline().is_none_or(|deadline| deadline > now) {
            return;
        }

        for pending in self.pending.values_mut() {
            pending.deadline = pending.deadline.max(server.earliest_timeout());
        }
        let expired = self
            .pending
            .extract_if(.., |_, pending| pending.deadline <= now);
        for (_, pending) in expired {
            // An attempt that was not refused may still be committed.
            let answer = if pending.open_attempts.is_empty() {
                Answer::NoLeader
            } else {
                Answer::Unknown
            };
            server.actions.answers.push((pending.client, answer));
        }

        let due = self
            .pending
            .iter()
            .filter(|(_, pending)| pending.next_try <= now);
        let due: Vec<_> = due.map(|(&sequence, _)| sequence).collect();
        self.submit(server, &due);
    }
}
