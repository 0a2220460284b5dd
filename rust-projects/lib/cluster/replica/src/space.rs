//! Disk space: refuses writes before the disk is full, and shortens the log if space is scarce or
//! the server is idle.
//!
//! A committed entry cannot be refused, and a deletion cannot overtake it. So the leader proposes a
//! write only if the leader and a majority have room for it. If a disk is full nevertheless, its
//! server accepts and applies no more entries until it has space again. A leader steps down if a
//! majority cannot store its entries, so that these entries do not block deletions.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use commands::{Command, CommandKind};
use raft::{Entry, Index, Input, Message, NodeId, Payload, Refused, Term, Time};
use storage::kvs::Purpose;
use storage::{Batch, Error, Limits, Op};

use crate::backlog;
use crate::event::PeerMessage;
use crate::executor::op_bytes;
use crate::job::Executed;
use crate::record::{Body, Record, Request};
use crate::replica::Replica;
use crate::state_machine::{ApplyResults, StateMachineError};

/// The available space divided by this number is the *room*: the maximum total size of unfinished
/// writes, in bytes. Each write is stored twice, in the log and in the engine, and several servers
/// may share a disk.
const HEADROOM_DIVISOR: u64 = 8;
/// Room in bytes that is enough for every request.
const AMPLE_HEADROOM: u64 = 1 << 30;
/// Approximate number of bytes that the log and the engine add to each argument or change.
const OVERHEAD_BYTES: usize = 32;
/// Maximum number of bytes that the engine alone adds to a change.
const ENGINE_OVERHEAD_BYTES: u64 = 15;
/// Room in bytes that is set aside for each command whose changes depend on the stored value. A dry
/// run does not see the entries that are not applied yet, and after them the command may rewrite up
/// to two chunks. That is [`HEADROOM_DIVISOR`] times this amount.
const UNCERTAIN_BYTES: usize = 16 << 10;
/// Time for which the room that another server has reported is valid.
const REPORT_LIFETIME: Duration = Duration::from_secs(2);
/// A server is idle if the size of its log has changed by less than [`IDLE_BYTES`] during this
/// time.
const IDLE_TIME: Duration = Duration::from_secs(2);
const IDLE_BYTES: u64 = 64 << 10;
/// A small amount of disk space, in bytes. Space is scarce if the room is below this amount. The
/// server does not trim an idle log or change the leader to gain less than this amount.
const SMALL_BYTES: u64 = 1 << 20;
/// Maximum size in bytes of a write that may use the whole reserve. Larger writes count as
/// deletions of single keys.
const MAX_ESSENTIAL_BYTES: u64 = 4 << 10;
/// Maximum number of writes that may use the whole reserve within `Settings::retry`. The log is
/// trimmed only once in this time.
const MAX_ESSENTIAL_WRITES: u32 = 16;
/// Number of checks, one per election timeout, after which a leader without progress steps down.
const STALL_CHECKS: u32 = 4;
/// The engine key of the safe points of TiKV's garbage collection. User keys never begin with this
/// byte.
pub const SAFE_POINTS_KEY: &[u8] = b"s";
/// The first byte of the engine keys of locks, as in the crate `percolator`.
const LOCK_COLUMN: &[u8] = b"l";
/// The first byte of the engine keys of commit and rollback records.
const WRITE_COLUMN: &[u8] = b"w";
/// The first byte of the engine keys of the raw values of TiKV clients.
pub const RAW_COLUMN: u8 = b'k';
/// Length of a rollback record in bytes. Commit records are longer.
const ROLLBACK_BYTES: usize = 2;

/// A measurement of a server's disk. All numbers are bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Space {
    /// Free space for new data.
    pub available: u64,
    /// Additional space that is reserved for a full disk.
    pub reserved: u64,
    /// The part of `reserved` that deletions of single keys may use.
    pub reserved_for_deletions: u64,
    /// Size of the current data in the engine.
    pub data_bytes: u64,
    /// Size of the files of the log.
    pub log_bytes: u64,
}

