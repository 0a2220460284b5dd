//! The placement driver: members, leader, region, timestamps, safe points and the key space.
//!
//! Every node answers from the state that is replicated to it. Only the leader issues timestamps. Other nodes forward changes to it.

use std::sync::Arc;
use std::time::Duration;

use percolator::{MAX_BATCH, SafePoints, Timestamp, Timestamps};
use proto::tikv::keyspacepb::keyspace_server::Keyspace;
use proto::tikv::keyspacepb::{self, KeyspaceMeta};
use proto::tikv::metapb;
use proto::tikv::pdpb::pd_client::PdClient;
use proto::tikv::pdpb::pd_server::Pd;
use proto::tikv::pdpb::{self as pb, ErrorType, ResponseHeader};
use raft::NodeId;
use replica::Member;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Request, Response, Status, Streaming};

use super::forward::{self, LeaderLocation};
use super::route::{self, REGION_ID, peer};
use super::store::{Failure, PATIENCE, Store};
use crate::node::cluster_state::ClusterState;

type Done<T> = Result<Response<T>, Status>;

/// Name of the only key space. Name and number are the same as in TiKV.
const KEYSPACE: &str = "DEFAULT";
/// Version of TiKV's placement driver that this service reports; clients check it.
const VERSION: &str = "8.5.0";
/// Maximum number of timestamp replies that wait for the network, for one stream.
const STREAM_QUEUE: usize = 16;
/// Minimum time between two confirmations of the leadership while several timestamp requests arrive at once: each confirmation costs all
/// nodes a message.
const PACE: Duration = Duration::from_millis(1);
/// Maximum number of timestamp requests of one stream that are answered together.
const MAX_TOGETHER: usize = 256;
/// Sender id that marks a request which another node forwarded to the leader.
const PASSED_ON: u64 = u64::MAX;

/// The implementation of the placement driver.
#[derive(Clone)]
pub(super) struct PlacementService {
    pub(super) store: Arc<Store>,
}

impl PlacementService {
    fn header(&self) -> ResponseHeader {
        ResponseHeader {
            cluster_id: cluster_id(&self.store.shared().look()),
            error: None,
        }
    }

    fn header_with(&self, kind: ErrorType, message: String) -> ResponseHeader {
        ResponseHeader {
            error: Some(pb::Error {
                r#type: kind.into(),
                message,
            }),
            ..self.header()
        }
    }

    /// Returns the leader. If there is none, waits for an election.
    async fn leader(&self) -> Result<NodeId, Status> {
        let leader = forward::leader(self.store.shared(), Instant::now() + PATIENCE).await;
        if leader == Some(self.store.node()) {
            // Learning the version may change the region, so do it before clients see the region. If it fails, go on: clients handle an
            // error here badly, see docs/tikv-client-quirks.md.
            let _ = self.store.api.learn(&self.store).await;
        }
        leader.ok_or_else(|| Status::unavailable("no leader was found in time; try again later"))
    }

    async fn region(&self) -> Result<pb::GetRegionResponse, Status> {
        let leader = self.leader().await?;
        let region = route::region(&self.store.shared().look());
        Ok(pb::GetRegionResponse {
            header: Some(self.header()),
            region: Some(region),
            leader: Some(peer(leader)),
            ..pb::GetRegionResponse::default()
        })
    }

    fn no_region(&self, what: String) -> pb::GetRegionResponse {
        pb::GetRegionResponse {
            header: Some(self.header_with(ErrorType::RegionNotFound, what)),
            ..pb::GetRegionResponse::default()
        }
    }

    /// Returns the connection to the leader, or `None` if this node leads. Marks the request as forwarded, so that it is not forwarded
    /// again.
    async fn leader_of(
        &self,
        header: &mut Option<pb::RequestHeader>,
    ) -> Result<Option<PdClient<Channel>>, Status> {
        let sender = &mut header.get_or_insert_default().sender_id;
        let was_passed_on = std::mem::replace(sender, PASSED_ON) == PASSED_ON;
        match forward::way(&self.store, Instant::now() + PATIENCE).await {
            LeaderLocation::Here => Ok(None),
            LeaderLocation::There(channel) if !was_passed_on => Ok(Some(PdClient::new(channel))),
            LeaderLocation::There(_) | LeaderLocation::Nowhere => Err(Failure::NotLeader.into()),
        }
    }
}

