//! The state machine: applies the log to a storage engine.
//!
//! # What it guarantees
//!
//! Two machines that apply the same log hold the same bytes after each entry: commands are pure,
//! time comes with the entries, and limits are fixed. The data, the last applied entry, the
//! sessions, the time, the configuration and a hash of all changes go into the engine in one batch,
//! so they are consistent with each other after a crash.
//!
//! # Limits
//!
//! The state machine does not sync the engine, because the log is durable. The caller must sync the
//! engine before it deletes entries from the log.

use std::sync::Arc;

use bytes::{BufMut, Bytes};
use commands::clock::StoreTime;
use commands::{LocalState, Overlay, keyspace};
use raft::{Configuration, Entry, Index, LogId, NodeId, Payload, SnapshotMeta};
use resp::Reply;
use storage::{Batch, Durability, Op, Reader, Snapshots};

use crate::attest::{AttestRequest, Attestation, MAX_ATTESTED_BYTES, RecentClaims};
use crate::backlog;
use crate::changes::Changes;
use crate::codec::{Decoder, Malformed, configuration, put_configuration};
use crate::executor::{self, Bounds, Effects, ExecutionContext};
use crate::record::{Body, Record, Request, RequestId};
use crate::region::Epoch;
use crate::registry::Registry;
use crate::sessions::Sessions;
use crate::snapshot::Snapshot;
use crate::space::without_overwritten;
use crate::state_hash::state_hash;
use crate::stream::StreamError;
use crate::version::Version;
use crate::watches::KnownWatches;

/// A storage engine that can hold the replicated state. It accepts writes before they are durable,
/// and offers snapshots for readers.
pub trait StateEngine: Durability + Snapshots {}

impl<T: Durability + Snapshots> StateEngine for T {}

/// Number of bytes that even a long request may read and still count as cheap.
const MAX_CHEAP_READ_BYTES: usize = 1 << 20;
/// Number of bytes that the reading commands of waiting log entries may read together. Further
/// expensive ones get an error.
const MAX_READ_FOR_REPLIES: usize = 64 << 20;
/// The key under which the state machine stores its own values. No user's key begins with this
/// byte.
pub(crate) const APPLY_STATE_KEY: &[u8] = b"m";
/// Number of the basic encoding of log entries and snapshots. Servers with different numbers cannot
/// be members of the same cluster. Additions to the encoding do not change this number: they depend
/// on [`StateMachine::version`].
pub const FORMAT: u8 = 5;

/// Maximum number of expired keys that one log entry removes.
const MAX_EXPIRED: usize = 1000;
/// Estimate of the bytes that the removal of [`MAX_EXPIRED`] keys reads. It limits the number of
/// such entries in one step.
const EXPIRY_READ_BYTES: usize = 8 << 20;
/// Number of bytes that a range deletion of a TiKV client counts towards the size of a step. All
/// other reads and changes in the step are compared with each deleted range, so the time of a step
/// grows with the square of their number.
const RANGE_DELETION_BYTES: usize = 1 << 20;
/// Number of bytes that a request about attestation counts towards the size of a step. Hashing a
/// byte takes longer than reading it.
const ATTESTATION_BYTES: usize = 8 * MAX_ATTESTED_BYTES;

/// The state machine has failed, so this server must stop.
#[derive(Debug, thiserror::Error)]
pub enum StateMachineError {
    /// The storage engine failed.
    #[error("the state machine's engine failed: {0}")]
    Engine(#[from] storage::Error),
    /// The execution of a command failed, possibly only on this server.
    #[error("a command could not be executed: {0}")]
    Command(#[from] commands::Error),
    /// The engine or the log contains bytes that this version cannot decode.
    #[error("cannot decode the {what}: {source}")]
    Malformed {
        /// Description of the data that could not be decoded.
        what: &'static str,
        /// The decoder's error.
        source: Malformed,
    },
    /// A received snapshot is incomplete or damaged.
    #[error(transparent)]
    Snapshot(#[from] StreamError),
    /// The cluster version is newer than the release of this server.
    #[error("the cluster version is {0}, but this node runs an older release; upgrade the node")]
    TooOld(Version),
    /// This server's state differs from the leader's state.
    #[error(
        "the state of this node after log entry {index} differs from the state of the leader; remove this node from the cluster and add a new one with an empty data directory"
    )]
    Diverged {
        /// Index of the entry at which the difference was noticed.
        index: u64,
    },
}

pub(crate) fn malformed(what: &'static str) -> impl Fn(Malformed) -> StateMachineError {
    move |source| StateMachineError::Malformed { what, source }
}

/// The result of a request that one of this server's clients sent.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Applied {
    pub(crate) origin: RequestId,
    /// The replies to the commands, in order.
    pub(crate) replies: Vec<Reply>,
}

