//! Transfer of snapshots. The sender reads from its engine as fast as the peer receives, and the
//! receiver writes to an engine beside the one in use. Neither keeps more than a few MiB in memory.

use std::error::Error;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use bytes::Bytes;
use proto::peer as pb;
use proto::peer::peer_client::PeerClient;
use raft::SnapshotMeta;
use replica::{CHUNK_BYTES, ReceivedSnapshot, Snapshot, SnapshotReceiver, StateMachineError};
use storage::pool::{MemoryPool, Part, Pressure};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Status, Streaming};

use super::cluster_state::Shared;
use crate::data_dir::engines::StateDirs;
use crate::system::on_new_thread;

/// Maximum number of received chunks that wait for the disk. They keep the sender busy while the
/// receiver syncs.
const RECEIVE_QUEUE: usize = 32;
/// Time without a chunk after which the receiver aborts a transfer.
const STALLED: Duration = Duration::from_secs(30);
/// Time for which the sender waits for the receiver's disk. It is long, because every transfer
/// would fail if one sync took longer. HTTP/2 pings detect a dead receiver much earlier.
const DISK_TIMEOUT: Duration = Duration::from_secs(600);
/// Time within which a peer must begin to send a requested snapshot.
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);
/// Interval at which the reader of a snapshot checks the node's memory.
const MEMORY_INTERVAL: Duration = Duration::from_millis(10);
/// Growth of a full index, in bytes, from which an open snapshot counts as its cause.
const MIN_GROWTH_BYTES: u64 = 1 << 20;

const FULL_FOLLOWER: &str = "a backup or snapshot was cancelled, because this follower needs the \
    memory of the keys that have changed since it began: back up the leader or to a faster disk, or raise --max-memory";

/// The chunks of a snapshot that is being read.
pub(crate) type Pieces = mpsc::Receiver<Result<Bytes, Status>>;

/// Reads a snapshot a few chunks ahead of the consumer. Ends with an error when `memory_is_needed`
/// completes.
pub(crate) fn pieces(
    snapshot: Snapshot,
    memory_is_needed: impl Future<Output = ()> + Send + 'static,
) -> Pieces {
    let (pieces, receiver) = mpsc::channel(1);
    tokio::spawn(async move {
        let result = tokio::select! {
            result = read(snapshot, &pieces) => result,
            () = memory_is_needed => {
                tracing::warn!("{FULL_FOLLOWER}");
                Err(Status::resource_exhausted(FULL_FOLLOWER))
            }
        };
        if let Err(status) = result {
            let _ = pieces.send(Err(status)).await;
        }
    });
    receiver
}

/// Passes the chunks to `pieces`. They are read on a separate thread, which closes the snapshot if
/// this future is dropped.
async fn read(
    snapshot: Snapshot,
    pieces: &mpsc::Sender<Result<Bytes, Status>>,
) -> Result<(), Status> {
    let (sender, mut chunks) = mpsc::channel(1);
    let reader = on_new_thread(move || {
        for chunk in snapshot.chunks(CHUNK_BYTES) {
            if sender.blocking_send(chunk).is_err() {
                return;
            }
        }
    });

    while let Ok(slot) = pieces.reserve().await {
        let Some(chunk) = chunks.recv().await else {
            break;
        };
        slot.send(chunk.map_err(|error| Status::internal(error.to_string())));
    }

    drop(chunks);
    reader
        .await
        .map_err(|error| Status::internal(error.to_string()))
}

/// Waits until this node follows a leader, and needs the memory that open snapshots keep. A leader
/// would refuse writes, but a follower must take its leader's entries and snapshots.
pub(crate) async fn wait_for_full_follower(shared: Shared, states: Weak<OnceLock<StateDirs>>) {
    let mut first_bytes = None;
    loop {
        if let Some(states) = states.upgrade().and_then(|states| states.get().cloned()) {
            let first_bytes = *first_bytes.get_or_insert(states.memory().used(Part::Index));
            let is_full = has_filled(states.memory(), first_bytes) && follows(&shared);
            if is_full || states.is_being_replaced() {
                return;
            }
        }
        tokio::time::sleep(MEMORY_INTERVAL).await;
    }
}

/// Returns true if the index has grown from `first_bytes`, and may not grow any further. If it was
/// too large from the start, closing a snapshot frees nothing.
fn has_filled(memory: &MemoryPool, first_bytes: u64) -> bool {
    memory.pressure() == Pressure::Exhausted
        && memory.used(Part::Index) > first_bytes + MIN_GROWTH_BYTES
}

fn follows(shared: &Shared) -> bool {
    let view = shared.read();
    let leader = view.leadership.leader;
    leader.is_some_and(|leader| leader != view.identity.node)
}

/// Sends a snapshot to a peer, together with the Raft message that announces it.
pub(crate) async fn send(
    mut client: PeerClient<Channel>,
    message: pb::Message,
    snapshot: Snapshot,
) -> Result<(), Status> {
    let (stream, receiver) = mpsc::channel(1);
    tokio::select! {
        ended = client.snapshot(ReceiverStream::new(receiver)) => ended.map(|_| ()),
        stalled = feed(stream, message, snapshot) => Err(stalled),
    }
}

