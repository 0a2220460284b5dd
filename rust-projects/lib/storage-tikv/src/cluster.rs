//! The connections to a cluster, and the requests to its placement driver.

use std::collections::HashMap;
use std::error::Error as _;
use std::sync::OnceLock;
use std::time::Duration;

use parking_lot::Mutex;
use percolator::Timestamp;
use proto::tikv::pdpb::{self as pd, pd_client::PdClient};
use storage::{EngineKind, Error, Result};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity};
use tonic::{Code, Response, Status};

use crate::address::{Address, TlsFiles};
use crate::cleanup::Cleanups;
use crate::retry::{ATTEMPT_TIMEOUT, Attempt, Backoff, Failure, check_header, within};
use crate::timestamps::TimestampStream;

/// Time for which a new client waits for the other members after the first answer, to check that
/// they belong to the same cluster.
const OTHER_MEMBERS_TIMEOUT: Duration = Duration::from_secs(1);
/// Time after which a request also updates the list of members. The client needs the new ones when
/// the known ones have been removed.
const MEMBERS_LIFETIME: Duration = Duration::from_secs(1);

/// The result of one gRPC call.
pub(crate) type RpcResult<T> = std::result::Result<Response<T>, Status>;

/// The connections to a cluster, and what the client knows about its placement driver.
pub(crate) struct Cluster {
    address: Address,
    state: Mutex<State>,
    pub(crate) cleanups: Cleanups,
    pub(crate) observer: OnceLock<Box<Observer>>,
}

/// The part of a cluster that has answered a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Peer {
    /// The placement driver (PD), which issues timestamps.
    Driver,
    /// A store. Its answer may be a region error.
    Store,
}

/// A function that is called with the duration of each answered request.
pub(crate) type Observer = dyn Fn(Peer, Duration) + Send + Sync;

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
}

fn address_of(member: &pd::Member) -> Option<String> {
    Some(member.client_urls.first()?.split("://").last()?.to_owned())
}

impl Cluster {
    pub(crate) fn new(address: &Address) -> Self {
        Self {
            address: address.clone(),
            state: Mutex::default(),
            cleanups: Cleanups::default(),
            observer: OnceLock::new(),
        }
    }

    /// Reports that `peer` has just answered a request that was sent at `began`.
    pub(crate) fn observe(&self, peer: Peer, began: Instant) {
        if let Some(observer) = self.observer.get() {
            observer(peer, began.elapsed());
        }
    }

    pub(crate) fn address(&self) -> &Address {
        &self.address
    }

    /// Converts the last failure of a request to an error.
    pub(crate) fn error(&self, failure: Failure) -> Error {
        match failure {
            Failure::Temporary(cause) | Failure::Moved(cause) | Failure::Busy(cause, _) => {
                Error::Unreachable {
                    address: self.address.to_string(),
                    cause,
                }
            }
            other => backend_error(&other),
        }
    }

    /// Makes the next request to `address` use a new connection.
    pub(crate) fn disconnect(&self, address: &str) {
        self.state.lock().channels.remove(address);
    }

    pub(crate) fn channel(&self, address: &str) -> Attempt<Channel> {
        let mut state = self.state.lock();
        if let Some(channel) = state.channels.get(address) {
            return Ok(channel.clone());
        }

        let endpoint = endpoint(address, self.address.tls.as_deref())?;
        let channel = endpoint.connect_timeout(ATTEMPT_TIMEOUT).connect_lazy();
        state.channels.insert(address.to_owned(), channel.clone());
        Ok(channel)
    }

    /// Returns the leader of the placement driver and the cluster's id. If the leader is unknown,
    /// asks all members and uses the first answer of this cluster. The first call fails if the
    /// members belong to different clusters, and may wait for them up to `until`.
    pub(crate) async fn find_driver(&self, until: Instant) -> Attempt<(String, u64)> {
        let mut addresses = {
            let state = self.state.lock();
            if let Some(known) = state.driver.clone().zip(state.id) {
                return Ok(known);
            }
            [self.address.nodes(), &state.members].concat()
        };
        addresses.sort();
        addresses.dedup();

        let mut answers = JoinSet::new();
        for address in addresses {
            let mut member = PdClient::new(self.channel(&address)?);
            answers.spawn(async move {
                let answer = member.get_members(pd::GetMembersRequest::default()).await;
                (address, answer)
            });
        }

        let mut failure = Failure::Temporary("the placement driver has no leader".into());
        while let Some(Ok((address, answer))) = answers.join_next().await {
            let found = match answer.map(Response::into_inner) {
                Ok(found) => found,
                // A cluster that has answered before may have lost a node during the request.
                Err(status)
                    if is_other_protocol(&status) && self.state.lock().members.is_empty() =>
                {
                    failure = Failure::Permanent(format!(
                        "{address} does not answer in TiKV's protocol: pass the address of the placement driver (for kvs-node its `--tikv-addr` or `--peer-addr`, such as 127.0.0.1:2379), not a port for Redis clients; if the cluster uses TLS, append ?ca=FILE&cert=FILE&key=FILE with a certificate that it trusts"
                    ));
                    continue;
                }
                // Keep a permanent failure, because it tells the user what to change.
                Err(_) if matches!(failure, Failure::Permanent(_)) => continue,
                Err(status) => {
                    failure = status.into();
                    continue;
                }
            };

            if let Err(refusal) = check_header(found.header.as_ref()) {
                failure = refusal;
                continue;
            }
            let Some(leader) = found.leader.as_ref().and_then(address_of) else {
                continue;
            };

            let id = found.header.unwrap_or_default().cluster_id;
            if self.state.lock().id.is_none() {
                check_same_cluster(&address, id, &mut answers, until).await?;
            }
            let mut state = self.state.lock();
            if *state.id.get_or_insert(id) != id {
                failure = Failure::Temporary(format!(
                    "{address} now belongs to another cluster: if it was restored from a backup, restart this program"
                ));
                continue;
            }

            state.members = found.members.iter().filter_map(address_of).collect();
            return Ok((state.driver.insert(leader).clone(), id));
        }
        Err(failure)
    }

