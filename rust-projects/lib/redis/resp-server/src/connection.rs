//! One client connection: executes the requests that have arrived, sends the replies, and waits for
//! more requests.

use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use bytes::{BufMut, BytesMut};
use commands::CommandId;
use resp::{Protocol, ProtocolError, Reply};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::time;

use crate::clients::{MEMORY_UNIT_BYTES, Transfer};
use crate::drain::{self, Decision, Drain, Exchange};
use crate::handler::Next;
use crate::listener::Stream;
use crate::loading::LoadingHandler;
use crate::output::Output;
use crate::pipeline::Pipeline;
use crate::requests::{MAX_READ_BYTES, Requests};
use crate::{Backend, Client, Memory};

/// Client libraries recognise this error by its whole text.
pub(crate) const TOO_MANY_CLIENTS: &[u8] = b"-ERR max number of clients reached\r\n";
const TOO_MUCH_MEMORY: &str = "ERR the requests of all clients need too much memory; this one was not executed: send less at a time, or raise --max-client-memory-mib";

/// Maximum size of the buffers that an idle connection keeps, in bytes.
const IDLE_BUFFER_BYTES: usize = 4 << 10;
/// Minimum buffer space for one read on a crowded server, in bytes.
const MIN_READ_BYTES: usize = 512;
/// Before the server closes a connection, it discards input for up to this time, and up to
/// [`LINGER_BYTES`]. Closing with unread input would reset the connection, and the client might
/// never see the last reply.
const LINGER_TIMEOUT: Duration = Duration::from_secs(1);
const LINGER_BYTES: u64 = 16 << 20;
/// Maximum size of the buffer for replies that a busy connection keeps after sending them, in
/// bytes.
const BUSY_BUFFER_BYTES: usize = 2 << 20;
/// Number of bytes, received and sent, at which the server closes a connection that has not
/// authenticated. This bounds its work, its memory and its guesses.
const UNAUTHENTICATED_BYTES: usize = 32 << 10;

pub(crate) struct Connection<'a, B: Backend> {
    stream: Box<dyn Stream>,
    handler: LoadingHandler<B>,
    client: &'a Client,
    requests: Requests,
    output: Output,
    read_size: ReadSize,
    /// Number of bytes received and sent before the client has authenticated.
    restricted_bytes: usize,
    drain: Drain,
    transfer: Option<Box<Transfer>>,
    /// The purpose under which the received requests count.
    request_memory: Memory,
    /// See [`Connection::abandon`].
    is_abandoned: bool,
}

impl<'a, B: Backend> Connection<'a, B> {
    /// Creates a connection for a client that is admitted.
    pub(crate) fn new(
        stream: Box<dyn Stream>,
        handler: LoadingHandler<B>,
        client: &'a Arc<Client>,
    ) -> Self {
        Self {
            client,
            stream,
            handler,
            requests: Requests::new(Arc::clone(client)),
            output: Output::default(),
            read_size: ReadSize::MIN,
            restricted_bytes: 0,
            drain: Drain::default(),
            transfer: None,
            request_memory: Memory::Requests,
            is_abandoned: false,
        }
    }

