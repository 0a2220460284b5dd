//! Runs the TiKV client on a thread with its own async runtime, so that callers can block.

use std::future::Future;
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;

use bytes::Bytes;
use storage::{EngineKind, Error, KeyRange, Result};
use tikv_client::transaction::HeartbeatOption;
use tikv_client::{
    Backoff, CheckLevel, Config, RetryOptions, Timestamp, TransactionClient, TransactionOptions,
};
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout_at};

use crate::failure::{Verdict, of_read};
use crate::{Address, Options};

/// Maximum time for which dropping the client waits for background commits. Clients that read the keys later complete
/// the unfinished commits.
const LINGER: Duration = Duration::from_secs(1);
/// Pause before a failed request is repeated for the first time. Each further pause is twice as long, up to
/// [`LAST_PAUSE`].
const FIRST_PAUSE: Duration = Duration::from_millis(4);
const LAST_PAUSE: Duration = Duration::from_millis(250);
/// A failed write is repeated only if at least this much time of [`Options::patience`] is left. In each attempt, the
/// client waits up to 1.5 s for the locks of other transactions.
const LAST_ATTEMPT: Duration = Duration::from_secs(3);

const PANICKED: &str = "the TiKV client panicked: see the panic message";

/// A connected client. Its thread ends when the client is dropped.
pub(crate) struct Client {
    // Declared before `worker`: dropping this client ends its background tasks, and the worker waits for them.
    tikv: TransactionClient,
    pub(crate) space: Space,
    address: Arc<str>,
    patience: Duration,
    worker: Worker,
}

impl Client {
    /// Connects to the cluster.
    ///
    /// # Errors
    /// [`Error::Unreachable`]; [`Error::Backend`] from a cluster without key spaces.
    pub(crate) fn connect(address: &Address, options: &Options) -> Result<Self> {
        let worker = Worker::start()?;
        let nodes = address.nodes().to_vec();
        let config = Config::default()
            .with_timeout(options.patience.min(Config::default().timeout))
            .with_default_keyspace();
        let connecting = TransactionClient::new_with_config(nodes, config);
        let until = options.connect_patience;
        let text: Arc<str> = address.to_string().into();
        let unreachable = |cause: String| Error::Unreachable {
            address: address.to_string(),
            cause,
        };
        let connected = async move {
            match tokio::time::timeout(until, connecting).await {
                Ok(Ok(client)) => Ok(Ok(client)),
                Ok(Err(error @ tikv_client::Error::KeyspaceNotFound(_))) => Err(backend(&error)),
                Ok(Err(error)) => Ok(Err(error.to_string())),
                Err(_) => Ok(Err(format!("no reply within {until:?}"))),
            }
        };
        let connected = worker.run(connected, || backend(&PANICKED))?;
        Ok(Self {
            tikv: connected.map_err(unreachable)?,
            space: Space::of(address.namespace()),
            address: text,
            patience: options.patience,
            worker,
        })
    }

    /// Returns a [`Session`] for one read or write. The time limit of the session begins now.
    pub(crate) fn session(&self) -> Session {
        Session {
            tikv: self.tikv.clone(),
            address: Arc::clone(&self.address),
            until: Instant::now() + self.patience,
            last_attempt: LAST_ATTEMPT.min(self.patience / 2),
        }
    }

    /// Runs the async operation `job` on the client's thread and waits for its result.
    ///
    /// # Errors
    /// The errors of `job`; [`Error::Backend`] if it panicked.
    pub(crate) fn run<T: Send + 'static>(
        &self,
        job: impl Future<Output = Result<T>> + Send + 'static,
    ) -> Result<T> {
        self.worker.run(job, || backend(&PANICKED))
    }

    /// Runs the async operation `job`, which commits a transaction, on the client's thread and waits for its result.
    ///
    /// # Errors
    /// The errors of `job`; [`Error::Undetermined`] if it panicked.
    pub(crate) fn run_commit<T: Send + 'static>(
        &self,
        session: &Session,
        job: impl Future<Output = Result<T>> + Send + 'static,
    ) -> Result<T> {
        let panicked = || session.undetermined(PANICKED.to_owned());
        self.worker.run(job, panicked)
    }

    /// Asks the cluster for the current timestamp.
    ///
    /// # Errors
    /// [`Error::Unreachable`].
    pub(crate) fn now(&self) -> Result<Timestamp> {
        let session = self.session();
        self.run(async move {
            let ask = || session.tikv.current_timestamp();
            session.persist(ask).await
        })
    }
}

