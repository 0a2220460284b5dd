//! Tracks recent reads and pending locks, for asynchronous and one-phase commits.
//!
//! # What it is
//!
//! A transaction that commits asynchronously or in one phase takes no timestamp from the oracle
//! after its locks are written. Its commit timestamp must lie above the timestamp of every reader
//! that did not see its locks. So the leader of a store remembers the highest read timestamp, and
//! the keys whose locks are not written to the store yet. This goes beyond the Percolator paper;
//! the behaviour is TiKV's.
//!
//! # What it guarantees
//!
//! If the caller keeps the order below, no transaction commits at or below the timestamp of a
//! reader that did not see its locks (bug class P8 in `docs/internals/bug-classes.md`). If the
//! reader comes first, the writer learns the reader's timestamp. If the writer comes first, the
//! reader is refused here or sees the lock.
//!
//! # Limits
//!
//! The state is in the leader's memory only. A new leader must take a timestamp from the oracle and
//! pass it to [`ConcurrencyManager::update_max_ts`] before the first such commit. Read timestamps
//! are not checked: one far in the future would raise the timestamps of all later commits of this
//! kind. So a server must refuse timestamps that its oracle did not issue.
//!
//! # How it works
//!
//! ```text
//!   reader   read_keys(k, 40): nothing in flight, highest = 40        snapshot          get k
//!   writer                                                   begin: above 40                    execute  apply   done
//!
//!   writer   begin: above 30, k in flight        execute                apply           done
//!   reader                          read_keys(k, 40): refused                 read_keys ...  snapshot, get k: sees it
//! ```

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use storage::KeyRange;

use crate::{Intent, LockInfo, LockKind, Mode, Prewrite, ReadAt, Refusal, Ticket, Timestamp};

/// The highest read timestamp, and the keys that requests in progress are locking.
#[derive(Debug, Default)]
pub struct ConcurrencyManager {
    max_read_ts: Timestamp,
    keys: BTreeMap<Bytes, LockInfo>,
    /// The keys that each prewrite in progress is locking, by the ticket that identifies the
    /// prewrite.
    tickets: HashMap<Ticket, Vec<Bytes>>,
}

impl ConcurrencyManager {
    /// Creates a manager without reads or locks.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Records a read at `ts`, on this leader or an earlier one.
    pub fn update_max_ts(&mut self, ts: Timestamp) {
        self.max_read_ts = self.max_read_ts.max(ts);
    }

    /// Records a read of `keys`. Call it before taking the snapshot for the read.
    ///
    /// # Errors
    /// [`Refusal::Locked`] if a transaction that may commit at or below the reader's timestamp is
    /// locking one of `keys`. Retry after [`ConcurrencyManager::done`] was called for that
    /// transaction's request.
    pub fn read_keys(&mut self, keys: &[Bytes], at: &ReadAt) -> Result<(), Refusal> {
        self.record_read(at);
        let in_flight = keys.iter().filter_map(|key| self.keys.get(key));
        check_locks(in_flight, at)
    }

    /// Records a scan of `range`. Call it before taking the snapshot for the scan.
    ///
    /// # Errors
    /// [`Refusal::Locked`] if a transaction that may commit at or below the reader's timestamp is
    /// locking a key in `range`.
    pub fn read_range(&mut self, range: &KeyRange, at: &ReadAt) -> Result<(), Refusal> {
        self.record_read(at);
        if range.is_empty() {
            return Ok(());
        }
        let in_flight = self.keys.range::<[u8], _>(range.as_slices());
        check_locks(in_flight.map(|(_, entry)| entry), at)
    }

    /// Registers `request` and raises the minimum commit timestamp in its [`Mode`] above all reads
    /// so far. Readers see the request's keys as locked until [`ConcurrencyManager::done`].
    /// Call it while the keys are latched, and before [`crate::Request::execute`]. Does nothing for
    /// a commit in two phases.
    pub fn begin(&mut self, ticket: Ticket, request: &mut Prewrite) {
        match &mut request.mode {
            Mode::TwoPhases => return,
            Mode::Async { max_read_ts, .. } | Mode::OnePhase { max_read_ts } => {
                *max_read_ts = self.max_read_ts;
            }
        }

        let min_commit_ts = request.lowest_commit_ts();
        for mutation in &request.mutations {
            let kind = match mutation.intent {
                Intent::Put(_) | Intent::Insert(_) => LockKind::Put,
                Intent::Delete => LockKind::Delete,
                // These intents change no value, so readers can ignore them.
                Intent::Lock | Intent::CheckNotExists => continue,
            };
            let lock = LockInfo {
                key: mutation.key.clone(),
                kind,
                primary: request.primary.clone(),
                start_ts: request.start_ts,
                ttl_ms: request.ttl_ms,
                txn_size: request.txn_size,
                for_update_ts: request.for_update_ts,
                min_commit_ts,
                secondaries: None,
            };

            self.keys.insert(mutation.key.clone(), lock);
            let ticket_keys = self.tickets.entry(ticket).or_default();
            ticket_keys.push(mutation.key.clone());
        }
    }

