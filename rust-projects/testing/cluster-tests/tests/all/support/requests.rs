//! Requests to a cluster that are sent without the TiKV client library.

use bytes::Bytes;
use proto::tikv::kvrpcpb::{ApiVersion, Context};
use proto::tikv::pdpb::pd_client::PdClient;
use proto::tikv::pdpb::{GetMembersRequest, GetRegionRequest, TsoRequest};
use tonic::transport::Channel;

use super::{Cluster, until};

pub(crate) async fn channel(cluster: &Cluster, id: usize) -> Channel {
    let endpoint = cluster.endpoints()[id - 1].clone();
    until("a node listens", async || {
        let endpoint = Channel::from_shared(format!("http://{endpoint}"))
            .expect("the endpoint is a valid address");
        endpoint.connect().await.ok()
    })
    .await
}

pub(crate) async fn driver(cluster: &Cluster, id: usize) -> PdClient<Channel> {
    PdClient::new(channel(cluster, id).await)
}

/// Returns the number of the leader, as known to node `by`.
pub(crate) async fn leader(cluster: &Cluster, by: usize) -> usize {
    let mut driver = driver(cluster, by).await;
    until("a leader is known", async || {
        let members = driver.get_members(GetMembersRequest::default()).await;
        let leader = members.ok()?.into_inner().leader?;
        usize::try_from(leader.member_id).ok()
    })
    .await
}

/// Returns the context that a client sends with each request: the region, its epoch and its leader.
pub(crate) async fn context(cluster: &Cluster, leader: usize) -> Context {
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
pub(crate) fn whole(key: &str) -> Bytes {
    format!("x\0\0\0{key}").into()
}