/// Returns the cluster's id as TiKV clients expect it: the lower 63 bits of the id that the nodes use.
fn cluster_id(view: &ClusterState) -> u64 {
    let drawn = view.identity.cluster.unwrap_or_default();
    // Some clients read the id as a signed number, so it has only 63 bits. It is never 0, because 0 means that there is no id.
    (drawn as u64 & i64::MAX as u64).max(1)
}

fn member(view: &ClusterState, node: NodeId, known: &Member) -> pb::Member {
    let url = view.authenticator.credentials.url(&known.peer_addr);
    pb::Member {
        name: format!("node-{node}"),
        member_id: node,
        peer_urls: vec![url.clone()],
        client_urls: vec![url],
        binary_version: VERSION.into(),
        ..pb::Member::default()
    }
}

fn store_of(node: NodeId, known: &Member) -> metapb::Store {
    metapb::Store {
        id: node,
        address: known.peer_addr.clone(),
        state: metapb::StoreState::Up.into(),
        version: VERSION.into(),
        peer_address: known.peer_addr.clone(),
        status_address: known.peer_addr.clone(),
    }
}

#[tonic::async_trait]
impl Pd for PlacementService {
    type TsoStream = ReceiverStream<Result<pb::TsoResponse, Status>>;

    async fn get_members(&self, _: Request<pb::GetMembersRequest>) -> Done<pb::GetMembersResponse> {
        let leader = self.leader().await?;
        let header = Some(self.header());
        let view = self.store.shared().look();
        let members = view.registry.members();
        let members = members.map(|(node, known)| member(&view, node, known));
        let known = view.registry.get(leader);
        let leader = known.map(|known| member(&view, leader, known));
        Ok(Response::new(pb::GetMembersResponse {
            members: members.collect(),
            etcd_leader: leader.clone(),
            leader,
            header,
        }))
    }

    async fn tso(&self, request: Request<Streaming<pb::TsoRequest>>) -> Done<Self::TsoStream> {
        let (sender, receiver) = mpsc::channel(STREAM_QUEUE);
        let answers = give_timestamps(self.clone(), request.into_inner(), sender.clone());
        tokio::spawn(async move {
            // Large requests can wait long for their timestamps, so stop as soon as the client has gone.
            tokio::select! {
                () = answers => {}
                () = sender.closed() => {}
            }
        });
        Ok(Response::new(ReceiverStream::new(receiver)))
    }

    async fn get_region(
        &self,
        request: Request<pb::GetRegionRequest>,
    ) -> Done<pb::GetRegionResponse> {
        self.leader().await?;
        let key = request.into_inner().region_key;
        let holds = self.store.standing().region.contains(&key);
        Ok(Response::new(match holds {
            true => self.region().await?,
            false => self.no_region(format!("no region holds key {key:?}")),
        }))
    }

    async fn get_prev_region(
        &self,
        request: Request<pb::GetRegionRequest>,
    ) -> Done<pb::GetRegionResponse> {
        self.leader().await?;
        let key = request.into_inner().region_key;
        let region = self.store.standing().region;
        let is_before = !region.end.is_empty() && region.end <= key;
        Ok(Response::new(match is_before {
            true => self.region().await?,
            false => self.no_region(format!(
                "there is no region before the region that holds key {key:?}"
            )),
        }))
    }

    async fn get_region_by_id(
        &self,
        request: Request<pb::GetRegionByIdRequest>,
    ) -> Done<pb::GetRegionResponse> {
        let id = request.into_inner().region_id;
        Ok(Response::new(match id {
            REGION_ID => self.region().await?,
            _ => self.no_region(format!("there is no region {id}")),
        }))
    }

    async fn scan_regions(
        &self,
        request: Request<pb::ScanRegionsRequest>,
    ) -> Done<pb::ScanRegionsResponse> {
        self.leader().await?;
        let request = request.into_inner();
        let region = self.store.standing().region;
        let begins_in_time = request.end_key.is_empty() || region.start < request.end_key;
        let ends_in_time = region.end.is_empty() || region.end > request.start_key;
        let mut response = pb::ScanRegionsResponse {
            header: Some(self.header()),
            ..pb::ScanRegionsResponse::default()
        };
        if begins_in_time && ends_in_time {
            let found = self.region().await?;
            response.regions = vec![pb::Region {
                region: found.region.clone(),
                leader: found.leader,
                ..pb::Region::default()
            }];
            response.region_metas.extend(found.region);
            response.leaders.extend(found.leader);
        }
        Ok(Response::new(response))
    }

