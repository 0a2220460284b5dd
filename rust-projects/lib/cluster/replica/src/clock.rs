//! Keeps the time of the cluster on all servers. [`commands::clock`] defines the steady time and
//! the Unix time.
//!
//! Each server regularly asks the voters for their clocks, and uses the replies as follows:
//!
//! - It sets its steady clock to the median of all steady clocks. So a new leader continues the
//!   time of the former leader, and one clock that runs too fast or too slowly does not change the
//!   duration of TTLs.
//! - After all servers were stopped, none knows the steady time. The leader then computes it from
//!   the wall clocks of a majority.
//! - If the wall clocks of a majority have jumped together, the leader proposes a new offset for
//!   the Unix time.
//! - If only the leader's wall clock is wrong, the leader transfers its leadership.

use std::collections::BTreeMap;
use std::time::Duration;

use commands::clock::{JUMP_DELAY, JumpDetector, MAX_SKEW_MS, SteadyClock, StoreTime};
use raft::{Input, NodeId, Time};

use crate::event::PeerMessage;
use crate::record::Body;
use crate::replica::Replica;
use crate::state_machine::StateMachineError;

/// Time between two requests for the clocks of the voters.
const INTERVAL: Duration = Duration::from_secs(1);
/// Time between two requests while this server does not know the steady time.
const START_INTERVAL: Duration = Duration::from_millis(50);
/// Time for which a server uses the clocks that another server has reported.
const REPORT_LIFETIME: Duration = Duration::from_secs(3);
/// Time without a reply after which a server counts as silent.
const MAX_SILENCE: Duration = Duration::from_secs(5);
/// Upper limit for the time of a wall clock, in the year 3084. Later times are reduced to it.
const MAX_TIME_MS: u64 = 1 << 45;

/// A message between two servers about the time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClockMessage {
    /// Asks for the receiver's clocks.
    Request(ClockRequest),
    /// Reports the sender's clocks.
    Reply {
        /// The request that this message answers.
        request: ClockRequest,
        /// The wall clock in milliseconds since 1970.
        wall_ms: u64,
        /// The steady time in milliseconds; `None` if the sender does not know it.
        steady_ms: Option<u64>,
    },
    /// Asks the leader to remove expired keys now, because a read waits for that.
    Expire,
}

/// A request for another server's clocks. The reply contains a copy of it, so that the requesting
/// server can recognise replies that are too old.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockRequest {
    /// Number of times that the requesting server has started.
    pub boot: u64,
    /// The requesting server's monotonic time when it sent the request.
    pub sent: Time,
}

/// The clocks that another server reported in its latest reply. This server advances them by the
/// time that has passed since then.
#[derive(Debug)]
struct Report {
    received: Time,
    wall: SteadyClock,
    /// A lower and an upper bound of the server's steady time. They differ by the round trip of
    /// the request.
    steady: Option<[SteadyClock; 2]>,
}

/// This server's steady clock, and the clocks of the other servers.
#[derive(Debug, Default)]
pub(crate) struct Clocks {
    steady: Option<SteadyClock>,
    reports: BTreeMap<NodeId, Report>,
    /// For each server: the time of its latest reply, even if the reply came too late for
    /// `reports`.
    last_replies: BTreeMap<NodeId, Time>,
    next_request: Time,
    /// The time at which this leader began to wait for the wall clocks of a majority to agree. It
    /// waits for that before it starts the steady clock.
    waiting_since: Option<Time>,
    majority_jump: JumpDetector,
    /// The time since which this server has been the leader although its wall clock is wrong.
    wrong_since: Option<Time>,
    /// True if [`Replica::time`] returned a time in the previous step.
    was_known: bool,
}

impl Replica {
    /// Returns the current time of the cluster. Returns `None` for a short time after a start;
    /// requests of clients then wait.
    #[must_use]
    pub fn time(&self) -> Option<StoreTime> {
        let applied = self.machine.time();
        let clock = self.clocks.steady?;
        let steady_ms = clock.read(self.now.time).max(applied.steady_ms);
        Some(StoreTime {
            steady_ms,
            ..applied
        })
    }

    /// Returns this server's steady clock; `None` for a short time
    /// after a start.
    #[must_use]
    pub fn steady_clock(&self) -> Option<SteadyClock> {
        self.clocks.steady
    }

    /// Returns by how many milliseconds this server's wall clock is ahead of the cluster's Unix
    /// time; `None` without a steady clock.
    #[must_use]
    pub fn clock_skew_ms(&self) -> Option<i64> {
        let time = self.time()?;
        Some(time.skew_ms(self.now.wall_ms))
    }

