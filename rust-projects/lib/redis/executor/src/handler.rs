//! Connects a [`Pipeline`] to the buffers of a client's connection.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use commands::Session;
use resp_server::{Client, Event, Handler, Next, Requests, coarse_time};

use crate::blocking::Blocked;
use crate::records::BackendRecords;
use crate::{Access, Backend, Pipeline};

/// Size of the replies, in bytes, at which they are sent before more commands are executed.
const MAX_UNSENT_BYTES: usize = 1 << 20;
/// Time after which the replies are sent before more commands are executed.
const MAX_UNSENT_TIME: Duration = Duration::from_millis(10);

/// Executes the commands of one connection on a backend.
pub struct ClientHandler<B: Backend> {
    client: Arc<Client>,
    pipeline: Pipeline<B>,
    /// The next command, if it needs a user or settings as the earlier commands leave them.
    postponed: Option<Vec<Bytes>>,
}

impl<B: Backend> ClientHandler<B> {
    /// Creates the handler for a connection.
    pub fn new(client: Arc<Client>, session: Session, backend: B) -> Self {
        Self {
            postponed: None,
            pipeline: Pipeline::new(Some(Arc::clone(&client)), session, backend),
            client,
        }
    }

    /// Moves commands to the pipeline. Returns true if no complete command is left.
    fn fill(&mut self, requests: &mut Requests) -> bool {
        while self.pipeline.has_room() {
            match requests.take() {
                Some(request) if self.pipeline.session.needs_records(&request.args) => {
                    self.postponed = Some(request.args);
                    break;
                }
                Some(request) => self.pipeline.push(request.args),
                None => return true,
            }
        }
        false
    }

    async fn push_with_records(&mut self, args: Vec<Bytes>) {
        let Pipeline {
            session, backend, ..
        } = &mut self.pipeline;
        let mut records = BackendRecords {
            backend,
            reads: Access::Read,
        };
        self.client
            .exchange_records(session, &args, &mut records)
            .await;
        self.pipeline.push(args);
    }

    async fn execute(&mut self, requests: &mut Requests, replies: &mut Vec<u8>) -> Next {
        let (deadline, message_bytes) = (coarse_time() + MAX_UNSENT_TIME, replies.len());
        loop {
            if let Some(args) = self.postponed.take_if(|_| self.pipeline.is_empty()) {
                Box::pin(self.push_with_records(args)).await;
            }
            let has_taken_all = self.pipeline.is_empty() && self.fill(requests);
            let pipeline = &mut self.pipeline;
            // A client that does not read its replies must not hold up the other waiting clients.
            if pipeline.blocked().is_some() && replies.len() > message_bytes {
                return Next::Again;
            }
            if !pipeline.is_empty() {
                pipeline
                    .advance(|reply, protocol| reply.encode(protocol, replies))
                    .await;
                self.client.record_session(&pipeline.session);
            }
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
            } else if replies.len() >= MAX_UNSENT_BYTES
                || coarse_time() >= deadline
                || self.client.has_messages()
            {
                return Next::Again;
            }
        }
    }
}

impl<B: Backend> Handler for ClientHandler<B> {
    async fn handle(&mut self, requests: &mut Requests, replies: &mut Vec<u8>) -> Next {
        // An invalidation must not overtake the reply to a read whose keys are already tracked.
        if !self.pipeline.has_requests() {
            self.client.take_messages(&self.pipeline.session, replies);
        }
        self.execute(requests, replies).await
    }

    fn next_message(&self) -> Option<Event> {
        self.pipeline.next_news()
    }
}
