//! The deployment of a light client.

use std::fmt;

use alloy_primitives::{B128, B256};
use application::{Blueprint, DeployArgs, Error, Plan, Profile, Report, Result};
use attestation::Committee;
use serde::{Deserialize, Serialize};
use smart_contracts::contracts::LIGHT_CLIENT;

use crate::calls;
use crate::cli::HANDOVER_STUCK;
use crate::cluster::Cluster;
use crate::statement::Quorum;

/// Name of the application, its deployment and its contract.
pub(crate) const NAME: &str = "light-client";

/// The id of a cluster, and the first committee that the contract trusts.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Parameters {
    pub(crate) cluster: B128,
    epoch: u64,
    members: Vec<B256>,
}

impl Parameters {
    /// Asks a cluster for its id and its current committee.
    pub(crate) fn from_cluster(cluster: &Cluster) -> Result<Self> {
        let status = cluster.settled_committee()?;
        if status.is_changing {
            return Err(Error::new(HANDOVER_STUCK));
        }
        check_size(&status.committee)?;

        Ok(Self {
            cluster: status.cluster.into(),
            epoch: status.committee.epoch,
            members: status.committee.members.iter().map(B256::from).collect(),
        })
    }

    pub(crate) fn first_committee(&self) -> Committee {
        Committee {
            epoch: self.epoch,
            members: self.members.iter().map(|member| member.0).collect(),
        }
    }
}

/// Checks that the circuit has room for a committee.
pub(crate) fn check_size(committee: &Committee) -> Result<()> {
    let epoch = committee.epoch;
    let size = committee.members.len();
    let limit = Quorum::MAX_MEMBERS;
    if size <= limit {
        return Ok(());
    }
    Err(Error::new(format_args!(
        "committee {epoch} has {size} members, but a proof covers at most {limit}: remove voting nodes, and deploy a contract with a new --dir"
    )))
}

impl Blueprint for Parameters {
    const APPLICATION: &str = NAME;
    const HOLDS_MONEY: bool = false;

    fn plan(&self, plan: &mut Plan) -> Result<()> {
        let verifier = plan.verifier::<Quorum>()?;
        let arguments = calls::creation(verifier, self.cluster.into(), &self.first_committee());
        plan.contract(NAME, LIGHT_CLIENT, &arguments)?;
        Ok(())
    }
}

impl fmt::Display for Parameters {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let members = Vec::from_iter(self.members.iter().map(B256::to_string));
        let members = members.join(", ");
        let epoch = self.epoch;
        write!(
            out,
            "a light client that starts with committee {epoch} ({members})"
        )
    }
}

/// Deploys a contract for the cluster's current committee. A repeated command finishes the earlier
/// deployment, even if the committee has changed since.
pub(crate) fn deploy(
    profile: &mut Profile,
    cluster: &Cluster,
    options: &DeployArgs,
) -> Result<Report> {
    let current = Parameters::from_cluster(cluster)?;
    let earlier = profile.recorded::<Parameters>(NAME)?;
    let earlier = earlier.filter(|earlier| earlier.cluster == current.cluster);
    profile.deploy(NAME, &earlier.unwrap_or(current), options)
}
