//! Versions of the commands and of their storage format.

use std::fmt;

/// The Redis version that clients and scripts see. Some clients choose their commands according to
/// this version.
pub const REDIS_VERSION: &str = "7.0.0";

/// A release of keyproof that changed which bytes the commands write.
///
/// Every node of a cluster executes each command, and all nodes must write the same bytes. So a new
/// node behaves like the older release until all nodes are upgraded. A single server always uses
/// [`Version::LATEST`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Version {
    /// Release 0.1. The log of every cluster begins with this version.
    #[default]
    V0_1,
    /// Release 0.2.
    V0_2,
}

impl Version {
    /// The newest version that this program supports.
    pub const LATEST: Self = Self::V0_2;

    /// Returns the newest version that both this program and a `release` such as `0.2.1` support.
    /// Returns the oldest version if `release` is not a release number.
    pub fn of_release(release: &str) -> Self {
        let mut numbers = release.split('.').map(str::parse::<u32>);
        match (numbers.next(), numbers.next()) {
            (Some(Ok(major)), Some(Ok(minor))) if (major, minor) >= (0, 2) => Self::V0_2,
            _ => Self::V0_1,
        }
    }

    /// Returns the error reply for a `feature` that needs this version, in a cluster that still has
    /// an older one.
    pub fn needed_for(self, feature: &str) -> resp::Reply {
        resp::Reply::error(format!(
            "ERR {feature} needs cluster version {self}: upgrade all nodes of the cluster"
        ))
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::V0_1 => "0.1",
            Self::V0_2 => "0.2",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn release_number_determines_the_supported_version() {
        for release in ["", "dev", "0.1.0", "0.1.25"] {
            assert_eq!(Version::of_release(release), Version::V0_1);
        }
        for release in [env!("CARGO_PKG_VERSION"), "0.10.0", "1.0.0"] {
            assert_eq!(Version::of_release(release), Version::LATEST);
        }
    }
}