    /// Serves the client until it closes the connection, the server stops, or an error occurs.
    pub(crate) async fn serve(&mut self) -> io::Result<()> {
        let stop = &self.client.clients.stopping;
        let mut silence = pin!(drain::silence(stop, Instant::now()));

        while !self.is_abandoned {
            self.report_memory();
            if let Some(bytes) = self.client.take_interrupt() {
                if !self.client.clients.is_admitted(self.client.id()) {
                    return self.stream.write_all(TOO_MANY_CLIENTS).await;
                }
                self.finish_commits().await;
                let can_skip = true;
                self.refuse_commands(bytes, can_skip);
                continue;
            }

            if self.client.must_pause() {
                Box::pin(self.pause()).await?;
                continue;
            }
            if let Some(stopped) = stop.get() {
                self.drain.begin_pass(stopped.elapsed());
            }

            let was_restricted = self.requests.is_restricted;
            let mut next = self
                .handler
                .handle(&mut self.stream, &mut self.requests, &mut self.output)
                .await;
            if was_restricted && !self.requests.is_restricted {
                self.client.set_authenticated();
            }

            if next == Next::Read {
                next = self.finish_requests();
            }
            if let Some(stopped) = stop.get() {
                next = Box::pin(self.continue_drain(stopped.elapsed(), next)).await?;
            }
            if self.requests.is_restricted {
                self.restricted_bytes += self.output.len();
                if self.restricted_bytes >= UNAUTHENTICATED_BYTES {
                    next = Next::Close;
                }
            }

            self.report_memory();
            let received = self.requests.input.len();
            if !self.output.is_empty() {
                self.end_transfer(Memory::Requests);
                self.send().await?;
            }
            self.client.catch_up();

            // Requests that have arrived in the meantime may be the client's last ones.
            if next == Next::Read && self.requests.input.len() > received {
                next = Next::Again;
            }
            if stop.initialized() {
                silence.set(drain::silence(stop, Instant::now()));
            }

            match next {
                Next::Read if !self.is_abandoned => {
                    if !self.receive(silence.as_mut()).await? {
                        return Ok(());
                    }
                }
                Next::Again => tokio::task::yield_now().await,
                Next::Read | Next::Close => break,
            }
        }
        Box::pin(self.linger()).await
    }

    /// Waits until each executed request has its reply in the output. Call it before anything that
    /// may stall or end the connection.
    async fn finish_commits(&mut self) {
        let handler = self.handler.handler.as_mut();
        if let Some(handler) = handler.filter(|it| it.pipeline.has_commits()) {
            Box::pin(handler.finish_commits(&mut self.output)).await;
        }
    }

    /// Frees what the connection can while the server pauses, and sends its messages. Without any,
    /// waits for the end of the pause or for an event.
    async fn pause(&mut self) -> io::Result<()> {
        self.finish_commits().await;
        if let Some(handler) = &self.handler.handler {
            handler.take_messages(&self.requests, &mut self.output);
        }
        if !self.output.is_empty() {
            self.send().await?;
            self.client.catch_up();
            return Ok(());
        }

        self.output = Output::default();
        self.report_memory();
        tokio::select! {
            () = self.client.clients.wait_for_memory() => {}
            () = self.client.next_event(None) => {}
        }
        Ok(())
    }

    /// Carries out the decision of the drain. Returns the action that replaces `next`.
    async fn continue_drain(&mut self, since_stop: Duration, next: Next) -> io::Result<Next> {
        self.finish_commits().await;
        match self.drain.decide(since_stop, self.exchange(next)) {
            Decision::Continue => return Ok(next),
            Decision::WaitForMore(gap) => {
                let receive = poll_fn(|context| self.poll_receive(context));
                if time::timeout(gap, receive).await.unwrap_or(Ok(0))? > 0 {
                    return Ok(Next::Again);
                }
            }
            Decision::Close => {}
        }

        // The client must see the end of the stream before it can send another request.
        self.stream.cork();
        Ok(Next::Close)
    }

    fn exchange(&self, next: Next) -> Exchange {
        let Requests { parser, input, .. } = &self.requests;
        let pipeline = self.handler.pipeline();
        let last_command = pipeline.and_then(|it| it.session.last_command());

        Exchange {
            has_replies: !self.output.is_empty(),
            has_unanswered: next != Next::Read
                || !parser.is_between_requests(input)
                || pipeline.is_some_and(|it| !it.is_empty()),
            is_in_transaction: pipeline.is_some_and(Pipeline::is_in_transaction),
            last_command: last_command.map(CommandId::name),
        }
    }

    fn is_blocked(&self) -> bool {
        self.handler
            .pipeline()
            .and_then(Pipeline::blocked)
            .is_some()
    }

