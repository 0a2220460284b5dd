//! Engine `tikv`: implements the traits of the crate `storage`.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures_util::FutureExt;
use parking_lot::RwLock;
use percolator::{LOGICAL_BITS, SafePoints, Timestamp};
use proto::tikv::kvrpcpb as kv;
use storage::{
    Batch, Direction, Engine, EngineKind, Entries, Error, KeyRange, Keys, Limits, Op, Reader,
    Result, Snapshots, flatten,
};
use tokio::time::Instant;

use crate::Address;
use crate::client::{Client, WaitLimits};
use crate::cluster::{Peer, backend_error};
use crate::hot_keys::HotKeys;
use crate::pessimistic::PessimisticTransaction;
use crate::retry::Backoff;
use crate::session::Session;
use crate::view::{Fetch, View, failed};
use crate::write::{Commit, CommitOutcome, LockOwner};

/// Longest key in bytes: 4 KiB, plus room for the caller's prefix. TiKV's limit is 8 KiB for the
/// encoded key, which is longer and includes the namespace.
pub const MAX_KEY_BYTES: usize = (4 << 10) + 16;
/// Longest value in bytes: a pair must fit in a reply, which is shorter than 4 MiB.
const MAX_VALUE_BYTES: usize = 3 << 20;
/// Largest batch in bytes. The client keeps it in memory, and must commit it before its locks
/// expire.
pub const MAX_BATCH_BYTES: usize = 8 << 20;
/// Maximum number of keys that a batch may change, including those that its range deletions find.
/// It bounds the memory for a batch of tiny pairs. Others reach [`MAX_BATCH_BYTES`] first.
pub const MAX_BATCH_KEYS: usize = MAX_BATCH_BYTES / 32;
/// Number of different keys on which a transaction with [`WaitLimits`] may conflict. One that keeps
/// finding new conflicts would hold up the rest of its caller's batch.
const MAX_CONFLICTS: usize = 8;

/// The changes of a transaction.
#[derive(Debug, Default)]
pub struct Changes {
    /// The new value of each key; `None` deletes the key.
    pub writes: BTreeMap<Bytes, Option<Bytes>>,
    /// Further keys that must not change between the start of the transaction and its commit.
    pub locks: BTreeSet<Bytes>,
}

impl Changes {
    /// Returns the effect of `batch` on the keys of `reader`. Replaces each range deletion by
    /// deletions of the keys in the range.
    ///
    /// # Errors
    /// [`Error::TooManyKeys`], [`Error::BatchTooLarge`], and the errors of `reader`.
    pub fn of(batch: &Batch, reader: &dyn Reader) -> Result<Self> {
        Self::of_at_most(batch, reader, MAX_BATCH_KEYS)
    }

    /// Works like [`Self::of`], but the range deletions may find only `max_found` keys.
    ///
    /// # Errors
    /// Those of [`Self::of`].
    pub fn of_at_most(batch: &Batch, reader: &dyn Reader, max_found: usize) -> Result<Self> {
        let found_keys = Cell::new(0);
        let found_bytes = Cell::new(0);
        let count = |key: Result<Bytes>| {
            let key = key?;
            found_keys.update(|keys| keys + 1);
            found_bytes.update(|bytes| bytes + key.len());
            check_size(found_keys.get(), max_found, found_bytes.get())?;
            Ok(key)
        };
        let keys = |range: &KeyRange| -> Keys<'static> {
            // Collect the keys, because the iterator refers to local variables.
            let found = reader.scan_keys(range, Direction::Forward).map(count);
            match Result::<Vec<_>>::from_iter(found) {
                Ok(keys) => Box::new(keys.into_iter().map(Ok)),
                Err(error) => Box::new(std::iter::once(Err(error))),
            }
        };

