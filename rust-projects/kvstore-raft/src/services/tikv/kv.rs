//! The TiKV service: passes each request to its module, and turns the result into a reply.

use std::sync::Arc;

use axum::body::Body;
use axum::routing::any;
use axum::{Router, http};
use bytes::Bytes;
use proto::codec::{self, AnyCodec, AnyMessage, CopyingCodec};
use proto::tikv::kvrpcpb as pb;
use tonic::codegen::BoxFuture;
use tonic::server::Grpc;
use tonic::{Request, Response, Status};
use tower::service_fn;

use super::batch;
use super::convert::Reply;
use super::failure::Failure;
use super::imitation::Faults;
use super::limits::{MAX_CLIENT_MESSAGE_BYTES, MAX_REQUEST_BYTES};
use super::refusal::write_failure;
use super::store::Store;
use crate::metrics::RequestOutcome;

type RpcResult<T> = Result<Response<T>, Status>;
/// A function that decodes and executes a request of one method.
type Handler = fn(Arc<KvService>, Bytes) -> BoxFuture<Response<Box<dyn AnyMessage>>, Status>;

/// The implementation of the TiKV service.
pub(super) struct KvService {
    store: Arc<Store>,
}

impl KvService {
    pub(super) fn new(store: Arc<Store>) -> Self {
        store.metrics().add_tikv(METHODS);
        Self { store }
    }

    /// Returns the routes of the service. They replace the generated `TikvServer`, which compiles
    /// tonic's generic code once for each method.
    pub(super) fn routes(self) -> Router {
        let service = Arc::new(self);
        let serve = move |request| service.serve(request);
        Router::new().route("/tikvpb.Tikv/{method}", any(serve))
    }

    async fn serve(
        self: Arc<Self>,
        request: http::Request<Body>,
    ) -> http::Response<tonic::body::Body> {
        let limit = Some(MAX_REQUEST_BYTES);
        let method = request.uri().path().trim_start_matches("/tikvpb.Tikv/");

        if let Some(handler) = find_handler(method) {
            let call = |request: Request<_>| handler(Arc::clone(&self), request.into_inner());
            let mut grpc = Grpc::new(AnyCodec).apply_max_message_size_config(limit, limit);
            grpc.unary(service_fn(call), request).await
        } else if method == "BatchCommands" {
            let call = |request| std::future::ready(batch::serve(request).map(Response::new));
            let mut grpc =
                Grpc::new(CopyingCodec::default()).apply_max_message_size_config(limit, limit);
            grpc.streaming(service_fn(call), request).await
        } else {
            Status::unimplemented(method).into_http()
        }
    }

    /// Turns the result of a request into a reply or a gRPC status. Also returns the outcome for
    /// the metrics.
    fn reply<T: Reply>(
        &self,
        region_id: u64,
        done: Result<T, Failure>,
    ) -> (RequestOutcome, RpcResult<T>) {
        let mut reply = T::default();
        let written = match done {
            Ok(done) => {
                reply = done;
                Ok(RequestOutcome::Answered)
            }
            Err(failure) => {
                write_failure(failure, &self.store.shared().read(), region_id, &mut reply)
            }
        };
        let mut outcome = match written {
            Ok(outcome) => outcome,
            Err(status) => return (RequestOutcome::Failed, Err(status)),
        };

        // tonic checks the size only after it has encoded the whole reply.
        if reply.encoded_len() > MAX_CLIENT_MESSAGE_BYTES {
            return (RequestOutcome::Failed, Err(Failure::ReplyTooLong.into()));
        }

        for error in reply.key_errors() {
            self.count(error);
            if outcome == RequestOutcome::Answered {
                outcome = RequestOutcome::KeyError;
            }
        }
        (outcome, Ok(Response::new(reply)))
    }

    fn count(&self, error: &pb::KeyError) {
        let metrics = self.store.metrics();
        metrics
            .write_conflicts
            .inc_by(error.conflict.is_some().into());
        metrics.lock_conflicts.inc_by(error.locked.is_some().into());
        metrics.deadlocks.inc_by(error.deadlock.is_some().into());
    }
}

