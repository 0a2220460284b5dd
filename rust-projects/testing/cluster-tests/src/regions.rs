//! Splits, merges and moves the regions of one namespace in a TiKV cluster.
//!
//! Splits use TiKV's `SplitRegion` RPC. The other changes are *operators*, which the placement
//! driver (PD) accepts over HTTP. A change succeeds only when PD reports its result.

use std::cell::RefCell;
use std::collections::HashMap;
use std::fmt::Display;
use std::process::Command;
use std::time::{Duration, Instant};

use bytes::Bytes;
use percolator::memcomparable_key;
use prost::Message;
use proto::codec::CopyingCodec;
use proto::tikv::kvrpcpb::{ApiVersion, Context, GetRequest, GetResponse};
use proto::tikv::{errorpb, metapb, pdpb};
use serde_json::{Value, json};
use storage_tikv::Address;
use test_support::doing;
use tokio::runtime::{Builder, Runtime};
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity};
use tonic::{Code, Request, Status};

type Result<T> = std::result::Result<T, Status>;

/// Time limit of one attempt, which a paused process would never answer.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(20);
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Returns the address of the namespace `name` within the namespace of `address`.
///
/// # Errors
/// The resulting namespace is invalid.
pub fn nested(
    address: &Address,
    name: &str,
) -> std::result::Result<Address, storage_tikv::AddressError> {
    let text = address.to_string();
    let (path, query) = text.split_at(text.find('?').unwrap_or(text.len()));
    format!("{path}/{name}{query}").parse()
}

/// A region as PD reports it.
#[derive(Debug)]
pub struct Region {
    meta: metapb::Region,
    leader: metapb::Peer,
}

impl Region {
    /// Returns the ID of the leader's store.
    pub fn leader(&self) -> u64 {
        self.leader.store_id
    }

    /// Returns the IDs of the stores that hold a replica.
    pub fn stores(&self) -> Vec<u64> {
        self.meta.peers.iter().map(|peer| peer.store_id).collect()
    }
}

/// A blocking client for the regions of a namespace. Its methods retry until a timeout, and then
/// return the last error.
pub struct Regions {
    address: Address,
    timeout: Duration,
    header: Option<pdpb::RequestHeader>,
    api_version: ApiVersion,
    channels: RefCell<HashMap<String, Channel>>,
    runtime: Runtime,
}

impl Regions {
    /// Connects to PD, and detects the API version of the stores.
    pub fn connect(address: &Address, timeout: Duration) -> Result<Self> {
        let mut regions = Self {
            address: address.clone(),
            timeout,
            header: None,
            api_version: ApiVersion::V2,
            channels: RefCell::default(),
            runtime: Builder::new_current_thread().enable_all().build()?,
        };
        let (_, cluster_id) = regions.retry(|| regions.find_pd())?;
        regions.header = Some(pdpb::RequestHeader {
            cluster_id,
            sender_id: 0,
        });

        let key = regions.key(b"");
        let probe: GetResponse = regions.call("KvGet", &key, |context| GetRequest {
            context,
            key: key.clone(),
            version: u64::MAX,
        })?;
        if probe.error.is_some_and(|error| !error.abort.is_empty()) {
            regions.api_version = ApiVersion::V1;
        }
        Ok(regions)
    }

    /// Returns the key under which the cluster stores a key of the namespace. The other methods
    /// take keys in this form.
    pub fn key(&self, key: &[u8]) -> Bytes {
        [&self.bounds()[0], key].concat().into()
    }

    /// Returns the first key of the namespace, and the first key after it.
    pub fn bounds(&self) -> [Bytes; 2] {
        let keyspace = if self.api_version == ApiVersion::V2 {
            "x\0\0\0"
        } else {
            ""
        };
        let namespace = self.address.namespace();
        ['\0', '\x01'].map(|last| format!("{keyspace}keyproof/{namespace}{last}").into())
    }

    /// Returns the regions that lie entirely within the namespace, in key order.
    pub fn list(&self) -> Result<Vec<Region>> {
        let [start, end] = self.bounds().map(|key| memcomparable_key(&key));
        let mut regions = Vec::new();
        let mut next = start.clone();
        loop {
            let region = self.retry(|| self.region_at(&next))?;
            next = region.meta.end_key.to_vec();
            if next.is_empty() || next > end {
                return Ok(regions);
            }
            if region.meta.start_key >= start {
                regions.push(region);
            }
        }
    }

