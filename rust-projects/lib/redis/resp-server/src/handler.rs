//! Connects a [`Pipeline`] to the buffers of a client's connection.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use commands::arguments::MAX_QUOTED_BYTES;
use executor::coarse_time;
use resp::Reply;

use crate::blocking::Blocked;
use crate::listener::Stream;
use crate::output::Output;
use crate::pipeline::Pipeline;
use crate::requests::Requests;
use crate::state::Session;
use crate::unfinished_copy::MARKER_KEY;
use crate::{Backend, Client};

/// Size of the replies, in bytes, at which they are sent before more commands are executed.
const MAX_UNSENT_BYTES: usize = 1 << 20;
/// Time after which the replies are sent before more commands are executed.
const MAX_UNSENT_TIME: Duration = Duration::from_millis(10);

/// The connection's next action after sending the replies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Next {
    /// Wait for more input: all complete requests were executed, or a blocking command waits.
    Read,
    /// Call the handler again: there may be more complete requests, or commits to wait for.
    Again,
    /// Close the connection.
    Close,
}

/// Executes the commands of one connection on a backend.
pub(crate) struct ClientHandler<B: Backend> {
    client: Arc<Client>,
    pub(crate) pipeline: Pipeline<B>,
    /// The next command, if it is skipped, or needs a user or settings as the earlier commands
    /// leave them.
    postponed: Option<Vec<Bytes>>,
}

impl<B: Backend> ClientHandler<B> {
    /// Creates the handler for a connection.
    pub(crate) fn new(client: Arc<Client>, session: Session, backend: B) -> Self {
        Self {
            postponed: None,
            pipeline: Pipeline::new(Arc::clone(&client), session, backend),
            client,
        }
    }

    /// Executes complete requests in order, and appends their replies to `output`. Returns
    /// [`Next::Again`] before the replies take much memory or time, so that they are sent. Only
    /// then can the server notice that the client has gone. While replies wait for a commit, it
    /// receives further requests from `stream`.
    pub(crate) async fn handle(
        &mut self,
        stream: &mut Box<dyn Stream>,
        requests: &mut Requests,
        output: &mut Output,
    ) -> Next {
        self.take_messages(requests, output);
        let next = self.execute(stream, requests, &mut output.buffer).await;
        self.finish_run().await;
        next
    }

    /// Waits for all commits, and appends their replies to `output`. Executes no further request.
    pub(crate) async fn finish_commits(&mut self, output: &mut Output) {
        while self.pipeline.has_commits() {
            self.pipeline.wait_for_commit().await;
            self.answer(&mut output.buffer).await;
        }
        self.finish_run().await;
    }

    async fn finish_run(&mut self) {
        if self.pipeline.is_in_run() {
            Box::pin(self.pipeline.finish_run()).await;
        }
    }

    async fn answer(&mut self, replies: &mut Vec<u8>) {
        let encode = |reply: &Reply, protocol| reply.encode(protocol, replies);
        self.pipeline.answer(encode).await;
        self.client.record_session(&self.pipeline.session);
    }

    /// Returns true if more commands may be taken while earlier ones wait for their commits.
    /// Otherwise the pipeline must become empty first.
    fn can_read_on(&self) -> bool {
        let client = &self.client;
        self.pipeline.can_read_on()
            && self.postponed.is_none()
            && !client.has_messages()
            && !client.is_paused()
            && !client.closes_after_reply.load(Ordering::Relaxed)
            && !client.clients.stopping.initialized()
    }

    /// Appends the client's oldest messages to `output`.
    #[inline]
    pub(crate) fn take_messages(&self, requests: &Requests, output: &mut Output) {
        // An invalidation must not overtake the reply to a read whose keys are already tracked.
        if self.client.has_messages() && !self.pipeline.has_requests() {
            let has_requests = !requests.input.is_empty();
            self.client
                .take_messages(&self.pipeline.session, output, has_requests);
        }
    }

    /// Discards the incomplete request, and lets `error` be its reply.
    pub(crate) fn skip_request(&mut self, requests: &mut Requests, error: Reply) {
        let Some(name) = requests.parser.skip_request(&mut requests.input) else {
            return;
        };
        requests.error = None;
        requests.fit();

        // The session needs only the name, to abort a transaction or its WATCH. Copy it, because it
        // keeps the read buffer alive.
        let name = Bytes::copy_from_slice(&name[..name.len().min(MAX_QUOTED_BYTES)]);
        self.postponed = Some(vec![name, Bytes::new()]);
        self.pipeline.session.refuse_next(error);
    }

    /// Discards the queued commands of the transaction. Its next command or EXEC gets `error`.
    pub(crate) fn fail_transaction(&mut self, error: Reply) {
        if let Some(transaction) = &mut self.pipeline.session.transaction {
            transaction.evict(error);
        }
    }

    /// Moves commands to the pipeline. Returns true if no complete command is left.
    fn fill(&mut self, requests: &mut Requests) -> bool {
        let mut room = self.client.clients.max_commands();
        while room > 0 && self.pipeline.has_room() {
            room -= 1;
            let Some(resp::Request { args, .. }) = requests.take() else {
                return true;
            };
            let session = &mut self.pipeline.session;
            session.is_copying |= args.get(1).is_some_and(|key| key == MARKER_KEY);
            if session.needs_records(&args) || self.client.meets_copy(session, &args) {
                self.postponed = Some(args);
                break;
            }
            self.pipeline.push(args);
        }
        false
    }

    async fn push_with_records(&mut self, args: Vec<Bytes>) {
        let Pipeline {
            session, backend, ..
        } = &mut self.pipeline;
        self.client.exchange_records(session, &args, backend).await;
        self.pipeline.push(args);
    }

    async fn execute(
        &mut self,
        stream: &mut Box<dyn Stream>,
        requests: &mut Requests,
        replies: &mut Vec<u8>,
    ) -> Next {
        let deadline = coarse_time() + MAX_UNSENT_TIME;
        let message_bytes = replies.len();

        loop {
            if let Some(args) = self.postponed.take_if(|_| self.pipeline.is_empty()) {
                Box::pin(self.push_with_records(args)).await;
            }
            let can_take = self.pipeline.is_empty() || self.can_read_on();
            let has_taken_all = can_take && self.fill(requests);

            // A client that does not read its replies must not hold up the other waiting clients.
            if self.pipeline.blocked().is_some() && replies.len() > message_bytes {
                return Next::Again;
            }
            if !self.pipeline.is_empty() {
                self.pipeline.submit().await;
                let reads_on = has_taken_all && self.can_read_on() && requests.can_read_on();
                if reads_on {
                    tokio::select! {
                        biased;
                        () = self.pipeline.wait_for_commit() => {}
                        () = requests.read_on(stream) => continue,
                    }
                } else {
                    self.pipeline.wait_for_commit().await;
                }
                self.answer(replies).await;
            }

            let pipeline = &self.pipeline;
            if pipeline.session.is_authenticated() {
                requests.lift_restrictions();
            }

            if pipeline.blocked().is_some_and(Blocked::is_waiting) {
                return Next::Read;
            } else if !pipeline.is_empty() {
                return Next::Again;
            } else if pipeline.is_closed() {
                return Next::Close;
            } else if has_taken_all {
                return Next::Read;
            }

            // Sending would end a run, and the next one would wait for the other servers again.
            let is_due =
                coarse_time() >= deadline || self.client.has_messages() || self.client.is_paused();
            if replies.len() >= MAX_UNSENT_BYTES || (is_due && !pipeline.is_in_run()) {
                return Next::Again;
            }
        }
    }
}
