//! One client connection: executes the requests that have arrived, sends the replies, and waits for
//! more requests.

use std::future::{Future, pending, poll_fn};
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use bytes::{BufMut, Bytes, BytesMut};
use resp::{Limits, Protocol, ProtocolError, Request, RequestParser};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time;

use crate::passwords::first_secret_argument;
use crate::{Client, Handler, Memory, Next, Server, Slot, coarse_time, lock};

/// Maximum size of the buffers that an idle connection keeps, in bytes.
const IDLE_BUFFER_BYTES: usize = 4 << 10;
/// Maximum buffer space for one read, in bytes. A read has more space only while a large argument
/// arrives.
const MAX_READ_BYTES: usize = 64 << 10;
/// Before the server closes a connection, it discards input for up to this time, and up to
/// [`LINGER_BYTES`]. Closing with unread input would reset the connection, and the client might
/// never see the last reply.
const LINGER_TIMEOUT: Duration = Duration::from_secs(1);
const LINGER_BYTES: u64 = 16 << 20;
/// Maximum size of the buffer for replies that a busy connection keeps after sending them, in
/// bytes.
const BUSY_BUFFER_BYTES: usize = 2 << 20;
/// Maximum number of bytes to parse in one call of the handler. The handler cannot limit this
/// itself, because it does not see blank lines or padding.
const MAX_PARSED_BYTES: usize = 4 << 20;
/// Number of bytes that an empty request counts as, in addition to its length. One call then skips
/// at most 1024 of them.
const EMPTY_REQUEST_BYTES: usize = 4096;
/// Time that a request may take on average. The time above it is *excess time*.
const TIME_PER_REQUEST: Duration = Duration::from_millis(1);
/// The duration of each call of the handler, divided by this number, always counts as excess time.
/// Otherwise, the unused time of many tiny requests would hide slow scripts between them.
const MIN_EXCESS_DIVISOR: u32 = 10;
/// Excess time without replies after which the server looks for the end of the stream.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Maximum excess time after the client has closed the connection. Fast requests get more time,
/// because a client may send writes after CLIENT REPLY OFF and close the connection at once.
const MAX_TIME_AFTER_CLOSE: Duration = Duration::from_secs(3);
/// Maximum time of one search for the end of the stream.
const READ_AHEAD_TIMEOUT: Duration = Duration::from_millis(10);
/// Number of bytes that a search reads for each millisecond of excess time. It is small, so that a
/// fast sender waits instead of exceeding the memory budget. The total has no limit, because a
/// client could send more than any limit before it closes the connection.
const READ_AHEAD_BYTES_PER_MS: u64 = 1024;
/// Maximum number of bytes that one search reads.
const MAX_READ_AHEAD_BYTES: u64 = 1 << 20;
/// Maximum number of bytes in one *turn*, which is one read from a client without the password.
/// Thousands of such clients must not delay other tasks for long.
const UNAUTHENTICATED_READ_BYTES: usize = 64;
/// Number of turns after which a client without the password waits in a queue with the other such
/// clients. A usual login needs no more.
const UNQUEUED_TURNS: usize = 2;
/// Number of turns at which the server closes a connection that has not authenticated. The
/// operating system enlarges the buffer of a busy socket.
const UNAUTHENTICATED_TURNS: usize = 1024;
/// Total size of the replies, in bytes, at which the server closes a connection that has not
/// authenticated. The operating system would keep megabytes of unread replies for each connection.
const UNAUTHENTICATED_REPLY_BYTES: usize = 16 << 10;

/// Reasons why the server closes a connection.
#[derive(Debug, thiserror::Error)]
enum ConnectionError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("no data was sent or received for too long")]
    Idle,
    #[error("the client has closed the connection, and its remaining requests take too long")]
    Abandoned,
}