    /// Returns the stores that have not been removed from the cluster.
    pub fn stores(&self) -> Result<Vec<metapb::Store>> {
        let request = pdpb::GetAllStoresRequest {
            header: self.header,
            exclude_tombstone_stores: true,
        };
        let reply: pdpb::GetAllStoresResponse =
            self.retry(|| self.ask_pd("GetAllStores", request))?;
        Ok(reply.stores)
    }

    /// Sends a request to the leader of the region that contains `key`.
    pub fn call<Q: Message + 'static, R: Message + Default + 'static>(
        &self,
        method: &str,
        key: &[u8],
        request: impl Fn(Option<Context>) -> Q,
    ) -> Result<R> {
        let key = memcomparable_key(key);
        self.retry(|| self.ask_leader(&self.region_at(&key)?, method, &request))
    }

    /// Makes `key` the start of a region. Returns false if it already was.
    pub fn split(&self, key: &Bytes) -> Result<bool> {
        let start = memcomparable_key(key);
        let mut was_requested = false;
        self.retry(|| {
            let region = self.region_at(&start)?;
            if region.meta.start_key == start {
                return Ok(was_requested);
            }

            was_requested = true;
            let request = |context| SplitRegionRequest {
                context,
                split_keys: vec![key.clone()],
            };
            let _: AnyResponse = self.ask_leader(&region, "SplitRegion", request)?;
            Err(unavailable("PD has not reported the split"))
        })
    }

    /// Merges a region into its neighbour `target`.
    pub fn merge(&self, source: &Region, target: &Region) -> Result<()> {
        let operator = json!({
            "name": "merge-region",
            "source_region_id": source.meta.id,
            "target_region_id": target.meta.id,
        });
        self.operate(&operator, source, |now| now.meta.id == target.meta.id)
    }

    /// Makes the replica on `store` the leader.
    pub fn transfer_leader(&self, region: &Region, store: u64) -> Result<()> {
        let operator = json!({
            "name": "transfer-leader",
            "region_id": region.meta.id,
            "to_store_id": store,
        });
        self.operate(&operator, region, |now| now.leader() == store)
    }

    /// Moves the leader's replica to `store`.
    pub fn move_replica(&self, region: &Region, store: u64) -> Result<()> {
        let operator = json!({
            "name": "transfer-peer",
            "region_id": region.meta.id,
            "from_store_id": region.leader(),
            "to_store_id": store,
        });
        self.operate(&operator, region, |now| {
            now.stores().contains(&store) && !now.stores().contains(&region.leader())
        })
    }

    /// Submits an operator, and waits until the region at the start of `region` shows its result.
    fn operate(
        &self,
        operator: &Value,
        region: &Region,
        is_done: impl Fn(&Region) -> bool,
    ) -> Result<()> {
        let (pd, _) = self.retry(|| self.find_pd())?;
        let mut curl = Command::new("curl");
        curl.args(["-sS", "--fail-with-body", "--noproxy", "*"])
            .args(["--max-time", &ATTEMPT_TIMEOUT.as_secs().to_string()])
            .args(["--header", "Content-Type: application/json"])
            .args(["--data", &operator.to_string()])
            .arg(format!("{}/pd/api/v1/operators", self.url(&pd)));
        if let Some([ca, cert, key]) = self.tls_files() {
            curl.args(["--cacert", &ca, "--cert", &cert, "--key", &key]);
        }

        let output = curl
            .output()
            .map_err(doing("run curl"))
            .map_err(unavailable)?;
        if !output.status.success() {
            let text = [output.stderr, output.stdout].concat();
            return Err(unavailable(
                String::from_utf8_lossy(&text).replace('\n', " "),
            ));
        }

        self.retry(|| {
            let done = is_done(&self.region_at(&region.meta.start_key)?).then_some(());
            done.ok_or_else(|| unavailable(format!("PD has not completed {operator}")))
        })
    }

    /// Returns the region that contains a key in memory-comparable form.
    fn region_at(&self, key: &[u8]) -> Result<Region> {
        let request = pdpb::GetRegionRequest {
            header: self.header,
            region_key: key.to_vec().into(),
            need_buckets: false,
        };
        let reply: pdpb::GetRegionResponse = self.ask_pd("GetRegion", request)?;
        match (reply.region, reply.leader) {
            (Some(meta), Some(leader)) if leader.store_id != 0 => Ok(Region { meta, leader }),
            _ => Err(unavailable("PD does not know the region's leader")),
        }
    }

