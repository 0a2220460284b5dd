//! Requests for pessimistic locks, sent without the TiKV client library.

use std::convert::Infallible;

use proto::tikv::kvrpcpb::{Context, KeyError, Mutation, Op, PessimisticLockRequest};
use proto::tikv::tikvpb::tikv_client::TikvClient;
use tonic::transport::Channel;

use super::requests::whole;

/// Locks a key for a minute. If another transaction holds the lock, waits for up to a second.
/// Returns the errors in the reply, or nothing on success.
pub(crate) async fn lock(
    mut store: TikvClient<Channel>,
    context: Context,
    key: &'static str,
    start_version: u64,
) -> Vec<KeyError> {
    let mutation = Mutation {
        op: Op::PessimisticLock.into(),
        key: whole(key),
        ..Mutation::default()
    };
    let request = PessimisticLockRequest {
        context: Some(context),
        mutations: vec![mutation],
        primary_lock: whole(key),
        start_version,
        for_update_ts: start_version,
        lock_ttl: 60_000,
        ..PessimisticLockRequest::default()
    };
    let reply = store.kv_pessimistic_lock(request).await;
    let reply = reply.unwrap().into_inner();
    assert_eq!(reply.region_error, None);
    reply.errors
}

/// Waits forever for a lock that another transaction holds. Repeats the request after each time
/// limit.
pub(crate) async fn wait(
    store: TikvClient<Channel>,
    context: Context,
    key: &'static str,
    start_version: u64,
) -> Infallible {
    loop {
        let errors = lock(store.clone(), context.clone(), key, start_version).await;
        assert!(errors[0].locked.is_some(), "{errors:?}");
    }
}