/// A server's knowledge about its own disk and the disks of the other members.
#[derive(Debug, Default)]
pub(crate) struct Disks {
    /// The last measurement. Without one, no write is refused, and a full disk stops the server.
    own: Option<Space>,
    /// Size in bytes of the writes that were not applied at the last measurement, or were accepted
    /// after it.
    spent: u64,
    /// The part of `spent` that was accepted since the last measurement while the engine had no
    /// space.
    spent_while_blocked: u64,
    /// The end of the current period for [`MAX_ESSENTIAL_WRITES`], and the number of such writes
    /// in it.
    essential: (Time, u32),
    /// Number of bytes that the requests since the last measurement write in addition to their
    /// arguments.
    extra: u64,
    /// Earlier values of `extra`, each with a log index. A measurement of the disk includes these
    /// bytes once that index is applied.
    unapplied_extra: Vec<(Index, u64)>,
    /// The work of expensive dry runs since the last measurement, in bytes.
    dry_run_work: usize,
    /// The room in bytes that other servers have reported, and the time of the report.
    pub(crate) reports: BTreeMap<NodeId, (u64, Time)>,
    /// True if a write was refused since the last measurement.
    has_refused: bool,
    /// Time of the next attempt to apply entries, if the engine had no space for them.
    pub(crate) apply_again: Option<Time>,
    /// The last time at which the server was not idle, and the size of the log in bytes at that
    /// time.
    busy: (Time, u64),
    /// The time at which the log may be shortened next, and the last entry that may then be
    /// removed.
    next_trim: (Time, Index),
    stall: Option<Stall>,
}

/// A period in which a majority has stored none of the leader's uncommitted entries.
#[derive(Clone, Copy, Debug)]
struct Stall {
    /// The leader's term, and the last entry that a majority has stored.
    stored: (Term, Index),
    /// Number of checks at which a majority had answered a new heartbeat.
    checks: u32,
    /// The time of the last check, and the latest round of heartbeats at that time.
    checked: (Time, u64),
}

impl Disks {
    fn headroom(&self) -> u64 {
        match self.apply_again {
            Some(_) => 0,
            None => self
                .own
                .map_or(u64::MAX, |own| own.available / HEADROOM_DIVISOR),
        }
    }

    /// Counts a write that may use the whole reserve. Such a write does not wait for earlier
    /// writes, because it may make room for them.
    fn admit_essential(&mut self, bytes: u64, now: Time, period: Duration) -> Result<(), Refused> {
        if now >= self.essential.0 {
            self.essential = (now + period, 0);
        }
        if self.essential.1 >= MAX_ESSENTIAL_WRITES {
            return Err(Refused::Busy);
        }
        self.essential.1 += 1;
        self.spent += bytes;
        Ok(())
    }

    fn headroom_of(&self, peer: NodeId) -> u64 {
        self.reports
            .get(&peer)
            .map_or(AMPLE_HEADROOM, |(headroom, _)| *headroom)
    }
}

impl Replica {
    /// Returns the number of bytes that one write can add to this server's disk, as of the last
    /// [`crate::Event::Space`].
    #[must_use]
    pub fn headroom(&self) -> u64 {
        self.disks.headroom()
    }

    /// Returns true if so much was written that the caller should pass [`crate::Event::Space`]
    /// earlier than usual.
    #[must_use]
    pub fn needs_measurement(&self) -> bool {
        self.disks.spent > self.cluster_headroom() / 2
    }

    pub(crate) fn measured(&mut self, space: Space) -> Result<(), StateMachineError> {
        let (now, applied) = (self.now.time, self.machine.applied().index);
        let unapplied = self
            .core
            .entries()
            .rev()
            .take_while(|entry| entry.id.index > applied);
        let bytes = unapplied.map(Entry::size).sum::<usize>() + self.scripts.waiting_bytes();
        self.disks.spent = bytes as u64 + self.unapplied_extra();
        (self.disks.dry_run_work, self.disks.spent_while_blocked) = (0, 0);
        self.disks.own = Some(space);
        self.disks
            .reports
            .retain(|_, (_, at)| now < *at + REPORT_LIFETIME);
        let headroom = self.headroom();
        if headroom < AMPLE_HEADROOM {
            let peers = self
                .core
                .configuration()
                .1
                .members()
                .filter(|&peer| peer != self.core.id());
            self.actions
                .messages
                .extend(peers.map(|peer| (peer, PeerMessage::Headroom(headroom))));
        }
        self.release_kept_entries();
        self.trim_log(space);
        // A leader that cannot apply its log answers no reads, so some clients never get as far as
        // a write.
        if (std::mem::take(&mut self.disks.has_refused) || self.disks.apply_again.is_some())
            && let Some(to) = self.leader_with_more_headroom()
        {
            // If the transfer fails, a later measurement starts another one.
            let _ = self.propose(Input::Transfer(to))?;
        }
        if self.is_stalled() {
            self.drive(Input::Resign)?;
        }
        Ok(())
    }

