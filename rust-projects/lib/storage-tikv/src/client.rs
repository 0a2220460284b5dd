//! Runs the TiKV client on a thread with its own async runtime, so that callers can block.

use std::ops::Bound;
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;

use bytes::Bytes;
use proto::tikv::kvrpcpb::ApiVersion;
use storage::{Error, KeyRange, Result};
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::cluster::Cluster;
use crate::retry::within;
use crate::routes::{Breaker, Routes};
use crate::session::Session;
use crate::{Address, Options};

/// The beginning of all transactional keys in the default keyspace of API version 2.
const KEYSPACE: &[u8] = b"x\0\0\0";
/// The first key after that keyspace.
const KEYSPACE_END: &[u8] = b"x\0\0\x01";

/// How long an operation waits for some of its keys, before it fails and names them. A caller that
/// batches independent work can then continue with the other keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WaitLimits {
    /// The wait for another transaction's lock, which ends with [`Error::KeyLocked`]. Reads
    /// compare it with the age of that transaction.
    pub lock: Duration,
    /// The wait for a failing region, which ends with [`Error::RangeUnavailable`]. Further
    /// operations with wait limits then get this error at once, until the region recovers.
    pub region: Duration,
}

/// A connected client. Its thread ends when all clones are dropped.
#[derive(Clone)]
pub(crate) struct Client {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) routes: Routes,
    version: ApiVersion,
    pub(crate) namespace: Namespace,
    pub(crate) timeout: Duration,
    pub(crate) wait_limits: Option<WaitLimits>,
    worker: Arc<Worker>,
}

impl Client {
    /// Connects to the cluster, and finds out its API version.
    ///
    /// # Errors
    /// [`Error::Unreachable`]; [`Error::Backend`] if the cluster refuses transactions.
    pub(crate) fn connect(address: &Address, options: &Options) -> Result<Self> {
        let cluster = Arc::new(Cluster::new(address));
        let worker = Worker::start(Arc::clone(&cluster))?;
        let routes = Routes::new(Arc::clone(&cluster));
        let mut session = Session {
            routes: routes.clone(),
            cluster: Arc::clone(&cluster),
            version: ApiVersion::V2,
            until: Instant::now() + options.connect_timeout,
        };

        let name = address.namespace().to_owned();
        let (version, namespace) = worker.run(async move {
            let cluster = Arc::clone(&session.cluster);
            let found = within(session.until, cluster.find_driver(session.until)).await;
            found.map_err(|failure| cluster.error(failure))?;
            let now = cluster.timestamp(session.until).await?;

            // Try a read with API version 2, and fall back to version 1.
            let mut namespace = Namespace::new(KEYSPACE, &name);
            match session.get(&[namespace.key(b"")], now, None).await {
                Err(error) if is_api_version_error(&error) => {
                    session.version = ApiVersion::V1;
                    namespace = Namespace::new(b"", &name);
                    session.get(&[namespace.key(b"")], now, None).await?
                }
                result => result?,
            };
            Ok((session.version, namespace))
        })?;

        Ok(Self {
            cluster,
            routes,
            version,
            namespace,
            timeout: options.timeout,
            wait_limits: None,
            worker: Arc::new(worker),
        })
    }

    /// Returns the context for one read or write. Its time limit begins now.
    pub(crate) fn session(&self) -> Session {
        let breaker = self.wait_limits.map(|limits| Breaker {
            opens_after: limits.region,
            version: self.version,
        });
        Session {
            cluster: Arc::clone(&self.cluster),
            routes: self.routes.with_breaker(breaker),
            version: self.version,
            until: Instant::now() + self.timeout,
        }
    }

    /// Runs an operation with a new session on the client's thread, and waits for its result.
    pub(crate) fn run<T: Send + 'static, F: Future<Output = Result<T>> + Send + 'static>(
        &self,
        job: impl FnOnce(Session) -> F,
    ) -> Result<T> {
        let result = self.worker.run(job(self.session()));
        result.map_err(|error| self.namespace.strip_from(error))
    }

    pub(crate) fn max_lock_wait(&self) -> Option<Duration> {
        self.wait_limits.map(|limits| limits.lock)
    }

    /// Returns the first key of all namespaces and other applications, and their end; the end is
    /// empty if there is none.
    pub(crate) fn all_keys(&self) -> (Bytes, Bytes) {
        match self.version {
            ApiVersion::V2 => (KEYSPACE.into(), Bytes::from_static(KEYSPACE_END)),
            _ => Default::default(),
        }
    }
}

