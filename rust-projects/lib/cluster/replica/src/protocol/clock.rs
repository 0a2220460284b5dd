//! Keeps the time of the cluster on all servers. [`storage::clock`] defines the steady time and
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

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raft::{Input, NodeId, Time};
use storage::clock::{JUMP_DELAY, JumpDetector, MAX_SKEW_MS, SteadyClock};

use crate::execution::pending::replay;
use crate::message::{ClockMessage, ClockRequest, PeerMessage};
use crate::server::Server;
use crate::state::error::StateMachineError;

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

/// The clocks that another server reported in its latest reply. This server advances them by the
/// time that has passed since then.
#[derive(Debug)]
struct Report {
    received: Time,
    wall: SteadyClock,
    steady: Option<ClockBounds>,
}

/// The bounds of a server's steady time. They differ by the round trip of the request.
#[derive(Clone, Copy, Debug)]
struct ClockBounds {
    lower: SteadyClock,
    upper: SteadyClock,
}

/// The clocks of the other servers.
#[derive(Debug, Default)]
pub(crate) struct Clocks {
    reports: BTreeMap<NodeId, Report>,
    /// For each server: the time of its latest reply, even if the reply came too late for
    /// `reports`.
    last_replies: BTreeMap<NodeId, Time>,
    /// The servers whose connections have closed after their latest reply.
    pub(crate) disconnected: BTreeSet<NodeId>,
    next_request: Time,
    /// The time at which this leader began to wait for the wall clocks of a majority to agree. It
    /// waits for that before it starts the steady clock.
    waiting_since: Option<Time>,
    majority_jump: JumpDetector,
    /// The time since which this server has been the leader although its wall clock is wrong.
    wrong_since: Option<Time>,
    /// The offset of the Unix time that this leader wants to propose. If it does not get into the
    /// log, a later comparison of the clocks sets it again.
    pub(crate) new_offset_ms: Option<i64>,
}

impl Clocks {
    /// Returns the other members that have not reported their clocks for some seconds. These
    /// include the learners, because only voters are asked.
    pub(crate) fn silent_members(&self, server: &Server) -> impl Iterator<Item = NodeId> {
        let members = server.machine.registry().members().map(|(node, _)| node);
        members.filter(|node| {
            let last = self.last_replies.get(node).copied();
            let silence = server.now.time.saturating_sub(last.unwrap_or_default());
            *node != server.core.id()
                && self.clock_deadline(server).is_some()
                && silence > MAX_SILENCE
        })
    }

    pub(crate) fn clock_deadline(&self, server: &Server) -> Option<Time> {
        // Without a leader, the cluster serves no requests, so a server needs no time.
        server.core.leader().map(|_| self.next_request)
    }

    pub(crate) fn receive_clock_message(
        &mut self,
        server: &mut Server,
        from: NodeId,
        message: ClockMessage,
    ) {
        let now = server.now.time;
        match message {
            ClockMessage::Request(request) => {
                let reply = ClockMessage::Reply {
                    request,
                    wall_ms: server.now.wall_ms,
                    steady_ms: server.steady.map(|clock| clock.read(now)),
                };
                server
                    .actions
                    .messages
                    .push((from, PeerMessage::Clock(reply)));
            }
            ClockMessage::Reply {
                request,
                wall_ms,
                steady_ms,
            } => {
                self.last_replies.insert(from, now);
                self.disconnected.remove(&from);

                let round_trip = now.saturating_sub(request.sent);
                if request.boot != server.nonce
                    || round_trip > server.settings.raft.election_timeout
                {
                    return;
                }

                // The other server read its clocks at some time between the request and now.
                let wall = SteadyClock::new(now - round_trip / 2, wall_ms.min(MAX_TIME_MS));
                let steady = steady_ms
                    .filter(|&ms| ms < 2 * MAX_TIME_MS)
                    .map(|ms| ClockBounds {
                        lower: SteadyClock::new(now, ms),
                        // Add 1, because the reported time was rounded down.
                        upper: SteadyClock::new(request.sent, ms + 1),
                    });
                self.reports.insert(
                    from,
                    Report {
                        received: now,
                        wall,
                        steady,
                    },
                );

                if let Some(bounds) = steady {
                    self.follow_steady_clocks(server, server.steady.unwrap_or(bounds.lower));
                }
            }
        }
    }

    /// Sets the steady clock to `own`, limited to the lower and upper bound of the median of the
    /// voters' clocks. With an even number of clocks, the leader's clock breaks the tie.
    fn follow_steady_clocks(&mut self, server: &mut Server, own: SteadyClock) {
        let now = server.now.time;
        let own_bounds = ClockBounds {
            lower: own,
            upper: own,
        };
        let bounds = |node| {
            if node == server.core.id() {
                Some(own_bounds)
            } else {
                self.reports.get(&node)?.steady
            }
        };

        let voters = server.core.configuration().membership.electorate();
        let mut all: Vec<_> = voters.filter_map(bounds).collect();
        if all.len() % 2 == 0 {
            all.push(server.core.leader().and_then(bounds).unwrap_or(own_bounds));
        }

        // Each clock lies between its bounds, so the true median lies between the median of the
        // lower bounds and the median of the upper bounds.
        let middle = all.len() / 2;
        all.sort_by_key(|bounds| bounds.lower.read(now));
        let lower = all[middle].lower;
        all.sort_by_key(|bounds| bounds.upper.read(now));
        let upper = all[middle].upper;

        server.steady = Some(match own.read(now) {
            ms if ms < lower.read(now) => lower,
            ms if ms > upper.read(now) => upper,
            _ => own,
        });
    }

