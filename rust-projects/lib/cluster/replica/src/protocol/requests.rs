//! The write requests of this server's clients, until their effects are applied.
//!
//! A server forwards each request to the leader, which may be the server itself. It tries again
//! when the leader changes, or when the request is not answered in time. The replies arrive in the
//! log entry with the request's effects, so they survive a change of the leader.
//!
//! A [successor](crate::Successor) has only one attempt, because further ones could overtake the
//! request before it.
//!
//! Each start leaves at least one request in the log. So a server that has started from an older
//! copy of its data finds requests there that it does not remember.

use std::collections::{BTreeMap, BTreeSet};

use raft::{NodeId, Refused, Term, Time};

use crate::client::Client;
use crate::event::Answer;
use crate::execution::job::OwnRequest;
use crate::format::record::replies_of;
use crate::format::request::{Request, RequestId};
use crate::message::PeerMessage;
use crate::server::{Server, extra_time};
use crate::state::error::Evidence;
use crate::state::sessions::WINDOW;

/// Size of unanswered requests, in bytes, for which a server waits one more
/// [`crate::Settings::retry`] before it repeats a request. On a slow network, copies would
/// otherwise delay the requests, and cause further copies.
const BYTES_PER_RETRY: usize = 256 << 10;

#[derive(Debug)]
struct PendingRequest {
    /// `None` for the request that records this server's start.
    client: Option<Client>,
    request: Request,
    /// See [`crate::Successor::after`].
    after: Option<Client>,
    attempts: u64,
    /// Numbers of this request's attempts that have an unknown outcome. Each of these attempts may
    /// be in the log now or later.
    open_attempts: BTreeSet<u64>,
    /// Term and leader of the last attempt; `None` before the first attempt, and after a refused
    /// attempt.
    sent_to: Option<(Term, NodeId)>,
    next_try: Time,
    deadline: Time,
}

impl PendingRequest {
    fn answer(&self, server: &mut Server, answer: Answer) {
        if let Some(client) = self.client {
            server.actions.answers.push((client, answer));
        }
    }
}

/// Requests of this server's clients that are not applied yet, by sequence number.
#[derive(Debug)]
pub(crate) struct Requests {
    pending: BTreeMap<u64, PendingRequest>,
    last_sequence: u64,
    /// Number of attempts to send a request since this server's start, over all requests.
    attempts: u64,
    /// False until this server's log has reached the leader's term after the start. Requests wait
    /// for that: their replies cannot arrive earlier, and in the sessions of a snapshot they would
    /// replace the requests of a forgotten start.
    has_caught_up: bool,
    /// The earliest time for the next attempt to record this server's start.
    next_record: Time,
    /// The term of the last applied entry.
    applied_term: Term,
}

impl Requests {
    pub(crate) fn new(nonce: u64) -> Self {
        Self {
            pending: BTreeMap::new(),
            last_sequence: nonce,
            attempts: 0,
            has_caught_up: false,
            next_record: Time::ZERO,
            applied_term: 0,
        }
    }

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

    /// Describes this server's request `sequence`, if a client waits for it.
    pub(crate) fn own_request(&self, sequence: u64) -> Option<OwnRequest> {
        let pending = self.pending.get(&sequence)?;
        Some(OwnRequest {
            client: pending.client?,
            after: pending.after,
            is_first_attempt: pending.attempts == 1,
        })
    }

    /// Answers the client of an applied request, if it waits on this server.
    pub(crate) fn applied(
        &mut self,
        server: &mut Server,
        origin: RequestId,
        answer: Answer,
    ) -> Result<(), Evidence> {
        if origin.node != server.core.id() {
            return Ok(());
        }
        self.check_remembered(server, origin.boot, origin.sequence)?;

        if origin.boot == server.boot
            && let Some(pending) = self.pending.remove(&origin.sequence)
        {
            let answer = match pending.request {
                Request::Barrier => Answer::Readable(server.machine.time()),
                Request::Execute(_) | Request::Attest(_) => answer,
            };
            pending.answer(server, answer);
        }
        Ok(())
    }

    /// Answers the requests that are committed, although this server cannot apply them yet.
    pub(crate) fn answer_committed(&mut self, server: &mut Server) -> Result<(), Evidence> {
        let entries = server.to_apply.iter().chain(server.core.unapplied());
        for (origin, replies) in Vec::from_iter(entries.filter_map(replies_of)) {
            // A barrier ends only when it is applied.
            let pending = self.pending.get(&origin.sequence);
            if pending.is_some_and(|it| matches!(it.request, Request::Execute(_))) {
                self.applied(server, origin, Answer::Replies(replies))?;
            }
        }
        Ok(())
    }

    /// Checks that this server has sent the latest of its requests in the state machine.
    pub(crate) fn check_session(&self, server: &Server) -> Result<(), Evidence> {
        match server.machine.apply_state.sessions.latest(server.core.id()) {
            Some((boot, sequence)) => self.check_remembered(server, boot, sequence),
            None => Ok(()),
        }
    }

