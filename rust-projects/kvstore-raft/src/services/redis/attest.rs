//! The command ATTEST, with which light clients get signed values and committees.

use std::sync::Arc;
use std::time::Duration;

use attestation::{CommitteeStatus, Handover};
use bytes::Bytes;
use commands::Database;
use redis_replica::Answer;
use replica::{ATTESTATION_IS_OFF, AttestRequest, Attestation};
use resp::Reply;

use super::refusal::refusal;
use crate::node::cluster_state::Shared;
use crate::node::request_queue::NodeHandle;
use crate::node::signer;

/// Time for which a request waits for the first committee.
const COMMITTEE_WAIT: Duration = Duration::from_secs(5);

/// The parts of the node that ATTEST needs.
pub(super) struct Attester<'a> {
    pub(super) shared: &'a Shared,
    pub(super) inbox: &'a NodeHandle,
}

impl Attester<'_> {
    /// Executes ATTEST. The session has checked the subcommand and the number of arguments.
    pub(super) async fn attest(&self, args: &[Bytes], database: Database) -> Result<Reply, Reply> {
        if database != Database::default() {
            return Err(Reply::error("ERR ATTEST works only in database 0"));
        }

        let state = self.attestation().await?;
        match &args[1].to_ascii_uppercase()[..] {
            b"GET" => {
                state.admit(&args[2]).map_err(Reply::error)?;
                let request = replica::Request::Attest(AttestRequest::Claim(args[2].clone()));
                match self.inbox.write(request, None).await {
                    Answer::Claim(claim) => Ok(claim.map_err(Reply::error)?.to_reply()),
                    other => Err(refusal(&other)),
                }
            }
            b"SIGN" => self.sign_claim(number(&args[2])?).await,
            b"HANDOVER" => Ok(state
                .handovers
                .get(&number(&args[2])?)
                .map_or(Reply::NullArray, Handover::to_reply)),
            _ => {
                let status = CommitteeStatus {
                    cluster: self.shared.read().identity.cluster.unwrap_or(0),
                    committee: state.committee.clone(),
                    is_changing: state.pending.is_some(),
                };
                Ok(status.to_reply())
            }
        }
    }

    /// Returns the state of attestation after all acknowledged writes, or an error if there is no
    /// committee.
    async fn attestation(&self) -> Result<Arc<Attestation>, Reply> {
        match self.inbox.catch_up().await {
            Answer::Replies(_) => {}
            other => return Err(refusal(&other)),
        }

        let is_forming =
            |state: &Attestation| state.prefix.is_some() && state.committee.members.is_empty();
        let formed = self
            .shared
            .until(|view| !is_forming(&view.leadership.attestation));
        let _ = tokio::time::timeout(COMMITTEE_WAIT, formed).await;

        let state = Arc::clone(&self.shared.read().leadership.attestation);
        // While attestation is off, a contract can still follow the earlier handovers.
        if state.prefix.is_none() && state.committee.members.is_empty() {
            Err(Reply::error(ATTESTATION_IS_OFF))
        } else if is_forming(&state) {
            Err(Reply::error(
                "ERR the first committee needs the keys of all voting nodes: start or remove the nodes that are down",
            ))
        } else {
            Ok(state)
        }
    }

    async fn sign_claim(&self, index: u64) -> Result<Reply, Reply> {
        let unknown =
            Reply::error("ERR this node knows no claim with this index: send ATTEST GET again");
        let message = self.inbox.claim_message(index).await.ok_or(unknown)?;
        match signer::sign(self.shared, message).await {
            Ok(signature) => Ok(signature.to_reply()),
            Err(_) => Err(Reply::error(
                "ERR this node cannot use the file SIGNING_KEY in its data directory: restore it, or replace the node",
            )),
        }
    }
}

fn number(argument: &[u8]) -> Result<u64, Reply> {
    let parsed = str::from_utf8(argument)
        .ok()
        .and_then(|text| text.parse().ok());
    parsed.ok_or(Reply::error("ERR value is not an integer or out of range"))
}
