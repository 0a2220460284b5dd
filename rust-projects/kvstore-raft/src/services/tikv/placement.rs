//! The placement driver: members, leader, regions, timestamps, safe points and the key space.
//!
//! Every node answers from the state that is replicated to it. Only the leader issues timestamps.
//! Other nodes forward changes to it.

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
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use tonic::codegen::BoxStream;
use tonic::transport::Channel;
use tonic::{Request, Response, Status, Streaming};

use super::failure::Failure;
use super::forward::{self, LeaderLocation};
use super::imitation::Faults;
use super::regions::{self, Region, peer};
use super::store::{REQUEST_TIMEOUT, Store};
use crate::node::cluster_state::ClusterState;

type RpcResult<T> = Result<Response<T>, Status>;

/// Name of the only key space. Name and number are the same as in TiKV.
const KEYSPACE: &str = "DEFAULT";
/// Version of TiKV's placement driver that this service reports; clients check it.
const VERSION: &str = "8.5.0";
/// Maximum number of timestamp replies that wait for the network, for one stream.
const STREAM_QUEUE: usize = 16;
/// Minimum time between two confirmations of the leadership while several timestamp requests arrive
/// at once: each confirmation costs all nodes a message.
const MIN_CONFIRMATION_INTERVAL: Duration = Duration::from_millis(1);
/// Maximum number of timestamp requests of one stream that are answered together.
const MAX_BATCHED_REQUESTS: usize = 256;
/// Sender id that marks a request which another node forwarded to the leader.
const FORWARDED_SENDER_ID: u64 = u64::MAX;

/// The implementation of the placement driver.
#[derive(Clone)]
pub(super) struct PlacementService {
    pub(super) store: Arc<Store>,
}

impl PlacementService {
    fn header(&self) -> ResponseHeader {
        ResponseHeader {
            cluster_id: cluster_id(&self.store.shared().read()),
            error: None,
        }
    }

    fn check(&self, header: Option<pb::RequestHeader>) -> Result<(), Failure> {
        let asked = header.unwrap_or_default().cluster_id;
        check_cluster(&self.store.shared().read(), asked)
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
        let leader = forward::leader(self.store.shared(), Instant::now() + REQUEST_TIMEOUT).await;
        leader.ok_or_else(|| Status::unavailable("no leader was found in time; try again later"))
    }

    /// Returns all regions in the order of their keys, and a function that describes a region and
    /// its leader.
    async fn regions(&self) -> Result<(Vec<Region>, impl Fn(&Region) -> pb::Region), Status> {
        let leader = self.leader().await?;
        let all = regions::all(&self.store.shared().read()).collect();
        Ok((all, move |region: &Region| pb::Region {
            region: Some(region.message(&self.store.shared().read())),
            leader: Some(peer(leader)),
            pending_peers: Vec::new(),
        }))
    }

    /// Returns the region that `choose` finds among all regions. `wanted` describes it for the
    /// error message.
    async fn region(
        &self,
        wanted: String,
        choose: impl FnOnce(&[Region]) -> Option<&Region>,
    ) -> RpcResult<pb::GetRegionResponse> {
        let (all, describe) = self.regions().await?;
        let found = choose(&all).map_or_default(describe);
        let header = match found.region {
            Some(_) => self.header(),
            None => self.header_with(
                ErrorType::RegionNotFound,
                format!("there is no region {wanted}"),
            ),
        };
        Ok(Response::new(pb::GetRegionResponse {
            header: Some(header),
            region: found.region,
            leader: found.leader,
            pending_peers: Vec::new(),
        }))
    }

    /// Returns the first `limit` regions that overlap one of `ranges`. A `limit` of 0 means all of
    /// them.
    async fn regions_in(
        &self,
        ranges: &[pb::KeyRange],
        limit: i32,
    ) -> Result<Vec<pb::Region>, Status> {
        let (all, describe) = self.regions().await?;
        let overlaps = |region: &&Region| {
            ranges
                .iter()
                .any(|range| region.overlaps(&range.start_key, &range.end_key))
        };
        let limit = usize::try_from(limit).ok().filter(|&limit| limit > 0);
        let found = all
            .iter()
            .filter(overlaps)
            .take(limit.unwrap_or(usize::MAX));
        Ok(found.map(describe).collect())
    }

