//! `--imitate-tikv`: makes this node as strict, and as careless, as TiKV 8.5 with its default
//! configuration. The behaviour was taken from TiKV's source:
//!
//! - It rejects API version 2, and Raft entries above 8 MiB.
//! - It does not enforce safe points. Even if a service has asked to keep the versions at timestamp
//!   50, a client can advance garbage collection to 100, and a read at 50 is still answered.
//! - It checks that a key is the primary key only if the request sets `verify_is_primary`.
//! - A batch read with `RcCheckTs`, which fails if a key has a newer version, also fails for a
//!   newer lock or rollback record, although the value is unchanged.
//! - A read with `need_commit_ts` returns each value's commit timestamp.
//! - A read returns `locked` during a one-phase commit, instead of waiting.
//!
//! With `--imitate-tikv=FILE`, each request also reads faults from that file. A line has a method
//! name prefix, optionally `@` and a region, and a fault:
//!
//! | example | effect |
//! |---|---|
//! | `kv_@2 refuse not_leader` | Region 2 has no leader. The other region errors work too. |
//! | `kv_prewrite execute_and_refuse region_not_found` | The request takes effect, but gets this error. |
//! | `kv_ lose_replies 10` | Every tenth request takes effect, but gets the error `undetermined_result`. |
//! | `kv_ delay 5` | Each transactional request is delayed by 5 ms. |
//! | `kv_scan_lock shared_locks` | Locks are reported as shared locks. |
//! | `get_region old_leader` | The placement driver names a wrong leader. |
//! | `get_region not_bootstrapped` | The reply has this error in its header; also for `update_gc_safe_point`. |

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use percolator::{
    BatchGet, CheckStatus, ConcurrencyManager, ConflictReason, Effects, MvccReader, Refusal,
    Request, ResolveRolledBack, RollbackCause, Ticket, Timestamp, TxnStatus,
};
use proto::tikv::{errorpb, kvrpcpb as pb, pdpb};
use replica::Epoch;
use storage::KeyRange;

use super::convert::pair;
use super::failure::Failure;
use super::store::Store;

/// `kvrpcpb.Op.SharedLock`.
const SHARED_LOCK: i32 = 7;

pub(super) fn check_api_version(context: &pb::Context) -> Result<(), Failure> {
    match context.api_version() {
        pb::ApiVersion::V2 => Err(Failure::Invalid(
            "Error(ApiVersionNotMatched { storage_api_version: V1, req_api_version: V2 })".into(),
        )),
        _ => Ok(()),
    }
}

/// Returns the status of a transaction from one key alone. Without `verify_is_primary`, treats any
/// lock of the transaction as its primary lock (TiKV, `txn/actions/check_txn_status.rs`).
pub(super) async fn status(
    store: &Arc<Store>,
    check: CheckStatus,
    verify_is_primary: bool,
    epoch: Epoch,
) -> Result<TxnStatus, Failure> {
    let now = check.now;
    let lock = match store.change_unlimited(check, epoch).await {
        Err(Failure::Refused(Refusal::PrimaryMismatch(lock))) if !verify_is_primary => *lock,
        status => return status,
    };
    if !lock.is_expired(now) {
        return Ok(TxnStatus::Alive {
            lock,
            pushed: false,
        });
    }

    let rollback = ResolveRolledBack {
        keys: vec![lock.key],
        start_ts: lock.start_ts,
        // With an empty range, the request does not look at the real primary key.
        held: KeyRange::half_open("", ""),
    };
    store.change_unlimited(rollback, epoch).await?;
    Ok(TxnStatus::RolledBack(RollbackCause::Expired))
}

/// A read for which a newer lock or rollback record is a conflict too (TiKV,
/// `mvcc/reader/point_getter.rs`), and which can return commit timestamps.
#[derive(Clone)]
pub(super) struct TikvBatchGet {
    pub(super) get: BatchGet,
    pub(super) need_commit_ts: bool,
}

impl Request for TikvBatchGet {
    type Reply = Vec<pb::KvPair>;
    const NAME: &'static str = BatchGet::NAME;

    fn execute(&self, columns: MvccReader<'_>) -> percolator::Result<Effects<Self::Reply>> {
        let BatchGet { keys, at } = &self.get;
        for key in keys.iter().filter(|_| at.must_be_latest) {
            let newest = columns.newest_since(key, at.ts)?;
            if let Some((conflict_commit_ts, _)) = newest.filter(|(ts, _)| *ts > at.ts) {
                return Err(Refusal::WriteConflict {
                    reason: ConflictReason::NotLatest,
                    key: key.clone(),
                    primary: Default::default(),
                    start_ts: at.ts,
                    conflict_start_ts: Timestamp::ZERO,
                    conflict_commit_ts,
                }
                .into());
            }
        }

        let Effects { reply, changes } = self.get.execute(columns)?;
        let mut reply: Vec<_> = reply.into_iter().map(pair).collect();
        for pair in reply
            .iter_mut()
            .filter(|pair| self.need_commit_ts && pair.error.is_none())
        {
            pair.commit_ts = columns.visible(&pair.key, at.ts)?.map_or(0, |(ts, _)| ts.0);
        }
        Ok(Effects { reply, changes })
    }