/// The requests that a client has sent and that the handler has not taken yet.
#[derive(Debug)]
pub struct Requests {
    parser: RequestParser,
    input: BytesMut,
    /// Largest amount of input since the buffer was last released, in bytes. Taking a request from
    /// the buffer does not free its memory.
    peak_bytes: usize,
    /// True while the client may send only small requests, because it has not authenticated.
    is_restricted: bool,
    client: Arc<Client>,
    /// The next request and its remaining delay, if the request contains a password and must wait
    /// before the password is checked.
    delayed: Option<(Request, Duration)>,
    error: Option<ProtocolError>,
    /// Number of requests that the handler has taken in its current call.
    taken: u32,
    /// Number of bytes that were parsed in the handler's current call.
    parsed_bytes: usize,
}

impl Requests {
    fn new(client: Arc<Client>) -> Self {
        let config = &client.clients.config;
        let requires_password = config.password.is_some();
        let first = if requires_password {
            Limits::UNAUTHENTICATED
        } else {
            config.limits
        };
        Self {
            parser: RequestParser::new(first),
            input: BytesMut::new(),
            peak_bytes: 0,
            is_restricted: requires_password,
            client,
            delayed: None,
            error: None,
            taken: 0,
            parsed_bytes: 0,
        }
    }

    /// Returns the memory for received requests, in bytes.
    fn memory_bytes(&mut self) -> usize {
        self.peak_bytes = self.peak_bytes.max(self.needed_bytes());
        self.peak_bytes
    }

    /// Returns the maximum number of bytes for one read.
    fn read_limit(&self) -> usize {
        if self.is_restricted {
            UNAUTHENTICATED_READ_BYTES
        } else {
            usize::MAX
        }
    }

    fn needed_bytes(&self) -> usize {
        self.input.len() + self.parser.incomplete_bytes()
    }

    /// Frees the memory of executed requests if they take most of a large buffer. Call it when the
    /// handler holds no request.
    fn shrink(&mut self) {
        let needed = self.needed_bytes();
        if self.peak_bytes > 2 * MAX_READ_BYTES && needed < self.peak_bytes / 2 {
            self.parser.release_buffer(&mut self.input);
            self.peak_bytes = needed;
        }
    }

    #[inline]
    fn parse(&mut self) -> Result<Option<Request>, ProtocolError> {
        while self.parsed_bytes < MAX_PARSED_BYTES {
            let before = self.input.len();
            let Some(request) = self.parser.parse_any(&mut self.input)? else {
                break;
            };
            self.parsed_bytes += before - self.input.len();
            if !request.args.is_empty() {
                return Ok(Some(request));
            }
            self.parsed_bytes += EMPTY_REQUEST_BYTES;
            self.parser.recycle(request);
        }
        Ok(None)
    }

    /// Returns the next request. Returns `None` if it has not arrived completely, contains a
    /// password that must wait, or is left for the handler's next call.
    #[inline]
    pub fn take(&mut self) -> Option<Request> {
        if let Some((_, delay)) = &mut self.delayed {
            if delay.is_zero() {
                *delay = self.client.further_password_delay().unwrap_or_default();
            }
            let ready = self.delayed.take_if(|(_, delay)| delay.is_zero());
            return ready.map(|(request, _)| request);
        }
        match self.parse() {
            Ok(Some(request)) if first_secret_argument(&request.args).is_some() => {
                let Some(delay) = self.client.password_delay() else {
                    return Some(request);
                };
                self.delayed = Some((request, delay));
                None
            }
            Ok(request) => {
                self.taken += u32::from(request.is_some());
                request
            }
            Err(error) => {
                // Keep the error: the connection reports it after the replies to the earlier
                // requests.
                self.error = Some(error);
                None
            }
        }
    }

    /// Like [`Requests::take`], for a request that may outlive the connection. Copies the arguments
    /// if they would keep a much larger buffer in memory.
    pub fn take_detached(&mut self) -> Option<Request> {
        let mut request = self.take()?;
        let bytes = || request.args.iter().map(Bytes::len).sum::<usize>();
        if self.peak_bytes > 2 * MAX_READ_BYTES && bytes() < self.peak_bytes / 2 {
            for argument in &mut request.args {
                *argument = Bytes::copy_from_slice(argument);
            }
        }
        Some(request)
    }

