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
use commands::{LocalState, Overlay, Version, keyspace};
use raft::{Configuration, Entry, Index, LogId, NodeId, Payload, SnapshotMeta};
use resp::Reply;
use storage::{Batch, Durability, Op, Reader, Snapshots};

use crate::attest::{AttestRequest, Attestation, MAX_ATTESTED_BYTES, RecentClaims};
use crate::backlog;
use crate::chain::chain;
use crate::changes::Changes;
use crate::codec::{Decoder, Malformed, configuration, put_configuration};
use crate::decide::{self, Bounds, Decided, Moment};
use crate::record::{Body, Record, Request, RequestId};
use crate::region::{Epoch, Region};
use crate::registry::Registry;
use crate::sessions::Sessions;
use crate::snapshot::Snapshot;
use crate::space::without_overwritten;
use crate::stream::StreamError;
use crate::upgrade::{decode_version, version_byte};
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
pub(crate) const OWN_KEY: &[u8] = b"m";
/// Number of the basic encoding of log entries and snapshots. Servers with different numbers cannot
/// be members of the same cluster. Additions to the encoding do not change this number: they depend
/// on [`Machine::version`].
pub const FORMAT: u8 = 3;

/// Maximum number of milliseconds by which one log entry advances the time at cluster version 0.1.
const MAX_TIME_STEP_MS: u64 = 600_000;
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
pub enum MachineError {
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
    /// This server's state differs from the leader's state.
    #[error(
        "the state of this node after log entry {index} differs from the state of the leader; remove this node from the cluster and add a new one with an empty data directory"
    )]
    Diverged {
        /// Index of the entry at which the difference was noticed.
        index: u64,
    },
}

