//! One run of the simulation: a cluster with clients and random faults. At the end, the faults
//! stop, and the cluster must work again.

use std::collections::BTreeSet;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use executor::Request;
use raft::NodeId;
use redis_replica::Answer;
use replica::Settings;
use simulation::{Line, Random};

use crate::clients::{Clients, read_request};
use crate::cluster::{Cluster, Notification, Setup, Stepped, request};
use crate::counters::Counters;
use crate::disk::MemoryDisk;
use crate::expiring::ExpiryClient;
use crate::faults::{Fault, Faults};
use crate::file_disk::FileDisk;
use crate::invariants::{Violation, broken};
use crate::proposers::TransactionClients;
use crate::rollback::RollbackRun;

/// Maximum time after the last fault until the cluster works again.
pub(crate) const RECOVERY_TIMEOUT: Duration = Duration::from_secs(20);

/// Virtual time after which the faults stop, even if there were only few events.
pub(crate) const MAX_FAULT_TIME: Duration = Duration::from_secs(3600);

/// The options of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// The seed, which determines the whole run.
    pub seed: u64,
    /// Number of events after which the faults stop. The run then continues until the cluster
    /// works again.
    pub events: u64,
    /// Kinds of faults that do not occur in the run.
    pub without: BTreeSet<Fault>,
    /// True if servers also restart from older copies of their disks. Such a run checks fewer
    /// properties, because Raft's guarantees do not cover this fault.
    pub rollbacks: bool,
    /// True if the descriptions of all events are recorded, not only their hash.
    pub record: bool,
}

impl Options {
    /// Returns the options for a run with this seed and all kinds of faults.
    #[must_use]
    pub fn new(seed: u64, events: u64) -> Self {
        Self {
            seed,
            events,
            without: BTreeSet::new(),
            rollbacks: false,
            record: false,
        }
    }
}

/// Prints the command that repeats the run with these options.
impl fmt::Display for Options {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seed, events, .. } = self;
        write!(
            f,
            "cargo run --release --bin raft-sim -- --start {seed} --seeds 1 --events {events}"
        )?;
        if self.rollbacks {
            write!(f, " --rollbacks")?;
        }
        for (position, fault) in self.without.iter().enumerate() {
            let before = if position == 0 { " --without " } else { "," };
            write!(f, "{before}{fault}")?;
        }
        Ok(())
    }
}

/// The result of a run.
#[derive(Clone, Debug)]
pub struct RunReport {
    /// Number of events that the servers have processed.
    pub events: u64,
    /// Hash of all events, which is equal for equal runs.
    pub hash: u64,
    /// Number of times that each important event has happened.
    pub counters: Counters,
    /// Number of requests that were executed.
    pub served: u64,
    /// Number of keys whose history is linearizable.
    pub linearizable: u64,
    /// Number of keys for which the check of the history took too long.
    pub inconclusive: u64,
    /// The violated invariant, if there is one.
    pub violation: Option<Violation>,
    /// The descriptions of all events, if they were recorded.
    pub lines: Vec<Line>,
}

/// Runs the simulation with these options. A panic in the tested code counts as a violation.
#[must_use]
pub fn run(options: &Options) -> RunReport {
    let mut random = Random::new(options.seed);
    let mut cluster = random_cluster(&mut random, options);
    if options.rollbacks {
        let mut run = RollbackRun::new(random, options);
        let violation = violation_in(|| run.play_to_the_end(&mut cluster));
        return RunReport {
            served: run.acknowledged.len() as u64,
            ..RunReport::new(cluster, violation)
        };
    }

    let mut run = Run::new(cluster, random, options);
    let violation = violation_in(|| run.play_to_the_end());
    RunReport {
        served: run.clients.served,
        linearizable: run.clients.linearizable,
        inconclusive: run.clients.inconclusive,
        ..RunReport::new(run.cluster, violation)
    }
}

impl RunReport {
    /// Returns the report of a run without the figures of its clients.
    fn new(cluster: Cluster, violation: Option<Violation>) -> Self {
        Self {
            events: cluster.steps(),
            hash: cluster.trace.hash(),
            counters: cluster.counters,
            served: 0,
            linearizable: 0,
            inconclusive: 0,
            violation,
            lines: cluster.trace.into_lines(),
        }
    }
}

fn violation_in(play: impl FnOnce() -> Stepped) -> Option<Violation> {
    match catch_unwind(AssertUnwindSafe(play)) {
        Ok(ended) => ended.err(),
        Err(panic) => Some(Violation {
            invariant: "no panic",
            description: message(&*panic),
        }),
    }
}