/// Returns true if a store has refused the API version of a request. The protocol has no code for
/// this error, only a text.
fn is_api_version_error(error: &Error) -> bool {
    let text = error.to_string().to_lowercase().replace(' ', "");
    matches!(error, Error::Backend { .. }) && text.contains("apiversion")
}

/// The thread that runs the async runtime.
struct Worker {
    runtime: Handle,
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl Worker {
    fn start(cluster: Arc<Cluster>) -> Result<Self> {
        let start_error = |source| Error::io("start", "the client's thread".as_ref(), source);
        let runtime = Builder::new_current_thread()
            .enable_all()
            .build()
            .map_err(start_error)?;
        let handle = runtime.handle().clone();

        let (stop, stopped) = oneshot::channel();
        let body = move || {
            // An error means that the sender was dropped, which is also a request to stop.
            drop(runtime.block_on(stopped));
            runtime.block_on(cluster.cleanups.wait_for_all());
        };
        let thread = std::thread::Builder::new()
            .name("tikv-client".into())
            .spawn(body)
            .map_err(start_error)?;

        Ok(Self {
            runtime: handle,
            stop: Some(stop),
            thread: Some(thread),
        })
    }

    /// Runs the async operation `job` and returns its result. The calling thread
    /// can belong to another async runtime. It therefore waits on a channel of the standard
    /// library, because tokio's blocking functions would panic there.
    fn run<T: Send + 'static>(
        &self,
        job: impl Future<Output = Result<T>> + Send + 'static,
    ) -> Result<T> {
        let (answer, answered) = mpsc::sync_channel(1);
        self.runtime.spawn(async move {
            // Sending fails only if the caller's thread has died.
            let _ = answer.send(job.await);
        });
        answered
            .recv()
            .expect("an operation of the TiKV client has panicked")
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        drop(self.stop.take());
        if let Some(thread) = self.thread.take() {
            // A panic of the thread has already printed its own message.
            let _ = thread.join();
        }
    }
}

/// The cluster's keys that belong to a namespace. They begin with `keyproof/NAMESPACE` and a zero
/// byte, which no namespace contains.
#[derive(Debug, Clone)]
pub(crate) struct Namespace {
    prefix: Vec<u8>,
}

impl Namespace {
    fn new(keyspace: &[u8], namespace: &str) -> Self {
        let prefix = [keyspace, b"keyproof/", namespace.as_bytes(), &[0]].concat();
        Self { prefix }
    }

    /// Returns the key under which the cluster stores `key`.
    pub(crate) fn key(&self, key: &[u8]) -> Bytes {
        [&self.prefix, key].concat().into()
    }

    /// Removes the prefix of the namespace from a key that the cluster returned.
    pub(crate) fn strip(&self, key: &Bytes) -> Bytes {
        key.slice(self.prefix.len().min(key.len())..)
    }

    /// Removes the prefix of the namespace from the keys that `error` names.
    fn strip_from(&self, mut error: Error) -> Error {
        match &mut error {
            Error::KeyLocked { key } => *key = self.strip(key),
            Error::RangeUnavailable { range, .. } => {
                for bound in [&mut range.start, &mut range.end] {
                    match bound {
                        Bound::Included(key) | Bound::Excluded(key)
                            if key.starts_with(&self.prefix) =>
                        {
                            *key = self.strip(key);
                        }
                        // The region extends beyond the namespace.
                        _ => *bound = Bound::Unbounded,
                    }
                }
            }
            _ => {}
        }
        error
    }

    /// Adds the prefix of the namespace to both ends of a range. Returns the start (included) and
    /// the end (excluded); `None` if no key can be in the range.
    pub(crate) fn range(&self, range: &KeyRange) -> Option<(Bytes, Bytes)> {
        use std::ops::Bound::{Excluded, Included, Unbounded};

        // The cluster refuses a very long bound. A shortened one is still longer than any key, so
        // it selects the same keys.
        let at = |key: &Bytes| self.key(&key[..key.len().min(crate::engine::MAX_KEY_BYTES + 1)]);
        let after = |key: &Bytes| storage::successor(&at(key)).into();

        let from = match &range.start {
            Included(key) => at(key),
            Excluded(key) => after(key),
            Unbounded => self.key(b""),
        };
        let to = match &range.end {
            Included(key) => after(key),
            Excluded(key) => at(key),
            // Replacing the final 0 of the prefix by 1 gives the first key after the namespace.
            Unbounded => [&self.prefix[..self.prefix.len() - 1], &[1]]
                .concat()
                .into(),
        };
        (from < to).then_some((from, to))
    }
}
