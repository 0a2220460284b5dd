//! The cluster version: the newest [`Version`] that all members support.
//!
//! Each member announces its release. When all members support a newer version, the leader proposes
//! a log entry that raises the cluster version. So all servers change their behaviour at the same
//! entry. The cluster version never decreases.

use crate::record::Body;
use crate::replica::Replica;
use crate::state_machine::StateMachineError;
use crate::version::Version;

impl Replica {
    /// Proposes a higher cluster version if this server is the leader and all members support the
    /// version.
    pub(crate) fn raise_version(&mut self) -> Result<(), StateMachineError> {
        let (current, term) = (self.machine.version(), self.core.hard_state().term);
        if current == self.machine.supported || !self.is_leader() {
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
        if self.settings.member.is_none() {
            // Servers that do not announce their release all run in the same program.
            return self.machine.supported;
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
}