pub(crate) fn malformed(what: &'static str) -> impl Fn(Malformed) -> MachineError {
    move |source| MachineError::Malformed { what, source }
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
pub(crate) struct Effects {
    /// The results of requests that this server's clients sent.
    pub(crate) requests: Vec<Applied>,
    /// The sequence numbers and encoded replies of this server's requests that the leader has
    /// executed.
    pub(crate) executed: Vec<(u64, Bytes)>,
    /// The sequence numbers of this server's requests that were refused because of the backlog.
    pub(crate) refused: Vec<u64>,
    /// For each entry with [`Body::Changes`]: its id, and whether the changes were applied.
    pub(crate) decided: Vec<(LogId, bool)>,
    /// Number of [`Body::Advance`] entries that could not remove all expired keys.
    pub(crate) unfinished_expiries: usize,
    /// Number of bytes that the commands of all requests read.
    read_bytes: usize,
}

impl Effects {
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
pub(crate) struct MachineMetadata {
    /// The cluster version.
    version: Version,
    pub(crate) applied: LogId,
    /// The configuration at the last applied entry.
    pub(crate) configuration: Configuration,
    /// The time at the last applied entry. Its steady time never decreases.
    time: StoreTime,
    /// See [`Machine::ahead_at_upgrade_ms`].
    ahead_at_upgrade_ms: u64,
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
pub struct Machine {
    pub(crate) engine: Arc<dyn StateEngine>,
    pub(crate) own: MachineMetadata,
    /// Addresses and versions of all members, as stored in the engine.
    pub(crate) registry: Arc<Registry>,
    /// The region of this cluster, as stored in the engine.
    pub(crate) region: Region,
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
    /// Bytes that the reading commands of log entries have read, since no committed entry was left
    /// to apply.
    read_for_replies: usize,
}

impl std::fmt::Debug for Machine {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Machine")
            .field("own", &self.own)
            .finish_non_exhaustive()
    }
}

impl Machine {
    /// Opens the state machine that is stored in `engine`. If the engine is empty, the members are
    /// `founders`, the initial members of the cluster.
    ///
    /// # Errors
    /// Errors of the engine, and data of a version that cannot be read.
    pub fn open(
        engine: Arc<dyn StateEngine>,
        founders: &Configuration,
    ) -> Result<Self, MachineError> {
        let own = match engine.latest().get(OWN_KEY)? {
            Some(bytes) => {
                MachineMetadata::decode(bytes).map_err(malformed("state machine's metadata"))?
            }
            None => MachineMetadata {
                configuration: founders.clone(),
                ..MachineMetadata::default()
            },
        };
        let registry = Registry::load(engine.latest())?;
        let region = Region::load(engine.latest())?;
        let local = LocalState::load(engine.latest())?;
        Ok(Self {
            attestation: Arc::new(Attestation::load(engine.latest())?),
            claims: RecentClaims::new(),
            engine,
            own,
            registry: Arc::new(registry),
            region,
            local: Arc::new(local),
            watches: KnownWatches::default(),
            evicted_keys: 0,
            first_awaited: 0,
            bounds: Bounds::default(),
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
        self.own.applied
    }

    /// Returns the cluster version at the last applied entry. A server must not use log entries,
    /// messages or storage formats of a newer version.
    #[must_use]
    pub fn version(&self) -> Version {
        self.own.version
    }

    /// Returns the members of the cluster at the last applied entry.
    #[must_use]
    pub fn configuration(&self) -> &Configuration {
        &self.own.configuration
    }

    /// Returns the addresses and versions of all members at the last applied entry.
    #[must_use]
    pub fn registry(&self) -> &Arc<Registry> {
        &self.registry
    }

    /// Returns the region's epoch at the last applied entry.
    #[must_use]
    pub fn epoch(&self) -> Epoch {
        self.region.epoch
    }

    /// Returns the time at the last applied entry. Keys whose expiry time is earlier do not exist
    /// any more.
    #[must_use]
    pub fn time(&self) -> StoreTime {
        self.own.time
    }

    /// Returns by how many milliseconds the time of the state was ahead of the leader's wall clock
    /// when the cluster left version 0.1. That version used the wall clock for TiKV's clients,
    /// so their time continues as the steady time minus this number.
    #[must_use]
    pub fn ahead_at_upgrade_ms(&self) -> u64 {
        self.own.ahead_at_upgrade_ms
    }

    /// Returns a hash of all changes to the state so far. It is equal on all servers that have
    /// applied the same entries.
    #[must_use]
    pub fn hash(&self) -> u64 {
        self.own.hash
    }

    /// Returns the index of the last applied log entry that compares the servers' hashes
    /// ([`Body::Check`]), and the state's hash at this entry.
    pub(crate) fn noted(&self) -> (Index, u64) {
        self.own.noted
    }

    pub(crate) fn was_applied(&self, node: NodeId, boot: u64, sequence: u64) -> bool {
        self.own.sessions.was_applied(node, boot, sequence)
    }

    /// Returns the stored expiry time of the key that expires first, or `None` if no key expires.
    ///
    /// # Errors
    /// Errors of the engine.
    pub(crate) fn next_expiry(&self) -> Result<Option<u64>, MachineError> {
        Ok(keyspace::next_expiry(self.engine.latest(), self.own.time)?)
    }

    /// Returns true if so many keys are expired at the time `now` that one [`Body::Advance`] would
    /// not remove all of them. This is as much work as the removal, because the number of
    /// chunks of each value counts.
    pub(crate) fn has_many_expired(&self, now: StoreTime) -> Result<bool, MachineError> {
        self.expire(self.engine.latest(), now, &mut Batch::new())
    }

    /// Appends the deletions of one [`Body::Advance`] at the time `now` to `batch`. Returns true if
    /// further keys are expired.
    pub(crate) fn expire(
        &self,
        reader: &dyn Reader,
        now: StoreTime,
        batch: &mut Batch,
    ) -> Result<bool, MachineError> {
        let max_bytes = match self.own.version {
            Version::V0_1 => usize::MAX,
            _ => keyspace::EXPIRY_STEP_BYTES,
        };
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
    /// [`Machine::reload`].
    pub(crate) fn apply(
        &mut self,
        entries: &[Entry],
        node: NodeId,
        boot: u64,
        batch_bytes: usize,
    ) -> Result<(usize, Effects), MachineError> {
        let engine = Arc::clone(&self.engine);
        let mut overlay = Overlay::new(engine.latest());
        let mut batch = Batch::new();
        let mut effects = Effects::default();
        let (mut applied, mut bytes) = (0, 0);
        for entry in entries {
            let before = batch.len();
            self.apply_one(entry, (node, boot), &overlay, &mut batch, &mut effects)?;
            let changes = &batch.ops()[before..];
            self.own.hash = chain(self.own.hash, entry.id, changes);
            overlay.apply(changes);
            self.local.record(changes);
            self.watches.touch(changes);
            self.own.applied = entry.id;
            applied += 1;
            bytes += changes.iter().map(keyspace::op_bytes).sum::<usize>();
            if bytes + backlog::work_for_items(batch.len()) + effects.read_bytes >= batch_bytes {
                break;
            }
        }
        if applied == entries.len() {
            self.read_for_replies = 0;
        }
        batch.put(OWN_KEY, self.own.encode());
        engine.submit(&batch).or_else(|error| match error {
            storage::Error::DiskFull { .. } => engine.submit(&without_overwritten(&batch)),
            error => Err(error),
        })?;
        engine.commit()?;
        Ok((applied, effects))
    }

    /// Reloads the state from the engine. Called after the engine has refused a batch.
    pub(crate) fn reload(&mut self) -> Result<(), MachineError> {
        let read_replies = self.bounds.read_replies;
        *self = Self::open(Arc::clone(&self.engine), &self.own.configuration)?;
        self.bounds.read_replies = read_replies;
        Ok(())
    }

    /// Returns the changes that `request` would make if it were applied now, and its work in bytes.
    /// With an `allowance`, stops soon after that much work.
    pub(crate) fn dry_run(&self, request: &Request, allowance: Option<usize>) -> (Batch, usize) {
        let (reader, mut batch) = (self.engine.latest(), Batch::new());
        let mut bounds = allowance.map_or(self.bounds, |bytes| self.bounds.within(bytes));
        bounds.counts_blind_writes = true;
        let moment = self.own.moment(&self.local);
        // An error occurs again when the request is applied, and is handled then.
        let decided = decide::apply(request, reader, moment, bounds, false, &mut batch);
        (batch, decided.map_or(0, |decided| decided.work))
    }

    /// Returns the cluster version and the time that the state will have after `entries`.
    pub(crate) fn time_after<'a>(
        &self,
        entries: impl Iterator<Item = &'a Entry>,
    ) -> (Version, StoreTime) {
        let mut own = self.own.clone();
        for entry in entries.filter(|entry| entry.id.index > self.own.applied.index) {
            if let Payload::Command(command) = &entry.payload
                && let Ok(record) = Record::decode(command)
            {
                own.pass(record.stamp_ms);
                match record.body {
                    Body::Upgrade(version) => own.upgrade(version, record.stamp_ms),
                    Body::ClockOffset(ms) => own.time.offset_ms = ms,
                    _ => {}
                }
            }
        }
        (own.version, own.time)
    }

    fn apply_one(
        &mut self,
        entry: &Entry,
        server: (NodeId, u64),
        reader: &dyn Reader,
        batch: &mut Batch,
        effects: &mut Effects,
    ) -> Result<(), MachineError> {
        let command = match &entry.payload {
            Payload::Noop => return Ok(()),
            Payload::Configuration(configuration) => {
                self.reconfigure(configuration, batch);
                return Ok(());
            }
            Payload::Command(command) => command,
        };
        let record = Record::decode(command).map_err(malformed("log entry"))?;
        self.own.pass(record.stamp_ms);
        match record.body {
            Body::Advance => {
                self.own.backlog = 0;
                if self.expire(reader, self.own.time, batch)? {
                    effects.unfinished_expiries += 1;
                    effects.read_bytes += EXPIRY_READ_BYTES;
                }
            }
            Body::Check { at, noted } => self.check_hash(entry.id.index, at, noted)?,
            Body::Attest(prefix, id, members) => self.set_prefix(prefix, id, members, batch),
            Body::Evict(eviction) => self.evict(&eviction, reader, batch)?,
            Body::Upgrade(version) => self.own.upgrade(version, record.stamp_ms),
            Body::ClockOffset(ms) => {
                self.own.time.offset_ms = ms;
                // `kvs-admin dump` needs the offset to convert expiry times.
                self.own.time.save(batch);
            }
            Body::Announce(node, member) => {
                Arc::make_mut(&mut self.registry).announce(node, member, batch);
            }
            Body::Request(origin, request) => {
                if self.own.sessions.admit(&origin) {
                    let is_own = (origin.node, origin.boot) == server;
                    let awaited =
                        (is_own && origin.sequence >= self.first_awaited).then_some(origin);
                    match AttestRequest::decode(&request) {
                        None => self.request(entry, &request, awaited, reader, batch, effects)?,
                        Some(request) => {
                            let reply =
                                self.attest(request, (origin.node, entry.id.index), reader, batch)?;
                            effects.attested(awaited, reply);
                        }
                    }
                }
            }
            Body::Executed(origin, executed) => {
                if self.own.sessions.admit(&origin) {
                    batch.extend(executed.batch);
                    executed
                        .watches
                        .iter()
                        .for_each(|&id| self.watches.remove(id));
                    if (origin.node, origin.boot) == server {
                        effects.executed.push((origin.sequence, executed.replies));
                    }
                }
            }
            Body::Changes(changes) => self.change(entry.id, &changes, batch, effects)?,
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
        effects: &mut Effects,
    ) -> Result<(), MachineError> {
        let is_current = id.term == changes.term && self.region.epoch == changes.epoch;
        if is_current {
            for op in changes.batch.ops() {
                if matches!(op, Op::DeleteRange { .. }) {
                    effects.read_bytes += RANGE_DELETION_BYTES;
                }
                self.region.follow(op)?;
                batch.push(op.clone());
            }
        }
        effects.decided.push((id, is_current));
        Ok(())
    }

    /// Applies a [`Body::Check`] in the entry `index`. `noted` is the leader's hash at entry `at`.
    fn check_hash(&mut self, index: Index, at: Index, noted: u64) -> Result<(), MachineError> {
        // Compare only if this server's previous check is also entry `at`.
        if at == self.own.noted.0 && noted != self.own.noted.1 {
            return Err(MachineError::Diverged { index });
        }
        self.own.noted = (index, self.own.hash);
        Ok(())
    }

    fn reconfigure(&mut self, configuration: &Configuration, batch: &mut Batch) {
        self.own.configuration = configuration.clone();
        self.region.epoch.configuration += 1;
        self.region.put(batch);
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
        effects: &mut Effects,
    ) -> Result<(), MachineError> {
        let (allowance, before) = (backlog::allowance(entry.size()), batch.len());
        let is_limited = self.own.backlog >= backlog::MAX_BYTES;
        let known_work = backlog::work_for_arguments(request);
        if is_limited && known_work >= allowance {
            effects.refused.extend(awaited.map(|id| id.sequence));
            return Ok(());
        }
        let mut bounds = match is_limited {
            true => self.bounds.within(allowance),
            false => self.bounds,
        };
        // Only this server executes the reading commands, so they are not part of the backlog, and
        // need a limit of their own.
        if self.read_for_replies >= MAX_READ_FOR_REPLIES {
            bounds.read_by_reads = bounds.read_by_reads.min(allowance);
        }
        let moment = self.own.moment(&self.local);
        let watched = decide::watch(request, reader, moment, bounds, |keys, context| {
            self.watches.add(entry.id.index, keys, context)
        });
        let decided = match watched.transpose()? {
            Some(decided) => decided,
            None => decide::apply(request, reader, moment, bounds, awaited.is_some(), batch)?,
        };
        effects.read_bytes += decided.read_bytes + known_work;
        self.read_for_replies += decided.read_bytes.saturating_sub(decided.work);
        let work = decided.work + known_work;
        if work >= allowance && self.own.version > Version::V0_1 {
            if is_limited {
                batch.truncate(before);
                effects.refused.extend(awaited.map(|id| id.sequence));
                return Ok(());
            }
            self.own.backlog += work as u64;
        }
        if let Some(origin) = awaited {
            let replies = decided.replies;
            effects.requests.push(Applied { origin, replies });
        }
        Ok(())
    }

    /// Executes a request that only reads, on the applied state at the time `now`. A large request
    /// gets only the replies to its first commands.
    ///
    /// # Errors
    /// Errors of the engine.
    pub(crate) fn read(&self, request: &Request, now: StoreTime) -> Result<Decided, MachineError> {
        let moment = Moment {
            now,
            ..self.own.moment(&self.local)
        };
        decide::read(request, self.engine.latest(), moment, self.bounds)
    }

    /// Like [`Self::read`], but returns `None` if the request scans keys, or reads more than
    /// [`backlog::allowance`] for its size.
    pub(crate) fn read_if_cheap(
        &self,
        request: &Request,
        now: StoreTime,
    ) -> Result<Option<Decided>, MachineError> {
        let scans = |args: &Vec<Bytes>| {
            let command = commands::Command::parse(args);
            command.is_ok_and(|command| matches!(command.name(), "KEYS" | "RANDOMKEY" | "SCAN"))
        };
        if request.iter().any(scans) {
            return Ok(None);
        }
        let moment = Moment {
            now,
            ..self.own.moment(&self.local)
        };
        let request_bytes = request.iter().flatten().map(Bytes::len).sum();
        let allowance = backlog::allowance(request_bytes).min(MAX_CHEAP_READ_BYTES);
        let bounds = self.bounds.within(allowance);
        let decided = decide::read(request, self.engine.latest(), moment, bounds)?;
        Ok((decided.read_bytes <= allowance).then_some(decided))
    }

    /// Creates a snapshot of the current state, to be sent to another server.
    ///
    /// # Errors
    /// Errors of the engine.
    pub(crate) fn snapshot(&self, id: u64) -> Result<Snapshot, MachineError> {
        let meta = SnapshotMeta {
            id,
            last: self.own.applied,
            configuration: self.own.configuration.clone(),
        };
        Ok(Snapshot::new(meta, self.engine.snapshot()?.into()))
    }

    /// Creates a snapshot of the current state, for a backup.
    ///
    /// # Errors
    /// Errors of the engine.
    pub fn export(&self) -> Result<Snapshot, MachineError> {
        self.snapshot(0)
    }
}

impl MachineMetadata {
    pub(crate) fn moment<'a>(&self, local: &'a LocalState) -> Moment<'a> {
        Moment {
            is_full: self.is_full,
            version: self.version,
            now: self.time,
            local,
            scripts: None,
            demand: None,
        }
    }

    /// Advances the steady time to the time of a log entry.
    pub(crate) fn pass(&mut self, stamp_ms: u64) {
        let limit = match (self.version, self.time.steady_ms) {
            (Version::V0_1, now @ 1..) => now.saturating_add(MAX_TIME_STEP_MS),
            _ => u64::MAX,
        };
        self.time.steady_ms = self.time.steady_ms.max(stamp_ms.min(limit));
    }

    fn upgrade(&mut self, version: Version, stamp_ms: u64) {
        if self.version == Version::V0_1 && stamp_ms > 0 {
            self.ahead_at_upgrade_ms = self.time.steady_ms.saturating_sub(stamp_ms);
        }
        self.version = self.version.max(version);
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = vec![version_byte(self.version)];
        for number in [
            self.applied.term,
            self.applied.index,
            self.time.steady_ms,
            self.hash,
            self.noted.0,
            self.noted.1,
        ] {
            out.put_u64_le(number);
        }
        put_configuration(&mut out, &self.configuration);
        self.sessions.encode(&mut out);
        if self.version >= Version::V0_2 {
            out.put_i64_le(self.time.offset_ms);
            out.put_u64_le(self.ahead_at_upgrade_ms);
            out.put_u8(self.is_full.into());
            if self.backlog > 0 {
                out.put_u64_le(self.backlog);
            }
        }
        out
    }

    pub(crate) fn decode(bytes: Bytes) -> Result<Self, Malformed> {
        let mut decoder = Decoder(bytes);
        let mut own = Self {
            version: decode_version(decoder.u8()?)?,
            applied: LogId {
                term: decoder.u64()?,
                index: decoder.u64()?,
            },
            time: StoreTime::at(decoder.u64()?),
            ahead_at_upgrade_ms: 0,
            is_full: false,
            backlog: 0,
            hash: decoder.u64()?,
            noted: (decoder.u64()?, decoder.u64()?),
            configuration: configuration(&mut decoder)?,
            sessions: Sessions::decode(&mut decoder)?,
        };
        if own.version >= Version::V0_2 {
            own.time.offset_ms = decoder.u64()?.cast_signed();
            own.ahead_at_upgrade_ms = decoder.u64()?;
            own.is_full = decoder.u8()? != 0;
            if !decoder.is_empty() {
                own.backlog = decoder.u64()?;
            }
        }
        decoder.end()?;
        Ok(own)
    }
}

#[cfg(test)]
mod tests;
