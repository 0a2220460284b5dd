//! Requests of transactions: reads, the two phases of a commit, and pessimistic locks.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use percolator::{
    Acquire, BatchGet, CheckStatus, Commit, Get, Heartbeat, Intent, Mode, Mutation, Prewrite,
    Refusal, Release, Request, Rollback, Scan, Timestamp,
};
use proto::tikv::kvrpcpb::prewrite_request::PessimisticAction;
use proto::tikv::kvrpcpb::{self as pb, Op};
use replica::Epoch;
use storage::KeyRange;
use tokio::time::Instant;

use super::convert::{ascending, direction, pair, read_at};
use super::failure::Failure;
use super::imitation;
use super::limits::{MAX_CHANGE_BYTES, MAX_REPLY_BYTES};
use super::locking::NewerCommit;
use super::refusal::key_errors;
use super::resolving;
use super::route::{self, Admission};
use super::store::Store;

type Result<T> = std::result::Result<T, Failure>;

/// Maximum time to wait for a lock, even if the client asks for more. Afterwards the client checks
/// whether the lock's owner is still alive.
const MAX_WAIT: Duration = Duration::from_secs(1);

/// Maximum time for which a lock stays valid after the request that has set its lifetime, in
/// milliseconds. TiKV's clients ask for no more.
const MAX_LIFETIME_MS: u64 = 120_000;

/// Maximum number and total size of the secondary keys of an asynchronous commit. Each request that
/// finds the lock on the primary key reads them all.
const MAX_SECONDARIES: usize = 10_000;
const MAX_SECONDARIES_BYTES: usize = 1 << 20;

/// Checks that a request is for this node, and that the region contains `keys`. Returns the epoch
/// of the region.
pub(super) fn admit<'a>(
    store: &Store,
    context: Option<&pb::Context>,
    keys: impl IntoIterator<Item = &'a Bytes>,
) -> Result<Epoch> {
    Ok(Admission::of_keys(store, route::Mode::Transactional, context, keys)?.epoch())
}

pub(super) async fn get(store: &Arc<Store>, request: pb::GetRequest) -> Result<pb::GetResponse> {
    let context = request.context.as_ref();
    let epoch = admit(store, context, [&request.key])?;
    let get = Get {
        at: read_at(request.version, context),
        key: request.key,
    };

    let at = get.at.ts;
    let value = store.read_at(get, at, epoch).await?;
    Ok(pb::GetResponse {
        not_found: value.is_none(),
        value: value.unwrap_or_default(),
        ..pb::GetResponse::default()
    })
}

pub(super) async fn batch_get(
    store: &Arc<Store>,
    request: pb::BatchGetRequest,
) -> Result<pb::BatchGetResponse> {
    let context = request.context.as_ref();
    let epoch = admit(store, context, &request.keys)?;
    let get = BatchGet {
        at: read_at(request.version, context),
        keys: request.keys,
    };

    let at = get.at.ts;
    let pairs = if store.imitates_tikv {
        let need_commit_ts = request.need_commit_ts;
        let get = imitation::TikvBatchGet {
            get,
            need_commit_ts,
        };
        bounded(store.read_at(get, at, epoch).await?.into_iter())?
    } else {
        bounded(store.read_at(get, at, epoch).await?.into_iter().map(pair))?
    };
    Ok(pb::BatchGetResponse {
        pairs,
        ..pb::BatchGetResponse::default()
    })
}

pub(super) async fn scan(store: &Arc<Store>, request: pb::ScanRequest) -> Result<pb::ScanResponse> {
    if request.sample_step > 1 {
        return Err(Failure::Invalid(
            "`sample_step` is not supported: scan all keys".into(),
        ));
    }

    let context = request.context.as_ref();
    let direction = direction(request.reverse);
    let range = ascending(request.start_key, request.end_key, request.reverse);
    let admission = Admission::new(store, route::Mode::Transactional, context)?;
    let scan = Scan {
        range: admission.scan(range, direction)?,
        direction,
        limit: request.limit as usize,
        // If the scan ends for this reason, `bounded` refuses the reply.
        max_key_bytes: MAX_REPLY_BYTES,
        at: read_at(request.version, context),
    };

    let at = scan.at.ts;
    let mut pairs = store.read_at(scan, at, admission.epoch()).await?;
    if request.key_only {
        for pair in &mut pairs {
            pair.value = pair.value.clone().map(|_| Bytes::new());
        }
    }
    Ok(pb::ScanResponse {
        pairs: bounded(pairs.into_iter().map(pair))?,
        ..pb::ScanResponse::default()
    })
}

