//! `BatchCommands`: a stream in which TiKV's Go client sends most of its requests. Each request has
//! an id, and the replies may come in any order.

use bytes::Bytes;
use prost::Message;
use proto::tikv::tikvpb::{BatchCommandsRequest, BatchCommandsResponse};
use proto::tikv::{errorpb, kvrpcpb};
use tokio::sync::mpsc;
use tokio::task::{JoinError, JoinSet};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Request, Status, Streaming};

use crate::transport::client_memory::{self, Dispatcher};

/// Maximum number of requests of one stream that are in progress or whose replies are not sent yet.
/// Further requests wait.
const MAX_RUNNING: usize = 1024;
/// Memory of the task of one request. It stays allocated until the reply is collected, also if the
/// request was refused.
const TASK_BYTES: usize = 8 << 10;
/// Size in bytes at which no further reply is added to a message.
const MESSAGE_BYTES: usize = 64 << 10;

/// Field number of a request to the coprocessor.
const COPROCESSOR: usize = 22;

/// The replies of one stream.
pub(super) type Responses = ReceiverStream<Result<BatchCommandsResponse, Status>>;

/// Returns the method for the field number of a request (kvproto,
/// `tikvpb.BatchCommandsRequest.Request`).
fn method(field: usize) -> Option<&'static str> {
    Some(match field {
        1 => "/tikvpb.Tikv/KvGet",
        2 => "/tikvpb.Tikv/KvScan",
        3 => "/tikvpb.Tikv/KvPrewrite",
        4 => "/tikvpb.Tikv/KvCommit",
        6 => "/tikvpb.Tikv/KvCleanup",
        7 => "/tikvpb.Tikv/KvBatchGet",
        8 => "/tikvpb.Tikv/KvBatchRollback",
        9 => "/tikvpb.Tikv/KvScanLock",
        10 => "/tikvpb.Tikv/KvResolveLock",
        11 => "/tikvpb.Tikv/KvGC",
        12 => "/tikvpb.Tikv/KvDeleteRange",
        13 => "/tikvpb.Tikv/RawGet",
        14 => "/tikvpb.Tikv/RawBatchGet",
        15 => "/tikvpb.Tikv/RawPut",
        16 => "/tikvpb.Tikv/RawBatchPut",
        17 => "/tikvpb.Tikv/RawDelete",
        18 => "/tikvpb.Tikv/RawBatchDelete",
        19 => "/tikvpb.Tikv/RawScan",
        20 => "/tikvpb.Tikv/RawDeleteRange",
        21 => "/tikvpb.Tikv/RawBatchScan",
        COPROCESSOR => "/tikvpb.Tikv/Coprocessor",
        23 => "/tikvpb.Tikv/KvPessimisticLock",
        24 => "/tikvpb.Tikv/KVPessimisticRollback",
        25 => "/tikvpb.Tikv/KvCheckTxnStatus",
        26 => "/tikvpb.Tikv/KvTxnHeartBeat",
        33 => "/tikvpb.Tikv/KvCheckSecondaryLocks",
        _ => return None,
    })
}

/// Starts to execute the requests of a stream, and returns their replies.
pub(super) fn serve(
    request: Request<Streaming<BatchCommandsRequest>>,
) -> Result<Responses, Status> {
    let dispatcher = request.extensions().get::<Dispatcher>().cloned();
    let dispatcher =
        dispatcher.ok_or_else(|| Status::permission_denied("BatchCommands is only for clients"))?;

    let (sender, receiver) = mpsc::channel(1);
    tokio::spawn(async move {
        let result = tokio::select! {
            result = answer_all(&dispatcher, request.into_inner(), &sender) => result,
            () = sender.closed() => Ok(()),
        };
        if let Err(status) = result {
            // Sending fails only if the client has gone.
            let _ = sender.send(Err(status)).await;
        }
    });
    Ok(ReceiverStream::new(receiver))
}

/// The reply to one request.
struct Reply {
    id: u64,
    field: usize,
    message: Bytes,
}