    /// Ends the registration of a request. Call it once the request's changes are applied, or can't
    /// be applied any more.
    pub fn done(&mut self, ticket: Ticket) {
        // The keys were latched until now, so no other request has replaced their entries in
        // `keys`.
        for key in self.tickets.remove(&ticket).unwrap_or_default() {
            self.keys.remove(&key);
        }
    }

    fn record_read(&mut self, at: &ReadAt) {
        // A read of the latest version has no timestamp that later commits must exceed.
        if at.ts != Timestamp::MAX {
            self.update_max_ts(at.ts);
        }
    }
}

/// Refuses a read with the first lock that blocks it. A list of all locks could be much larger than
/// the read's request.
fn check_locks<'a>(
    mut in_flight: impl Iterator<Item = &'a LockInfo>,
    at: &ReadAt,
) -> Result<(), Refusal> {
    let affects_read = |lock: &LockInfo| at.must_be_latest || lock.min_commit_ts <= at.ts;
    match in_flight.find(|lock| affects_read(lock) && !at.bypass.contains(&lock.start_ts)) {
        None => Ok(()),
        Some(lock) => Err(Refusal::Locked(vec![lock.clone()])),
    }
}

#[cfg(test)]
mod tests {
    use storage::{Engine, MemoryEngine};

    use super::*;
    use crate::{Effects, Get, Mutation, MvccReader, Prewritten, Request, Scan};

    fn request(mode: Mode) -> Prewrite {
        Prewrite {
            mutations: vec![Mutation::new("k", Intent::Put("new".into()))],
            primary: "k".into(),
            start_ts: Timestamp(10),
            ttl_ms: 100,
            txn_size: 1,
            min_commit_ts: Timestamp::ZERO,
            for_update_ts: Timestamp::ZERO,
            mode,
        }
    }

    fn modes() -> [Mode; 2] {
        let max_read_ts = Timestamp::ZERO;
        [
            Mode::Async {
                secondaries: Vec::new(),
                max_read_ts,
            },
            Mode::OnePhase { max_read_ts },
        ]
    }

    /// The state of a reader and a writer whose steps the test interleaves.
    struct Interleaving {
        engine: MemoryEngine,
        in_flight: ConcurrencyManager,
        request: Prewrite,
        effects: Option<Effects<Prewritten>>,
        reader_passed: bool,
        /// `None` if the read was refused, and `Some(None)` if it found no value.
        read_result: Option<Option<Bytes>>,
    }

    impl Interleaving {
        fn writer(&mut self, step: usize) {
            match step {
                0 => self.in_flight.begin(1, &mut self.request),
                1 => {
                    let effects = self.request.execute(MvccReader::new(&self.engine));
                    self.effects = Some(effects.unwrap());
                }
                2 => {
                    let effects = self.effects.as_ref().unwrap();
                    self.engine.write(&effects.changes).unwrap();
                }
                _ => self.in_flight.done(1),
            }
        }

        fn reader(&mut self, step: usize, by_range: bool) {
            let at = ReadAt::new(Timestamp(40));
            let columns = MvccReader::new(&self.engine);
            let mut scan = Scan {
                range: KeyRange::all(),
                direction: storage::Direction::Forward,
                limit: 9,
                max_key_bytes: usize::MAX,
                at: at.clone(),
            };
            let key = "k".into();
            let mut get = Get { key, at };
            match step {
                0 if by_range => {
                    self.reader_passed = scan.announce(2, &mut self.in_flight).is_ok();
                }
                0 => self.reader_passed = get.announce(2, &mut self.in_flight).is_ok(),
                _ if !self.reader_passed => {}
                _ if by_range => {
                    let pairs = scan.execute(columns).unwrap().reply;
                    self.read_result = match pairs.into_iter().next() {
                        None => Some(None),
                        Some(pair) => pair.value.ok().map(Some),
                    };
                }
                _ => self.read_result = get.execute(columns).ok().map(|effects| effects.reply),
            }
        }
    }

