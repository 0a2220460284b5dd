//! Detection of a leader whose disk is much slower than the disks of its followers.
//!
//! Each request waits for the leader's thread, and this thread waits for the disk. Keep-alives
//! prevent an election in the meantime. So the leader must transfer its leadership, or one slow
//! disk would delay all clients.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raft::{Configuration, NodeId};

/// A disk is fast if no operation within [`PERIOD`] took this long.
const FAST: Duration = Duration::from_millis(250);
/// An operation is slow if it takes this long, plus one second for each [`BYTES_PER_SECOND`].
const SLOW: Duration = Duration::from_secs(1);
const BYTES_PER_SECOND: u64 = 10 << 20;
/// A disk is slow after this number of slow operations, if each followed the previous one within
/// [`PERIOD`].
const SLOW_OPERATIONS: u32 = 3;
const PERIOD: Duration = Duration::from_secs(10);
/// Time for which a peer's report of a fast disk is valid.
const REPORT_LIFETIME: Duration = Duration::from_secs(2);

/// The speed of this node's disk, and the reports of its peers.
#[derive(Debug, Default)]
pub(crate) struct DiskSpeeds {
    state: Mutex<State>,
    alarm: AtomicBool,
    /// The numbers of running file operations, in two groups. New operations join the group
    /// `is_second`, so the other group only shrinks.
    running: [AtomicUsize; 2],
    is_second: AtomicBool,
}

#[derive(Debug, Default)]
struct State {
    /// The end of the last operation that was not fast.
    delayed: Option<Instant>,
    /// The number of recent slow operations, and the end of the last one.
    slow: Option<(u32, Instant)>,
    /// The peers whose latest report was a fast disk, and the time of this report.
    fast_peers: BTreeMap<NodeId, Instant>,
}

impl DiskSpeeds {
    /// Runs and records a file operation that reads or writes `bytes` bytes.
    pub(super) fn measure<T>(&self, bytes: u64, operation: impl FnOnce() -> T) -> T {
        let group = &self.running[usize::from(self.is_second.load(Ordering::Relaxed))];
        let began = Instant::now();
        group.fetch_add(1, Ordering::Relaxed);
        let result = operation();
        group.fetch_sub(1, Ordering::Relaxed);
        self.record(bytes, began, Instant::now());
        result
    }

    /// Returns true if an operation is still running that began before this function last returned
    /// false.
    pub(super) fn has_old_operation(&self) -> bool {
        let older = !self.is_second.load(Ordering::Relaxed);
        let is_running = self.running[usize::from(older)].load(Ordering::Relaxed) > 0;
        if !is_running {
            self.is_second.store(older, Ordering::Relaxed);
        }
        is_running
    }

    /// Records that an operation does not end. The disk is then slow.
    pub(super) fn record_hang(&self, now: Instant) {
        self.state.lock().delayed = Some(now);
        self.alarm.store(true, Ordering::Relaxed);
    }

    /// Records an operation that read or wrote `bytes` bytes: a write to the log, or a file
    /// operation of the state machine.
    pub(super) fn record(&self, bytes: u64, began: Instant, ended: Instant) {
        if ended - began < FAST {
            return;
        }

        let mut state = self.state.lock();
        state.delayed = Some(ended);
        // One pause of the disk delays the operations of several threads, but counts only once.
        let overlaps = state.slow.is_some_and(|(_, at)| began < at);
        if overlaps || ended - began < SLOW + Duration::from_secs(bytes / BYTES_PER_SECOND) {
            return;
        }

        let earlier = state.slow.filter(|&(_, at)| began < at + PERIOD);
        let count = earlier.map_or(1, |(count, _)| count + 1);
        state.slow = Some((count, ended));
        self.alarm
            .store(count >= SLOW_OPERATIONS, Ordering::Relaxed);
    }

    /// Returns true if the disk is slow, and an operation was slow since the last call.
    pub(super) fn take_alarm(&self) -> bool {
        self.alarm.swap(false, Ordering::Relaxed)
    }

    /// Returns whether this node's disk is fast.
    pub(super) fn is_fast(&self, now: Instant) -> bool {
        self.state
            .lock()
            .delayed
            .is_none_or(|at| now >= at + PERIOD)
    }

    /// Records a peer's report about its disk.
    pub(super) fn record_report(&self, peer: NodeId, is_fast: bool, now: Instant) {
        if is_fast {
            self.state.lock().fast_peers.insert(peer, now)
        } else {
            self.state.lock().fast_peers.remove(&peer)
        };
    }

    /// Returns the voters with fast disks if they are a majority. Otherwise returns none, because
    /// another leader would wait for a slow disk too.
    pub(super) fn fast_majority(&self, members: &Configuration, now: Instant) -> Vec<NodeId> {
        let state = self.state.lock();
        let is_fast = |node| {
            let reported = state.fast_peers.get(&node);
            reported.is_some_and(|&at| now < at + REPORT_LIFETIME)
        };
        if members.quorum(is_fast) != Some(true) {
            return Vec::new();
        }

        let voters = members.voters.iter().copied();
        voters.filter(|&node| is_fast(node)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disk_is_slow_only_after_repeated_slow_operations() {
        let speeds = DiskSpeeds::default();
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let write = |bytes, began| {
            speeds.record(bytes, at(began), at(began + 2));
            speeds.take_alarm()
        };
        assert!(speeds.is_fast(start));
        assert_eq!([0, 20, 40].map(|began| write(1, began)), [false; 3]);
        assert_eq!([42, 44, 46].map(|began| write(64 << 20, began)), [false; 3]);
        assert_eq!(
            [60, 62, 64].map(|began| write(1, began)),
            [false, false, true]
        );
        assert!(!speeds.is_fast(at(70)));
        assert!(speeds.is_fast(at(80)));
        assert_eq!([90, 90, 91].map(|began| write(1, began)), [false; 3]);
    }

    #[test]
    fn successors_need_a_majority_with_fast_disks() {
        let speeds = DiskSpeeds::default();
        let now = Instant::now();
        let members = Configuration::from_voters([1, 2, 3]);
        speeds.record_report(2, true, now);
        speeds.record_report(3, true, now);
        assert_eq!(speeds.fast_majority(&members, now), [2, 3]);
        assert!(speeds.fast_majority(&members, now + PERIOD).is_empty());
        speeds.record_report(3, false, now);
        assert!(speeds.fast_majority(&members, now).is_empty());
    }
}
