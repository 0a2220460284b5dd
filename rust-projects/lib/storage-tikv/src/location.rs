//! The text with which a user chooses where an application keeps its data: a directory or a
//! cluster's address.

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

use crate::{Address, AddressError};

/// A directory of engine `kvs`, or a cluster.
///
/// ```
/// use storage_tikv::Location;
/// let here: Location = "data".parse()?;
/// let there: Location = "tikv://127.0.0.1:2379/notes".parse()?;
/// assert!(matches!(here, Location::Directory(_)));
/// assert!(matches!(there, Location::Cluster(_)));
/// # Ok::<(), storage_tikv::LocationError>(())
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Location {
    /// A data directory; created when it is first opened.
    Directory(PathBuf),
    /// A cluster that speaks TiKV's protocol, and a namespace in it.
    Cluster(Address),
}

/// The reason why a text is not a location.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LocationError {
    /// The text is empty.
    #[error("expected a directory, or an address such as tikv://127.0.0.1:2379")]
    Empty,
    /// The text has an unknown scheme, such as `redis://`.
    #[error(
        "{0} is not a known kind of address: addresses begin with {scheme}; if this is the name of a directory, write ./{0}",
        scheme = Address::SCHEME
    )]
    Scheme(String),
    /// The text begins like the address of a cluster, but is not a valid one.
    #[error(transparent)]
    Address(#[from] AddressError),
}

impl FromStr for Location {
    type Err = LocationError;

    fn from_str(text: &str) -> std::result::Result<Self, LocationError> {
        match text.split_once("://") {
            _ if text.is_empty() => Err(LocationError::Empty),
            Some(_) if text.starts_with(Address::SCHEME) => Ok(Self::Cluster(text.parse()?)),
            // Refuse an unknown scheme: otherwise a misspelt address would be taken for the name of
            // a directory.
            Some((scheme, _)) if !scheme.contains('/') => {
                Err(LocationError::Scheme(text.to_owned()))
            }
            _ => Ok(Self::Directory(PathBuf::from(text))),
        }
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Directory(directory) => directory.display().fmt(f),
            Self::Cluster(address) => address.fmt(f),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn store_location_without_a_url_scheme_is_a_directory() {
        for text in ["data", "./tikv://x", "/var/data", "tikv", "a/b://c"] {
            let location: Location = text.parse().unwrap();
            assert_eq!(location, Location::Directory(text.into()));
            assert_eq!(location.to_string(), text);
        }
        for text in ["tikc://127.0.0.1:2379", "http://127.0.0.1:2379"] {
            let error = text.parse::<Location>().unwrap_err();
            assert_eq!(error, LocationError::Scheme(text.into()));
            assert!(error.to_string().contains("begin with tikv://"), "{error}");
        }
        assert_eq!("".parse::<Location>(), Err(LocationError::Empty));
        let error = "tikv://".parse::<Location>().unwrap_err();
        assert!(matches!(error, LocationError::Address(_)), "{error}");
    }
}
