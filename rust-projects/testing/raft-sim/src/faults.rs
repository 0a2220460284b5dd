//! Random faults. The seed decides which kinds of faults a simulation has, and how often they
//! occur.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use raft::{NodeId, Time};
use simulation::{Network, Queue, Random, TRUE_RATE};

use crate::cluster::{Cluster, Stepped};
use crate::counters::Sometimes;
use crate::node::{CrashPoint, DiskSpeed, Stop};

macro_rules! kinds {
    ($($name:ident $text:literal $doc:literal,)*) => {
        /// A kind of fault.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Fault {
            $(#[doc = $doc] $name,)*
        }

        impl Fault {
            /// All kinds of faults.
            pub const ALL: &'static [Self] = &[$(Self::$name,)*];

            fn text(self) -> &'static str {
                match self {
                    $(Self::$name => $text,)*
                }
            }
        }
    };
}

kinds! {
    Crash "crash" "A server is killed or loses its power, and starts again.",
    CrashInStep "crash-in-step" "A server crashes between the actions of one step, or during a disk operation.",
    CrashAll "crash-all" "All servers lose their power.",
    Pause "pause" "A server is paused for some time.",
    Partition "partition" "Two groups of servers cannot reach each other.",
    OneWay "one-way" "Some links work in one direction only.",
    Loss "loss" "Messages are lost.",
    Duplicate "duplicate" "Messages arrive twice.",
    Reorder "reorder" "Messages arrive in another order, some of them much later.",
    Old "old" "Copies of messages arrive seconds later.",
    ClockRate "clock-rate" "The clocks for timeouts run too fast or too slowly.",
    WallJump "wall-jump" "The wall clocks jump.",
    SlowDisk "slow-disk" "Syncs take long, and their completion is reported late.",
    FullDisk "full-disk" "A disk is full until its server has stopped because of it.",
    Members "members" "The members change.",
    Transfer "transfer" "Leadership is transferred.",
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.text())
    }
}

/// Error: there is no kind of fault with this name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("unknown fault `{0}`")]
pub struct UnknownFault(String);

impl FromStr for Fault {
    type Err = UnknownFault;

    fn from_str(text: &str) -> Result<Self, UnknownFault> {
        let found = Self::ALL.iter().find(|fault| fault.text() == text);
        found.copied().ok_or_else(|| UnknownFault(text.to_owned()))
    }
}

/// The beginning or the end of a fault.
#[derive(Clone, Copy, Debug)]
enum ScheduledEvent {
    Fault(Fault),
    Start(NodeId),
    /// Moves a server's wall clock by this many milliseconds.
    CorrectWall(NodeId, i64),
    HealLinks,
    HealNetwork,
    HealDisk(NodeId),
}

/// The random faults of a simulation.
#[derive(Debug)]
pub(crate) struct Faults {
    random: Random,
    queue: Queue<ScheduledEvent>,
    /// Mean time between two faults of the same kind, in microseconds.
    every_us: u64,
}

impl Faults {
    /// Chooses random kinds of faults, but none of those in `without`.
    pub(crate) fn new(mut random: Random, without: &BTreeSet<Fault>) -> Self {
        let every_us = random.between(3, 40) * 100_000;
        let mut queue = Queue::default();
        for &fault in Fault::ALL {
            // Draw random numbers even for the kinds of faults in `without`. So leaving out one
            // kind hardly changes the faults of the other kinds.
            let chosen = random.chance(600);
            let first = random.micros(100_000, 2 * every_us);
            if chosen && !without.contains(&fault) {
                queue.push(first, ScheduledEvent::Fault(fault));
            }
        }

        Self {
            random,
            queue,
            every_us,
        }
    }

    pub(crate) fn next_time(&self) -> Option<Time> {
        self.queue.next_time()
    }

    /// Starts and ends the faults whose time has come.
    pub(crate) fn inject(&mut self, cluster: &mut Cluster) -> Stepped {
        let now = cluster.now();
        while self.next_time().is_some_and(|next| next <= now) {
            let Some((_, planned)) = self.queue.pop() else {
                break;
            };
            match planned {
                ScheduledEvent::Start(id) => cluster.start(id)?,
                ScheduledEvent::CorrectWall(id, by_ms) => cluster.jump_wall(id, by_ms),
                ScheduledEvent::HealLinks => cluster.network.unblock_all(),
                ScheduledEvent::HealNetwork => self.heal_network(cluster),
                ScheduledEvent::HealDisk(id) => {
                    cluster.set_disk_full(id, false);
                    cluster.set_disk_speed(id, DiskSpeed::default());
                }
                ScheduledEvent::Fault(fault) => {
                    // Each fault plans the next one of its kind.
                    self.plan(cluster, 1000, 2 * self.every_us, planned);
                    self.inject_one(fault, cluster)?;
                }
            }
        }
        Ok(())
    }