    fn ask_leader<Q: Message + 'static, R: Message + Default + 'static>(
        &self,
        region: &Region,
        method: &str,
        request: impl Fn(Option<Context>) -> Q,
    ) -> Result<R> {
        let store = self
            .stores()?
            .into_iter()
            .find(|store| store.id == region.leader());
        let store = store.ok_or_else(|| unavailable("PD does not know the leader's store"))?;
        let request = request(Some(Context {
            region_id: region.meta.id,
            region_epoch: region.meta.region_epoch,
            peer: Some(region.leader),
            api_version: self.api_version.into(),
            ..Context::default()
        }));

        let reply: R = self.send(&store.address, &format!("/tikvpb.Tikv/{method}"), request)?;
        let common = AnyResponse::decode(&*reply.encode_to_vec()).map_err(unavailable)?;
        common
            .region_error
            .map_or(Ok(reply), |error| Err(unavailable(error.message)))
    }

    fn ask_pd<R: Message + Default + 'static>(
        &self,
        method: &str,
        request: impl Message + 'static,
    ) -> Result<R> {
        let (pd, _) = self.find_pd()?;
        self.send(&pd, &format!("/pdpb.PD/{method}"), request)
    }

    /// Returns the address of PD's leader, and the cluster's ID.
    fn find_pd(&self) -> Result<(String, u64)> {
        let found = self.address.nodes().iter().find_map(|node| {
            let request = pdpb::GetMembersRequest::default();
            let reply: pdpb::GetMembersResponse =
                self.send(node, "/pdpb.PD/GetMembers", request).ok()?;
            let url = reply.leader?.client_urls.into_iter().next()?;
            Some((
                url.split("://").last()?.to_owned(),
                reply.header?.cluster_id,
            ))
        });
        found.ok_or_else(|| unavailable("PD is unreachable, or has no leader"))
    }

    fn send<R: Message + Default + 'static>(
        &self,
        node: &str,
        path: &str,
        request: impl Message + 'static,
    ) -> Result<R> {
        let reply = async {
            let mut client = tonic::client::Grpc::new(self.channel(node)?);
            client.ready().await.map_err(unavailable)?;
            let path = path.parse().map_err(unavailable)?;
            client
                .unary(Request::new(request), path, CopyingCodec::default())
                .await
        };
        let limited = async { tokio::time::timeout(ATTEMPT_TIMEOUT, reply).await };
        Ok(self
            .runtime
            .block_on(limited)
            .map_err(unavailable)??
            .into_inner())
    }

    fn channel(&self, node: &str) -> Result<Channel> {
        if let Some(channel) = self.channels.borrow().get(node) {
            return Ok(channel.clone());
        }

        let mut endpoint = Endpoint::from_shared(self.url(node)).map_err(unavailable)?;
        if let Some(files) = self.tls_files() {
            let [ca, cert, key] = files.map(std::fs::read);
            let tls = ClientTlsConfig::new()
                .ca_certificate(Certificate::from_pem(ca?))
                .identity(Identity::from_pem(cert?, key?));
            endpoint = endpoint.tls_config(tls).map_err(unavailable)?;
        }
        let channel = endpoint.connect_lazy();
        self.channels
            .borrow_mut()
            .insert(node.into(), channel.clone());
        Ok(channel)
    }

    fn url(&self, node: &str) -> String {
        let scheme = self.tls_files().map_or("http", |_| "https");
        format!("{scheme}://{node}")
    }

    /// Returns the paths of the CA's certificate, the client's certificate, and its key.
    fn tls_files(&self) -> Option<[String; 3]> {
        let text = self.address.to_string();
        let (_, files) = text.split_once("?ca=")?;
        let (ca, rest) = files.split_once("&cert=")?;
        let (cert, key) = rest.split_once("&key=")?;
        Some([ca, cert, key].map(String::from))
    }

    fn retry<T>(&self, mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
        let deadline = Instant::now() + self.timeout;
        loop {
            match attempt() {
                Err(error) if error.code() != Code::Unimplemented && Instant::now() < deadline => {
                    std::thread::sleep(RETRY_PAUSE);
                }
                result => return result,
            }
        }
    }
}

/// A request that the crate `proto` lacks, because `kvs-node` does not serve it.
#[derive(Message)]
struct SplitRegionRequest {
    #[prost(message, optional, tag = "1")]
    context: Option<Context>,
    #[prost(bytes = "bytes", repeated, tag = "3")]
    split_keys: Vec<Bytes>,
}

/// The field that all responses of a store have in common.
#[derive(Message)]
struct AnyResponse {
    #[prost(message, optional, tag = "1")]
    region_error: Option<errorpb::Error>,
}

fn unavailable(reason: impl Display) -> Status {
    Status::unavailable(reason.to_string())
}
