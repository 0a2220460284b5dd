//! Limits the work that waits in the log.
//!
//! A short request such as `COPY a b` can read and write hundreds of megabytes. The leader does not
//! know this when it proposes the request, because the cost depends on the entries before it.
//! Thousands of such entries would block all servers for many minutes. So the state machine
//! decides:
//!
//! - A request is *expensive* if its work reaches its [`allowance`]. The *work* is the bytes that
//!   it reads and writes, plus [`work_for_items`] for its arguments and for its changes.
//! - The *backlog* is the work of all expensive requests since the last
//!   [`crate::record::Body::Advance`]. It is part of the replicated state.
//! - From a backlog of [`MAX_BYTES`] on, the state machine stops each request at its allowance, and
//!   refuses it as busy.
//! - The leader proposes `Advance` when it has applied a backlog of [`RESET_BYTES`], and only after
//!   it has applied its previous `Advance`.
//!
//! So expensive requests enter the log only as fast as the leader applies them, and other requests
//! are never refused because of them.

use crate::executor::Bounds;
use crate::record::Request;

/// Expensive requests are refused when the backlog has reached this many bytes.
pub(crate) const MAX_BYTES: u64 = 512 << 20;
/// The leader proposes to reset the backlog when it has reached this many bytes.
pub(crate) const RESET_BYTES: u64 = 32 << 20;

/// Returns the threshold for a request of `request_bytes` bytes: the request is expensive if it
/// reads and writes at least this many bytes.
pub(crate) fn allowance(request_bytes: usize) -> usize {
    (256 << 10) + 16 * request_bytes
}

/// Returns the work of `count` changes or arguments in addition to their size, in bytes. Each takes
/// as long as writing 1 KiB. The first 4096 are free, so that an ordinary pipeline is not
/// expensive.
pub(crate) fn work_for_items(count: usize) -> usize {
    count.saturating_sub(4096) << 10
}

/// Returns the part of a request's work that is known before it is executed, in bytes.
pub(crate) fn work_for_arguments(request: &Request) -> usize {
    work_for_items(request.iter().map(Vec::len).sum())
}

impl Bounds {
    /// Returns limits that stop a request soon after its work has reached `allowance` bytes. The
    /// caller must discard the result of such a request.
    pub(crate) fn within(self, allowance: usize) -> Self {
        Self {
            written_before_command: self.written_before_command.min(allowance),
            read_by_writes: self.read_by_writes.min(allowance),
            read_by_one_read: self.read_by_one_read.min(allowance),
            counts_whole_values: true,
            counts_blind_writes: true,
            ..self
        }
    }
}
