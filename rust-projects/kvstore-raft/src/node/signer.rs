//! Signs for light clients, and keeps the node's part of the committee up to
//! date. The module `attest` of the crate `replica` explains the protocol.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use attestation::{Hash, Signature, SigningKey};
use raft::NodeId;
use redis_replica::Answer;
use replica::{AttestRequest, Attestation};

use super::cluster_state::Shared;
use super::request_queue::NodeHandle;
use super::signing_key::FILE;

/// Pause before the node repeats a request, unless the state of attestation changes.
const RETRY: Duration = Duration::from_secs(1);
/// Pause before the node tries again to use a key that it could not read or create.
const KEY_RETRY: Duration = Duration::from_secs(10);

/// Signs a message of the crate `attestation` for this node's cluster.
///
/// # Errors
/// The key cannot be read, or no thread can be started.
pub(crate) async fn sign(shared: &Shared, message: Hash) -> io::Result<Signature> {
    let (signer, registered, cluster) = {
        let view = shared.read();
        let registered = view.leadership.attestation.signers.get(&view.identity.node);
        (
            Arc::clone(&view.signer),
            registered.copied(),
            view.identity.cluster.unwrap_or(0),
        )
    };
    signer
        .with_key(registered, move |key| key.sign(cluster, &message))
        .await
}

/// Returns the epoch and the message of the pending handover, if it lacks the signature of `node`.
fn unsigned_handover(node: NodeId, state: &Attestation) -> Option<(u64, Hash)> {
    let own = state.signers.get(&node)?;
    let handover = state.pending.as_ref()?;

    let has_signed = handover.signatures.iter().any(|(signer, _)| signer == own);
    let committee = &state.committee;
    (committee.members.contains(own) && !has_signed)
        .then(|| (committee.epoch, handover.message(committee)))
}

fn must_register(node: NodeId, state: &Attestation) -> bool {
    !state.signers.contains_key(&node) || state.lost_keys.contains(&node)
}

/// Loads the key, and returns the request that the committee needs from this node, if any.
async fn next_request(
    shared: &Shared,
    node: NodeId,
    state: &Attestation,
) -> io::Result<Option<AttestRequest>> {
    let signer = Arc::clone(&shared.read().signer);
    let registered = state.signers.get(&node).copied();
    let address = signer.with_key(registered, SigningKey::address).await?;

    if must_register(node, state) {
        return Ok(Some(AttestRequest::Register(address)));
    }

    let Some((epoch, message)) = unsigned_handover(node, state) else {
        return Ok(None);
    };
    let signature = sign(shared, message).await?;
    Ok(Some(AttestRequest::Approve(epoch, signature)))
}

/// While attestation is on: checks and registers this node's key, and signs each handover. Never
/// completes.
pub(crate) async fn serve_committee(shared: Shared, inbox: NodeHandle) {
    let node = shared.read().identity.node;
    let mut is_key_checked = false;
    loop {
        let has_work = |state: &Attestation| {
            state.prefix.is_some()
                && (!is_key_checked
                    || must_register(node, state)
                    || unsigned_handover(node, state).is_some())
        };
        shared
            .until(|view| has_work(&view.leadership.attestation))
            .await;

        // A node that replays its log sees old states. It must not create a second key for them.
        let is_current = matches!(inbox.catch_up().await, Answer::Replies(_));
        let state = Arc::clone(&shared.read().leadership.attestation);
        if is_current && has_work(&state) {
            let request = next_request(&shared, node, &state).await;
            is_key_checked = request.is_ok();
            let request = request.unwrap_or_else(|error| {
                tracing::warn!(%error, "cannot use the file {FILE} in the data directory: restore it, or replace this node");
                (!must_register(node, &state)).then_some(AttestRequest::KeyLost)
            });
            if let Some(request) = request {
                inbox.write(replica::Request::Attest(request), None).await;
            }
        }

        let pause = if is_current && !is_key_checked {
            KEY_RETRY
        } else {
            RETRY
        };
        let changed = shared.until(|view| view.leadership.attestation != state);
        let _ = tokio::time::timeout(pause, changed).await;
    }
}