    /// Plans the restart of a server that has stopped.
    pub(crate) fn stopped(&mut self, id: NodeId, cluster: &Cluster) {
        self.plan(cluster, 1000, 600_000, ScheduledEvent::Start(id));
    }

    fn heal_network(&self, cluster: &mut Cluster) {
        let network = &mut cluster.network;
        network.loss = 0;
        network.duplicate = 0;
        network.straggle = 0;
        network.delay_high_us = Network::default().delay_high_us;
    }

    fn plan(&mut self, cluster: &Cluster, low_us: u64, high_us: u64, planned: ScheduledEvent) {
        let at = cluster.now() + self.random.micros(low_us, high_us);
        self.queue.push(at, planned);
    }

    fn random_server(&mut self, cluster: &Cluster) -> NodeId {
        let ids: Vec<_> = cluster.ids().collect();
        // Choose the leader more often than other servers, because its faults test more parts of
        // the protocol.
        let leader = cluster.leader().filter(|_| self.random.chance(350));
        leader.or_else(|| self.random.pick(&ids)).unwrap_or(1)
    }

    fn random_stop(&mut self) -> Stop {
        if self.random.chance(700) {
            Stop::PowerLoss
        } else {
            Stop::Kill
        }
    }

    fn inject_one(&mut self, fault: Fault, cluster: &mut Cluster) -> Stepped {
        let id = self.random_server(cluster);
        match fault {
            Fault::Crash => {
                let how = self.random_stop();
                cluster.stop(id, how);
            }
            Fault::CrashInStep if self.random.chance(400) => {
                let operation = self.random.between(1, 25);
                cluster.lose_power_at(id, operation);
            }
            Fault::CrashInStep => {
                let points = [
                    CrashPoint::BeforeWrite,
                    CrashPoint::AfterWrite,
                    CrashPoint::AmongMessages,
                    CrashPoint::BeforeAnswers,
                    CrashPoint::DURING_TRANSFER,
                    CrashPoint::BEFORE_INSTALL,
                ];
                let point = self.random.pick(&points).unwrap_or(points[0]);
                let how = self.random_stop();
                cluster.crash_in_step(id, point, how);
            }
            Fault::CrashAll => {
                for id in cluster.ids() {
                    cluster.stop(id, Stop::PowerLoss);
                }
            }
            Fault::Pause => {
                let length = self.random.micros(20_000, 700_000);
                cluster.pause(id, length);
                if self.random.chance(400) {
                    // Connections to a server that was paused for long are lost, and it takes some
                    // time until they are established again.
                    cluster.disconnect(id);
                    self.plan(cluster, 200_000, 1_000_000, ScheduledEvent::HealLinks);
                }
            }
            Fault::Partition | Fault::OneWay => self.partition(fault, cluster),
            Fault::Loss | Fault::Duplicate | Fault::Reorder | Fault::Old => {
                self.disturb_network(fault, cluster);
            }
            Fault::ClockRate if self.random.chance(300) => self.isolate_slow_leader(cluster),
            Fault::ClockRate => {
                let rate = self.random.between(TRUE_RATE / 2, TRUE_RATE * 2);
                cluster.set_clock_rate(id, rate);
                cluster.counters.add(Sometimes::ClockRateChanged);
            }
            Fault::WallJump => self.jump_wall_clocks(id, cluster),
            Fault::SlowDisk => self.slow_down(id, cluster),
            Fault::FullDisk => {
                cluster.set_disk_full(id, true);
                self.plan(cluster, 20_000, 400_000, ScheduledEvent::HealDisk(id));
            }
            Fault::Members => self.change_members(id, cluster)?,
            Fault::Transfer => {
                if let Some(leader) = cluster.leader() {
                    let to = self.random_server(cluster);
                    cluster.transfer(leader, to)?;
                }
            }
        }
        Ok(())
    }