    /// Does the work that must wait until the handler has executed all requests that it can take.
    /// Returns the next action.
    fn finish_requests(&mut self) -> Next {
        self.requests.shrink();
        if let Some(error) = self.requests.error.take() {
            self.report_protocol_error(error)
        } else if self.client.closes_after_reply.load(Ordering::Relaxed) {
            Next::Close
        } else {
            Next::Read
        }
    }

    /// Counts the buffers of this connection towards the memory budget.
    fn report_memory(&mut self) {
        let buffer = &self.output.buffer;
        let kept = buffer.capacity().min(BUSY_BUFFER_BYTES);
        let client = self.client;
        client.set_buffer_memory(self.request_memory, self.requests.memory_bytes());
        client.set_buffer_memory(Memory::Replies, buffer.len().max(kept));
    }

    /// Passes the overdraft on, and counts the requests under `purpose` from now on.
    #[inline]
    fn end_transfer(&mut self, purpose: Memory) {
        self.transfer = None;
        self.count_requests_as(purpose);
    }

    #[inline]
    fn count_requests_as(&mut self, purpose: Memory) {
        if purpose != self.request_memory {
            self.client.set_memory(self.request_memory, 0);
            self.request_memory = purpose;
            self.report_memory();
        }
    }

    /// Frees the commands for which the client was evicted, which then took `evicted_bytes`. The
    /// connection stays open if they are a transaction, or one request that the parser `can_skip`.
    #[cold]
    fn refuse_commands(&mut self, evicted_bytes: usize, can_skip: bool) {
        let Some(handler) = &mut self.handler.handler else {
            return self.abandon(&Reply::error(TOO_MUCH_MEMORY));
        };
        if !handler.pipeline.has_requests() {
            self.requests.release();
        }

        let error = Reply::error(TOO_MUCH_MEMORY);
        let most_bytes = evicted_bytes / 2;
        // A small request is never skipped, because it could be MULTI or SELECT.
        let large_bytes = self.client.clients.buffer_unit_bytes();
        let is_large = self.requests.parser.declared_bytes() >= large_bytes;

        if handler.pipeline.session.queued_bytes() >= most_bytes {
            handler.fail_transaction(error);
        } else if self.requests.memory_bytes() < most_bytes {
            // The commands have got their replies meanwhile.
        } else if can_skip && is_large {
            handler.skip_request(&mut self.requests, error);
        } else if handler.pipeline.blocked().is_some() {
            // An error could be false: another client's batch may have served the command.
            self.client.clients.close(self.client.id());
        } else {
            self.abandon(&error);
        }
    }

    /// Drops all commands without a reply, and sends `error` as the last reply. Further input is
    /// discarded, so that the client can finish writing its pipeline and read the error.
    fn abandon(&mut self, error: &Reply) {
        // Errors are encoded in the same way in every version of the protocol.
        error.encode(Protocol::Resp2, &mut self.output.buffer);

        self.handler.handler = None;
        self.requests.clear();
        self.client.set_memory(Memory::Transaction, 0);
        self.client.set_memory(Memory::Session, 0);
        self.is_abandoned = true;
    }

    /// Answers input that can't be parsed, and returns the next action.
    #[cold]
    fn report_protocol_error(&mut self, error: ProtocolError) -> Next {
        let stats = &self.client.clients.stats;
        stats.protocol_errors.fetch_add(1, Ordering::Relaxed);
        if error == ProtocolError::Http
            && self.client.clients.http_log.lock().allows(Instant::now())
        {
            tracing::warn!(
                peer = %self.client.peer,
                "HTTP request on the port for Redis clients, possibly an attack through a browser: connection closed"
            );
        }

        if error.is_about_size()
            && !self.requests.is_restricted
            && let Some(handler) = &mut self.handler.handler
        {
            let advice = B::REQUEST_SIZE_ADVICE;
            let reply = Reply::error(format!("ERR {error}; send less at a time ({advice})"));
            handler.skip_request(&mut self.requests, reply);
            return Next::Again;
        }
        self.abandon(&error.to_reply());
        Next::Close
    }

