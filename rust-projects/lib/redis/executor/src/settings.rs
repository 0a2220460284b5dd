//! The settings that a backend passes from its clients' `CONFIG SET` to the execution.

use commands::eviction::MemoryLimit;
use commands::{KeyspaceEvents, LocalState, ScriptLimits};

use crate::Budget;

/// The settings that affect the result of a request, and can change while a server runs.
#[derive(Debug, Clone, Copy, Default)]
pub struct DataSettings {
    /// The limits on the data; `None` if the backend cannot enforce them.
    pub memory_limit: Option<MemoryLimit>,
    /// The keyspace notifications that commands publish.
    pub keyspace_events: KeyspaceEvents,
    /// The limits on scripts, and on the time of a transaction.
    pub scripts: ScriptLimits,
}

impl DataSettings {
    /// Puts the settings into effect for the requests that use `local`, and returns the `budget` to
    /// give them.
    #[inline]
    #[must_use]
    pub fn apply(self, local: &LocalState, budget: Budget) -> Budget {
        local.limit_memory(self.memory_limit);
        local.set_keyspace_events(self.keyspace_events);
        Budget {
            scripts: self.scripts,
            ..budget
        }
    }
}