/// The results of applied entries, for the clients that wait for them.
#[derive(Debug, Default)]
pub(crate) struct ApplyResults {
    /// The results of requests that this server's clients sent.
    pub(crate) requests: Vec<Applied>,
    /// The sequence numbers and encoded replies of this server's requests that the leader has
    /// executed.
    pub(crate) executed: Vec<(u64, Bytes)>,
    /// The sequence numbers of this server's requests that were refused because of the backlog.
    pub(crate) refused: Vec<u64>,
    /// For each entry with [`Body::Changes`]: its id, and whether the changes were applied.
    pub(crate) changes: Vec<(LogId, bool)>,
    /// Number of [`Body::Advance`] entries that could not remove all expired keys.
    pub(crate) unfinished_expiries: usize,
    /// Number of bytes that the commands of all requests read.
    read_bytes: usize,
}

impl ApplyResults {
    /// Adds the result of a request about attestation. `awaited` is its id if a client of this
    /// server waits for the reply.
    fn attested(&mut self, awaited: Option<RequestId>, reply: Reply) {
        self.read_bytes += ATTESTATION_BYTES;
        let replies = vec![reply];
        self.requests
            .extend(awaited.map(|origin| Applied { origin, replies }));
    }
}

/// The metadata that the state machine stores in addition to the users' data.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ApplyState {
    /// The cluster version.
    pub(crate) version: Version,
    pub(crate) applied: LogId,
    /// The configuration at the last applied entry.
    pub(crate) configuration: Configuration,
    /// The time at the last applied entry. Its steady time never decreases.
    time: StoreTime,
    /// Hash of all changes to the state so far.
    hash: u64,
    /// Index of the last applied log entry that compares the servers' hashes ([`Body::Check`]),
    /// and the value of `hash` at this entry.
    noted: (Index, u64),
    pub(crate) sessions: Sessions,
    /// True while commands that add data are refused because of the memory limit.
    pub(crate) is_full: bool,
    /// The work of the latest expensive requests in bytes: see the module `backlog`.
    pub(crate) backlog: u64,
}

/// The replicated state machine: applies log entries to a storage engine.
pub struct StateMachine {
    pub(crate) engine: Arc<dyn StateEngine>,
    pub(crate) apply_state: ApplyState,
    /// Addresses and versions of all members, as stored in the engine.
    pub(crate) registry: Arc<Registry>,
    /// The epoch of the cluster's region, as stored in the engine.
    pub(crate) epoch: Epoch,
    /// The state of attestation, as stored in the engine.
    pub(crate) attestation: Arc<Attestation>,
    pub(crate) claims: RecentClaims,
    /// The state of the commands that exists only on this server.
    pub(crate) local: Arc<LocalState>,
    pub(crate) evicted_keys: u64,
    pub(crate) watches: KnownWatches,
    /// The lowest sequence number of this server's requests for which a client may still wait.
    pub(crate) first_awaited: u64,
    pub(crate) bounds: Bounds,
    /// The version of this server's release.
    pub(crate) supported: Version,
    /// Bytes that the reading commands of log entries have read, since no committed entry was left
    /// to apply.
    read_for_replies: usize,
}

impl std::fmt::Debug for StateMachine {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Machine")
            .field("apply_state", &self.apply_state)
            .finish_non_exhaustive()
    }
}

impl StateMachine {
    /// Opens the state machine that is stored in `engine`. If the engine is empty, the members are
    /// `founders`, the initial members of the cluster.
    ///
    /// # Errors
    /// Errors of the engine, and data of a version that cannot be read.
    pub fn open(
        engine: Arc<dyn StateEngine>,
        founders: &Configuration,
    ) -> Result<Self, StateMachineError> {
        let apply_state = match engine.latest().get(APPLY_STATE_KEY)? {
            Some(bytes) => {
                ApplyState::decode(bytes).map_err(malformed("state machine's metadata"))?
            }
            None => ApplyState {
                configuration: founders.clone(),
                ..ApplyState::default()
            },
        };
        let registry = Registry::load(engine.latest())?;
        let epoch = Epoch::load(engine.latest())?;
        let local = LocalState::load(engine.latest())?;
        Ok(Self {
            attestation: Arc::new(Attestation::load(engine.latest())?),
            claims: RecentClaims::new(),
            engine,
            apply_state,
            registry: Arc::new(registry),
            epoch,
            local: Arc::new(local),
            watches: KnownWatches::default(),
            evicted_keys: 0,
            first_awaited: 0,
            bounds: Bounds::default(),
            supported: Version::of_release(env!("CARGO_PKG_VERSION")),
            read_for_replies: 0,
        })
    }

