//! The requests that a server passes to the leader.

use bytes::Bytes;
use raft::NodeId;
use serde::{Deserialize, Serialize};

use super::attest::AttestRequest;

/// Upper limit (exclusive) for the number of times that a server can start.
pub const MAX_BOOT: u64 = 1 << 24;

/// The identity of a client's request. A server may send the request several times, but the log
/// contains its effects only once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RequestId {
    /// The server that received the request from the client.
    pub node: NodeId,
    /// Number of times that the server had started when it received the request.
    pub boot: u64,
    /// Number of the request. Each start counts from a random number, because `boot` repeats after
    /// a rollback.
    pub sequence: u64,
    /// Number of the server's oldest request that is not answered yet. All requests with lower
    /// numbers are complete and will not be sent again.
    pub oldest: u64,
}

/// A request that needs a log entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// The leader passes these bytes to its [`crate::Application`]. The answer is
    /// [`crate::Answer::Replies`].
    Execute(Bytes),
    /// Writes the current time to the log. The answer is [`crate::Answer::Readable`], with the
    /// time of the applied state.
    Barrier,
    /// A request that every server carries out. The answer is [`crate::Answer::Claim`] or
    /// [`crate::Answer::Done`].
    Attest(AttestRequest),
}

impl Request {
    /// Returns the approximate memory of the request in bytes.
    #[must_use]
    pub fn size(&self) -> usize {
        size_of::<Self>()
            + match self {
                Self::Execute(bytes) | Self::Attest(AttestRequest::Claim(bytes)) => bytes.len(),
                _ => 0,
            }
    }
}
