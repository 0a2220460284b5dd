//! The command `zk-prove light-client`.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use alloy_primitives::{Address, Bytes};
use application::{
    Application, AttachArgs, DemoReport, DeployArgs, Error, ErrorKind, Profile, ProfileArgs,
    Report, Result,
};
use attestation::{Committee, quorum};
use clap::{ArgMatches, Args, CommandFactory, FromArgMatches, Parser};
use secrets::Secret;
use serde::Serialize;
use smart_contracts::abi::LightClient as Contract;

use crate::cluster::Cluster;
use crate::deployment::{self, NAME, Parameters};
use crate::{calls, demo};

const EXAMPLES: &str = "\
Examples:
  kvs-admin cluster attest --prefix orders/ --token-file kvs-dev/node-1/TOKEN
  zk-prove light-client deploy
  zk-prove light-client import orders/17
  zk-prove light-client follow --node 127.0.0.1:4003
  zk-prove light-client deploy --rpc-url $url --account olga --broadcast
  zk-prove light-client attach light-client-deployment --rpc-url $url";

pub(crate) const STUCK: &str = "the handover to the next committee lacks signatures: start the nodes that are down, check their logs, and try again";

/// Bring signed values from a kvs-node cluster to a contract
#[derive(Debug, Parser)]
#[command(name = "light-client", after_help = EXAMPLES)]
enum Command {
    /// Deploy a contract that trusts the cluster's current committee, which is its voting nodes
    Deploy {
        #[command(flatten)]
        options: DeployArgs,
        #[command(flatten)]
        place: Place,
    },
    /// Check a contract that another person has deployed, and use it from now on
    Attach {
        #[command(flatten)]
        options: AttachArgs,
        #[command(flatten)]
        place: ProfileArgs,
    },
    /// Let the nodes sign the value of a key, and store it in the contract. The value becomes
    /// public
    Import {
        #[command(flatten)]
        place: Place,
        /// A key of database 0
        key: String,
    },
    /// Tell the contract about all changes of the committee; `import` does this too
    Follow(Place),
}

#[derive(Debug, Args)]
struct Place {
    #[command(flatten)]
    profile: ProfileArgs,
    /// Address of any kvs-node for Redis clients (its --addr)
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:4000")]
    node: String,
    /// File whose first line is the password for Redis clients
    #[arg(long, value_name = "FILE")]
    cluster_password_file: Option<PathBuf>,
}

impl Place {
    fn run(self, command: impl FnOnce(&mut Profile, &Cluster) -> Result<Report>) -> Result<Report> {
        let cluster = Cluster {
            node: self.node,
            password: self
                .cluster_password_file
                .as_deref()
                .map(Secret::read)
                .transpose()?,
        };
        self.profile.run(|profile| command(profile, &cluster))
    }
}

/// The command `zk-prove light-client`.
#[derive(Debug, Clone, Copy)]
pub struct App;

impl Application for App {
    fn command(&self) -> clap::Command {
        Command::command()
    }

    fn run(&self, arguments: &ArgMatches) -> Result<Report> {
        match Command::from_arg_matches(arguments)? {
            Command::Deploy { place, options } => {
                place.run(|profile, cluster| deployment::deploy(profile, cluster, &options))
            }
            Command::Attach { place, options } => {
                place.run(|profile| profile.attach::<Parameters>(&options))
            }
            Command::Follow(place) => place.run(|profile, cluster| {
                let mut client = LightClient::open(profile, cluster)?;
                let current = cluster.settled_committee()?;
                client.follow(profile, cluster, current.committee.epoch)?;
                if current.is_changing {
                    Err(Error::new(format_args!("{STUCK}\n{}", client.status())))
                } else {
                    Report::new(&client.status())
                }
            }),
            Command::Import { place, key } => place.run(|profile, cluster| {
                Report::new(&LightClient::open(profile, cluster)?.import(profile, cluster, &key)?)
            }),
        }
    }

