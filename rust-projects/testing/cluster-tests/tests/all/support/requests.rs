//! Requests to a cluster that are sent without the TiKV client library.

use bytes::Bytes;
use proto::tikv::kvrpcpb::{self, ApiVersion, Context, KeyError, Op};
use proto::tikv::pdpb::pd_client::PdClient;
use proto::tikv::pdpb::{GetMembersRequest, GetRegionRequest, TsoRequest};
use proto::tikv::tikvpb::tikv_client::TikvClient;
use tonic::transport::Channel;

use super::{TikvCluster, until};

/// A transaction whose requests a test sends one by one, so that it can stop at any point. It
/// writes the value `manual`.
#[derive(Clone)]
pub(crate) struct ManualTransaction {
    store: TikvClient<Channel>,
    context: Context,
    pub(crate) start_version: u64,
}

impl ManualTransaction {
    pub(crate) async fn begin(cluster: &TikvCluster) -> Self {
        let start_version = now(cluster).await;
        let leader = leader(cluster, 1).await;
        Self {
            store: TikvClient::new(channel(cluster, leader).await),
            context: context(cluster, leader).await,
            start_version,
        }
    }

    /// Takes pessimistic locks, and returns the errors. Waits for other holders for up to a second.
    pub(crate) async fn lock(&self, primary: &str, keys: &[&str], ttl_ms: u64) -> Vec<KeyError> {
        let reply = self.lock_with(primary, keys, |it| it.lock_ttl = ttl_ms);
        reply.await.errors
    }

    /// Sends a request for pessimistic locks, after `adjust` has changed it.
    pub(crate) async fn lock_with(
        &self,
        primary: &str,
        keys: &[&str],
        adjust: impl FnOnce(&mut kvrpcpb::PessimisticLockRequest),
    ) -> kvrpcpb::PessimisticLockResponse {
        let mut request = kvrpcpb::PessimisticLockRequest {
            context: Some(self.context.clone()),
            mutations: mutations(keys, Op::PessimisticLock),
            primary_lock: keyspace_key(primary),
            start_version: self.start_version,
            for_update_ts: self.start_version,
            ..Default::default()
        };
        adjust(&mut request);

        let reply = self.store.clone().kv_pessimistic_lock(request).await;
        let reply = reply.unwrap().into_inner();
        assert_eq!(reply.region_error, None);
        reply
    }

    /// Waits forever for a lock that another transaction holds.
    pub(crate) async fn wait_for_lock(self, key: &str) {
        loop {
            let errors = self.lock(key, &[key], 60_000).await;
            assert!(errors[0].locked.is_some(), "{errors:?}");
        }
    }

    /// Releases a pessimistic lock.
    pub(crate) async fn unlock(&self, key: &str) {
        let request = kvrpcpb::PessimisticRollbackRequest {
            context: Some(self.context.clone()),
            start_version: self.start_version,
            for_update_ts: self.start_version,
            keys: vec![keyspace_key(key)],
        };
        let reply = self.store.clone().kv_pessimistic_rollback(request).await;
        assert_eq!(reply.unwrap().into_inner().errors, []);
    }

    /// Sends a prewrite that must succeed.
    pub(crate) async fn prewrite(&self, primary: &str, keys: &[&str], ttl_ms: u64) {
        let reply = self.prewrite_with(primary, keys, |it| it.lock_ttl = ttl_ms);
        assert_eq!(reply.await.errors, []);
    }

    /// Sends a prewrite, after `adjust` has changed it.
    pub(crate) async fn prewrite_with(
        &self,
        primary: &str,
        keys: &[&str],
        adjust: impl FnOnce(&mut kvrpcpb::PrewriteRequest),
    ) -> kvrpcpb::PrewriteResponse {
        let mut request = kvrpcpb::PrewriteRequest {
            context: Some(self.context.clone()),
            mutations: mutations(keys, Op::Put),
            primary_lock: keyspace_key(primary),
            start_version: self.start_version,
            ..Default::default()
        };
        adjust(&mut request);

        let reply = self.store.clone().kv_prewrite(request).await;
        reply.unwrap().into_inner()
    }

    /// Commits one key, and returns the error.
    pub(crate) async fn commit(&self, key: &str, commit_version: u64) -> Option<KeyError> {
        let request = kvrpcpb::CommitRequest {
            context: Some(self.context.clone()),
            keys: vec![keyspace_key(key)],
            start_version: self.start_version,
            commit_version,
        };
        let reply = self.store.clone().kv_commit(request).await;
        reply.unwrap().into_inner().error
    }
}

fn mutations(keys: &[&str], op: Op) -> Vec<kvrpcpb::Mutation> {
    let mutation = |key: &&str| kvrpcpb::Mutation {
        op: op.into(),
        key: keyspace_key(key),
        value: "manual".into(),
        ..Default::default()
    };
    keys.iter().map(mutation).collect()
}

/// Returns a new timestamp of the leader.
pub(crate) async fn now(cluster: &TikvCluster) -> u64 {
    until("the leader gives a timestamp", async || {
        let mut driver = driver(cluster, leader(cluster, 1).await).await;
        timestamp(&mut driver).await.ok()
    })
    .await
}

pub(crate) async fn channel(cluster: &TikvCluster, id: usize) -> Channel {
    let endpoint = cluster.endpoints()[id - 1].clone();
    until("a node listens", async || {
        let endpoint = Channel::from_shared(format!("http://{endpoint}"))
            .expect("the endpoint is a valid address");
        endpoint.connect().await.ok()
    })
    .await
}

pub(crate) async fn driver(cluster: &TikvCluster, id: usize) -> PdClient<Channel> {
    PdClient::new(channel(cluster, id).await)
}

/// Returns the number of the leader, as known to node `by`.
pub(crate) async fn leader(cluster: &TikvCluster, by: usize) -> usize {
    let mut driver = driver(cluster, by).await;
    until("a leader is known", async || {
        let members = driver.get_members(GetMembersRequest::default()).await;
        let leader = members.ok()?.into_inner().leader?;
        usize::try_from(leader.member_id).ok()
    })
    .await
}

/// Returns the context that a client sends with each request: the region, its epoch and its leader.
pub(crate) async fn context(cluster: &TikvCluster, leader: usize) -> Context {
    let mut driver = driver(cluster, leader).await;
    let reply = driver.get_region(GetRegionRequest::default()).await;
    let reply = reply.expect("the leader knows its region").into_inner();
    let region = reply.region.expect("the reply contains the region");
    Context {
        region_id: region.id,
        region_epoch: region.region_epoch,
        peer: reply.leader,
        api_version: ApiVersion::V2.into(),
        ..Context::default()
    }
}

pub(crate) async fn timestamp(driver: &mut PdClient<Channel>) -> Result<u64, tonic::Status> {
    let request = TsoRequest {
        count: 1,
        ..TsoRequest::default()
    };
    let stream = tokio_stream::iter([request]);
    let mut responses = driver.tso(stream).await?.into_inner();
    let ended = || tonic::Status::unavailable("the stream ended");
    let given = responses.message().await?.ok_or_else(ended)?;
    let given = given.timestamp.ok_or_else(ended)?;
    Ok((given.physical.cast_unsigned() << 18) | given.logical.cast_unsigned())
}

/// Returns a transactional key as the store expects it, with the prefix of its keyspace.
pub(crate) fn keyspace_key(key: &str) -> Bytes {
    format!("x\0\0\0{key}").into()
}
