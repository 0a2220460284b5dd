//! The version of a server or a cluster.

use std::fmt;

use bytes::BufMut;

use super::codec::{Decoder, Malformed};

/// Number of the basic encoding of log entries and snapshots. Servers with different numbers cannot
/// be members of the same cluster. Additions to the encoding do not change this number: they depend
/// on the cluster's [`Version`].
pub const FORMAT: u8 = 7;

/// The major and minor number of a release. Releases with the same version apply the log in the
/// same way.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version(u64, u64);

impl Version {
    /// Returns the version of a `release` such as `0.2.1`, and 0.0 for any other text.
    #[must_use]
    pub fn of_release(release: &str) -> Self {
        let mut numbers = release.split('.').map_while(|number| number.parse().ok());
        let major = numbers.next();
        let (major, minor) = major.zip(numbers.next()).unwrap_or_default();
        Self(major, minor)
    }

    pub(crate) fn encode(self, out: &mut Vec<u8>) {
        out.put_u64_le(self.0);
        out.put_u64_le(self.1);
    }

    pub(crate) fn decode(decoder: &mut Decoder) -> Result<Self, Malformed> {
        Ok(Self(decoder.u64()?, decoder.u64()?))
    }
}

impl Default for Version {
    /// Returns the version with which the log of every cluster begins.
    fn default() -> Self {
        Self(0, 2)
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.0, self.1)
    }
}
