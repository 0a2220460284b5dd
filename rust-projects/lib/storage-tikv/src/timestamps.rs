//! Gets the timestamps of all transactions through one stream of the placement driver.
//!
//! One request asks for the timestamps of all callers that are waiting. A caller that arrives later
//! waits for the next request: the reply in progress may be older than a commit that this caller
//! has already seen.

use percolator::{LOGICAL_BITS, Timestamp};
use proto::tikv::pdpb::{self as pd, pd_client::PdClient};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::transport::Channel;

use crate::retry::{ATTEMPT_TIMEOUT, Attempt, Failure, check_header, within};

/// Maximum number of timestamps in one request.
const MAX_COUNT: usize = 1024;

/// A timestamp that the placement driver has issued.
#[derive(Clone, Copy)]
pub(crate) struct IssuedTimestamp {
    pub(crate) timestamp: Timestamp,
    /// The cluster's Unix time minus the time in the timestamp, in milliseconds.
    pub(crate) unix_offset_ms: i64,
}

type Caller = oneshot::Sender<Attempt<IssuedTimestamp>>;

/// The handle of a stream. The stream ends after its first failure, or when all handles are
/// dropped.
#[derive(Clone)]
pub(crate) struct TimestampStream(mpsc::UnboundedSender<Caller>);

impl TimestampStream {
    /// Starts the task that sends the requests to `driver`.
    pub(crate) fn start(driver: PdClient<Channel>, header: Option<pd::RequestHeader>) -> Self {
        let (sender, callers) = mpsc::unbounded_channel();
        tokio::spawn(serve(driver, header, callers));
        Self(sender)
    }

    /// Returns a timestamp that the placement driver has issued after this call began.
    pub(crate) async fn next(&self) -> Attempt<IssuedTimestamp> {
        let (caller, answer) = oneshot::channel();
        // If the stream has ended, `caller` is dropped.
        let _ = self.0.send(caller);
        answer.await.unwrap_or_else(|_| Err(no_timestamp()))
    }
}

fn no_timestamp() -> Failure {
    Failure::Temporary("the placement driver sent no timestamp".into())
}

/// Answers `callers` in batches, until a request fails or all handles are dropped.
async fn serve(
    mut driver: PdClient<Channel>,
    header: Option<pd::RequestHeader>,
    mut callers: mpsc::UnboundedReceiver<Caller>,
) {
    let (requests, receiver) = mpsc::unbounded_channel();
    let mut unopened = Some(receiver);
    let mut replies = None;
    let mut batch = Vec::new();

    while callers.recv_many(&mut batch, MAX_COUNT).await > 0 {
        let count = batch.len() as u32;
        // If the stream is closed, its replies contain the reason.
        let _ = requests.send(pd::TsoRequest {
            header,
            count,
            dc_location: "global".into(),
        });

        let exchange = async {
            // TiKV's placement driver accepts a stream only after its first request.
            if let Some(receiver) = unopened.take() {
                let opened = driver.tso(UnboundedReceiverStream::new(receiver)).await?;
                replies = Some(opened.into_inner());
            }

            let reply = replies.as_mut().ok_or_else(no_timestamp)?.message().await?;
            check_header(reply.as_ref().and_then(|reply| reply.header.as_ref()))?;
            let complete = reply.filter(|reply| reply.count == count);
            let complete = complete.ok_or_else(no_timestamp)?;

            let last = complete.timestamp.ok_or_else(no_timestamp)?;
            let last =
                (last.physical.cast_unsigned() << LOGICAL_BITS) + last.logical.cast_unsigned();
            Ok(IssuedTimestamp {
                timestamp: Timestamp(last),
                unix_offset_ms: complete.unix_offset_ms,
            })
        };
        let last = within(Instant::now() + ATTEMPT_TIMEOUT, exchange).await;

        // The reply contains only the last of the timestamps, so count backwards.
        for (caller, distance) in batch.drain(..).rev().zip(0..) {
            let issued = last.clone().map(|last| IssuedTimestamp {
                timestamp: Timestamp(last.timestamp.0.saturating_sub(distance)),
                ..last
            });
            // The caller may have given up.
            let _ = caller.send(issued);
        }
        if last.is_err() {
            return;
        }
    }
}
