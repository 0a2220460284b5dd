//! The cluster version: the newest [`Version`] that all members support.
//!
//! Each member announces its release. When all members support a newer version, the leader proposes
//! a log entry that raises the cluster version. So all servers change their behaviour at the same
//! entry. The cluster version never decreases.

use commands::Version;
use raft::Payload;

use crate::codec::Malformed;
use crate::machine::MachineError;
use crate::record::Body;
use crate::replica::Replica;

/// Returns the byte that stands for `version` in the state and in the log. A program refuses a
/// state whose byte it does not know.
#[must_use]
pub const fn version_byte(version: Version) -> u8 {
    match version {
        Version::V0_1 => 3,
        Version::V0_2 => 4,
    }
}

pub(crate) fn decode_version(byte: u8) -> Result<Version, Malformed> {
    let mut known = [Version::V0_1, Version::V0_2].into_iter();
    known
        .find(|&version| version_byte(version) == byte)
        .ok_or(Malformed)
}

impl Replica {
    /// Proposes a higher cluster version if this server is the leader and all members support the
    /// version.
    pub(crate) fn raise_version(&mut self) -> Result<(), MachineError> {
        let (current, term) = (self.machine.version(), self.core.hard_state().term);
        if current == Version::LATEST || !self.is_leader() {
            return Ok(());
        }
        let version = self.version_of_all_members();
        if version > current
            && self.proposed_version < (term, version)
            && self.propose_records(vec![Body::Upgrade(version)])?.is_ok()
        {
            self.proposed_version = (term, version);
        }
        Ok(())
    }

    /// Returns the version that a new member must support.
    pub(crate) fn required_version(&self) -> Version {
        self.machine.version().max(self.proposed_version.1)
    }

    /// Returns the newest version that all members are known to support.
    fn version_of_all_members(&self) -> Version {
        let Some(own) = &self.settings.member else {
            // Servers that do not announce their release all run in the same program.
            return Version::LATEST;
        };
        // The initial members have checked that they run the same version. So the first clients do
        // not have to wait for the announcements.
        if self.is_new_cluster() {
            return Version::of_release(&own.version);
        }
        // A new leader may not have applied the latest announcements yet.
        if self.machine.applied().term < self.core.hard_state().term {
            return Version::default();
        }
        let versions = self.core.configuration().1.members().map(|node| {
            let member = self.machine.registry().get(node);
            Version::of_release(member.map_or("", |member| &member.version))
        });
        versions.min().unwrap_or_default()
    }

    fn is_new_cluster(&self) -> bool {
        let mut entries = self.core.entries();
        self.core.compacted().index == 0 && entries.all(|entry| entry.payload == Payload::Noop)
    }
}
