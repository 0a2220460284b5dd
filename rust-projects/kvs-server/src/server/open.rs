//! Opens the storage engine given by the configuration or by the existing data.

use std::path::Path;
use std::sync::Arc;

use commands::clock::CLOCK_KEY;
use storage::file::RealFs;
use storage::kvs::{self, LogEngine, Recovery};
use storage::pool::Reservation;
use storage::{Checkpoint, Durability, EngineKind, Error, Identity, SledEngine};

use super::ServerError;

/// An open engine, and the function that returns its statistics, if it has any.
pub(crate) struct OpenEngine {
    pub(crate) engine: Arc<dyn Durability>,
    /// The same engine, if it can be copied while it runs.
    pub(crate) checkpoint: Option<Arc<dyn Checkpoint>>,
    pub(crate) stats: Box<dyn Fn() -> Option<kvs::Stats> + Send + Sync>,
    /// The memory of an engine that does not count its own.
    pub(crate) memory: Option<Reservation>,
}

/// Opens `engine` in `dir`. Without `engine`, opens the engine of the existing data, or kvs for a
/// new directory. The other engines take only the sync policy from `options`, and fjall also
/// its share of the memory.
pub(crate) fn open(
    engine: Option<EngineKind>,
    dir: &Path,
    options: kvs::Options,
) -> Result<OpenEngine, ServerError> {
    RealFs.create_own_dir(dir)?;
    let engine = Identity::choose(&RealFs, dir, engine)?;
    let opened = open_engine(engine, dir, options)?;

    // This must precede the first write: a milestone refuses a directory with any key of ours.
    commands::keyspace::check_format(opened.engine.latest())?;

    Identity::upgrade(&RealFs, dir)?;
    if let Some(warning) = RealFs.access_warning(dir) {
        tracing::warn!("{warning}");
    }
    Ok(opened)
}

fn open_engine(
    engine: EngineKind,
    dir: &Path,
    options: kvs::Options,
) -> Result<OpenEngine, ServerError> {
    let policy = options.sync;
    match engine {
        EngineKind::Kvs => {
            let engine = LogEngine::open(
                dir,
                kvs::Options {
                    returns_damaged_values: true,
                    ..options
                },
            )?;
            log_recovery(engine.recovery());
            engine.list_segments()?;

            let stats = engine.clone();
            Ok(OpenEngine {
                checkpoint: Some(Arc::new(engine.clone())),
                engine: Arc::new(engine),
                stats: Box::new(move || Some(data_stats(&stats))),
                memory: None,
            })
        }
        EngineKind::Sled => {
            tracing::warn!(
                "the engine sled can lose acknowledged writes after a power failure or a disk error: use the engine kvs for important data"
            );
            Ok(OpenEngine {
                engine: Arc::new(SledEngine::open(dir, policy)?),
                stats: Box::new(|| None),
                checkpoint: None,
                memory: None,
            })
        }
        #[cfg(not(feature = "fjall"))]
        EngineKind::Fjall => Err(ServerError::MissingFeature(engine)),
        #[cfg(feature = "fjall")]
        EngineKind::Fjall => {
            // fjall cannot report what it has allocated, so it reserves all that an index may have.
            let memory = options.memory.reserve(storage::pool::Part::Index);
            memory.resize(options.memory.index_ceiling() / 6 * 5);

            let engine = storage_fjall::FjallEngine::open(dir, policy, memory.bytes())?;
            let engine = Arc::new(engine);
            Ok(OpenEngine {
                checkpoint: Some(engine.clone()),
                engine,
                memory: Some(memory),
                stats: Box::new(|| None),
            })
        }
        EngineKind::Memory | EngineKind::Tikv => Err(Error::NoDirectory { engine }.into()),
    }
}

