//! The content of a log when it is opened, and its damage.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;

use raft::{Configuration, Entry, HardState, LogId};

use crate::GroupId;

/// The content of a log when it is opened.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Recovered {
    /// The groups, including damaged ones.
    pub groups: BTreeMap<GroupId, Group>,
    /// The unsynced bytes that were cut off the end of the log, as after a crash; `None` if
    /// nothing was cut off.
    pub tail: Option<CutTail>,
    /// Damage to data that was recorded as durable, whether or not it affects a group.
    pub damage: Vec<Damage>,
    /// Health of the groups that are not in `groups`. If this value reports damage, a group that
    /// is missing from `groups` may have existed and voted.
    pub unlisted: Health,
}

impl Recovered {
    /// Returns the health of a group, whether or not it is in `groups`.
    pub fn health(&self, group: GroupId) -> &Health {
        self.groups
            .get(&group)
            .map_or(&self.unlisted, |group| &group.health)
    }
}

/// The data of one Raft group in the log.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Group {
    /// Term and vote; for a damaged group the latest ones that could be read.
    pub hard_state: HardState,
    /// The last entry that is not in the log any more. `None` if nothing was purged or replaced by
    /// a snapshot: then the log begins at index 1.
    pub base: Option<Base>,
    /// The entries after `base`, in order; for a damaged group only those before the damage.
    pub entries: Vec<Entry>,
    /// Health of the group: intact if all its synced data is there.
    pub health: Health,
}

/// The last entry that was purged or is part of a snapshot.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Base {
    /// Id of the last entry that is not in the log any more.
    pub last: LogId,
    /// The members of the group as of the entry `last`.
    pub configuration: Configuration,
    /// The id of the snapshot that replaced the log; `None` after a purge.
    pub snapshot: Option<u64>,
}

/// The health of a group: whether it lost durable data.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Health {
    /// No synced data of the group is lost.
    #[default]
    Intact,
    /// Durable data is lost, perhaps a vote or an acknowledged entry of this group. The member must
    /// not vote any more, and must not count as having acknowledged any entry: replace it by a
    /// new one.
    Damaged(Damage),
}

/// Damage to data that was recorded as durable.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Damage {
    /// The damaged file.
    pub path: PathBuf,
    /// Offset of the first damaged byte.
    pub offset: u64,
    /// The reason why the bytes at `offset` are invalid.
    pub what: String,
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = self.path.display();
        write!(
            f,
            "{path} is damaged at offset {}: {}",
            self.offset, self.what
        )
    }
}

/// The bytes that were cut off the end of the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CutTail {
    /// The file that was cut.
    pub path: PathBuf,
    /// Offset of the cut in the file, in bytes.
    pub offset: u64,
    /// Number of bytes cut off.
    pub bytes: u64,
    /// The reason why the bytes at `offset` are invalid.
    pub what: String,
}
