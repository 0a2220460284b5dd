//! `kvs-admin cluster`: status, members, leader and backups of a replicated store.
//!
//! Commands with `--addr` connect to a running node, and to the leader if only the leader can do
//! the work. `restore` and `unsafe-recover` work on the data directory of a node that is not
//! running.

pub(crate) mod backup;
pub(crate) mod report;

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use kvstore_raft::messages as pb;
use kvstore_raft::messages::command_request::AdminCommand;
use kvstore_raft::{Operator, TlsFiles, Token};

use crate::failure::Failure;
use crate::report::print;

const STATUS_EXAMPLES: &str = "\
Examples:
  kvs-admin cluster status --token-file kvs-dev/node-1/TOKEN
  kvs-admin cluster status --addr 127.0.0.1:2380 --token-file /var/lib/node-2/TOKEN --json
  kvs-admin cluster status --addr 10.0.0.1:2379 --token-file TOKEN --tls-cert admin.crt --tls-key admin.key --tls-ca ca.crt";
const ADD_EXAMPLES: &str = "\
A node that starts with --join adds itself. This command reserves its ID in advance.

Example:
  kvs-admin cluster add 4 --peer-addr 127.0.0.1:2382 --token-file /var/lib/node-1/TOKEN";
const PROMOTE_EXAMPLES: &str = "\
Example:
  kvs-admin cluster promote 4 --token-file /var/lib/node-1/TOKEN";
const REMOVE_EXAMPLES: &str = "\
Never reuse the ID: a replacement gets a new one. A majority of the remaining voting nodes must be running.

Example:
  kvs-admin cluster remove 2 --token-file /var/lib/node-1/TOKEN";
const TRANSFER_EXAMPLES: &str = "\
Examples:
  kvs-admin cluster transfer --token-file /var/lib/node-1/TOKEN
  kvs-admin cluster transfer --to 3 --token-file /var/lib/node-1/TOKEN";
const ATTEST_EXAMPLES: &str = "\
More than two thirds of the voting nodes must sign: 3 of 3, 3 of 4, or 4 of 5. `zk-prove light-client` passes their signatures to a contract.

Examples:
  kvs-admin cluster attest --prefix orders/ --token-file /var/lib/node-1/TOKEN
  kvs-admin cluster attest --off --token-file /var/lib/node-1/TOKEN";
const BACKUP_EXAMPLES: &str = "\
Examples:
  kvs-admin cluster backup monday.backup --token-file /var/lib/node-1/TOKEN
  kvs-admin cluster backup survivor.backup --stale --token-file /var/lib/node-1/TOKEN";
const RESTORE_EXAMPLES: &str = "\
The new cluster has one node. Start it, then add others with `kvs-node run --join`.

Example:
  kvs-admin cluster restore monday.backup --id 1 --data-dir /var/lib/new-1
  kvs-node run --id 1 --data-dir /var/lib/new-1";
const RECOVER_EXAMPLES: &str = "\
Use this only if a majority of the voting nodes is lost permanently. Acknowledged writes that this node did not receive are lost, and writes that
were never acknowledged may become visible. `status` shows the last entry of each node: choose the node whose last entry has the highest term, and
among these the one with the highest log index. Stop it, and delete the directories of the others.

Example:
  kvs-admin cluster unsafe-recover --data-dir /var/lib/node-1 --acknowledged-writes-may-be-lost
  kvs-node run --id 1 --data-dir /var/lib/node-1";