    /// Returns keys that the next requests will probably read; `None` if no further request has
    /// arrived.
    #[inline]
    pub fn upcoming_keys(&self) -> Option<impl Iterator<Item = &[u8]>> {
        // The time of a look-up could show a client without the password whether a key exists.
        (!self.input.is_empty() && !self.is_restricted)
            .then(|| resp::peek_single_arguments(&self.input))
    }

    /// Takes back an executed request, so that the next request can use its memory.
    pub fn recycle(&mut self, request: Request) {
        self.parser.recycle(request);
    }

    /// Allows large requests. Call it when the client has authenticated.
    pub fn lift_restrictions(&mut self) {
        if self.is_restricted {
            self.parser.set_limits(self.client.clients.config.limits);
            self.is_restricted = false;
        }
    }
}

pub(crate) struct Connection<'a, S, H> {
    stream: S,
    handler: H,
    client: &'a Client,
    server: Arc<Server>,
    requests: Requests,
    output: Vec<u8>,
    read_size: ReadSize,
    excess: ExcessTime,
    /// Total excess time since the client closed the connection.
    time_after_close: Duration,
    /// Number of reads, and total size of the replies, before the client has authenticated.
    restricted_turns: usize,
    restricted_reply_bytes: usize,
}

impl<'a, S: AsyncRead + AsyncWrite + Unpin, H: Handler> Connection<'a, S, H> {
    /// Creates a connection whose handshake is complete.
    pub(crate) fn new(stream: S, handler: H, slot: &'a Slot) -> Self {
        let requests = Requests::new(Arc::clone(&slot.client));
        if !requests.is_restricted {
            slot.client.set_authenticated();
        }
        Self {
            client: &slot.client,
            stream,
            handler,
            requests,
            output: Vec::new(),
            read_size: ReadSize(IDLE_BUFFER_BYTES),
            excess: ExcessTime::default(),
            time_after_close: Duration::ZERO,
            restricted_turns: 0,
            restricted_reply_bytes: 0,
            server: Arc::clone(&slot.server),
        }
    }

    /// Serves the client until it closes the connection, the server stops, or an error occurs.
    pub(crate) async fn run(mut self) {
        let server = Arc::clone(&self.server);
        if let Err(error) = self.serve(pin!(server.stopped())).await {
            tracing::debug!(peer = %self.client.peer, %error, "connection closed");
        }
    }