    /// Asks the leader for the members, if the list is old. After a failure the list stays.
    async fn update_members(&self, mut driver: PdClient<Channel>, id: u64) {
        {
            let mut state = self.state.lock();
            let now = Instant::now();
            let asked_at = state.members_asked.get_or_insert(now);
            if now < *asked_at + MEMBERS_LIFETIME {
                return;
            }
            *asked_at = now;
        }

        let answer = driver.get_members(pd::GetMembersRequest::default()).await;
        if let Ok(found) = answer.map(Response::into_inner)
            && found.header.is_some_and(|header| header.cluster_id == id)
            && !found.members.is_empty()
        {
            self.state.lock().members = found.members.iter().filter_map(address_of).collect();
        }
    }

    /// Sends a request to the placement driver until it succeeds.
    pub(crate) async fn ask_driver<T, F: Future<Output = Attempt<T>>>(
        &self,
        until: Instant,
        send: impl Fn(PdClient<Channel>, Option<pd::RequestHeader>) -> F,
    ) -> Result<T> {
        let mut backoff = Backoff::default();
        let mut earlier_failure = None;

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
            let began = Instant::now();
            let deadline = began + ATTEMPT_TIMEOUT;
            let failure = match within(until.min(deadline), attempt).await {
                Ok(answer) => {
                    self.observe(Peer::Driver, began);
                    return Ok(answer);
                }
                Err(failure) => failure,
            };

            // The leader may have changed, so the next attempt looks for it again.
            if !matches!(failure, Failure::Moved(_)) {
                let mut state = self.state.lock();
                state.timestamps = None;
                if let Some(address) = state.driver.take() {
                    state.channels.remove(&address);
                } else if Instant::now() >= deadline {
                    // After a partition, TCP can wait for minutes before it sends on an old
                    // connection again.
                    state.channels.clear();
                }
            }

            if !backoff.wait_after(&failure, until).await {
                // If the time limit has ended this attempt, the one before it shows the cause.
                let cause = earlier_failure.filter(|_| Instant::now() >= until);
                return Err(self.error(cause.unwrap_or(failure)));
            }
            earlier_failure = Some(failure);
        }
    }

    /// Returns a timestamp above all that the cluster has issued before.
    pub(crate) async fn timestamp(&self, until: Instant) -> Result<Timestamp> {
        let ask = |driver, header| {
            let start = || TimestampStream::start(driver, header);
            let stream = self
                .state
                .lock()
                .timestamps
                .get_or_insert_with(start)
                .clone();
            async move { stream.next().await }
        };

        let issued = self.ask_driver(until, ask).await?;
        self.state.lock().unix_offset_ms = issued.unix_offset_ms;
        Ok(issued.timestamp)
    }

    pub(crate) fn unix_offset_ms(&self) -> i64 {
        self.state.lock().unix_offset_ms
    }
}

fn endpoint(address: &str, tls: Option<&TlsFiles>) -> Attempt<Endpoint> {
    let scheme = if tls.is_some() { "https" } else { "http" };
    let endpoint = Endpoint::from_shared(format!("{scheme}://{address}"))
        .map_err(|_| Failure::Permanent(format!("`{address}` is not a valid address")))?;
    let Some(TlsFiles { ca, cert, key }) = tls else {
        return Ok(endpoint);
    };

    let read = |path: &str| {
        std::fs::read(path)
            .map_err(|error| Failure::Permanent(format!("cannot read {path}: {error}")))
    };
    let host = endpoint.uri().host().unwrap_or_default();
    let config = ClientTlsConfig::new()
        .domain_name(host.trim_matches(['[', ']']))
        .ca_certificate(Certificate::from_pem(read(ca)?))
        .identity(Identity::from_pem(read(cert)?, read(key)?));
    endpoint.tls_config(config).map_err(|_| {
        Failure::Permanent(format!("{ca} and {cert} must contain certificates, and {key} the key of the second, all in PEM format"))
    })
}

/// Fails if one of the remaining `answers` has another cluster id than `id`, which the member at
/// `first` has sent.
async fn check_same_cluster(
    first: &str,
    id: u64,
    answers: &mut JoinSet<(String, RpcResult<pd::GetMembersResponse>)>,
    until: Instant,
) -> Attempt<()> {
    // Leave time for the requests that follow.
    let now = Instant::now();
    let until = now + OTHER_MEMBERS_TIMEOUT.min(until.saturating_duration_since(now) / 2);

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

/// Converts a message of the cluster to an error.
pub(crate) fn backend_error(message: &dyn std::fmt::Display) -> Error {
    Error::Backend {
        engine: EngineKind::Tikv,
        message: message.to_string(),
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
            result = cluster.timestamp(Instant::now() + 10 * ATTEMPT_TIMEOUT) => panic!("{result:?}"),
        }
    }
}