    /// Returns the storage engine that holds the state. Installing a snapshot replaces the engine.
    #[must_use]
    pub fn engine(&self) -> &Arc<dyn StateEngine> {
        &self.engine
    }

    /// Returns the id of the last applied entry.
    #[must_use]
    pub fn applied(&self) -> LogId {
        self.apply_state.applied
    }

    /// Returns the cluster version at the last applied entry. A server must not use log entries,
    /// messages or storage formats of a newer version.
    #[must_use]
    pub fn version(&self) -> Version {
        self.apply_state.version
    }

    /// Fails if this server's release is too old for the cluster `version`.
    pub(crate) fn check_version(&self, version: Version) -> Result<(), StateMachineError> {
        if version > self.supported {
            return Err(StateMachineError::TooOld(version));
        }
        Ok(())
    }

    /// Returns the members of the cluster at the last applied entry.
    #[must_use]
    pub fn configuration(&self) -> &Configuration {
        &self.apply_state.configuration
    }

    /// Returns the addresses and versions of all members at the last applied entry.
    #[must_use]
    pub fn registry(&self) -> &Arc<Registry> {
        &self.registry
    }

    /// Returns the region's epoch at the last applied entry.
    #[must_use]
    pub fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// Returns the time at the last applied entry. Keys whose expiry time is earlier do not exist
    /// any more.
    #[must_use]
    pub fn time(&self) -> StoreTime {
        self.apply_state.time
    }

    /// Returns a hash of all changes to the state so far. It is equal on all servers that have
    /// applied the same entries.
    #[must_use]
    pub fn hash(&self) -> u64 {
        self.apply_state.hash
    }

    /// Returns the index of the last applied log entry that compares the servers' hashes
    /// ([`Body::Check`]), and the state's hash at this entry.
    pub(crate) fn noted(&self) -> (Index, u64) {
        self.apply_state.noted
    }

    pub(crate) fn was_applied(&self, node: NodeId, boot: u64, sequence: u64) -> bool {
        self.apply_state.sessions.was_applied(node, boot, sequence)
    }

    /// Returns the stored expiry time of the key that expires first, or `None` if no key expires.
    ///
    /// # Errors
    /// Errors of the engine.
    pub(crate) fn next_expiry(&self) -> Result<Option<u64>, StateMachineError> {
        Ok(keyspace::next_expiry(
            self.engine.latest(),
            self.apply_state.time,
        )?)
    }

    /// Returns true if so many keys are expired at the time `now` that one [`Body::Advance`] would
    /// not remove all of them. This is as much work as the removal, because the number of
    /// chunks of each value counts.
    pub(crate) fn has_many_expired(&self, now: StoreTime) -> Result<bool, StateMachineError> {
        self.expire(self.engine.latest(), now, &mut Batch::new())
    }

    /// Appends the deletions of one [`Body::Advance`] at the time `now` to `batch`. Returns true if
    /// further keys are expired.
    pub(crate) fn expire(
        &self,
        reader: &dyn Reader,
        now: StoreTime,
        batch: &mut Batch,
    ) -> Result<bool, StateMachineError> {
        let max_bytes = keyspace::EXPIRY_STEP_BYTES;
        Ok(keyspace::expire_due(reader, now, MAX_EXPIRED, max_bytes, batch)?.has_more)
    }

