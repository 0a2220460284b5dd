//! The plan of the faults in a run. The seed determines the whole plan.
//!
//! [`plan`] returns a list of [`Step`]s with their times. [`desired`] returns the state of nodes
//! and links that the active faults require. The tests of these functions need neither processes
//! nor a clock.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use serde::Serialize;

use super::proxy::Cut;

/// Number of a node in the test, from 1. A new node gets the number of the node that it replaces,
/// but another id.
pub(crate) type Node = usize;

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, clap::ValueEnum)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Kind {
    /// A node is killed with SIGKILL, and restarted later.
    Kill,
    /// All nodes are killed with SIGKILL at the same time.
    KillAll,
    /// A node is killed, and its disk loses what was not synced.
    PowerCut,
    /// All nodes have a power cut at the same time.
    PowerCutAll,
    /// A node is paused with SIGSTOP, and continues later.
    Pause,
    /// All messages to and from a node are delayed.
    Delay,
    /// Two nodes cannot send messages to each other.
    CutBothWays,
    /// Messages are lost in one direction only.
    CutOneWay,
    /// A node cannot exchange messages with any other node.
    Isolate,
    /// All connections of a node are closed. They can be opened again at once.
    Break,
    /// All nodes are restarted with SIGTERM, one after another.
    RollingRestart,
    /// A node is killed with SIGKILL, and its data is deleted. A new node replaces it.
    Replace,
    /// A node restarts from an older copy of its directory. If it stops, a new node replaces it.
    Rollback,
    /// The disk of a node is full.
    FullDisk,
    /// The disks of all nodes are full, and a client writes large values. Afterwards, each node
    /// must accept writes again.
    AllDisksFull,
    /// The wall clock of a node jumps, and is corrected later.
    ClockJump,
    /// The wall clocks of all nodes jump together, and are corrected later.
    AllClocksJump,
    /// A client sends requests that need much time, memory or disk space.
    ExpensiveRequests,
}

impl Kind {
    pub(crate) const ALL: [Self; 18] = [
        Self::Kill,
        Self::KillAll,
        Self::PowerCut,
        Self::PowerCutAll,
        Self::Pause,
        Self::Delay,
        Self::CutBothWays,
        Self::CutOneWay,
        Self::Isolate,
        Self::Break,
        Self::RollingRestart,
        Self::Replace,
        Self::Rollback,
        Self::FullDisk,
        Self::AllDisksFull,
        Self::ClockJump,
        Self::AllClocksJump,
        Self::ExpensiveRequests,
    ];

    /// Returns true if a fault of this kind must not overlap with other faults. Such a fault ends
    /// only when nodes serve requests, and another fault could prevent that.
    fn is_exclusive(self) -> bool {
        matches!(
            self,
            Self::RollingRestart | Self::Replace | Self::Rollback | Self::AllDisksFull
        )
    }

    /// Returns the maximum duration of a fault of this kind, in milliseconds.
    fn longest_ms(self) -> u64 {
        match self {
            // Nodes ignore a wrong clock for some seconds, and a full disk still has a reserve. So
            // these faults must last longer.
            Self::ClockJump | Self::AllClocksJump | Self::AllDisksFull => 12_000,
            _ => 5000,
        }
    }

    pub(crate) fn text(self) -> &'static str {
        match self {
            Self::Kill => "SIGKILL of a node, and its restart",
            Self::KillAll => "SIGKILL of all nodes at once",
            Self::PowerCut => "power cut of a node",
            Self::PowerCutAll => "power cut of all nodes at once",
            Self::Pause => "SIGSTOP and SIGCONT of a node",
            Self::Delay => "links of a node delayed",
            Self::CutBothWays => "link cut both ways",
            Self::CutOneWay => "one-way partition",
            Self::Isolate => "node isolated",
            Self::Break => "connections of a node broken",
            Self::RollingRestart => "rolling restart",
            Self::Replace => "dead node replaced by a new one",
            Self::Rollback => "node restarted from an older copy of its directory",
            Self::FullDisk => "full disk of a node",
            Self::AllDisksFull => "full disks of all nodes at once",
            Self::ClockJump => "clock jump on a node",
            Self::AllClocksJump => "clock jump on all nodes at once",
            Self::ExpensiveRequests => "expensive requests",
        }
    }
}