    /// Returns true if a majority keeps answering this leader's heartbeats, but stores no entries.
    /// A slow disk or network is not such a stall, because it delays the heartbeats too.
    fn is_stalled(&mut self) -> bool {
        let (earlier, core) = (self.disks.stall.take(), &self.core);
        let (term, committed) = (core.hard_state().term, core.committed());
        if !self.is_leader() || committed == core.last().index || !self.has_little_headroom() {
            return false;
        }
        let members = core.configuration().1;
        let peer = |node| core.progress().find(|peer| peer.node == node);
        let stored = members.quorum(|node| peer(node).map_or(0, |peer| peer.matched));
        let (stored, checked) = (
            (term, stored.unwrap_or(0)),
            (self.now.time, core.heartbeat_round()),
        );
        let mut stall = earlier
            .filter(|stall| stall.stored == stored)
            .unwrap_or(Stall {
                stored,
                checks: 0,
                checked,
            });
        // If followers lack committed entries, the next leader could not commit either. Unlike this
        // leader, it could not even answer reads.
        let answers_reads = core.term_at(committed) == Some(term);
        let answered = members.quorum(|node| match peer(node) {
            _ if node == core.id() => u64::MAX,
            Some(peer) if peer.gets_snapshot || (answers_reads && peer.matched < committed) => 0,
            peer => peer.map_or(0, |peer| peer.round),
        });
        let (time, round) = stall.checked;
        if answered > Some(round) && self.now.time >= time + self.settings.raft.election_timeout {
            (stall.checks, stall.checked) = (stall.checks + 1, checked);
        }
        self.disks.stall = Some(stall);
        stall.checks >= STALL_CHECKS
    }

    /// Returns the maximum size in bytes of the compacted entries that are kept for a follower. If
    /// clients write more than the size of the data during a snapshot, they write faster than
    /// the follower can receive. The limit is never higher than the free disk space.
    pub(crate) fn max_kept_bytes(&self) -> u64 {
        let bytes = self.settings.pin_bytes as u64;
        self.disks.own.map_or(bytes, |own| {
            bytes.saturating_add(own.data_bytes).min(own.available)
        })
    }

    /// Returns the number of bytes that accepted requests will write in addition to their
    /// arguments.
    fn unapplied_extra(&mut self) -> u64 {
        let (applied, last) = (self.machine.applied().index, self.core.last().index);
        let disks = &mut self.disks;
        if disks.extra > 0 && !self.scripts.holds_log() {
            let extra = std::mem::take(&mut disks.extra);
            disks.unapplied_extra.push((last, extra));
        }
        // A new leader may have removed the entries from the log.
        let waiting = applied + 1..=last;
        let earlier = &mut disks.unapplied_extra;
        earlier.retain(|(index, _)| waiting.contains(index));
        disks.extra + earlier.iter().map(|(_, bytes)| bytes).sum::<u64>()
    }

    /// Returns the room in bytes that a majority has. Only the leader knows it.
    fn headroom_of_majority(&self) -> u64 {
        let least = self
            .disks
            .reports
            .values()
            .map(|(headroom, _)| *headroom)
            .fold(self.headroom(), u64::min);
        let headroom = |node| match self.core.progress().find(|peer| peer.node == node) {
            _ if node == self.core.id() => self.headroom(),
            Some(peer) if self.now.time < peer.heard + REPORT_LIFETIME => {
                self.disks.headroom_of(node)
            }
            // A server that does not answer counts like the server with the least room.
            _ => least,
        };
        self.core
            .configuration()
            .1
            .quorum(headroom)
            .unwrap_or(least)
    }

