//! What a server announces about itself.

use serde::{Deserialize, Serialize};

/// The address, version and data directory of a server, as the server announced them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// `host:port` for the other servers.
    pub peer_addr: String,
    /// `host:port` for clients; empty until the server has announced itself.
    pub client_addr: String,
    /// `host:port` for TiKV clients; empty if the server has none.
    pub tikv_addr: String,
    /// Version of the software; empty until the server has announced itself.
    pub version: String,
    /// The [`crate::MESSAGE_FORMAT`] that the server uses.
    pub format: u8,
    /// Random id of the server's data directory, chosen when the directory was created. 0 until
    /// the server has announced itself.
    pub incarnation: u128,
}

impl Member {
    /// Returns whether `other` names the same data directory as this entry. Always true if the data
    /// directory of this entry is not known yet.
    pub(crate) fn has_same_directory(&self, other: &Self) -> bool {
        self.incarnation == 0 || self.incarnation == other.incarnation
    }
}