fn message(panic: &(dyn std::any::Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().map(ToString::to_string);
    let text = text.or_else(|| panic.downcast_ref::<String>().cloned());
    text.unwrap_or_else(|| "panic without a message".to_owned())
}

struct Run {
    cluster: Cluster,
    clients: Clients,
    proposers: TransactionClients,
    expiring: ExpiryClient,
    faults: Faults,
    events: u64,
}

impl Run {
    fn new(cluster: Cluster, mut random: Random, options: &Options) -> Self {
        Self {
            cluster,
            clients: Clients::new(random.fork()),
            faults: Faults::new(random.fork(), &options.without),
            proposers: TransactionClients::new(random.fork()),
            expiring: ExpiryClient::new(random.fork()),
            events: options.events,
        }
    }

    fn play_to_the_end(&mut self) -> Stepped {
        self.cluster.start_all()?;
        // The time limit is needed if the faults leave the cluster without events.
        while self.cluster.steps() < self.events && self.cluster.now() < MAX_FAULT_TIME {
            self.advance()?;
        }

        self.clients.retire();
        self.proposers.retire();
        self.cluster.end_faults()?;
        self.settle()?;

        self.clients.check_histories()?;
        self.check_members()?;
        self.check_counters()
    }

    /// Processes the next event: of a server, a client or a fault.
    fn advance(&mut self) -> Stepped {
        let clients = self.clients.next_time();
        let proposers = self.proposers.next_time();
        let faults = self.faults.next_time();
        let drivers = [clients, proposers, faults, self.expiring.next_time()]
            .into_iter()
            .flatten()
            .min();

        match (drivers, self.cluster.next_time()) {
            (Some(driver), next) if next.is_none_or(|next| driver < next) => {
                self.cluster.pass_to(driver);
                self.faults.inject(&mut self.cluster)?;
                self.clients.ask(&mut self.cluster)?;
                self.proposers.ask(&mut self.cluster)?;
                self.expiring.ask(&mut self.cluster)?;
            }
            (_, Some(_)) => {
                self.cluster.step()?;
            }
            (_, None) => {
                return broken(
                    "liveness",
                    "no further event is planned, but the run is not complete",
                );
            }
        }

        self.handle_notifications()
    }

    fn handle_notifications(&mut self) -> Stepped {
        self.expiring.watch(&self.cluster);
        for notification in self.cluster.take_notifications() {
            self.expiring.notify(&notification, &mut self.cluster)?;
            if !self.proposers.notify(&notification, &mut self.cluster)? {
                self.clients.notify(&notification, &mut self.cluster)?;
            }

            match &notification {
                Notification::Stopped(node) => self.faults.stopped(*node, &self.cluster),
                Notification::Answered {
                    node,
                    client,
                    answer: Answer::Done(id),
                } => self.cluster.check_done(*node, *client, *id)?,
                Notification::Answered { .. } => {}
            }
        }
        Ok(())
    }

    /// Waits until all requests are answered and no membership change is in progress.
    fn settle(&mut self) -> Stepped {
        let limit = self.cluster.now() + RECOVERY_TIMEOUT;
        loop {
            let is_idle = self.clients.is_idle() && self.proposers.is_idle();
            if is_idle && self.is_settled() {
                return Ok(());
            }
            if self.cluster.now() >= limit {
                return broken(
                    "liveness",
                    format!(
                        "the cluster does not work again {RECOVERY_TIMEOUT:?} after the last fault: leader {:?}, clients wait for answers: {}",
                        self.cluster.leader(),
                        !is_idle
                    ),
                );
            }

            if !self.cluster.step()? {
                return broken(
                    "liveness",
                    "no further event is planned, but the run is not complete",
                );
            }
            self.handle_notifications()?;
        }
    }

    fn is_settled(&self) -> bool {
        let leader = self
            .cluster
            .leader()
            .and_then(|id| self.cluster.replica(id));
        leader.is_some_and(|leader| {
            let current = leader.core().configuration();
            !current.membership.is_joint() && current.index <= leader.core().committed()
        })
    }

    fn members(&self) -> Vec<NodeId> {
        let leader = self.cluster.leader();
        let configuration = leader.and_then(|id| self.cluster.node(id).configuration());
        configuration.map_or_else(Vec::new, |configuration| configuration.members().collect())
    }

    /// Checks that each member executes a write and a read, and that all members reach the same
    /// state.
    fn check_members(&mut self) -> Stepped {
        let members = self.members();
        for &id in &members {
            let value = format!("by {id}");
            let set = request(&["SET", "last", &value]);
            self.expect(id, Cluster::write, &set, &resp::Reply::OK)?;
            let get = request(&["GET", "last"]);
            self.expect(id, Cluster::read, &get, &resp::Reply::Bulk(value.into()))?;
        }

        let is_equal = |cluster: &Cluster| {
            let state = |&id: &NodeId| {
                let machine = cluster.replica(id)?.machine();
                Some((machine.applied(), machine.hash()))
            };
            let mut states = members.iter().map(state);
            let first = states.next().flatten();
            first.is_some() && states.all(|state| state == first)
        };
        if !self.cluster.run_until(RECOVERY_TIMEOUT, is_equal)? {
            return broken(
                "liveness",
                format!("the states of members {members:?} do not become equal"),
            );
        }

        let contents: Vec<_> = members
            .iter()
            .map(|&id| self.cluster.contents(id))
            .collect();
        let same = contents.windows(2).all(|pair| match pair {
            [Ok(one), Ok(other)] => one == other,
            _ => false,
        });
        if same {
            Ok(())
        } else {
            broken(
                "equal replicas",
                "members with equal hashes have different data",
            )
        }
    }

    /// Sends a request to a member until the member returns the expected reply, with a limit on the
    /// attempts and the time. A member that catches up by a snapshot cannot answer the requests
    /// in this snapshot, so several attempts may be needed.
    fn expect(
        &mut self,
        id: NodeId,
        ask: impl Fn(&mut Cluster, NodeId, Vec<Request>) -> Stepped<u64>,
        request: &[Request],
        reply: &resp::Reply,
    ) -> Stepped {
        let limit = self.cluster.now() + RECOVERY_TIMEOUT;
        loop {
            let client = ask(&mut self.cluster, id, request.to_vec())?;
            let answer = self.cluster.wait(client, RECOVERY_TIMEOUT)?;
            match &answer {
                Some(Answer::Replies(replies)) if replies.first() == Some(reply) => return Ok(()),
                Some(Answer::Unknown | Answer::Refused(_) | Answer::NoLeader)
                    if self.cluster.now() < limit =>
                {
                    self.cluster.run_for(Duration::from_millis(100))?;
                }
                _ => {
                    return broken(
                        "liveness",
                        format!("a request to member {id} got the answer {answer:?}"),
                    );
                }
            }
        }
    }

    fn check_counters(&mut self) -> Stepped {
        let names: Vec<_> = self.clients.counters().map(str::to_owned).collect();
        let Some(&member) = self.members().first() else {
            return broken("liveness", "there is no leader after the last fault");
        };
        if let Some(replica) = self.cluster.replica(member) {
            self.proposers.ended(replica.machine().engine().latest())?;
        }

        let gets = names.iter().flat_map(|name| read_request(name));
        let client = self.cluster.read(member, gets.collect())?;
        let Some(Answer::Replies(replies)) = self.cluster.wait(client, RECOVERY_TIMEOUT)? else {
            return broken("liveness", "counters could not be read");
        };
        names.iter().enumerate().try_for_each(|(position, name)| {
            self.clients.counter_ended(name, replies.get(position))
        })
    }
}

/// Returns a cluster of a random size, whose servers are not started.
fn random_cluster(random: &mut Random, options: &Options) -> Cluster {
    let mut servers = random.pick(&[1, 3, 3, 3, 4, 5, 5, 5, 6, 7]).unwrap_or(3);
    let mut founders = random.between(1, servers).max(servers.min(3));
    // Nothing can reveal the rollback of a single server, and no other server would be added.
    if options.rollbacks {
        founders = founders.max(3);
        servers = founders;
    }

    let setup = Setup {
        servers,
        founders: (1..=founders).collect(),
        settings: settings(random),
        seed: random.number(),
        record: options.record,
    };

    // Half of the runs use the log of a real node, which is slower than the disk in memory.
    let on_files = random.chance(500);
    let mut entropy = random.fork();
    Cluster::with_disks(&setup, |_, founders| {
        if on_files {
            Box::new(FileDisk::new(founders, entropy.number()))
        } else {
            Box::new(MemoryDisk::new(founders))
        }
    })
}

/// Returns settings with low thresholds, so that a short run often compacts the log and sends
/// snapshots.
fn settings(random: &mut Random) -> Settings {
    let mut settings = Settings::new(0);
    settings.retry = random.micros(80_000, 500_000);
    settings.request_timeout = random.micros(500_000, 4_000_000);

    settings.flush_bytes = usize::try_from(random.between(100, 3000)).unwrap_or(100);
    settings.compact_bytes = usize::try_from(random.between(100, 4000)).unwrap_or(100);
    let keep = if random.chance(500) { 0 } else { 1500 };
    settings.keep_bytes = usize::try_from(random.below(keep)).unwrap_or(0);
    settings.pin_bytes = 2 * settings.compact_bytes;
    settings.check_interval = random.micros(20_000, 1_000_000);

    let flow = &mut settings.raft.flow;
    flow.max_message_bytes = usize::try_from(random.between(1, 2000)).unwrap_or(1);
    flow.max_inflight_bytes = usize::try_from(random.between(1, 8000)).unwrap_or(1);
    flow.max_inflight_messages = usize::try_from(random.between(1, 16)).unwrap_or(1);
    if random.chance(200) {
        settings.raft.max_uncommitted_bytes =
            usize::try_from(random.between(100, 2000)).unwrap_or(100);
    }
    settings
}
