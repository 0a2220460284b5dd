//! The disk alarm: while space is scarce, only effects that free space may enter the log.

use raft::Refused;
use storage::kvs::Purpose;
use storage::{Op, Reader};

use crate::format::record::Effects;

/// The bytes that the leader may add to the log until the disks are measured again.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DiskAlarm {
    /// The limit for all effects.
    pub(crate) headroom: u64,
    /// Deletions may exceed `headroom` by this much.
    pub(crate) for_deletions: u64,
    /// Other effects that free space may exceed `headroom` by this much.
    pub(crate) for_consumers: u64,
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
        for_deletions: 0,
        for_consumers: 0,
        spent: 0,
        emergency: 0,
        has_refused: false,
    };

    /// Counts `effects` as accepted. Fails with [`Refused::DiskFull`] if they do not fit, and with
    /// [`Refused::Busy`] if they may fit after the next measurement.
    pub(crate) fn admit(&mut self, effects: &Effects) -> Result<(), Refused> {
        self.admit_as(purpose(effects), effects.size() as u64)
    }

    /// Like [`DiskAlarm::admit`], but treats `effects` as a deletion if they remove more from
    /// `data` than they add. It marks them, so that the followers accept them too.
    pub(crate) fn admit_over(
        &mut self,
        data: &dyn Reader,
        effects: &mut Effects,
    ) -> Result<(), Refused> {
        let bytes = effects.size() as u64;
        let mut purpose = purpose(effects);

        let fits = self.spent + bytes <= self.limit(purpose);
        if !fits && purpose < Purpose::Deletion && effects.batch.shrinks(data) {
            purpose = Purpose::Deletion;
            effects.frees_space = true;
        }

        self.admit_as(purpose, bytes)
    }

    /// Counts `bytes` of effects that a copy of this alarm has admitted.
    pub(crate) fn count(&mut self, bytes: u64) {
        let _ = self.admit_as(Purpose::Essential, bytes);
    }

    fn limit(&self, purpose: Purpose) -> u64 {
        self.headroom.saturating_add(match purpose {
            Purpose::Growth => 0,
            Purpose::Consumption => self.for_consumers,
            Purpose::Deletion | Purpose::Essential | Purpose::Compaction => self.for_deletions,
        })
    }

    fn admit_as(&mut self, purpose: Purpose, bytes: u64) -> Result<(), Refused> {
        let limit = self.limit(purpose);
        if self.spent + bytes <= limit {
            self.spent += bytes;
        } else if purpose == Purpose::Essential && bytes <= self.emergency {
            self.emergency -= bytes;
        } else if bytes <= limit {
            // The effects alone would fit, and the next measurement computes `spent` anew.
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
    let stores_values = has(|op| matches!(op, Op::Put { .. }));
    if stores_values && effects.frees_space {
        Purpose::Consumption
    } else if stores_values {
        Purpose::Growth
    } else if has(|op| matches!(op, Op::DeleteRange { .. })) {
        Purpose::Essential
    } else {
        Purpose::Deletion
    }
}
