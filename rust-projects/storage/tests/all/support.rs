//! Helpers for the tests on a simulated disk, and a model of the engine's content.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use storage::file::FileSystem;
use storage::file::fault::FaultFs;
use storage::kvs::{LogEngine, Options};
use storage::{Direction, KeyRange, Op, Reader};

/// The engine's directory on the simulated disk.
pub(crate) const DIR: &str = "/data";

/// The expected or actual content of an engine.
pub(crate) type Map = BTreeMap<Bytes, Bytes>;

/// Returns the points at which a test injects a fault: all with `KEYPROOF_FULL_TESTS=1`, otherwise
/// every seventh. The step is odd, so that it meets both the writes and the syncs between them.
pub(crate) fn fault_points(all: impl Iterator<Item = u64>) -> impl Iterator<Item = u64> {
    all.step_by(test_support::size(7, 1))
}

/// Returns options for small segments, without a background thread.
pub(crate) fn options(disk: &FaultFs) -> Options {
    Options {
        segment_bytes: 1500,
        reserve_bytes: 1024,
        garbage_percent: 20,
        cache_bytes: 16 << 10,
        background: false,
        files: Arc::new(disk.clone()),
        entropy: 42,
        ..Options::default()
    }
}

pub(crate) fn open(disk: &FaultFs) -> storage::Result<LogEngine> {
    open_with(options(disk))
}

pub(crate) fn open_with(options: Options) -> storage::Result<LogEngine> {
    LogEngine::open(Path::new(DIR), options)
}

/// Reads all pairs, which also verifies the checksum of every value.
pub(crate) fn content(reader: &dyn Reader) -> Map {
    let pairs = reader.scan(&KeyRange::all(), Direction::Forward);
    pairs.map(Result::unwrap).collect()
}

/// Applies the changes of a batch to the model.
pub(crate) fn apply(map: &mut Map, ops: &[Op]) {
    for op in ops {
        match op {
            Op::Put { key, value } => {
                map.insert(key.clone(), value.clone());
            }
            Op::Delete { key } => {
                map.remove(key);
            }
            Op::DeleteRange { range } => map.retain(|key, _| !range.contains(key)),
        }
    }
}

pub(crate) fn has_extension(path: &Path, extension: &str) -> bool {
    path.extension().is_some_and(|found| found == extension)
}

/// Returns the segments of the engine's directory by ascending number.
pub(crate) fn segments(disk: &FaultFs) -> Vec<PathBuf> {
    let mut paths = disk.list(Path::new(DIR)).unwrap();
    paths.retain(|path| has_extension(path, "segment"));
    paths
}