    /// Returns true if the largest possible request would not fit.
    pub(crate) fn has_little_headroom(&self) -> bool {
        self.cluster_headroom() < AMPLE_HEADROOM
    }

    fn cluster_headroom(&self) -> u64 {
        if self.disks.reports.is_empty() || !self.is_leader() {
            self.headroom()
        } else {
            self.headroom().min(self.headroom_of_majority())
        }
    }

    /// Returns an up-to-date voter that could accept much more data than this leader.
    fn leader_with_more_headroom(&self) -> Option<NodeId> {
        let wanted = 2 * self.headroom() + SMALL_BYTES;
        let to = self.successor_among(|node| self.disks.headroom_of(node) >= wanted)?;
        let peer = self.core.progress().find(|peer| peer.node == to)?;
        (peer.matched >= self.core.committed() && self.headroom_of_majority() >= wanted)
            .then_some(to)
    }

    /// Counts a write of `bytes` bytes as accepted, or returns the reason why it must be refused.
    fn admit(
        &mut self,
        bytes: usize,
        purpose: impl FnOnce(&Self) -> Purpose,
    ) -> Result<(), Refused> {
        let Some(own) = self.disks.own else {
            return Ok(());
        };
        let (bytes, mut spent, mut headroom) =
            (bytes as u64, self.disks.spent, self.cluster_headroom());
        if spent + bytes > headroom {
            match purpose(self) {
                Purpose::Growth => {}
                Purpose::Essential if bytes <= MAX_ESSENTIAL_BYTES => {
                    return self
                        .disks
                        .admit_essential(bytes, self.now.time, self.settings.retry);
                }
                // Do not wait for earlier writes that cannot be applied: this deletion may make
                // room for them.
                _ if self.disks.apply_again.is_some() => {
                    (spent, headroom) = (
                        self.disks.spent_while_blocked,
                        own.reserved_for_deletions / 2,
                    );
                }
                _ => headroom += own.reserved_for_deletions / 2,
            }
        }
        if bytes > headroom {
            self.disks.has_refused = true;
            return Err(Refused::DiskFull);
        }
        if spent + bytes > headroom {
            return Err(Refused::Busy);
        }
        self.disks.spent += bytes;
        if self.disks.apply_again.is_some() {
            self.disks.spent_while_blocked += bytes;
        }
        Ok(())
    }

    /// Checks that the disks have room for a client's request.
    pub(crate) fn admit_request(&mut self, request: &Request) -> Result<(), Refused> {
        let bytes = request
            .iter()
            .flatten()
            .map(|argument| argument.len() + OVERHEAD_BYTES)
            .sum();
        let (mut extra, mut uncertain) = (0, 0);
        if self.is_leader() && self.has_little_headroom() {
            uncertain = UNCERTAIN_BYTES * request.iter().filter(|it| may_write_much(it)).count();
        }
        if uncertain > 0 {
            let allowance = backlog::allowance(bytes);
            // Dry runs block this thread, so they have a limit too.
            let is_limited = self.disks.dry_run_work >= self.settings.apply_bytes;
            let (batch, work) = self
                .machine
                .dry_run(request, is_limited.then_some(allowance));
            if work >= allowance {
                if is_limited {
                    return Err(Refused::Busy);
                }
                self.disks.dry_run_work += work;
            }
            // One command may exceed the room, so that EXPIRE still works on a nearly full disk.
            extra = (uncertain - UNCERTAIN_BYTES).max(batch_bytes(&batch).saturating_sub(bytes));
        }
        self.admit(bytes + extra, |_| purpose_of(request))?;
        self.disks.spent += uncertain.saturating_sub(extra) as u64;
        self.disks.extra += uncertain.max(extra) as u64;
        Ok(())
    }

