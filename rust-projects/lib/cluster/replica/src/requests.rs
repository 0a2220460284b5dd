//! Write requests: those of this server's clients until they are applied, and those that other
//! servers forward to the leader.
//!
//! A leader proposes the requests of its clients. A follower forwards them to the leader. Both try
//! again when the leader changes, or when a request is not answered in time. So the log may contain
//! a request once for each term; sessions ensure that it is applied once. The server that received
//! the request applies it like all others and computes the reply itself, so replies are not sent
//! between servers. The module `scripts` describes the exception.

use std::collections::{BTreeMap, BTreeSet};

use raft::{Entry, Input, NodeId, Refused, Term, Time};

use crate::event::{Answer, Client, PeerMessage};
use crate::record::{Body, Record, Request, RequestId};
use crate::replica::{MAX_BOOT, Replica};
use crate::scripts::memory_bytes;
use crate::sessions::WINDOW;
use crate::state_machine::StateMachineError;

/// Size of unanswered requests, in bytes, for which a server waits one more
/// [`crate::Settings::retry`] before it repeats a request. On a slow network, copies would
/// otherwise delay the requests, and cause further copies.
const BYTES_PER_RETRY: usize = 256 << 10;

#[derive(Debug)]
struct Pending {
    client: Client,
    request: Request,
    bytes: usize,
    /// Numbers of this request's attempts that have an unknown outcome. Each of these attempts may
    /// be in the log now or later.
    open: BTreeSet<u64>,
    /// Term and leader of the last attempt; `None` before the first attempt, and after a refused
    /// attempt.
    given: Option<(Term, NodeId)>,
    next_try: Time,
    deadline: Time,
}

/// One attempt to get a request into the log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Attempt {
    pub(crate) origin: RequestId,
    number: u64,
}

/// Requests of this server's clients that are not applied yet, by sequence number.
#[derive(Debug, Default)]
pub(crate) struct Requests {
    pending: BTreeMap<u64, Pending>,
    last_sequence: u64,
    /// Number of attempts to send a request since this server's start, over all requests.
    attempts: u64,
    /// The latest forwarded attempt from each server, as a pair: how many times that server has
    /// started, and the number of the attempt.
    seen: BTreeMap<NodeId, (u64, u64)>,
    /// For each other server, its unanswered requests that this leader has accepted: the number of
    /// the attempt, by term, boot and sequence number.
    accepted: BTreeMap<NodeId, BTreeMap<(Term, u64, u64), u64>>,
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

    /// Returns the number of commands in a request; 0 if it is already answered.
    pub(crate) fn commands(&self, sequence: u64) -> usize {
        self.pending
            .get(&sequence)
            .map_or(0, |pending| pending.request.len())
    }

    pub(crate) fn answer(&mut self, sequence: u64, answer: Answer) -> Option<(Client, Answer)> {
        let pending = self.pending.remove(&sequence)?;
        Some((pending.client, answer))
    }

    /// Removes the requests that an installed snapshot contains, and returns their clients. This
    /// server has no replies for them, because it did not execute these requests itself.
    pub(crate) fn applied_unseen(
        &mut self,
        was_applied: impl Fn(u64) -> bool,
    ) -> impl Iterator<Item = Client> {
        let taken: Vec<_> = self
            .pending
            .extract_if(.., |&sequence, _| was_applied(sequence))
            .collect();
        taken.into_iter().map(|(_, pending)| pending.client)
    }

    /// Returns the lowest sequence number for which a client may still wait.
    pub(crate) fn first_awaited(&self) -> u64 {
        self.oldest(self.last_sequence + 1)
    }

    /// Records that the leader of `term` accepts a forwarded attempt. Returns false if it has
    /// already accepted another attempt of the request.
    fn accept_once(&mut self, term: Term, Attempt { origin, number }: Attempt) -> bool {
        let accepted = self.accepted.entry(origin.node).or_default();
        while let Some(first) = accepted.first_entry()
            && *first.key() < (term, origin.boot, origin.oldest)
        {
            first.remove();
        }
        let key = (term, origin.boot, origin.sequence);
        *accepted.entry(key).or_insert(number) == number
    }

    /// Undoes [`Requests::accept_once`] for an attempt that is refused after all.
    fn forget(&mut self, term: Term, Attempt { origin, number }: Attempt) {
        let key = (term, origin.boot, origin.sequence);
        if let Some(accepted) = self.accepted.get_mut(&origin.node)
            && accepted.get(&key) == Some(&number)
        {
            accepted.remove(&key);
        }
    }

    /// Returns the number of retry intervals after which an attempt counts as lost.
    fn retry_intervals(&self) -> u32 {
        let bytes: usize = self.pending.values().map(|pending| pending.bytes).sum();
        u32::try_from(1 + bytes / BYTES_PER_RETRY).unwrap_or(u32::MAX)
    }

