//! Knows which node is in which place of the cluster, and creates the commands that start the
//! nodes.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use super::director::Programs;
use super::plan::Node;
use test_support::{FakeClock, Result, doing, initial_token, node_command};

/// Name of the directory with the older copy of a node's data.
const COPY: &str = "copy";

/// The nodes of the cluster. Each node has a place, numbered from 1, with fixed addresses. If a
/// node is replaced, the new node gets the same place and a new id, because ids are never reused.
pub(crate) struct Members {
    programs: Programs,
    dir: PathBuf,
    /// For each place in the cluster, the address for clients and the address for other nodes.
    addrs: Vec<[SocketAddr; 2]>,
    /// For each link, the address of its proxy. The key is the place of the sending node in the
    /// cluster, and the place of the receiving node.
    proxies: BTreeMap<(Node, Node), SocketAddr>,
    ids: BTreeMap<Node, usize>,
    /// The wall clock of each node; empty if libfaketime is not installed.
    pub(crate) clocks: BTreeMap<Node, FakeClock>,
}

impl Members {
    pub(crate) fn new(
        programs: Programs,
        dir: &Path,
        addrs: Vec<[SocketAddr; 2]>,
        proxies: BTreeMap<(Node, Node), SocketAddr>,
    ) -> Self {
        Self {
            programs,
            dir: dir.to_owned(),
            ids: (1..=addrs.len()).map(|place| (place, place)).collect(),
            clocks: (1..=addrs.len())
                .filter_map(|place| Some((place, node_clock(dir, place)?)))
                .collect(),
            addrs,
            proxies,
        }
    }

    pub(crate) fn places(&self) -> impl Iterator<Item = Node> + use<> {
        1..=self.addrs.len()
    }

    /// Returns the id of the node that is currently at `place`.
    pub(crate) fn id(&self, place: Node) -> usize {
        self.ids[&place]
    }

    /// Returns the id of a new node, which replaces the node at `place` and gets its addresses.
    pub(crate) fn assign_new_id(&mut self, place: Node) -> usize {
        let new = self.ids.values().max().map_or(1, |id| id + 1);
        self.ids.insert(place, new);
        new
    }

    /// Deletes the data of the node at `place`. The node must not be running.
    pub(crate) fn delete_data(&self, place: Node) -> Result<()> {
        match std::fs::remove_dir_all(node_dir(&self.dir, place)) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                Err(doing(format!("delete the data of node {place}"))(error))
            }
            _ => Ok(()),
        }
    }

    /// Copies the data of the node at `place`, for [`Self::restore_data`]. The node must not be
    /// running.
    pub(crate) fn copy_data(&self, place: Node) -> Result<()> {
        copy_durably(&node_dir(&self.dir, place), &self.dir.join(COPY))
    }

    /// Replaces the data of the node at `place` by the copy. The node must not be running.
    pub(crate) fn restore_data(&self, place: Node) -> Result<()> {
        let copy = self.dir.join(COPY);
        self.delete_data(place)?;
        copy_durably(&copy, &node_dir(&self.dir, place))?;
        std::fs::remove_dir_all(copy).map_err(doing("delete the copy of a node's data"))
    }

    /// Returns whether the node at `place` has marked its data as untrusted.
    pub(crate) fn is_untrusted(&self, place: Node) -> bool {
        node_dir(&self.dir, place).join("UNTRUSTED").exists()
    }

    /// Returns the command that starts the node at `place`. The node must already be a member or an
    /// initial member. The node connects to the other nodes through proxies.
    pub(crate) fn command(&self, place: Node) -> Result<Command> {
        let mut command = self.common_command(place)?;
        command.arg("--token-file").arg(initial_token(&self.dir));
        for peer in self.places().filter(|&peer| peer != place) {
            let proxy = self.proxies[&(place, peer)];
            command.arg(format!("--peer={}={proxy}", self.id(peer)));
        }
        Ok(command)
    }

    /// Returns the command that starts a new node at `place`. The new node joins the cluster, and
    /// learns the addresses of the other nodes from a member.
    pub(crate) fn joining_command(&self, place: Node) -> Result<Command> {
        let other = place % self.addrs.len() + 1;
        let mut command = self.common_command(place)?;
        command
            .arg(format!("--join={}", self.addrs[other - 1][1]))
            .arg(format!("--token-file={}", self.token(other).display()));
        Ok(command)
    }

    fn common_command(&self, place: Node) -> Result<Command> {
        let data_dir = node_dir(&self.dir, place);
        let log = self.dir.join(format!("node-{place}.log"));
        let program = &self.programs.node;
        let addrs = self.addrs[place - 1];
        let mut command = node_command(program, self.id(place), &data_dir, addrs, &log)?;
        // Use small log files. A full disk is then noticed soon, and a node that was down for a few
        // seconds needs a snapshot.
        command.args(["--cluster=faults", "--segment-mib=1"]);
        // One of the expensive requests is an endless script.
        command.arg("--max-script-time-ms=3000");
        if let Some(clock) = self.clocks.get(&place) {
            clock.attach(&mut command);
        }
        if let Some(slow_syncs) = &self.programs.slow_syncs {
            slow_syncs.attach(&mut command);
        }
        Ok(command)
    }

    fn token(&self, place: Node) -> PathBuf {
        node_dir(&self.dir, place).join("TOKEN")
    }

    /// Runs a command of `kvs-admin cluster` through the node at `place`. The inner result contains
    /// the error message if the command fails.
    pub(crate) async fn admin_command(
        &self,
        place: Node,
        admin_command: &[&str],
    ) -> Result<std::result::Result<(), String>> {
        let output = tokio::process::Command::new(&self.programs.admin)
            .arg("cluster")
            .args(admin_command)
            .arg(format!("--addr={}", self.addrs[place - 1][1]))
            .arg(format!("--token-file={}", self.token(place).display()))
            .stdin(Stdio::null())
            .kill_on_drop(true)
            .output()
            .await
            .map_err(doing("run kvs-admin"))?;
        Ok(if output.status.success() {
            Ok(())
        } else {
            Err(String::from_utf8_lossy(&output.stderr).trim().to_owned())
        })
    }
}

/// Copies the directory `from` to the new directory `to`, so that the copy survives a power cut.
fn copy_durably(from: &Path, to: &Path) -> Result<()> {
    let failed = || doing(format!("copy {}", from.display()));
    let status = Command::new("cp").arg("-a").args([from, to]).status();
    if !status.map_err(failed())?.success() {
        return Err(failed()(ErrorKind::Other.into()));
    }

    let dir = std::fs::File::open(to).map_err(failed())?;
    rustix::fs::syncfs(dir).map_err(|error| failed()(error.into()))
}

/// Returns the data directory of the node at `place`.
pub(crate) fn node_dir(dir: &Path, place: Node) -> PathBuf {
    disk_dir(dir, place).join("data")
}

/// Returns the directory at which the disk of the node at `place` is mounted.
pub(crate) fn disk_dir(dir: &Path, place: Node) -> PathBuf {
    dir.join(format!("node-{place}"))
}

/// Returns the wall clock of the node at `place`, or `None` if libfaketime is not installed.
pub(crate) fn node_clock(dir: &Path, place: Node) -> Option<FakeClock> {
    FakeClock::new(&dir.join(format!("node-{place}.clock")))
}