/// Collects the pairs or locks for a reply. Fails if they do not fit into one reply: clients reject
/// larger replies, and would treat a part of the list as the complete result.
pub(super) fn bounded<T: prost::Message>(items: impl Iterator<Item = T>) -> Result<Vec<T>> {
    let mut bytes = 0;
    let mut collected = Vec::new();
    for item in items {
        bytes += item.encoded_len();
        if bytes > MAX_REPLY_BYTES {
            return Err(Failure::ReplyTooLong);
        }
        collected.push(item);
    }
    Ok(collected)
}

/// Checks a request that locks the keys of `mutations`. Each lock repeats the primary key, so the
/// locks may be much larger than the request.
fn admit_locks(
    store: &Store,
    context: Option<&pb::Context>,
    mutations: &[pb::Mutation],
    primary: &Bytes,
) -> Result<Admission> {
    let keys = mutations.iter().map(|mutation| &mutation.key);
    let admission = Admission::of_keys(store, route::Mode::Transactional, context, keys)?;
    let bytes = mutations.len().saturating_mul(primary.len());
    if bytes > MAX_CHANGE_BYTES {
        return Err(Failure::TooLarge(bytes));
    }
    admission.check_key_of_any_region(primary)?;
    Ok(admission)
}

/// Shortens the lifetime `ttl_ms` of a lock, which counts from `start_ts`, so that it ends at most
/// [`MAX_LIFETIME_MS`] from now.
async fn lifetime_ms(store: &Store, start_ts: u64, ttl_ms: u64) -> Result<u64> {
    if ttl_ms <= MAX_LIFETIME_MS {
        return Ok(ttl_ms);
    }
    let now_ms = store.next_timestamp().await?.physical_ms();
    let age_ms = now_ms.saturating_sub(Timestamp(start_ts).physical_ms());
    Ok(ttl_ms.min(age_ms + MAX_LIFETIME_MS))
}

/// Checks the secondary keys of an asynchronous commit.
fn check_secondaries(admission: &Admission, keys: &[Bytes]) -> Result<()> {
    let count = keys.len();
    let bytes: usize = keys.iter().map(Bytes::len).sum();
    if count > MAX_SECONDARIES || bytes > MAX_SECONDARIES_BYTES {
        return Err(Failure::Invalid(format!(
            "the async commit has {count} secondary keys with {bytes} bytes, the limits are {MAX_SECONDARIES} keys and {MAX_SECONDARIES_BYTES} bytes: commit this transaction without async commit"
        )));
    }
    keys.iter()
        .try_for_each(|key| admission.check_key_of_any_region(key))
}

/// Checks that a prewrite has each key only once. Other requests may repeat a key: tikv-client
/// passes on the keys of the application.
fn check_distinct(mutations: &[Mutation]) -> Result<()> {
    let mut seen = HashSet::with_capacity(mutations.len());
    for Mutation { key, .. } in mutations {
        if !seen.insert(key) {
            return Err(Failure::Invalid(format!(
                "the prewrite has the key {key:?} more than once: send one mutation for each key"
            )));
        }
    }
    Ok(())
}

/// Removes repeated keys. Each repetition could read all versions of the key again, while the
/// request holds its latch.
pub(super) fn distinct(mut keys: Vec<Bytes>) -> Vec<Bytes> {
    let mut seen = HashSet::with_capacity(keys.len());
    keys.retain(|key| seen.insert(key.clone()));
    keys
}

fn intent(mutation: pb::Mutation) -> Result<Mutation> {
    let value = mutation.value;
    route::check_value(&value)?;
    let intent = match Op::try_from(mutation.op) {
        Ok(Op::Put) => Intent::Put(value),
        Ok(Op::Insert) => Intent::Insert(value),
        Ok(Op::Del) => Intent::Delete,
        Ok(Op::Lock) => Intent::Lock,
        Ok(Op::CheckNotExists) => Intent::CheckNotExists,
        _ => {
            let why = format!("operation {} cannot be prewritten", mutation.op);
            return Err(Failure::Invalid(why));
        }
    };
    Ok(Mutation::new(mutation.key, intent))
}

