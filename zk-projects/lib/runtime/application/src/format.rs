//! The file `FORMAT`, with the version of all files in a profile that have none of their own.

use std::path::Path;

use crate::{Error, Result, files};

pub(crate) const NAME: &str = "FORMAT";
/// Releases up to 0.5 wrote this format without the file.
const VERSION: &str = "profile-1";

pub(crate) const UNKNOWN_FORMAT: &str = "this version cannot read the format, so nothing was changed: upgrade zk-prove, or use the version that wrote the file";

/// Checks that this program knows the format of a profile. Returns whether it is recorded.
pub(crate) fn check(directory: &Path) -> Result<bool> {
    let path = files::entry(directory, NAME)?;
    match files::read_if_exists(&path)? {
        Some(found) if found.trim_ascii() != VERSION.as_bytes() => {
            Err(Error::file(&path)(UNKNOWN_FORMAT))
        }
        found => Ok(found.is_some()),
    }
}

/// Like [`check`], and records the format. The caller must hold the profile's lock.
pub(crate) fn record(directory: &Path) -> Result<()> {
    if check(directory)? {
        return Ok(());
    }
    files::write(&directory.join(NAME), format!("{VERSION}\n").as_bytes())
}