    /// Returns true if the disks have room for the deletions of the leader's own entry `body`. A
    /// deletion needs space too, until compaction has run.
    pub(crate) fn admit_maintenance(&mut self, body: &Body) -> Result<bool, StateMachineError> {
        if !self.has_little_headroom() {
            return Ok(true);
        }
        // Without the time, the leader cannot propose the entry.
        let Some(now) = self.time() else {
            return Ok(false);
        };
        let (reader, mut batch) = (self.machine.engine().latest(), Batch::new());
        match body {
            Body::Advance => {
                self.machine.expire(reader, now, &mut batch)?;
            }
            Body::Evict(eviction) => {
                eviction.apply(reader, &mut batch)?;
            }
            _ => {}
        }
        let bytes = batch_bytes(&batch);
        let fits = bytes == 0
            || match self.admit(bytes, |_| Purpose::Deletion) {
                Err(Refused::DiskFull) => self.admit_large_deletion(&batch),
                admitted => admitted.is_ok(),
            };
        if fits {
            self.disks.extra += bytes as u64;
        }
        Ok(fits)
    }

    /// Returns how many of `count` entries that remove expired keys fit into half of the unused
    /// room, and counts each as [`SMALL_BYTES`].
    pub(crate) fn admit_expiries(&mut self, count: usize) -> usize {
        let unused = self.cluster_headroom().saturating_sub(self.disks.spent);
        let count = (unused / 2 / SMALL_BYTES).min(count as u64);
        self.disks.spent += count * SMALL_BYTES;
        count as usize
    }

    /// Admits deletions that exceed the usual limit, because the chunks of one value cannot be
    /// removed in steps. They are not in the log, so they may use the whole reserve for
    /// deletions.
    fn admit_large_deletion(&mut self, batch: &Batch) -> bool {
        let sizes = batch.ops().iter().map(op_bytes);
        let bytes: u64 = sizes.map(|len| len as u64 + ENGINE_OVERHEAD_BYTES).sum();
        let reserved = self.disks.own.map_or(0, |own| own.reserved_for_deletions);
        let fits = self.disks.apply_again.is_none()
            && 2 * self.disks.spent + bytes <= self.cluster_headroom().saturating_add(reserved);
        if fits {
            self.disks.spent += bytes;
        }
        fits
    }

    /// Returns true if this server has no space to apply its log, and `request` deletes whole
    /// databases.
    pub(crate) fn frees_space(&self, request: &Request) -> bool {
        self.disks.apply_again.is_some() && purpose_of(request) == Purpose::Essential
    }

    /// Checks that the disks have room for changes that the leader has computed.
    pub(crate) fn admit_changes(&mut self, batch: &Batch) -> Result<(), Refused> {
        self.admit(batch_bytes(batch), |replica| {
            replica.purpose_of_changes(batch)
        })
    }

    /// Checks that the disks have room for the changes and replies of a script.
    pub(crate) fn admit_executed(&mut self, executed: &Executed) -> Result<(), Refused> {
        let bytes = batch_bytes(&executed.batch) + executed.replies.len();
        self.admit(bytes, |_| purpose_of_executed(executed))
    }

    fn purpose_of_changes(&self, batch: &Batch) -> Purpose {
        // A heartbeat can make a lock a few bytes longer.
        let hardly_grows = |key, value: &[u8]| {
            let old = self.machine.engine().latest().get(key);
            matches!(old, Ok(Some(old)) if value.len() <= old.len() + 4)
        };
        match batch.ops() {
            // A new raw value can be longer than the old one, and would stay in the reserve.
            [Op::Put { key, .. }] if key.starts_with(&[RAW_COLUMN]) => Purpose::Growth,
            // Transactions need new timestamps to read, and a new safe point to free space. Both
            // overwrite one small record.
            [Op::Put { key, value }] if value.len() <= 256 && hardly_grows(key, value) => {
                Purpose::Deletion
            }
            [Op::Put { key, .. }] if key == SAFE_POINTS_KEY => Purpose::Deletion,
            _ if self.ends_transactions(batch) => Purpose::of(batch).max(Purpose::Deletion),
            _ => Purpose::of(batch),
        }
    }

