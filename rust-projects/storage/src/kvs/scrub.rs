//! Scrubbing: reads all values slowly from their files and verifies their checksums. This finds
//! damage in values that clients rarely read.

use std::ops::Bound;
use std::time::Duration;

use super::segment::unreadable_as_damage;
use super::shared::EngineInner;
use crate::{Direction, KeyRange};

/// Time between the start of the engine and the first step, and between two steps.
pub(super) const STEP_PAUSE: Duration = Duration::from_secs(2);
/// Time between two passes over all values.
const PASS_PAUSE: Duration = Duration::from_secs(3600);
/// Number of bytes after which a step ends.
const STEP_BYTES: usize = 2 << 20;
/// A smaller value counts as this many bytes, because the disk reads whole blocks.
const BLOCK_BYTES: usize = 4096;

/// The progress of a pass over all values.
pub(super) struct Scrubber {
    unchecked: KeyRange,
    found_damage: bool,
}

impl Scrubber {
    pub(super) fn new() -> Self {
        Self {
            unchecked: KeyRange::all(),
            found_damage: false,
        }
    }

    /// Checks the next values, and records damage in `engine`. Returns the time to wait before the
    /// next step.
    pub(super) fn step(&mut self, engine: &EngineInner) -> Duration {
        let mut bytes = 0;
        for next in engine.scan(&self.unchecked, Direction::Forward, engine.visible()) {
            let value = engine.segments.read(next.version.segment, |segment| {
                segment.read_value(&next.key, &next.version)
            });
            let len = match value {
                Ok(value) => value.map_or(0, |value| value.len()),
                Err(error) => {
                    let error = unreadable_as_damage(error, next.version.offset);
                    self.found_damage |= engine.record_damage(&error);
                    0
                }
            };

            bytes += len.max(BLOCK_BYTES);
            if bytes >= STEP_BYTES {
                self.unchecked.start = Bound::Excluded(next.key);
                return STEP_PAUSE;
            }
        }

        let segments = engine.segments.all();
        if !self.found_damage && !segments.iter().any(|segment| segment.is_damaged()) {
            // Clients have overwritten or deleted the values that an earlier pass found damaged.
            *engine.damage.lock() = None;
        }
        *self = Self::new();
        PASS_PAUSE
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt;

    use super::*;
    use crate::file::fault::{Fault, FaultFs, Operation};
    use crate::kvs::{LogEngine, Options};
    use crate::{Engine, Error, SyncPolicy};

    #[test]
    fn scrubbing_reports_an_unreadable_value() {
        let disk = FaultFs::new();
        let options = Options {
            background: false,
            files: std::sync::Arc::new(disk.clone()),
            ..Options::small()
        };
        let engine = LogEngine::open("/data".as_ref(), options).unwrap();
        engine.put(b"key", b"value").unwrap();
        let is_read = |operation: &Operation| matches!(operation, Operation::Read { .. });
        disk.fail_nth(1, Fault::Io, is_read);
        Scrubber::new().step(&engine.shared);
        assert!(matches!(engine.damage(), Some(Error::Corrupt { .. })));
    }

    #[test]
    fn scrubbing_reports_a_damaged_value_until_it_is_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let options = Options {
            background: false,
            ..Options::small().with_sync(SyncPolicy::Never)
        };
        let engine = LogEngine::open(dir.path(), options).unwrap();
        for number in 0..600_u16 {
            engine.put(&number.to_be_bytes(), b"value").unwrap();
        }
        engine.put(b"last", b"precious").unwrap();
        let path = engine.shared.segments.all()[0].path.clone();
        let content = std::fs::read(&path).unwrap();
        let offset = content.windows(8).position(|bytes| bytes == b"precious");
        let file = std::fs::File::options().write(true).open(path).unwrap();
        file.write_all_at(b"#", offset.unwrap() as u64).unwrap();

        let mut scrubber = Scrubber::new();
        assert_eq!(scrubber.step(&engine.shared), STEP_PAUSE);
        assert!(engine.damage().is_none());
        assert_eq!(scrubber.step(&engine.shared), PASS_PAUSE);
        assert!(matches!(engine.damage(), Some(Error::Corrupt { .. })));

        engine.put(b"last", b"new").unwrap();
        while scrubber.step(&engine.shared) == STEP_PAUSE {}
        assert!(engine.damage().is_none());
    }

    #[test]
    fn passing_error_does_not_count_as_damage() {
        use rustix::io::Errno;
        for (op, code, expected) in [
            ("read", Errno::IO, true),
            ("open", Errno::NOENT, true),
            ("read", Errno::NOMEM, false),
            ("open", Errno::MFILE, false),
            ("write", Errno::IO, false),
        ] {
            let error = unreadable_as_damage(Error::io(op, "file".as_ref(), code.into()), 0);
            assert_eq!(matches!(error, Error::Corrupt { .. }), expected, "{error}");
        }
    }
}