    async fn get_store(&self, request: Request<pb::GetStoreRequest>) -> Done<pb::GetStoreResponse> {
        let id = request.into_inner().store_id;
        let found = {
            let view = self.store.shared().look();
            view.registry.get(id).map(|known| store_of(id, known))
        };
        let header = match found {
            Some(_) => self.header(),
            None => self.header_with(ErrorType::Unknown, format!("there is no store {id}")),
        };
        Ok(Response::new(pb::GetStoreResponse {
            header: Some(header),
            store: found,
        }))
    }

    async fn get_all_stores(
        &self,
        _: Request<pb::GetAllStoresRequest>,
    ) -> Done<pb::GetAllStoresResponse> {
        let header = self.header();
        let view = self.store.shared().look();
        let members = view.registry.members();
        Ok(Response::new(pb::GetAllStoresResponse {
            header: Some(header),
            stores: members.map(|(node, known)| store_of(node, known)).collect(),
        }))
    }

    async fn get_gc_safe_point(
        &self,
        request: Request<pb::GetGcSafePointRequest>,
    ) -> Done<pb::GetGcSafePointResponse> {
        let mut request = request.into_inner();
        if let Some(mut leader) = self.leader_of(&mut request.header).await? {
            return leader.get_gc_safe_point(request).await;
        }
        let points = self.store.safe_points().await?;
        Ok(Response::new(pb::GetGcSafePointResponse {
            header: Some(self.header()),
            safe_point: points.safe_point().0,
        }))
    }

    async fn update_gc_safe_point(
        &self,
        request: Request<pb::UpdateGcSafePointRequest>,
    ) -> Done<pb::UpdateGcSafePointResponse> {
        let mut request = request.into_inner();
        if let Some(mut leader) = self.leader_of(&mut request.header).await? {
            return leader.update_gc_safe_point(request).await;
        }
        let wanted = Timestamp(request.safe_point);
        // The safe point never moves back, and reads below it are refused. So check first that the timestamp was issued.
        self.store.check_given(wanted).await?;
        let now_ms = self.store.leader_now_ms().await?;
        let change = move |points: &mut SafePoints| points.advance(wanted, now_ms);
        let new_safe_point = self.store.change_safe_points(change).await?;
        Ok(Response::new(pb::UpdateGcSafePointResponse {
            header: Some(self.header()),
            new_safe_point: new_safe_point.0,
        }))
    }

    async fn update_service_gc_safe_point(
        &self,
        request: Request<pb::UpdateServiceGcSafePointRequest>,
    ) -> Done<pb::UpdateServiceGcSafePointResponse> {
        let mut request = request.into_inner();
        if let Some(mut leader) = self.leader_of(&mut request.header).await? {
            return leader.update_service_gc_safe_point(request).await;
        }
        let service = String::from_utf8(request.service_id.to_vec())
            .map_err(|_| Status::invalid_argument("the service id must be UTF-8"))?;
        request.ttl = request
            .ttl
            .min((SafePoints::MAX_TTL_MS / 1000).cast_signed());
        let ttl_ms = u64::try_from(request.ttl).unwrap_or(0).saturating_mul(1000);
        let wanted = Timestamp(request.safe_point);
        let now_ms = self.store.leader_now_ms().await?;
        let change = move |points: &mut SafePoints| {
            if ttl_ms > 0 {
                points
                    .admit(&service, now_ms)
                    .map_err(Status::invalid_argument)?;
            }
            // An error means that `wanted` is below the safe point. The client sees this from the returned minimum.
            let _ = points.hold(&service, wanted, ttl_ms, now_ms);
            Ok::<_, Status>(points.lowest(now_ms))
        };
        let lowest = self.store.change_safe_points(change).await??;
        Ok(Response::new(pb::UpdateServiceGcSafePointResponse {
            header: Some(self.header()),
            service_id: request.service_id,
            ttl: request.ttl,
            min_safe_point: lowest.0,
        }))
    }
}

