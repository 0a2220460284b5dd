//! Executes the requests of a connection, and holds back the replies until the writes are durable.

use std::sync::Arc;
use std::time::{Duration, Instant};

use commands::Session;
use commands::keyspace::PREFETCH_KEYS;
use resp::{Reply, Request};
use resp_server::overload::{LATE_PIPELINE_TIME, MAX_WAIT, SLOW_PIPELINE};
use resp_server::{Client, Event, Handler, Memory, Next, Requests, coarse_time};
use storage::Seq;

use super::Shared;
use super::executor::AfterReply;

/// Maximum number of requests in a pipeline, which is executed under one lock.
const PIPELINE_REQUESTS: usize = 1024;
/// Size of the collected replies, in bytes, at which the server sends them before it executes more
/// requests.
const PIPELINE_REPLY_BYTES: usize = 1 << 20;
/// Number of bytes read from the engine after which a pipeline ends, so that other connections do
/// not wait long.
const PIPELINE_READ_BYTES: usize = 64 << 20;
/// Time after which a pipeline ends. Scripts, patterns and gaps in large values take time although
/// they read little.
const PIPELINE_TIME: Duration = Duration::from_millis(50);

/// The part of a connection that executes the client's requests.
pub(crate) struct ClientHandler {
    state: ClientState,
    shared: Arc<Shared>,
}

struct ClientState {
    session: Session,
    client: Arc<Client>,
}

/// The result of executing a pipeline of requests.
struct Executed {
    requests: usize,
    duration: Duration,
    /// The replies are sent once all changes up to this position are as durable as the sync policy
    /// promises.
    position: Seq,
    next: Next,
}

impl ClientHandler {
    pub(crate) fn new(client: Arc<Client>, shared: &Arc<Shared>) -> Self {
        Self {
            state: ClientState {
                session: Session::new(client.id()),
                client,
            },
            shared: Arc::clone(shared),
        }
    }
}

impl ClientState {
    /// Executes `request` and the requests that have arrived after it, and appends their replies.
    /// Gives `request` back if the memory budget is exceeded. `arrived` is the [`coarse_time`]
    /// from which `request` has waited.
    fn execute(
        &mut self,
        shared: &Shared,
        mut request: Request,
        arrived: Duration,
        requests: &mut Requests,
        replies: &mut Vec<u8>,
    ) -> Result<Executed, Request> {
        let mut pipeline = shared.executor.pipeline();
        // Check this under the lock, so that several threads cannot each add a large reply to a
        // full budget.
        if self.client.is_budget_exceeded() {
            return Err(request);
        }
        let mut count = 0;
        let mut began = coarse_time();
        let (start, deadline) = (Instant::now(), began + PIPELINE_TIME);
        pipeline.is_late = began - arrived > MAX_WAIT;
        let next = loop {
            if count % PREFETCH_KEYS == 0
                && let Some(keys) = requests.upcoming_keys()
            {
                pipeline.prefetch(&self.session, keys);
            }
            let then = pipeline.execute(&mut self.session, &request.args, &shared.host, replies);
            let (session, ended) = (&self.session, coarse_time());
            self.client.record_command(session, &request.args);
            if session.last_command().is_some() {
                self.client
                    .record_duration(session, &request.args, 0, ended - began);
            }
            began = ended;
            requests.recycle(request);
            count += 1;
            if then == AfterReply::Close {
                break Next::Close;
            }
            if self.session.is_authenticated() {
                requests.lift_restrictions();
            }
            if count == PIPELINE_REQUESTS
                || replies.len() >= PIPELINE_REPLY_BYTES
                || pipeline.read_bytes() >= PIPELINE_READ_BYTES
                || ended >= deadline
                || (pipeline.is_late && start.elapsed() >= LATE_PIPELINE_TIME)
            {
                break Next::Again;
            }
            match requests.take() {
                Some(following) => request = following,
                None => break Next::Read,
            }
        };
        self.client
            .set_memory(Memory::Session, self.session.memory_bytes());
        self.client.set_memory(Memory::Replies, replies.len());
        let position = pipeline.finish(self.session.reply_protocol(), replies);
        self.client.record_session(&self.session);
        Ok(Executed {
            requests: count,
            duration: start.elapsed(),
            position,
            next,
        })
    }
}

impl Handler for ClientHandler {
    fn next_message(&self) -> Option<Event> {
        // A single server stays the master, so a subscriber never gets a message.
        self.state
            .session
            .is_subscribed()
            .then(|| Box::pin(std::future::pending()) as Event)
    }

    async fn handle(&mut self, requests: &mut Requests, replies: &mut Vec<u8>) -> Next {
        // Return before taking the lock if no complete request has arrived.
        let Some(mut request) = requests.take() else {
            return Next::Read;
        };
        let (queue, arrived) = (&self.shared.queue, coarse_time());
        let turn = if queue.is_used(arrived) {
            queue.wait().await
        } else {
            None
        };
        let executed = loop {
            match self
                .state
                .execute(&self.shared, request, arrived, requests, replies)
            {
                Ok(executed) => break executed,
                Err(postponed) => request = postponed,
            }
            self.state.client.wait_for_memory().await;
        };
        let committer = &self.shared.committer;
        if executed.duration >= SLOW_PIPELINE {
            queue.admit_others(turn, executed.duration).await;
        } else {
            drop(turn);
            // With this pause, a client with many pipelined connections is woken once for many
            // replies.
            if executed.requests > 1 && committer.has_acknowledged(executed.position) {
                tokio::task::yield_now().await;
            }
        }
        if let Err(unknown) = committer.wait(executed.position).await {
            // Each of these replies may be based on data that was lost, so none is sent.
            replies.clear();
            Reply::error(unknown.to_string()).encode(self.state.session.protocol(), replies);
            return Next::Close;
        }
        executed.next
    }
}

impl Drop for ClientHandler {
    fn drop(&mut self) {
        self.shared.executor.end(&mut self.state.session);
    }
}
