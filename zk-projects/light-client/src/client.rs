//! Brings claims and handovers from the cluster to the contract, each with a proof.

use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, Instant};

use alloy_primitives::{Address, B256, Bytes};
use application::{
    DemoCost, Error, ErrorKind, LoadedProver, Profile, Result, Snapshot, TimedProof,
    escape_invisible, notice,
};
use attestation::{Committee, Hash, Signature, quorum};
use serde::Serialize;
use smart_contracts::abi::LightClient as Contract;
use smart_contracts::words::proof_argument;

use crate::calls;
use crate::cluster::{Answer, Cluster};
use crate::deployment::{self, NAME, Parameters};
use crate::statement::{self, Quorum};

/// The profile's contract.
pub(crate) struct LightClient {
    contract: application::Contract,
    cluster: u128,
    committee: Committee,
    /// Loaded for the first proof.
    prover: Option<LoadedProver<Quorum>>,
    /// The gas of each handover that this command has sent, by the new committee's epoch.
    pub(crate) handover_gas: BTreeMap<u64, u64>,
}

impl LightClient {
    /// Reads the state of the contract, and checks that it belongs to `cluster`.
    pub(crate) fn open(profile: &Profile, cluster: &Cluster) -> Result<Self> {
        let deployment = profile.deployment::<Parameters>(NAME)?;
        let contract = deployment.contract(NAME);
        let node = &cluster.node;
        let id = deployment.parameters.cluster.into();
        if cluster.committee()?.cluster != id {
            return Err(Error::new(format_args!(
                "{node} does not belong to the contract's cluster {id:032x}: check --node. A restored cluster needs a new contract"
            )));
        }

        let mut client = Self {
            contract,
            cluster: id,
            committee: deployment.parameters.first_committee(),
            prover: None,
            handover_gas: BTreeMap::new(),
        };
        client.committee = client.current_committee(&profile.latest()?, cluster)?;
        Ok(client)
    }

    /// Returns the contract's committee. The contract has only its hash, so the members of a new
    /// committee come from the cluster.
    fn current_committee(&self, chain: &Snapshot, cluster: &Cluster) -> Result<Committee> {
        let address = self.contract.address;
        let epoch = chain.view(address, &Contract::epochCall {})?;
        if epoch == self.committee.epoch {
            return Ok(self.committee.clone());
        }

        // A committee's members are in the handover that its predecessor has signed.
        let handover = cluster.handover(epoch.saturating_sub(1))?;
        let members = handover.unwrap_or_default().members;
        let committee = Committee { epoch, members };
        if chain.view(address, &Contract::committeeCall {})? != committee.hash() {
            let node = &cluster.node;
            return Err(Error::new(format_args!(
                "{node} does not know the contract's committee {epoch}: try another --node"
            )));
        }
        Ok(committee)
    }

    /// Proves that a quorum of the committee has signed `message`.
    fn prove(
        &mut self,
        profile: &Profile,
        message: &Hash,
        signatures: Vec<Signature>,
    ) -> Result<TimedProof> {
        deployment::check_size(&self.committee)?;
        let (public, private) =
            statement::inputs(self.cluster, &self.committee, message, signatures);

        let prover = match &self.prover {
            Some(prover) => prover,
            None => self.prover.insert(profile.load_prover()?),
        };
        prover.prove(&public, &private)
    }

