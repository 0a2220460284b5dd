//! Injects the planned faults into real nodes: stops and starts processes, cuts links, fills disks,
//! and sets clocks.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use test_support::{SlowSyncs, SmallDisk};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::load::Shared;
use super::members::Members;
use super::plan::{Change, Desired, Fault, Kind, Node, NodeState, Step, desired};
use super::proxy::Link;
use super::requests::{ExpiringKey, send, send_expensive};
use test_support::{Info, Process, Result, Signal, doing};

/// Maximum time until a started node serves requests, and until all nodes agree after the last
/// fault.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);
/// Time between two checks whether a node has exited.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Paths of the programs that the run starts.
pub(crate) struct Programs {
    pub(crate) node: PathBuf,
    pub(crate) admin: PathBuf,
    /// The delay of the nodes' syncs.
    pub(crate) slow_syncs: Option<SlowSyncs>,
}

/// The running cluster. Each node has a place, numbered from 1, with fixed addresses and links. If
/// a node is replaced, the new node gets the place of the old node.
pub(crate) struct Director {
    members: Members,
    nodes: BTreeMap<Node, Process>,
    links: BTreeMap<(Node, Node), Link>,
    /// The disk of each node, in order; empty if no disks can be mounted.
    disks: Vec<SmallDisk>,
    full_disks: BTreeSet<Node>,
    /// The client that sends expensive requests, while a fault needs it.
    expensive: JoinSet<()>,
    /// For each active clock jump, a key that was set before the jump.
    expiring: BTreeMap<usize, ExpiringKey>,
    active: BTreeMap<usize, Fault>,
    shared: Arc<Shared>,
    /// For each kind of fault, the number of faults that were injected.
    pub(crate) injected: BTreeMap<Kind, u64>,
    /// Number of TTLs that were measured across a clock jump.
    pub(crate) ttls_measured: u64,
    /// Number of rollbacks after which the node has stopped. After the others, it has caught up.
    pub(crate) rollbacks_noticed: u64,
}

impl Director {
    /// Starts all nodes.
    pub(crate) async fn start(
        programs: Programs,
        dir: &Path,
        addrs: Vec<[SocketAddr; 2]>,
        disks: Vec<SmallDisk>,
        shared: Arc<Shared>,
    ) -> Result<Self> {
        let mut links = BTreeMap::new();
        let ids = || 1..=addrs.len();
        for (from, to) in ids().flat_map(|from| ids().map(move |to| (from, to))) {
            if from != to {
                let [_, peer_addr] = addrs[to - 1];
                let link = Link::to(peer_addr).await;
                links.insert((from, to), link.map_err(doing("listen on loopback"))?);
            }
        }

        let proxies = links.iter().map(|(&link, proxy)| (link, proxy.addr));
        let members = Members::new(programs, dir, addrs, proxies.collect());
        let mut nodes = BTreeMap::new();
        for place in members.places() {
            nodes.insert(place, Process::start(members.command(place)?)?);
        }

        let mut director = Self {
            members,
            nodes,
            links,
            disks,
            full_disks: BTreeSet::new(),
            expensive: JoinSet::new(),
            expiring: BTreeMap::new(),
            active: BTreeMap::new(),
            shared,
            injected: BTreeMap::new(),
            ttls_measured: 0,
            rollbacks_noticed: 0,
        };
        director.reconcile()?;
        Ok(director)
    }

    /// Carries out the steps of a plan at their times. Returns early if the run is stopped.
    pub(crate) async fn inject(
        &mut self,
        steps: Vec<Step>,
        progress: impl Fn(usize),
    ) -> Result<()> {
        let mut began = Instant::now();
        for step in steps {
            while began.elapsed() < step.at {
                let rest = step.at.saturating_sub(began.elapsed());
                tokio::time::sleep(rest.min(POLL_INTERVAL)).await;
                self.check_for_exit()?;
                progress(self.active.len());
                if self.shared.is_stopped() {
                    return Ok(());
                }
            }

            let due = began.elapsed();
            match step.change {
                Change::Begin { fault, on_leader } => {
                    self.begin(step.number, fault, on_leader).await?;
                }
                Change::End => self.end(step.number).await?,
            }

            // Some steps wait for nodes. Shift the start time, so that the following faults are not
            // shortened.
            began += began.elapsed() - due;
        }
        Ok(())
    }

