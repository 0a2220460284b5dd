//! Disk space: sets the limits of the disk alarm, and shortens the log if space is scarce or
//! the server is idle.
//!
//! A committed entry cannot be refused, and a deletion cannot overtake it. So the leader proposes a
//! write only if the leader and a majority have room for it. If a disk is full nevertheless, its
//! server accepts and applies no more entries until it has space again. A leader steps down if a
//! majority cannot store its entries, so that these entries do not block deletions.

use std::collections::BTreeMap;
use std::time::Duration;

use raft::{Entry, Index, Input, Message, NodeId, Term, Time};
use storage::kvs::Purpose;

use crate::event::Space;
use crate::execution::alarm::purpose;
use crate::format::record::{Body, Record};
use crate::message::{Headroom, PeerMessage};
use crate::server::Server;
use crate::state::error::StateMachineError;

/// The available space divided by this number is the *room*: the maximum total size of unfinished
/// writes, in bytes. Each write is stored twice, in the log and in the engine, and several servers
/// may share a disk.
const HEADROOM_DIVISOR: u64 = 8;
/// Room in bytes that is enough for every request.
const AMPLE_HEADROOM: u64 = 1 << 30;
/// Time for which the room that another server has reported is valid.
const REPORT_LIFETIME: Duration = Duration::from_secs(2);
/// A server is idle if the size of its log has changed by less than [`IDLE_BYTES`] during this
/// time.
const IDLE_TIME: Duration = Duration::from_secs(2);
const IDLE_BYTES: u64 = 64 << 10;
/// A small amount of disk space, in bytes. Space is scarce if the room is below this amount. The
/// server does not trim an idle log or change the leader to gain less than this amount.
const SMALL_BYTES: u64 = 1 << 20;
/// Number of bytes of range deletions that may use the whole reserve between two trims of the log.
const EMERGENCY_BYTES: u64 = 16 << 10;
/// Number of checks, one per election timeout, after which a leader without progress steps down.
const STALL_CHECKS: u32 = 4;

/// A server's knowledge about its own disk and the disks of the other members.
#[derive(Debug, Default)]
pub(crate) struct Disks {
    /// The room that other servers have reported, and the time of the report.
    pub(crate) reports: BTreeMap<NodeId, (Headroom, Time)>,
    /// The last time at which the server was not idle.
    busy_at: Time,
    /// The size of the log at `busy_at`.
    busy_log_bytes: u64,
    /// The time at which the log may be shortened next.
    next_trim: Time,
    /// The last entry that may be removed at `next_trim`.
    next_trim_to: Index,
    stall: Option<Stall>,
}

/// A period in which a majority has stored none of the leader's uncommitted entries.
#[derive(Clone, Copy, Debug)]
struct Stall {
    term: Term,
    /// The last entry that a majority has stored.
    stored: Index,
    /// Number of checks at which a majority had answered a new heartbeat.
    checks: u32,
    checked_at: Time,
    /// The latest round of heartbeats at `checked_at`.
    checked_round: u64,
}

impl Disks {
    pub(crate) fn headroom_of(&self, peer: NodeId) -> u64 {
        self.reports
            .get(&peer)
            .map_or(AMPLE_HEADROOM, |(headroom, _)| headroom.for_all)
    }

    /// Handles a measurement of this server's disk. A leader without space may step down.
    pub(crate) fn measured(
        &mut self,
        server: &mut Server,
        space: Space,
    ) -> Result<(), StateMachineError> {
        let now = server.now.time;
        let applied = server.machine.applied().index;
        let unapplied = server
            .core
            .entries()
            .rev()
            .take_while(|entry| entry.id.index > applied);
        // If the engine has no space for these entries, deletions must not wait for them.
        let unapplied = unapplied.filter(|_| server.apply_again.is_none());
        server.alarm.spent = unapplied.map(Entry::size).sum::<usize>() as u64;
        // Each write is stored twice: in the log and in the engine.
        server.alarm.for_deletions = space.reserved_for_deletions / 2;
        server.space = Some(space);

        self.reports
            .retain(|_, (_, at)| now < *at + REPORT_LIFETIME);
        let headroom = own_report(server);
        if headroom.for_all < AMPLE_HEADROOM {
            let members = server.core.configuration().membership.members();
            for peer in members.filter(|&peer| peer != server.core.id()) {
                let report = PeerMessage::Headroom(headroom);
                server.actions.messages.push((peer, report));
            }
        }

        let has_refused = std::mem::take(&mut server.alarm.has_refused);
        // A leader that cannot apply its log answers no reads, so some clients never get as far as
        // a write.
        if (has_refused || server.apply_again.is_some())
            && let Some(to) = self.leader_with_more_headroom(server)
        {
            // If the transfer fails, a later measurement starts another one.
            let _ = server.propose(Input::Transfer(to))?;
        }

        if self.is_stalled(server) {
            server.drive(Input::Resign)?;
        }
        Ok(())
    }