    /// Updates the steady clock, and compares the wall clocks if that is due.
    pub(crate) fn keep_time(&mut self, server: &mut Server) -> Result<(), StateMachineError> {
        let now = server.now.time;
        let applied_ms = server.machine.time().steady_ms;
        match server.steady {
            // The time of the log never goes back. If it is far ahead, continue from it, because
            // TTLs would stand still otherwise.
            Some(clock) if clock.read(now) < applied_ms.saturating_sub(MAX_SKEW_MS) => {
                server.steady = Some(SteadyClock::new(now, applied_ms));
            }
            Some(_) => {}
            None => self.start_steady_clock(server)?,
        }

        if self.clock_deadline(server).is_some_and(|due| due <= now) {
            self.request_clocks(server);
            self.compare_wall_clocks(server)?;
        }
        Ok(())
    }

    fn request_clocks(&mut self, server: &mut Server) {
        let boot = server.nonce;
        let sent = server.now.time;
        self.next_request = sent + server.steady.map_or(START_INTERVAL, |_| INTERVAL);
        self.reports
            .retain(|_, report| sent < report.received + REPORT_LIFETIME);

        let request = PeerMessage::Clock(ClockMessage::Request(ClockRequest { boot, sent }));
        let voters = server.core.configuration().membership.electorate();
        for node in voters.filter(|&node| node != server.core.id()) {
            server.actions.messages.push((node, request.clone()));
        }
    }

    /// Starts the steady clock if this server is the leader, and a majority has replied that it
    /// does not know the steady time either.
    fn start_steady_clock(&mut self, server: &mut Server) -> Result<(), StateMachineError> {
        let may_start =
            server.is_leader() && (has_applied_current_term(server) || leads_on_full_disk(server));
        if !may_start {
            return Ok(());
        }
        let Some(wall_ms) = self.median_wall_ms(server) else {
            return Ok(());
        };

        let now = server.now.time;
        let is_agreed = self.majority_shows(server, wall_ms);
        // If the clocks differ, the replies of the remaining voters can show which clock is right.
        if !is_agreed && now < *self.waiting_since.get_or_insert(now) + INTERVAL {
            return Ok(());
        }

        let stopped = replay(&server.core, &server.machine)?.state.time;
        let resumed = stopped.resume(wall_ms);
        server.steady = Some(SteadyClock::new(now, resumed.steady_ms));
        if is_agreed && resumed.offset_ms != stopped.offset_ms {
            self.new_offset_ms = Some(resumed.offset_ms);
        }
        Ok(())
    }

    /// On the leader, handles wall clocks that have differed from the cluster's Unix time for
    /// [`JUMP_DELAY`]: the clocks of a majority, or the leader's own clock.
    fn compare_wall_clocks(&mut self, server: &mut Server) -> Result<(), StateMachineError> {
        let agreed = self
            .median_wall_ms(server)
            .filter(|&ms| self.majority_shows(server, ms));
        let leader_time = server.time().filter(|_| server.is_leader());
        let Some((wall_ms, time)) = agreed.zip(leader_time) else {
            self.majority_jump = JumpDetector::default();
            self.wrong_since = None;
            return Ok(());
        };

        let now = server.now.time;
        if self.majority_jump.persists(now, time.skew_ms(wall_ms)) {
            self.new_offset_ms = Some(time.with_unix_ms(wall_ms).offset_ms);
            // A transfer of the leadership would keep the offset out of the log.
            return Ok(());
        }

        if self.wall_clock_is_near(server, server.core.id(), wall_ms) {
            self.wrong_since = None;
        } else if now >= *self.wrong_since.get_or_insert(now) + JUMP_DELAY
            && let Some(to) =
                server.successor_among(|node| self.wall_clock_is_near(server, node, wall_ms))
        {
            // If the transfer fails, the leader tries again after the same delay.
            self.wrong_since = None;
            let _ = server.propose(Input::Transfer(to))?;
        }
        Ok(())
    }

    /// Returns the current time of a server's wall clock, or `None` if the server has not reported
    /// it recently.
    fn wall_ms_of(&self, server: &Server, node: NodeId) -> Option<u64> {
        if node == server.core.id() {
            return Some(server.now.wall_ms.min(MAX_TIME_MS));
        }
        Some(self.reports.get(&node)?.wall.read(server.now.time))
    }

    /// Returns the latest time that the wall clocks of a majority have reached. A minority cannot
    /// move this time into the future.
    fn median_wall_ms(&self, server: &Server) -> Option<u64> {
        let configuration = server.core.configuration().membership;
        configuration.quorum(|node| self.wall_ms_of(server, node))?
    }

    /// Returns whether the wall clock of a server shows about the time `wall_ms`.
    fn wall_clock_is_near(&self, server: &Server, node: NodeId, wall_ms: u64) -> bool {
        self.wall_ms_of(server, node)
            .is_some_and(|ms| ms.abs_diff(wall_ms) <= MAX_SKEW_MS)
    }

    fn majority_shows(&self, server: &Server, wall_ms: u64) -> bool {
        let configuration = server.core.configuration().membership;
        configuration.quorum(|node| self.wall_clock_is_near(server, node, wall_ms)) == Some(true)
    }
}

/// Returns true if this leader has no space to apply its log. It needs the time nevertheless,
/// to propose deletions.
fn leads_on_full_disk(server: &Server) -> bool {
    server.is_leader() && server.apply_again.is_some()
}

fn has_applied_current_term(server: &Server) -> bool {
    server.machine.applied().term == server.core.hard_state().term
}