/// Executes requests until the client ends the stream. Each request has a task, so that it releases
/// its latches even if the client does not read.
async fn answer_all(
    dispatcher: &Dispatcher,
    mut messages: Streaming<BatchCommandsRequest>,
    sender: &mpsc::Sender<Result<BatchCommandsResponse, Status>>,
) -> Result<(), Status> {
    let mut running = JoinSet::new();
    let mut waiting = Vec::new().into_iter().zip(Vec::<Bytes>::new());
    let mut is_open = true;
    while is_open || !running.is_empty() {
        while waiting.len() > 0 && running.len() < MAX_RUNNING {
            let memory = dispatcher.reserve(TASK_BYTES);
            // Without memory, the stream continues with one request at a time.
            if memory.is_none() && !running.is_empty() {
                break;
            }
            let Some((id, request)) = waiting.next() else {
                break;
            };
            running.spawn(answer(dispatcher, id, &request, memory)?);
        }

        tokio::select! {
            message = messages.message(), if is_open && waiting.len() == 0 && running.len() < MAX_RUNNING => match message? {
                Some(message) => waiting = message.request_ids.into_iter().zip(message.requests),
                None => is_open = false,
            },
            Some(first) = running.join_next() => {
                let Ok(permit) = sender.reserve().await else { break };
                permit.send(Ok(collect(first, &mut running)?));
            }
        }
    }
    Ok(())
}

/// Returns a future that executes one request. Its result keeps `memory`, the reservation for its
/// task.
fn answer<M>(
    dispatcher: &Dispatcher,
    id: u64,
    request: &[u8],
    memory: M,
) -> Result<impl Future<Output = (Reply, M)> + use<M>, Status> {
    let (field, message) = client_memory::fields(request).next().unwrap_or_default();
    if !(1..=255).contains(&field) {
        return Err(Status::invalid_argument(
            "a request in BatchCommands has no method",
        ));
    }

    let call = method(field).map(|path| dispatcher.call(path, message));
    Ok(async move {
        let result = match call {
            Some(call) => call.await,
            None => Err(client_memory::unimplemented(&format!(
                "request {field} of BatchCommands"
            ))),
        };
        let message = result.unwrap_or_else(|status| failure(field, &status));
        (Reply { id, field, message }, memory)
    })
}

/// Encodes a failure as a reply with a region error, which is field 1 of all replies except the
/// coprocessor's. A stream has no status for a single request.
fn failure(field: usize, status: &Status) -> Bytes {
    if field == COPROCESSOR {
        let mut other_error = Vec::new();
        prost::encoding::string::encode(4, &status.message().to_owned(), &mut other_error);
        return other_error.into();
    }

    let is_busy = status.code() == Code::ResourceExhausted;
    let is_temporary = is_busy
        || matches!(
            status.code(),
            Code::Unavailable | Code::Unknown | Code::Cancelled
        );
    let reply = kvrpcpb::GcResponse {
        region_error: Some(errorpb::Error {
            message: status.message().to_owned(),
            server_is_busy: is_busy.then(errorpb::ServerIsBusy::default),
            // The Go client passes this kind of region error to the application with its message.
            // After a message alone, it would retry.
            raft_entry_too_large: (!is_temporary).then(errorpb::RaftEntryTooLarge::default),
            ..errorpb::Error::default()
        }),
        error: None,
    };
    reply.encode_to_vec().into()
}

/// A reply in the format of the stream. It keeps the original reply, which counts towards the
/// memory budget.
struct Counted {
    encoded: Vec<u8>,
    _original: Bytes,
}

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        &self.encoded
    }
}

/// Returns one message with the reply `first` and other replies that are ready.
fn collect<M: 'static>(
    first: Result<(Reply, M), JoinError>,
    running: &mut JoinSet<(Reply, M)>,
) -> Result<BatchCommandsResponse, Status> {
    let mut response = BatchCommandsResponse::default();
    let mut next = Some(first);
    let mut bytes = 0;

    while let Some(reply) = next {
        let (reply, _memory) = reply.map_err(|error| Status::internal(error.to_string()))?;
        let mut encoded = Vec::with_capacity(reply.message.len() + 8);
        prost::encoding::bytes::encode(reply.field as u32, &reply.message, &mut encoded);
        bytes += encoded.len();
        response.request_ids.push(reply.id);
        response.responses.push(Bytes::from_owner(Counted {
            encoded,
            _original: reply.message,
        }));

        if bytes >= MESSAGE_BYTES {
            break;
        }
        next = running.try_join_next();
    }
    Ok(response)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::services::tikv::failure::Failure;

    #[test]
    fn only_permanent_failures_tell_the_client_not_to_retry() {
        for (status, is_permanent) in [
            (Failure::ReplyTooLong.into(), true),
            (Failure::Broken("a value is missing".into()).into(), true),
            (client_memory::unimplemented("request 5"), true),
            (Status::resource_exhausted("no memory"), false),
            (Status::cancelled("closed"), false),
        ] {
            let reply = kvrpcpb::RawScanResponse::decode(failure(19, &status)).unwrap();
            let error = reply.region_error.unwrap();
            assert_eq!(
                error.raft_entry_too_large.is_some(),
                is_permanent,
                "{status}"
            );
            assert_eq!(error.message, status.message());
        }
    }
}
