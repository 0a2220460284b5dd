//! A blocking command such as BLPOP, from its first attempt to its reply.
//!
//! Each attempt is an ordinary request that does not wait. Between two attempts, the client is only
//! a [`Waiter`] of its own server. The timeout never interrupts an attempt, so an element that was
//! taken is also returned.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use commands::waiting::{self, Queue};
use executor::{Body, Call, Request, Stage};
use resp::Reply;

use crate::clients::{SlotGuard, Waiter};
use crate::state::Session;
use crate::{Backend, Client, Refusal};

/// Maximum number of keys for which one command can wait.
const MAX_KEYS: usize = 1 << 16;
/// Approximate memory for waiting for a key, without the key itself, in bytes.
const KEY_OVERHEAD_BYTES: usize = 1024;

/// A blocking command that has no reply yet.
pub(crate) struct Blocked {
    call: Call,
    timeout: Option<Duration>,
    /// `None` before the first attempt.
    waiter: Option<Waiter>,
}

impl Blocked {
    /// Takes a blocking command. The error is its reply.
    pub(crate) fn new(mut call: Call, timeout_ms: Option<u64>) -> Result<Self, Reply> {
        if call.command().keys().count() > MAX_KEYS {
            return Err(Reply::error(format!(
                "ERR a command can wait for at most {MAX_KEYS} keys"
            )));
        }

        // Copy the arguments, because they may keep a large read buffer alive.
        for arg in &mut call.args {
            *arg = Bytes::copy_from_slice(arg);
        }
        Ok(Self {
            call,
            timeout: timeout_ms.map(Duration::from_millis),
            waiter: None,
        })
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        let size = |arg: &Bytes| KEY_OVERHEAD_BYTES + 2 * arg.len();
        self.call.args.iter().map(size).sum()
    }

    /// Returns true if the first attempt has found nothing.
    pub(crate) fn is_waiting(&self) -> bool {
        self.waiter.is_some()
    }

    /// See [`Waiter::alarm`].
    pub(crate) fn alarm(&self) -> Option<Instant> {
        self.waiter.as_ref()?.alarm()
    }

    /// Makes an attempt with [`Backend::try_serve`].
    pub(crate) fn try_serve(&self, session: &Session, backend: &mut impl Backend) -> Option<Reply> {
        let attempt = request(Body::Command(self.call.clone()), session);
        backend.try_serve(&attempt)
    }

    /// Makes an attempt if one is due. Returns the reply, or `None` if the client must wait.
    pub(crate) async fn advance(
        &mut self,
        client: &Arc<Client>,
        session: &Session,
        backend: &mut impl Backend,
    ) -> Option<Reply> {
        let Some(waiter) = &mut self.waiter else {
            // Register before the first attempt, so that a change right after it is not missed.
            let waiter = self.register(client, session);
            let reply = self.begin(session, backend).await;
            if !waiting::is_nothing(&reply) {
                return Some(reply);
            }

            let retry = Body::Blocking(self.call.clone(), Stage::Retry);
            waiter.lock_slot().await.retry = Some(request(retry, session));
            waiter.block();
            self.waiter = Some(waiter);
            return None;
        };

        let mut slot = waiter.lock_slot().await;
        if slot.reply.is_none() && waiter.take_wake_up() {
            let reply = retry(&self.call, waiter, session, backend).await;
            if Refusal::is_temporary(&reply) {
                waiter.retry_later();
            }
            slot.reply = Some(reply).filter(ends_wait);
        }

        let reply = slot.reply.take().or_else(|| waiter.final_reply())?;
        slot.retry = None;
        Some(reply)
    }

    fn register(&self, client: &Arc<Client>, session: &Session) -> Waiter {
        let command = self.call.command();
        let keys = waiting::awaited_keys(&command).map(|key| session.database().value_key(key));
        let queue = Queue::of(&command);
        Waiter::new(Arc::clone(client), keys.collect(), queue, self.timeout)
    }