/// A fault, with the nodes or links that it affects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    Kill(Node),
    KillAll,
    PowerCut(Node),
    PowerCutAll,
    Pause(Node),
    Delay(Node, Duration),
    /// Cuts these links. Each link is a pair of sender and receiver.
    Cut(Kind, Vec<(Node, Node)>, Cut),
    Break(Node),
    RollingRestart,
    Replace(Node),
    /// Copies the directory at the beginning of the fault, and restores the copy at the end.
    Rollback(Node),
    FullDisk(Node),
    AllDisksFull,
    /// The node's clock is this many seconds ahead, or behind if the number is negative.
    ClockJump(Node, i64),
    AllClocksJump(i64),
    ExpensiveRequests,
}

impl Fault {
    pub(crate) fn kind(&self) -> Kind {
        match self {
            Self::Kill(_) => Kind::Kill,
            Self::KillAll => Kind::KillAll,
            Self::PowerCut(_) => Kind::PowerCut,
            Self::PowerCutAll => Kind::PowerCutAll,
            Self::Pause(_) => Kind::Pause,
            Self::Delay(..) => Kind::Delay,
            Self::Cut(kind, ..) => *kind,
            Self::Break(_) => Kind::Break,
            Self::RollingRestart => Kind::RollingRestart,
            Self::Replace(_) => Kind::Replace,
            Self::Rollback(_) => Kind::Rollback,
            Self::FullDisk(_) => Kind::FullDisk,
            Self::AllDisksFull => Kind::AllDisksFull,
            Self::ClockJump(..) => Kind::ClockJump,
            Self::AllClocksJump(_) => Kind::AllClocksJump,
            Self::ExpensiveRequests => Kind::ExpensiveRequests,
        }
    }

    /// Returns this fault for another node: replaces node `a` by node `b`, and `b` by `a`.
    pub(crate) fn swapped(self, a: Node, b: Node) -> Self {
        let swap = |node| match node {
            _ if node == a => b,
            _ if node == b => a,
            _ => node,
        };
        match self {
            Self::Kill(node) => Self::Kill(swap(node)),
            Self::PowerCut(node) => Self::PowerCut(swap(node)),
            Self::Pause(node) => Self::Pause(swap(node)),
            Self::Delay(node, delay) => Self::Delay(swap(node), delay),
            Self::Cut(kind, links, cut) => {
                let links = links.into_iter().map(|(from, to)| (swap(from), swap(to)));
                Self::Cut(kind, links.collect(), cut)
            }
            Self::Break(node) => Self::Break(swap(node)),
            Self::Replace(node) => Self::Replace(swap(node)),
            Self::Rollback(node) => Self::Rollback(swap(node)),
            Self::FullDisk(node) => Self::FullDisk(swap(node)),
            Self::ClockJump(node, seconds) => Self::ClockJump(swap(node), seconds),
            Self::KillAll
            | Self::PowerCutAll
            | Self::RollingRestart
            | Self::AllDisksFull
            | Self::AllClocksJump(_)
            | Self::ExpensiveRequests => self,
        }
    }

    /// Returns the nodes that do not work normally during this fault. `nodes` is the number of
    /// nodes in the cluster. If links are cut, this is only the sender of the first link.
    fn disturbed(&self, nodes: Node) -> BTreeSet<Node> {
        match self {
            Self::Kill(node) | Self::PowerCut(node) | Self::Pause(node) | Self::FullDisk(node) => {
                [*node].into()
            }
            Self::KillAll | Self::PowerCutAll | Self::AllDisksFull => (1..=nodes).collect(),
            Self::Cut(_, links, _) => links.first().map(|link| link.0).into_iter().collect(),
            _ => BTreeSet::new(),
        }
    }
}

/// The beginning or the end of a fault.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Step {
    /// Time since the start of the run.
    pub(crate) at: Duration,
    /// Number of the fault. It is the same for the beginning and the end of a fault.
    pub(crate) number: usize,
    pub(crate) change: Change,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// Starts a fault. If `on_leader` is a node, the fault affects the current leader instead of
    /// this node.
    Begin {
        fault: Fault,
        on_leader: Option<Node>,
    },
    End,
}

/// Time between the start of a run and its first fault.
const WARM_UP: Duration = Duration::from_secs(1);

