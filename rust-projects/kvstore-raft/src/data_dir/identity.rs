//! The identity of the node that owns a data directory. It is stored in the file `NODE`.
//!
//! ```text
//!   keyproof-node 7            format of the directory
//!   name keyproof              name of the cluster
//!   node 1
//!   incarnation 9c0f...        random number of this data directory; every new directory gets another one
//!   founder 2 77b1...          another founder and its incarnation
//!   address 1 127.0.0.1:2379   peer address of another member when this node became a member
//!   cluster 03d2...            the cluster's id, computed from all founders' incarnations; missing until the cluster exists
//! ```

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use raft::NodeId;
use service::redis_files::{KnownFiles, RedisFiles};
use storage::file::{FileSystem, RealFs};

use super::error::DataDirError;
use crate::auth::token::{random, write_private};
use crate::config::Config;

pub(super) const FILE: &str = "NODE";
/// The default name of a new cluster.
const DEFAULT_CLUSTER: &str = "keyproof";
const MAGIC: &str = "keyproof-node 7";

/// The content of the file `NODE`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Identity {
    pub(crate) name: String,
    pub(crate) node: NodeId,
    pub(crate) incarnation: u128,
    /// For each initial member of the cluster, including this node, the random id of its data
    /// directory; empty if this node joined an existing cluster.
    pub(crate) founders: BTreeMap<NodeId, u128>,
    /// Peer addresses of the other members when this node became a member.
    pub(crate) addresses: BTreeMap<NodeId, String>,
    /// The cluster's id; `None` until this node and the other initial members have created the
    /// cluster, or until an existing cluster has accepted this node.
    pub(crate) cluster: Option<u128>,
}

/// The lock of a data directory, and the files and directories that the node has created during
/// this startup.
pub(crate) struct Claim {
    _lock: Box<dyn Send>,
    /// The created paths. A path comes before its parent directory.
    created: Vec<PathBuf>,
}

impl Claim {
    /// Locks the data directory and returns its identity. Creates both if they are missing.
    ///
    /// # Errors
    /// The directory is in use, or belongs to another node, cluster or program; I/O errors.
    pub(crate) fn new(config: &Config) -> Result<(Self, Identity), DataDirError> {
        let dir = &config.data_dir;
        let files = [FILE, KnownFiles::FILE_NAME, "LOCK"].map(|name| dir.join(name));
        let paths = files.into_iter().chain(dir.ancestors().map(Path::to_owned));
        let created = paths
            .filter(|path| matches!(path.try_exists(), Ok(false)))
            .collect();

        RealFs.create_own_dir(dir)?;
        let _lock = Box::new(RealFs.lock_dir(dir)?);
        Ok((Self { _lock, created }, Identity::claim(config)?))
    }

    /// Removes what [`Self::new`] has created. Directories that are not empty stay.
    pub(crate) fn undo(&self) {
        for path in &self.created {
            // The caller reports a more important error.
            let _ = std::fs::remove_file(path).or_else(|_| std::fs::remove_dir(path));
        }
    }
}

impl Identity {
    /// Reads the identity of the data directory, or creates one in an empty directory.
    ///
    /// # Errors
    /// The directory belongs to another node, cluster or program; I/O errors.
    fn claim(config: &Config) -> Result<Self, DataDirError> {
        let dir = &config.data_dir;
        let redis_files = RedisFiles::find(&[dir]);
        let Some(found) = Self::read(dir)? else {
            if storage::Identity::read(&RealFs, dir)?.is_some() {
                return Err(DataDirError::ServerData(dir.clone()));
            }
            if !redis_files.is_empty() && config.join.is_none() {
                return Err(DataDirError::RedisData(redis_files));
            }
            storage::file::refuse_partial_copy(&RealFs, dir)?;
            // The identity is written before the log is created. So if there is a log, the identity
            // was lost.
            if RealFs.exists(&log_dir(dir))? {
                return Err(DataDirError::NoIdentity(dir.clone()));
            }

            let name = config.cluster.as_deref().unwrap_or(DEFAULT_CLUSTER);
            let new = Self::new(name, config.id)?;
            KnownFiles::read_or_adopt(dir, &redis_files)?;
            new.write(dir)?;
            return Ok(new);
        };

        if found.node != config.id {
            return Err(DataDirError::OtherNode {
                dir: dir.clone(),
                id: found.node,
            });
        }
        if config
            .cluster
            .as_ref()
            .is_some_and(|name| *name != found.name)
        {
            return Err(DataDirError::OtherCluster {
                dir: dir.clone(),
                name: found.name,
            });
        }

        let known = KnownFiles::read_or_adopt(dir, &redis_files)?;
        let unknown = known.unknown(redis_files, Path::new("dump.rdb"));
        if !unknown.is_empty() {
            return Err(DataDirError::UnknownRedisFiles(unknown));
        }
        Ok(found)
    }