    /// Returns true if a majority keeps answering this leader's heartbeats, but stores no entries.
    /// A slow disk or network is not such a stall, because it delays the heartbeats too.
    fn is_stalled(&mut self, server: &Server) -> bool {
        let earlier = self.stall.take();
        let now = server.now.time;
        let core = &server.core;
        let term = core.hard_state().term;
        let committed = core.committed();
        if !server.is_leader()
            || committed == core.last().index
            || self.cluster_headroom(server, for_all) >= AMPLE_HEADROOM
        {
            return false;
        }

        let members = core.configuration().membership;
        let peer = |node| core.progress().find(|peer| peer.node == node);
        let stored = members
            .quorum(|node| peer(node).map_or(0, |peer| peer.matched))
            .unwrap_or(0);
        let mut stall = match earlier {
            Some(stall) if stall.term == term && stall.stored == stored => stall,
            _ => Stall {
                term,
                stored,
                checks: 0,
                checked_at: now,
                checked_round: core.heartbeat_round(),
            },
        };

        // If followers lack committed entries, the next leader could not commit either. Unlike this
        // leader, it could not even answer reads.
        let answers_reads = core.term_at(committed) == Some(term);
        let answered_round = members.quorum(|node| match peer(node) {
            _ if node == core.id() => u64::MAX,
            Some(peer) if peer.gets_snapshot || (answers_reads && peer.matched < committed) => 0,
            peer => peer.map_or(0, |peer| peer.round),
        });

        let is_due = now >= stall.checked_at + server.settings.raft.election_timeout;
        if is_due && answered_round > Some(stall.checked_round) {
            stall.checks += 1;
            stall.checked_at = now;
            stall.checked_round = core.heartbeat_round();
        }
        self.stall = Some(stall);
        stall.checks >= STALL_CHECKS
    }

    /// Returns the `limit` in bytes that a majority has. Only the leader knows it.
    fn headroom_of_majority(&self, server: &Server, limit: fn(&Headroom) -> u64) -> u64 {
        let own = limit(&own_report(server));
        let reported = self.reports.values().map(|(headroom, _)| limit(headroom));
        let least = reported.fold(own, u64::min);

        let headroom = |node| match server.core.progress().find(|peer| peer.node == node) {
            _ if node == server.core.id() => own,
            Some(peer) if server.now.time < peer.heard + REPORT_LIFETIME => {
                let report = self.reports.get(&node);
                report.map_or(AMPLE_HEADROOM, |(headroom, _)| limit(headroom))
            }
            // A server that does not answer counts like the server with the least room.
            _ => least,
        };
        let members = server.core.configuration().membership;
        members.quorum(headroom).unwrap_or(least)
    }

    /// Returns the `limit` in bytes that both this server and a majority have.
    fn cluster_headroom(&self, server: &Server, limit: fn(&Headroom) -> u64) -> u64 {
        let own = limit(&own_report(server));
        if self.reports.is_empty() || !server.is_leader() {
            own
        } else {
            own.min(self.headroom_of_majority(server, limit))
        }
    }

    /// Sets the limits of the disk alarm that depend on the disks of the other members.
    pub(crate) fn update_alarm(&self, server: &mut Server) {
        let headroom = self.cluster_headroom(server, for_all);
        let for_consumers = self.cluster_headroom(server, |room| room.for_consumers);
        server.alarm.headroom = headroom;
        server.alarm.for_consumers = for_consumers.saturating_sub(headroom);
    }