    /// Applies committed entries, of which the first must follow the last applied entry. Stops
    /// early once the commands have read and written `batch_bytes` bytes. Returns the number of
    /// applied entries, and their results for clients. The results contain replies only to requests
    /// that clients have sent to server `node` since its latest start, which has the number
    /// `boot`.
    ///
    /// # Errors
    /// After an error, no entry was applied, and the state machine must not be used before
    /// [`StateMachine::reload`].
    pub(crate) fn apply(
        &mut self,
        entries: &[Entry],
        node: NodeId,
        boot: u64,
        batch_bytes: usize,
    ) -> Result<(usize, ApplyResults), StateMachineError> {
        let engine = Arc::clone(&self.engine);
        let mut overlay = Overlay::new(engine.latest());
        let mut batch = Batch::new();
        let mut results = ApplyResults::default();
        let (mut applied, mut bytes) = (0, 0);
        for entry in entries {
            let before = batch.len();
            self.apply_one(entry, (node, boot), &overlay, &mut batch, &mut results)?;
            let changes = &batch.ops()[before..];
            self.apply_state.hash = state_hash(self.apply_state.hash, entry.id, changes);
            overlay.apply(changes);
            self.local.record(changes);
            self.watches.touch(changes);
            self.apply_state.applied = entry.id;
            applied += 1;
            bytes += changes.iter().map(keyspace::op_bytes).sum::<usize>();
            if bytes + backlog::work_for_items(batch.len()) + results.read_bytes >= batch_bytes {
                break;
            }
        }
        if applied == entries.len() {
            self.read_for_replies = 0;
        }
        batch.put(APPLY_STATE_KEY, self.apply_state.encode());
        engine.submit(&batch).or_else(|error| match error {
            storage::Error::DiskFull { .. } => engine.submit(&without_overwritten(&batch)),
            error => Err(error),
        })?;
        engine.commit()?;
        Ok((applied, results))
    }

    /// Reloads the state from the engine. Called after the engine has refused a batch.
    pub(crate) fn reload(&mut self) -> Result<(), StateMachineError> {
        let kept = (self.bounds.read_replies, self.supported);
        *self = Self::open(Arc::clone(&self.engine), &self.apply_state.configuration)?;
        (self.bounds.read_replies, self.supported) = kept;
        Ok(())
    }

    /// Returns the changes that `request` would make if it were applied now, and its work in bytes.
    /// With an `allowance`, stops soon after that much work.
    pub(crate) fn dry_run(&self, request: &Request, allowance: Option<usize>) -> (Batch, usize) {
        let (reader, mut batch) = (self.engine.latest(), Batch::new());
        let mut bounds = allowance.map_or(self.bounds, |bytes| self.bounds.within(bytes));
        bounds.counts_blind_writes = true;
        let execution = self.apply_state.execution_context(&self.local);
        // An error occurs again when the request is applied, and is handled then.
        let effects = executor::apply(request, reader, execution, bounds, false, &mut batch);
        (batch, effects.map_or(0, |effects| effects.work))
    }