    /// Waits for bytes from the client, or for a message to it. Returns false at the end of the
    /// stream, or when the server stops and the client is idle.
    async fn receive(&mut self, silence: Pin<&mut impl Future>) -> io::Result<bool> {
        let clients = &self.client.clients;
        if self.request_memory == Memory::Requests {
            let is_large = self.requests.expected_bytes() >= clients.buffer_unit_bytes();
            if is_large && self.transfer.is_none() && !self.requests.is_restricted {
                self.transfer = Some(Box::new(clients.backpressure.begin_transfer()));
            }
            if clients.backpressure.is_congested() && !Box::pin(self.wait_for_room()).await {
                return Ok(true);
            }
        }

        let pipeline = self.handler.pipeline();
        let is_waiting = pipeline.is_some_and(Pipeline::is_waiting);
        let alarm = pipeline.and_then(Pipeline::alarm);
        let can_time_out = !self.client.is_monitoring() && !is_waiting;
        let _idle = can_time_out.then(|| self.client.begin_idle_time());

        // Any client can get invalidations, because another one can redirect them.
        let event = self.client.next_event(alarm);
        let deadline = self.transfer.as_ref().map(|transfer| transfer.deadline);
        let transfer_timeout = async {
            Box::pin(time::sleep_until(deadline?.into())).await;
            Some(())
        };
        let received = tokio::select! {
            biased;
            received = poll_fn(|context| self.poll_receive(context)) => received?,
            _ = silence => {
                // Another client's batch may have taken an element for a blocked one, which
                // therefore needs a last pass.
                self.drain.notice_silence();
                return Ok(self.is_blocked());
            }
            () = event => return Ok(true),
            Some(()) = transfer_timeout => {
                if let Some(transfer) = self.transfer.take() {
                    clients.backpressure.time_out(*transfer);
                }
                self.end_transfer(Memory::SlowRequests);
                return Ok(true);
            }
        };

        if let Some(transfer) = &mut self.transfer {
            transfer.extend(received);
            if clients.is_memory_scarce() {
                self.count_requests_as(Memory::Requests);
            } else if transfer.end_turn_if_due() {
                self.count_requests_as(Memory::SlowRequests);
            }
        }
        if self.requests.is_restricted {
            self.restricted_bytes += received;
        }
        Ok(received > 0)
    }

    /// Frees the spare memory of the input buffer while requests exceed their share. In the middle
    /// of a large request, also waits for permission to read on. Returns false if the client is
    /// evicted meanwhile.
    #[cold]
    async fn wait_for_room(&mut self) -> bool {
        if self.transfer.as_ref().is_some_and(|it| it.has_overdraft()) {
            return true;
        }

        self.read_size = ReadSize::MIN;
        self.requests.release();
        self.output = Output::default();
        self.report_memory();

        let Some(transfer) = &mut self.transfer else {
            return true;
        };
        tokio::select! {
            () = self.client.clients.backpressure.admit(transfer) => true,
            () = self.client.interrupted.notified() => false,
        }
    }