    /// Creates the identity of a new data directory.
    ///
    /// # Errors
    /// There is no random source.
    pub(crate) fn new(name: &str, node: NodeId) -> Result<Self, DataDirError> {
        Ok(Self {
            name: name.to_owned(),
            node,
            incarnation: random().map_err(DataDirError::Random)?,
            ..Self::default()
        })
    }

    /// Reads the identity of a data directory; `None` if it has none.
    ///
    /// # Errors
    /// [`DataDirError::UnknownIdentity`]; I/O errors.
    pub(crate) fn read(dir: &Path) -> Result<Option<Self>, DataDirError> {
        let path = dir.join(FILE);
        if !RealFs.exists(&path)? {
            return Ok(None);
        }

        let text = RealFs.read(&path)?;
        let text = String::from_utf8_lossy(&text);
        match Self::parse(&text) {
            Some(identity) => Ok(Some(identity)),
            None => Err(DataDirError::UnknownIdentity(path)),
        }
    }

    pub(crate) fn write(&self, dir: &Path) -> Result<(), DataDirError> {
        let path = dir.join(FILE);
        write_private(&path, &self.text()).map_err(|source| DataDirError::Write { path, source })
    }

    fn text(&self) -> String {
        let mut lines = vec![
            MAGIC.to_owned(),
            format!("name {}", self.name),
            format!("node {}", self.node),
            format!("incarnation {:032x}", self.incarnation),
        ];
        for (node, incarnation) in &self.founders {
            lines.push(format!("founder {node} {incarnation:032x}"));
        }
        for (node, address) in &self.addresses {
            lines.push(format!("address {node} {address}"));
        }
        if let Some(cluster) = self.cluster {
            lines.push(format!("cluster {cluster:032x}"));
        }

        lines.join("\n") + "\n"
    }

    fn parse(text: &str) -> Option<Self> {
        let mut lines = text.lines();
        let mut identity = Self::default();
        if lines.next()? != MAGIC {
            return None;
        }

        let hex = |text| u128::from_str_radix(text, 16).ok();
        for line in lines {
            let (what, rest) = line.split_once(' ')?;
            match what {
                "name" => identity.name = rest.to_owned(),
                "node" => identity.node = rest.parse().ok()?,
                "incarnation" => identity.incarnation = hex(rest)?,
                "cluster" => identity.cluster = Some(hex(rest)?),
                "founder" => {
                    let (node, incarnation) = rest.split_once(' ')?;
                    identity
                        .founders
                        .insert(node.parse().ok()?, hex(incarnation)?);
                }
                "address" => {
                    let (node, address) = rest.split_once(' ')?;
                    identity
                        .addresses
                        .insert(node.parse().ok()?, address.to_owned());
                }
                _ => return None,
            }
        }

        (identity.node != 0 && identity.incarnation != 0).then_some(identity)
    }

    /// Returns the cluster's id in hexadecimal, as nodes send it in messages. Returns an empty
    /// string if the node does not belong to a cluster yet.
    pub(crate) fn cluster_text(&self) -> String {
        self.cluster
            .map_or(String::new(), |cluster| format!("{cluster:032x}"))
    }
}

/// Returns the directory of the Raft log in the data directory `dir`.
pub(crate) fn log_dir(dir: &Path) -> PathBuf {
    dir.join("log")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_valid_identity_files_are_parsed() {
        let identity = Identity {
            name: "a name".to_owned(),
            founders: [(1, 5), (2, 1 << 127)].into(),
            addresses: [(3, "[::1]:2379".to_owned())].into(),
            cluster: Some(7),
            ..Identity::new("", 2).unwrap()
        };
        let text = identity.text();
        assert_eq!(Identity::parse(&text).as_ref(), Some(&identity));
        for other in [
            "",
            "cluster keyproof node 1\n",
            &text.replace(MAGIC, "keyproof-node 99"),
            "keyproof-node 7\nnode 1\n",
            &text.replace("address", "unknown"),
        ] {
            assert_eq!(Identity::parse(other), None, "{other}");
        }
    }
}