    /// Returns the time that the state will have after `entries`.
    pub(crate) fn time_after<'a>(&self, entries: impl Iterator<Item = &'a Entry>) -> StoreTime {
        let mut apply_state = self.apply_state.clone();
        for entry in entries.filter(|entry| entry.id.index > self.apply_state.applied.index) {
            if let Payload::Command(command) = &entry.payload
                && let Ok(record) = Record::decode(command)
            {
                apply_state.pass(record.stamp_ms);
                if let Body::ClockOffset(ms) = record.body {
                    apply_state.time.offset_ms = ms;
                }
            }
        }
        apply_state.time
    }

    fn apply_one(
        &mut self,
        entry: &Entry,
        server: (NodeId, u64),
        reader: &dyn Reader,
        batch: &mut Batch,
        results: &mut ApplyResults,
    ) -> Result<(), StateMachineError> {
        let command = match &entry.payload {
            Payload::Noop => return Ok(()),
            Payload::Configuration(configuration) => {
                self.reconfigure(configuration, batch);
                return Ok(());
            }
            Payload::Command(command) => command,
        };
        let record = Record::decode(command).map_err(malformed("log entry"))?;
        self.apply_state.pass(record.stamp_ms);
        match record.body {
            Body::Advance => {
                self.apply_state.backlog = 0;
                if self.expire(reader, self.apply_state.time, batch)? {
                    results.unfinished_expiries += 1;
                    results.read_bytes += EXPIRY_READ_BYTES;
                }
            }
            Body::Check { at, noted } => self.check_hash(entry.id.index, at, noted)?,
            Body::Attest(prefix, id, members) => self.set_prefix(prefix, id, members, batch),
            Body::Evict(eviction) => self.evict(&eviction, reader, batch)?,
            Body::Upgrade(version) => {
                self.check_version(version)?;
                self.apply_state.version = self.apply_state.version.max(version);
            }
            Body::ClockOffset(ms) => {
                self.apply_state.time.offset_ms = ms;
                // `kvs-admin dump` needs the offset to convert expiry times.
                self.apply_state.time.save(batch);
            }
            Body::Announce(node, member) => {
                Arc::make_mut(&mut self.registry).announce(node, member, batch);
            }
            Body::Request(origin, request) => {
                if self.apply_state.sessions.admit(&origin) {
                    let is_own = (origin.node, origin.boot) == server;
                    let awaited =
                        (is_own && origin.sequence >= self.first_awaited).then_some(origin);
                    match AttestRequest::decode(&request) {
                        None => self.request(entry, &request, awaited, reader, batch, results)?,
                        Some(request) => {
                            let reply =
                                self.attest(request, (origin.node, entry.id.index), reader, batch)?;
                            results.attested(awaited, reply);
                        }
                    }
                }
            }
            Body::Executed(origin, executed) => {
                if self.apply_state.sessions.admit(&origin) {
                    batch.extend(executed.batch);
                    executed
                        .watches
                        .iter()
                        .for_each(|&id| self.watches.remove(id));
                    if (origin.node, origin.boot) == server {
                        results.executed.push((origin.sequence, executed.replies));
                    }
                }
            }
            Body::Changes(changes) => self.change(entry.id, &changes, batch, results),
        }
        Ok(())
    }

    /// Applies a [`Body::Changes`] in the entry `id`, unless the leader or the region has changed
    /// since the changes were computed.
    fn change(
        &mut self,
        id: LogId,
        changes: &Changes,
        batch: &mut Batch,
        results: &mut ApplyResults,
    ) {
        let is_current = id.term == changes.term && self.epoch == changes.epoch;
        if is_current {
            for op in changes.batch.ops() {
                if matches!(op, Op::DeleteRange { .. }) {
                    results.read_bytes += RANGE_DELETION_BYTES;
                }
                batch.push(op.clone());
            }
        }
        results.changes.push((id, is_current));
    }

    /// Applies a [`Body::Check`] in the entry `index`. `noted` is the leader's hash at entry `at`.
    fn check_hash(&mut self, index: Index, at: Index, noted: u64) -> Result<(), StateMachineError> {
        // Compare only if this server's previous check is also entry `at`.
        if at == self.apply_state.noted.0 && noted != self.apply_state.noted.1 {
            return Err(StateMachineError::Diverged { index });
        }
        self.apply_state.noted = (index, self.apply_state.hash);
        Ok(())
    }

    fn reconfigure(&mut self, configuration: &Configuration, batch: &mut Batch) {
        self.apply_state.configuration = configuration.clone();
        self.epoch.configuration += 1;
        self.epoch.put(batch);
        if !configuration.is_joint() {
            Arc::make_mut(&mut self.registry).retain(configuration, batch);
        }
        self.change_attestation(batch, |_| {});
    }

    /// Executes the request in `entry`. `awaited` is its id if a client of this server waits for
    /// the replies.
    fn request(
        &mut self,
        entry: &Entry,
        request: &Request,
        awaited: Option<RequestId>,
        reader: &dyn Reader,
        batch: &mut Batch,
        results: &mut ApplyResults,
    ) -> Result<(), StateMachineError> {
        let (allowance, before) = (backlog::allowance(entry.size()), batch.len());
        let is_limited = self.apply_state.backlog >= backlog::MAX_BYTES;
        let known_work = backlog::work_for_arguments(request);
        if is_limited && known_work >= allowance {
            results.refused.extend(awaited.map(|id| id.sequence));
            return Ok(());
        }
        let mut bounds = if is_limited {
            self.bounds.within(allowance)
        } else {
            self.bounds
        };
        // Only this server executes the reading commands, so they are not part of the backlog, and
        // need a limit of their own.
        if self.read_for_replies >= MAX_READ_FOR_REPLIES {
            bounds.read_by_reads = bounds.read_by_reads.min(allowance);
        }
        let execution = self.apply_state.execution_context(&self.local);
        let watched = executor::watch(request, reader, execution, bounds, |keys, context| {
            self.watches.add(entry.id.index, keys, context)
        });
        let effects = match watched.transpose()? {
            Some(effects) => effects,
            None => executor::apply(request, reader, execution, bounds, awaited.is_some(), batch)?,
        };
        results.read_bytes += effects.read_bytes + known_work;
        self.read_for_replies += effects.read_bytes.saturating_sub(effects.work);
        let work = effects.work + known_work;
        if work >= allowance {
            if is_limited {
                batch.truncate(before);
                results.refused.extend(awaited.map(|id| id.sequence));
                return Ok(());
            }
            self.apply_state.backlog += work as u64;
        }
        if let Some(origin) = awaited {
            let replies = effects.replies;
            results.requests.push(Applied { origin, replies });
        }
        Ok(())
    }

    /// Executes a request that only reads, on the applied state at the time `now`. A large request
    /// gets only the replies to its first commands.
    ///
    /// # Errors
    /// Errors of the engine.
    pub(crate) fn read(
        &self,
        request: &Request,
        now: StoreTime,
    ) -> Result<Effects, StateMachineError> {
        let execution = ExecutionContext {
            now,
            ..self.apply_state.execution_context(&self.local)
        };
        executor::read(request, self.engine.latest(), execution, self.bounds)
    }

    /// Like [`Self::read`], but returns `None` if the request scans keys, or reads more than
    /// [`backlog::allowance`] for its size.
    pub(crate) fn read_if_cheap(
        &self,
        request: &Request,
        now: StoreTime,
    ) -> Result<Option<Effects>, StateMachineError> {
        let scans = |args: &Vec<Bytes>| {
            let command = commands::Command::parse(args);
            command.is_ok_and(|command| matches!(command.name(), "KEYS" | "RANDOMKEY" | "SCAN"))
        };
        if request.iter().any(scans) {
            return Ok(None);
        }
        let execution = ExecutionContext {
            now,
            ..self.apply_state.execution_context(&self.local)
        };
        let request_bytes = request.iter().flatten().map(Bytes::len).sum();
        let allowance = backlog::allowance(request_bytes).min(MAX_CHEAP_READ_BYTES);
        let bounds = self.bounds.within(allowance);
        let effects = executor::read(request, self.engine.latest(), execution, bounds)?;
        Ok((effects.read_bytes <= allowance).then_some(effects))
    }

    /// Creates a snapshot of the current state, to be sent to another server.
    ///
    /// # Errors
    /// Errors of the engine.
    pub(crate) fn snapshot(&self, id: u64) -> Result<Snapshot, StateMachineError> {
        let meta = SnapshotMeta {
            id,
            last: self.apply_state.applied,
            configuration: self.apply_state.configuration.clone(),
        };
        Ok(Snapshot::new(meta, self.engine.snapshot()?.into()))
    }

    /// Creates a snapshot of the current state, for a backup.
    ///
    /// # Errors
    /// Errors of the engine.
    pub fn export(&self) -> Result<Snapshot, StateMachineError> {
        self.snapshot(0)
    }
}

