//! The services for clients of TiKV: transactions, raw keys, and the placement driver.
//!
//! # What it is
//!
//! Entry points: [`kv`] implements the TiKV service with [`transactional`], [`resolving`] and
//! [`raw`], [`placement`] implements the placement driver, and [`http`] serves its list of regions.
//! [`batch`] and [`go_client`] add what TiKV's Go client needs. Before a request is executed,
//! [`route`] checks that the request is for this node and for one of the [`regions`].
//!
//! Execution: [`store`] carries requests out, [`locking`] waits for the locks of other
//! transactions, and [`work`] keeps long reads from blocking other tasks. [`oracle`] issues
//! timestamps, and [`gc_worker`] removes old data. [`values`] defines how raw values are stored;
//! [`convert`] and [`refusal`] convert between messages and values of `percolator`.
//! [`imitation`] is only for tests of clients.
//!
//! # What it guarantees
//!
//! The guarantees of `percolator`, over the replicated log; [`store`] fulfils what `percolator`
//! demands of a server. Only the leader decides requests. Its decision takes effect only if no
//! other node has led in the meantime.
//!
//! # Limits
//!
//! One Raft group stores all regions. There is one key space, `DEFAULT`; others cannot be created.
//! Requests to the coprocessor, and requests for change streams, imports and backups, fail with
//! UNIMPLEMENTED.
//!
//! # How it works
//!
//! ```text
//!   client --> kv --> route --> store: latch, ask whether this node leads, execute --> node: log --> applied --> reply
//!                                 |                                                        '--> another leader: NotLeader
//!          --> placement --> oracle: window in the log, timestamps below it
//! ```

mod batch;
mod convert;
mod failure;
#[cfg(test)]
mod fake;
mod forward;
#[cfg(test)]
mod frozen;
mod gc_worker;
mod go_client;
mod http;
mod imitation;
mod kv;
mod limits;
mod locking;
mod oracle;
mod placement;
mod points;
mod raw;
mod refusal;
mod regions;
mod resolving;
mod route;
mod store;
mod transactional;
mod values;
mod waiters;
mod work;

use std::sync::Arc;

use proto::tikv::etcdserverpb::cluster_server::ClusterServer;
use proto::tikv::etcdserverpb::kv_server::KvServer;
use proto::tikv::health::health_server::HealthServer;
use proto::tikv::keyspacepb::keyspace_server::KeyspaceServer;
use proto::tikv::pdpb::pd_server::PdServer;
use tokio::runtime::Handle;
use tonic::service::Routes;

use crate::node::cluster_state::Shared;
use crate::node::request_queue::NodeHandle;
use kv::KvService;
use placement::PlacementService;
use store::Store;

pub(crate) use work::LONG_READ_THREADS;

/// Adds TiKV's services to the routes of a node, and starts their background tasks on `runtime`.
pub(crate) fn add_services(
    routes: Routes,
    shared: &Shared,
    inbox: &NodeHandle,
    runtime: &Handle,
) -> Routes {
    let store = Arc::new(Store::new(shared.clone(), inbox.clone()));
    let lock_waiters = Arc::clone(&inbox.metrics().lock_waiters);
    store.state().waiters.set_gauge(lock_waiters);

    let placement = PlacementService {
        store: Arc::clone(&store),
    };
    let kv = KvService::new(Arc::clone(&store)).routes();

    runtime.spawn(gc_worker::renew_windows(Arc::clone(&store)));
    runtime.spawn(gc_worker::run_gc(Arc::clone(&store)));
    runtime.spawn(gc_worker::run_expiry(Arc::clone(&store)));

    let routes = routes
        .add_service(PdServer::new(placement.clone()))
        .add_service(ClusterServer::new(placement.clone()))
        .add_service(KvServer::new(placement.clone()))
        .add_service(HealthServer::new(placement.clone()))
        .add_service(KeyspaceServer::new(placement));
    Routes::from(
        routes
            .into_axum_router()
            .merge(kv)
            .merge(http::pages(store)),
    )
}