    fn oldest(&self, sequence: u64) -> u64 {
        self.pending
            .keys()
            .next()
            .map_or(sequence, |&first| first.min(sequence))
    }
}

impl Replica {
    /// Accepts new requests of clients, and passes them to the leader. Refuses them if too many
    /// requests are waiting.
    pub(crate) fn propose_requests(
        &mut self,
        requests: Vec<(Client, Request)>,
    ) -> Result<(), StateMachineError> {
        let mut taken = Vec::new();
        let is_behind = self.is_behind();
        for (client, request) in requests {
            let next = self.requests.last_sequence + 1;
            if (is_behind && !self.frees_space(&request))
                || next >= self.requests.oldest(next) + WINDOW
            {
                self.actions
                    .answers
                    .push((client, Answer::Refused(Refused::Busy)));
                continue;
            }
            if let Err(why) = self.admit_request(&request) {
                self.refuse(client, why);
                continue;
            }
            self.requests.last_sequence = next;
            let pending = Pending {
                client,
                bytes: memory_bytes(&request),
                request,
                open: BTreeSet::new(),
                given: None,
                next_try: self.now.time,
                deadline: self.now.time + self.settings.request_timeout,
            };
            self.requests.pending.insert(next, pending);
            taken.push(next);
        }
        self.submit(&taken)
    }

    /// Returns whether too many committed entries wait to be applied on this server. It then
    /// refuses new requests.
    pub(crate) fn is_behind(&self) -> bool {
        let waiting = || self.core.unapplied().chain(&self.to_apply);
        let entries = waiting().count() as u64;
        let bytes = || waiting().map(Entry::size).sum::<usize>();
        entries > self.settings.max_unapplied_entries || bytes() > self.settings.max_unapplied_bytes
    }

    /// Proposes the requests with these sequence numbers if this server is the leader, or forwards
    /// them to the leader. Without a leader, the requests wait.
    fn submit(&mut self, sequences: &[u64]) -> Result<(), StateMachineError> {
        let Some(leader) = self.core.leader() else {
            for sequence in sequences {
                if let Some(pending) = self.requests.pending.get_mut(sequence) {
                    pending.next_try = pending.deadline;
                }
            }
            return Ok(());
        };
        let term = self.core.hard_state().term;
        let retry = self.settings.retry * self.requests.retry_intervals();
        let mut records = Vec::new();
        for &sequence in sequences {
            let origin = self.origin(sequence);
            let Some(pending) = self.requests.pending.get_mut(&sequence) else {
                continue;
            };
            // Do not propose the request again: as long as this server is the leader, the entry
            // that it has appended for this request stays in its log.
            if self.core.id() == leader && pending.given == Some((term, leader)) {
                pending.next_try = pending.deadline;
                continue;
            }
            pending.given = Some((term, leader));
            self.requests.attempts += 1;
            let attempt = self.requests.attempts;
            pending.open.insert(attempt);
            pending.next_try = self.now.time + retry;
            let request = pending.request.clone();
            if leader == self.core.id() {
                records.push((
                    Attempt {
                        origin,
                        number: attempt,
                    },
                    request,
                ));
            } else {
                let message = PeerMessage::Forward {
                    term,
                    origin,
                    attempt,
                    request,
                };
                self.actions.messages.push((leader, message));
            }
        }
        self.accept(records)
    }

    fn origin(&self, sequence: u64) -> RequestId {
        RequestId {
            node: self.core.id(),
            boot: self.boot,
            sequence,
            oldest: self.requests.oldest(sequence),
        }
    }

    /// Proposes requests that every server executes.
    pub(crate) fn propose_commands(
        &mut self,
        requests: Vec<(Attempt, Request)>,
    ) -> Result<(), StateMachineError> {
        if requests.is_empty() {
            return Ok(());
        }
        let (attempts, bodies): (Vec<_>, _) = requests
            .into_iter()
            .map(|(attempt, request)| (attempt, Body::Request(attempt.origin, request)))
            .unzip();
        if let Err(why) = self.propose_records(bodies)? {
            self.refuse_attempts(attempts, why);
        }
        Ok(())
    }

    /// Tells the servers that made these attempts that the attempts will never be in the log.
    pub(crate) fn refuse_attempts(
        &mut self,
        attempts: impl IntoIterator<Item = Attempt>,
        why: Refused,
    ) {
        for attempt @ Attempt { origin, number } in attempts {
            self.requests.forget(self.core.hard_state().term, attempt);
            if origin.node == self.core.id() {
                self.not_proposed(origin.boot, origin.sequence, number, why);
                continue;
            }
            let message = PeerMessage::NotProposed {
                boot: origin.boot,
                sequence: origin.sequence,
                attempt: number,
                why,
            };
            self.actions.messages.push((origin.node, message));
        }
    }