/// The node to connect to, and the files that the connection needs.
#[derive(Debug, Args)]
pub(crate) struct Target {
    /// Peer address of any node (its --peer-addr)
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:2379")]
    addr: String,
    /// File with the cluster's token: the file TOKEN in any node's data directory, or a copy
    #[arg(long)]
    token_file: Option<PathBuf>,
    #[command(flatten)]
    tls: TlsFiles,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// Show the members, the leader, and each member's replication progress
    #[command(after_help = STATUS_EXAMPLES)]
    Status {
        #[command(flatten)]
        target: Target,
    },
    /// Add a node as a learner, which replicates the log but does not vote
    #[command(after_help = ADD_EXAMPLES)]
    Add {
        /// ID of the new node; must never have been used
        #[arg(value_parser = clap::value_parser!(u64).range(1..))]
        node: u64,
        /// Peer address of the new node (its --peer-addr)
        #[arg(long, value_name = "HOST:PORT")]
        peer_addr: String,
        #[command(flatten)]
        target: Target,
    },
    /// Promote a learner that has caught up to a voter
    #[command(after_help = PROMOTE_EXAMPLES)]
    Promote {
        /// Node ID
        node: u64,
        #[command(flatten)]
        target: Target,
    },
    /// Remove a node permanently, whether it is running or not
    #[command(after_help = REMOVE_EXAMPLES)]
    Remove {
        /// Node ID
        node: u64,
        #[command(flatten)]
        target: Target,
    },
    /// Transfer leadership to another node
    #[command(after_help = TRANSFER_EXAMPLES)]
    Transfer {
        /// ID of the new leader [default: the node with the most up-to-date log]
        #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
        to: Option<u64>,
        #[command(flatten)]
        target: Target,
    },
    /// Let the nodes sign values for light clients
    #[command(after_help = ATTEST_EXAMPLES)]
    Attest {
        /// Sign the values of the keys in database 0 that begin with this text; replaces the
        /// previous prefix
        #[arg(long, required_unless_present = "off")]
        prefix: Option<String>,
        /// Stop signing
        #[arg(long, conflicts_with = "prefix")]
        off: bool,
        #[command(flatten)]
        target: Target,
    },
    /// Write a backup of all acknowledged data to a file
    #[command(after_help = BACKUP_EXAMPLES)]
    Backup {
        /// File to create; must not exist
        file: PathBuf,
        /// Back up what this node has applied, even without a quorum; acknowledged writes may be
        /// missing
        #[arg(long)]
        stale: bool,
        #[command(flatten)]
        target: Target,
    },
    /// Create a new cluster from a backup
    #[command(after_help = RESTORE_EXAMPLES)]
    Restore {
        /// File with the backup
        file: PathBuf,
        /// ID of the new cluster's only node
        #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
        id: u64,
        /// Data directory of that node; must be empty or not exist
        #[arg(long)]
        data_dir: PathBuf,
        /// Name of the new cluster [default: the name in the backup]
        #[arg(long, value_parser = kvstore_raft::cluster_name)]
        cluster: Option<String>,
    },
    /// Force a single-node cluster after a permanent loss of quorum
    #[command(after_help = RECOVER_EXAMPLES)]
    UnsafeRecover {
        /// Data directory of the node, which must not be running
        #[arg(long)]
        data_dir: PathBuf,
        /// Confirm that acknowledged writes may be lost
        #[arg(long, required = true)]
        acknowledged_writes_may_be_lost: bool,
    },
}

impl Target {
    fn operator(&self) -> Result<Operator, Failure> {
        let token = self.token_file.as_deref().map(Token::read).transpose()?;
        let credentials = self.tls.read()?;
        Ok(Operator::new(self.addr.clone(), token, credentials))
    }

    /// Like [`Self::operator`], but refuses a node of another cluster if the token file is in a
    /// data directory. Several clusters of one user may have the same token.
    async fn checked_operator(&self) -> Result<Operator, Failure> {
        let operator = self.operator()?;
        if let Some(dir) = self.token_file.as_deref().and_then(Path::parent)
            && let Some(cluster) = kvstore_raft::cluster_id(dir)
            && operator.status().await?.cluster != cluster[..]
        {
            return Err(Failure::OtherCluster {
                addr: self.addr.clone(),
                dir: dir.to_owned(),
            });
        }
        Ok(operator)
    }
}

