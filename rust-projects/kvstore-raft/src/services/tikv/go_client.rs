//! Small services without which TiKV's Go client does not work: two methods of etcd, which TiKV's
//! placement driver contains, and the health check of gRPC.

use proto::tikv::etcdserverpb::cluster_server::Cluster;
use proto::tikv::etcdserverpb::kv_server::Kv;
use proto::tikv::etcdserverpb::{self as etcd, ResponseHeader};
use proto::tikv::health::health_check_response::ServingStatus;
use proto::tikv::health::health_server::Health;
use proto::tikv::health::{HealthCheckRequest, HealthCheckResponse};
use tonic::{Request, Response, Status};

use super::placement::{PlacementService, cluster_id, member};
use crate::node::cluster_state::ClusterState;

type RpcResult<T> = Result<Response<T>, Status>;

fn header(view: &ClusterState) -> ResponseHeader {
    ResponseHeader {
        cluster_id: cluster_id(view),
        member_id: view.identity.node,
    }
}

#[tonic::async_trait]
impl Cluster for PlacementService {
    async fn member_list(
        &self,
        _: Request<etcd::MemberListRequest>,
    ) -> RpcResult<etcd::MemberListResponse> {
        let view = self.store.shared().read();
        let members = view.registry.members().map(|(node, known)| {
            let member = member(&view, node, known);
            etcd::Member {
                id: node,
                name: member.name,
                peer_urls: member.peer_urls,
                client_urls: member.client_urls,
            }
        });
        Ok(Response::new(etcd::MemberListResponse {
            header: Some(header(&view)),
            members: members.collect(),
        }))
    }
}

#[tonic::async_trait]
impl Kv for PlacementService {
    /// Finds no key. The client asks for the safe point that TiDB stores in etcd, in order to
    /// refuse old reads. Here the leader refuses them.
    async fn range(&self, _: Request<etcd::RangeRequest>) -> RpcResult<etcd::RangeResponse> {
        let header = Some(header(&self.store.shared().read()));
        Ok(Response::new(etcd::RangeResponse { header }))
    }
}

#[tonic::async_trait]
impl Health for PlacementService {
    async fn check(&self, _: Request<HealthCheckRequest>) -> RpcResult<HealthCheckResponse> {
        let status = if self.store.is_stuck() {
            ServingStatus::NotServing.into()
        } else {
            ServingStatus::Serving.into()
        };
        Ok(Response::new(HealthCheckResponse { status }))
    }
}
