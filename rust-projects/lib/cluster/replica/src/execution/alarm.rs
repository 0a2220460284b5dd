//! The disk alarm: while space is scarce, only effects that free space may enter the log.

use raft::Refused;
use storage::Op;
use storage::kvs::Purpose;

use crate::format::record::Effects;

/// The bytes that the leader may add to the log until the disks are measured again.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DiskAlarm {
    /// The limit for all effects.
    pub(crate) headroom: u64,
    /// Effects that free space may exceed `headroom` by this much.
    pub(crate) reserve: u64,
    /// Size of the effects that the last measurement does not include.
    pub(crate) spent: u64,
    /// The remaining bytes for deletions of ranges beyond all other limits. They are short, and
    /// may make room for earlier entries.
    pub(crate) emergency: u64,
    /// True if effects were refused since the last measurement.
    pub(crate) has_refused: bool,
}

impl DiskAlarm {
    /// The alarm before the first measurement. It refuses nothing.
    pub(crate) const OFF: Self = Self {
        headroom: u64::MAX,
        reserve: 0,
        spent: 0,
        emergency: 0,
        has_refused: false,
    };

    /// Counts `effects` as accepted. Fails with [`Refused::DiskFull`] if they do not fit, and with
    /// [`Refused::Busy`] if they may fit after the next measurement.
    pub(crate) fn admit(&mut self, effects: &Effects) -> Result<(), Refused> {
        self.admit_bytes(effects.size() as u64, purpose(effects))
    }

    /// Works like [`DiskAlarm::admit`], for effects of this size and [`purpose`].
    pub(crate) fn admit_bytes(&mut self, bytes: u64, purpose: Purpose) -> Result<(), Refused> {
        let limit = match purpose {
            Purpose::Growth => self.headroom,
            Purpose::Deletion | Purpose::Essential => self.headroom.saturating_add(self.reserve),
        };
        if self.spent + bytes <= limit {
            self.spent += bytes;
        } else if purpose == Purpose::Essential && bytes <= self.emergency {
            self.emergency -= bytes;
        } else if bytes <= limit {
            return Err(Refused::Busy);
        } else {
            self.has_refused = true;
            return Err(Refused::DiskFull);
        }
        Ok(())
    }
}

/// Returns the reason why `effects` need disk space.
pub(crate) fn purpose(effects: &Effects) -> Purpose {
    let has = |kind: fn(&Op) -> bool| effects.batch.ops().iter().any(kind);
    if !effects.frees_space && has(|op| matches!(op, Op::Put { .. })) {
        Purpose::Growth
    } else if has(|op| matches!(op, Op::DeleteRange { .. })) {
        Purpose::Essential
    } else {
        Purpose::Deletion
    }
}