    /// Reads once from the client. Keeps no large buffer while the client is idle.
    fn poll_receive(&mut self, context: &mut Context<'_>) -> Poll<io::Result<usize>> {
        let clients = &self.client.clients;
        let is_frugal = clients.is_crowded() && self.requests.expected_bytes() < MEMORY_UNIT_BYTES;
        let limit = self.requests.read_limit();
        let Requests { parser, input, .. } = &mut self.requests;
        let is_between_requests = parser.is_between_requests(input);

        if is_frugal && is_between_requests && clients.backpressure.is_congested() {
            input.reserve(MIN_READ_BYTES);
        } else if is_frugal {
            input.reserve(self.read_size.bytes);
        } else if is_between_requests {
            // This seldom allocates: it reuses the memory of earlier requests once they are
            // dropped.
            input.reserve(self.read_size.bytes.max(IDLE_BUFFER_BYTES));
        } else {
            parser.reserve(input);
        }

        let capacity = input.capacity() - input.len();
        if let Poll::Ready(received) = poll_read(&mut self.stream, input, limit, context) {
            let received = received?;
            self.read_size.adapt(received, capacity);
            clients.stats.count_read(received);
            return Poll::Ready(Ok(received));
        }

        // The client has nothing to send now, so free the buffers.
        if is_frugal {
            self.requests.fit();
        } else if is_between_requests {
            if input.capacity() > IDLE_BUFFER_BYTES {
                *input = BytesMut::new();
            }
            self.requests.peak_bytes = 0;
        }
        // A buffer that counts towards the budget must not outlast a pause.
        let kept_bytes = IDLE_BUFFER_BYTES.min(clients.buffer_unit_bytes() - 1);
        if self.output.is_empty() && self.output.buffer.capacity() > kept_bytes {
            self.output = Output::default();
        }
        self.report_memory();
        Poll::Pending
    }

    /// Sends the collected replies. If the client does not read them, receives its next requests in
    /// the meantime.
    async fn send(&mut self) -> io::Result<()> {
        let mut sent = 0;
        let Self { stream, output, .. } = self;
        // Poll once without waiting: usually the socket accepts everything.
        match poll_fn(|context| Poll::Ready(output.poll_send(stream, &mut sent, context))).await {
            Poll::Ready(result) => result?,
            Poll::Pending => Box::pin(self.send_and_receive(&mut sent)).await?,
        }

        self.client.clients.stats.count_write(sent);
        self.output.clear();
        self.client.unsent_shared_bytes.store(0, Ordering::Relaxed);
        if self.output.buffer.capacity() > BUSY_BUFFER_BYTES || self.client.clients.is_crowded() {
            self.output = Output::default();
        }
        Ok(())
    }

    /// Waits until the client has accepted the replies from position `sent` on. Receives the
    /// client's next requests in the meantime: many clients write a whole pipeline before they
    /// read the first reply, so otherwise client and server would wait for each other.
    async fn send_and_receive(&mut self, sent: &mut usize) -> io::Result<()> {
        self.finish_commits().await;
        self.client.fall_behind();
        let mut may_receive = !self.requests.is_restricted;
        loop {
            if self.is_abandoned {
                self.requests.clear();
            }
            self.report_memory();
            if !self.requests.is_restricted
                && let Some(bytes) = self.client.take_interrupt()
            {
                let can_skip = false;
                self.refuse_commands(bytes, can_skip);
                continue;
            }
            let is_paused = self.client.is_paused();

            let stream = &mut self.stream;
            let input = &mut self.requests.input;
            let output = &self.output;
            let sent_before = *sent;
            let progress = poll_fn(|context| {
                if let Poll::Ready(result) = output.poll_send(stream, sent, context) {
                    return Poll::Ready(result.map(|()| Progress::SentAll));
                }
                if *sent > sent_before {
                    return Poll::Ready(Ok(Progress::SentPart));
                }
                if !may_receive || is_paused {
                    return Poll::Pending;
                }

                input.reserve(MAX_READ_BYTES);
                let received = poll_read(stream, input, usize::MAX, context);
                if input.is_empty() {
                    *input = BytesMut::new();
                }
                received.map_ok(Progress::Received)
            });

            let _idle = self.client.begin_idle_time();
            let progress = tokio::select! {
                biased;
                progress = progress => progress?,
                () = self.client.interrupted.notified() => continue,
                () = self.client.clients.wait_for_memory(), if is_paused => continue,
            };
            match progress {
                Progress::SentAll => return Ok(()),
                // The idle timeout begins again.
                Progress::SentPart => {}
                Progress::Received(0) => may_receive = false,
                Progress::Received(received) => {
                    self.client.clients.stats.count_read(received);
                }
            }
        }
    }

