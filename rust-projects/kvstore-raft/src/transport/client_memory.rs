//! Counts the memory of a client's request and of its reply, from the first received byte until the
//! last byte is sent.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::task::{Context, Poll, ready};

use axum::body::Body;
use axum::extract::Request;
use axum::http::Uri;
use axum::response::Response;
use bytes::{Buf, Bytes, BytesMut};
use hyper::body::{Body as HttpBody, Frame};
use proto::tikv::kvrpcpb::KeyError;
use tonic::Status;
use tower::ServiceExt;

/// Memory of a request without its messages: the task, the headers and tonic's buffers.
const REQUEST_BYTES: usize = 24 << 10;
/// Upper bound on the memory of a decoded protobuf field, without its content.
const ITEM_BYTES: usize = 192;
/// A gRPC message begins with a flag and its length in four bytes.
const PREFIX_BYTES: usize = 5;
/// The gRPC status code of a method that does not exist, as it appears in a header.
const UNIMPLEMENTED: &str = "12";

type NextFrame = Option<Result<Frame<Bytes>, axum::Error>>;

/// The memory that the requests and replies of all TiKV clients share.
pub(crate) struct Budget {
    max_bytes: usize,
    used_bytes: AtomicUsize,
}

impl Budget {
    pub(crate) fn new(max_bytes: usize) -> Arc<Self> {
        Arc::new(Self {
            max_bytes,
            used_bytes: AtomicUsize::new(0),
        })
    }

    /// Requests get only three quarters of the memory, so that there is room for their replies.
    fn for_request(self: &Arc<Self>, bytes: usize) -> Result<Reservation, Status> {
        self.reserve(bytes, self.max_bytes / 4 * 3)
    }

    fn for_reply(self: &Arc<Self>, bytes: usize) -> Result<Reservation, Status> {
        self.reserve(bytes, self.max_bytes)
    }

    fn reserve(self: &Arc<Self>, bytes: usize, limit: usize) -> Result<Reservation, Status> {
        let reservation = Reservation {
            budget: Arc::clone(self),
            limit,
            bytes: AtomicUsize::new(0),
        };
        reservation.raise(bytes).map(|()| reservation)
    }
}

/// A part of the [`Budget`]. Dropping it returns the memory.
struct Reservation {
    budget: Arc<Budget>,
    /// This reservation cannot raise the used bytes of the budget above this number.
    limit: usize,
    bytes: AtomicUsize,
}

impl Reservation {
    /// Raises the reservation to at least `bytes`.
    fn raise(&self, bytes: usize) -> Result<(), Status> {
        let more = bytes.saturating_sub(self.bytes.load(Relaxed));
        let used = &self.budget.used_bytes;
        if more > 0 && used.fetch_add(more, Relaxed) + more > self.limit {
            used.fetch_sub(more, Relaxed);
            return Err(Status::resource_exhausted(
                "TiKV clients use too much memory: send fewer or smaller requests at once, or raise --max-client-memory-mib",
            ));
        }
        self.bytes.fetch_add(more, Relaxed);
        Ok(())
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.budget
            .used_bytes
            .fetch_sub(*self.bytes.get_mut(), Relaxed);
    }
}

/// Passes a request to `routes`.
///
/// The request is counted at once, not when the returned future is first polled.
///
/// # Errors
/// There is no memory for the request.
pub(super) fn answer(
    routes: axum::Router,
    mut request: Request,
    budget: &Arc<Budget>,
) -> Result<impl Future<Output = Response> + use<>, Status> {
    let reservation = Arc::new(budget.for_request(REQUEST_BYTES)?);
    let method = match request.uri().path() {
        "/pdpb.PD/Tso" => Method::Timestamps,
        "/pdpb.PD/QueryRegion" => Method::Regions,
        "/tikvpb.Tikv/BatchCommands" => Method::Batch,
        "/tikvpb.Tikv/RawBatchPut" => Method::PutPairs,
        "/tikvpb.Tikv/KvPrewrite" => Method::Prewrite,
        _ => Method::Other,
    };
    if method == Method::Batch {
        request.extensions_mut().insert(Dispatcher {
            routes: routes.clone(),
            budget: Arc::clone(budget),
        });
    }

    let uri = request.uri().clone();
    let request = request.map(|body| RequestBody {
        body,
        method,
        buffer: BytesMut::new(),
        reservation: Arc::clone(&reservation),
    });

    let budget = Arc::clone(budget);
    Ok(async move {
        let Ok(mut response) = routes.oneshot(request).await;
        // tonic gives no message for a method that does not exist.
        if response
            .headers()
            .get(Status::GRPC_STATUS)
            .is_some_and(|code| code == UNIMPLEMENTED)
        {
            response = unimplemented(uri.path()).into_http();
        }

        let mut response = response.map(|body| ReplyBody {
            body,
            first: None,
            budget,
            _request: reservation,
        });
        let reply = response.body_mut();
        // Count the reply now. The HTTP server may not ask for it while the client does not read.
        if !method.is_stream() && !reply.is_end_stream() {
            reply.first =
                std::future::poll_fn(|context| Pin::new(&mut *reply).poll_frame(context)).await;
        }
        response.map(Body::new)
    })
}

