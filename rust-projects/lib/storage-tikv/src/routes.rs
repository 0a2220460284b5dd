//! Finds the leader of each region, sends requests to it, and repeats requests that fail.

use std::collections::{BTreeMap, HashMap};
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use parking_lot::Mutex;
use percolator::{memcomparable_decoded, memcomparable_key};
use proto::tikv::kvrpcpb::{self as kv, ApiVersion};
use proto::tikv::pdpb::{self as pd, pd_client::PdClient};
use proto::tikv::tikvpb::tikv_client::TikvClient;
use proto::tikv::{errorpb, metapb};
use rand::seq::IteratorRandom;
use storage::{Error, KeyRange, Result};
use tokio::time::Instant;
use tonic::transport::Channel;

use crate::cluster::{Cluster, Peer, RpcResult};
use crate::outages::{Outage, Outages};
use crate::retry::{ATTEMPT_TIMEOUT, Attempt, Backoff, Failure, check_header, within};

const MAX_REPLY_BYTES: usize = 64 << 20;
/// Number of regions to which one operation sends requests at the same time.
const PARALLEL_REGIONS: usize = 32;
/// Time after which the probe of an unavailable region starts again with short pauses.
const PROBE_TIME: Duration = Duration::from_secs(30);

/// A region and the connection to its leader.
#[derive(Clone)]
pub(crate) struct Route {
    pub(crate) start: Bytes,
    /// The first key after the region; empty if the region has no end.
    pub(crate) end: Bytes,
    context: kv::Context,
    address: String,
    channel: Channel,
}

impl Route {
    pub(crate) fn contains(&self, key: &[u8]) -> bool {
        self.start <= key && (self.end.is_empty() || key < self.end)
    }

    fn range(&self) -> KeyRange {
        let mut range = KeyRange::half_open(self.start.clone(), self.end.clone());
        if self.end.is_empty() {
            range.end = Unbounded;
        }
        range
    }

    /// Returns up to `max` keys from the beginning of `keys` that lie in the region.
    pub(crate) fn leading_keys<'a>(&self, keys: &'a [Bytes], max: usize) -> &'a [Bytes] {
        let leading = keys.iter().take(max).take_while(|key| self.contains(key));
        &keys[..leading.count()]
    }

    /// Returns the route to a newer `region` on the same store, after a split or a merge.
    fn successor(&self, region: &metapb::Region) -> Option<Self> {
        let old_epoch = self.context.region_epoch?;
        let new_epoch = region.region_epoch?;
        if new_epoch.version <= old_epoch.version {
            return None;
        }

        let store_id = self.context.peer?.store_id;
        let mut route = self.clone();
        route.start = decode_bound(&region.start_key).ok()?;
        route.end = decode_bound(&region.end_key).ok()?;
        route.context.peer = Some(*region.peers.iter().find(|peer| peer.store_id == store_id)?);
        route.context.region_id = region.id;
        route.context.region_epoch = Some(new_epoch);
        Some(route)
    }

    pub(crate) fn store(&self) -> TikvClient<Channel> {
        TikvClient::new(self.channel.clone()).max_decoding_message_size(MAX_REPLY_BYTES)
    }

    pub(crate) fn context(&self, version: ApiVersion) -> Option<kv::Context> {
        Some(kv::Context {
            api_version: version.into(),
            ..self.context.clone()
        })
    }
}

/// A reply of a store.
pub(crate) trait Reply {
    fn take_region_error(&mut self) -> Option<errorpb::Error>;
}

macro_rules! replies {
    ($($reply:ident)*) => {
        $(impl Reply for kv::$reply {
            fn take_region_error(&mut self) -> Option<errorpb::Error> {
                self.region_error.take()
            }
        })*
    };
}

replies!(BatchGetResponse ScanResponse PrewriteResponse CommitResponse CheckTxnStatusResponse
    ResolveLockResponse PessimisticRollbackResponse ScanLockResponse TxnHeartBeatResponse
    PessimisticLockResponse);

/// A handle to the client's cache of the regions of a cluster.
#[derive(Clone)]
pub(crate) struct Routes {
    cluster: Arc<Cluster>,
    cache: Arc<Mutex<Cache>>,
    outages: Arc<Outages>,
    /// `None` if the requests of this handle wait for an unavailable region.
    breaker: Option<Breaker>,
}

/// The settings with which requests use the regions' [circuit breakers](crate::outages).
#[derive(Clone, Copy)]
pub(crate) struct Breaker {
    /// Time for which a request must have failed.
    pub(crate) opens_after: Duration,
    /// The API version for the probe.
    pub(crate) version: ApiVersion,
}

