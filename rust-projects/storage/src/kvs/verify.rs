//! Verification of a directory without opening it.
//!
//! # What it is
//!
//! [`verify`] reads every byte of every segment and hint file, and returns its findings as a
//! [`Report`]. [`super::repair`] begins with the same check.
//!
//! # What it guarantees
//!
//! It changes nothing except the lock file. It accepts everything that [`super::LogEngine::open`]
//! accepts. It also finds damage that opening does not look for: in values of segments that have a
//! hint file, and in hint files that disagree with their segment.
//!
//! # Limits
//!
//! A missing segment is detected only if the list of segments is intact. Missing frames at the end
//! of the log are detected only if the segment has a hint file.
//!
//! # How it works
//!
//! ```text
//!   identity -> headers -> which segments may be torn -> each segment: frames, values, footer -> its hint file
//! ```

use std::path::Path;

use super::inspect::{Access, inspect};
use super::report::{Progress, Report};
#[cfg(doc)]
use crate::Error;
use crate::Result;
use crate::file::FileSystem;

/// Checks the directory `dir`, which must not be open. Reads all of it and writes nothing. Calls
/// `progress` after each segment.
///
/// # Errors
/// [`Error::Locked`], [`Error::WrongEngine`], [`Error::UnknownFormat`]; I/O errors, for example
/// `NotFound` when `dir` is not a data directory. Damage is reported as a finding, not as an error.
pub fn verify(
    dir: &Path,
    files: &dyn FileSystem,
    progress: &mut dyn FnMut(Progress),
) -> Result<Report> {
    Ok(inspect(dir, files, Access::Read, progress)?.report)
}