/// Returns the error for a method that this node does not have.
pub(crate) fn unimplemented(method: &str) -> Status {
    Status::unimplemented(format!(
        "kvs-node does not support {method}: docs/store/tikv.md lists the supported requests"
    ))
}

/// Executes the requests of a `BatchCommands` stream as if the client had sent each of them
/// separately, with the same limits.
#[derive(Clone)]
pub(crate) struct Dispatcher {
    routes: axum::Router,
    budget: Arc<Budget>,
}

impl Dispatcher {
    /// Counts `bytes` as memory of requests until the result is dropped. Returns `None` if there is
    /// no room for them.
    pub(crate) fn reserve(&self, bytes: usize) -> Option<impl Send + use<>> {
        self.budget.for_request(bytes).ok()
    }

    /// Calls the gRPC method `path` with an encoded message, and returns the encoded reply. The
    /// message is counted at once, and the reply until it is dropped.
    pub(crate) fn call(
        &self,
        path: &'static str,
        message: &[u8],
    ) -> impl Future<Output = Result<Bytes, Status>> + use<> {
        let started = self.budget.for_request(message.len()).and_then(|waiting| {
            let body = [&[0][..], &(message.len() as u32).to_be_bytes(), message].concat();
            let mut request = Request::new(Body::from(body));
            *request.uri_mut() = Uri::from_static(path);
            Ok((waiting, answer(self.routes.clone(), request, &self.budget)?))
        });

        async move {
            let (waiting, response) = started?;
            let response = response.await;
            drop(waiting);
            if let Some(status) = Status::from_header_map(response.headers()) {
                return Err(status);
            }

            let reply = axum::body::to_bytes(response.into_body(), usize::MAX).await;
            let reply = reply.ok().filter(|reply| reply.len() >= PREFIX_BYTES);
            let reply = reply
                .ok_or_else(|| Status::resource_exhausted("there is no memory for the reply"))?;
            Ok(reply.slice(PREFIX_BYTES..))
        }
    }
}

/// The gRPC methods that need special treatment.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Method {
    Timestamps,
    Regions,
    Batch,
    PutPairs,
    Prewrite,
    Other,
}

impl Method {
    /// Returns true if the client may wait for the headers of the reply before it sends the first
    /// message.
    fn is_stream(self) -> bool {
        matches!(self, Self::Timestamps | Self::Regions | Self::Batch)
    }
}

/// The body of a request. It passes on only complete messages, after it has reserved the memory to
/// decode them. A stream of messages keeps the reservation of its largest message, because tonic
/// keeps its buffer.
struct RequestBody {
    body: Body,
    method: Method,
    buffer: BytesMut,
    reservation: Arc<Reservation>,
}

impl RequestBody {
    /// Takes the next message with its prefix from the buffer; `None` if it is incomplete.
    fn take_message(&mut self) -> Result<Option<Bytes>, Status> {
        let Some(mut length) = self.buffer.get(1..PREFIX_BYTES) else {
            return Ok(None);
        };
        let end = (length.get_u32() as usize).saturating_add(PREFIX_BYTES);

        let message = self.buffer.get(PREFIX_BYTES..end);
        let decoded = message.map_or(0, |message| decoded_bytes(message, self.method));
        self.reservation
            .raise(REQUEST_BYTES + self.buffer.len() + decoded)?;

        Ok(match self.buffer.len().checked_sub(end) {
            None => None,
            Some(0) => Some(std::mem::take(&mut self.buffer).freeze()),
            Some(_) => Some(self.buffer.split_to(end).freeze()),
        })
    }
}

impl HttpBody for RequestBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<NextFrame> {
        loop {
            if let Some(message) = self.take_message().map_err(axum::Error::new)? {
                return Poll::Ready(Some(Ok(Frame::data(message))));
            }
            let frame = ready!(Pin::new(&mut self.body).poll_frame(context)?);
            match frame.as_ref().and_then(Frame::data_ref) {
                Some(data) => self.buffer.extend_from_slice(data),
                None => return Poll::Ready(frame.map(Ok)),
            }
        }
    }
}

