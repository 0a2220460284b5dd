//! What a server announces about itself.

use bytes::BufMut;

use super::codec::{Decoder, Malformed, put_bytes};

/// The address, version and data directory of a server, as the server announced them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Member {
    /// `host:port` for the other servers.
    pub peer_addr: String,
    /// `host:port` for clients; empty until the server has announced itself.
    pub client_addr: String,
    /// `host:port` for TiKV clients; empty if the server has none.
    pub tikv_addr: String,
    /// Version of the software; empty until the server has announced itself.
    pub version: String,
    /// The [`crate::FORMAT`] of the server's data.
    pub format: u8,
    /// Random id of the server's data directory, chosen when the directory was created. 0 until
    /// the server has announced itself.
    pub incarnation: u128,
}

impl Member {
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        for text in [
            &self.peer_addr,
            &self.client_addr,
            &self.tikv_addr,
            &self.version,
        ] {
            put_bytes(out, text.as_bytes());
        }
        out.put_u8(self.format);
        out.put_u128_le(self.incarnation);
    }

    pub(crate) fn decode(decoder: &mut Decoder) -> Result<Self, Malformed> {
        Ok(Self {
            peer_addr: decoder.text()?,
            client_addr: decoder.text()?,
            tikv_addr: decoder.text()?,
            version: decoder.text()?,
            format: decoder.u8()?,
            incarnation: decoder.u128()?,
        })
    }

    /// Returns whether `other` names the same data directory as this entry. Always true if the data
    /// directory of this entry is not known yet.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        self.incarnation == 0 || self.incarnation == other.incarnation
    }
}