    /// Returns true if `batch` only commits or rolls back transactions, and may use the reserve.
    /// Garbage collection must do this first.
    fn ends_transactions(&self, batch: &Batch) -> bool {
        let (mut locks, mut commits, mut rollbacks) = (0, 0, 0);
        for op in batch.ops() {
            match op {
                Op::Put { key, .. } if !key.starts_with(WRITE_COLUMN) => return false,
                Op::Put { value, .. } if value.len() == ROLLBACK_BYTES => rollbacks += 1,
                Op::Put { .. } => commits += 1,
                Op::Delete { key } if key.starts_with(LOCK_COLUMN) => locks += 1,
                Op::Delete { .. } | Op::DeleteRange { .. } => {}
            }
        }
        // Clients can roll back any number of keys that have no lock. These records must leave half
        // of the reserve for deletions unused.
        let has_spare_reserve = self.disks.own.is_some_and(|own| {
            let kept = own.reserved.saturating_sub(own.reserved_for_deletions) / 2;
            kept + 2 * (self.disks.spent + batch_bytes(batch) as u64) <= own.reserved_for_deletions
        });
        commits + rollbacks <= locks || (commits == 0 && has_spare_reserve)
    }

    /// Returns false if this follower has no space for the entries in `message`. The leader sends
    /// them again later.
    pub(crate) fn admit_message(&mut self, message: &Message) -> bool {
        let (Some(own), Message::Append { entries, .. }) = (self.disks.own, message) else {
            return true;
        };
        let bytes = entries.iter().map(Entry::size).sum::<usize>() as u64;
        let frees_space = || {
            let purposes: Vec<_> = entries
                .iter()
                .filter_map(|entry| self.purpose_of_entry(entry))
                .collect();
            purposes.contains(&Purpose::Essential) || !purposes.contains(&Purpose::Growth)
        };
        // The leader may have accepted these writes just before the disk became full, so they can
        // use a part of the reserve.
        let fits = 2 * (self.disks.spent + bytes)
            <= own.available.saturating_add(own.reserved_for_deletions)
            || (bytes <= own.available + own.reserved && frees_space());
        if fits {
            self.disks.spent += bytes;
        }
        fits
    }

    /// Returns the purpose of the client's write in `entry`, or `None` if the entry does not
    /// contain such a write.
    fn purpose_of_entry(&self, entry: &Entry) -> Option<Purpose> {
        let Payload::Command(command) = &entry.payload else {
            return None;
        };
        match Record::decode(command).ok()?.body {
            Body::Request(_, request) => Some(purpose_of(&request)),
            Body::Executed(_, executed) => Some(purpose_of_executed(&executed)),
            Body::Changes(changes) => Some(self.purpose_of_changes(&changes.batch)),
            _ => None,
        }
    }

    /// Applies the next committed entries, and returns their number and results. Returns `None` if
    /// the engine has no space for them.
    pub(crate) fn apply_if_space(
        &mut self,
    ) -> Result<Option<(usize, ApplyResults)>, StateMachineError> {
        if self.disks.apply_again.is_some_and(|at| self.now.time < at) {
            return Ok(None);
        }
        self.disks.apply_again = None;
        // The second attempt includes more entries, because they may delete the values that do not
        // fit.
        for max_bytes in [self.settings.apply_bytes, Limits::default().batch_bytes] {
            self.machine.first_awaited = self.requests.first_awaited();
            match self
                .machine
                .apply(&self.to_apply, self.core.id(), self.boot, max_bytes)
            {
                Err(StateMachineError::Engine(
                    Error::DiskFull { .. } | Error::BatchTooLarge { .. },
                )) if self.disks.own.is_some() => {
                    self.machine.reload()?;
                }
                applied => return applied.map(Some),
            }
        }
        self.disks.apply_again = Some(self.now.time + 2 * self.settings.retry);
        Ok(None)
    }

    /// Removes applied entries from the log earlier than usual: if space is scarce, or if the
    /// server is idle and has little data.
    fn trim_log(&mut self, space: Space) {
        let now = self.now.time;
        if space.log_bytes.abs_diff(self.disks.busy.1) >= IDLE_BYTES {
            self.disks.busy = (now, space.log_bytes);
        }
        let (due, last) = self.disks.next_trim;
        if now < due {
            return;
        }
        // Entries that were applied since the last trim stay until the next trim: this server may
        // become the leader of a follower that lacks them.
        self.disks.next_trim = (now + self.settings.retry, self.machine.applied().index);
        let is_scarce = self.cluster_headroom() < SMALL_BYTES.max(space.log_bytes / 2);
        let is_wasteful = now >= self.disks.busy.0 + IDLE_TIME
            && space.data_bytes < self.settings.keep_bytes as u64
            && (space.log_bytes > SMALL_BYTES || self.snapshot.is_some());
        if is_scarce || is_wasteful {
            // Keep the entries that a follower lacks, unless a snapshot is smaller.
            let compacted = self.core.compacted().index;
            // A follower that does not answer must not fill the disk.
            let has_headroom = self.headroom() >= SMALL_BYTES;
            let needed = self
                .core
                .progress()
                .filter(|peer| has_headroom || now < peer.heard + REPORT_LIFETIME)
                .map(|peer| peer.matched)
                .filter(|&matched| {
                    matched >= compacted
                        && self.bytes_behind(matched) as u64 <= space.data_bytes + IDLE_BYTES
                });
            let last = needed.fold(last, Index::min);
            self.maintenance.trim_to = (last > compacted).then_some(last);
        }
    }
}