/// Estimates the memory that decoding adds to a message. An empty element of a list takes two bytes
/// in the message, but up to a kilobyte after decoding.
fn decoded_bytes(message: &[u8], method: Method) -> usize {
    let of_field = |(number, content): (usize, &[u8])| match (number, method) {
        // The requests in a batch are decoded and counted later, one by one.
        (1, Method::Batch) => ITEM_BYTES,
        // Field 1 of a request is its context, which contains lists of numbers. The other fields
        // are lists of numbers themselves.
        (1, _)
        | (2, Method::Batch)
        | (3, Method::Regions)
        | (6, Method::PutPairs)
        | (7 | 100, Method::Prewrite) => content.len().max(1) * size_of::<u64>(),
        // Field 1 of a pair is an error, which contains further lists. Regular clients omit it.
        (2, Method::PutPairs) => {
            let errors = fields(content).filter(|&(number, _)| number == 1);
            let errors = errors.map(|(_, error)| size_of::<KeyError>() + error.len() * ITEM_BYTES);
            ITEM_BYTES + errors.sum::<usize>()
        }
        _ => ITEM_BYTES,
    };
    fields(message).map(of_field).sum()
}

/// Returns the number and the content of each field of a protobuf message, up to the first invalid
/// field. Varints have no content.
pub(crate) fn fields(mut message: &[u8]) -> impl Iterator<Item = (usize, &[u8])> {
    std::iter::from_fn(move || {
        message.first()?;
        let mut varint = || prost::decode_length_delimiter(&mut message).ok();
        let tag = varint()?;
        // The lowest three bits are the wire type: https://protobuf.dev/programming-guides/encoding/
        let length = match tag & 7 {
            0 => varint().map(|_| 0)?,
            1 => 8,
            2 => varint()?,
            5 => 4,
            _ => 0,
        };
        Some((tag >> 3, message.split_off(..length)?))
    })
}

/// The body of a reply. Each part has a reservation until it is sent.
struct ReplyBody {
    body: Body,
    first: NextFrame,
    budget: Arc<Budget>,
    _request: Arc<Reservation>,
}

struct ReplyPart {
    data: Bytes,
    _reservation: Reservation,
}

impl AsRef<[u8]> for ReplyPart {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

impl HttpBody for ReplyBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<NextFrame> {
        if self.first.is_some() {
            return Poll::Ready(self.first.take());
        }

        let mut frame = ready!(Pin::new(&mut self.body).poll_frame(context)?);
        if let Some(data) = frame.as_mut().and_then(Frame::data_mut) {
            // Even a small part can keep a whole buffer of tonic in memory.
            let reservation = self.budget.for_reply(data.len() + REQUEST_BYTES / 2);
            let part = ReplyPart {
                data: std::mem::take(data),
                _reservation: reservation.map_err(axum::Error::new)?,
            };
            *data = Bytes::from_owner(part);
        }
        Poll::Ready(frame.map(Ok))
    }

    fn is_end_stream(&self) -> bool {
        self.first.is_none() && self.body.is_end_stream()
    }
}

#[cfg(test)]
mod tests {
    use axum::body::to_bytes;

    use super::*;

    const MAX_BYTES: usize = 1 << 20;

    /// Sends `content` as a message of `length` bytes to a service that returns it. Returns the
    /// reply; `None` if it is refused.
    async fn echo(budget: &Arc<Budget>, length: u32, content: &[u8]) -> Option<Body> {
        let routes = axum::Router::new().fallback(async |body: Bytes| body);
        let body = [&[0], &length.to_be_bytes()[..], content].concat();
        let request = Request::post("/tikvpb.Tikv/RawBatchPut").body(body.into());
        let reply = answer(routes, request.unwrap(), budget).ok()?.await;
        reply.status().is_success().then(|| reply.into_body())
    }

    #[tokio::test]
    async fn incomplete_messages_and_decoded_lists_are_counted() {
        let budget = &Budget::new(MAX_BYTES);
        assert!(echo(budget, u32::MAX, &vec![0; MAX_BYTES]).await.is_none());
        let empty_pairs = [0x12, 0].repeat(6000);
        assert!(echo(budget, 12_000, &empty_pairs).await.is_none());
        let empty_errors = [0x12, 2, 0x0a, 0].repeat(1500);
        assert!(echo(budget, 6000, &empty_errors).await.is_none());
        // A list of 2^17 TTLs, each encoded in one byte.
        let ttls = [&[0x32, 0x80, 0x80, 8][..], &vec![0; 1 << 17]].concat();
        assert!(echo(budget, 4 + (1 << 17), &ttls).await.is_none());
        assert!(echo(budget, 60, &empty_pairs[..60]).await.is_some());
    }

    #[tokio::test]
    async fn reply_is_counted_until_it_is_sent() {
        let budget = &Budget::new(MAX_BYTES);
        let content = vec![0xff; 400_000];
        let ask = || echo(budget, 400_000, &content);
        let unsent = to_bytes(ask().await.unwrap(), MAX_BYTES).await.unwrap();
        assert!(ask().await.is_none());
        drop(unsent);
        assert!(ask().await.is_some());
    }
}
