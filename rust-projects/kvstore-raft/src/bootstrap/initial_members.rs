//! Creation of a cluster: its initial members, the founders, find each other before any of them
//! votes.
//!
//! All founders have the same token, so no other program can act as one of them. Each founder has
//! drawn a random number, its incarnation, and sends it to the other founders. The cluster's id is
//! the XOR of all incarnations, so all founders compute it without a leader.
//!
//! # What it guarantees
//!
//! A node with an empty directory votes only after *every* other founder has accepted its
//! incarnation. A founder that has lost its directory has a new incarnation, so the other founders
//! refuse it with a clear error. Otherwise it could help to elect a leader that lacks acknowledged
//! entries.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use proto::peer as pb;
use proto::peer::peer_client::PeerClient;
use raft::NodeId;
use tonic::{Code, Status};

use super::error::BootstrapError;
use crate::auth::authentication::{Authenticator, ProofError};
use crate::auth::handshake::{LogRateLimiter, likely_tls_error};
use crate::data_dir::identity::Identity;
use crate::transport::peer_protocol::{number, read_number};

/// Pause between two attempts to reach another initial member of the new cluster.
const RETRY_PAUSE: Duration = Duration::from_millis(50);
const TIMEOUT: Duration = Duration::from_secs(2);
/// Number of failed attempts between two lines in the log.
const ATTEMPTS_PER_LOG_LINE: u32 = 100;

/// The settings with which an initial member creates a cluster together with the other initial
/// members.
pub(crate) struct Bootstrap {
    /// This node's identity, before the node belongs to a cluster.
    pub(crate) identity: Identity,
    /// Ids and addresses of the other initial members.
    pub(crate) peers: BTreeMap<NodeId, String>,
    /// The certificates and the token.
    pub(crate) authenticator: Authenticator,
}

impl Bootstrap {
    /// Returns the ids of all initial members, including this node.
    pub(crate) fn founders(&self) -> BTreeSet<NodeId> {
        let own = [self.identity.node];
        self.peers.keys().copied().chain(own).collect()
    }

    fn introduction(&self, to: NodeId) -> pb::Founder {
        introduction(&self.identity, to, self.founders())
    }

    /// Exchanges random numbers with all other initial members. Returns this node's identity, which
    /// now contains the cluster's id.
    ///
    /// # Errors
    /// [`BootstrapError::Refused`]: another initial member does not accept this node.
    pub(crate) async fn found(self) -> Result<Identity, BootstrapError> {
        let mut incarnations = BTreeMap::from([(self.identity.node, self.identity.incarnation)]);
        for (&peer, address) in &self.peers {
            let answer = self.ask(peer, address).await?;
            let incarnation = read_number(&answer.incarnation)
                .map_err(|error| BootstrapError::Refused(error.to_string()))?;
            incarnations.insert(peer, incarnation);
        }

        let cluster = incarnations
            .values()
            .fold(0, |all, incarnation| all ^ incarnation);
        Ok(Identity {
            founders: incarnations,
            cluster: Some(cluster),
            ..self.identity
        })
    }

    /// Introduces this node to `peer`, and retries until the peer accepts or refuses it.
    async fn ask(&self, peer: NodeId, address: &str) -> Result<pb::Founder, BootstrapError> {
        let channel = self
            .authenticator
            .channel(address)
            .map_err(BootstrapError::PeerAddress)?;
        let mut client = PeerClient::new(channel);
        let log_limiter = LogRateLimiter::default();

        for attempt in 1_u32.. {
            let mut request = tonic::Request::new(self.introduction(peer));
            request.set_timeout(TIMEOUT);
            match client.found(request).await {
                Ok(answer) => return Ok(answer.into_inner()),
                // Any program on that port can give this answer, so it must not stop this node.
                Err(status) if ProofError::of(&status) == Some(ProofError::WrongToken) => {
                    if log_limiter.allows("token") {
                        tracing::warn!(
                            peer,
                            address,
                            "the program at this address has another token: start all initial members with the same --token-file"
                        );
                    }
                }
                Err(status) if is_final(&status) => {
                    return Err(BootstrapError::Refused(status.message().to_owned()));
                }
                Err(status) => {
                    match likely_tls_error(
                        &status,
                        self.authenticator.credentials.has_certificates(),
                    ) {
                        Some(why) if log_limiter.allows(&why) => {
                            tracing::warn!(
                                peer,
                                address,
                                why,
                                "TLS handshake with an initial member failed"
                            );
                        }
                        None if attempt % ATTEMPTS_PER_LOG_LINE == 0 => {
                            tracing::info!(
                                peer,
                                address,
                                why = status.message(),
                                "waiting for an initial member before the cluster is created"
                            );
                        }
                        _ => {}
                    }
                }
            }

            tokio::time::sleep(RETRY_PAUSE).await;
        }
        unreachable!("the loop ends only with a return")
    }
}