/// Answers timestamp requests in order, as long as this node leads. Requests that have arrived in the meantime are answered together, with
/// a single confirmation of the leadership.
async fn give_timestamps(
    service: PlacementService,
    mut requests: Streaming<pb::TsoRequest>,
    sender: mpsc::Sender<Result<pb::TsoResponse, Status>>,
) {
    let shared = service.store.shared();
    let node = shared.look().identity.node;
    let ended = || {
        Status::unavailable("this node is not the leader: ask another node for the list of members")
    };
    let mut pause_until = None;
    loop {
        if let Some(until) = pause_until.take() {
            tokio::time::sleep_until(until).await;
        }
        let counts = tokio::select! {
            counts = next_counts(&mut requests) => counts,
            () = shared.until(|view| view.standing.leader != Some(node)) => {
                let _ = sender.send(Err(ended())).await;
                return;
            }
        };
        if counts.is_empty() {
            return;
        }
        // A single request is not delayed.
        pause_until = (counts.len() > 1).then(|| Instant::now() + PACE);
        let responses = match service.store.timestamps(&counts).await {
            Ok(given) => {
                service.store.metrics().timestamps.add(counts.iter().sum());
                let given = given.into_iter();
                given.map(|given| Ok(timestamps(&service, given))).collect()
            }
            Err(Failure::Busy) => vec![Err(Failure::Busy.into())],
            Err(_) => vec![Err(ended())],
        };
        for response in responses {
            let is_last = response.is_err();
            if sender.send(response).await.is_err() || is_last {
                return;
            }
        }
    }
}

/// Waits for a request. Returns the number of timestamps that it asks for, and the numbers of all requests that have already arrived. Keeps
/// nothing else, because a request may contain long texts. Returns an empty list if the client has closed the stream.
async fn next_counts(requests: &mut Streaming<pb::TsoRequest>) -> Vec<u64> {
    let mut together = Vec::new();
    while together.len() < MAX_TOGETHER {
        let next = tokio::select! {
            biased;
            next = requests.message() => next,
            () = std::future::ready(()), if !together.is_empty() => break,
        };
        match next {
            Ok(Some(request)) => together.push(u64::from(request.count).clamp(1, MAX_BATCH)),
            // The stream has ended. Return the requests that arrived before; the next call returns an empty list.
            Ok(None) | Err(_) => break,
        }
    }
    together
}

fn timestamps(service: &PlacementService, given: Timestamps) -> pb::TsoResponse {
    pb::TsoResponse {
        header: Some(service.header()),
        count: u32::try_from(given.count).unwrap_or(u32::MAX),
        timestamp: Some(pb::Timestamp {
            physical: given.last().physical_ms().cast_signed(),
            logical: given.last().logical().cast_signed(),
            ..pb::Timestamp::default()
        }),
    }
}

#[tonic::async_trait]
impl Keyspace for PlacementService {
    async fn load_keyspace(
        &self,
        request: Request<keyspacepb::LoadKeyspaceRequest>,
    ) -> Done<keyspacepb::LoadKeyspaceResponse> {
        let name = request.into_inner().name;
        let found = name == KEYSPACE;
        let header = match found {
            true => self.header(),
            false => {
                let message = format!("there is no keyspace `{name}`, only `{KEYSPACE}`");
                self.header_with(ErrorType::EntryNotFound, message)
            }
        };
        Ok(Response::new(keyspacepb::LoadKeyspaceResponse {
            header: Some(header),
            keyspace: found.then(|| KeyspaceMeta {
                id: 0,
                name,
                state: keyspacepb::KeyspaceState::Enabled.into(),
                ..KeyspaceMeta::default()
            }),
        }))
    }
}

#[cfg(test)]
mod tests {
    use axum::body::Body;
    use proto::tikv::pdpb::pd_server::PdServer;
    use tower::ServiceExt;

    use super::*;
    use crate::services::tikv::fake::World;

    #[tokio::test]
    async fn timestamp_stream_ends_when_its_client_has_gone() {
        let world = World::new();
        let store = Arc::clone(&world.store);
        let (requests, body) = mpsc::channel::<std::io::Result<Vec<u8>>>(1);
        let body = Body::from_stream(ReceiverStream::new(body));
        let request = axum::http::Request::post("/pdpb.PD/Tso").body(body);
        let server = PdServer::new(PlacementService { store });
        let replies = server.oneshot(request.unwrap()).await.unwrap();
        assert!(!requests.is_closed());
        drop(replies);
        let ended = tokio::time::timeout(test_support::DEADLINE, requests.closed());
        ended.await.unwrap();
    }
}
