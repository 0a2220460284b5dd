//! The users and the disabled commands that a server's configuration defines.
//!
//! They apply to the whole process, and never change while it runs. They are not stored with the
//! data, so a user whom the operator removes from the configuration is gone after the next start.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use super::user::{DEFAULT_USER, User};

static IN_FORCE: OnceLock<Restrictions> = OnceLock::new();

/// The users and the disabled commands of a configuration.
#[derive(Debug, Clone, Default)]
pub struct Restrictions {
    /// The users by name. `default` has no passwords here, because the server checks them.
    pub users: BTreeMap<String, Arc<User>>,
    /// The names of the commands that neither clients nor scripts may send, in capitals.
    pub disabled_commands: Vec<&'static str>,
}

impl Restrictions {
    /// Applies the restrictions to this process. Call it before the first client connects.
    ///
    /// # Panics
    /// If the process has restrictions already.
    pub fn enforce(self) {
        if !self.users.is_empty() || !self.disabled_commands.is_empty() {
            IN_FORCE.set(self).expect("a process runs one server");
        }
    }
}

/// Returns the users of the configuration.
pub fn users() -> impl Iterator<Item = &'static Arc<User>> {
    IN_FORCE.get().into_iter().flat_map(|it| it.users.values())
}

/// Returns the user `name` if the configuration defines it.
#[inline]
pub fn user(name: &[u8]) -> Option<&'static Arc<User>> {
    IN_FORCE.get()?.users.get(str::from_utf8(name).ok()?)
}

/// Returns the user `default` if the configuration limits its permissions.
pub fn limited_default_user() -> Option<Arc<User>> {
    let default = user(DEFAULT_USER.as_bytes())?;
    (!default.may_do_everything()).then(|| Arc::clone(default))
}

/// Returns true if the command `name`, which is in capitals, is disabled.
#[inline]
pub(crate) fn is_disabled(name: &str) -> bool {
    IN_FORCE
        .get()
        .is_some_and(|it| it.disabled_commands.contains(&name))
}
