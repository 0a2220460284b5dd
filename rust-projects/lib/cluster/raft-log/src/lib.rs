//! Raft's persistent state, in a segmented write-ahead log (WAL).
//!
//! # What it is
//!
//! The data that a Raft node must not lose: its hard state (current term and vote), its log
//! entries, and the index at which the log begins (Raft paper, Figure 2 and section 7). [`RaftLog`]
//! stores it in a directory of segments, with the layer [`storage::log`];
//! `docs/internals/format-raft-log.md` shows the encoding.
//!
//! # What it guarantees
//!
//! - A batch of [`RaftLog::append`] survives power loss once a later [`RaftLog::sync`] has
//!   returned. Batches are atomic. Without the sync it may survive or not, but never without all
//!   earlier batches.
//! - Corruption of data that the log has recorded as durable is reported. If the node may have lost
//!   its vote or an acknowledged entry, the log does not open ([`Error::Damaged`]), and its
//!   segments stay as they are.
//! - A failed write or sync poisons the log; it is never retried (S1 in
//!   `docs/internals/bug-classes.md`).
//! - A full disk is detected before a frame is written. There is still room for purges, which free
//!   space.
//!
//! # Limits
//!
//! The log knows nothing of leaders and commits, and does not decide when to purge. After opening,
//! it reads entries only for a follower that catches up ([`RaftLog::keep_purged`]); the core has
//! all others in memory. Corruption of the data that was synced last before a crash is
//! indistinguishable from a torn write, since no later frame records this data as durable
//! (*Protocol-Aware Recovery*, FAST 2018, section 3.3.3); the log truncates this tail and reports
//! it.
//!
//! # How it works
//!
//! ```text
//!   0000000001.segment    [header | state | batch | batch | batch | footer]      sealed, synced
//!   0000000002.segment    [header | state | batch | batch |      ]               active
//!                                    |       '- a vote and entries 12..14, or a purge up to entry 9
//!                                    '- hard state, and where the log begins and ends
//!   0000000003.segment    [header                                ]               created ahead
//! ```
//!
//! A file is removed once all its entries are purged; the state at the start of the next file
//! contains everything else. Batches are numbered consecutively, so lost frames leave a gap in the
//! numbers.

mod error;
mod kept;
mod log;
mod open;
mod options;
mod reclaim;
mod record;
mod recovered;
mod replay;
mod segments;
mod state;

pub use error::{Error, Result};
pub use kept::EntryReader;
pub use log::{PendingSync, RaftLog, Stats};
pub use options::Options;
pub use record::FORMAT;
pub use recovered::{Base, CutTail, Damage, Recovered};