    /// Returns an up-to-date voter that could accept much more data than this leader.
    fn leader_with_more_headroom(&self, server: &Server) -> Option<NodeId> {
        let wanted = 2 * own_headroom(server) + SMALL_BYTES;
        let to = server.successor_among(|node| self.headroom_of(node) >= wanted)?;
        let peer = server.core.progress().find(|peer| peer.node == to)?;
        (peer.matched >= server.core.committed()
            && self.headroom_of_majority(server, for_all) >= wanted)
            .then_some(to)
    }

    /// Returns the last entry to remove from the log earlier than usual: if space is scarce, or if
    /// the server is idle and has little data.
    pub(crate) fn trim_log(&mut self, server: &mut Server, space: Space) -> Option<Index> {
        let now = server.now.time;
        if space.log_bytes.abs_diff(self.busy_log_bytes) >= IDLE_BYTES {
            self.busy_at = now;
            self.busy_log_bytes = space.log_bytes;
        }
        if now < self.next_trim {
            return None;
        }

        server.alarm.emergency = EMERGENCY_BYTES;
        self.next_trim = now + server.settings.retry;
        // Entries that were applied since the last trim stay until the next trim: this server may
        // become the leader of a follower that lacks them.
        let last = std::mem::replace(&mut self.next_trim_to, server.machine.applied().index);

        let is_scarce =
            self.cluster_headroom(server, for_all) < SMALL_BYTES.max(space.log_bytes / 2);
        let is_wasteful = now >= self.busy_at + IDLE_TIME
            && space.data_bytes < server.settings.keep_bytes as u64
            && (space.log_bytes > SMALL_BYTES || server.snapshot.is_some());
        if !is_scarce && !is_wasteful {
            return None;
        }

        // Keep the entries that a follower lacks, unless a snapshot is smaller.
        let compacted = server.core.compacted().index;
        // A follower that does not answer must not fill the disk.
        let has_headroom = own_headroom(server) >= SMALL_BYTES;
        let needed = server
            .core
            .progress()
            .filter(|peer| has_headroom || now < peer.heard + REPORT_LIFETIME)
            .map(|peer| peer.matched)
            .filter(|&matched| {
                matched >= compacted
                    && server.bytes_after(matched) as u64 <= space.data_bytes + IDLE_BYTES
            });
        let last = needed.fold(last, Index::min);
        (last > compacted).then_some(last)
    }
}

/// Returns the room on this server's disk in bytes.
pub(crate) fn own_headroom(server: &Server) -> u64 {
    match server.apply_again {
        Some(_) => 0,
        None => server
            .space
            .map_or(u64::MAX, |own| own.available / HEADROOM_DIVISOR),
    }
}

fn own_report(server: &Server) -> Headroom {
    let for_all = own_headroom(server);
    // Each write is stored twice.
    let reserved = server.space.map_or(0, |own| own.reserved_for_consumers / 2);
    Headroom {
        for_all,
        for_consumers: for_all.saturating_add(reserved),
    }
}

fn for_all(headroom: &Headroom) -> u64 {
    headroom.for_all
}

/// Returns false if this follower has no disk space or no memory for the entries in `message`. The
/// leader sends them again later.
pub(crate) fn admit_message(server: &mut Server, message: &Message) -> bool {
    let Message::Append { entries, .. } = message else {
        return true;
    };

    // The leader holds back writes only for its own engine.
    if !entries.is_empty() && server.write_stall().is_some_and(|stall| stall.is_urgent) {
        return false;
    }

    let Some(own) = server.space else {
        return true;
    };
    let bytes = entries.iter().map(Entry::size).sum::<usize>() as u64;
    let frees_space = || {
        let purposes: Vec<_> = entries
            .iter()
            .filter_map(|entry| match Record::from_entry(entry)?.ok()?.body {
                Body::Write(_, effects) => Some(purpose(&effects)),
                _ => None,
            })
            .collect();
        purposes.contains(&Purpose::Essential) || !purposes.contains(&Purpose::Growth)
    };

    // The leader may have accepted these writes just before the disk became full, so they can
    // use a part of the reserve.
    let fits = 2 * (server.alarm.spent + bytes)
        <= own.available.saturating_add(own.reserved_for_deletions)
        || (bytes <= own.available + own.reserved && frees_space());
    if fits {
        server.alarm.spent += bytes;
    }
    fits
}