/// Returns a random plan for a run of this length, ordered by time. All faults end within the run.
/// Each kind in `kinds` occurs once before any kind occurs again, except for additional faults that
/// overlap with others.
pub(crate) fn plan(seed: u64, nodes: Node, length: Duration, kinds: &[Kind]) -> Vec<Step> {
    if kinds.is_empty() {
        return Vec::new();
    }

    let mut rng = SmallRng::seed_from_u64(seed);
    let mut steps = Vec::new();
    let mut deck = Vec::new();
    let mut at = WARM_UP;
    let mut number = 0;
    loop {
        let first = draw_kind(&mut rng, &mut deck, kinds);
        let hold = random_millis(&mut rng, 500, first.longest_ms());
        if at + hold > length {
            break;
        }
        let mut end = at + hold;
        add_fault(&mut steps, &mut rng, nodes, (first, number), (at, end));
        number += 1;

        // With a probability of 30 %, add a second fault that overlaps with this one.
        if rng.random_bool(0.3) && !first.is_exclusive() {
            let others = kinds.iter().copied();
            let others = others.filter(|&kind| kind != first && !kind.is_exclusive());
            let others: Vec<_> = others.collect();
            let begin = at + hold.mul_f64(rng.random_range(0.0..1.0));
            let until = (begin + random_millis(&mut rng, 300, 4000)).min(length);
            if !others.is_empty() {
                let kind = others[rng.random_range(0..others.len())];
                add_fault(&mut steps, &mut rng, nodes, (kind, number), (begin, until));
                number += 1;
                end = end.max(until);
            }
        }

        at = end + random_millis(&mut rng, 300, 3000);
    }

    steps.sort_by_key(|step| step.at);
    steps
}

fn random_millis(rng: &mut SmallRng, from: u64, to: u64) -> Duration {
    Duration::from_millis(rng.random_range(from..to))
}

/// Takes the next kind from a shuffled deck, which is refilled from `kinds` when it is empty.
fn draw_kind(rng: &mut SmallRng, deck: &mut Vec<Kind>, kinds: &[Kind]) -> Kind {
    if deck.is_empty() {
        deck.extend(kinds);
        deck.shuffle(rng);
    }
    deck.pop().expect("a plan has kinds of faults")
}

/// Appends the steps that begin and end a fault on a random node.
fn add_fault(
    steps: &mut Vec<Step>,
    rng: &mut SmallRng,
    nodes: Node,
    (kind, number): (Kind, usize),
    (begin, end): (Duration, Duration),
) {
    let node = rng.random_range(1..=nodes);
    let fault = random_fault(rng, kind, node, nodes);
    let on_leader = rng.random_bool(0.5).then_some(node);
    let change = Change::Begin { fault, on_leader };
    steps.push(Step {
        at: begin,
        number,
        change,
    });
    steps.push(Step {
        at: end,
        number,
        change: Change::End,
    });
}

/// Returns a random fault of this kind in a cluster with `nodes` nodes. `node` is the affected
/// node, unless the fault affects all nodes.
fn random_fault(rng: &mut SmallRng, kind: Kind, node: Node, nodes: Node) -> Fault {
    let others: Vec<_> = (1..=nodes).filter(|&other| other != node).collect();
    let other = others[rng.random_range(0..others.len())];
    let cut = if rng.random_bool(0.5) {
        Cut::Silent
    } else {
        Cut::Refused
    };
    let out = || others.iter().map(|&other| (node, other));
    let back = || others.iter().map(|&other| (other, node));

    match kind {
        Kind::Kill => Fault::Kill(node),
        Kind::KillAll => Fault::KillAll,
        Kind::PowerCut => Fault::PowerCut(node),
        Kind::PowerCutAll => Fault::PowerCutAll,
        Kind::Pause => Fault::Pause(node),
        Kind::Delay => Fault::Delay(node, random_millis(rng, 5, 200)),
        Kind::CutBothWays => Fault::Cut(kind, vec![(node, other), (other, node)], cut),
        Kind::CutOneWay => {
            let links = match rng.random_range(0..3) {
                0 => vec![(node, other)],
                1 => out().collect(),
                _ => back().collect(),
            };
            Fault::Cut(kind, links, cut)
        }
        Kind::Isolate => Fault::Cut(kind, out().chain(back()).collect(), cut),
        Kind::Break => Fault::Break(node),
        Kind::RollingRestart => Fault::RollingRestart,
        Kind::Replace => Fault::Replace(node),
        Kind::Rollback => Fault::Rollback(node),
        Kind::FullDisk => Fault::FullDisk(node),
        Kind::AllDisksFull => Fault::AllDisksFull,
        Kind::ClockJump => Fault::ClockJump(node, jump_seconds(rng)),
        Kind::AllClocksJump => Fault::AllClocksJump(jump_seconds(rng)),
        Kind::ExpensiveRequests => Fault::ExpensiveRequests,
    }
}

fn jump_seconds(rng: &mut SmallRng) -> i64 {
    let jumps = [-86_400, -3600, -5, 5, 3600, 86_400];
    jumps[rng.random_range(0..jumps.len())]
}