    /// Answers one message of a `QueryRegion` stream.
    async fn query(
        self,
        request: Result<pb::QueryRegionRequest, Status>,
    ) -> Result<pb::QueryRegionResponse, Status> {
        let request = request?;
        let (all, describe) = self.regions().await?;

        let id = |region: Option<&Region>| region.map_or(0, |region| region.id);
        let keys = request.keys.iter();
        let key_id_map: Vec<_> = keys.map(|key| id(regions::with_key(&all, key))).collect();
        let previous = request.prev_keys.iter();
        let prev_key_id_map: Vec<_> = previous
            .map(|key| id(regions::before_key(&all, key)))
            .collect();

        let wanted = [&request.ids, &key_id_map, &prev_key_id_map];
        let wanted = all
            .iter()
            .filter(|region| wanted.iter().any(|ids| ids.contains(&region.id)));
        Ok(pb::QueryRegionResponse {
            header: Some(self.header()),
            regions_by_id: wanted.map(|region| (region.id, describe(region))).collect(),
            key_id_map,
            prev_key_id_map,
        })
    }

    /// Returns the connection to the leader, or `None` if this node leads. Marks the request as
    /// forwarded, so that it is not forwarded again.
    async fn leader_of(
        &self,
        header: &mut Option<pb::RequestHeader>,
    ) -> Result<Option<PdClient<Channel>>, Status> {
        self.check(*header)?;
        let sender = &mut header.get_or_insert_default().sender_id;
        let was_forwarded = std::mem::replace(sender, FORWARDED_SENDER_ID) == FORWARDED_SENDER_ID;

        match self
            .store
            .locate_leader(Instant::now() + REQUEST_TIMEOUT)
            .await
        {
            LeaderLocation::Here => Ok(None),
            LeaderLocation::There(channel) if !was_forwarded => Ok(Some(PdClient::new(channel))),
            LeaderLocation::There(_) | LeaderLocation::Nowhere => Err(Failure::NotLeader.into()),
        }
    }
}

/// Returns the cluster's id as TiKV clients expect it: the lower 63 bits of the id that the nodes
/// use.
pub(super) fn cluster_id(view: &ClusterState) -> u64 {
    let full_id = view.identity.cluster.unwrap_or_default();
    // Some clients read the id as a signed number, so it has only 63 bits. It is never 0, because 0
    // means that there is no id.
    (full_id as u64 & i64::MAX as u64).max(1)
}

/// Refuses a request for another cluster, because the ids of stores and regions are the same in all
/// clusters. A client may send 0 for no id.
pub(super) fn check_cluster(view: &ClusterState, asked: u64) -> Result<(), Failure> {
    let own = cluster_id(view);
    if asked == 0 || asked == own {
        return Ok(());
    }
    Err(Failure::Region(Box::new(proto::tikv::errorpb::Error {
        message: format!(
            "the request is for cluster {asked}, but this node belongs to cluster {own}"
        ),
        ..Default::default()
    })))
}

pub(super) fn member(view: &ClusterState, node: NodeId, known: &Member) -> pb::Member {
    let url = view.authenticator.credentials.url(&known.tikv_addr);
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
        address: known.tikv_addr.clone(),
        state: metapb::StoreState::Up.into(),
        version: VERSION.into(),
        peer_address: known.tikv_addr.clone(),
        status_address: known.tikv_addr.clone(),
    }
}

#[tonic::async_trait]
impl Pd for PlacementService {
    type TsoStream = ReceiverStream<Result<pb::TsoResponse, Status>>;
    type QueryRegionStream = BoxStream<pb::QueryRegionResponse>;