    async fn serve(
        &mut self,
        mut stopped: Pin<&mut impl Future<Output = ()>>,
    ) -> Result<(), ConnectionError> {
        loop {
            self.report_memory();
            self.client.wait_for_memory().await;
            let (was_restricted, began) = (self.requests.is_restricted, coarse_time());
            let mut next = self
                .handler
                .handle(&mut self.requests, &mut self.output)
                .await;
            if was_restricted && !self.requests.is_restricted {
                self.client.set_authenticated();
            }
            let is_paused = std::mem::take(&mut self.requests.parsed_bytes) >= MAX_PARSED_BYTES;
            if next == Next::Read {
                next = self.finish_requests(is_paused);
            }
            if self.requests.is_restricted {
                self.restricted_reply_bytes += self.output.len();
                if self.restricted_reply_bytes >= UNAUTHENTICATED_REPLY_BYTES
                    || self.restricted_turns >= UNAUTHENTICATED_TURNS
                {
                    next = Next::Close;
                }
            }
            self.report_memory();
            let received = self.requests.input.len();
            self.excess.allow(std::mem::take(&mut self.requests.taken));
            if !self.output.is_empty() {
                self.send().await?;
            } else if !self.requests.is_restricted {
                self.check_abandoned(coarse_time() - began).await?;
            }
            // Requests that have arrived in the meantime may be the client's last ones.
            if next == Next::Read && self.requests.input.len() > received {
                next = Next::Again;
            }
            // Check this here as well: a client that sends requests without a pause must not
            // prevent the server from stopping.
            if self.server.stopping.load(Ordering::Relaxed) {
                next = Next::Close;
            }
            match next {
                Next::Read => {
                    if let Some((_, delay)) = &mut self.requests.delayed {
                        time::sleep(std::mem::take(delay)).await;
                    } else if self.client.is_throttled() {
                        // Any read can make TLS work, even if it returns no byte.
                        let turns = self.server.turns.clone();
                        if !Box::pin(turns.run(self.receive(stopped.as_mut()))).await? {
                            return Ok(());
                        }
                        self.restricted_turns += 1;
                    } else if !self.receive(stopped.as_mut()).await? {
                        return Ok(());
                    } else if self.requests.is_restricted {
                        self.restricted_turns += 1;
                        if self.restricted_turns > UNQUEUED_TURNS {
                            self.server.turns.wait().await;
                        } else {
                            tokio::task::yield_now().await;
                        }
                    }
                }
                Next::Again => tokio::task::yield_now().await,
                Next::Close => return Ok(self.linger().await?),
            }
        }
    }

    /// Does the work that must wait until the handler has executed all requests that it can take.
    /// Returns the next action. `is_paused` is true if requests may be left for the handler's
    /// next call.
    fn finish_requests(&mut self, is_paused: bool) -> Next {
        if self.requests.delayed.is_none() {
            self.requests.shrink();
        }
        if self.client.monitor.is_on() {
            self.client.take_monitor_lines(&mut self.output);
        }
        if let Some(error) = self.requests.error.take() {
            self.report(error);
            return Next::Close;
        }
        match self.client.closes_after_reply.load(Ordering::Relaxed) {
            true => Next::Close,
            false if is_paused => Next::Again,
            false => Next::Read,
        }
    }

    /// Fails if the client has gone and its requests take too long. `duration` is the time of a
    /// call of the handler that produced no replies. Without replies no write can fail, so only
    /// the end of the stream shows that the client has gone.
    async fn check_abandoned(&mut self, duration: Duration) -> Result<(), ConnectionError> {
        let Some(excess) = self.excess.spend(duration) else {
            return Ok(());
        };
        let limit = (excess.as_millis() as u64 * READ_AHEAD_BYTES_PER_MS).min(MAX_READ_AHEAD_BYTES);
        let (mut stream, input) = ((&mut self.stream).take(limit), &mut self.requests.input);
        let before = input.len();
        let finds_end = async {
            while stream.limit() > 0 {
                input.reserve(MAX_READ_BYTES);
                if let Ok(0) | Err(_) = stream.read_buf(input).await {
                    return true;
                }
            }
            false
        };
        if time::timeout(READ_AHEAD_TIMEOUT, finds_end).await == Ok(true) {
            self.time_after_close += excess;
        }
        count(&self.server.clients.stats.bytes_in, input.len() - before);
        if self.time_after_close > MAX_TIME_AFTER_CLOSE {
            Err(ConnectionError::Abandoned)
        } else {
            Ok(())
        }
    }

    /// Counts the buffers of this connection towards the memory budget.
    fn report_memory(&mut self) {
        let kept = self.output.capacity().min(BUSY_BUFFER_BYTES);
        let client = self.client;
        client.set_memory(Memory::Requests, self.requests.memory_bytes());
        client.set_memory(Memory::Replies, self.output.len().max(kept));
    }

    /// Appends the error reply for input that can't be parsed.
    fn report(&mut self, error: ProtocolError) {
        count(&self.server.clients.stats.protocol_errors, 1);
        if error == ProtocolError::Http
            && lock(&self.server.clients.http_log).allows(Instant::now())
        {
            tracing::warn!(
                peer = %self.client.peer,
                "HTTP request on the port for Redis clients, possibly an attack through a browser: connection closed"
            );
        }
        // Errors are encoded in the same way in every version of the protocol.
        error.to_reply().encode(Protocol::Resp2, &mut self.output);
    }

