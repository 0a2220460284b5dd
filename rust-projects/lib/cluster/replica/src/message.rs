//! The messages between replicas.

use std::time::Duration;

use bytes::Bytes;
use raft::{Envelope, Message, Payload, Refused, Term, Time};
use serde::{Deserialize, Serialize};

use crate::format::codec::{self, Malformed};
use crate::format::member::Member;
use crate::format::request::{Request, RequestId};

/// Minimum length of a received command that is not copied out of the receive buffer. A short log
/// entry would keep the whole buffer in memory for as long as it is in the log.
const MIN_SHARED_BYTES: usize = 64 << 10;

/// The number of bytes that a server can still accept for its disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Headroom {
    /// The limit for all writes.
    pub for_all: u64,
    /// The higher limit for writes that free space, but add more than they remove.
    pub for_consumers: u64,
}

/// A message between two replicas.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum PeerMessage {
    /// A message of the consensus core. An `InstallSnapshot` is sent together with the data from
    /// [`crate::Replica::snapshot`].
    Raft(Envelope),
    /// A client's request that a server forwards to the leader.
    Forward {
        /// The term in which the receiver is the leader, as far as the sender knows. The receiver
        /// does not propose the request in any other term.
        term: Term,
        /// Identity of the client's request.
        origin: RequestId,
        /// Number of this attempt to forward a request. The sender counts all its attempts since
        /// its last start, over all requests.
        attempt: u64,
        /// The request.
        request: Request,
    },
    /// Answer to `Forward`: the server that received `Forward` has not proposed the request. This
    /// attempt is not in the log, and never will be.
    NotProposed {
        /// The forwarded request's [`RequestId::boot`]: the number of times that the server had
        /// started when it forwarded the request.
        boot: u64,
        /// The forwarded request's [`RequestId::sequence`].
        sequence: u64,
        /// Number of the attempt to forward the request. It has the same value as `attempt` in the
        /// `Forward` message.
        attempt: u64,
        /// The reason why the request was not proposed.
        why: Refused,
    },
    /// The leader is working on a long request, or proposes a very large entry. The timeouts of
    /// waiting requests begin again after this time.
    Delay(Duration),
    /// The space on the sender's disk. Only servers with little space send this message.
    Headroom(Headroom),
    /// A message about the time.
    Clock(ClockMessage),
    /// The sender's address and version.
    Announce(Member),
    /// The keys that clients of a follower have read, for the eviction on the leader. The caller
    /// sends and handles this message.
    UsedKeys(Vec<Bytes>),
    /// The receiver was removed from the cluster.
    Removed,
}

/// A [`PeerMessage`] as bytes. The data of clients stays separate, so that encoding and decoding
/// need not copy it.
#[derive(Clone, Debug)]
pub struct EncodedMessage {
    /// The message, with empty byte strings in place of `values`.
    pub head: Bytes,
    /// The commands of the log entries, the forwarded request, or the used keys.
    pub values: Vec<Bytes>,
}

impl PeerMessage {
    /// Encodes the message for a server with the same [`crate::MESSAGE_FORMAT`].
    #[must_use]
    pub fn encode(mut self) -> EncodedMessage {
        let values = self.values_mut().into_iter().map(std::mem::take).collect();
        let head = codec::encode(&self).into();
        EncodedMessage { head, values }
    }

    /// Decodes the result of [`PeerMessage::encode`].
    ///
    /// # Errors
    /// The head is invalid, or the number of values does not match it.
    pub fn decode(encoded: EncodedMessage) -> Result<Self, Malformed> {
        let mut message: Self = codec::decode(&encoded.head)?;
        let is_for_log = matches!(message, Self::Raft(_));
        let fields = message.values_mut();
        if fields.len() != encoded.values.len() {
            return Err(Malformed);
        }

        for (field, value) in fields.into_iter().zip(encoded.values) {
            if is_for_log && value.len() < MIN_SHARED_BYTES {
                *field = Bytes::copy_from_slice(&value);
            } else {
                *field = value;
            }
        }
        Ok(message)
    }

    /// Returns the fields that are sent in [`EncodedMessage::values`].
    fn values_mut(&mut self) -> Vec<&mut Bytes> {
        match self {
            Self::Raft(Envelope {
                message: Message::Append { entries, .. },
                ..
            }) => entries
                .iter_mut()
                .filter_map(|entry| match &mut entry.payload {
                    Payload::Command(command) => Some(command),
                    Payload::Noop | Payload::Configuration(_) => None,
                })
                .collect(),
            Self::Forward {
                request: Request::Execute(request),
                ..
            } => vec![request],
            Self::UsedKeys(keys) => keys.iter_mut().collect(),
            _ => Vec::new(),
        }
    }
}

/// A message between two servers about the time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClockMessage {
    /// Asks for the receiver's clocks.
    Request(ClockRequest),
    /// Reports the sender's clocks.
    Reply {
        /// The request that this message answers.
        request: ClockRequest,
        /// The wall clock in milliseconds since 1970.
        wall_ms: u64,
        /// The steady time in milliseconds; `None` if the sender does not know it.
        steady_ms: Option<u64>,
    },
}

/// A request for another server's clocks. The reply contains a copy of it, so that the requesting
/// server can recognise replies that are too old.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClockRequest {
    /// A number that identifies the current start of the requesting server.
    pub boot: u64,
    /// The requesting server's monotonic time when it sent the request.
    pub sent: Time,
}