fn log_recovery(recovery: &Recovery) {
    tracing::debug!(
        segments_read_from_hints = recovery.hinted,
        segments_scanned = recovery.scanned,
        took_ms = recovery.took.as_millis(),
        "opened the storage engine"
    );
    if let Some(cut) = &recovery.cut {
        tracing::warn!(
            file = %cut.path.display(),
            offset = cut.offset,
            bytes = cut.bytes,
            found = cut.what,
            "removed incomplete writes from the end of the log"
        );
    }
}

/// Returns the statistics of `engine`. The record in which the server saves its time does not count
/// as a key.
fn data_stats(engine: &LogEngine) -> kvs::Stats {
    let mut stats = engine.stats();
    let has_time = engine.latest().contains(CLOCK_KEY).unwrap_or(false);
    stats.keys = stats.keys.saturating_sub(has_time.into());
    stats
}

/// Returns the statistics of the log engine with their names in INFO.
pub(super) fn info_fields(stats: &kvs::Stats) -> Vec<(&'static str, String)> {
    let numbers = [
        ("syncs_total", stats.syncs),
        ("batches_total", stats.batches),
        ("stored_keys", stats.keys),
        ("deleted_key_bytes", stats.deleted_key_bytes),
        ("segments", stats.segments as u64),
        ("disk_bytes", stats.disk_bytes),
        ("live_bytes", stats.live_bytes),
        ("snapshots", stats.snapshots as u64),
        ("pinned_bytes", stats.pinned_bytes),
        ("compacted_segments", stats.compacted_segments),
        ("compacted_bytes", stats.compacted_bytes),
        ("reserve_held", u64::from(stats.reserve_held)),
    ];

    let numbers = numbers.map(|(name, n)| (name, n.to_string()));
    // Operators must see this, because the disk fills up while compaction fails.
    let failing = stats.maintenance_error.as_ref();
    let failing = failing.map(|error| ("maintenance_error", error.replace(['\r', '\n'], " ")));
    numbers.into_iter().chain(failing).collect()
}

#[cfg(test)]
mod tests {
    use storage::strings;

    use super::*;

    #[test]
    fn server_notices_a_missing_list_of_segments() {
        let dir = tempfile::tempdir().unwrap();
        drop(open(None, dir.path(), kvs::Options::small()).unwrap());
        std::fs::remove_file(dir.path().join("segments.hint")).unwrap();
        assert!(open(None, dir.path(), kvs::Options::small()).is_err());
    }

    #[test]
    fn data_of_a_milestone_is_refused_and_stays_intact() {
        let dir = tempfile::tempdir().unwrap();
        let open_milestone = || LogEngine::open(dir.path(), kvs::Options::small()).unwrap();
        strings::set(&open_milestone(), "key", "value").unwrap();

        let error = open(None, dir.path(), kvs::Options::small()).err().unwrap();
        assert!(error.to_string().contains("of a milestone"), "{error}");

        let engine = open_milestone();
        strings::check_format(&engine).unwrap();
        assert_eq!(strings::get(&engine, "key").unwrap().unwrap(), "value");
    }

    #[test]
    fn saved_time_does_not_count_as_a_stored_key() {
        let dir = tempfile::tempdir().unwrap();
        let opened = open(None, dir.path(), kvs::Options::small()).unwrap();
        for key in [CLOCK_KEY, b"key"] {
            opened.engine.put(key, b"value").unwrap();
        }
        assert_eq!((opened.stats)().unwrap().keys, 1);
    }

    #[test]
    fn info_reports_the_error_of_a_failing_compaction() {
        let names = |stats: &kvs::Stats| -> Vec<_> {
            let figures = info_fields(stats);
            figures
                .into_iter()
                .filter(|(name, _)| *name == "maintenance_error")
                .collect()
        };
        assert_eq!(names(&kvs::Stats::default()), []);
        let failing = kvs::Stats {
            maintenance_error: Some("segment 3\r\nis damaged".into()),
            ..kvs::Stats::default()
        };
        let expected = ("maintenance_error", "segment 3  is damaged".to_owned());
        assert_eq!(names(&failing), [expected]);
    }
}
