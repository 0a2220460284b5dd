//! The Raft log on disk: one log, with one sync, for all groups of a node.
//!
//! # What it is
//!
//! The data that a member of a Raft group must not lose: its hard state, the entries of its log,
//! and the index at which the log begins (Raft paper, figure 2 and section 7). [`RaftLog`] stores
//! it for any number of groups in one directory of segments, with the layer [`storage::log`];
//! `docs/format-raft-log.md` shows the encoding.
//!
//! # What it guarantees
//!
//! - A batch of [`RaftLog::append`] survives power loss once a later [`RaftLog::sync`] has
//!   returned. A batch for several groups survives as a whole or not at all. Without the sync it
//!   may survive or not, but never without all earlier batches.
//! - Damage to data that the log has recorded as durable is reported, together with each group that
//!   it may affect ([`Health::Damaged`]): the node may have lost its vote or an acknowledged entry
//!   of this group. The log rejects further writes of the group, also after another crash.
//! - A failed write or sync poisons the log; it is never retried (S1 in `docs/security.md`).
//! - A full disk is detected before a frame is written. There is still room for purges, which free
//!   space.
//!
//! # Limits
//!
//! The log knows nothing of leaders and commits, and does not decide when to purge. After opening,
//! it reads entries only for a follower that catches up ([`RaftLog::keep_purged`]); the core has
//! all others in memory. Damage to the data that was synced last before a crash looks like a torn
//! tail, since no later frame records this data as durable (*Protocol-Aware Recovery*, FAST 2018,
//! section 3.3.3); it is cut off and reported.
//!
//! # How it works
//!
//! ```text
//!   0000000001.segment    [header | state | batch | batch | batch | footer]      sealed, synced
//!   0000000002.segment    [header | state | batch | batch |      ]               active
//!                                    |       '- group 1: vote; group 7: entries 12..14; group 9: purge up to 30
//!                                    '- of every group: hard state, where its log begins and ends, number of its last batch
//!   0000000003.segment    [header                                ]               created ahead
//! ```
//!
//! A file is removed once no group has entries in it; the state at the start of the next file
//! contains everything else. Batches are numbered without gaps, and each record contains the number
//! of the batch with the group's previous record. So if frames are lost between two intact ones,
//! there is a gap in the numbers, and the next record of each group shows whether the group lost a
//! record.

mod error;
mod group;
mod kept;
mod log;
mod open;
mod options;
mod reclaim;
mod record;
mod recovered;
mod replay;
mod segments;

pub use error::{Error, Result};
pub use kept::EntryReader;
pub use log::{RaftLog, Stats};
pub use options::Options;
pub use record::FORMAT;
pub use recovered::{Base, CutTail, Damage, Group, Health, Recovered};

/// The id of a Raft group of the node.
pub type GroupId = u64;