        let changes = Self {
            writes: flatten(batch, keys)?,
            locks: BTreeSet::new(),
        };
        changes.check()?;
        Ok(changes)
    }

    /// Checks that the writes and locks are small enough for one batch.
    ///
    /// # Errors
    /// [`Error::TooManyKeys`], [`Error::BatchTooLarge`].
    pub fn check(&self) -> Result<()> {
        let only_locked = self
            .locks
            .iter()
            .filter(|key| !self.writes.contains_key(*key));
        let keys = self.writes.len() + only_locked.clone().count();

        let sizes = self
            .writes
            .iter()
            .map(|(key, value)| key.len() + value.as_ref().map_or(0, Bytes::len));
        let bytes = sizes.chain(only_locked.map(Bytes::len)).sum();
        check_size(keys, MAX_BATCH_KEYS, bytes)
    }
}

fn check_size(keys: usize, max_keys: usize, bytes: usize) -> Result<()> {
    if keys > max_keys {
        return Err(Error::TooManyKeys { max: max_keys });
    }
    if bytes > MAX_BATCH_BYTES {
        return Err(Error::BatchTooLarge {
            len: bytes,
            max: MAX_BATCH_BYTES,
        });
    }
    Ok(())
}

/// The time limits of an engine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Options {
    /// Time after which [`TikvEngine::connect`] gives up if the cluster does not answer. If it
    /// refuses connections, `connect` fails at once.
    pub connect_timeout: Duration,
    /// Time after which a read or write gives up, for example during leader elections or while
    /// other clients hold locks. The locks of a dead client usually last 3 s, and an election in
    /// TiKV up to 20 s. The search for the outcome of an interrupted commit gets this time again.
    pub timeout: Duration,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            connect_timeout: Duration::from_secs(5),
            timeout: Duration::from_secs(40),
        }
    }
}

/// A namespace of a cluster; see the [crate](crate) for limits and costs. Clones share the
/// connection.
#[derive(Clone)]
pub struct TikvEngine {
    client: Arc<Client>,
    /// Locked exclusively for batches with range deletions: a transaction does not detect keys
    /// that are added to a range after it has read the range.
    ranges: Arc<RwLock<()>>,
    hot_keys: Arc<HotKeys>,
}

impl fmt::Debug for TikvEngine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TikvEngine").field(self.address()).finish()
    }
}

impl TikvEngine {
    /// Connects with the default [`Options`].
    ///
    /// # Errors
    /// [`Error::Unreachable`] if no node answers; [`Error::Backend`] if the address belongs to
    /// another kind of server, or if the cluster refuses transactions.
    pub fn connect(address: &Address) -> Result<Self> {
        Self::connect_with(address, &Options::default())
    }

    /// Connects with the given time limits.
    ///
    /// # Errors
    /// As [`TikvEngine::connect`].
    pub fn connect_with(address: &Address, options: &Options) -> Result<Self> {
        Ok(Self {
            client: Arc::new(Client::connect(address, options)?),
            ranges: Arc::default(),
            hot_keys: Arc::default(),
        })
    }

    /// Returns a clone whose operations and views keep to `limits`.
    #[must_use]
    pub fn with_wait_limits(&self, limits: WaitLimits) -> Self {
        let mut engine = self.clone();
        Arc::make_mut(&mut engine.client).wait_limits = Some(limits);
        engine
    }

    /// Returns the cluster's address.
    pub fn address(&self) -> &Address {
        self.client.cluster.address()
    }

    /// Calls `observer` with the duration of each request that is answered from now on, also in
    /// clones. It runs on the client's thread, and must not block. Only the first call has an
    /// effect.
    pub fn observe_requests(&self, observer: impl Fn(Peer, Duration) + Send + Sync + 'static) {
        let _ = self.client.cluster.observer.set(Box::new(observer));
    }

    /// Waits briefly until the secondary keys of all transactions are committed. If the process
    /// ends earlier, nothing is lost, but other clients must resolve the locks. Dropping the last
    /// clone also waits.
    pub fn finish_commits(&self) {
        let wait = |session: Session| async move {
            session.cluster.cleanups.wait_for_all().await;
            Ok(())
        };
        let _ = self.client.run(wait);
    }

    /// Returns how far the safe point of garbage collection lies behind the cluster's time. If it
    /// was never set, that is the time since 1970.
    ///
    /// # Errors
    /// [`Error::Unreachable`].
    pub fn safe_point_age(&self) -> Result<Duration> {
        self.client.run(|session| async move {
            let safe_point_ms = session.safe_point().await?.physical_ms();
            let now_ms = session
                .cluster
                .timestamp(session.until)
                .await?
                .physical_ms();
            Ok(Duration::from_millis(now_ms.saturating_sub(safe_point_ms)))
        })
    }