    #[test]
    fn commit_timestamp_is_above_the_timestamps_of_earlier_reads() {
        let mut refused = 0;
        let mut unseen = 0;
        let mut seen = 0;

        // The two set bits are the positions of the reader's steps among all six steps.
        let orders = (0_u32..1 << 6).filter(|mask| mask.count_ones() == 2);
        for (mask, by_range) in orders.flat_map(|mask| [(mask, false), (mask, true)]) {
            for mode in modes() {
                let mut all = Interleaving {
                    engine: MemoryEngine::new(),
                    in_flight: ConcurrencyManager::new(),
                    request: request(mode),
                    effects: None,
                    reader_passed: false,
                    read_result: None,
                };
                all.in_flight.update_max_ts(Timestamp(30));

                let mut reader = 0;
                let mut writer = 0;
                for bit in 0..6 {
                    if mask & (1 << bit) == 0 {
                        all.writer(writer);
                        writer += 1;
                    } else {
                        all.reader(reader, by_range);
                        reader += 1;
                    }
                }

                let commit_ts = all.effects.unwrap().reply.min_commit_ts;
                match all.read_result {
                    None => refused += 1,
                    Some(None) => {
                        unseen += 1;
                        assert!(commit_ts > Timestamp(40), "order {mask:06b}: {commit_ts}");
                    }
                    Some(Some(_)) => {
                        seen += 1;
                        assert!(commit_ts <= Timestamp(40), "order {mask:06b}: {commit_ts}");
                    }
                }
            }
        }
        assert!(refused > 0 && unseen > 0 && seen > 0);
    }

    #[test]
    fn commit_in_progress_blocks_only_reads_that_could_see_it() {
        let mut in_flight = ConcurrencyManager::new();
        in_flight.update_max_ts(Timestamp(30));
        let [mut asynchronous, _] = modes().map(request);
        in_flight.begin(7, &mut asynchronous);
        let mut read = |ts| in_flight.read_keys(&["k".into()], &ReadAt::new(ts));
        assert_eq!(
            read(Timestamp(30)),
            Ok(()),
            "the transaction commits above 30"
        );
        assert!(
            matches!(read(Timestamp(31)), Err(Refusal::Locked(locks)) if locks[0].min_commit_ts == Timestamp(31))
        );
        assert!(read(Timestamp::MAX).is_err());
        let bypass = ReadAt {
            bypass: [Timestamp(10)].into(),
            ..ReadAt::new(Timestamp(31))
        };
        assert_eq!(in_flight.read_keys(&["k".into()], &bypass), Ok(()));
        assert_eq!(
            in_flight.read_range(&KeyRange::half_open("l", "a"), &bypass),
            Ok(())
        );
        let at = ReadAt::new(Timestamp(35));
        assert_eq!(
            in_flight.read_range(&KeyRange::half_open("l", "z"), &at),
            Ok(())
        );
        in_flight.done(8);
        assert!(
            in_flight
                .read_range(&KeyRange::half_open("a", "l"), &at)
                .is_err()
        );
        in_flight.done(7);
        assert_eq!(in_flight.read_keys(&["k".into()], &at), Ok(()));
    }

    #[test]
    fn max_timestamp_reads_and_two_phase_commits_are_not_tracked() {
        let mut in_flight = ConcurrencyManager::new();
        in_flight
            .read_keys(&[], &ReadAt::new(Timestamp::MAX))
            .unwrap();
        let [_, mut one_phase] = modes().map(request);
        in_flight.begin(1, &mut one_phase);
        assert_eq!(one_phase.lowest_commit_ts(), Timestamp(11));
        in_flight.done(1);
        let mut two_phases = request(Mode::TwoPhases);
        in_flight.begin(2, &mut two_phases);
        assert_eq!(
            in_flight.read_keys(&["k".into()], &ReadAt::new(Timestamp(50))),
            Ok(())
        );
    }

    #[test]
    fn refused_read_gets_only_the_first_lock() {
        let mut in_flight = ConcurrencyManager::new();
        let [mut request, _] = modes().map(request);
        request.mutations.push(Mutation::new("l", Intent::Delete));
        in_flight.begin(1, &mut request);
        let refused = in_flight.read_range(&KeyRange::all(), &ReadAt::new(Timestamp(40)));
        assert!(matches!(refused, Err(Refusal::Locked(locks)) if locks.len() == 1));
    }
}