    /// Returns the other members that have not reported their clocks for some seconds. These
    /// include the learners, because only voters are asked.
    pub fn silent_members(&self) -> impl Iterator<Item = NodeId> {
        let members = self.machine.registry().members().map(|(node, _)| node);
        members.filter(|node| {
            let last = self.clocks.last_replies.get(node).copied();
            let silence = self.now.time.saturating_sub(last.unwrap_or_default());
            *node != self.core.id() && self.clock_deadline().is_some() && silence > MAX_SILENCE
        })
    }

    /// Returns true if this leader has no space to apply its log. It needs the time nevertheless,
    /// to propose deletions.
    fn leads_on_full_disk(&self) -> bool {
        self.is_leader() && self.disks.apply_again.is_some()
    }

    fn has_applied_current_term(&self) -> bool {
        self.machine.applied().term == self.core.hard_state().term
    }

    pub(crate) fn clock_deadline(&self) -> Option<Time> {
        // Without a leader, the cluster serves no requests, so a server needs no time.
        self.core.leader().map(|_| self.clocks.next_request)
    }

    pub(crate) fn receive_clock_message(&mut self, from: NodeId, message: ClockMessage) {
        let now = self.now.time;
        match message {
            ClockMessage::Request(request) => {
                let reply = ClockMessage::Reply {
                    request,
                    wall_ms: self.now.wall_ms,
                    steady_ms: self.clocks.steady.map(|clock| clock.read(now)),
                };
                self.actions
                    .messages
                    .push((from, PeerMessage::Clock(reply)));
            }
            ClockMessage::Reply {
                request,
                wall_ms,
                steady_ms,
            } => {
                self.clocks.last_replies.insert(from, now);
                let round_trip = now.saturating_sub(request.sent);
                if request.boot != self.boot || round_trip > self.settings.raft.election_timeout {
                    return;
                }
                let wall = SteadyClock::new(now - round_trip / 2, wall_ms.min(MAX_TIME_MS));
                let steady = steady_ms.filter(|&ms| ms < 2 * MAX_TIME_MS).map(|ms| {
                    [
                        SteadyClock::new(now, ms),
                        SteadyClock::new(request.sent, ms + 1),
                    ]
                });
                self.clocks.reports.insert(
                    from,
                    Report {
                        received: now,
                        wall,
                        steady,
                    },
                );
                if let Some([lower, _]) = steady {
                    self.follow_steady_clocks(self.clocks.steady.unwrap_or(lower));
                }
            }
            ClockMessage::Expire => self.maintenance.expire_at(now),
        }
    }

    /// Sets the steady clock to `own`, limited to the lower and upper bound of the median of the
    /// voters' clocks. With an even number of clocks, the leader's clock breaks the tie.
    fn follow_steady_clocks(&mut self, own: SteadyClock) {
        let (id, now) = (self.core.id(), self.now.time);
        let bounds = |node| {
            if node == id {
                Some([own; 2])
            } else {
                self.clocks.reports.get(&node)?.steady
            }
        };
        let mut all: Vec<_> = self
            .core
            .configuration()
            .1
            .electorate()
            .filter_map(bounds)
            .collect();
        if all.len() % 2 == 0 {
            all.push(self.core.leader().and_then(bounds).unwrap_or([own; 2]));
        }
        let [lower, upper] = [0, 1].map(|side| {
            all.sort_by_key(|bounds| bounds[side].read(now));
            all[all.len() / 2][side]
        });
        self.clocks.steady = Some(match own.read(now) {
            ms if ms < lower.read(now) => lower,
            ms if ms > upper.read(now) => upper,
            _ => own,
        });
    }

    /// Asks the leader to remove expired keys without waiting for its next regular search.
    pub(crate) fn request_expiry(&mut self) {
        if self.is_leader() {
            self.maintenance.expire_at(self.now.time);
        } else if let Some(leader) = self.core.leader() {
            let message = PeerMessage::Clock(ClockMessage::Expire);
            self.actions.messages.push((leader, message));
        }
    }

    /// Updates the steady clock, and compares the wall clocks if that is due.
    pub(crate) fn keep_time(&mut self) -> Result<(), StateMachineError> {
        let now = self.now.time;
        let applied_ms = self.machine.time().steady_ms;
        match self.clocks.steady {
            // The time of the log never goes back. If it is far ahead, continue from it, because
            // TTLs would stand still otherwise.
            Some(clock) if clock.read(now) + MAX_SKEW_MS < applied_ms => {
                self.clocks.steady = Some(SteadyClock::new(now, applied_ms));
            }
            Some(_) => {}
            None => self.start_steady_clock()?,
        }
        if self.clock_deadline().is_some_and(|due| due <= now) {
            self.request_clocks();
            self.compare_wall_clocks()?;
        }
        let is_known = self.time().is_some();
        if is_known && !self.clocks.was_known {
            self.requests.try_again(now);
        }
        self.clocks.was_known = is_known;
        Ok(())
    }