pub(super) async fn prewrite(
    store: &Arc<Store>,
    request: pb::PrewriteRequest,
) -> Result<pb::PrewriteResponse> {
    let context = request.context.as_ref();
    let admission = admit_locks(store, context, &request.mutations, &request.primary_lock)?;

    let mutations = request.mutations.into_iter().map(intent);
    let mut mutations = mutations.collect::<Result<Vec<_>>>()?;
    for (mutation, action) in mutations.iter_mut().zip(&request.pessimistic_actions) {
        mutation.holds_pessimistic_lock = *action == PessimisticAction::DoPessimisticCheck as i32;
    }
    check_distinct(&mutations)?;

    let max_read_ts = Timestamp::ZERO;
    let mode = if request.try_one_pc {
        Mode::OnePhase { max_read_ts }
    } else if request.use_async_commit {
        check_secondaries(&admission, &request.secondaries)?;
        Mode::Async {
            secondaries: request.secondaries,
            max_read_ts,
        }
    } else {
        Mode::TwoPhases
    };
    let prewrite = Prewrite {
        mutations,
        primary: request.primary_lock,
        start_ts: Timestamp(request.start_version),
        ttl_ms: lifetime_ms(store, request.start_version, request.lock_ttl).await?,
        txn_size: request.txn_size,
        min_commit_ts: Timestamp(request.min_commit_ts),
        for_update_ts: Timestamp(request.for_update_ts),
        mode,
    };
    store.check_not_in_future(prewrite.highest_ts()).await?;

    let mut response = pb::PrewriteResponse::default();
    match store.change(prewrite, admission.epoch()).await {
        Ok(done) => {
            if request.try_one_pc {
                response.one_pc_commit_ts = done.committed.unwrap_or_default().0;
            } else if request.use_async_commit {
                response.min_commit_ts = done.committed.unwrap_or(done.min_commit_ts).0;
            }
        }
        Err(Failure::Refused(refusal)) => response.errors = key_errors(refusal),
        Err(failure) => return Err(failure),
    }
    Ok(response)
}

pub(super) async fn commit(
    store: &Arc<Store>,
    request: pb::CommitRequest,
) -> Result<pb::CommitResponse> {
    let epoch = admit(store, request.context.as_ref(), &request.keys)?;
    let mut commit = Commit {
        keys: distinct(request.keys),
        start_ts: Timestamp(request.start_version),
        commit_ts: Timestamp(request.commit_version),
        held: KeyRange::all(),
    };

    let checked = store.check_not_in_future(commit.highest_ts()).await;
    if let (Err(Failure::TimestampNotIssued(_)), Some(first)) = (&checked, commit.keys.first()) {
        // This error tells the client that its transaction is aborted, so let the locks expire now.
        // The request has no effect unless `first` is the primary key of a two-phase
        // commit.
        let expire = CheckStatus {
            primary: first.clone(),
            start_ts: Timestamp(request.start_version),
            caller_start_ts: Timestamp::ZERO,
            now: Timestamp::MAX,
            rollback_if_unknown: false,
            about_pessimistic_lock: false,
            force_two_phases: false,
        };
        let _ = store.change(expire, epoch).await;
    }
    checked?;

    let mut committed = store.change(commit.clone(), epoch).await;
    if let Err(Failure::Refused(Refusal::PrimaryNotCommitted { primary, .. })) = &committed {
        // If tikv-client 0.4.0 does not find the region of the primary key, it commits the other
        // keys without the primary key. So commit the primary key too, unless the
        // transaction was rolled back in the meantime.
        commit.keys.insert(0, primary.clone());
        committed = store.change(commit, epoch).await;
    }
    Ok(pb::CommitResponse {
        commit_version: committed?.0,
        ..pb::CommitResponse::default()
    })
}

pub(super) async fn rollback(
    store: &Arc<Store>,
    request: pb::BatchRollbackRequest,
) -> Result<pb::BatchRollbackResponse> {
    let epoch = admit(store, request.context.as_ref(), &request.keys)?;
    let rollback = Rollback {
        keys: distinct(request.keys),
        start_ts: Timestamp(request.start_version),
    };
    store.check_not_in_future(rollback.highest_ts()).await?;
    store.change(rollback, epoch).await?;
    Ok(pb::BatchRollbackResponse::default())
}

/// Splits `mutations` into a request for the keys that must be new and one for the others, each
/// with the positions of its keys. The request with the primary key comes first. If the second
/// fails, the locks of the first stay until the client releases them or they expire.
fn by_assertion(template: &Acquire, mutations: &[pb::Mutation]) -> Vec<(Vec<usize>, Acquire)> {
    let mut groups = Vec::new();
    for must_be_new in [true, false] {
        let mut positions = Vec::new();
        let mut keys = Vec::new();
        for (position, mutation) in mutations.iter().enumerate() {
            let asserts_new = mutation.assertion == pb::Assertion::NotExist as i32;
            if asserts_new == must_be_new {
                positions.push(position);
                keys.push(mutation.key.clone());
            }
        }

        if !keys.is_empty() {
            let request = Acquire {
                keys,
                must_be_new,
                ..template.clone()
            };
            groups.push((positions, request));
        }
    }

    groups.sort_by_key(|(_, request)| !request.keys.contains(&request.primary));
    groups
}

