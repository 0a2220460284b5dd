//! A fake node for tests of the store. The test controls whether the node leads.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

use bytes::Bytes;
use percolator::{Intent, Mode, Mutation, Prewrite, Timestamp};
use raft::{LogId, Refused};
use redis_replica::Answer;
use replica::{ConfirmedLeader, Epoch};
use storage::{Batch, Engine, MemoryEngine};

use super::store::Store;
use crate::config::Splits;
use crate::node::cluster_state::{ClusterState, Leadership, Shared};
use crate::node::quota::Limit;
use crate::node::request_queue::{NodeHandle, NodeRequest, RequestReceiver};

/// Returns the prewrite of a transaction with a single key.
pub(super) fn prewrite(key: Bytes, intent: Intent, start_ts: Timestamp, mode: Mode) -> Prewrite {
    Prewrite {
        mutations: vec![Mutation::new(key.clone(), intent)],
        primary: key,
        start_ts,
        ttl_ms: 3000,
        txn_size: 1,
        min_commit_ts: Timestamp::ZERO,
        for_update_ts: Timestamp::ZERO,
        mode,
    }
}

/// A fake node that leads term 1 as long as `leads` is true, and applies changes at once.
pub(super) struct FakeLeader {
    pub(super) leads: AtomicBool,
    pub(super) leadership_checks: AtomicU64,
    /// The node answers no request while a test holds this lock.
    pub(super) pause: tokio::sync::Mutex<()>,
    /// Larger changes are refused as on a full disk.
    pub(super) headroom_bytes: AtomicUsize,
    /// Number of further changes that the node accepts. Later ones are refused as on a full disk.
    pub(super) changes_left: AtomicU64,
    pub(super) engine: Arc<MemoryEngine>,
}

impl FakeLeader {
    fn has_headroom(&self, batch: &Batch) -> bool {
        let sizes = batch.ops().iter().map(commands::keyspace::op_bytes);
        sizes.sum::<usize>() <= self.headroom_bytes.load(Ordering::Relaxed)
            && self.changes_left.load(Ordering::Relaxed) > 0
    }

    fn serve(&self, incoming: &RequestReceiver) {
        while let Some(input) = incoming.next(test_support::DEADLINE) {
            drop(self.pause.blocking_lock());
            let leads = self.leads.load(Ordering::Relaxed);
            match input {
                NodeRequest::Stop => return,
                NodeRequest::ConfirmLeadership(responder) => {
                    self.leadership_checks.fetch_add(1, Ordering::Relaxed);
                    responder.send(if leads {
                        Answer::Leads(ConfirmedLeader {
                            term: 1,
                            engine: Arc::clone(&self.engine) as _,
                        })
                    } else {
                        Answer::Refused(Refused::NotLeader(None))
                    });
                }
                NodeRequest::Changes(changes, responder) => responder.send(match leads {
                    true if !self.has_headroom(&changes.batch) => {
                        Answer::Refused(Refused::DiskFull)
                    }
                    true => {
                        self.changes_left.fetch_sub(1, Ordering::Relaxed);
                        self.engine.write(&changes.batch).unwrap();
                        Answer::Done(LogId { term: 1, index: 1 })
                    }
                    false => Answer::Unknown,
                }),
                _ => {}
            }
        }
    }
}

pub(super) struct World {
    pub(super) store: Arc<Store>,
    pub(super) node: Arc<FakeLeader>,
    pub(super) inbox: NodeHandle,
    thread: Option<std::thread::JoinHandle<()>>,
}

impl World {
    pub(super) fn new() -> Self {
        let limit = Limit {
            count: 2,
            bytes: 1 << 20,
        };
        let (inbox, incoming) = NodeHandle::with_limits(limit, limit);
        let identity = crate::data_dir::identity::Identity {
            node: 1,
            ..Default::default()
        };
        let shared = Shared::new(ClusterState {
            cluster: identity.cluster_text(),
            identity,
            leadership: Leadership {
                term: 1,
                leader: Some(1),
                ..Leadership::default()
            },
            ..ClusterState::default()
        });

        let node = Arc::new(FakeLeader {
            leads: AtomicBool::new(true),
            leadership_checks: AtomicU64::new(0),
            pause: tokio::sync::Mutex::default(),
            headroom_bytes: AtomicUsize::new(usize::MAX),
            changes_left: AtomicU64::new(u64::MAX),
            engine: Arc::new(MemoryEngine::new()),
        });

        let serving = Arc::clone(&node);
        let thread = std::thread::spawn(move || serving.serve(&incoming));
        Self {
            store: Arc::new(Store::new(shared, inbox.clone())),
            node,
            inbox,
            thread: Some(thread),
        }
    }

    pub(super) fn epoch(&self) -> Epoch {
        self.store.leadership().epoch
    }

    pub(super) async fn timestamp(&self) -> Timestamp {
        self.store.timestamps(&[1]).await.unwrap()[0].last()
    }

    /// Sets the epoch, and shows the keys between `bounds` as region 2.
    pub(super) fn set_region(&self, (bounds, epoch): ([Bytes; 2], Epoch)) {
        self.store.shared().set_splits(Splits {
            keys: bounds.into(),
            interval_ms: None,
        });
        let leadership = Leadership {
            epoch,
            ..self.store.leadership()
        };
        self.store.shared().set_leadership(leadership);
    }
}

impl Drop for World {
    fn drop(&mut self) {
        self.inbox.stop();
        let ended = self.thread.take().map(std::thread::JoinHandle::join);
        assert!(ended.is_some_and(|ended| ended.is_ok()));
    }
}
