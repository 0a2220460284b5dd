//! The node's key for light clients, and the task that keeps the node's part of the committee up to date. The module `attest` of the crate
//! `replica` explains the protocol.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use attestation::{Address, Hash, Signature, SigningKey};
use raft::NodeId;
use replica::{AttestRequest, Attestation};
use secrets::Secret;
use tokio::sync::Mutex;

use super::cluster_state::Shared;
use super::request_queue::NodeHandle;
use crate::base::metrics::Consistency;
use crate::base::on_new_thread;
use crate::base::token::{random, write_private};

/// The file in the data directory from which the key is derived.
const FILE: &str = "SIGNING_KEY";
/// Pause before the node repeats a request that had no effect.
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

    /// Runs `work` with the key on another thread, one call at a time, so that a flood of requests does not delay heartbeats. `registered` is
    /// this node's address in the replicated state.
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

/// Reads the key. Creates one only if the node has never registered a key, because contracts may depend on the registered one.
fn load(path: &Path, registered: Option<Address>) -> io::Result<SigningKey> {
    if registered.is_none() && !path.try_exists()? {
        write_private(path, &format!("{:032x}{:032x}\n", random()?, random()?))?;
    }
    let key = SigningKey::derive(Secret::read(path).map_err(io::Error::other)?.as_bytes());
    match registered.is_none_or(|address| address == key.address()) {
        true => Ok(key),
        false => Err(io::Error::other(
            "the file is not the one that this node has registered",
        )),
    }
}

/// Signs a message of the crate `attestation` for this node's cluster.
///
/// # Errors
/// The key cannot be read, or no thread can be started.
pub(crate) async fn sign(shared: &Shared, message: Hash) -> io::Result<Signature> {
    let (signer, registered, cluster) = {
        let view = shared.look();
        let registered = view.standing.attestation.signers.get(&view.identity.node);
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

/// What the committee needs from a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Duty {
    Register,
    /// Sign this message of the handover from the committee with this epoch.
    Approve(u64, Hash),
}

impl Duty {
    fn of(node: NodeId, state: &Attestation) -> Option<Self> {
        state.prefix.as_ref()?;
        let Some(own) = state.signers.get(&node) else {
            return Some(Self::Register);
        };
        let (committee, handover) = (&state.committee, state.pending.as_ref()?);
        let has_signed = handover.signatures.iter().any(|(signer, _)| signer == own);
        (committee.members.contains(own) && !has_signed)
            .then(|| Self::Approve(committee.epoch, handover.message(committee)))
    }

    async fn request(self, shared: &Shared) -> io::Result<AttestRequest> {
        match self {
            Self::Register => {
                let signer = Arc::clone(&shared.look().signer);
                signer
                    .with_key(None, SigningKey::address)
                    .await
                    .map(AttestRequest::Register)
            }
            Self::Approve(epoch, message) => {
                Ok(AttestRequest::Approve(epoch, sign(shared, message).await?))
            }
        }
    }
}

/// Registers this node's key, and signs each handover, while attestation is on. Never completes.
pub(crate) async fn serve_committee(shared: Shared, inbox: NodeHandle) {
    let node = shared.look().identity.node;
    let current = |shared: &Shared| Duty::of(node, &shared.look().standing.attestation);
    loop {
        shared
            .until(|view| Duty::of(node, &view.standing.attestation).is_some())
            .await;
        // A node that replays its log sees old states. It must not create a second key for them.
        let is_current = matches!(inbox.catch_up().await, replica::Answer::Replies(_));
        let duty = current(&shared);
        if let Some(duty) = duty.filter(|_| is_current) {
            match duty.request(&shared).await {
                Ok(request) => drop(inbox.ask(request.encode(), Consistency::Write).await),
                Err(error) => {
                    tracing::warn!(%error, "cannot use the file {FILE} in the data directory: restore it, or replace this node");
                    tokio::time::sleep(KEY_RETRY).await;
                }
            }
        }
        if duty.is_some() && current(&shared) == duty {
            tokio::time::sleep(RETRY).await;
        }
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
        assert!(load(&path, Some([1; 20])).is_err());
        std::fs::rename(&path, &moved).unwrap();
        assert!(load(&path, Some(address)).is_err());
        std::fs::rename(&moved, &path).unwrap();
        assert_eq!(load(&path, Some(address)).unwrap().address(), address);
    }
}
