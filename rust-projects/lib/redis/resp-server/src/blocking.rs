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

use crate::clients::Waiter;
use crate::state::Session;
use crate::{Backend, Client, Refusal};

/// Maximum number of keys for which one command can wait.
const MAX_KEYS: usize = 1 << 16;
/// Approximate memory for waiting for a key, without the key itself, in bytes.
const KEY_OVERHEAD_BYTES: usize = 768;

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

            waiter.block();
            self.waiter = Some(waiter);
            return None;
        };

        if waiter.take_wake_up() {
            let retry = Body::Blocking(self.call.clone(), Stage::Retry);
            let reply = attempt(&self.call, Stage::RetryProbe, retry, session, backend).await;
            // After all other errors, and above all after an unknown outcome, the client decides.
            if Refusal::is_temporary(&reply) {
                waiter.retry_later();
            } else if !waiting::is_nothing(&reply) {
                return Some(reply);
            }
        }
        waiter.final_reply()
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

        let first = Body::Command(self.call.clone());
        attempt(&self.call, Stage::Probe, first, session, backend).await
    }
}

/// Submits `body`, unless the `probe` for it shows that it would write nothing.
async fn attempt<B: Backend>(
    call: &Call,
    probe: Stage,
    body: Body,
    session: &Session,
    backend: &mut B,
) -> Reply {
    if B::COMMITS_EMPTY_WRITES && call.command().is_write() {
        let reply = submit(Body::Blocking(call.clone(), probe), session, backend).await;
        // A probe replies OK if the command would write. Any other reply is that of the command.
        if reply != Reply::OK {
            return reply;
        }
    }
    submit(body, session, backend).await
}

async fn submit(body: Body, session: &Session, backend: &mut impl Backend) -> Reply {
    let mut request = Request::new(session.database(), body);
    session.configure(&mut request);
    crate::backend::submit_one(backend, request).await
}
