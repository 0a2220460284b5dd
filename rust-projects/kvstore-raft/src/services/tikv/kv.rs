//! The TiKV service: passes each request to its module, and turns the result into a reply.

use proto::tikv::kvrpcpb as pb;
use proto::tikv::tikvpb::BatchCommandsRequest;
use proto::tikv::tikvpb::tikv_server::Tikv;
use std::sync::Arc;
use tonic::{Request, Response, Status, Streaming};

use super::batch;
use super::convert::Reply;
use super::failure::Failure;
use super::imitation::Faults;
use super::limits::MAX_CLIENT_MESSAGE_BYTES;
use super::refusal::tell;
use super::store::Store;
use crate::metrics::Outcome;

type Done<T> = Result<Response<T>, Status>;

/// The implementation of the TiKV service.
pub(super) struct KvService {
    store: Arc<Store>,
}

impl KvService {
    pub(super) fn new(store: Arc<Store>) -> Self {
        store.metrics().add_tikv(METHODS);
        Self { store }
    }

    /// Turns the result of a request into a reply or a gRPC status. Also returns the outcome for
    /// the metrics.
    fn reply<T: Reply>(&self, region_id: u64, done: Result<T, Failure>) -> (Outcome, Done<T>) {
        let mut reply = T::default();
        let told = match done {
            Ok(done) => {
                reply = done;
                Ok(Outcome::Answered)
            }
            Err(failure) => tell(failure, &self.store.shared().look(), region_id, &mut reply),
        };
        let mut outcome = match told {
            Ok(outcome) => outcome,
            Err(status) => return (Outcome::Failed, Err(status)),
        };
        // tonic checks the size only after it has encoded the whole reply.
        if reply.encoded_len() > MAX_CLIENT_MESSAGE_BYTES {
            return (Outcome::Failed, Err(Failure::ReplyTooLong.into()));
        }
        for error in reply.key_errors() {
            self.count(error);
            if outcome == Outcome::Answered {
                outcome = Outcome::KeyError;
            }
        }
        (outcome, Ok(Response::new(reply)))
    }

    fn count(&self, error: &pb::KeyError) {
        let metrics = self.store.metrics();
        for (is_so, counter) in [
            (error.conflict.is_some(), &metrics.write_conflicts),
            (error.locked.is_some(), &metrics.locks_met),
            (error.deadlock.is_some(), &metrics.deadlocks),
        ] {
            counter.inc_by(is_so.into());
        }
    }
}

macro_rules! methods {
    ($($method:ident: $request:ty => $response:ty = $module:ident::$apply:ident;)*) => {
        /// The methods of TiKV's service.
        #[allow(non_camel_case_types, reason = "named as the methods are")]
        #[derive(Clone, Copy, Debug)]
        pub(crate) enum Method {
            $($method),*
        }

        /// Names of the methods, in the order of `Method`.
        pub(crate) const METHODS: &[&str] = &[$(stringify!($method)),*];

        #[tonic::async_trait]
        impl Tikv for KvService {
            type BatchCommandsStream = batch::Responses;

            async fn batch_commands(&self, request: Request<Streaming<BatchCommandsRequest>>) -> Done<batch::Responses> {
                batch::serve(request).map(Response::new)
            }

            $(async fn $method(&self, request: Request<$request>) -> Done<$response> {
                let mut begun = self.store.metrics().tikv()[Method::$method as usize].1.begin();
                let region_id = request.get_ref().context.as_ref().map_or(0, |context| context.region_id);
                let faults = Faults::of(&self.store, stringify!($method), region_id);
                let done = async {
                    faults.before(request.get_ref().context.as_ref()).await?;
                    faults.after(super::$module::$apply(&self.store, request.into_inner()).await)
                }.await;
                let reply;
                (begun.outcome, reply) = self.reply(region_id, done);
                reply
            })*
        }
    };
}

methods! {
    kv_get: pb::GetRequest => pb::GetResponse = transactional::get;
    kv_batch_get: pb::BatchGetRequest => pb::BatchGetResponse = transactional::batch_get;
    kv_scan: pb::ScanRequest => pb::ScanResponse = transactional::scan;
    kv_prewrite: pb::PrewriteRequest => pb::PrewriteResponse = transactional::prewrite;
    kv_commit: pb::CommitRequest => pb::CommitResponse = transactional::commit;
    kv_batch_rollback: pb::BatchRollbackRequest => pb::BatchRollbackResponse = transactional::rollback;
    kv_pessimistic_lock: pb::PessimisticLockRequest => pb::PessimisticLockResponse = transactional::lock;
    kv_pessimistic_rollback: pb::PessimisticRollbackRequest => pb::PessimisticRollbackResponse = transactional::unlock;
    kv_txn_heart_beat: pb::TxnHeartBeatRequest => pb::TxnHeartBeatResponse = transactional::heartbeat;
    kv_check_txn_status: pb::CheckTxnStatusRequest => pb::CheckTxnStatusResponse = resolving::check_status;
    kv_check_secondary_locks: pb::CheckSecondaryLocksRequest => pb::CheckSecondaryLocksResponse = resolving::check_secondaries;
    kv_scan_lock: pb::ScanLockRequest => pb::ScanLockResponse = resolving::scan_locks;
    kv_resolve_lock: pb::ResolveLockRequest => pb::ResolveLockResponse = resolving::resolve;
    kv_cleanup: pb::CleanupRequest => pb::CleanupResponse = resolving::cleanup;
    kv_gc: pb::GcRequest => pb::GcResponse = resolving::collect_garbage;
    kv_delete_range: pb::DeleteRangeRequest => pb::DeleteRangeResponse = resolving::delete_range;
    unsafe_destroy_range: pb::UnsafeDestroyRangeRequest => pb::UnsafeDestroyRangeResponse = resolving::destroy_range;
    raw_get: pb::RawGetRequest => pb::RawGetResponse = raw::get;
    raw_batch_get: pb::RawBatchGetRequest => pb::RawBatchGetResponse = raw::batch_get;
    raw_put: pb::RawPutRequest => pb::RawPutResponse = raw::put;
    raw_batch_put: pb::RawBatchPutRequest => pb::RawBatchPutResponse = raw::batch_put;
    raw_delete: pb::RawDeleteRequest => pb::RawDeleteResponse = raw::delete;
    raw_batch_delete: pb::RawBatchDeleteRequest => pb::RawBatchDeleteResponse = raw::batch_delete;
    raw_scan: pb::RawScanRequest => pb::RawScanResponse = raw::scan;
    raw_batch_scan: pb::RawBatchScanRequest => pb::RawBatchScanResponse = raw::batch_scan;
    raw_delete_range: pb::RawDeleteRangeRequest => pb::RawDeleteRangeResponse = raw::delete_range;
    raw_get_key_ttl: pb::RawGetKeyTtlRequest => pb::RawGetKeyTtlResponse = raw::ttl;
    raw_checksum: pb::RawChecksumRequest => pb::RawChecksumResponse = raw::checksum;
    raw_compare_and_swap: pb::RawCasRequest => pb::RawCasResponse = raw::compare_and_swap;
}

#[cfg(test)]
mod tests;