    fn request_clocks(&mut self) {
        let (id, boot, sent) = (self.core.id(), self.boot, self.now.time);
        let clocks = &mut self.clocks;
        clocks.next_request = sent + clocks.steady.map_or(START_INTERVAL, |_| INTERVAL);
        clocks
            .reports
            .retain(|_, report| sent < report.received + REPORT_LIFETIME);
        let request = PeerMessage::Clock(ClockMessage::Request(ClockRequest { boot, sent }));
        let others = self
            .core
            .configuration()
            .1
            .electorate()
            .filter(|&node| node != id);
        self.actions
            .messages
            .extend(others.map(|node| (node, request.clone())));
    }

    /// Starts the steady clock if this server is the leader, and a majority has replied that it
    /// does not know the steady time either.
    fn start_steady_clock(&mut self) -> Result<(), StateMachineError> {
        let may_start =
            self.is_leader() && (self.has_applied_current_term() || self.leads_on_full_disk());
        let Some(wall_ms) = may_start.then(|| self.median_wall_ms()).flatten() else {
            return Ok(());
        };
        let (now, is_agreed) = (self.now.time, self.majority_shows(wall_ms));
        // If the clocks differ, the replies of the remaining voters can show which clock is right.
        if !is_agreed && now < *self.clocks.waiting_since.get_or_insert(now) + INTERVAL {
            return Ok(());
        }
        let stopped = self.machine.time_after(self.core.entries());
        let resumed = stopped.resume(wall_ms);
        self.clocks.steady = Some(SteadyClock::new(now, resumed.steady_ms));
        if is_agreed && resumed.offset_ms != stopped.offset_ms {
            self.propose_offset(resumed)?;
        }
        Ok(())
    }

    /// On the leader, handles wall clocks that have differed from the cluster's Unix time for
    /// [`JUMP_DELAY`]: the clocks of a majority, or the leader's own clock.
    fn compare_wall_clocks(&mut self) -> Result<(), StateMachineError> {
        let agreed = self.median_wall_ms().filter(|&ms| self.majority_shows(ms));
        let (Some(wall_ms), Some(time), true) = (agreed, self.time(), self.is_leader()) else {
            self.clocks.majority_jump = JumpDetector::default();
            self.clocks.wrong_since = None;
            return Ok(());
        };
        let now = self.now.time;
        if self
            .clocks
            .majority_jump
            .persists(now, time.skew_ms(wall_ms))
        {
            self.propose_offset(time.with_unix_ms(wall_ms))?;
        }
        if self.shows(self.core.id(), wall_ms) {
            self.clocks.wrong_since = None;
        } else if now >= *self.clocks.wrong_since.get_or_insert(now) + JUMP_DELAY
            && let Some(to) = self.successor_among(|node| self.shows(node, wall_ms))
        {
            // If the transfer fails, the leader tries again after the same delay.
            self.clocks.wrong_since = None;
            let _ = self.propose(Input::Transfer(to))?;
        }
        Ok(())
    }

    fn propose_offset(&mut self, time: StoreTime) -> Result<(), StateMachineError> {
        // If the time goes back, expired keys that are still stored would exist again. So `Advance`
        // must remove all of them first. On a full disk, the applied state does not show
        // which keys these are.
        let offset_ms = self.machine.time().offset_ms;
        if self.leads_on_full_disk()
            || time.offset_ms < offset_ms
                && self
                    .machine
                    .has_many_expired(StoreTime { offset_ms, ..time })?
        {
            return Ok(());
        }
        // If nothing is proposed, a later comparison of the clocks repeats this.
        self.propose_records(vec![Body::Advance, Body::ClockOffset(time.offset_ms)])
            .map(drop)
    }

    /// Returns the current time of a server's wall clock, or `None` if the server has not reported
    /// it recently.
    fn wall_ms_of(&self, node: NodeId) -> Option<u64> {
        if node == self.core.id() {
            return Some(self.now.wall_ms.min(MAX_TIME_MS));
        }
        Some(self.clocks.reports.get(&node)?.wall.read(self.now.time))
    }

    /// Returns the latest time that the wall clocks of a majority have reached. A minority cannot
    /// move this time into the future.
    fn median_wall_ms(&self) -> Option<u64> {
        self.core
            .configuration()
            .1
            .quorum(|node| self.wall_ms_of(node))?
    }

    /// Returns whether the wall clock of a server shows about the time `wall_ms`.
    fn shows(&self, node: NodeId, wall_ms: u64) -> bool {
        self.wall_ms_of(node)
            .is_some_and(|ms| ms.abs_diff(wall_ms) <= MAX_SKEW_MS)
    }

    fn majority_shows(&self, wall_ms: u64) -> bool {
        self.core
            .configuration()
            .1
            .quorum(|node| self.shows(node, wall_ms))
            == Some(true)
    }
}
