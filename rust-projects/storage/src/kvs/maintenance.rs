//! Background work of the engine: syncs at intervals, hint files, compaction, scrubbing, and the
//! disk-space reserve.

use std::cell::{Cell, LazyCell};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use super::commit::CommitMode;
use super::compaction::{Activity, Pace};
use super::hint::write_hint;
use super::scrub::{self, Scrubber};
use super::segment::Segment;
use super::shared::EngineInner;
use super::signal::BUSY_READS;
use crate::{Error, Result, SyncPolicy};

/// Interval at which the maintenance thread looks for work.
const TICK: Duration = Duration::from_millis(100);
/// Factor by which compaction may exceed its configured rate while more than 60 percent of all
/// bytes are garbage. Without a limit, copying one segment delayed writers by a third of a second.
const CATCH_UP_FACTOR: u64 = 4;
/// Amount of garbage, in segments, up to which compaction always has a speed limit.
const BACKLOG_SEGMENTS: u64 = 8;
/// Pause after background work has failed. Without this pause, a damaged segment would be read
/// again and again.
const RETRY: Duration = Duration::from_secs(1);

/// The engine is idle if less than [`IDLE_BYTES`] were written during this time, and no [`TICK`]
/// had [`BUSY_READS`].
const IDLE_TIME: Duration = Duration::from_secs(2);
const IDLE_BYTES: u64 = 64 << 10;

/// The background threads of an engine. Dropping this value ends the threads and waits for them.
#[derive(Debug)]
pub(super) struct Background {
    shared: Arc<EngineInner>,
    threads: Vec<JoinHandle<()>>,
}

impl Background {
    pub(super) fn start(shared: &Arc<EngineInner>) -> Result<Self> {
        let mut background = Self {
            shared: Arc::clone(shared),
            threads: Vec::new(),
        };
        background.spawn("kvs-maintenance", run)?;
        // Syncs have their own thread: on a slow disk, syncs and compaction could delay each other
        // indefinitely.
        if shared.options.sync != SyncPolicy::Always {
            background.spawn("kvs-sync", run_syncs)?;
        }
        Ok(background)
    }

    fn spawn(&mut self, name: &str, work: fn(&EngineInner)) -> Result<()> {
        let shared = Arc::clone(&self.shared);
        let thread = std::thread::Builder::new()
            .name(name.into())
            .spawn(move || work(&shared))
            .map_err(|source| Error::io("start a thread for", &self.shared.dir, source))?;
        self.threads.push(thread);
        Ok(())
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        let signal = &self.shared.signal;
        signal.raise(&signal.stop);
        for thread in self.threads.drain(..) {
            // The panic hook has already reported a panic of the thread.
            let _ = thread.join();
        }
    }
}

/// Syncs at the interval of [`SyncPolicy::Interval`], and when a writer asks for it.
fn run_syncs(shared: &EngineInner) {
    let interval = match shared.options.sync {
        // An interval of zero would keep a core busy.
        SyncPolicy::Interval(interval) => interval.max(Duration::from_millis(1)),
        SyncPolicy::Always | SyncPolicy::Never => Duration::MAX,
    };

    let signal = &shared.signal;
    let mut synced = Instant::now();
    while signal.wait_for(&signal.behind, interval.saturating_sub(synced.elapsed())) {
        if synced.elapsed() >= interval {
            synced = Instant::now();
            // A failure poisons the engine; callers see the error on their next write.
            let _ = shared.commit(CommitMode::ForceSync);
        } else if signal.behind.swap(false, Ordering::AcqRel) {
            shared.sync_behind();
        }
    }
}

/// Runs the maintenance thread until the engine is closed.
fn run(shared: &EngineInner) {
    let mut rest_until = Instant::now();
    let mut scrubber = Scrubber::new();
    let mut next_scrub = Instant::now() + scrub::STEP_PAUSE;
    // The time at which the engine was last busy, and the end of the log at that time.
    let mut busy_at = Instant::now();
    let mut busy_end = 0;

    while shared.signal.pause(TICK) {
        if Instant::now() < rest_until {
            continue;
        }

        let end = shared.writer.lock().position;
        let reads = shared.signal.reads.swap(0, Ordering::Relaxed);
        if end.abs_diff(busy_end) >= IDLE_BYTES || reads >= BUSY_READS {
            busy_at = Instant::now();
            busy_end = end;
        }
        let activity = if busy_at.elapsed() >= IDLE_TIME {
            Activity::Idle
        } else {
            Activity::Busy
        };

        let pace = Pacer::new(shared);
        // On a full disk or a damaged file the work is tried again later. Until it succeeds,
        // `Stats::maintenance_error` has the reason.
        let maintain = || shared.maintain(activity, &|bytes| pace.spend(bytes));
        let outcome = shared.poisoning_on_panic(maintain);
        if let Err(error) = &outcome {
            shared.record_damage(error);
            rest_until = Instant::now() + RETRY;
        } else if Instant::now() >= next_scrub {
            next_scrub = Instant::now() + scrubber.step(shared);
        }
        *shared.maintenance_error.lock() = outcome.err().map(|error| error.to_string());
    }
}