    /// Ends all active faults.
    pub(crate) fn heal(&mut self) -> Result<()> {
        self.active.clear();
        self.reconcile()
    }

    /// Waits until all nodes have applied the same entries and have the same state. Returns a
    /// description of the differences if this takes too long.
    pub(crate) async fn wait_for_agreement(&mut self) -> Result<Option<String>> {
        let began = Instant::now();
        loop {
            self.check_for_exit()?;
            let mut infos = Vec::new();
            for &addr in &self.shared.addrs {
                infos.push(Info::of(addr).await.map(|info| (info.applied, info.hash)));
            }
            if infos.iter().all(|info| info.is_some() && *info == infos[0]) {
                return Ok(None);
            }
            if began.elapsed() > TIMEOUT {
                return Ok(Some(format!(
                    "the nodes have different states after all faults have ended: {infos:?}"
                )));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    async fn begin(&mut self, number: usize, fault: Fault, on_leader: Option<Node>) -> Result<()> {
        let fault = match (on_leader, self.leader().await) {
            (Some(node), Some(leader)) => fault.swapped(node, leader),
            _ => fault,
        };

        // Carry out what happens only once. `reconcile` applies the lasting effects.
        let happens = match &fault {
            Fault::Kill(node) | Fault::Pause(node) => self.nodes[node].is_running(),
            Fault::KillAll => {
                // While all nodes are stopped, TTLs depend on the wall clocks.
                self.expiring.clear();
                self.nodes.values().any(Process::is_running)
            }
            Fault::PowerCut(node) => self.cut_power(*node..=*node)?,
            Fault::PowerCutAll => {
                self.expiring.clear();
                self.cut_power(1..=self.nodes.len())?
            }
            Fault::Break(node) => {
                let links = self.links.iter();
                let links = links.filter(|((from, to), _)| from == node || to == node);
                links.for_each(|(_, link)| link.break_connections());
                true
            }
            Fault::RollingRestart => self.rolling_restart().await?,
            Fault::Replace(place) => self.replace(*place).await?,
            Fault::Rollback(place) => {
                // `reconcile` starts the node again.
                self.node(*place).kill();
                self.members.copy_data(*place)?;
                true
            }
            Fault::ClockJump(..) | Fault::AllClocksJump(_) => {
                let key = ExpiringKey::set(self.addr_for(number), number).await;
                self.expiring.extend(key.map(|key| (number, key)));
                true
            }
            Fault::Delay(..)
            | Fault::Cut(..)
            | Fault::FullDisk(_)
            | Fault::AllDisksFull
            | Fault::ExpensiveRequests => true,
        };
        if happens {
            *self.injected.entry(fault.kind()).or_default() += 1;
        }

        self.active.insert(number, fault);
        self.reconcile()
    }

    /// Kills these nodes, and cuts the power of their disks. Returns false if none was running.
    fn cut_power(&mut self, places: RangeInclusive<Node>) -> Result<bool> {
        self.check_for_exit()?;
        // Signal all nodes first, so that they stop at the same time.
        let nodes = self.nodes.range(places.clone());
        let killed = nodes.filter(|(_, node)| node.signal(Signal::KILL)).count();
        for (place, node) in self.nodes.range_mut(places) {
            node.kill();
            self.disks[place - 1]
                .cut_power()
                .map_err(doing("cut the power of a disk"))?;
        }
        Ok(killed > 0)
    }

    async fn end(&mut self, number: usize) -> Result<()> {
        if let Some(key) = self.expiring.remove(&number) {
            self.ttls_measured += u64::from(key.check(self.addr_for(number), &self.shared).await);
        }
        let ended = self.active.remove(&number);
        self.reconcile()?;
        match ended {
            Some(Fault::AllDisksFull) => self.wait_for_writes(self.members.places()).await,
            Some(Fault::Rollback(place)) => self.roll_back(place).await,
            _ => Ok(()),
        }
    }

    fn node(&mut self, place: Node) -> &mut Process {
        self.nodes.get_mut(&place).expect("each place has a node")
    }

    /// Restarts a node from the copy of its directory. It must then stop as untrusted, or catch up.
    async fn roll_back(&mut self, place: Node) -> Result<()> {
        // No write may be lost, so the other nodes must first have all acknowledged ones.
        self.node(place).kill();
        let others = self.members.places().filter(|&other| other != place);
        self.wait_for_writes(others).await?;

        self.members.restore_data(place)?;
        self.node(place).restart()?;

        let began = Instant::now();
        let addr = self.shared.addrs[place - 1];
        while !self.shared.is_stopped() && send(addr, &["SET recovered x"]).await.is_none() {
            match self.node(place).ended() {
                Some(_) if self.members.is_untrusted(place) => {
                    self.rollbacks_noticed += 1;
                    return self.replace(place).await.map(drop);
                }
                Some(status) => self
                    .shared
                    .report_violation(format!("node {place} exited after a rollback: {status}")),
                None if began.elapsed() > TIMEOUT => self.shared.report_violation(format!(
                    "node {place} neither stops nor catches up after a rollback"
                )),
                None => tokio::time::sleep(POLL_INTERVAL).await,
            }
        }
        Ok(())
    }

    /// Returns the address of the node that gets the requests of the fault with this number.
    fn addr_for(&self, number: usize) -> SocketAddr {
        self.shared.addrs[number % self.shared.addrs.len()]
    }

    /// Waits until each of these nodes has executed a write. Records a violation if this takes too
    /// long.
    async fn wait_for_writes(&mut self, places: impl Iterator<Item = Node>) -> Result<()> {
        let began = Instant::now();
        for place in places {
            let addr = self.shared.addrs[place - 1];
            while !self.shared.is_stopped() && send(addr, &["SET recovered x"]).await.is_none() {
                self.check_for_exit()?;
                if began.elapsed() > TIMEOUT {
                    self.shared.report_violation(format!(
                        "node {place} refuses writes although it has a quorum and disk space"
                    ));
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
        Ok(())
    }

    /// Returns the number of the leader's place in the cluster, or `None` if there is no leader for
    /// half a second.
    async fn leader(&self) -> Option<Node> {
        let search = async {
            loop {
                for place in self.members.places() {
                    let info = Info::of(self.shared.addrs[place - 1]).await;
                    if info.and_then(|info| info.leader) == Some(self.members.id(place)) {
                        return place;
                    }
                }
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        let limit = Duration::from_millis(500);
        tokio::time::timeout(limit, search).await.ok()
    }

    /// Kills a node, deletes its data, and removes it from the cluster. Then adds a new node in its
    /// place, as a voter. Returns false if one of these steps failed.
    async fn replace(&mut self, place: Node) -> Result<bool> {
        self.node(place).kill();
        self.members.delete_data(place)?;

        let old = self.members.id(place).to_string();
        if !self.admin_command(place, &["remove", &old]).await? {
            return Ok(false);
        }

        let new = self.members.assign_new_id(place).to_string();
        let command = self.members.joining_command(place)?;
        self.node(place).set_command(command);
        self.node(place).restart()?;
        if !self.admin_command(place, &["promote", &new]).await? {
            return Ok(false);
        }

        // The new node and the other nodes know each other's real addresses. Restart them, so that
        // they use the proxies again.
        for (&place, process) in &mut self.nodes {
            process.set_command(self.members.command(place)?);
        }
        self.rolling_restart().await
    }

    /// Repeats a command of `kvs-admin cluster` until it succeeds. Sends the command to any node
    /// except `except`. Returns false if this takes too long, or if the run is stopped.
    async fn admin_command(&mut self, except: Node, admin_command: &[&str]) -> Result<bool> {
        let began = Instant::now();
        loop {
            let other = self.members.places().find(|&other| other != except);
            let outcome = self
                .members
                .admin_command(other.unwrap_or(except), admin_command)
                .await?;
            let Err(refusal) = outcome else {
                return Ok(true);
            };

            self.check_for_exit()?;
            if self.shared.is_stopped() {
                return Ok(false);
            }
            if began.elapsed() > TIMEOUT {
                let admin_command = admin_command.join(" ");
                self.shared
                    .report_violation(format!("`{admin_command}` was refused: {refusal}"));
                return Ok(false);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Restarts one node after another, and waits each time until the node serves requests. Returns
    /// false if a node does not serve requests in time.
    async fn rolling_restart(&mut self) -> Result<bool> {
        for id in self.nodes.keys().copied().collect::<Vec<_>>() {
            let node = self.node(id);
            if node.is_running() {
                node.terminate()?;
            }
            node.restart()?;

            let began = Instant::now();
            while Info::of(self.shared.addrs[id - 1])
                .await
                .is_none_or(|info| info.leader.is_none())
            {
                self.check_for_exit()?;
                if self.shared.is_stopped() {
                    return Ok(false);
                }
                if began.elapsed() > TIMEOUT {
                    self.shared
                        .report_violation(format!("node {id} does not respond after a restart"));
                    return Ok(false);
                }
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        }
        Ok(true)
    }

    /// Records a violation if a node has exited unexpectedly.
    fn check_for_exit(&mut self) -> Result<()> {
        for (&id, node) in &mut self.nodes {
            if let Some(status) = node.ended() {
                self.shared
                    .report_violation(format!("node {id} exited unexpectedly: {status}"));
            }
        }
        Ok(())
    }

    /// Changes processes, links, disks and clocks to the state that the active faults require.
    fn reconcile(&mut self) -> Result<()> {
        self.check_for_exit()?;
        let wanted: Desired = desired(self.nodes.len(), self.active.values());

        for (link, state) in &wanted.links {
            self.links[link].set(state.delay, state.cut);
        }

        for place in wanted.full_disks.difference(&self.full_disks) {
            self.disks[place - 1].fill().map_err(doing("fill a disk"))?;
        }
        for place in self.full_disks.difference(&wanted.full_disks) {
            self.disks[place - 1].free().map_err(doing("free a disk"))?;
        }
        self.full_disks = wanted.full_disks;

        for (place, clock) in &self.members.clocks {
            clock.set_offset(wanted.clocks[place])?;
        }

        if !wanted.has_expensive_requests {
            self.expensive = JoinSet::new();
        } else if self.expensive.is_empty() {
            self.expensive
                .spawn(send_expensive(Arc::clone(&self.shared)));
        }

        for (id, node) in &mut self.nodes {
            match wanted.nodes[id] {
                NodeState::Dead => {
                    node.kill();
                }
                // A node needs some disk space to start.
                NodeState::Running if self.full_disks.contains(id) => {
                    node.resume();
                }
                NodeState::Running => {
                    node.restart()?;
                    node.resume();
                }
                NodeState::Paused => {
                    node.pause();
                }
            }
        }

        self.shared.recorder.set_majority(wanted.majority);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File};

    use super::*;

    #[test]
    #[ignore = "needs root"]
    fn power_cut_loses_only_unsynced_data() {
        let temporary = tempfile::tempdir().unwrap();
        let dir = temporary.path().join("disk");
        let Ok(disk) = SmallDisk::mount_ext4(&dir, 16) else {
            return test_support::skip("no disk can be mounted");
        };
        let [synced, unsynced] = ["synced", "unsynced"].map(|name| dir.join(name));
        fs::write(&synced, "data").unwrap();
        File::open(&synced).unwrap().sync_all().unwrap();
        fs::write(&unsynced, "data").unwrap();
        disk.cut_power().unwrap();
        assert_eq!(fs::read(synced).unwrap(), b"data");
        assert_eq!(fs::read(unsynced).unwrap_or_default(), b"");
    }
}
