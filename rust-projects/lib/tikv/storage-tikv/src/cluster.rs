//! Sends requests to a cluster: finds the placement driver and the leader of each region, and
//! repeats requests that fail.

use std::collections::{BTreeMap, HashMap};
use std::error::Error as _;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use percolator::{Timestamp, memcomparable_decoded, memcomparable_key};
use proto::tikv::errorpb;
use proto::tikv::kvrpcpb::{self as kv, ApiVersion};
use proto::tikv::pdpb::{self as pd, pd_client::PdClient};
use proto::tikv::tikvpb::tikv_client::TikvClient;
use storage::{EngineKind, Error, Result};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout_at};
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Response, Status};

use crate::Address;
use crate::timestamps::TimestampStream;

/// Time limit for the first attempt of a request. A node that hangs is given up after this time.
pub(crate) const ATTEMPT: Duration = Duration::from_secs(2);
/// Time for which a new client waits for the other members after the first answer, to check that
/// they belong to the same cluster.
const OTHER_ANSWERS: Duration = Duration::from_secs(1);
/// Time after which a request also updates the list of members. The client needs the new ones when
/// the known ones have been removed.
const MEMBERS_LIFETIME: Duration = Duration::from_secs(1);
const FIRST_PAUSE: Duration = Duration::from_millis(2);
const LAST_PAUSE: Duration = Duration::from_millis(128);
const MAX_REPLY_BYTES: usize = 64 << 20;

/// The result of one gRPC call.
pub(crate) type Sent<T> = std::result::Result<Response<T>, Status>;

/// The connections to a cluster, and what the client knows about its regions.
pub(crate) struct Cluster {
    address: Address,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    channels: HashMap<String, Channel>,
    /// The addresses of the members of the placement driver, from its last reply.
    members: Vec<String>,
    /// The time at which the client last asked the leader for them.
    members_asked: Option<Instant>,
    /// The id of the cluster that answered first. It never changes, because another cluster may
    /// later answer at a known address.
    id: Option<u64>,
    /// The address of the placement driver's leader.
    driver: Option<String>,
    /// The stream to this leader.
    timestamps: Option<TimestampStream>,
    /// The cluster's Unix time minus the time in its newest timestamp, in milliseconds.
    unix_offset_ms: i64,
    /// The addresses of the known stores, by their ids.
    stores: HashMap<u64, String>,
    /// The known regions, by their first key.
    routes: BTreeMap<Bytes, Route>,
}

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
    ResolveLockResponse PessimisticRollbackResponse ScanLockResponse);

/// The reason why one attempt of a request has failed. The request may still have taken effect.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum Failure {
    /// Another attempt may succeed.
    #[error("{0}")]
    Temporary(String),
    /// The region has changed, and the request had no effect.
    #[error("{0}")]
    Moved(String),
    /// The caller must ask for less.
    #[error("the reply of the cluster is too long")]
    TooLong,
    #[error("{0}")]
    Permanent(String),
}

impl From<Status> for Failure {
    fn from(status: Status) -> Self {
        let message = status.message().to_owned();
        match status.code() {
            Code::OutOfRange => Self::TooLong,
            Code::InvalidArgument
            | Code::PermissionDenied
            | Code::Unimplemented
            | Code::Unauthenticated => Self::Permanent(message),
            _ => Self::Temporary(message),
        }
    }
}

pub(crate) type Attempt<T> = std::result::Result<T, Failure>;

fn address_of(member: &pd::Member) -> Option<String> {
    Some(member.client_urls.first()?.split("://").last()?.to_owned())
}