/// A limit for the speed of compaction.
struct Pacer<'a> {
    shared: &'a EngineInner,
    began: Instant,
    /// Time from `began` until compaction may continue without exceeding the configured rate.
    due: Cell<Duration>,
    /// The last result of [`Pacer::current_rate`].
    rate: Cell<u64>,
    /// The value of `due` until which `rate` is used.
    rate_valid_until: Cell<Duration>,
}

impl<'a> Pacer<'a> {
    fn new(shared: &'a EngineInner) -> Self {
        Self {
            shared,
            began: Instant::now(),
            due: Cell::new(Duration::ZERO),
            rate: Cell::default(),
            rate_valid_until: Cell::default(),
        }
    }

    /// Waits as long as the rate demands for `bytes`. Returns false if the engine is closing.
    fn spend(&self, bytes: u64) -> bool {
        // A look at all segments of a large store takes much longer than copying a small frame.
        if self.due.get() >= self.rate_valid_until.get() {
            self.rate.set(self.current_rate());
            self.rate_valid_until.set(self.due.get() + TICK);
        }
        let rate = self.rate.get();

        let now = self.began.elapsed();
        // If compaction was slower than the rate, for example because the disk was busy, it must
        // not run faster afterwards to make up for the lost time.
        let due = self.due.get().max(now) + Duration::from_secs_f64(bytes as f64 / rate as f64);
        self.due.set(due);

        let ahead = due.saturating_sub(now);
        // Without its disk-space reserve, the engine refuses new values until compaction has freed
        // space: do not slow compaction down.
        if ahead < Duration::from_millis(2) || !self.shared.reserve.is_held() {
            return !self.shared.signal.is_stopping();
        }
        self.shared.signal.pause(ahead)
    }

    /// Returns the allowed speed in bytes per second. There is no limit if compaction is so far
    /// behind the writers that the garbage could fill the disk, or that they stall.
    fn current_rate(&self) -> u64 {
        let options = &self.shared.options;
        let size = self.shared.segments.sum(Segment::size);
        let garbage = self.shared.segments.sum(Segment::garbage);
        let available = || options.files.space(&self.shared.dir).available;
        let rate = options.compaction_bytes_per_second.max(1);

        let memory = self.shared.writer.lock().census.size();
        let has_backlog = garbage > BACKLOG_SEGMENTS * options.segment_bytes
            && (garbage * 4 > size * 3 || garbage / 4 > available());
        if has_backlog || self.shared.is_compaction_behind(memory) {
            u64::MAX
        } else if garbage * 5 > size * 3 {
            rate * CATCH_UP_FACTOR
        } else {
            rate
        }
    }
}

impl EngineInner {
    /// Does all background work that is due: finishes clearings, shrinks the index, allocates the
    /// disk-space reserve, writes the hint files of sealed segments, and compacts until there
    /// is little garbage. `pace` limits the speed of compaction.
    pub(super) fn maintain(&self, activity: Activity, pace: Pace<'_>) -> Result<()> {
        self.finish_clearings(&|| pace(0));
        self.shrink_index(&|| pace(0));
        let _ = self.resize_reserve();
        self.write_hints(pace)?;

        // If the disk is too full for a new segment, compaction of the other segments must still
        // run.
        let mut ended = self.end_wasteful_segment(activity);
        while self.compact(activity, pace)? {
            // Compaction would copy the values of a clearing that has begun meanwhile.
            self.finish_clearings(&|| pace(0));
            self.shrink_index(&|| pace(0));

            // The active segment may have more garbage by now than the remaining ones.
            if self.is_disk_full() {
                ended = self.end_wasteful_segment(activity);
            }
        }

        self.list_segments()?;
        ended
    }

