//! The result of a copy, as text or JSON.

use std::fmt;
use std::path::PathBuf;

use serde::Serialize;

use super::inventory::Range;
use super::losses::Losses;

/// The result of a copy.
#[derive(Default, Serialize)]
pub(crate) struct Report {
    /// The timestamp at which the source was read, if it is a TiKV cluster.
    pub(super) at: Option<u64>,
    pub(super) was_resumed: bool,
    pub(super) was_compared: bool,
    pub(super) keys: u64,
    pub(super) bytes: u64,
    /// Number of libraries of stored functions.
    pub(super) libraries: usize,
    pub(super) losses: Losses,
    pub(super) ranges: Vec<Range>,
    /// The directory to which a restore has moved the earlier store.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) replaced: Option<PathBuf>,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let action = if self.was_resumed {
            "continued and finished"
        } else {
            "finished"
        };
        let comparison = match (self.was_compared, self.losses.is_empty()) {
            (true, true) => "; source and target are equal",
            (true, false) => "; source and target are equal apart from the losses",
            (false, _) => "",
        };
        writeln!(f, "{action} the copy{comparison}")?;
        writeln!(f, "keys: {}, bytes: {}", self.keys, self.bytes)?;

        if self.libraries > 0 {
            writeln!(f, "libraries of functions: {}", self.libraries)?;
        }
        if !self.losses.is_empty() {
            write!(f, "not carried over:\n{}", self.losses)?;
        }
        if let Some(dir) = &self.replaced {
            writeln!(
                f,
                "the earlier data is in {}; delete it when you no longer need it",
                dir.display()
            )?;
        }
        if let Some(at) = self.at {
            writeln!(f, "timestamp of the source: {at}")?;
        }
        for range in &self.ranges {
            writeln!(
                f,
                "checksum {:016x}, keys {:6}, from {}",
                range.checksum, range.keys, range.first_key
            )?;
        }
        Ok(())
    }
}
