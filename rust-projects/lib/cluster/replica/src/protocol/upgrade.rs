//! The cluster version: the newest [`Version`] that all members support.
//!
//! Each member announces its release. When all members support a newer version, the leader proposes
//! a log entry that raises the cluster version. So all servers change their behaviour at the same
//! entry. The cluster version never decreases.

use crate::format::record::Body;
use crate::format::version::Version;
use crate::server::Server;
use crate::state::error::StateMachineError;

/// Proposes a higher cluster version if this server is the leader and all members support the
/// version.
pub(crate) fn raise_version(server: &mut Server) -> Result<(), StateMachineError> {
    let (current, term) = (server.machine.version(), server.core.hard_state().term);
    if current == server.machine.supported || !server.is_leader() {
        return Ok(());
    }
    let version = version_of_all_members(server);
    if version > current
        && server.proposed_version < (term, version)
        && server
            .propose_records(vec![Body::Upgrade(version)])?
            .is_ok()
    {
        server.proposed_version = (term, version);
    }
    Ok(())
}

/// Returns the newest version that all members are known to support.
fn version_of_all_members(server: &Server) -> Version {
    if server.settings.member.is_none() {
        // Servers that do not announce their release all run in the same program.
        return server.machine.supported;
    }
    // A new leader may not have applied the latest announcements yet.
    if server.machine.applied().term < server.core.hard_state().term {
        return Version::default();
    }
    let versions = server.core.configuration().1.members().map(|node| {
        let member = server.machine.registry().get(node);
        Version::of_release(member.map_or("", |member| &member.version))
    });
    versions.min().unwrap_or_default()
}