    /// Waits for bytes from the client, or for a message to it. Returns false at the end of the
    /// stream, or when the server stops.
    async fn receive(
        &mut self,
        stopped: Pin<&mut impl Future<Output = ()>>,
    ) -> Result<bool, ConnectionError> {
        let idle_timeout = self.server.clients.config.idle_timeout;
        let monitor = &self.client.monitor;
        let message = self.handler.next_message();
        let is_subscribed = message.is_some();
        let received = tokio::select! {
            biased;
            received = poll_fn(|context| self.poll_receive(context)) => received?,
            () = stopped => return Ok(false),
            () = monitor.line_added.notified(), if monitor.is_on() => return Ok(true),
            () = async { if let Some(event) = message { event.await } }, if is_subscribed => return Ok(true),
            () = timeout(idle_timeout), if !monitor.is_on() && !is_subscribed => return Err(ConnectionError::Idle),
        };
        Ok(received > 0)
    }

    /// Reads once from the client. Keeps no large buffer while the client is idle.
    fn poll_receive(&mut self, context: &mut Context<'_>) -> Poll<io::Result<usize>> {
        let limit = self.requests.read_limit();
        let Requests { parser, input, .. } = &mut self.requests;
        let is_between_requests = parser.is_between_requests(input);
        if is_between_requests {
            // This seldom allocates: it reuses the memory of earlier requests once they are
            // dropped.
            input.reserve(self.read_size.0);
        } else {
            parser.reserve(input);
        }
        let capacity = input.capacity() - input.len();
        match poll_read(&mut self.stream, input, limit, context) {
            Poll::Ready(received) => {
                let received = received?;
                self.read_size.adapt(received, capacity);
                count(&self.server.clients.stats.bytes_in, received);
                Poll::Ready(Ok(received))
            }
            Poll::Pending => {
                if is_between_requests {
                    if input.capacity() > IDLE_BUFFER_BYTES {
                        *input = BytesMut::new();
                    }
                    self.requests.peak_bytes = 0;
                }
                if self.output.capacity() > IDLE_BUFFER_BYTES {
                    self.output = Vec::new();
                }
                self.report_memory();
                Poll::Pending
            }
        }
    }

    /// Sends the collected replies. If the client does not read them, receives its next requests in
    /// the meantime.
    async fn send(&mut self) -> Result<(), ConnectionError> {
        let mut sent = 0;
        let (stream, output) = (&mut self.stream, &self.output);
        match poll_fn(|context| Poll::Ready(poll_send(stream, output, &mut sent, context))).await {
            Poll::Ready(result) => result?,
            Poll::Pending => self.send_and_receive(&mut sent).await?,
        }
        count(&self.server.clients.stats.bytes_out, sent);
        self.output.clear();
        if self.output.capacity() > BUSY_BUFFER_BYTES {
            self.output = Vec::new();
        }
        Ok(())
    }