    /// Checks that an applied request of this server is from an earlier start, or from this one.
    fn check_remembered(&self, server: &Server, boot: u64, sequence: u64) -> Result<(), Evidence> {
        let is_own = server.nonce < sequence && sequence <= self.last_sequence;
        if boot < server.boot || (boot == server.boot && is_own) {
            Ok(())
        } else {
            Err(Evidence::ForgottenStart { boot })
        }
    }

    /// Ends the requests that an installed snapshot includes. Their replies are lost.
    pub(crate) fn installed(&mut self, server: &mut Server) -> Result<(), Evidence> {
        self.check_session(server)?;

        let sessions = &server.machine.apply_state.sessions;
        let mut included: Vec<_> = self.pending.keys().copied().collect();
        included.retain(|&sequence| sessions.was_applied(server.core.id(), server.boot, sequence));
        for sequence in included {
            let origin = self.origin(server, sequence);
            self.applied(server, origin, Answer::Unknown)?;
        }
        Ok(())
    }

    /// Releases the waiting requests once this server has caught up after its start.
    pub(crate) fn observe_log(&mut self, server: &Server) {
        let core = &server.core;
        let is_current = core.leader().is_some() && core.last().term == core.hard_state().term;
        if is_current && !self.has_caught_up {
            self.has_caught_up = true;
            self.try_again(server.now.time);
        }
    }

    /// Refuses the successors of earlier terms once an entry of a later one is applied. Terms never
    /// decrease along the log, so their entries are lost.
    pub(crate) fn refuse_lost_successors(&mut self, server: &mut Server) {
        let term = server.machine.applied().term;
        if std::mem::replace(&mut self.applied_term, term) == term {
            return;
        }

        let is_lost = |_: &u64, it: &mut PendingRequest| {
            it.after.is_some() && it.sent_to.is_some_and(|(sent_in, _)| sent_in < term)
        };
        for (_, lost) in self.pending.extract_if(.., is_lost) {
            lost.answer(server, Answer::Refused(Refused::NotLeader(None)));
        }
    }

    /// Sends an empty request if the log has none from this start yet. Like any entry, it also
    /// makes the leader compare the hashes, so a returning server is checked even in an idle
    /// cluster.
    pub(crate) fn record_start(&mut self, server: &mut Server) {
        let latest = server.machine.apply_state.sessions.latest(server.core.id());
        let is_recorded = latest.is_some_and(|(boot, _)| boot == server.boot);
        let is_due = self.has_caught_up && self.is_empty() && self.next_record <= server.now.time;

        if !is_recorded && is_due && server.has_peers() {
            self.next_record = server.now.time + server.settings.retry;
            let sequence = self.accept(server, None, Request::Barrier, None);
            self.submit(server, &[sequence]);
        }
    }

    /// Accepts new requests of clients, and passes them to the leader. Refuses them if too many
    /// requests are waiting. Each may name the request that it must follow.
    pub(crate) fn propose_requests(
        &mut self,
        server: &mut Server,
        requests: impl Iterator<Item = (Client, Request, Option<Client>)>,
    ) {
        let mut accepted = Vec::new();
        let is_behind = server.is_behind();
        for (client, request, after) in requests {
            let next = self.last_sequence + 1;
            if is_behind || next >= self.oldest(next) + WINDOW {
                server.refuse(client, Refused::Busy);
            } else if after.is_some() && !(server.is_leader() && self.has_caught_up) {
                server.refuse(client, Refused::NotLeader(server.core.leader()));
            } else {
                accepted.push(self.accept(server, Some(client), request, after));
            }
        }

        self.submit(server, &accepted);
    }

    /// Adds a request to the pending ones, and returns its sequence number.
    fn accept(
        &mut self,
        server: &Server,
        client: Option<Client>,
        request: Request,
        after: Option<Client>,
    ) -> u64 {
        let timeout = server.settings.request_timeout + extra_time(request.size());
        let pending = PendingRequest {
            client,
            request,
            after,
            attempts: 0,
            open_attempts: BTreeSet::new(),
            sent_to: None,
            next_try: server.now.time,
            deadline: server.now.time + timeout,
        };

        self.last_sequence += 1;
        self.pending.insert(self.last_sequence, pending);
        self.last_sequence
    }

    /// Forwards the requests with these sequence numbers. Without a leader, the requests wait.
    fn submit(&mut self, server: &mut Server, sequences: &[u64]) {
        let Some(leader) = server.core.leader().filter(|_| self.has_caught_up) else {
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
            let has_arrived = server.core.id() == leader && pending.sent_to == Some((term, leader));
            if has_arrived || (pending.after.is_some() && pending.attempts > 0) {
                pending.next_try = pending.deadline;
                continue;
            }

            pending.sent_to = Some((term, leader));
            pending.attempts += 1;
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
        if matches!(why, Refused::Busy | Refused::DiskFull) || pending.after.is_some() {
            pending.answer(server, Answer::Refused(why));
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
            pending.answer(server, answer);
        }

        let due = self
            .pending
            .iter()
            .filter(|(_, pending)| pending.next_try <= now);
        let due: Vec<_> = due.map(|(&sequence, _)| sequence).collect();
        self.submit(server, &due);
    }
}
