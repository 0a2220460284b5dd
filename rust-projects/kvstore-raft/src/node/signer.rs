//! The node's key for light clients, and the task that keeps the node's part of the committee up to
//! date. The module `attest` of the crate `replica` explains the protocol.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use attestation::{Address, Hash, Signature, SigningKey};
use command_line::secrets::Secret;
use raft::NodeId;
use redis_replica::Answer;
use replica::{AttestRequest, Attestation};
use tokio::sync::Mutex;

use super::cluster_state::Shared;
use super::request_queue::NodeHandle;
use crate::auth::token::{random, write_private};
use crate::system::on_new_thread;

/// The file in the data directory from which the key is derived.
const FILE: &str = "SIGNING_KEY";
/// Pause before the node repeats a request, unless the state of attestation changes.
const RETRY: Duration = Duration::from_secs(1);
/// Pause before the node tries again to use a key that it could not read or create.
const KEY_RETRY: Duration = Duration::from_secs(10);

/// Signs with the node's key. Reads or creates the key when it is first needed.
#[derive(Debug, Default)]
pub(crate) struct Signer {
    path: PathBuf,
    key: Arc<Mutex<Option<SigningKey>>>,
}

impl Signer {
    pub(crate) fn new(data_dir: &Path) -> Self {
        Self {
            path: data_dir.join(FILE),
            key: Arc::default(),
        }
    }

    /// Runs `work` with the key on another thread, one call at a time, so that a flood of requests
    /// does not delay heartbeats. `registered` is this node's address in the replicated state.
    async fn with_key<T: Send + 'static>(
        &self,
        registered: Option<Address>,
        work: impl FnOnce(&SigningKey) -> T + Send + 'static,
    ) -> io::Result<T> {
        let (mut loaded, path) = (Arc::clone(&self.key).lock_owned().await, self.path.clone());
        on_new_thread(move || match &*loaded {
            Some(key) => Ok(work(key)),
            None => Ok(work(loaded.insert(load(&path, registered)?))),
        })
        .await?
    }
}

/// Reads the key. Creates one only if the node has never registered a key, because contracts may
/// depend on the registered one.
fn load(path: &Path, registered: Option<Address>) -> io::Result<SigningKey> {
    if registered.is_none() && !path.try_exists()? {
        write_private(path, &format!("{:032x}{:032x}\n", random()?, random()?))?;
    } else if let (None, Some(dir)) = (registered, path.parent()) {
        // An earlier attempt may have failed before the file's name was durable.
        std::fs::File::open(dir)?.sync_all()?;
    }
    let key = SigningKey::derive(Secret::read(path).map_err(io::Error::other)?.as_bytes());
    if registered.is_none_or(|address| address == key.address()) {
        Ok(key)
    } else {
        Err(io::Error::other(
            "the file is not the one that this node has registered",
        ))
    }
}

/// Signs a message of the crate `attestation` for this node's cluster.
///
/// # Errors
/// The key cannot be read, or no thread can be started.
pub(crate) async fn sign(shared: &Shared, message: Hash) -> io::Result<Signature> {
    let (signer, registered, cluster) = {
        let view = shared.look();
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
    let (own, handover) = (state.signers.get(&node)?, state.pending.as_ref()?);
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
    let (signer, registered) = (
        Arc::clone(&shared.look().signer),
        state.signers.get(&node).copied(),
    );
    let address = signer.with_key(registered, SigningKey::address).await?;
    Ok(match unsigned_handover(node, state) {
        _ if must_register(node, state) => Some(AttestRequest::Register(address)),
        Some((epoch, message)) => Some(AttestRequest::Approve(epoch, sign(shared, message).await?)),
        None => None,
    })
}

/// While attestation is on: checks and registers this node's key, and signs each handover. Never
/// completes.
pub(crate) async fn serve_committee(shared: Shared, inbox: NodeHandle) {
    let (node, mut is_key_checked) = (shared.look().identity.node, false);
    let current = || Arc::clone(&shared.look().leadership.attestation);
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
        let state = current();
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
        let _ = tokio::time::timeout(
            pause,
            shared.until(|view| view.leadership.attestation != state),
        )
        .await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn registered_key_is_never_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let (path, moved) = (dir.path().join(FILE), dir.path().join("moved"));
        let address = load(&path, None).unwrap().address();
        assert!(load(&path, Some([1; 32])).is_err());
        std::fs::rename(&path, &moved).unwrap();
        assert!(load(&path, Some(address)).is_err());
        std::fs::rename(&moved, &path).unwrap();
        assert_eq!(load(&path, Some(address)).unwrap().address(), address);
    }
}