/// The state of a node that the active faults require.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NodeState {
    Running,
    Paused,
    Dead,
}

/// The state of a link that the active faults require.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LinkState {
    pub(crate) delay: Duration,
    pub(crate) cut: Option<Cut>,
}

/// The state of the cluster that the active faults require.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Desired {
    pub(crate) nodes: BTreeMap<Node, NodeState>,
    /// The state of each link. The key is a pair of sender and receiver.
    pub(crate) links: BTreeMap<(Node, Node), LinkState>,
    pub(crate) full_disks: BTreeSet<Node>,
    /// For each node, the seconds by which its wall clock is ahead.
    pub(crate) clocks: BTreeMap<Node, i64>,
    pub(crate) has_expensive_requests: bool,
    /// True if a majority of the nodes works normally, without an active fault.
    pub(crate) majority: bool,
}

/// Returns the state that these active faults require together, for a cluster with `nodes` nodes.
/// If a node is killed by one fault, it is dead regardless of the other faults.
pub(crate) fn desired<'a>(nodes: Node, faults: impl Iterator<Item = &'a Fault>) -> Desired {
    let ids = || 1..=nodes;
    let links = ids().flat_map(|from| ids().map(move |to| (from, to)));
    let links = links.filter(|(from, to)| from != to);
    let mut desired = Desired {
        nodes: ids().map(|id| (id, NodeState::Running)).collect(),
        links: links.map(|link| (link, LinkState::default())).collect(),
        full_disks: BTreeSet::new(),
        clocks: ids().map(|id| (id, 0)).collect(),
        has_expensive_requests: false,
        majority: true,
    };

    let mut disturbed = BTreeSet::new();
    for fault in faults {
        disturbed.extend(fault.disturbed(nodes));
        match fault {
            Fault::Kill(node) | Fault::PowerCut(node) => {
                desired.nodes.insert(*node, NodeState::Dead);
            }
            Fault::KillAll | Fault::PowerCutAll => {
                desired.nodes.extend(ids().map(|id| (id, NodeState::Dead)));
            }
            Fault::Pause(node) => {
                let state = desired.nodes.entry(*node).or_insert(NodeState::Paused);
                if *state == NodeState::Running {
                    *state = NodeState::Paused;
                }
            }
            Fault::Delay(node, delay) => {
                let ends = desired.links.iter_mut();
                let ends = ends.filter(|((from, to), _)| from == node || to == node);
                ends.for_each(|(_, state)| state.delay = state.delay.max(*delay));
            }
            Fault::Cut(_, links, cut) => {
                for link in links {
                    desired.links.entry(*link).or_default().cut = Some(*cut);
                }
            }
            Fault::FullDisk(node) => desired.full_disks.extend([node]),
            Fault::AllDisksFull => {
                desired.full_disks.extend(ids());
                desired.has_expensive_requests = true;
            }
            Fault::ClockJump(node, seconds) => *desired.clocks.entry(*node).or_default() += seconds,
            Fault::AllClocksJump(seconds) => desired
                .clocks
                .values_mut()
                .for_each(|ahead| *ahead += seconds),
            Fault::ExpensiveRequests => desired.has_expensive_requests = true,
            Fault::Break(_) | Fault::RollingRestart | Fault::Replace(_) | Fault::Rollback(_) => {}
        }
    }

    desired.majority = disturbed.len() * 2 < nodes;
    desired
}

#[cfg(test)]
mod tests {
    use super::*;

    const LENGTH: Duration = Duration::from_secs(600);

    fn faults(steps: &[Step]) -> Vec<&Fault> {
        let begins = steps.iter().filter_map(|step| match &step.change {
            Change::Begin { fault, .. } => Some(fault),
            Change::End => None,
        });
        begins.collect()
    }

    #[test]
    fn same_seed_gives_the_same_fault_plan() {
        assert_eq!(
            plan(7, 3, LENGTH, &Kind::ALL),
            plan(7, 3, LENGTH, &Kind::ALL)
        );
        assert_ne!(
            plan(7, 3, LENGTH, &Kind::ALL),
            plan(8, 3, LENGTH, &Kind::ALL)
        );
    }

    #[test]
    fn every_fault_begins_once_and_ends_within_the_run() {
        for seed in 0..50 {
            let steps = plan(seed, 5, LENGTH, &Kind::ALL);
            assert!(steps.is_sorted_by_key(|step| step.at));
            let mut began = BTreeSet::new();
            let mut ended = BTreeSet::new();
            for step in &steps {
                assert!(step.at <= LENGTH);
                match step.change {
                    Change::Begin { .. } => assert!(began.insert(step.number)),
                    Change::End => {
                        assert!(
                            began.contains(&step.number),
                            "seed {seed}: a fault ends before it has begun"
                        );
                        assert!(ended.insert(step.number));
                    }
                }
            }
            assert_eq!(began, ended);
        }
    }

