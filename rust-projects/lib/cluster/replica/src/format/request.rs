//! The requests that a server passes to the leader.

use bytes::{BufMut, Bytes};
use raft::NodeId;

use super::attest::AttestRequest;
use super::codec::{Decoder, Malformed, put_bytes};

/// Upper limit (exclusive) for the number of times that a server can start.
pub const MAX_BOOT: u64 = 1 << 24;

/// The identity of a client's request. A server may send the request several times, but the log
/// contains its effects only once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RequestId {
    /// The server that received the request from the client.
    pub node: NodeId,
    /// Number of times that the server had started when it received the request.
    pub boot: u64,
    /// Number of the request since the server's start, from 1.
    pub sequence: u64,
    /// Number of the server's oldest request that is not answered yet. All requests with lower
    /// numbers are complete and will not be sent again.
    pub oldest: u64,
}

/// A request that needs a log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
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

const EXECUTE: u8 = 0;
const BARRIER: u8 = 1;
const ATTEST: u8 = 2;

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

    /// Returns the bytes that are sent to another server.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(self.size());
        match self {
            Self::Execute(bytes) => {
                out.put_u8(EXECUTE);
                put_bytes(&mut out, bytes);
            }
            Self::Barrier => out.put_u8(BARRIER),
            Self::Attest(request) => {
                out.put_u8(ATTEST);
                request.encode(&mut out);
            }
        }
        out.into()
    }

    /// Decodes the result of [`Request::encode`].
    ///
    /// # Errors
    /// The bytes are not a request.
    pub fn decode(bytes: Bytes) -> Result<Self, Malformed> {
        let mut decoder = Decoder(bytes);
        let request = match decoder.u8()? {
            EXECUTE => Self::Execute(decoder.bytes()?),
            BARRIER => Self::Barrier,
            ATTEST => Self::Attest(AttestRequest::decode(&mut decoder).ok_or(Malformed)?),
            _ => return Err(Malformed),
        };
        decoder.end()?;
        Ok(request)
    }
}