/// Passes the chunks to the stream. Completes only if the transfer has failed or stalled, and
/// returns the error.
async fn feed(stream: mpsc::Sender<pb::Chunk>, message: pb::Message, snapshot: Snapshot) -> Status {
    let mut message = Some(message);
    let mut pieces = pieces(snapshot, std::future::pending());
    while let Some(piece) = pieces.recv().await {
        let data = match piece {
            Ok(data) => data,
            Err(status) => return status,
        };
        let chunk = pb::Chunk {
            message: message.take(),
            data,
        };
        match tokio::time::timeout(DISK_TIMEOUT, stream.send(chunk)).await {
            Ok(Ok(())) => {}
            // The gRPC call has ended, and its result contains the reason.
            Ok(Err(_)) => break,
            Err(_) => return Status::deadline_exceeded("the peer stopped receiving the snapshot"),
        }
    }

    drop(stream);
    // The peer still has to sync the data to its disk.
    tokio::time::sleep(DISK_TIMEOUT).await;
    Status::deadline_exceeded("the peer did not confirm the snapshot in time")
}

/// Receives a snapshot and writes it to an engine beside the one in use. `first` is the data of the
/// first chunk, which has already arrived.
pub(crate) async fn receive(
    states: StateDirs,
    snapshot: SnapshotMeta,
    first: Bytes,
    chunks: Streaming<pb::Chunk>,
) -> Result<ReceivedSnapshot, Status> {
    let receiving = on_disk(move || {
        let mut receiving = SnapshotReceiver::new(states.stage()?, &snapshot);
        receiving.take(&first)?;
        Ok(receiving)
    })
    .await?;
    receive_rest(receiving, chunks).await
}

/// Asks a peer for a snapshot, and writes it to an engine beside the one in use.
pub(super) async fn fetch(
    mut client: PeerClient<Channel>,
    request: pb::FetchRequest,
    states: StateDirs,
) -> Result<ReceivedSnapshot, Status> {
    let response = tokio::time::timeout(FETCH_TIMEOUT, client.fetch(request)).await;
    let response = response.map_err(|_| Status::deadline_exceeded("the node did not answer"))??;
    let receiving = on_disk(move || Ok(SnapshotReceiver::unannounced(states.stage()?))).await?;
    receive_rest(receiving, response.into_inner()).await
}

/// Writes the remaining chunks on one thread, while the next ones arrive.
async fn receive_rest(
    mut receiving: SnapshotReceiver,
    chunks: Streaming<pb::Chunk>,
) -> Result<ReceivedSnapshot, Status> {
    let (queue, mut arrived) = mpsc::channel::<Bytes>(RECEIVE_QUEUE);
    let writing = on_disk(move || {
        while let Some(data) = arrived.blocking_recv() {
            receiving.take(&data)?;
        }
        receiving.finish()
    });

    // If the stream breaks, the writer only sees an incomplete snapshot, but not the cause.
    let (forwarded, written) = tokio::join!(forward(chunks, queue), writing);
    forwarded.and(written)
}

/// Passes the data of `chunks` to `queue`, until the stream ends or the writer has failed.
async fn forward(
    mut chunks: Streaming<pb::Chunk>,
    queue: mpsc::Sender<Bytes>,
) -> Result<(), Status> {
    while let Ok(slot) = queue.reserve().await {
        let chunk = tokio::select! {
            chunk = tokio::time::timeout(STALLED, chunks.message()) => chunk,
            () = queue.closed() => break,
        };
        let chunk = chunk
            .map_err(|_| Status::deadline_exceeded("the sender stopped sending the snapshot"))?;
        let Some(chunk) = chunk? else { break };
        slot.send(chunk.data);
    }
    Ok(())
}

/// Runs `work`, which accesses the disk, on another thread.
async fn on_disk<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, StateMachineError> + Send + 'static,
) -> Result<T, Status> {
    let done = on_new_thread(work).await;
    let done = done.map_err(|error| Status::internal(error.to_string()))?;
    done.map_err(|error| match error {
        StateMachineError::Snapshot(_) => Status::data_loss(error.to_string()),
        StateMachineError::Engine(error @ storage::Error::DiskFull { .. }) => {
            let mut status = Status::resource_exhausted(error.to_string());
            status.set_source(Arc::new(error));
            status
        }
        _ => Status::internal(error.to_string()),
    })
}

/// Returns whether a transfer failed because this node's disk is full. The code of `status` does
/// not tell this, because it can come from the peer.
pub(super) fn is_disk_full(status: &Status) -> bool {
    let cause = status.source().and_then(|cause| cause.downcast_ref());
    matches!(cause, Some(storage::Error::DiskFull { .. }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn index_that_was_too_large_before_cancels_no_backup() {
        let memory = Arc::new(MemoryPool::default());
        memory.set_ceilings(storage::pool::Ceilings {
            total: 200 << 20,
            resident: 160 << 20,
        });
        let index = memory.reserve(Part::Index);

        index.resize(150 << 20);
        assert!(!has_filled(&memory, 100 << 20));
        index.resize(190 << 20);
        assert!(has_filled(&memory, 100 << 20));
        assert!(!has_filled(&memory, 190 << 20));
    }

    #[tokio::test]
    async fn only_a_local_disk_error_counts_as_a_full_disk() {
        let full = storage::Error::DiskFull {
            path: std::path::Path::new("state").into(),
        };
        let own = on_disk::<()>(|| Err(full.into())).await.unwrap_err();
        assert!(is_disk_full(&own));
        assert!(!is_disk_full(&Status::new(own.code(), own.message())));
    }
}