    fn check_demo(&self) -> Result<()> {
        demo::programs().map(drop)
    }

    fn demo(&self, profile: &mut Profile, directory: &Path) -> Result<DemoReport> {
        demo::run(profile, directory)
    }
}

/// The profile's contract.
pub(crate) struct LightClient {
    contract: application::Contract,
    cluster: u128,
    committee: Committee,
    /// The gas of each handover that this command has sent, by the new committee's epoch.
    pub(crate) handover_gas: BTreeMap<u64, u64>,
}

impl LightClient {
    /// Reads the state of the contract, and checks that it belongs to `cluster`.
    pub(crate) fn open(profile: &Profile, cluster: &Cluster) -> Result<Self> {
        let deployment = profile.deployment::<Parameters>(NAME)?;
        let (contract, node) = (deployment.contract(NAME), &cluster.node);
        let client = Self {
            contract,
            cluster: deployment.parameters.cluster.into(),
            committee: calls::current_committee(&profile.latest()?, contract)?,
            handover_gas: BTreeMap::new(),
        };
        if cluster.committee()?.cluster == client.cluster {
            Ok(client)
        } else {
            Err(Error::new(format_args!(
                "{node} does not belong to the contract's cluster {:032x}: check --node. A restored cluster needs a new contract",
                client.cluster
            )))
        }
    }