/// Executes a `cluster` command, and prints its result.
pub(crate) fn run(verb: &Verb, json: bool) -> Result<(), Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(Failure::io("start a runtime in", Path::new(".")))?;

    match verb {
        Verb::Restore {
            file,
            id,
            data_dir,
            cluster,
        } => print(
            &backup::restore(file, *id, data_dir, cluster.as_deref())?,
            json,
        ),
        Verb::UnsafeRecover { data_dir, .. } => {
            crate::data_dir::require_owner(&data_dir.join("NODE"))?;
            let forced = kvstore_raft::recover(data_dir)?;
            print(&report::RecoveryReport::new(data_dir, &forced), json)
        }
        Verb::Backup {
            file,
            stale,
            target,
        } => {
            let operator = runtime.block_on(target.checked_operator())?;
            print(
                &runtime.block_on(backup::backup(&operator, file, *stale))?,
                json,
            )
        }
        Verb::Status { target } => {
            let operator = target.operator()?;
            print(&runtime.block_on(status(operator))?, json)
        }
        Verb::Add {
            node,
            peer_addr,
            target,
        } => {
            let add = pb::Add {
                node: *node,
                peer_addr: peer_addr.clone(),
                format: kvstore_raft::MESSAGE_FORMAT.into(),
                ..pb::Add::default()
            };
            let done = format!("node {node} receives the log when it is started; then promote it");
            runtime.block_on(execute(target, AdminCommand::Add(add), done, json))
        }
        Verb::Promote { node, target } => {
            let done = format!("node {node} votes");
            runtime.block_on(execute(target, AdminCommand::Promote(*node), done, json))
        }
        Verb::Remove { node, target } => {
            let done = format!("node {node} is not a member any more; do not start it again");
            runtime.block_on(execute(target, AdminCommand::Remove(*node), done, json))
        }
        Verb::Attest { prefix, target, .. } => {
            runtime.block_on(attest(target, prefix.as_deref(), json))
        }
        Verb::Transfer { to, target } => {
            let done = match to {
                Some(to) => format!("node {to} leads"),
                None => "another node leads".to_owned(),
            };
            // The id 0 selects the voter with the most complete log.
            let command = AdminCommand::Transfer(to.unwrap_or(0));
            runtime.block_on(execute(target, command, done, json))
        }
    }
}

async fn attest(target: &Target, prefix: Option<&str>, json: bool) -> Result<(), Failure> {
    let done = match prefix {
        Some(prefix) => format!("the nodes sign the values of the keys that begin with `{prefix}`"),
        None => "the nodes sign nothing".to_owned(),
    };

    let prefix = prefix.map(|prefix| prefix.to_owned().into());
    let command = AdminCommand::Attest(pb::Attest { prefix });
    execute(target, command, done, json).await
}

/// Sends a command to the cluster, and prints the message `done` if it succeeds.
async fn execute(
    target: &Target,
    admin_command: AdminCommand,
    done: String,
    json: bool,
) -> Result<(), Failure> {
    target
        .checked_operator()
        .await?
        .execute(admin_command)
        .await?;
    print(&report::Done { done }, json)
}

/// Returns the state of the cluster as the leader reports it, and the status of each member.
/// Without a leader, the node that was asked reports the state of the cluster.
async fn status(mut asked: Operator) -> Result<report::Status, Failure> {
    let mut view = asked.status().await?;
    let leader = view
        .members
        .iter()
        .find(|member| member.node == view.leader);
    if let Some(leader) = leader.filter(|leader| leader.node != view.node) {
        let operator = asked.at(leader.peer_addr.clone());
        // If the leader does not answer, use the view of the node that was asked.
        if let Some(leader_view) = status_of(&operator, leader.node, &view).await {
            asked = operator;
            view = leader_view;
        }
    }

    let mut replies = vec![view.clone()];
    for member in view
        .members
        .iter()
        .filter(|member| member.node != view.node)
    {
        replies.extend(status_of(&asked.at(member.peer_addr.clone()), member.node, &view).await);
    }

    Ok(report::Status::new(&view, asked.addr(), &replies))
}

/// Returns the status of the member `node` of the cluster that `view` describes. Returns `None` if
/// the member does not answer, or if another node has taken over its address.
async fn status_of(
    operator: &Operator,
    node: u64,
    view: &pb::StatusReply,
) -> Option<pb::StatusReply> {
    let status = operator.status().await.ok()?;
    (status.node == node && status.cluster == view.cluster).then_some(status)
}