    async fn get_members(
        &self,
        _: Request<pb::GetMembersRequest>,
    ) -> RpcResult<pb::GetMembersResponse> {
        let leader = self.leader().await?;
        let header = Some(self.header());
        let view = self.store.shared().read();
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

    async fn tso(&self, request: Request<Streaming<pb::TsoRequest>>) -> RpcResult<Self::TsoStream> {
        let (sender, receiver) = mpsc::channel(STREAM_QUEUE);
        let answers = issue_timestamps(self.clone(), request.into_inner(), sender.clone());
        tokio::spawn(async move {
            // Large requests can wait long for their timestamps, so stop as soon as the client has
            // gone.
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
    ) -> RpcResult<pb::GetRegionResponse> {
        self.check(request.get_ref().header)?;
        let key = request.into_inner().region_key;
        let mut found = self
            .region("with this key".into(), |all| regions::with_key(all, &key))
            .await?;

        let id = found
            .get_ref()
            .region
            .as_ref()
            .map_or(0, |region| region.id);
        Faults::of(&self.store, "get_region", id).change_region(found.get_mut());
        Ok(found)
    }

    async fn get_prev_region(
        &self,
        request: Request<pb::GetRegionRequest>,
    ) -> RpcResult<pb::GetRegionResponse> {
        let key = request.into_inner().region_key;
        self.region("before this key's region".into(), |all| {
            regions::before_key(all, &key)
        })
        .await
    }

    async fn get_region_by_id(
        &self,
        request: Request<pb::GetRegionByIdRequest>,
    ) -> RpcResult<pb::GetRegionResponse> {
        let id = request.into_inner().region_id;
        self.region(id.to_string(), |all| {
            all.iter().find(|region| region.id == id)
        })
        .await
    }

    async fn scan_regions(
        &self,
        request: Request<pb::ScanRegionsRequest>,
    ) -> RpcResult<pb::ScanRegionsResponse> {
        let pb::ScanRegionsRequest {
            start_key,
            end_key,
            limit,
            ..
        } = request.into_inner();
        let regions = self
            .regions_in(&[pb::KeyRange { start_key, end_key }], limit)
            .await?;
        Ok(Response::new(pb::ScanRegionsResponse {
            header: Some(self.header()),
            region_metas: regions
                .iter()
                .filter_map(|found| found.region.clone())
                .collect(),
            leaders: regions.iter().filter_map(|found| found.leader).collect(),
            regions,
        }))
    }

    async fn batch_scan_regions(
        &self,
        request: Request<pb::BatchScanRegionsRequest>,
    ) -> RpcResult<pb::BatchScanRegionsResponse> {
        let request = request.into_inner();
        Ok(Response::new(pb::BatchScanRegionsResponse {
            regions: self.regions_in(&request.ranges, request.limit).await?,
            header: Some(self.header()),
        }))
    }

    async fn query_region(
        &self,
        request: Request<Streaming<pb::QueryRegionRequest>>,
    ) -> RpcResult<Self::QueryRegionStream> {
        let service = self.clone();
        let responses = request
            .into_inner()
            .then(move |request| service.clone().query(request));
        Ok(Response::new(Box::pin(responses)))
    }

    async fn get_cluster_info(
        &self,
        _: Request<pb::GetClusterInfoRequest>,
    ) -> RpcResult<pb::GetClusterInfoResponse> {
        Ok(Response::new(pb::GetClusterInfoResponse {
            header: Some(self.header()),
            service_modes: vec![pb::ServiceMode::Pd.into()],
        }))
    }

    async fn get_store(
        &self,
        request: Request<pb::GetStoreRequest>,
    ) -> RpcResult<pb::GetStoreResponse> {
        self.check(request.get_ref().header)?;
        let id = request.into_inner().store_id;
        let found = {
            let view = self.store.shared().read();
            view.registry.get(id).map(|known| store_of(id, known))
        };
        let header = match found {
            Some(_) => self.header(),
            // The Go client recognizes a removed store by these words.
            None => self.header_with(
                ErrorType::Unknown,
                format!("invalid store ID {id}, not found"),
            ),
        };
        Ok(Response::new(pb::GetStoreResponse {
            header: Some(header),
            store: found,
        }))
    }

    async fn get_all_stores(
        &self,
        _: Request<pb::GetAllStoresRequest>,
    ) -> RpcResult<pb::GetAllStoresResponse> {
        let header = self.header();
        let view = self.store.shared().read();
        let members = view.registry.members();
        Ok(Response::new(pb::GetAllStoresResponse {
            header: Some(header),
            stores: members.map(|(node, known)| store_of(node, known)).collect(),
        }))
    }

    async fn get_gc_safe_point(
        &self,
        request: Request<pb::GetGcSafePointRequest>,
    ) -> RpcResult<pb::GetGcSafePointResponse> {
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

    async fn get_gc_state(
        &self,
        request: Request<pb::GetGcStateRequest>,
    ) -> RpcResult<pb::GetGcStateResponse> {
        let pb::GetGcStateRequest {
            header,
            keyspace_scope,
        } = request.into_inner();
        let found = self.get_gc_safe_point(Request::new(pb::GetGcSafePointRequest { header }));
        let found = found.await?.into_inner();
        Ok(Response::new(pb::GetGcStateResponse {
            header: found.header,
            gc_state: Some(pb::GcState {
                keyspace_scope,
                txn_safe_point: found.safe_point,
                gc_safe_point: found.safe_point,
            }),
        }))
    }

    async fn update_gc_safe_point(
        &self,
        request: Request<pb::UpdateGcSafePointRequest>,
    ) -> RpcResult<pb::UpdateGcSafePointResponse> {
        let mut request = request.into_inner();
        if let Some(mut leader) = self.leader_of(&mut request.header).await? {
            return leader.update_gc_safe_point(request).await;
        }
        if let header @ Some(_) = Faults::of(&self.store, "update_gc_safe_point", 0).header() {
            return Ok(Response::new(pb::UpdateGcSafePointResponse {
                header,
                new_safe_point: 0,
            }));
        }

        let wanted = Timestamp(request.safe_point);
        // The safe point never moves back, and reads below it are refused. So check first that the
        // timestamp was issued.
        self.store.check_issued(wanted).await?;

        let now_ms = self.store.leader_now_ms().await?;
        let imitates_tikv = self.store.imitates_tikv;
        let change = move |points: &mut SafePoints| {
            if imitates_tikv {
                points.force(wanted)
            } else {
                points.advance(wanted, now_ms)
            }
        };
        let new_safe_point = self.store.change_safe_points(change).await?;
        Ok(Response::new(pb::UpdateGcSafePointResponse {
            header: Some(self.header()),
            new_safe_point: new_safe_point.0,
        }))
    }

    async fn update_service_gc_safe_point(
        &self,
        request: Request<pb::UpdateServiceGcSafePointRequest>,
    ) -> RpcResult<pb::UpdateServiceGcSafePointResponse> {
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
            // An error means that `wanted` is below the safe point. The client sees this from the
            // returned minimum.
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

/// Answers timestamp requests in order, as long as this node leads. Requests that have arrived in
/// the meantime are answered together, with a single confirmation of the leadership.
async fn issue_timestamps(
    service: PlacementService,
    mut requests: Streaming<pb::TsoRequest>,
    sender: mpsc::Sender<Result<pb::TsoResponse, Status>>,
) {
    let shared = service.store.shared();
    let node = shared.read().identity.node;
    let ended = || {
        Status::unavailable("this node is not the leader: ask another node for the list of members")
    };

    let mut pause_until = None;
    loop {
        if let Some(until) = pause_until.take() {
            tokio::time::sleep_until(until).await;
        }
        let counts = tokio::select! {
            counts = next_counts(&service, &mut requests) => counts,
            () = shared.until(|view| view.leadership.leader != Some(node)) => {
                let _ = sender.send(Err(ended())).await;
                return;
            }
        };
        let counts = match counts {
            Ok(counts) if counts.is_empty() => return,
            Ok(counts) => counts,
            Err(failure) => {
                let _ = sender.send(Err(failure.into())).await;
                return;
            }
        };

        // A single request is not delayed.
        pause_until = (counts.len() > 1).then(|| Instant::now() + MIN_CONFIRMATION_INTERVAL);
        let responses = match service.store.timestamps(&counts).await {
            Ok(issued) => {
                service
                    .store
                    .metrics()
                    .timestamps
                    .inc_by(counts.iter().sum());
                let issued = issued.into_iter();
                issued
                    .map(|issued| Ok(timestamps(&service, issued)))
                    .collect()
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

/// Waits for a request. Returns the number of timestamps that it asks for, and the numbers of all
/// requests that have already arrived. Keeps nothing else, because a request may contain long
/// texts. Returns an empty list if the client has closed the stream.
async fn next_counts(
    service: &PlacementService,
    requests: &mut Streaming<pb::TsoRequest>,
) -> Result<Vec<u64>, Failure> {
    let mut together = Vec::new();
    while together.len() < MAX_BATCHED_REQUESTS {
        let next = tokio::select! {
            biased;
            next = requests.message() => next,
            () = std::future::ready(()), if !together.is_empty() => break,
        };
        match next {
            Ok(Some(request)) => {
                service.check(request.header)?;
                together.push(u64::from(request.count).clamp(1, MAX_BATCH));
            }
            // The stream has ended. Return the requests that arrived before; the next call returns
            // an empty list.
            Ok(None) | Err(_) => break,
        }
    }
    Ok(together)
}

fn timestamps(service: &PlacementService, issued: Timestamps) -> pb::TsoResponse {
    let clock = service.store.shared().read().leadership.clock;
    pb::TsoResponse {
        unix_offset_ms: clock.map_or(0, |clock| clock.unix_offset_ms(issued.last().physical_ms())),
        header: Some(service.header()),
        count: u32::try_from(issued.count).unwrap_or(u32::MAX),
        timestamp: Some(pb::Timestamp {
            physical: issued.last().physical_ms().cast_signed(),
            logical: issued.last().logical().cast_signed(),
            ..pb::Timestamp::default()
        }),
    }
}

#[tonic::async_trait]
impl Keyspace for PlacementService {
    async fn load_keyspace(
        &self,
        request: Request<keyspacepb::LoadKeyspaceRequest>,
    ) -> RpcResult<keyspacepb::LoadKeyspaceResponse> {
        let name = request.into_inner().name;
        let found = name == KEYSPACE;
        let header = if found {
            self.header()
        } else {
            let message = format!("there is no keyspace `{name}`, only `{KEYSPACE}`");
            self.header_with(ErrorType::EntryNotFound, message)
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
