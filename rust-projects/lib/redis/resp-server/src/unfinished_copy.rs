//! Keeps clients away from the part of the data that an unfinished `kvs-admin copy` has written.
//!
//! The copy marks its target with a key. While the key says that the whole store is being copied,
//! commands on the data get the error `LOADING`. The server keeps running, so that the copy can
//! resume: a connection that names the key belongs to the copy, and passes.
//!
//! A copy into a data directory also creates a file, with which the server does not even start.

use serde::{Deserialize, Serialize};

/// The key in database 0 that marks an unfinished copy. Its value is a [`Marker`] in JSON.
pub const MARKER_KEY: &str = "keyproof:copy";
/// The file that marks an unfinished copy into a data directory.
pub const FILE_NAME: &str = "UNFINISHED-COPY";

/// The description of an unfinished copy.
#[derive(Debug, Serialize, Deserialize)]
pub struct Marker {
    /// The source.
    pub from: String,
    /// The timestamp at which a source in TiKV is read.
    pub at: Option<u64>,
    /// False if the copy takes only some keys, so that clients may use the others.
    #[serde(default)]
    pub is_whole: bool,
}

impl Marker {
    /// Decodes the value of [`MARKER_KEY`]; `None` if it is something else.
    pub fn decode(value: &[u8]) -> Option<Self> {
        serde_json::from_slice(value).ok()
    }
}