    fn announce(
        &mut self,
        ticket: Ticket,
        in_flight: &mut ConcurrencyManager,
    ) -> Result<(), Refusal> {
        self.get.announce(ticket, in_flight)
    }
}

/// The faults for one request, each with its argument.
#[derive(Default)]
pub(super) struct Faults(Vec<(String, String)>);

impl Faults {
    /// Reads the lines `METHOD[@REGION] FAULT [ARGUMENT]` that apply to a request. A line may have
    /// only the beginning of the method's name.
    pub(super) fn of(store: &Store, method: &str, region: u64) -> Self {
        if !store.imitates_tikv {
            return Self::default();
        }

        let path = store.shared().read().imitation.clone().flatten();
        let text = path.and_then(|path| std::fs::read_to_string(path).ok());
        let region = region.to_string();
        let parse = |line: &str| {
            let (target, fault) = line.split_once(' ')?;
            let (prefix, only_in) = target.split_once('@').unwrap_or((target, &region));
            let (name, argument) = fault.split_once(' ').unwrap_or((fault, ""));
            (method.starts_with(prefix) && only_in == region)
                .then(|| (name.into(), argument.into()))
        };
        Self(text.unwrap_or_default().lines().filter_map(parse).collect())
    }

    fn get(&self, fault: &str) -> Option<&str> {
        let (_, argument) = self.0.iter().find(|(name, _)| name == fault)?;
        Some(argument)
    }

    /// Delays or refuses a request to the store.
    pub(super) async fn before(&self, context: Option<&pb::Context>) -> Result<(), Failure> {
        if let Some(ms) = self.get("delay").and_then(|ms| ms.parse().ok()) {
            if context.is_some_and(|context| (1..ms).contains(&context.max_execution_duration_ms)) {
                return Err(region_error("server_is_busy"));
            }
            tokio::time::sleep(Duration::from_millis(ms)).await;
        }
        self.get("refuse").map(region_error).map_or(Ok(()), Err)
    }

    /// Replaces the result of an executed request.
    pub(super) fn after<T>(&self, result: Result<T, Failure>) -> Result<T, Failure> {
        static REPLIES: AtomicU64 = AtomicU64::new(1);
        let period = self.get("lose_replies").and_then(|it| it.parse().ok());
        if period.is_some_and(|period| REPLIES.fetch_add(1, Relaxed).is_multiple_of(period)) {
            return Err(region_error("undetermined_result"));
        }

        self.get("execute_and_refuse")
            .map(region_error)
            .map_or(result, Err)
    }

    pub(super) fn change_locks(&self, locks: &mut [pb::LockInfo]) {
        if self.get("shared_locks").is_some() {
            for lock in locks {
                lock.lock_type = SHARED_LOCK;
            }
        }
    }

    /// Returns the header with which the placement driver refuses the request.
    pub(super) fn header(&self) -> Option<pdpb::ResponseHeader> {
        self.get("not_bootstrapped").map(|_| pdpb::ResponseHeader {
            cluster_id: 0,
            error: Some(pdpb::Error {
                r#type: pdpb::ErrorType::NotBootstrapped.into(),
                message: String::new(),
            }),
        })
    }

    pub(super) fn change_region(&self, found: &mut pdpb::GetRegionResponse) {
        if let header @ Some(_) = self.header() {
            *found = pdpb::GetRegionResponse {
                header,
                ..Default::default()
            };
        } else if self.get("old_leader").is_some() {
            let peers = found.region.iter().flat_map(|region| &region.peers);
            found.leader = peers.copied().find(|&peer| Some(peer) != found.leader);
        }
    }
}

/// Returns the error in which only the field `name` is set. Like many of TiKV, it has no message.
fn region_error(name: &str) -> Failure {
    let mut error = errorpb::Error::default();
    macro_rules! set_one_of {
        ($($field:ident)*) => {
            match name {
                $(stringify!($field) => error.$field = Some(Default::default()),)*
                _ => return Failure::Invalid(format!("the file of --imitate-tikv has the unknown error `{name}`")),
            }
        };
    }
    set_one_of!(not_leader region_not_found key_not_in_region epoch_not_match server_is_busy
        stale_command store_not_match raft_entry_too_large max_timestamp_not_synced
        read_index_not_ready proposal_in_merging_mode disk_full undetermined_result);
    Failure::Region(Box::new(error))
}