    fn slow_down(&mut self, id: NodeId, cluster: &mut Cluster) {
        cluster.counters.add(Sometimes::DiskSlow);
        let speed = DiskSpeed {
            sync_low_us: 1000,
            sync_high_us: self.random.between(5000, 250_000),
            late: self.random.below(600),
        };
        cluster.set_disk_speed(id, speed);
        self.plan(cluster, 50_000, 1_500_000, ScheduledEvent::HealDisk(id));
    }

    fn partition(&mut self, fault: Fault, cluster: &mut Cluster) {
        let ids: Vec<_> = cluster.ids().collect();
        let isolated_leader = cluster.leader().filter(|_| self.random.chance(400));
        let (side_a, side_b): (Vec<_>, Vec<_>) =
            ids.iter().partition(|&&id| match isolated_leader {
                Some(leader) => id == leader,
                None => self.random.chance(500),
            });

        if fault == Fault::Partition {
            cluster.partition(&[&side_a, &side_b]);
        } else {
            for &from in &side_a {
                for &to in &side_b {
                    cluster.network.block(from, to);
                }
            }
            cluster.note(0, || {
                format!("messages from {side_a:?} to {side_b:?} are lost")
            });
        }

        self.plan(cluster, 20_000, 1_500_000, ScheduledEvent::HealLinks);
    }

    /// Isolates the leader and slows its clock down, so that it does not step down before the other
    /// servers elect a new leader.
    fn isolate_slow_leader(&mut self, cluster: &mut Cluster) {
        let Some(leader) = cluster.leader() else {
            return;
        };

        for id in cluster.ids() {
            let rate = if id == leader {
                TRUE_RATE / 8
            } else {
                TRUE_RATE * 2
            };
            cluster.set_clock_rate(id, rate);
        }

        cluster.counters.add(Sometimes::ClockRateChanged);
        cluster.disconnect(leader);
        self.plan(cluster, 100_000, 800_000, ScheduledEvent::HealLinks);
    }

    fn disturb_network(&mut self, fault: Fault, cluster: &mut Cluster) {
        let per_mille = self.random.between(5, 300);
        let network = &mut cluster.network;
        match fault {
            Fault::Loss => network.loss = per_mille,
            Fault::Duplicate => network.duplicate = per_mille,
            Fault::Old => network.old = 1 + per_mille / 20,
            _ => {
                network.straggle = per_mille;
                network.delay_high_us = Network::default().delay_high_us + 100 * per_mille;
            }
        }

        cluster.note(0, || format!("{fault}: {per_mille} of 1000 messages"));
        self.plan(cluster, 50_000, 3_000_000, ScheduledEvent::HealNetwork);
    }

    fn jump_wall_clocks(&mut self, id: NodeId, cluster: &mut Cluster) {
        let max_jump_ms = self
            .random
            .pick(&[50, 5000, 3_600_000, 86_400_000])
            .unwrap_or(50);
        let by = i64::try_from(self.random.between(1, max_jump_ms)).unwrap_or(1);
        let (by, direction) = if self.random.chance(500) {
            (by, Sometimes::WallJumpedAhead)
        } else {
            (-by, Sometimes::WallJumpedBack)
        };
        cluster.counters.add(direction);

        let all = self.random.chance(300);
        if all {
            cluster.counters.add(Sometimes::AllWallsJumped);
        }

        // Half of the clocks are corrected later.
        let correction = self
            .random
            .chance(500)
            .then(|| cluster.now() + self.random.micros(10_000, 8_000_000));

        for id in cluster.ids().filter(|&other| all || other == id) {
            cluster.jump_wall(id, by);
            if cluster.leader() == Some(id) {
                cluster.counters.add(Sometimes::LeaderWallJumped);
            }
            if let Some(at) = correction {
                self.queue.push(at, ScheduledEvent::CorrectWall(id, -by));
            }
        }
    }

    fn change_members(&mut self, id: NodeId, cluster: &mut Cluster) -> Stepped {
        let mut voters = BTreeSet::new();
        let mut learners = BTreeSet::new();
        for id in cluster.ids() {
            // A server becomes a voter in 6 of 10 cases, and a learner in 2.
            match self.random.below(10) {
                0..=5 => {
                    voters.insert(id);
                }
                6 | 7 => {
                    learners.insert(id);
                }
                _ => {}
            }
        }

        let at = cluster.leader().unwrap_or(id);
        cluster.change(at, voters, learners).map(drop)
    }
}