    /// Waits until the client has accepted the replies from position `sent` on. Receives the
    /// client's next requests in the meantime: many clients write a whole pipeline before they
    /// read the first reply, so otherwise client and server would wait for each other.
    async fn send_and_receive(&mut self, sent: &mut usize) -> Result<(), ConnectionError> {
        let idle_timeout = self.server.clients.config.idle_timeout;
        let mut may_receive = !self.requests.is_restricted;
        loop {
            self.report_memory();
            self.client.wait_for_memory().await;
            let (stream, input) = (&mut self.stream, &mut self.requests.input);
            let (output, sent_before) = (&self.output, *sent);
            let progress = poll_fn(|context| {
                if let Poll::Ready(result) = poll_send(stream, output, sent, context) {
                    return Poll::Ready(result.map(|()| Progress::SentAll));
                }
                if *sent > sent_before {
                    return Poll::Ready(Ok(Progress::SentPart));
                }
                if !may_receive {
                    return Poll::Pending;
                }
                input.reserve(MAX_READ_BYTES);
                poll_read(stream, input, usize::MAX, context).map_ok(Progress::Received)
            });
            let progress = tokio::select! {
                biased;
                progress = progress => progress?,
                () = timeout(idle_timeout) => return Err(ConnectionError::Idle),
            };
            match progress {
                Progress::SentAll => return Ok(()),
                // The idle timeout begins again.
                Progress::SentPart => {}
                Progress::Received(0) => may_receive = false,
                Progress::Received(received) => {
                    count(&self.server.clients.stats.bytes_in, received);
                }
            }
        }
    }

    /// Ends the stream towards the client, then discards input until the client closes its side or
    /// [`LINGER_TIMEOUT`] is over.
    async fn linger(&mut self) -> io::Result<()> {
        self.stream.shutdown().await?;
        let (mut input, mut nowhere) = ((&mut self.stream).take(LINGER_BYTES), tokio::io::sink());
        let discard = tokio::io::copy(&mut input, &mut nowhere);
        let discard = Box::pin(self.server.turns.run(discard));
        // Ignore a timeout: the connection is closed anyway.
        let _ = time::timeout(LINGER_TIMEOUT, discard).await;
        Ok(())
    }
}

/// The time by which the requests of a connection exceed [`TIME_PER_REQUEST`].
#[derive(Default)]
struct ExcessTime {
    /// Time that the requests have not used yet. A handler may execute a request in a later call
    /// than it takes the request.
    allowed: Duration,
    unreported: Duration,
}

impl ExcessTime {
    fn allow(&mut self, requests: u32) {
        self.allowed = (self.allowed + requests * TIME_PER_REQUEST).min(MAX_TIME_AFTER_CLOSE);
    }

    /// Counts a call of the handler. Returns the excess time since the last result, once it reaches
    /// [`CHECK_INTERVAL`].
    fn spend(&mut self, duration: Duration) -> Option<Duration> {
        let excess = duration.saturating_sub(self.allowed);
        self.unreported += excess.max(duration / MIN_EXCESS_DIVISOR);
        self.allowed = self.allowed.saturating_sub(duration);
        (self.unreported >= CHECK_INTERVAL).then(|| std::mem::take(&mut self.unreported))
    }
}

/// The event that ended a wait for the client.
enum Progress {
    SentAll,
    SentPart,
    /// Number of bytes received; 0 at the end of the stream.
    Received(usize),
}

/// Buffer space for the next read, in bytes.
#[derive(Debug, PartialEq, Eq)]
struct ReadSize(usize);

impl ReadSize {
    /// Doubles the size if the last read filled the buffer, and halves it if most of the buffer
    /// stayed empty. The last read received `received` bytes; the buffer had space for `capacity`
    /// bytes.
    fn adapt(&mut self, received: usize, capacity: usize) {
        if received >= capacity {
            self.0 = (self.0 * 2).min(MAX_READ_BYTES);
        } else if received < self.0 / 4 {
            self.0 = (self.0 / 2).max(IDLE_BUFFER_BYTES);
        }
    }
}