/// Returns whether the command can write much more data than its arguments contain. COPY is checked
/// later, like a script.
fn may_write_much(command: &[Bytes]) -> bool {
    Command::parse(command).is_ok_and(|command| match command.name() {
        "SET" | "MSET" | "SETEX" | "PSETEX" | "SETNX" | "MSETNX" | "GETSET" | "COPY" => false,
        "INCR" | "INCRBY" | "DECR" | "DECRBY" => false,
        name => command.flow() == CommandKind::Write && purpose_of_command(name) == Purpose::Growth,
    })
}

fn batch_bytes(batch: &Batch) -> usize {
    let sizes = batch.ops().iter().map(|op| op_bytes(op) + OVERHEAD_BYTES);
    sizes.sum()
}

fn purpose_of_executed(executed: &Executed) -> Purpose {
    // The entry also contains replies, which must not use the last part of the reserve.
    Purpose::of(&executed.batch).min(Purpose::Deletion)
}

/// Returns the purpose of the request's writing commands. Ignores scripts, because their purpose is
/// known only after they have run.
fn purpose_of(request: &Request) -> Purpose {
    let commands = request
        .iter()
        .filter_map(|command| Command::parse(command).ok());
    let purposes = commands
        .filter(|command| command.flow() == CommandKind::Write)
        .map(|command| purpose_of_command(command.name()));
    purposes.min().unwrap_or(Purpose::Deletion)
}

fn purpose_of_command(name: &str) -> Purpose {
    match name {
        "FLUSHALL" | "FLUSHDB" => Purpose::Essential,
        "DEL" | "DELEX" | "DELIFEQ" | "GETDEL" | "UNLINK" => Purpose::Deletion,
        _ => Purpose::Growth,
    }
}

/// Returns `batch` without the changes of single keys that a later change in it overwrites or
/// deletes.
pub(crate) fn without_overwritten(batch: &Batch) -> Batch {
    let (mut ranges, mut keys) = (Vec::new(), BTreeMap::new());
    for op in batch.ops() {
        match op {
            Op::Put { key, .. } | Op::Delete { key } => {
                keys.insert(key.clone(), op);
            }
            Op::DeleteRange { range } if range.is_empty() => {}
            Op::DeleteRange { range } => {
                let covered = keys.range::<Bytes, _>((range.start.as_ref(), range.end.as_ref()));
                for key in covered.map(|(key, _)| key.clone()).collect::<Vec<Bytes>>() {
                    keys.remove(&key);
                }
                ranges.push(op);
            }
        }
    }
    ranges
        .into_iter()
        .chain(keys.into_values())
        .cloned()
        .collect()
}

#[cfg(test)]
mod tests {
    use percolator::{Timestamp, Write, WriteKind, lock_key, write_key};

    use super::*;

    #[test]
    fn constants_match_the_records_of_transactions() {
        let ts = Timestamp(1);
        assert!(lock_key(b"key").starts_with(LOCK_COLUMN));
        assert!(write_key(b"key", ts).starts_with(WRITE_COLUMN));
        for protected in [false, true] {
            let rollback = Write::rollback(ts, protected);
            assert_eq!(rollback.encode().len(), ROLLBACK_BYTES);
        }
        for kind in [WriteKind::Put, WriteKind::Delete, WriteKind::Lock] {
            assert!(Write::new(kind, ts, None).encode().len() > ROLLBACK_BYTES);
        }
    }
}
