//! Commands such as `kvs-node dev stop 2`. They reach the running cluster through a Unix socket in
//! its data directory, so they also work in scripts, and if the cluster runs in the background.
//!
//! A request is an [`Action`] and a reply is a [`Reply`], both in JSON.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};

const SOCKET: &str = "control.sock";

/// A change to one node of a running cluster.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Action {
    pub(super) verb: Verb,
    /// An id, or `leader`.
    pub(super) node: String,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum, Serialize, Deserialize)]
pub(super) enum Verb {
    /// Stop the node; a leader transfers leadership first
    Stop,
    /// Kill the node, as in a crash
    Kill,
    /// Start the node again
    Start,
    /// Stop the node, and start it again
    Restart,
}

/// The id of the node and of its process, if it runs now; or a message for the user.
pub(super) type Reply = Result<(u16, Option<u32>), String>;

/// Sends `action` to the cluster that runs in `dir`, and waits until it is done.
pub(super) async fn request(dir: &Path, action: &Action) -> io::Result<Reply> {
    let mut stream = UnixStream::connect(dir.join(SOCKET)).await?;
    send(&mut stream, action).await?;
    receive(&mut stream).await
}

pub(super) async fn send(stream: &mut UnixStream, message: &impl Serialize) -> io::Result<()> {
    stream.write_all(&serde_json::to_vec(message)?).await?;
    stream.shutdown().await
}

pub(super) async fn receive<T: DeserializeOwned>(stream: &mut UnixStream) -> io::Result<T> {
    let mut bytes = Vec::new();
    stream.read_to_end(&mut bytes).await?;
    Ok(serde_json::from_slice(&bytes)?)
}

/// The listening socket. Dropping it removes its file.
pub(super) struct Socket {
    path: PathBuf,
    /// `None` if the path is too long for a socket, or its file system has no sockets.
    listener: Option<UnixListener>,
}

impl Socket {
    /// Listens in `dir`, which the caller must have locked.
    pub(super) fn open(dir: &Path) -> Self {
        let path = dir.join(SOCKET);
        // A killed cluster leaves its socket behind.
        let _ = fs::remove_file(&path);
        let listener = UnixListener::bind(&path).and_then(|listener| {
            fs::set_permissions(&path, Permissions::from_mode(0o600)).map(|()| listener)
        });
        if let Err(error) = &listener {
            tracing::warn!(%error, "cannot create {SOCKET}, so commands such as `kvs-node dev stop` will not work: choose another --data-dir");
        }
        let listener = listener.ok();
        Self { path, listener }
    }

    pub(super) async fn accept(&self) -> io::Result<UnixStream> {
        match &self.listener {
            Some(listener) => Ok(listener.accept().await?.0),
            None => std::future::pending().await,
        }
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.path);
    }
}