/// Writes `output` from position `sent` on, and advances `sent`. Then flushes the stream, because
/// TLS keeps bytes that the socket did not accept.
fn poll_send<S: AsyncWrite + Unpin>(
    stream: &mut S,
    output: &[u8],
    sent: &mut usize,
    context: &mut Context<'_>,
) -> Poll<io::Result<()>> {
    while *sent < output.len() {
        match ready!(Pin::new(&mut *stream).poll_write(context, &output[*sent..]))? {
            0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
            written => *sent += written,
        }
    }
    Pin::new(stream).poll_flush(context)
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

fn count(counter: &AtomicU64, n: usize) {
    counter.fetch_add(n as u64, Ordering::Relaxed);
}

async fn timeout(after: Option<Duration>) {
    match after {
        Some(after) => time::sleep(after).await,
        None => pending().await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Clients, Config};

    #[test]
    fn wrong_passwords_delay_other_connections_of_the_address() {
        let config = Config {
            password: secrets::Secret::new(b"right"),
            ..Config::default()
        };
        let clients = Arc::new(Clients::new(config, Arc::default()));
        let client = |port: u16| {
            let addr = ([127, 0, 0, 1], port).into();
            Arc::new(Client::new(port.into(), addr, addr, Arc::clone(&clients)))
        };
        for port in 1..=5 {
            assert!(!client(port).check_password(b"default", b"wrong"));
        }
        for login in ["auth right", "HELLO 3 AUTH default right"] {
            let mut requests = Requests::new(client(6));
            requests
                .input
                .extend(format!("PING\n{login}\nPING\n").bytes());
            assert!(requests.take().is_some());
            assert_eq!([requests.take(), requests.take()], [None, None], "{login}");
        }
    }

    #[test]
    fn handler_gets_no_request_after_many_blank_lines_or_much_padding() {
        let clients = Arc::new(Clients::new(Config::default(), Arc::default()));
        let addr = ([127, 0, 0, 1], 1).into();
        let client = Arc::new(Client::new(1, addr, addr, clients));
        let padded = format!("PING{}\n", " ".repeat(60_000));
        for (line, count) in [("\n", 100_000), ("*0\r\n", 100_000), (&padded, 200)] {
            let mut requests = Requests::new(Arc::clone(&client));
            requests.input.extend(line.repeat(count).bytes());
            while requests.take().is_some() {}
            assert!(requests.input.len() > line.len() * count / 2);
        }
    }

    #[test]
    fn small_detached_request_does_not_keep_a_large_buffer() {
        let clients = Arc::new(Clients::new(Config::default(), Arc::default()));
        let addr = ([127, 0, 0, 1], 1).into();
        let mut requests = Requests::new(Arc::new(Client::new(1, addr, addr, clients)));
        let mut input = Vec::new();
        resp::encode_request(&[&b"ECHO"[..], &vec![0; 1 << 20]], &mut input);
        resp::encode_request(&["GET", "key"], &mut input);
        requests.input.extend_from_slice(&input);
        requests.memory_bytes();
        let buffer = requests.input.as_ptr_range();
        let mut is_in_buffer =
            || buffer.contains(&requests.take_detached().unwrap().args[1].as_ptr());
        assert_eq!([is_in_buffer(), is_in_buffer()], [true, false]);
    }

    #[test]
    fn excess_time_depends_on_the_time_per_request() {
        let total_ms = |requests, call_ms| {
            let mut excess = ExcessTime::default();
            let calls = (0..100).filter_map(|_| {
                excess.allow(requests);
                excess.spend(Duration::from_millis(call_ms))
            });
            calls.sum::<Duration>().as_millis()
        };
        assert_eq!(total_ms(1000, 500), 5000, "a tenth of the time");
        assert_eq!(total_ms(1, 251), 25_000);
        assert_eq!(total_ms(10, 260), 25_000);
    }

    #[test]
    fn read_buffer_grows_and_shrinks_with_the_received_data() {
        let mut size = ReadSize(IDLE_BUFFER_BYTES);
        for _ in 0..10 {
            let filled = size.0;
            size.adapt(filled, filled);
        }
        assert_eq!(size, ReadSize(MAX_READ_BYTES));
        size.adapt(MAX_READ_BYTES / 2, MAX_READ_BYTES);
        assert_eq!(size, ReadSize(MAX_READ_BYTES), "half full: no change");
        for _ in 0..10 {
            size.adapt(100, size.0);
        }
        assert_eq!(size, ReadSize(IDLE_BUFFER_BYTES));
    }
}