/// The thread that runs the async runtime.
struct Worker {
    runtime: Handle,
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl Worker {
    fn start() -> Result<Self> {
        let cannot = |source| Error::io("start", "the client's thread".as_ref(), source);
        let runtime = Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(cannot)?;
        let handle = runtime.handle().clone();
        let (stop, stopped) = oneshot::channel();
        let body = move || {
            runtime.block_on(async {
                // An error means that the sender was dropped, which is also a request to stop.
                let _ = stopped.await;
                linger().await;
            });
        };
        let thread = std::thread::Builder::new().name("tikv-client".into());
        Ok(Self {
            runtime: handle,
            stop: Some(stop),
            thread: Some(thread.spawn(body).map_err(cannot)?),
        })
    }

    /// Runs the async operation `job` and returns its result, or the error `panicked` if it panics. The calling thread
    /// can belong to another async runtime. It therefore waits on a channel of the standard library, because tokio's
    /// blocking functions would panic there.
    fn run<T: Send + 'static>(
        &self,
        job: impl Future<Output = Result<T>> + Send + 'static,
        panicked: impl FnOnce() -> Error,
    ) -> Result<T> {
        let (answer, answered) = mpsc::sync_channel(1);
        self.runtime.spawn(async move {
            // Sending fails only if the caller's thread has died.
            let _ = answer.send(job.await);
        });
        answered.recv().unwrap_or_else(|_| Err(panicked()))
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

/// Waits until all background tasks are complete, at most [`LINGER`].
async fn linger() {
    let until = Instant::now() + LINGER;
    while Handle::current().metrics().num_alive_tasks() > 0 && Instant::now() < until {
        sleep(Duration::from_millis(1)).await;
    }
}

/// The context of one read or write: the client, the cluster's address for error messages, and the deadline.
#[derive(Clone)]
pub(crate) struct Session {
    pub(crate) tikv: TransactionClient,
    address: Arc<str>,
    pub(crate) until: Instant,
    last_attempt: Duration,
}

impl Session {
    /// Repeats a read until it succeeds.
    ///
    /// # Errors
    /// [`Error::Unreachable`] at the deadline; [`Error::Backend`] for errors that another attempt would not change.
    pub(crate) async fn persist<T, F>(&self, mut attempt: impl FnMut() -> F) -> Result<T>
    where
        F: Future<Output = tikv_client::Result<T>>,
    {
        let mut pauses = Pauses::default();
        let mut last = "no reply before the time limit".to_owned();
        loop {
            match timeout_at(self.until, attempt()).await {
                Ok(Ok(answer)) => return Ok(answer),
                Ok(Err(error)) => match of_read(&error) {
                    Verdict::Again => last = error.to_string(),
                    _ => return Err(backend(&error)),
                },
                Err(_) => return Err(self.unreachable(last)),
            }
            pauses.next().await;
        }
    }

    /// Returns whether there is time for another attempt to write. An attempt that the deadline interrupts has an
    /// unknown outcome.
    pub(crate) fn has_time_to_write(&self) -> bool {
        Instant::now() + self.last_attempt < self.until
    }

    pub(crate) fn unreachable(&self, cause: String) -> Error {
        Error::Unreachable {
            address: self.address.to_string(),
            cause,
        }
    }

    pub(crate) fn undetermined(&self, cause: String) -> Error {
        Error::Undetermined {
            address: self.address.to_string(),
            cause,
        }
    }

    pub(crate) fn contended(&self, attempts: u32) -> Error {
        Error::Contended {
            address: self.address.to_string(),
            attempts,
        }
    }
}

/// The pauses between the attempts of one request. Each pause is twice as long as the one before, up to [`LAST_PAUSE`].
pub(crate) struct Pauses(Duration);

impl Default for Pauses {
    fn default() -> Self {
        Self(FIRST_PAUSE)
    }
}

impl Pauses {
    pub(crate) async fn next(&mut self) {
        sleep(self.step()).await;
    }

    fn step(&mut self) -> Duration {
        let pause = self.0;
        self.0 = (pause * 2).min(LAST_PAUSE);
        pause
    }
}

/// Converts a message of the client or the cluster to an error.
pub(crate) fn backend(message: &dyn std::fmt::Display) -> Error {
    Error::Backend {
        engine: EngineKind::Tikv,
        message: message.to_string(),
    }
}

/// Returns the options for writing. They disable the retries of the TiKV client, in which it could lose a part of a
/// batch.
pub(crate) fn for_writing() -> TransactionOptions {
    short().no_resolve_regions()
}

/// Returns options for short transactions, which need no heartbeat. (The client's heartbeat is a task that sleeps for
/// ten seconds.)
fn short() -> TransactionOptions {
    TransactionOptions::new_optimistic()
        .heartbeat_option(HeartbeatOption::NoHeartbeat)
        // Without this option the client panics when a transaction is dropped after an error.
        .drop_check(CheckLevel::None)
}

/// Returns the options for reading. They allow the client one retry, which looks up the region again.
/// [`Session::persist`] makes all further retries. By default, the client would request a reply that is too long ten times.
pub(crate) fn for_reading() -> TransactionOptions {
    let mut retries = RetryOptions::default_optimistic();
    retries.region_backoff = Backoff::no_jitter_backoff(2, 2, 1);
    short().retry_options(retries)
}

/// The cluster's keys that belong to a namespace. They begin with `keyproof/NAMESPACE` and a zero byte, which no
/// namespace contains.
#[derive(Debug, Clone)]
pub(crate) struct Space {
    prefix: Vec<u8>,
    end: Vec<u8>,
}

impl Space {
    fn of(namespace: &str) -> Self {
        let with = |last: &[u8]| [b"keyproof/", namespace.as_bytes(), last].concat();
        Self {
            prefix: with(&[0]),
            end: with(&[1]),
        }
    }

    /// Returns the key under which the cluster stores `key`: the prefix of the namespace, followed by `key`.
    pub(crate) fn key(&self, key: &[u8]) -> Vec<u8> {
        [&self.prefix, key].concat()
    }

    /// Returns the key under which the transaction that began at `start` writes a marker, which later shows whether the
    /// transaction was committed. The key does not belong to the namespace. There are only 256 different marker keys,
    /// so markers take little space, but two concurrent transactions rarely use the same key.
    pub(crate) fn marker(&self, start: u64) -> Vec<u8> {
        // Concurrent timestamps are close to each other. Multiplying by the golden ratio spreads them.
        let place = start.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 56;
        [&self.end, &[place as u8][..]].concat()
    }

    /// Removes the prefix of the namespace from a key that the cluster returned.
    pub(crate) fn strip(&self, key: Vec<u8>) -> Bytes {
        let key = Bytes::from(key);
        key.slice(self.prefix.len().min(key.len())..)
    }

    /// Adds the prefix of the namespace to both ends of a range. Returns the start (included) and the end (excluded);
    /// `None` if no key can be in the range.
    pub(crate) fn range(&self, range: &KeyRange) -> Option<(Vec<u8>, Vec<u8>)> {
        use std::ops::Bound::{Excluded, Included, Unbounded};
        if range.is_empty() {
            return None;
        }
        // In byte order the successor of a key is the key followed by a zero byte.
        let after = |key: &Bytes| [&self.prefix, &key[..], &[0]].concat();
        let from = match &range.start {
            Included(key) => self.key(key),
            Excluded(key) => after(key),
            Unbounded => self.prefix.clone(),
        };
        let to = match &range.end {
            Included(key) => after(key),
            Excluded(key) => self.key(key),
            Unbounded => self.end.clone(),
        };
        (from < to).then_some((from, to))
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Bound;

    use super::*;
    use crate::engine::ATTEMPTS;

    #[test]
    fn pauses_between_retries_take_at_most_half_the_time_limit() {
        let mut pauses = Pauses::default();
        let all: Duration = (0..ATTEMPTS).map(|_| pauses.step()).sum();
        assert!(all <= Options::default().patience / 2, "{all:?}");
    }

    #[test]
    fn panic_in_a_background_task_becomes_an_error() {
        let worker = Worker::start().unwrap();
        let panics = async { panic!("on purpose") };
        let error = worker.run::<()>(panics, || backend(&"nobody knows"));
        let error = error.unwrap_err().to_string();
        assert!(error.contains("nobody knows"), "{error}");
        let next = worker.run(async { Ok(7) }, || backend(&"it does not panic"));
        assert_eq!(next.unwrap(), 7);
    }

    #[test]
    fn namespaces_with_a_common_prefix_do_not_overlap() {
        let (short, long) = (Space::of("a"), Space::of("a/b"));
        let (_, end) = short.range(&KeyRange::all()).unwrap();
        let all = [&b""[..], b"\0", b"\xff\xff"];
        for key in all.map(|key| long.key(key)) {
            assert!(key < short.prefix || key >= end);
        }
        for key in all {
            let whole = short.key(key);
            assert!(whole >= short.prefix && whole < end);
            let marker = short.marker(u64::from_be_bytes([7; 8]));
            assert!(marker >= end && marker != long.marker(7));
            assert_eq!(short.strip(whole), key);
        }
    }

    #[test]
    fn key_ranges_are_converted_to_half_open_ranges() {
        let space = Space::of("a");
        let range = |start, end| space.range(&KeyRange { start, end });
        let key = |text: &'static str| Bytes::from(text);
        let expected =
            |from: &str, to: &str| Some((space.key(from.as_bytes()), space.key(to.as_bytes())));
        let found = range(Bound::Included(key("b")), Bound::Excluded(key("c")));
        assert_eq!(found, expected("b", "c"));
        let found = range(Bound::Excluded(key("b")), Bound::Included(key("c")));
        assert_eq!(found, expected("b\0", "c\0"));
        assert_eq!(
            range(Bound::Included(key("c")), Bound::Excluded(key("b"))),
            None
        );
    }
}
