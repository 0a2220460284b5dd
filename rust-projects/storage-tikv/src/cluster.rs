//! Sends requests to a cluster: finds the placement driver and the leader of each region, and repeats requests that fail.

use std::collections::{BTreeMap, HashMap};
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

/// Time limit for the first attempt of a request. A node that hangs is given up after this time.
const ATTEMPT: Duration = Duration::from_secs(2);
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
    /// The address of the placement driver's leader, and the id of the cluster.
    driver: Option<(String, u64)>,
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
#[derive(Debug, thiserror::Error)]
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

type Attempt<T> = std::result::Result<T, Failure>;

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

    /// Returns the leader of the placement driver and the cluster's id. If they are unknown, asks all members and uses the first answer.
    pub(crate) async fn find_driver(&self) -> Attempt<(String, u64)> {
        let mut addresses = {
            let state = self.state();
            if let Some(known) = &state.driver {
                return Ok(known.clone());
            }
            [self.address.nodes(), &state.members].concat()
        };
        addresses.sort();
        addresses.dedup();
        let mut questions = JoinSet::new();
        for address in addresses {
            let mut member = PdClient::new(self.channel(&address)?);
            questions
                .spawn(async move { member.get_members(pd::GetMembersRequest::default()).await });
        }
        let mut failure = Failure::Temporary("the placement driver has no leader".into());
        while let Some(Ok(answer)) = questions.join_next().await {
            let address_of = |member: &pd::Member| {
                Some(member.client_urls.first()?.split("://").last()?.to_owned())
            };
            match answer.map(Response::into_inner) {
                Err(status) => failure = status.into(),
                Ok(found) => {
                    if let Some(leader) = found.leader.as_ref().and_then(address_of) {
                        let driver = (leader, found.header.unwrap_or_default().cluster_id);
                        let mut state = self.state();
                        state.members = found.members.iter().filter_map(address_of).collect();
                        return Ok(state.driver.insert(driver).clone());
                    }
                }
            }
        }
        Err(failure)
    }

    /// Sends a request to the placement driver until it succeeds.
    pub(crate) async fn ask_driver<T, F: Future<Output = Attempt<T>>>(
        &self,
        until: Instant,
        send: impl Fn(PdClient<Channel>, Option<pd::RequestHeader>) -> F,
    ) -> Result<T> {
        let mut pauses = Pauses::default();
        loop {
            let attempt = async {
                let (address, cluster_id) = self.find_driver().await?;
                let header = pd::RequestHeader {
                    cluster_id,
                    sender_id: 0,
                };
                send(PdClient::new(self.channel(&address)?), Some(header)).await
            };
            let failure = match within(until.min(Instant::now() + ATTEMPT), attempt).await {
                Ok(answer) => return Ok(answer),
                Err(failure) => failure,
            };
            {
                let mut state = self.state();
                if let Some((address, _)) = state.driver.take() {
                    state.channels.remove(&address);
                }
            }
            if !matches!(failure, Failure::Temporary(_)) || !pauses.wait(until).await {
                return Err(self.error(failure));
            }
        }
    }

    /// Returns a timestamp above all that the cluster has issued before.
    pub(crate) async fn timestamp(&self, until: Instant) -> Result<Timestamp> {
        self.ask_driver(until, |mut driver, header| async move {
            let request = pd::TsoRequest {
                header,
                count: 1,
                dc_location: "global".into(),
            };
            let reply = driver
                .tso(tokio_stream::once(request))
                .await?
                .into_inner()
                .message()
                .await?;
            let given = reply.and_then(|reply| reply.timestamp);
            let given = given.ok_or_else(|| {
                Failure::Temporary("the placement driver sent no timestamp".into())
            })?;
            Ok(Timestamp(
                (given.physical.cast_unsigned() << percolator::LOGICAL_BITS)
                    + given.logical.cast_unsigned(),
            ))
        })
        .await
    }

    fn known_route(&self, key: &[u8]) -> Option<Route> {
        let state = self.state();
        let bounds = (std::ops::Bound::Unbounded, std::ops::Bound::Included(key));
        let (_, route) = state.routes.range::<[u8], _>(bounds).next_back()?;
        route.contains(key).then(|| route.clone())
    }

    /// Returns the id of the region that contained `key` at the last request; `None` if it is unknown.
    pub(crate) fn known_region(&self, key: &[u8]) -> Option<u64> {
        Some(self.known_route(key)?.context.region_id)
    }

    /// Returns the route to the region of `key`.
    pub(crate) async fn route(&self, key: &[u8], until: Instant) -> Result<Route> {
        if let Some(route) = self.known_route(key) {
            return Ok(route);
        }
        let find = |mut driver: PdClient<Channel>, header| async move {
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
            let request = pd::GetStoreRequest {
                header,
                store_id: leader.store_id,
            };
            let store = driver.get_store(request).await?.into_inner().store;
            let address = store.ok_or_else(|| missing("store"))?.address;
            let decode = |bound: &Bytes| match bound.is_empty() {
                true => Ok(Bytes::new()),
                false => memcomparable_decoded(bound)
                    .map(Bytes::from)
                    .ok_or_else(|| {
                        Failure::Permanent(
                            "the cluster stores raw keys, and cannot be used for transactions"
                                .into(),
                        )
                    }),
            };
            Ok(Route {
                start: decode(&region.start_key)?,
                end: decode(&region.end_key)?,
                context: kv::Context {
                    region_id: region.id,
                    region_epoch: region.region_epoch,
                    peer: Some(leader),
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

    /// Waits for the reply to a request that was sent along `route`. After a failure, the next request looks up the region again.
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
                self.state().channels.remove(&route.address);
                failure
            }
        };
        self.state().routes.remove(&route.start);
        Err(failure)
    }

    /// Sends a request to the region of `key` until it gets a reply. The request must be idempotent. Returns the reply and the route that
    /// `send` has used for it; `None` if the reply is too long.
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

/// The pauses between the attempts of one operation. They are random, so that clients in conflict do not meet again, and grow up to
/// [`LAST_PAUSE`].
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
