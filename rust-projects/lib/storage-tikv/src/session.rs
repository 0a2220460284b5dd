//! The context of one operation. The modules `read`, `locks` and `gc` add its requests.

use std::sync::Arc;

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
    pub(crate) routes: Arc<Routes>,
    pub(crate) version: ApiVersion,
    /// The time at which the operation gives up.
    pub(crate) until: Instant,
}

impl Session {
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

/// Converts the refusal of a request to an error.
pub(crate) fn refused(error: &kv::KeyError) -> Error {
    if error.abort.is_empty() {
        backend_error(&format!("unexpected reply of the cluster: {error:?}"))
    } else {
        backend_error(&error.abort)
    }
}