    /// Ends the stream towards the client, then discards input until the client closes its side or
    /// [`LINGER_TIMEOUT`] is over. After an error, waits until the client has stopped writing.
    async fn linger(&mut self) -> io::Result<()> {
        if !self.output.is_empty() {
            self.end_transfer(Memory::Requests);
            self.send().await?;
        }
        self.stream.shutdown().await?;

        let is_patient = self.is_abandoned && !self.requests.is_restricted;
        loop {
            let mut input = (&mut self.stream).take(LINGER_BYTES);
            let mut sink = tokio::io::sink();
            let discard = tokio::io::copy(&mut input, &mut sink);
            // Ignore a timeout: the connection is closed anyway.
            let _ = time::timeout(LINGER_TIMEOUT, discard).await;

            let is_writing = LINGER_BYTES - input.limit() >= MEMORY_UNIT_BYTES as u64;
            if !is_patient || !is_writing {
                return Ok(());
            }
        }
    }
}

/// The event that ended a wait for the client.
enum Progress {
    SentAll,
    SentPart,
    /// Number of bytes received; 0 at the end of the stream.
    Received(usize),
}

/// Buffer space for the next read.
#[derive(Debug)]
struct ReadSize {
    bytes: usize,
    /// True if the last read filled its buffer.
    was_full: bool,
}

impl ReadSize {
    const MIN: Self = Self {
        bytes: MIN_READ_BYTES,
        was_full: false,
    };

    /// Doubles the size if the last read filled the buffer, and halves it if most of the buffer
    /// stayed empty. The last read received `received` bytes; the buffer had space for `capacity`
    /// bytes.
    fn adapt(&mut self, received: usize, capacity: usize) {
        // A short read after a full one is only the end of the same pipeline.
        let is_too_large = received < self.bytes / 4 && !self.was_full;
        self.was_full = received >= capacity;

        if self.was_full {
            self.bytes = (self.bytes * 2).min(MAX_READ_BYTES);
        } else if is_too_large {
            self.bytes = (self.bytes / 2).max(MIN_READ_BYTES);
        }
    }
}

/// Appends the result of one read to `buffer`, at most `limit` bytes.
fn poll_read<S: AsyncRead + Unpin>(
    stream: &mut S,
    buffer: &mut BytesMut,
    limit: usize,
    context: &mut Context<'_>,
) -> Poll<io::Result<usize>> {
    let mut buffer = buffer.limit(limit);
    let received = ready!(pin!(stream.read_buf(&mut buffer)).poll(context))?;
    Poll::Ready(Ok(received))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn read_buffer_grows_and_shrinks_with_the_received_data() {
        let mut size = ReadSize::MIN;
        for _ in 0..10 {
            size.adapt(size.bytes, size.bytes);
        }
        assert_eq!(size.bytes, MAX_READ_BYTES);
        size.adapt(MAX_READ_BYTES / 2, MAX_READ_BYTES);
        assert_eq!(size.bytes, MAX_READ_BYTES, "half full: no change");
        for _ in 0..10 {
            size.adapt(10, size.bytes);
        }
        assert_eq!(size.bytes, MIN_READ_BYTES);
    }

    #[test]
    fn repeated_pipeline_soon_takes_one_read() {
        for pipeline_bytes in (9..16).flat_map(|power| [-1, 0, 1].map(|by| (1 << power) + by)) {
            let mut size = ReadSize::MIN;
            for _ in 0..10 {
                let mut unread = pipeline_bytes as usize;
                while unread > 0 {
                    let received = unread.min(size.bytes);
                    size.adapt(received, size.bytes);
                    unread -= received;
                }
            }
            assert!(size.bytes >= pipeline_bytes as usize, "{pipeline_bytes}");
        }
    }
}