fn introduction(identity: &Identity, to: NodeId, founders: BTreeSet<NodeId>) -> pb::Founder {
    pb::Founder {
        name: identity.name.clone(),
        from: identity.node,
        to,
        founders: founders.into_iter().collect(),
        format: replica::MESSAGE_FORMAT.into(),
        incarnation: number(identity.incarnation),
    }
}

/// Returns whether a request that failed with `status` would fail again in the same way.
fn is_final(status: &Status) -> bool {
    matches!(
        status.code(),
        Code::PermissionDenied
            | Code::FailedPrecondition
            | Code::Unauthenticated
            | Code::InvalidArgument
    )
}

/// Answers the request of another node that wants to create a cluster together with this node.
/// `founders` are the initial members that this node expects.
///
/// # Errors
/// The reason why this node does not accept the other node as an initial member.
pub(crate) fn answer(
    own: &Identity,
    founders: &BTreeSet<NodeId>,
    asked: &pb::Founder,
) -> Result<pb::Founder, Status> {
    let from = asked.from;
    if asked.to != own.node {
        let message = format!(
            "the request reached node {}, but was meant for node {}",
            own.node, asked.to
        );
        return Err(Status::invalid_argument(message));
    }
    if asked.name != own.name {
        let message = format!(
            "node {} belongs to cluster `{}`; start all initial members with the same --cluster",
            own.node, own.name
        );
        return Err(Status::permission_denied(message));
    }
    if asked.format != u32::from(replica::MESSAGE_FORMAT) {
        let message = format!(
            "node {} runs another version of kvs-node; run the same version on all initial members",
            own.node
        );
        return Err(Status::failed_precondition(message));
    }

    let incarnation = read_number(&asked.incarnation)
        .map_err(|error| Status::invalid_argument(error.to_string()))?;
    if own.cluster.is_some() {
        if own.founders.get(&from) != Some(&incarnation) {
            return Err(Status::failed_precondition(format!(
                "the cluster already exists, and node {} does not recognize the data directory of node {from}; if node {from} lost its directory, \
                 remove node {from} from the cluster, and start a node with a new id and --join",
                own.node
            )));
        }
    } else if !asked.founders.iter().eq(founders) {
        return Err(Status::failed_precondition(format!(
            "node {} expects the initial members {founders:?}, but node {from} expects {:?}: on every initial member, --id and --peer together must name the same nodes",
            own.node, asked.founders
        )));
    }

    let mut answer = introduction(own, from, founders.clone());
    answer.founders.clear();
    Ok(answer)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn founding(node: NodeId) -> Bootstrap {
        let others = (1..=3).filter(|&peer| peer != node);
        Bootstrap {
            identity: Identity::new("c", node).unwrap(),
            peers: others.map(|peer| (peer, String::new())).collect(),
            authenticator: Authenticator::default(),
        }
    }

    fn ask(of: &Bootstrap, by: &Bootstrap) -> Result<pb::Founder, Code> {
        let asked = by.introduction(of.identity.node);
        let answered = answer(&of.identity, &of.founders(), &asked);
        answered.map_err(|status| status.code())
    }

    #[test]
    fn bootstrap_requests_are_answered_after_the_cluster_is_created() {
        let mut one = founding(1);
        let two = founding(2);
        let answered = ask(&one, &two).unwrap();
        assert_eq!(
            read_number(&answered.incarnation).unwrap(),
            one.identity.incarnation
        );
        one.identity.cluster = Some(9);
        one.identity.founders = [(2, two.identity.incarnation)].into();
        assert!(ask(&one, &two).is_ok());
    }

    #[test]
    fn initial_member_cannot_rejoin_with_a_new_data_directory() {
        let mut one = founding(1);
        let two = founding(2);
        one.identity.cluster = Some(9);
        one.identity.founders = [(2, two.identity.incarnation)].into();
        assert_eq!(ask(&one, &founding(2)), Err(Code::FailedPrecondition));
    }

    #[test]
    fn initial_member_with_different_settings_is_refused() {
        let one = founding(1);
        let mut other = founding(2);
        other.identity.name = "d".to_owned();
        assert_eq!(ask(&one, &other), Err(Code::PermissionDenied));
        let mut fewer = founding(2);
        fewer.peers.remove(&3);
        assert_eq!(ask(&one, &fewer), Err(Code::FailedPrecondition));
        let mut asked = founding(2).introduction(1);
        asked.format += 1;
        let answered = answer(&one.identity, &one.founders(), &asked);
        assert_eq!(answered.unwrap_err().code(), Code::FailedPrecondition);
        let asked = founding(2).introduction(3);
        let answered = answer(&one.identity, &one.founders(), &asked);
        assert_eq!(answered.unwrap_err().code(), Code::InvalidArgument);
    }
}