macro_rules! methods {
    ($($name:literal $method:ident: $request:ty => $response:ty = $module:ident::$apply:ident;)*) => {
        /// The methods of TiKV's service.
        #[allow(non_camel_case_types, reason = "named as the methods are")]
        #[derive(Clone, Copy, Debug)]
        pub(crate) enum Method {
            $($method),*
        }

        /// Names of the methods, in the order of `Method`.
        pub(crate) const METHODS: &[&str] = &[$(stringify!($method)),*];

        /// Returns the handler of the method with this name in `tikvpb.proto`.
        fn find_handler(name: &str) -> Option<Handler> {
            match name {
                $($name => Some(|service, bytes| Box::pin(async move {
                    let request = Request::new(codec::decode(bytes)?);
                    let reply = service.$method(request).await?.into_inner();
                    Ok(Response::new(Box::new(reply) as Box<dyn AnyMessage>))
                })),)*
                _ => None,
            }
        }

        impl KvService {
            $(async fn $method(&self, request: Request<$request>) -> RpcResult<$response> {
                let (_, requests) = &self.store.metrics().tikv()[Method::$method as usize];
                let mut timer = requests.begin();

                let region_id = request.get_ref().context.as_ref().map_or(0, |context| context.region_id);
                let faults = Faults::of(&self.store, stringify!($method), region_id);
                let done = async {
                    faults.before(request.get_ref().context.as_ref()).await?;
                    faults.after(super::$module::$apply(&self.store, request.into_inner()).await)
                }.await;

                let (outcome, reply) = self.reply(region_id, done);
                timer.outcome = outcome;
                reply
            })*
        }
    };
}

methods! {
    "KvGet" kv_get: pb::GetRequest => pb::GetResponse = transactional::get;
    "KvBatchGet" kv_batch_get: pb::BatchGetRequest => pb::BatchGetResponse = transactional::batch_get;
    "KvScan" kv_scan: pb::ScanRequest => pb::ScanResponse = transactional::scan;
    "KvPrewrite" kv_prewrite: pb::PrewriteRequest => pb::PrewriteResponse = transactional::prewrite;
    "KvCommit" kv_commit: pb::CommitRequest => pb::CommitResponse = transactional::commit;
    "KvBatchRollback" kv_batch_rollback: pb::BatchRollbackRequest => pb::BatchRollbackResponse = transactional::rollback;
    "KvPessimisticLock" kv_pessimistic_lock: pb::PessimisticLockRequest => pb::PessimisticLockResponse = transactional::lock;
    "KVPessimisticRollback" kv_pessimistic_rollback: pb::PessimisticRollbackRequest => pb::PessimisticRollbackResponse = transactional::unlock;
    "KvTxnHeartBeat" kv_txn_heart_beat: pb::TxnHeartBeatRequest => pb::TxnHeartBeatResponse = transactional::heartbeat;
    "KvCheckTxnStatus" kv_check_txn_status: pb::CheckTxnStatusRequest => pb::CheckTxnStatusResponse = resolving::check_status;
    "KvCheckSecondaryLocks" kv_check_secondary_locks: pb::CheckSecondaryLocksRequest => pb::CheckSecondaryLocksResponse = resolving::check_secondaries;
    "KvScanLock" kv_scan_lock: pb::ScanLockRequest => pb::ScanLockResponse = resolving::scan_locks;
    "KvResolveLock" kv_resolve_lock: pb::ResolveLockRequest => pb::ResolveLockResponse = resolving::resolve;
    "KvCleanup" kv_cleanup: pb::CleanupRequest => pb::CleanupResponse = resolving::cleanup;
    "KvGC" kv_gc: pb::GcRequest => pb::GcResponse = resolving::collect_garbage;
    "KvDeleteRange" kv_delete_range: pb::DeleteRangeRequest => pb::DeleteRangeResponse = resolving::delete_range;
    "UnsafeDestroyRange" unsafe_destroy_range: pb::UnsafeDestroyRangeRequest => pb::UnsafeDestroyRangeResponse = resolving::destroy_range;
    "RawGet" raw_get: pb::RawGetRequest => pb::RawGetResponse = raw::get;
    "RawBatchGet" raw_batch_get: pb::RawBatchGetRequest => pb::RawBatchGetResponse = raw::batch_get;
    "RawPut" raw_put: pb::RawPutRequest => pb::RawPutResponse = raw::put;
    "RawBatchPut" raw_batch_put: pb::RawBatchPutRequest => pb::RawBatchPutResponse = raw::batch_put;
    "RawDelete" raw_delete: pb::RawDeleteRequest => pb::RawDeleteResponse = raw::delete;
    "RawBatchDelete" raw_batch_delete: pb::RawBatchDeleteRequest => pb::RawBatchDeleteResponse = raw::batch_delete;
    "RawScan" raw_scan: pb::RawScanRequest => pb::RawScanResponse = raw::scan;
    "RawBatchScan" raw_batch_scan: pb::RawBatchScanRequest => pb::RawBatchScanResponse = raw::batch_scan;
    "RawDeleteRange" raw_delete_range: pb::RawDeleteRangeRequest => pb::RawDeleteRangeResponse = raw::delete_range;
    "RawGetKeyTTL" raw_get_key_ttl: pb::RawGetKeyTtlRequest => pb::RawGetKeyTtlResponse = raw::ttl;
    "RawChecksum" raw_checksum: pb::RawChecksumRequest => pb::RawChecksumResponse = raw::checksum;
    "RawCompareAndSwap" raw_compare_and_swap: pb::RawCasRequest => pb::RawCasResponse = raw::compare_and_swap;
}

#[cfg(test)]
mod tests;
