//! The node's key for light clients.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use attestation::{Address, SigningKey};
use command_line::secrets::Secret;
use tokio::sync::Mutex;

use crate::auth::token::{random, write_private};
use crate::system::on_new_thread;

/// The file in the data directory from which the key is derived.
pub(super) const FILE: &str = "SIGNING_KEY";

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
    pub(super) async fn with_key<T: Send + 'static>(
        &self,
        registered: Option<Address>,
        work: impl FnOnce(&SigningKey) -> T + Send + 'static,
    ) -> io::Result<T> {
        let mut loaded = Arc::clone(&self.key).lock_owned().await;
        let path = self.path.clone();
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn registered_key_is_never_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(FILE);
        let moved = dir.path().join("moved");
        let address = load(&path, None).unwrap().address();
        assert!(load(&path, Some([1; 32])).is_err());
        std::fs::rename(&path, &moved).unwrap();
        assert!(load(&path, Some(address)).is_err());
        std::fs::rename(&moved, &path).unwrap();
        assert_eq!(load(&path, Some(address)).unwrap().address(), address);
    }
}