    /// Proposes a log entry for each element of `bodies`. The entries contain the current time.
    /// While this server does not know the time, it refuses entries whose effect can depend on
    /// it.
    pub(crate) fn propose_records(
        &mut self,
        bodies: Vec<Body>,
    ) -> Result<Result<raft::LogId, Refused>, StateMachineError> {
        let needs_time = |body: &Body| !matches!(body, Body::Upgrade(_) | Body::Announce(..));
        let stamp_ms = match self.time() {
            Some(time) => time.steady_ms,
            None if bodies.iter().any(needs_time) => return Ok(Err(Refused::NotLeader(None))),
            None => 0,
        };
        let commands = bodies
            .into_iter()
            .map(|body| Record { stamp_ms, body }.encode());
        self.propose(Input::Propose(commands.collect()))
    }

    /// Handles a request that another server forwarded. If the request is refused, the sender gets
    /// `NotProposed`, which promises that this attempt will never be in the log. So each
    /// attempt is handled only once, even if the network duplicates it, and only in the term in
    /// which the sender knew this server as the leader. Attempts from before this server's
    /// restart get no answer.
    pub(crate) fn forwarded(
        &mut self,
        from: NodeId,
        term: Term,
        origin: RequestId,
        attempt: u64,
        request: Request,
    ) -> Result<(), StateMachineError> {
        // Ignore invalid ids. Sessions would store them forever, and might then ignore valid
        // requests of the same server.
        if origin.node != from || origin.boot >= MAX_BOOT || origin.oldest > origin.sequence {
            return Ok(());
        }
        let seen = self.requests.seen.entry(origin.node).or_default();
        if (origin.boot, attempt) <= *seen || term <= self.started_in {
            return Ok(());
        }
        *seen = (origin.boot, attempt);
        let outside_window = origin.sequence >= origin.oldest.saturating_add(WINDOW);
        let attempt = Attempt {
            origin,
            number: attempt,
        };
        let why = if !self.is_leader() || term != self.core.hard_state().term {
            Refused::NotLeader(self.core.leader())
        } else if outside_window
            || (self.is_behind() && !self.frees_space(&request))
            || !self.requests.accept_once(term, attempt)
        {
            // A repeated attempt is refused too, because copies would make a slow log even slower.
            // The client does not see this refusal, because the first attempt is still
            // open.
            Refused::Busy
        } else if let Err(why) = self.admit_request(&request) {
            why
        } else {
            return self.accept(vec![(attempt, request)]);
        };
        self.refuse_attempts([attempt], why);
        Ok(())
    }

    /// Handles a `NotProposed` message: the receiver of a forwarded request did not propose it.
    /// Passes the refusal to the client if the leader was busy or had no disk space, and no
    /// other attempt of the request can be in the log.
    pub(crate) fn not_proposed(&mut self, boot: u64, sequence: u64, attempt: u64, why: Refused) {
        let Some(pending) = self
            .requests
            .pending
            .get_mut(&sequence)
            .filter(|_| boot == self.boot)
        else {
            return;
        };
        pending.open.remove(&attempt);
        pending.given = None;
        if pending.open.is_empty() {
            pending.next_try = pending.next_try.min(self.now.time + self.settings.retry);
        }
        if matches!(why, Refused::Busy | Refused::DiskFull) && pending.open.is_empty() {
            self.actions
                .answers
                .extend(self.requests.answer(sequence, Answer::Refused(why)));
        }
    }

    /// Repeats requests that were not answered in time, and fails those that have waited too long.
    pub(crate) fn retry_requests(&mut self) -> Result<(), StateMachineError> {
        let now = self.now.time;
        if self
            .requests
            .deadline()
            .is_none_or(|deadline| deadline > now)
        {
            return Ok(());
        }
        let old = self
            .requests
            .pending
            .extract_if(.., |_, pending| pending.deadline <= now);
        self.actions.answers.extend(old.map(|(_, pending)| {
            let is_certain = pending.open.is_empty();
            (
                pending.client,
                if is_certain {
                    Answer::NoLeader
                } else {
                    Answer::Unknown
                },
            )
        }));
        let due = self
            .requests
            .pending
            .iter()
            .filter(|(_, pending)| pending.next_try <= now);
        let mut due: Vec<_> = due.map(|(&sequence, _)| sequence).collect();
        if self.is_leader() && self.has_little_headroom() {
            due.retain(|&sequence| self.admit_again(sequence));
        }
        self.submit(&due)
    }

    /// Returns false, and postpones the request, if this leader would propose it although the disks
    /// no longer have room for it.
    fn admit_again(&mut self, sequence: u64) -> bool {
        let pending = &self.requests.pending[&sequence];
        let is_proposed = pending.given == Some((self.core.hard_state().term, self.core.id()));
        if is_proposed || self.admit_request(&pending.request.clone()).is_ok() {
            return true;
        }
        if let Some(pending) = self.requests.pending.get_mut(&sequence) {
            pending.next_try = self.now.time + self.settings.retry;
        }
        false
    }
}