    /// Sends the handovers until the contract has the committee with this epoch.
    fn follow(&mut self, profile: &mut Profile, cluster: &Cluster, epoch: u64) -> Result<()> {
        while self.committee.epoch < epoch {
            let handover = cluster.handover(self.committee.epoch)?.ok_or_else(|| {
                Error::new("the contract's committee has lost too many members to sign a successor: deploy a new contract, with another --dir")
            })?;
            let call = calls::follow(&handover, &self.committee);
            match profile.call(self.contract.address, &call) {
                Ok(receipt) => {
                    self.committee = self.committee.next(handover.members);
                    self.handover_gas.insert(self.committee.epoch, receipt.gas);
                }
                // Another person may have sent the same handover first.
                Err(error) if error.kind() == ErrorKind::Rejected => {
                    self.committee = self.newer_committee(profile)?.ok_or(error)?;
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Returns the contract's committee if it has changed. Waits for one block, because some nodes
    /// reject a call on account of a transaction that is still pending.
    fn newer_committee(&self, profile: &Profile) -> Result<Option<Committee>> {
        let (began, first) = (Instant::now(), profile.latest()?.block().number);
        loop {
            let chain = profile.latest()?;
            let current = calls::current_committee(&chain, self.contract)?;
            if current.epoch > self.committee.epoch {
                return Ok(Some(current));
            }
            let is_late = began.elapsed() > profile.node_options().timeout;
            if profile.is_built_in() || chain.block().number > first || is_late {
                return Ok(None);
            }
            std::thread::sleep(Duration::from_millis(250));
        }
    }

    /// Collects the signatures for the current value of `key`. Returns the call that stores it, and
    /// the result for each node.
    fn prepare(
        &mut self,
        profile: &mut Profile,
        cluster: &Cluster,
        key: &str,
    ) -> Result<(Contract::storeCall, Vec<NodeRow>)> {
        let claim = cluster.claim(key.as_bytes())?;
        let answers = cluster.signatures(&claim)?;
        self.follow(profile, cluster, claim.epoch)?;
        let (message, members) = (claim.message(&self.committee), &self.committee.members);
        let (mut signed, mut rows) = (Vec::new(), Vec::new());
        for answer in answers {
            let checked = answer.signature.and_then(|signature| {
                let signer = signature
                    .signer(self.cluster, &message)
                    .filter(|signer| members.contains(signer));
                Ok((
                    signer.ok_or_else(|| {
                        Error::new(
                            "the node is not in this committee, or has signed something else",
                        )
                    })?,
                    signature,
                ))
            });
            signed.extend(
                checked
                    .as_ref()
                    .ok()
                    .filter(|(signer, _)| signed.iter().all(|(other, _)| other != signer))
                    .copied(),
            );
            rows.push(NodeRow {
                node: answer.node,
                addr: answer.addr,
                signer: checked.as_ref().ok().map(|(signer, _)| signer.into()),
                error: checked.err().map(|error| error.to_string()),
            });
        }
        let (found, needed) = (signed.len(), quorum(members.len()));
        if found < needed {
            let table: String = rows.iter().map(|row| format!("\n{row}")).collect();
            return Err(Error::new(format_args!(
                "only {found} nodes have signed, but the contract needs {needed}: start the nodes that are down, and try again{table}"
            )));
        }
        Ok((calls::store(&claim, &self.committee, &signed), rows))
    }

    pub(crate) fn import(
        &mut self,
        profile: &mut Profile,
        cluster: &Cluster,
        key: &str,
    ) -> Result<Stored> {
        let (call, nodes) = self.prepare(profile, cluster, key)?;
        let gas = profile.call(self.contract.address, &call)?.gas;
        Ok(Stored {
            key: key.to_owned(),
            value: call.claim.exists.then_some(call.claim.value),
            index: call.claim.index,
            time_ms: call.claim.timeMs,
            gas,
            nodes,
            status: self.status(),
        })
    }

    fn status(&self) -> Status {
        Status {
            contract: self.contract.address,
            cluster: format!("{:032x}", self.cluster),
            epoch: self.committee.epoch,
            members: self.committee.members.iter().map(Address::from).collect(),
            quorum: quorum(self.committee.members.len()),
            handover_gas: self.handover_gas.clone(),
        }
    }
}

#[derive(Serialize)]
struct Status {
    contract: Address,
    cluster: String,
    epoch: u64,
    members: Vec<Address>,
    quorum: usize,
    handover_gas: BTreeMap<u64, u64>,
}

impl Status {
    fn write_summary(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (epoch, gas) in &self.handover_gas {
            writeln!(
                out,
                "The contract has accepted the handover to committee {epoch}, for {gas} gas."
            )?;
        }
        let (contract, epoch, quorum, size) =
            (self.contract, self.epoch, self.quorum, self.members.len());
        writeln!(
            out,
            "The contract {contract} trusts committee {epoch}, and needs {quorum} of its {size} signatures."
        )
    }
}

impl fmt::Display for Status {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write_summary(out)?;
        self.members
            .iter()
            .try_for_each(|member| writeln!(out, "  {member}"))
    }
}

#[derive(Serialize)]
struct NodeRow {
    node: u64,
    addr: String,
    signer: Option<Address>,
    error: Option<String>,
}

impl fmt::Display for NodeRow {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "  node {:<3} {:<21} ", self.node, self.addr)?;
        match self.signer {
            Some(signer) => write!(out, "signed as {signer}"),
            None => write!(
                out,
                "no signature: {}",
                self.error.as_deref().unwrap_or_default()
            ),
        }
    }
}

#[derive(Serialize)]
pub(crate) struct Stored {
    key: String,
    value: Option<Bytes>,
    pub(crate) index: u64,
    time_ms: u64,
    pub(crate) gas: u64,
    nodes: Vec<NodeRow>,
    #[serde(flatten)]
    status: Status,
}

impl fmt::Display for Stored {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.status.write_summary(out)?;
        self.nodes
            .iter()
            .try_for_each(|node| writeln!(out, "{node}"))?;
        let (key, index, gas) = (self.key.escape_debug(), self.index, self.gas);
        let fact = match &self.value {
            Some(value) => format!("had the value \"{}\"", value.escape_ascii()),
            None => "did not exist".to_owned(),
        };
        writeln!(out, "Stored for {gas} gas: {key} {fact} at index {index}.")
    }
}