    /// Sends the handovers until the contract has the committee with this epoch.
    pub(crate) fn follow(
        &mut self,
        profile: &mut Profile,
        cluster: &Cluster,
        epoch: u64,
    ) -> Result<()> {
        while self.committee.epoch < epoch {
            let handover = cluster.handover(self.committee.epoch)?.ok_or_else(|| {
                Error::new("the contract's committee has lost too many members to sign a successor: deploy a new contract, with another --dir")
            })?;
            let message = handover.message(&self.committee);
            let next = self.committee.next(handover.members);

            if !profile.is_built_in() {
                notice(format_args!(
                    "Proving the handover to committee {}",
                    next.epoch
                ));
            }
            let signatures = handover.signatures.iter().map(|(_, signature)| *signature);
            let timed = self.prove(profile, &message, signatures.collect())?;

            let call = calls::follow(&next, proof_argument(&timed.proof));
            match profile.call(self.contract.address, &call) {
                Ok(receipt) => {
                    self.committee = next;
                    self.handover_gas.insert(self.committee.epoch, receipt.gas);
                }
                // Another person may have sent the same handover first.
                Err(error) if error.kind() == ErrorKind::Rejected => {
                    self.committee = self.newer_committee(profile, cluster)?.ok_or(error)?;
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Returns the contract's committee if it has changed. Waits for one block, because some nodes
    /// reject a call on account of a transaction that is still pending.
    fn newer_committee(&self, profile: &Profile, cluster: &Cluster) -> Result<Option<Committee>> {
        let began = Instant::now();
        let first_block = profile.latest()?.block().number;

        loop {
            let chain = profile.latest()?;
            let current = self.current_committee(&chain, cluster)?;
            if current.epoch > self.committee.epoch {
                return Ok(Some(current));
            }

            let is_late = began.elapsed() > profile.node_options().timeout;
            if profile.is_built_in() || chain.block().number > first_block || is_late {
                return Ok(None);
            }
            std::thread::sleep(Duration::from_millis(250));
        }
    }

    /// Returns the members' valid signatures of `message`, and the result for each node. Fails if
    /// they are not a quorum.
    fn check_answers(
        &self,
        message: &Hash,
        answers: Vec<Answer>,
    ) -> Result<(Vec<Signature>, Vec<NodeRow>)> {
        let members = &self.committee.members;
        let mut signed = BTreeMap::new();
        let mut rows = Vec::new();

        for answer in answers {
            let checked = answer.signature.and_then(|signature| {
                match signature.signer(self.cluster, message) {
                    Some(signer) if members.contains(&signer) => Ok((signer, signature)),
                    _ => Err(Error::new(
                        "the node is not in this committee, or has signed something else",
                    )),
                }
            });
            if let Ok((signer, signature)) = &checked {
                signed.insert(*signer, *signature);
            }

            rows.push(NodeRow {
                node: answer.node,
                addr: answer.addr,
                signer: checked.as_ref().ok().map(|(signer, _)| signer.into()),
                error: checked.err().map(|error| error.to_string()),
            });
        }

        let found = signed.len();
        let needed = quorum(members.len());
        if found < needed {
            let table: String = rows.iter().map(|row| format!("\n{row}")).collect();
            return Err(Error::new(format_args!(
                "only {found} nodes have signed, but the contract needs {needed}: start the nodes that are down, and try again{table}"
            )));
        }
        Ok((signed.into_values().collect(), rows))
    }

    /// Lets the nodes sign the value of a key, and stores it in the contract with a proof.
    pub(crate) fn import(
        &mut self,
        profile: &mut Profile,
        cluster: &Cluster,
        key: &str,
    ) -> Result<Stored> {
        let claim = cluster.claim(key.as_bytes())?;
        let answers = cluster.signatures(&claim)?;
        self.follow(profile, cluster, claim.epoch)?;

        let message = claim.message(&self.committee);
        let (signatures, nodes) = self.check_answers(&message, answers)?;
        let timed = self.prove(profile, &message, signatures)?;

        let call = calls::store(&claim, proof_argument(&timed.proof));
        let gas = profile.call(self.contract.address, &call)?.gas;
        Ok(Stored {
            key: key.to_owned(),
            value: call.claim.exists.then_some(call.claim.value),
            index: call.claim.index,
            time_ms: call.claim.timeMs,
            cost: timed.cost(gas),
            nodes,
            status: self.status(),
        })
    }

    pub(crate) fn status(&self) -> Status {
        Status {
            contract: self.contract.address,
            cluster: format!("{:032x}", self.cluster),
            epoch: self.committee.epoch,
            members: self.committee.members.iter().map(B256::from).collect(),
            quorum: quorum(self.committee.members.len()),
            handover_gas: self.handover_gas.clone(),
        }
    }
}

#[derive(Serialize)]
pub(crate) struct Status {
    contract: Address,
    cluster: String,
    epoch: u64,
    members: Vec<B256>,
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

        let Self {
            contract,
            epoch,
            quorum,
            ..
        } = self;
        let size = self.members.len();
        writeln!(
            out,
            "The contract {contract} trusts committee {epoch}, and needs {quorum} of its {size} signatures."
        )
    }
}

impl fmt::Display for Status {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write_summary(out)?;
        for member in &self.members {
            writeln!(out, "  {member}")?;
        }
        Ok(())
    }
}

#[derive(Serialize)]
struct NodeRow {
    node: u64,
    addr: String,
    signer: Option<B256>,
    error: Option<String>,
}

impl fmt::Display for NodeRow {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "  node {:<3} {:<21} ", self.node, self.addr)?;
        match self.signer {
            Some(signer) => write!(out, "signed as {signer:#}"),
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
    #[serde(flatten)]
    pub(crate) cost: DemoCost,
    nodes: Vec<NodeRow>,
    #[serde(flatten)]
    status: Status,
}

impl fmt::Display for Stored {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.status.write_summary(out)?;
        for node in &self.nodes {
            writeln!(out, "{node}")?;
        }

        let DemoCost { gas, proving_ms } = self.cost;
        writeln!(out, "Proved in {proving_ms} ms that a quorum has signed.")?;

        let key = escape_invisible(&self.key);
        let index = self.index;
        let fact = match &self.value {
            Some(value) => format!("had the value \"{}\"", value.escape_ascii()),
            None => "did not exist".to_owned(),
        };
        writeln!(out, "Stored for {gas} gas: {key} {fact} at index {index}.")
    }
}
