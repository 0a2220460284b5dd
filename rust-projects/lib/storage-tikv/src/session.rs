//! The context of one operation. The modules `read`, `locks` and `gc` add its requests.

use std::sync::Arc;
use std::time::Duration;

use proto::tikv::kvrpcpb::{self as kv, ApiVersion};
use storage::{Error, Result};
use tokio::time::Instant;

use crate::cluster::{Cluster, backend_error};
use crate::retry::Failure;
use crate::routes::Routes;

/// Maximum number of keys or locks in one reply.
pub(crate) const MAX_KEYS: usize = 256;

/// The context of one read or write. All keys are keys of the cluster, with the prefixes of the
/// keyspace and the namespace.
#[derive(Clone)]
pub(crate) struct Session {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) routes: Routes,
    pub(crate) version: ApiVersion,
    /// The time at which the operation gives up.
    pub(crate) until: Instant,
}

impl Session {
    /// Returns a session that has at least `time` left.
    pub(crate) fn extended(&self, time: Duration) -> Self {
        Self {
            until: self.until.max(Instant::now() + time),
            ..self.clone()
        }
    }

    /// Returns a session that waits for unavailable regions until its time limit.
    pub(crate) fn without_breaker(&self) -> Self {
        Self {
            routes: self.routes.with_breaker(None),
            ..self.clone()
        }
    }

    pub(crate) fn contended(&self, attempts: u32) -> Error {
        let address = self.cluster.address().to_string();
        Error::Contended { address, attempts }
    }

    /// Returns the number of pairs to request if the reply for `count` pairs was too long.
    pub(crate) fn reduced_limit(&self, count: usize) -> Result<usize> {
        match count {
            0 | 1 => Err(self.cluster.error(Failure::TooLong)),
            _ => Ok((count / 4).max(1)),
        }
    }
}

/// Fails if one of `errors` would also hit a new transaction.
pub(crate) fn check_not_refused(errors: &[kv::KeyError]) -> Result<()> {
    // TiKV keeps pessimistic locks in the leader's memory, so an election loses them. The protocol
    // has no code for this error, only a text.
    let is_lost_lock = |error: &kv::KeyError| {
        let text = error.abort.to_lowercase().replace(' ', "");
        text.contains("pessimisticlock")
    };
    let is_final = |error: &&kv::KeyError| !error.abort.is_empty() && !is_lost_lock(error);
    errors
        .iter()
        .find(is_final)
        .map(refused)
        .map_or(Ok(()), Err)
}

/// Converts the refusal of a request to an error.
pub(crate) fn refused(error: &kv::KeyError) -> Error {
    if error.abort.is_empty() {
        backend_error(&format!("unexpected reply of the cluster: {error:?}"))
    } else {
        backend_error(&error.abort)
    }
}