    /// Returns the current content of the namespace.
    ///
    /// # Errors
    /// [`Error::Unreachable`].
    pub fn view(&self) -> Result<View> {
        let asked_at = Some(SystemTime::now());
        let now = self
            .client
            .run(|session| async move { session.cluster.timestamp(session.until).await });
        Ok(View {
            asked_at,
            ..self.view_at(now?)
        })
    }

    /// Returns the content of the namespace at a timestamp that the cluster has issued.
    pub fn view_at(&self, at: Timestamp) -> View {
        View {
            client: Arc::clone(&self.client),
            at,
            unix_offset_ms: self.client.cluster.unix_offset_ms(),
            asked_at: None,
        }
    }

    /// Returns the id of the region that contained `key` at the last request; `None` if it is
    /// unknown. Sends no request.
    pub fn known_region(&self, key: &[u8]) -> Option<u64> {
        self.client
            .routes
            .known_region(&self.client.namespace.key(key))
    }

    /// Runs `decide` on the current content, commits the changes that it returns, and returns its
    /// result.
    ///
    /// The first attempt is optimistic. After a conflict, the transaction queues for locks on the
    /// `expected` keys, and runs `decide` again. It does so from the start if one of them has
    /// recently been contended. `decide` may use other keys, which are locked after a further
    /// conflict.
    ///
    /// # Errors
    /// [`Error::Undetermined`] if the outcome is unknown. After [`Error::Contended`],
    /// [`Error::Unreachable`], [`Error::Backend`], and the errors of `decide` and of
    /// [`WaitLimits`], nothing was written.
    pub fn transact<T, E: From<Error>>(
        &self,
        expected: &[Bytes],
        mut decide: impl FnMut(&View) -> std::result::Result<(T, Changes), E>,
    ) -> std::result::Result<T, E> {
        let first_session = self.client.session();
        let mut backoff = Backoff::default();
        let mut attempts = 0;
        let mut conflicts = BTreeSet::new();
        let mut to_lock = BTreeSet::new();
        if self.hot_keys.contains_any(expected) {
            to_lock.extend(expected.iter().cloned());
        }

        loop {
            let mut result = None;
            let mut read_keys = BTreeSet::new();
            let decide_once = |view: &View| -> std::result::Result<Changes, E> {
                let (value, changes) = decide(view)?;
                result = Some(value);
                read_keys.clone_from(&changes.locks);
                if !changes.writes.is_empty() {
                    // Below the safe point, TiKV could miss a conflict with a deletion.
                    view.check_visible()?;
                }
                Ok(changes)
            };

            to_lock.retain(|key: &Bytes| key.len() <= MAX_KEY_BYTES);
            let outcome = if to_lock.is_empty() {
                self.attempt_optimistic(decide_once)?
            } else {
                self.attempt_pessimistic(&to_lock, decide_once)?
            };

            match outcome {
                CommitOutcome::Committed => return Ok(result.expect("`decide` has run")),
                CommitOutcome::Aborted(None) => {}
                CommitOutcome::Aborted(Some(key)) => {
                    let key = self.client.namespace.strip(&key);
                    let was_hot = self.hot_keys.contains_any(std::slice::from_ref(&key));
                    self.hot_keys.insert(key.clone());
                    if conflicts.len() == MAX_CONFLICTS && self.client.wait_limits.is_some() {
                        return Err(Error::KeyLocked { key }.into());
                    }
                    conflicts.insert(key.clone());

                    // The other keys may depend on the data, like a queue's next job. Holding its
                    // lock while we wait for the queue would abort the worker whose turn it is.
                    to_lock = if to_lock.is_empty() && !expected.is_empty() {
                        expected
                            .iter()
                            .cloned()
                            .chain(was_hot.then_some(key))
                            .collect()
                    } else {
                        &read_keys | &conflicts
                    };
                }
            }

            // No new attempt begins after the time limit of the first session.
            attempts += 1;
            let Some(pause) = backoff.next(first_session.until) else {
                return Err(first_session.contended(attempts).into());
            };
            std::thread::sleep(pause);
        }
    }