impl Cluster {
    pub(crate) fn new(address: &Address) -> Self {
        Self {
            address: address.clone(),
            state: Mutex::default(),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn address(&self) -> &Address {
        &self.address
    }

    /// Converts the last failure of a request to an error.
    pub(crate) fn error(&self, failure: Failure) -> Error {
        match failure {
            Failure::Temporary(cause) | Failure::Moved(cause) => Error::Unreachable {
                address: self.address.to_string(),
                cause,
            },
            other => backend(&other),
        }
    }

    fn channel(&self, address: &str) -> Attempt<Channel> {
        let mut state = self.state();
        if let Some(channel) = state.channels.get(address) {
            return Ok(channel.clone());
        }
        let endpoint = Endpoint::from_shared(format!("http://{address}"));
        let endpoint = endpoint
            .map_err(|_| Failure::Permanent(format!("`{address}` is not a valid address")))?;
        let channel = endpoint.connect_timeout(ATTEMPT).connect_lazy();
        state.channels.insert(address.to_owned(), channel.clone());
        Ok(channel)
    }

    /// Returns the leader of the placement driver and the cluster's id. If the leader is unknown,
    /// asks all members and uses the first answer of this cluster. The first call fails if the
    /// members belong to different clusters, and may wait for them up to `until`.
    pub(crate) async fn find_driver(&self, until: Instant) -> Attempt<(String, u64)> {
        let mut addresses = {
            let state = self.state();
            if let Some(known) = state.driver.clone().zip(state.id) {
                return Ok(known);
            }
            [self.address.nodes(), &state.members].concat()
        };
        addresses.sort();
        addresses.dedup();
        let mut questions = JoinSet::new();
        for address in addresses {
            let mut member = PdClient::new(self.channel(&address)?);
            questions.spawn(async move {
                let answer = member.get_members(pd::GetMembersRequest::default()).await;
                (address, answer)
            });
        }
        let mut failure = Failure::Temporary("the placement driver has no leader".into());
        while let Some(Ok((address, answer))) = questions.join_next().await {
            match answer.map(Response::into_inner) {
                // A cluster that has answered before may have lost a node during the request.
                Err(status) if is_other_protocol(&status) && self.state().members.is_empty() => {
                    failure = Failure::Permanent(format!(
                        "{address} does not answer in TiKV's protocol without TLS: pass the address of the placement driver (for kvs-node its `--peer-addr`, such as 127.0.0.1:2379), not a port for Redis clients"
                    ));
                }
                Err(_) if matches!(failure, Failure::Permanent(_)) => {}
                Err(status) => failure = status.into(),
                Ok(found) => {
                    if let Some(leader) = found.leader.as_ref().and_then(address_of) {
                        let id = found.header.unwrap_or_default().cluster_id;
                        if self.state().id.is_none() {
                            check_same_cluster(&address, id, &mut questions, until).await?;
                        }
                        let mut state = self.state();
                        if *state.id.get_or_insert(id) != id {
                            failure = Failure::Temporary(format!(
                                "{address} now belongs to another cluster: if it was restored from a backup, restart this program"
                            ));
                            continue;
                        }
                        state.members = found.members.iter().filter_map(address_of).collect();
                        return Ok((state.driver.insert(leader).clone(), id));
                    }
                }
            }
        }
        Err(failure)
    }

    /// Asks the leader for the members, if the list is old. After a failure the list stays.
    async fn update_members(&self, mut driver: PdClient<Channel>, id: u64) {
        {
            let (asked, now) = (&mut self.state().members_asked, Instant::now());
            if now < *asked.get_or_insert(now) + MEMBERS_LIFETIME {
                return;
            }
            *asked = Some(now);
        }
        let answer = driver.get_members(pd::GetMembersRequest::default()).await;
        if let Ok(found) = answer.map(Response::into_inner)
            && found.header.is_some_and(|header| header.cluster_id == id)
            && !found.members.is_empty()
        {
            self.state().members = found.members.iter().filter_map(address_of).collect();
        }
    }

    /// Sends a request to the placement driver until it succeeds.
    pub(crate) async fn ask_driver<T, F: Future<Output = Attempt<T>>>(
        &self,
        until: Instant,
        send: impl Fn(PdClient<Channel>, Option<pd::RequestHeader>) -> F,
    ) -> Result<T> {
        let (mut pauses, mut earlier) = (Pauses::default(), None);
        loop {
            let attempt = async {
                let (address, cluster_id) = self.find_driver(until).await?;
                let header = pd::RequestHeader {
                    cluster_id,
                    sender_id: 0,
                };
                let driver = PdClient::new(self.channel(&address)?);
                self.update_members(driver.clone(), cluster_id).await;
                send(driver, Some(header)).await
            };
            let deadline = Instant::now() + ATTEMPT;
            let failure = match within(until.min(deadline), attempt).await {
                Ok(answer) => return Ok(answer),
                Err(failure) => failure,
            };
            {
                let mut state = self.state();
                state.timestamps = None;
                if let Some(address) = state.driver.take() {
                    state.channels.remove(&address);
                } else if Instant::now() >= deadline {
                    // After a partition, TCP can wait for minutes before it sends on an old
                    // connection again.
                    state.channels.clear();
                }
            }
            if !matches!(failure, Failure::Temporary(_)) || !pauses.wait(until).await {
                // If the time limit has ended this attempt, the one before it shows the cause.
                let earlier = earlier.filter(|_| Instant::now() >= until);
                return Err(self.error(earlier.unwrap_or(failure)));
            }
            earlier = Some(failure);
        }
    }

    /// Returns a timestamp above all that the cluster has issued before.
    pub(crate) async fn timestamp(&self, until: Instant) -> Result<Timestamp> {
        let ask = |driver, header| {
            let start = || TimestampStream::start(driver, header);
            let stream = self.state().timestamps.get_or_insert_with(start).clone();
            async move { stream.next().await }
        };
        let (timestamp, unix_offset_ms) = self.ask_driver(until, ask).await?;
        self.state().unix_offset_ms = unix_offset_ms;
        Ok(timestamp)
    }

    pub(crate) fn unix_offset_ms(&self) -> i64 {
        self.state().unix_offset_ms
    }

    fn known_route(&self, key: &[u8]) -> Option<Route> {
        let state = self.state();
        let bounds = (std::ops::Bound::Unbounded, std::ops::Bound::Included(key));
        let (_, route) = state.routes.range::<[u8], _>(bounds).next_back()?;
        route.contains(key).then(|| route.clone())
    }

    /// Returns the id of the region that contained `key` at the last request; `None` if it is
    /// unknown.
    pub(crate) fn known_region(&self, key: &[u8]) -> Option<u64> {
        Some(self.known_route(key)?.context.region_id)
    }

    /// Returns the route to the region of `key`.
    pub(crate) async fn route(&self, key: &[u8], until: Instant) -> Result<Route> {
        if let Some(route) = self.known_route(key) {
            return Ok(route);
        }
        let find = |mut driver: PdClient<Channel>, header: Option<pd::RequestHeader>| async move {
            let region_key = memcomparable_key(key).into();
            let request = pd::GetRegionRequest {
                header,
                region_key,
                need_buckets: false,
            };
            let found = driver.get_region(request).await?.into_inner();
            let missing = |what| {
                Failure::Temporary(format!("the placement driver knows no {what} for a key"))
            };
            let leader = found.leader.filter(|leader| leader.store_id != 0);
            let (region, leader) = found.region.zip(leader).ok_or_else(|| missing("leader"))?;
            let store_id = leader.store_id;
            let known = self.state().stores.get(&store_id).cloned();
            let address = match known {
                Some(address) => address,
                None => {
                    let found = driver
                        .get_store(pd::GetStoreRequest { header, store_id })
                        .await?;
                    let store = found.into_inner().store.ok_or_else(|| missing("store"))?;
                    self.state().stores.insert(store_id, store.address.clone());
                    store.address
                }
            };
            let decode = |bound: &Bytes| {
                if bound.is_empty() {
                    Ok(Bytes::new())
                } else {
                    memcomparable_decoded(bound)
                        .map(Bytes::from)
                        .ok_or_else(|| {
                            Failure::Permanent(
                                "the cluster stores raw keys, and cannot be used for transactions"
                                    .into(),
                            )
                        })
                }
            };
            Ok(Route {
                start: decode(&region.start_key)?,
                end: decode(&region.end_key)?,
                context: kv::Context {
                    region_id: region.id,
                    region_epoch: region.region_epoch,
                    peer: Some(leader),
                    cluster_id: header.unwrap_or_default().cluster_id,
                    ..kv::Context::default()
                },
                channel: self.channel(&address)?,
                address,
            })
        };
        let route = self.ask_driver(until, find).await?;
        let routes = &mut self.state().routes;
        routes.retain(|start, _| !route.contains(start));
        routes.insert(route.start.clone(), route.clone());
        Ok(route)
    }

    /// Waits for the reply to a request that was sent along `route`. After a failure, the next
    /// request looks up the region again.
    pub(crate) async fn attempt<R: Reply>(
        &self,
        route: &Route,
        until: Instant,
        request: impl Future<Output = Sent<R>>,
    ) -> Attempt<R> {
        let failure = match within(until, async { Ok(request.await?.into_inner()) }).await {
            Ok(mut reply) => match reply.take_region_error() {
                None => return Ok(reply),
                Some(error)
                    if error.disk_full.is_some() || error.raft_entry_too_large.is_some() =>
                {
                    Failure::Permanent(error.message)
                }
                Some(error)
                    if error.epoch_not_match.is_some() || error.region_not_found.is_some() =>
                {
                    Failure::Moved(error.message)
                }
                Some(error) => Failure::Temporary(error.message),
            },
            Err(Failure::TooLong) => return Err(Failure::TooLong),
            Err(failure) => {
                // Forget all routes to this store. Otherwise each of its regions would wait for it
                // again.
                let mut state = self.state();
                state.channels.remove(&route.address);
                state
                    .routes
                    .retain(|_, other| other.address != route.address);
                failure
            }
        };
        let mut state = self.state();
        state.routes.remove(&route.start);
        if !matches!(failure, Failure::Moved(_)) {
            // The store may have a new address.
            state.stores.retain(|_, address| *address != route.address);
        }
        Err(failure)
    }

    /// Sends a request to the region of `key` until it gets a reply. The request must be
    /// idempotent. Returns the reply and the route that `send` has used for it; `None` if the
    /// reply is too long.
    pub(crate) async fn try_call<R: Reply, F: Future<Output = Sent<R>>>(
        &self,
        key: &[u8],
        until: Instant,
        send: impl Fn(Route) -> F,
    ) -> Result<Option<(R, Route)>> {
        let (mut pauses, began) = (Pauses::default(), Instant::now());
        loop {
            let route = self.route(key, until).await?;
            // Later attempts get more time, because the request may be slow.
            let limit = until.min(Instant::now() + ATTEMPT + began.elapsed());
            match self.attempt(&route, limit, send(route.clone())).await {
                Ok(reply) => return Ok(Some((reply, route))),
                Err(Failure::TooLong) => return Ok(None),
                Err(Failure::Temporary(_) | Failure::Moved(_)) if pauses.wait(until).await => {}
                Err(failure) => return Err(self.error(failure)),
            }
        }
    }

    /// Works like [`Self::try_call`], for a request with a short reply.
    pub(crate) async fn call<R: Reply, F: Future<Output = Sent<R>>>(
        &self,
        key: &[u8],
        until: Instant,
        send: impl Fn(Route) -> F,
    ) -> Result<(R, Route)> {
        let reply = self.try_call(key, until, send).await?;
        reply.ok_or_else(|| self.error(Failure::TooLong))
    }

    /// Returns the time limit for a request that is sent only once.
    pub(crate) fn single_attempt(until: Instant) -> Instant {
        until.min(Instant::now() + ATTEMPT)
    }
}

/// Fails if one of the remaining `answers` has another cluster id than `id`, which the member at
/// `first` has sent.
async fn check_same_cluster(
    first: &str,
    id: u64,
    answers: &mut JoinSet<(String, Sent<pd::GetMembersResponse>)>,
    until: Instant,
) -> Attempt<()> {
    // Leave time for the requests that follow.
    let now = Instant::now();
    let until = now + OTHER_ANSWERS.min(until.saturating_duration_since(now) / 2);
    while let Ok(Some(Ok((address, answer)))) = timeout_at(until, answers.join_next()).await {
        let header = answer.ok().and_then(|answer| answer.into_inner().header);
        if header.is_some_and(|header| header.error.is_none() && header.cluster_id != id) {
            return Err(Failure::Permanent(format!(
                "{first} and {address} belong to different clusters: pass only addresses of one cluster"
            )));
        }
    }
    Ok(())
}

/// Returns true if the server has accepted the connection, but has not replied with gRPC.
fn is_other_protocol(status: &Status) -> bool {
    status.source().is_some() && status.code() != Code::Unavailable
}

pub(crate) async fn within<T>(
    until: Instant,
    attempt: impl Future<Output = Attempt<T>>,
) -> Attempt<T> {
    let answer = timeout_at(until, attempt).await;
    answer.unwrap_or_else(|_| Err(Failure::Temporary("no reply before the time limit".into())))
}

/// Converts a message of the cluster to an error.
pub(crate) fn backend(message: &dyn std::fmt::Display) -> Error {
    Error::Backend {
        engine: EngineKind::Tikv,
        message: message.to_string(),
    }
}

/// The pauses between the attempts of one operation. They are random, so that clients in conflict
/// do not meet again, and grow up to [`LAST_PAUSE`].
pub(crate) struct Pauses(Duration);

impl Default for Pauses {
    fn default() -> Self {
        Self(FIRST_PAUSE)
    }
}

impl Pauses {
    /// Returns the next pause; `None` if it would not end before `until`.
    pub(crate) fn next(&mut self, until: Instant) -> Option<Duration> {
        let pause = self.0.mul_f64(rand::random());
        self.0 = (self.0 * 2).min(LAST_PAUSE);
        (Instant::now() + pause < until).then_some(pause)
    }

    /// Waits for the next pause. Returns false if there is no time for another attempt.
    pub(crate) async fn wait(&mut self, until: Instant) -> bool {
        let Some(pause) = self.next(until) else {
            return false;
        };
        sleep(pause).await;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn silent_member_gets_a_new_connection() {
        let member = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = format!("tikv://{}/shop", member.local_addr().unwrap());
        let cluster = Cluster::new(&address.parse().unwrap());
        let connections = async {
            [
                member.accept().await.unwrap(),
                member.accept().await.unwrap(),
            ]
        };
        tokio::select! {
            _ = connections => {}
            result = cluster.timestamp(Instant::now() + 10 * ATTEMPT) => panic!("{result:?}"),
        }
    }
}