impl ApplyState {
    pub(crate) fn execution_context<'a>(&self, local: &'a LocalState) -> ExecutionContext<'a> {
        ExecutionContext {
            is_full: self.is_full,
            now: self.time,
            local,
            scripts: None,
            cancellation_token: None,
        }
    }

    /// Advances the steady time to the time of a log entry.
    pub(crate) fn pass(&mut self, stamp_ms: u64) {
        self.time.steady_ms = self.time.steady_ms.max(stamp_ms);
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = vec![FORMAT];
        self.version.encode(&mut out);
        for number in [
            self.applied.term,
            self.applied.index,
            self.time.steady_ms,
            self.time.offset_ms.cast_unsigned(),
            self.backlog,
            self.hash,
            self.noted.0,
            self.noted.1,
        ] {
            out.put_u64_le(number);
        }
        put_configuration(&mut out, &self.configuration);
        self.sessions.encode(&mut out);
        out.put_u8(self.is_full.into());
        out
    }

    pub(crate) fn decode(bytes: Bytes) -> Result<Self, Malformed> {
        let mut decoder = Decoder(bytes);
        if decoder.u8()? != FORMAT {
            return Err(Malformed);
        }
        let apply_state = Self {
            version: Version::decode(&mut decoder)?,
            applied: LogId {
                term: decoder.u64()?,
                index: decoder.u64()?,
            },
            time: StoreTime {
                steady_ms: decoder.u64()?,
                offset_ms: decoder.u64()?.cast_signed(),
            },
            backlog: decoder.u64()?,
            hash: decoder.u64()?,
            noted: (decoder.u64()?, decoder.u64()?),
            configuration: configuration(&mut decoder)?,
            sessions: Sessions::decode(&mut decoder)?,
            is_full: decoder.u8()? != 0,
        };
        decoder.end()?;
        Ok(apply_state)
    }
}

#[cfg(test)]
mod tests;