    #[test]
    fn three_minute_plan_has_every_kind_and_overlapping_faults() {
        for seed in 0..50 {
            let steps = plan(seed, 3, Duration::from_secs(180), &Kind::ALL);
            let kinds: BTreeSet<_> = faults(&steps).iter().map(|fault| fault.kind()).collect();
            assert_eq!(kinds.len(), Kind::ALL.len(), "seed {seed}: {kinds:?}");
        }
        let mut active = 0;
        let overlap = plan(1, 3, LENGTH, &Kind::ALL).iter().any(|step| {
            active += if step.change == Change::End { -1 } else { 1 };
            active > 1
        });
        assert!(overlap);
    }

    #[test]
    fn exclusive_faults_never_overlap_other_faults() {
        for seed in 0..50 {
            let mut active = BTreeMap::new();
            for step in plan(seed, 3, LENGTH, &Kind::ALL) {
                match step.change {
                    Change::Begin { fault, .. } => {
                        active.insert(step.number, fault.kind());
                    }
                    Change::End => {
                        active.remove(&step.number);
                    }
                }
                let is_exclusive = active.values().any(|kind| kind.is_exclusive());
                assert!(
                    !is_exclusive || active.len() == 1,
                    "seed {seed}: {active:?}"
                );
            }
        }
    }

    #[test]
    fn plan_contains_only_the_requested_kinds_of_faults() {
        let steps = plan(1, 3, LENGTH, &[Kind::Kill, Kind::Pause]);
        let kinds: BTreeSet<_> = faults(&steps).iter().map(|fault| fault.kind()).collect();
        assert_eq!(kinds, [Kind::Kill, Kind::Pause].into());
    }

    #[test]
    fn without_faults_all_nodes_and_links_work() {
        let desired = desired(3, [].iter());
        assert!(
            desired
                .nodes
                .values()
                .all(|&state| state == NodeState::Running)
        );
        assert_eq!(desired.links.len(), 6);
        assert!(
            desired
                .links
                .values()
                .all(|&state| state == LinkState::default())
        );
        assert!(desired.majority && desired.full_disks.is_empty());
    }

    #[test]
    fn effects_of_overlapping_faults_are_combined() {
        let kill = Fault::Kill(1);
        let pause = Fault::Pause(1);
        let cut = Fault::Cut(Kind::CutOneWay, vec![(2, 3)], Cut::Silent);
        let delay = Fault::Delay(3, Duration::from_millis(9));
        let all = desired(3, [&pause, &kill, &cut, &delay].into_iter());
        assert_eq!(all.nodes[&1], NodeState::Dead);
        assert_eq!(all.nodes[&2], NodeState::Running);
        assert_eq!(all.links[&(2, 3)].cut, Some(Cut::Silent));
        assert_eq!(all.links[&(2, 3)].delay, Duration::from_millis(9));
        assert_eq!(all.links[&(3, 2)].cut, None);
        assert_eq!(all.links[&(1, 2)], LinkState::default());
        assert!(
            !all.majority,
            "with one dead and one isolated node, there is no majority"
        );
        assert_eq!(
            desired(3, [&pause].into_iter()).nodes[&1],
            NodeState::Paused
        );
        assert!(desired(3, [&pause].into_iter()).majority);
    }

    #[test]
    fn isolation_cuts_exactly_the_links_of_one_node() {
        let mut rng = SmallRng::seed_from_u64(1);
        let fault = random_fault(&mut rng, Kind::Isolate, 2, 3);
        let desired = desired(3, [&fault].into_iter());
        for ((from, to), state) in desired.links {
            assert_eq!(state.cut.is_some(), from == 2 || to == 2, "{from} to {to}");
        }
    }

    #[test]
    fn fault_can_be_moved_to_another_node() {
        let cut = Fault::Cut(Kind::CutBothWays, vec![(1, 2), (2, 1)], Cut::Refused);
        let links = vec![(3, 2), (2, 3)];
        assert_eq!(
            cut.swapped(1, 3),
            Fault::Cut(Kind::CutBothWays, links, Cut::Refused)
        );
        assert_eq!(Fault::Kill(1).swapped(1, 3), Fault::Kill(3));
        assert_eq!(Fault::Kill(2).swapped(1, 3), Fault::Kill(2));
    }
}