    fn attempt_optimistic<E: From<Error>>(
        &self,
        decide: impl FnOnce(&View) -> std::result::Result<Changes, E>,
    ) -> std::result::Result<CommitOutcome, E> {
        let began = Instant::now();
        let view = self.view()?;
        let changes = decide(&view)?;
        if changes.writes.is_empty() {
            return Ok(CommitOutcome::Committed);
        }

        let mutations = self.mutations(changes);
        let commit = |session| Commit {
            session,
            owner: LockOwner {
                start_ts: view.at,
                began,
                primary: mutations[0].key.clone(),
                key_count: mutations.len(),
            },
            for_update_ts: None,
            timeout: self.client.timeout,
            mutations,
        };
        Ok(self.client.run(|session| commit(session).run())?)
    }

    /// Locks `keys` before it runs `decide`.
    fn attempt_pessimistic<E: From<Error>>(
        &self,
        keys: &BTreeSet<Bytes>,
        decide: impl FnOnce(&View) -> std::result::Result<Changes, E>,
    ) -> std::result::Result<CommitOutcome, E> {
        let client = &self.client;
        let asked_at = Some(SystemTime::now());
        let cluster_keys = keys.iter().map(|key| client.namespace.key(key)).collect();
        let max_wait = client.max_lock_wait().unwrap_or(client.timeout);

        let begin = |session| PessimisticTransaction::begin(session, cluster_keys, max_wait);
        let begun = match client.run(begin) {
            Err(Error::KeyLocked { .. }) if client.wait_limits.is_none() => None,
            Err(Error::KeyLocked { key }) => {
                self.hot_keys.insert(key.clone());
                return Err(Error::KeyLocked { key }.into());
            }
            result => result?,
        };
        let Some(transaction) = begun else {
            return Ok(CommitOutcome::Aborted(None));
        };
        let contended = transaction.contended.clone();

        let view = View {
            asked_at,
            ..self.view_at(transaction.for_update_ts)
        };
        let outcome = match decide(&view) {
            Ok(mut changes) if !changes.writes.is_empty() => {
                changes.locks.extend(keys.iter().cloned());
                let mutations = self.mutations(changes);
                Ok(client.run(|session| transaction.commit(session, mutations, client.timeout))?)
            }
            nothing_to_write => {
                client.run(|session| transaction.release(session).map(Ok))?;
                nothing_to_write.map(|_| CommitOutcome::Committed)
            }
        };

        // Only now, or the keys could cool down during a long transaction.
        for key in &contended {
            self.hot_keys.insert(client.namespace.strip(key));
        }
        outcome
    }

    /// Returns the mutations of a prewrite, sorted by key. A write replaces a lock on the same key.
    fn mutations(&self, changes: Changes) -> Vec<kv::Mutation> {
        // A key that is too long cannot exist, so it needs no lock.
        let locks = changes
            .locks
            .into_iter()
            .filter(|key| key.len() <= MAX_KEY_BYTES);
        let mut all: BTreeMap<_, _> = locks
            .map(|key| (key, (kv::Op::Lock, Bytes::new())))
            .collect();
        all.extend(changes.writes.into_iter().map(|(key, value)| match value {
            Some(value) => (key, (kv::Op::Put, value)),
            None => (key, (kv::Op::Del, Bytes::new())),
        }));

        let mutation = |(key, (op, value)): (Bytes, (kv::Op, _))| kv::Mutation {
            op: op.into(),
            key: self.client.namespace.key(&key),
            value,
            ..kv::Mutation::default()
        };
        all.into_iter().map(mutation).collect()
    }