    /// Replaces each `$` of XREAD by an id, and makes the first attempt.
    async fn begin(&mut self, session: &Session, backend: &mut impl Backend) -> Reply {
        let markers = waiting::last_id_markers(&self.call.command());
        let positions = Vec::from_iter(markers.into_iter().map(|(position, _)| position));
        if !positions.is_empty() {
            let read = Body::Blocking(self.call.clone(), Stage::LastIds);
            let ids = match submit(read, session, backend).await {
                Reply::Array(ids) => ids,
                refusal => return refusal,
            };
            for (position, id) in positions.into_iter().zip(ids) {
                if let Reply::Bulk(id) = id {
                    self.call.args[position] = id;
                }
            }
        }

        match probe(&self.call, Stage::Probe, session, backend).await {
            Some(reply) => reply,
            None => submit(Body::Command(self.call.clone()), session, backend).await,
        }
    }
}

/// Makes another attempt, in one batch with the clients behind `waiter`. Returns its own reply.
async fn retry(
    call: &Call,
    waiter: &Waiter,
    session: &Session,
    backend: &mut impl Backend,
) -> Reply {
    let mut batch = waiter.begin_batch();
    // A probe would not see an element that is only announced.
    if !batch.is_announced
        && let Some(reply) = probe(call, Stage::RetryProbe, session, backend).await
    {
        return reply;
    }

    let own = request(Body::Blocking(call.clone(), Stage::Retry), session);
    let followers = std::mem::take(&mut batch.followers);
    let outcome = if followers.is_empty() {
        submit_batch(own, followers, backend).await
    } else {
        // The server may abort this connection's task, which must not lose the followers' elements.
        let mut backend = backend.clone();
        let task = tokio::spawn(async move { submit_batch(own, followers, &mut backend).await });
        match task.await {
            Ok(outcome) => outcome,
            Err(_) => return Refusal::Unknown("the request was interrupted".into()).to_reply(),
        }
    };

    if let Some(count) = outcome.served {
        waiter.extend_streak(&batch, count);
    }
    outcome.own_reply
}

struct BatchOutcome {
    own_reply: Reply,
    /// Number of clients that got their replies; `None` if an attempt has failed.
    served: Option<usize>,
}

/// Submits `own` and the attempts of the `followers`, and hands them their replies. Those whose
/// attempts the backend does not reach keep waiting.
async fn submit_batch(
    own: Request,
    followers: Vec<(Arc<Client>, SlotGuard)>,
    backend: &mut impl Backend,
) -> BatchOutcome {
    let mut requests = vec![own];
    for (_, slot) in &followers {
        requests.push(slot.retry.clone().expect("a claimed client is waiting"));
    }
    let mut replies = crate::backend::submit_and_wait(backend, &requests).await;

    let served = replies.iter().all(ends_wait).then_some(replies.len());
    let own_reply = replies.remove(0);
    for ((client, mut slot), reply) in followers.into_iter().zip(replies) {
        if ends_wait(&reply) {
            slot.reply = Some(reply);
            client.has_event.notify_one();
        }
    }
    BatchOutcome { own_reply, served }
}

/// Returns true if the client must get this reply to a retry. That includes most errors: after an
/// unknown outcome above all, only the client can decide whether to try again.
fn ends_wait(reply: &Reply) -> bool {
    !waiting::is_nothing(reply) && !Refusal::is_temporary(reply)
}

/// Makes an attempt as a read, if that can save a commit. Returns the command's reply if it would
/// write nothing.
async fn probe<B: Backend>(
    call: &Call,
    stage: Stage,
    session: &Session,
    backend: &mut B,
) -> Option<Reply> {
    if !B::COMMITS_EMPTY_WRITES || !call.command().is_write() {
        return None;
    }
    let reply = submit(Body::Blocking(call.clone(), stage), session, backend).await;
    (reply != Reply::OK).then_some(reply)
}

async fn submit(body: Body, session: &Session, backend: &mut impl Backend) -> Reply {
    crate::backend::submit_one(backend, request(body, session)).await
}

fn request(body: Body, session: &Session) -> Request {
    let mut request = Request::new(session.database(), body);
    session.configure(&mut request);
    request.require_reported_changes();
    request
}
