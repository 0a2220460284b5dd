//! Conversion between protobuf messages and values of `percolator`, and access to the errors in a
//! reply.

use std::ops::Bound;

use bytes::Bytes;
use percolator::{LockInfo, LockKind, Pair, ReadAt, Timestamp};
use proto::tikv::errorpb;
use proto::tikv::kvrpcpb as pb;
use storage::{Direction, KeyRange};
use tonic::Status;

use super::limits::MAX_KEY_BYTES;

/// A reply with fields for errors.
pub(super) trait Reply: Default + prost::Message {
    /// Sets the error about the region. The client then looks up the region again, or asks another
    /// node.
    fn set_region(&mut self, error: errorpb::Error);

    /// Adds an error about keys.
    ///
    /// # Errors
    /// A status, if the reply has no field for such errors.
    fn set_key(&mut self, error: pb::KeyError) -> Result<(), Status>;

    /// Returns the errors about keys in this reply.
    fn key_errors(&self) -> impl Iterator<Item = &pb::KeyError>;
}

macro_rules! reply {
    ($set_key:item $key_errors:item; $($reply:ident)*) => {
        $(impl Reply for pb::$reply {
            fn set_region(&mut self, error: errorpb::Error) {
                self.region_error = Some(error);
            }

            $set_key

            $key_errors
        })*
    };
}

reply! {
    fn set_key(&mut self, error: pb::KeyError) -> Result<(), Status> {
        self.error = Some(error);
        Ok(())
    }
    fn key_errors(&self) -> impl Iterator<Item = &pb::KeyError> {
        self.error.iter()
    };
    GetResponse CommitResponse BatchRollbackResponse TxnHeartBeatResponse CheckTxnStatusResponse
    CheckSecondaryLocksResponse ScanLockResponse ResolveLockResponse CleanupResponse GcResponse
}

reply! {
    fn set_key(&mut self, error: pb::KeyError) -> Result<(), Status> {
        // tikv-client reads the errors only from the pairs, and treats an empty list as the end of the data.
        self.pairs = vec![pb::KvPair {
            error: Some(Box::new(error.clone())),
            ..pb::KvPair::default()
        }];
        self.error = Some(error);
        Ok(())
    }
    fn key_errors(&self) -> impl Iterator<Item = &pb::KeyError> {
        // An error about the whole request is also stored in the pairs.
        self.pairs.iter().filter_map(|pair| pair.error.as_deref())
    };
    BatchGetResponse ScanResponse
}

reply! {
    fn set_key(&mut self, error: pb::KeyError) -> Result<(), Status> {
        self.errors = vec![error];
        Ok(())
    }
    fn key_errors(&self) -> impl Iterator<Item = &pb::KeyError> {
        self.errors.iter()
    };
    PrewriteResponse PessimisticLockResponse PessimisticRollbackResponse
}

reply! {
    fn set_key(&mut self, error: pb::KeyError) -> Result<(), Status> {
        self.error = error.abort;
        Ok(())
    }
    fn key_errors(&self) -> impl Iterator<Item = &pb::KeyError> {
        std::iter::empty()
    };
    RawGetResponse RawPutResponse RawBatchPutResponse RawDeleteResponse RawBatchDeleteResponse RawDeleteRangeResponse RawGetKeyTtlResponse
    RawCasResponse RawChecksumResponse DeleteRangeResponse UnsafeDestroyRangeResponse
}

reply! {
    fn set_key(&mut self, error: pb::KeyError) -> Result<(), Status> {
        Err(Status::invalid_argument(error.abort))
    }
    fn key_errors(&self) -> impl Iterator<Item = &pb::KeyError> {
        std::iter::empty()
    };
    RawBatchGetResponse RawScanResponse RawBatchScanResponse
}

/// Returns the range `[start, end)`. An empty `end` means that the range has no end.
pub(super) fn range(mut start: Bytes, mut end: Bytes) -> KeyRange {
    // Shorten the bounds, because a scan copies them for each key.
    // A shortened bound is still longer than any key, so the range contains the same keys.
    start.truncate(MAX_KEY_BYTES + 1);
    end.truncate(MAX_KEY_BYTES + 1);
    KeyRange {
        start: Bound::Included(start),
        end: if end.is_empty() {
            Bound::Unbounded
        } else {
            Bound::Excluded(end)
        },
    }
}

pub(super) fn direction(reverse: bool) -> Direction {
    if reverse {
        Direction::Reverse
    } else {
        Direction::Forward
    }
}

/// Returns the lower and the upper bound of a scan. In a request for a reverse scan, the upper
/// bound comes first.
pub(super) fn ascending(start: Bytes, end: Bytes, reverse: bool) -> (Bytes, Bytes) {
    if reverse { (end, start) } else { (start, end) }
}

/// Returns the timestamp of a read, and the locks whose transactions the client has checked.
pub(super) fn read_at(version: u64, context: Option<&pb::Context>) -> ReadAt {
    let set = |numbers: &[u64]| numbers.iter().copied().map(Timestamp).collect();
    ReadAt {
        ts: Timestamp(version),
        bypass: context.map_or_else(Default::default, |context| set(&context.resolved_locks)),
        access: context.map_or_else(Default::default, |context| set(&context.committed_locks)),
        must_be_latest: context
            .is_some_and(|context| context.isolation_level() == pb::IsolationLevel::RcCheckTs),
    }
}

/// Converts a pair of a scan or a batch. If the key is locked, the pair contains the lock instead
/// of the value.
pub(super) fn pair(pair: Pair) -> pb::KvPair {
    let key = pair.key;
    match pair.value {
        Ok(value) => pb::KvPair {
            key,
            value,
            ..pb::KvPair::default()
        },
        Err(lock) => pb::KvPair {
            error: Some(Box::new(locked(&lock))),
            key,
            ..pb::KvPair::default()
        },
    }
}

pub(super) fn locked(lock: &LockInfo) -> pb::KeyError {
    pb::KeyError {
        locked: Some(lock_info(lock)),
        ..pb::KeyError::default()
    }
}

pub(super) fn lock_info(lock: &LockInfo) -> pb::LockInfo {
    let kind = match lock.kind {
        LockKind::Put => pb::Op::Put,
        LockKind::Delete => pb::Op::Del,
        LockKind::Lock => pb::Op::Lock,
        LockKind::Pessimistic => pb::Op::PessimisticLock,
    };
    let secondaries = lock.secondaries.iter().flatten();
    pb::LockInfo {
        primary_lock: lock.primary.clone(),
        lock_version: lock.start_ts.0,
        key: lock.key.clone(),
        lock_ttl: lock.ttl_ms,
        txn_size: lock.txn_size,
        lock_type: kind.into(),
        lock_for_update_ts: lock.for_update_ts.0,
        use_async_commit: lock.secondaries.is_some(),
        min_commit_ts: lock.min_commit_ts.0,
        secondaries: secondaries.cloned().collect(),
        ..pb::LockInfo::default()
    }
}