    fn write_hints(&self, pace: Pace<'_>) -> Result<()> {
        let active = self.writer.lock().active.id();
        let victims = LazyCell::new(|| self.victims(Activity::Idle));
        for segment in self.segments.all().iter() {
            let hinted = segment.hinted.load(Ordering::Relaxed);
            if hinted || !segment.is_sealed() || segment.id() == active {
                continue;
            }
            // A segment that is compacted soon needs no hint file.
            if segment.is_damaged() || victims.iter().any(|next| next.id() == segment.id()) {
                continue;
            }
            // Hint files are optional, so they wait until the disk has free space again.
            if self.is_disk_full() || !pace(0) {
                break;
            }

            let _housekeeping = self.housekeeping.lock();
            let files = &*self.options.files;
            // Compaction may have removed the segment in the meantime.
            let is_removed = !files.exists(&segment.path)?;
            let skip = |error| self.skip_if_damaged(segment, error);
            let done = is_removed || write_hint(files, segment, &self.reserve).map_err(skip)?;
            segment.hinted.store(done, Ordering::Relaxed);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::atomic::AtomicU64;

    use super::*;
    use crate::file::fault::{Fault, FaultFs, Operation};
    use crate::kvs::{LogEngine, Options};
    use crate::pool::{Ceilings, MemoryPool};
    use crate::{Durability, Engine};

    /// Opens an engine whose index exceeds its ceiling with a few long keys.
    fn open_with_little_memory() -> LogEngine {
        const SEGMENT_BYTES: u64 = 100_000;
        let options = Options {
            files: Arc::new(FaultFs::new()),
            segment_bytes: SEGMENT_BYTES,
            memory: MemoryPool::new(Ceilings {
                total: SEGMENT_BYTES,
                resident: SEGMENT_BYTES,
            }),
            reserve_bytes: 0,
            ..Options::default().with_sync(SyncPolicy::Never)
        };
        LogEngine::open(Path::new("/data"), options).unwrap()
    }

    #[test]
    fn writer_stalls_while_deleted_keys_overfill_the_index() {
        let engine = open_with_little_memory();
        // The snapshot keeps compaction from removing the keys, so the last write waits for its
        // whole time.
        let keys: Vec<Vec<u8>> = (0..10).map(|number| vec![number; 50_000]).collect();
        keys.iter().for_each(|key| engine.put(key, b"").unwrap());
        let _snapshot = crate::Snapshots::snapshot(&engine).unwrap();
        for key in &keys {
            engine
                .write(crate::Batch::new().delete(key.clone()))
                .unwrap();
        }
        let began = Instant::now();
        engine.put(&keys[0], b"").unwrap();
        assert!(began.elapsed() >= Duration::from_micros(50_000));

        // The caller of `submit` learns of the stall, unless that has passed already.
        let began = Instant::now();
        engine
            .submit(crate::Batch::new().put(vec![10; 50_000], ""))
            .unwrap();
        let is_urgent = engine.write_stall().map(|stall| stall.is_urgent);
        assert!(is_urgent == Some(false) || began.elapsed() >= Duration::from_micros(50_000));
    }

    #[test]
    fn writer_stalls_after_clearing_an_overfull_index() {
        let engine = open_with_little_memory();
        for number in 0..10 {
            let key = [&b"k"[..], &[number; 50_000]].concat();
            engine.put(&key, b"").unwrap();
        }
        // The snapshot keeps the keys in the index, so the stall lasts for its whole time.
        let _snapshot = crate::Snapshots::snapshot(&engine).unwrap();

        let began = Instant::now();
        let column = crate::KeyRange::prefix(b"k");
        engine
            .submit(crate::Batch::new().delete_range(column))
            .unwrap();
        assert!(engine.write_stall().is_some() || began.elapsed() >= Duration::from_secs(3));
    }

    #[test]
    #[cfg(debug_assertions)]
    fn panic_during_a_change_of_the_index_poisons_the_engine() {
        let options = Options {
            files: Arc::new(FaultFs::new()),
            background: false,
            ..Options::small()
        };
        let engine = LogEngine::open(Path::new("/data"), options).unwrap();
        engine.put(b"key", b"value").unwrap();

        // With a wrong count, the deletion overflows it.
        engine.shared.writer.lock().columns.clear(b'k'..=b'k');
        let delete = || engine.write(crate::Batch::new().delete("key"));
        std::panic::catch_unwind(std::panic::AssertUnwindSafe(delete)).unwrap_err();
        assert!(matches!(
            engine.put(b"other", b""),
            Err(Error::Poisoned { .. })
        ));
    }

    #[test]
    fn failed_background_work_is_retried_after_a_pause() {
        let disk = FaultFs::new();
        let options = Options {
            files: Arc::new(disk.clone()),
            segment_bytes: 1000,
            reserve_bytes: 0,
            ..Options::default().with_sync(SyncPolicy::Never)
        };
        let engine = LogEngine::open(Path::new("/data"), options).unwrap();
        // Each attempt to write a hint file first reads the segment, so the number of reads shows
        // the number of attempts.
        let attempts = Arc::new(AtomicU64::new(0));
        let counter = Arc::clone(&attempts);
        disk.fail_from(1, Fault::Io, move |operation| {
            let fails = matches!(operation, Operation::Read { .. });
            counter.fetch_add(u64::from(fails), Ordering::Relaxed);
            fails
        });
        for number in 0..20u8 {
            engine.put(&[number], &[7; 200]).unwrap();
        }
        engine.sync().unwrap();
        let began = Instant::now();
        while began.elapsed() < RETRY * 3 / 2 || attempts.load(Ordering::Relaxed) == 0 {
            assert!(began.elapsed() < test_support::DEADLINE, "no attempt");
            std::thread::sleep(TICK / 10);
        }
        assert!(engine.stats().maintenance_error.is_some());
        let attempts = attempts.load(Ordering::Relaxed);
        let periods = began.elapsed().div_duration_f64(RETRY);
        assert!(
            attempts as f64 <= periods + 2.0,
            "{attempts} attempts in {periods} periods"
        );
    }

    #[test]
    fn segment_that_is_compacted_next_gets_no_hint_file() {
        let disk = FaultFs::new();
        let options = Options {
            files: Arc::new(disk.clone()),
            background: false,
            segment_bytes: 1000,
            ..Options::small()
        };
        let engine = LogEngine::open(Path::new("/data"), options).unwrap();
        for key in ["kept", "replaced", "replaced", "replaced"] {
            engine.put(key.as_bytes(), &[7; 1200]).unwrap();
        }
        engine.sync().unwrap();
        let (renamed, paths) = std::sync::mpsc::channel();
        disk.fail_from(1, Fault::Io, move |operation| {
            if let Operation::Rename { to, .. } = operation {
                let _ = renamed.send(to.to_string_lossy().into_owned());
            }
            false
        });
        engine.maintain().unwrap();
        let id = |path: String| {
            path.strip_prefix("/data/")?
                .split_once(".hint")?
                .0
                .parse()
                .ok()
        };
        let hinted: Vec<u32> = paths.try_iter().filter_map(id).collect();
        assert!(engine.stats().compacted_segments > 0 && !hinted.is_empty());
        let remaining = engine.shared.segments.all();
        let remains = |&id: &u32| remaining.iter().any(|segment| segment.id() == id);
        assert!(hinted.iter().all(remains), "{hinted:?}");
    }

    #[test]
    fn interval_sync_continues_while_compaction_waits() {
        let options = Options {
            files: Arc::new(FaultFs::new()),
            ..Options::default().with_sync(SyncPolicy::Interval(Duration::ZERO))
        };
        let engine = LogEngine::open(Path::new("/data"), options).unwrap();
        // A checkpoint holds this lock while it copies segments.
        let _housekeeping = engine.shared.housekeeping.lock();
        let deadline = Instant::now() + test_support::DEADLINE;
        for syncs in 1..=3 {
            engine.put(b"key", b"value").unwrap();
            while engine.stats().syncs < syncs {
                assert!(Instant::now() < deadline, "nothing was synced");
                std::thread::sleep(Duration::from_millis(1));
            }
        }
    }

    #[test]
    fn compaction_has_no_speed_limit_if_it_is_far_behind() {
        // Either nearly all bytes are garbage, or the disk is nearly full.
        for (live, free_bytes) in [(0, None), (20, Some(4000))] {
            let disk = FaultFs::new();
            let options = |background| Options {
                files: Arc::new(disk.clone()),
                background,
                segment_bytes: 1000,
                compaction_bytes_per_second: 1,
                ..Options::small()
            };
            let engine = LogEngine::open(Path::new("/data"), options(false)).unwrap();
            (0..live).for_each(|number| engine.put(&[number], &[7; 800]).unwrap());
            (0..40).for_each(|_| engine.put(b"key", &[7; 800]).unwrap());
            engine.close().unwrap();
            disk.set_capacity(free_bytes.map(|free| disk.used_bytes() + free));
            let engine = LogEngine::open(Path::new("/data"), options(true)).unwrap();
            let deadline = Instant::now() + test_support::DEADLINE;
            while engine.stats().compacted_segments == 0 {
                assert!(Instant::now() < deadline, "nothing was compacted");
                std::thread::sleep(TICK / 10);
            }
        }
    }

    #[test]
    fn unsynced_data_is_synced_in_the_background() {
        let options = Options {
            files: Arc::new(FaultFs::new()),
            ..Options::default().with_sync(SyncPolicy::Never)
        };
        let engine = LogEngine::open(Path::new("/data"), options).unwrap();
        let value = vec![7; 1 << 20];
        for number in 0..7u8 {
            engine.put(&[number], &value).unwrap();
        }
        assert_eq!(engine.stats().syncs, 0);
        engine.put(b"one more", &value).unwrap();
        engine.put(b"and one", &value).unwrap();
        let deadline = Instant::now() + test_support::DEADLINE;
        while engine.stats().syncs == 0 {
            assert!(Instant::now() < deadline, "nothing was synced");
            std::thread::yield_now();
        }
        assert_eq!(engine.acknowledged(), engine.applied());
    }
}