    /// Checks that this program may collect the garbage of the cluster.
    ///
    /// # Errors
    /// [`Error::Unreachable`]; [`Error::Backend`] if TiDB uses the cluster. The placement driver
    /// knows only one collector, and only TiDB knows which versions its transactions still need.
    pub fn check_collector(&self) -> Result<()> {
        let (keyspace, _) = self.client.all_keys();
        for prefix in BTreeSet::from([Bytes::new(), keyspace]) {
            let has_tidb = self
                .client
                .run(|session| async move { session.has_tidb(&prefix).await })?;
            if has_tidb {
                return Err(backend_error(
                    &"TiDB uses this cluster, and removes old versions itself: start without --store-gc",
                ));
            }
        }
        Ok(())
    }

    /// Allows the cluster to remove the versions that were replaced more than `age` ago, in all
    /// namespaces and of all other applications. First resolves the locks of older
    /// transactions, because their outcome could not be found afterwards.
    ///
    /// With API version 2, it resolves only the locks in the default keyspace, so the cluster must
    /// not have data in other keyspaces.
    ///
    /// # Errors
    /// As [`Self::check_collector`]; [`Error::Contended`] if such an old transaction is still
    /// running; [`Error::Backend`] for a lock of an unknown type.
    pub fn collect_garbage(&self, age: Duration) -> Result<()> {
        self.check_collector()?;

        // Other services may keep the safe point below the wanted one.
        let now_ms = self.view()?.at.physical_ms();
        let wanted = Timestamp(now_ms.saturating_sub(age.as_millis() as u64) << LOGICAL_BITS);
        let lowest = self.client.run(|session| async move {
            session
                .hold_safe_point(SafePoints::COLLECTOR, wanted, i64::MAX)
                .await
        })?;
        let safe_point = wanted.min(lowest);

        // Resolve the old locks region by region. Only then may the safe point move.
        let (mut next, end) = self.client.all_keys();
        loop {
            next = self
                .client
                .run(|session| async move { session.resolve_old_locks(&next, safe_point).await })?;
            if next.is_empty() || (!end.is_empty() && next >= end) {
                break;
            }
        }

        self.client
            .run(|session| async move { session.set_safe_point(safe_point).await })
    }
}

impl Reader for TikvEngine {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.view()?.get(key)
    }

    fn multi_get(&self, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>> {
        if keys.is_empty() {
            Ok(Vec::new())
        } else {
            self.view()?.multi_get(keys)
        }
    }

    fn scan(&self, range: &KeyRange, direction: Direction) -> Entries<'_> {
        match self.view() {
            Ok(view) => Box::new(view.walk(range, direction, Fetch::Pairs)),
            Err(error) => failed(error),
        }
    }

    fn scan_keys(&self, range: &KeyRange, direction: Direction) -> Keys<'_> {
        match self.view() {
            Ok(view) => Box::new(
                view.walk(range, direction, Fetch::KeysOnly)
                    .map(|pair| pair.map(|(key, _)| key)),
            ),
            Err(error) => failed(error),
        }
    }
}

impl Engine for TikvEngine {
    fn kind(&self) -> EngineKind {
        EngineKind::Tikv
    }

    fn limits(&self) -> Limits {
        Limits {
            key_bytes: MAX_KEY_BYTES,
            value_bytes: MAX_VALUE_BYTES,
            batch_bytes: MAX_BATCH_BYTES,
            batch_keys: MAX_BATCH_KEYS,
        }
    }

    /// # Errors
    /// Those of [`Engine::write`]. Nothing was written after [`Error::TooManyKeys`],
    /// [`Error::Contended`] and [`Error::Unreachable`]; the outcome is unknown after
    /// [`Error::Undetermined`].
    fn write(&self, batch: &Batch) -> Result<()> {
        self.limits().check(batch)?;
        if batch.is_empty() {
            return Ok(());
        }

        let deletes_range = |op: &Op| matches!(op, Op::DeleteRange { .. });
        let _exclusive;
        let _shared;
        if batch.ops().iter().any(deletes_range) {
            _exclusive = self.ranges.write();
        } else {
            _shared = self.ranges.read();
        }

        self.transact(&[], |view| Ok(((), Changes::of(batch, view)?)))
    }
}

impl Snapshots for TikvEngine {
    fn snapshot(&self) -> Result<Box<dyn Reader + Send + Sync>> {
        Ok(Box::new(self.view()?))
    }
}