#[derive(Default)]
struct Cache {
    /// The addresses of the stores, by their ids.
    stores: HashMap<u64, String>,
    /// The regions, by their first key.
    routes: BTreeMap<Bytes, Route>,
    /// The peer that has just failed a request, by region id.
    failed_peers: HashMap<u64, metapb::Peer>,
}

impl Cache {
    /// Makes the next lookup of the region of `route` choose another peer.
    fn avoid_peer(&mut self, route: &Route) {
        if let Some(peer) = route.context.peer {
            self.failed_peers.insert(route.context.region_id, peer);
        }
    }

    /// Returns the `leader` that the placement driver has named, unless it has just failed.
    ///
    /// Another peer may already know the new leader. And in an idle (hibernated) region, it takes
    /// a request to make the followers notice that their leader is gone (TiKV issue 9505).
    fn choose_peer(
        &mut self,
        region: &metapb::Region,
        leader: Option<metapb::Peer>,
    ) -> Option<metapb::Peer> {
        let failed = self.failed_peers.remove(&region.id);
        let is_promising = |peer: &metapb::Peer| Some(peer.id) != failed.map(|failed| failed.id);

        let others = region.peers.iter().copied().filter(is_promising);
        let other = others.choose(&mut rand::rng());
        leader.filter(is_promising).or(other).or(leader)
    }
}

/// The region that a lookup wants.
#[derive(Clone, Copy)]
enum WantedRegion {
    OfKey,
    Previous,
}

impl Routes {
    pub(crate) fn new(cluster: Arc<Cluster>) -> Self {
        Self {
            cluster,
            cache: Arc::default(),
            outages: Arc::default(),
            breaker: None,
        }
    }

    pub(crate) fn with_breaker(&self, breaker: Option<Breaker>) -> Self {
        Self {
            breaker,
            ..self.clone()
        }
    }

    /// Fails if the region of `key` is known to be down, and this handle does not wait for it.
    pub(crate) fn check_available(&self, key: &[u8]) -> Result<()> {
        self.breaker.map_or(Ok(()), |_| self.outages.check(key))
    }

    /// Opens the region's breaker and fails, if a request for `key` has been failing for too long
    /// since it `began`.
    pub(crate) fn check_outage(
        &self,
        key: &[u8],
        route: &Route,
        began: Instant,
        failure: &Failure,
    ) -> Result<()> {
        let is_due = |breaker: &Breaker| began.elapsed() >= breaker.opens_after;
        let Some(breaker) = self.breaker.filter(is_due) else {
            return Ok(());
        };

        let region = route.context.region_id;
        let outage = Outage {
            range: route.range(),
            cause: failure.to_string(),
        };
        if self.outages.begin(region, outage.clone()) {
            self.start_probe(region, Bytes::copy_from_slice(key), breaker.version);
        }
        Err(outage.to_error())
    }

    /// Reads `key` in the background until there is a reply, and then closes the region's breaker.
    fn start_probe(&self, region: u64, key: Bytes, version: ApiVersion) {
        let routes = self.with_breaker(None);
        tokio::spawn(async move {
            let send = |route: Route| {
                // The region may have split since the failed request looked it up.
                routes.outages.resize(region, route.range());

                let request = kv::BatchGetRequest {
                    context: route.context(version),
                    keys: vec![key.clone()],
                    ..kv::BatchGetRequest::default()
                };
                async move { route.store().kv_batch_get(request).await }
            };
            let probe = || routes.call(&key, Instant::now() + PROBE_TIME, send);
            while matches!(probe().await, Err(Error::Unreachable { .. })) {}
            routes.outages.end(region);
        });
    }

    fn read_cached<T>(&self, key: &[u8], read: impl FnOnce(&Route) -> T) -> Option<T> {
        let cache = self.cache.lock();
        let (_, route) = cache
            .routes
            .range::<[u8], _>((Unbounded, Included(key)))
            .next_back()?;
        route.contains(key).then(|| read(route))
    }

    /// Returns the id of the region that contained `key` at the last request; `None` if it is
    /// unknown.
    pub(crate) fn known_region(&self, key: &[u8]) -> Option<u64> {
        self.read_cached(key, |route| route.context.region_id)
    }

    /// Returns the route to the region of `key`.
    pub(crate) async fn route(&self, key: &[u8], until: Instant) -> Result<Route> {
        match self.read_cached(key, Route::clone) {
            Some(route) => Ok(route),
            None => Box::pin(self.look_up(key, WantedRegion::OfKey, until)).await,
        }
    }

    /// Returns the start of the region with the keys just below `end`.
    pub(crate) async fn start_before(&self, end: &Bytes, until: Instant) -> Result<Bytes> {
        let known = {
            let cache = self.cache.lock();
            let last = cache
                .routes
                .range::<Bytes, _>((Unbounded, Excluded(end)))
                .next_back();
            let last = last.filter(|(_, route)| route.end.is_empty() || route.end >= end);
            last.map(|(start, _)| start.clone())
        };
        if let Some(start) = known {
            return Ok(start);
        }

        let route = self.look_up(end, WantedRegion::OfKey, until).await?;
        if route.start < end {
            return Ok(route.start);
        }
        Ok(self
            .look_up(end, WantedRegion::Previous, until)
            .await?
            .start)
    }