pub(super) async fn lock(
    store: &Arc<Store>,
    request: pb::PessimisticLockRequest,
) -> Result<pb::PessimisticLockResponse> {
    let context = request.context.as_ref();
    let newer_commit = newer_commit_rule(&request);
    let mutations = request.mutations;
    let epoch = admit_locks(store, context, &mutations, &request.primary_lock)?.epoch();
    if mutations.iter().any(|it| Op::try_from(it.op).is_err()) {
        let why = "shared locks are not supported: take an exclusive lock";
        return Err(Failure::Invalid(why.into()));
    }

    let acquire = Acquire {
        must_be_new: false,
        keys: Vec::new(),
        only_if_exists: request.lock_only_if_exists,
        primary: request.primary_lock,
        start_ts: Timestamp(request.start_version),
        for_update_ts: Timestamp(request.for_update_ts),
        accepts_up_to: Timestamp::ZERO,
        ttl_ms: lifetime_ms(store, request.start_version, request.lock_ttl).await?,
        min_commit_ts: Timestamp(request.min_commit_ts),
    };
    store.check_not_in_future(acquire.highest_ts()).await?;

    let deadline = Instant::now() + lock_wait_timeout(request.wait_timeout);
    let lock_all = async {
        let mut values = vec![None; mutations.len()];
        for (positions, group) in by_assertion(&acquire, &mutations) {
            let found = store.acquire(group, newer_commit, epoch, deadline).await?;
            for (position, value) in positions.into_iter().zip(found) {
                values[position] = value;
            }
        }
        Ok(values)
    };

    let mut response = pb::PessimisticLockResponse::default();
    match lock_all.await {
        Ok(values) if request.return_values || request.check_existence => {
            response.not_founds = values.iter().map(Option::is_none).collect();
            if request.return_values {
                let values = values.into_iter().map(Option::unwrap_or_default);
                response.values = values.collect();
            }
        }
        Ok(_) => {}
        Err(Failure::Refused(refusal)) => response.errors = key_errors(refusal),
        Err(failure) => return Err(failure),
    }
    Ok(response)
}

fn newer_commit_rule(request: &pb::PessimisticLockRequest) -> NewerCommit {
    // tikv-client takes a new `for_update_ts` for each call, and reads nothing else at it. The Go
    // client lets the application choose this timestamp, so it must learn about newer commits.
    // Only the Go client sets `min_commit_ts`.
    match request.wake_up_mode() {
        _ if request.min_commit_ts != 0 => NewerCommit::Conflicts,
        pb::PessimisticLockWakeUpMode::ForceLock => NewerCommit::Accepted,
        _ if request.return_values => NewerCommit::AcceptedOnPrimary,
        _ => NewerCommit::Conflicts,
    }
}

/// Returns the time to wait for a lock. 0 means the default, a negative number means not to wait.
fn lock_wait_timeout(wait_timeout_ms: i64) -> Duration {
    match u64::try_from(wait_timeout_ms) {
        Err(_) => Duration::ZERO,
        Ok(0) => MAX_WAIT,
        Ok(ms) => Duration::from_millis(ms).min(MAX_WAIT),
    }
}

pub(super) async fn unlock(
    store: &Arc<Store>,
    request: pb::PessimisticRollbackRequest,
) -> Result<pb::PessimisticRollbackResponse> {
    let epoch = admit(store, request.context.as_ref(), &request.keys)?;
    let start_ts = Timestamp(request.start_version);
    let for_update_ts = Timestamp(request.for_update_ts);

    if request.keys.is_empty() {
        resolving::release_all(store, start_ts, for_update_ts, epoch).await?;
    } else {
        let release = Release {
            keys: distinct(request.keys),
            start_ts,
            for_update_ts,
        };
        store.change(release, epoch).await?;
    }
    Ok(pb::PessimisticRollbackResponse::default())
}

pub(super) async fn heartbeat(
    store: &Arc<Store>,
    request: pb::TxnHeartBeatRequest,
) -> Result<pb::TxnHeartBeatResponse> {
    let epoch = admit(store, request.context.as_ref(), [&request.primary_lock])?;
    let heartbeat = Heartbeat {
        primary: request.primary_lock,
        start_ts: Timestamp(request.start_version),
        ttl_ms: lifetime_ms(store, request.start_version, request.advise_lock_ttl).await?,
    };
    let lock_ttl = match store.change(heartbeat, epoch).await {
        // TiKV reports a missing lock differently for a heartbeat than for a commit.
        Err(Failure::Refused(Refusal::LockNotFound {
            start_ts,
            key: primary,
        })) => {
            return Err(Failure::Refused(Refusal::TxnNotFound { start_ts, primary }));
        }
        result => result?,
    };
    Ok(pb::TxnHeartBeatResponse {
        lock_ttl,
        ..pb::TxnHeartBeatResponse::default()
    })
}