    /// Splits `items`, which are sorted by `key`, into one part for each region. The regions may
    /// have changed by the time that the parts are sent.
    pub(crate) async fn by_region<'a, T>(
        &self,
        mut items: &'a [T],
        key: fn(&T) -> &Bytes,
        until: Instant,
    ) -> Result<Vec<&'a [T]>> {
        let mut parts = Vec::new();
        while let Some(first) = items.first() {
            let route = self.route(key(first), until).await?;
            let count = items.partition_point(|item| route.contains(key(item)));
            // Take at least one item, so that the loop always ends.
            parts.extend(items.split_off(..count.max(1)));
        }
        Ok(parts)
    }

    /// Asks the placement driver for a region, and adds its route to the cache.
    async fn look_up(&self, key: &[u8], wanted: WantedRegion, until: Instant) -> Result<Route> {
        let find = |mut driver: PdClient<Channel>, header: Option<pd::RequestHeader>| async move {
            let request = pd::GetRegionRequest {
                header,
                region_key: memcomparable_key(key).into(),
                need_buckets: false,
            };
            let mut found = pd::GetRegionResponse::default();
            if let WantedRegion::Previous = wanted {
                found = driver.get_prev_region(request.clone()).await?.into_inner();
            }
            // After a merge, the key's region may be the first one.
            if found.region.is_none() {
                found = driver.get_region(request).await?.into_inner();
            }
            check_header(found.header.as_ref())?;

            let leader = found.leader.filter(|leader| leader.store_id != 0);
            let region = found.region.ok_or_else(|| missing("region"))?;
            let peer = self.cache.lock().choose_peer(&region, leader);
            let peer = peer.ok_or_else(|| missing("leader"))?;
            let address = self.address_of(peer, driver, header).await?;
            Ok(Route {
                start: decode_bound(&region.start_key)?,
                end: decode_bound(&region.end_key)?,
                context: kv::Context {
                    region_id: region.id,
                    region_epoch: region.region_epoch,
                    peer: Some(peer),
                    cluster_id: header.unwrap_or_default().cluster_id,
                    ..kv::Context::default()
                },
                channel: self.cluster.channel(&address)?,
                address,
            })
        };

        let route = self.cluster.ask_driver(until, find).await?;
        self.remember(route.clone());
        Ok(route)
    }

    /// Adds `route` to the cache, and removes the routes that begin within its region.
    fn remember(&self, route: Route) {
        let routes = &mut self.cache.lock().routes;
        while let Some((start, _)) = routes.range(route.start.clone()..).next()
            && route.contains(start)
        {
            routes.remove(&start.clone());
        }
        routes.insert(route.start.clone(), route);
    }

    async fn address_of(
        &self,
        metapb::Peer { store_id, .. }: metapb::Peer,
        mut driver: PdClient<Channel>,
        header: Option<pd::RequestHeader>,
    ) -> Attempt<String> {
        if let Some(address) = self.cache.lock().stores.get(&store_id) {
            return Ok(address.clone());
        }

        let request = pd::GetStoreRequest { header, store_id };
        let found = driver.get_store(request).await?.into_inner();
        check_header(found.header.as_ref())?;
        let address = found.store.ok_or_else(|| missing("store"))?.address;
        self.cache.lock().stores.insert(store_id, address.clone());
        Ok(address)
    }

    /// Returns `route` with another leader; `None` if its address is not found in time.
    async fn redirect(&self, route: &Route, leader: metapb::Peer, until: Instant) -> Option<Route> {
        let find = |driver, header| self.address_of(leader, driver, header);
        let mut route = route.clone();
        route.address = self.cluster.ask_driver(until, find).await.ok()?;
        route.channel = self.cluster.channel(&route.address).ok()?;
        route.context.peer = Some(leader);
        Some(route)
    }

    /// Corrects or forgets `route` if `error` says that it is wrong.
    async fn correct_route(&self, route: &Route, error: &errorpb::Error, until: Instant) {
        // A store knows the new leader before the placement driver does.
        if let Some(leader) = error.not_leader.and_then(|hint| hint.leader)
            && let Some(route) = self.redirect(route, leader, until).await
        {
            return self.remember(route);
        }

        let is_right_route = error.server_is_busy.is_some()
            || error.max_timestamp_not_synced.is_some()
            || error.read_index_not_ready.is_some()
            || error.proposal_in_merging_mode.is_some()
            || error.stale_command.is_some();
        let is_right_store = error.not_leader.is_some()
            || error.epoch_not_match.is_some()
            || error.region_not_found.is_some();
        if !is_right_route {
            let mut cache = self.cache.lock();
            if error.not_leader.is_some() || error.region_not_found.is_some() {
                cache.avoid_peer(route);
            }
            cache.routes.remove(&route.start);
            cache
                .stores
                .retain(|_, address| is_right_store || *address != route.address);
        }

        // After a split or a merge, the error lists the new regions.
        let current = error
            .epoch_not_match
            .iter()
            .flat_map(|error| &error.current_regions);
        for route in current.filter_map(|region| route.successor(region)) {
            self.remember(route);
        }
    }

    /// Forgets all routes to a store. Otherwise each of its regions would wait for it again.
    fn forget_store(&self, address: &str) {
        self.cluster.disconnect(address);
        let mut cache = self.cache.lock();
        cache.routes.retain(|_, route| route.address != address);
        cache.stores.retain(|_, known| known != address);
    }

    /// Sends a request along `route` once. The store may drop it if it still waits at `until`.
    pub(crate) async fn attempt<R: Reply, F: Future<Output = RpcResult<R>>>(
        &self,
        route: &Route,
        until: Instant,
        send: impl FnOnce(Route) -> F,
    ) -> Attempt<R> {
        let mut limited = route.clone();
        let began = Instant::now();
        let time_left = (until - began).max(Duration::from_millis(1));
        limited.context.max_execution_duration_ms = time_left.as_millis() as u64;

        let request = send(limited);
        let reply = within(until, async { Ok(request.await?.into_inner()) }).await;
        if let Err(Failure::Temporary(_) | Failure::Permanent(_)) = reply {
            self.forget_store(&route.address);
            self.cache.lock().avoid_peer(route);
        }

        let mut reply = reply?;
        self.cluster.observe(Peer::Store, began);
        let Some(error) = reply.take_region_error() else {
            return Ok(reply);
        };
        Box::pin(self.correct_route(route, &error, until)).await;
        Err(Failure::from(&error))
    }

    /// Sends a request to the region of `key` until it gets a reply. The request must be
    /// idempotent. Returns the reply and the route that `send` has used for it; `None` if the
    /// reply is too long.
    pub(crate) async fn try_call<R: Reply, F: Future<Output = RpcResult<R>>>(
        &self,
        key: &[u8],
        until: Instant,
        send: impl Fn(Route) -> F,
    ) -> Result<Option<(R, Route)>> {
        let mut backoff = Backoff::default();
        let began = Instant::now();

        loop {
            self.check_available(key)?;
            let route = self.route(key, until).await?;
            // Later attempts get more time, because the request may be slow.
            let limit = until.min(Instant::now() + ATTEMPT_TIMEOUT + began.elapsed());
            let failure = match self.attempt(&route, limit, &send).await {
                Ok(reply) => return Ok(Some((reply, route))),
                Err(Failure::TooLong) => return Ok(None),
                Err(failure) => failure,
            };

            if !backoff.wait_after(&failure, until).await {
                return Err(self.cluster.error(failure));
            }
            self.check_outage(key, &route, began, &failure)?;
        }
    }

    /// Works like [`Self::try_call`], for a request with a short reply.
    pub(crate) async fn call<R: Reply, F: Future<Output = RpcResult<R>>>(
        &self,
        key: &[u8],
        until: Instant,
        send: impl Fn(Route) -> F,
    ) -> Result<(R, Route)> {
        let reply = self.try_call(key, until, send).await?;
        reply.ok_or_else(|| self.cluster.error(Failure::TooLong))
    }
}

/// Runs `work` for several of `parts` at a time. Returns the results in any order. The first error
/// cancels the remaining work.
pub(crate) async fn in_parallel<P, T, F: Future<Output = Result<T>>>(
    parts: Vec<P>,
    work: impl Fn(P) -> F,
) -> Result<Vec<T>> {
    let mut running = stream::FuturesUnordered::new();
    let mut results = Vec::new();
    for part in parts {
        if running.len() == PARALLEL_REGIONS {
            results.extend(running.next().await.transpose()?);
        }
        running.push(work(part));
    }

    while let Some(result) = running.next().await {
        results.push(result?);
    }
    Ok(results)
}

fn missing(role: &str) -> Failure {
    Failure::Moved(format!("the placement driver knows no {role} for a key"))
}

fn decode_bound(bound: &Bytes) -> Attempt<Bytes> {
    if bound.is_empty() {
        return Ok(Bytes::new());
    }
    memcomparable_decoded(bound)
        .map(Bytes::from)
        .ok_or_else(|| {
            Failure::Permanent(
                "the cluster stores raw keys, and cannot be used for transactions".into(),
            )
        })
}
