//! Tests of the storage engine `tikv`, which stores its data in a cluster: the general tests for
//! all storage engines, and tests of network errors.

mod any_tikv;

use std::cell::RefCell;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::{Duration, Instant};

use kvstore_raft::messages::command_request::AdminCommand;
use storage::{
    Batch, Direction, Engine, EngineKind, Error, KeyRange, Op, Reader, Result, Snapshots,
    SyncPolicy,
};
use storage_tikv::{Address, Options, TikvEngine, ValueHash};
use test_support::{Cluster, DEADLINE, until};

use crate::support::TikvCluster;
use crate::{Subject, all, get, keys, pairs, put};

/// Opens the engine `tikv` for the general tests. All engines use the same cluster, each with its
/// own namespace.
pub(crate) struct Tikv;

impl Subject for Tikv {
    type Engine = TikvEngine;

    const KIND: EngineKind = EngineKind::Tikv;

    fn open(dir: &Path, _policy: SyncPolicy) -> Result<TikvEngine> {
        let name = dir.file_name().unwrap().to_str().unwrap();
        Ok(shared_cluster().engine(name))
    }
}

/// Returns a cluster with one node that all tests share. The cluster is stopped after the last
/// test.
fn shared_cluster() -> Arc<TikvCluster> {
    static SHARED: Mutex<Weak<TikvCluster>> = Mutex::new(Weak::new());
    thread_local! {
        /// Keeps the cluster running as long as the thread of a test exists.
        static HELD: RefCell<Option<Arc<TikvCluster>>> = const { RefCell::new(None) };
    }
    let mut shared = SHARED.lock().unwrap_or_else(PoisonError::into_inner);
    let cluster = shared.upgrade().unwrap_or_else(|| {
        let cluster = Arc::new(TikvCluster::any_tikv(Vec::new()));
        *shared = Arc::downgrade(&cluster);
        cluster
    });
    HELD.set(Some(Arc::clone(&cluster)));
    cluster
}

fn numbered(count: u32) -> Batch {
    let mut batch = Batch::new();
    for number in 0..count {
        batch.put(number.to_be_bytes().to_vec(), "");
    }
    batch
}

/// Returns a batch that writes `left/NAME` and `right/NAME`, so that a partial write is visible.
fn pair_of(name: &[u8], value: &[u8]) -> Batch {
    let mut batch = Batch::new();
    for side in [&b"left/"[..], b"right/"] {
        batch.put([side, name].concat(), value.to_vec());
    }
    batch
}

fn wait_until(what: &str, mut holds: impl FnMut() -> bool) {
    until(what, || holds().then_some(()));
}

#[test]
fn write_to_a_key_that_stays_locked_fails_with_contended() {
    let cluster = TikvCluster::start(1);
    let options = Options {
        timeout: Duration::from_secs(3),
        ..Options::default()
    };
    let engine = cluster.engine_with("held", &options);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let mut holder = runtime.block_on(async {
        let client = cluster.transactions().await;
        let mut holder = client.begin_pessimistic().await.unwrap();
        // The name of the key `k` in the cluster, with the prefix of the engine's namespace.
        let key = b"keyproof/held\0k".to_vec();
        holder.lock_keys([key]).await.unwrap();
        holder
    });

    let error = engine.put(b"k", b"v").unwrap_err();
    assert!(
        matches!(error, Error::Contended { attempts, .. } if attempts > 1),
        "{error}"
    );

    runtime.block_on(holder.rollback()).unwrap();
    engine.put(b"k", b"v").unwrap();
}

#[test]
fn reads_of_a_snapshot_below_the_safe_point_fail() {
    // Use a separate cluster, because a safe point affects all tests in a cluster.
    let cluster = TikvCluster::start(1);
    let engine = cluster.engine("old");
    let mut batch = Batch::new();
    for number in 0..100_u32 {
        batch.put(number.to_be_bytes().to_vec(), "old");
    }
    engine.write(&batch).unwrap();

    let snapshot = engine.snapshot().unwrap();
    let all = KeyRange::all();
    let mut scan = engine.scan(&all, Direction::Forward);
    scan.next().unwrap().unwrap();
    put(&engine, b"k", b"new");

    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(async {
        let client = cluster.transactions().await;
        let now = client.current_timestamp().await.unwrap();
        client.gc(now).await.unwrap();
    });

    let refused = |error: Option<Error>| {
        let error = error.unwrap();
        let is_ours = matches!(
            error,
            Error::Backend {
                engine: EngineKind::Tikv,
                ..
            }
        );
        assert!(
            is_ours && error.to_string().contains("safe point"),
            "{error}"
        );
    };
    refused(snapshot.get(b"k").err());
    refused(snapshot.multi_get(&[b"k"]).err());
    for direction in [Direction::Forward, Direction::Reverse] {
        refused(snapshot.scan(&all, direction).find_map(Result::err));
        refused(snapshot.scan_keys(&all, direction).find_map(Result::err));
    }
    refused(scan.find_map(Result::err));

    assert_eq!(get(&engine, b"k").unwrap(), b"new");
}

#[test]
fn unreachable_address_is_reported_with_advice() {
    let port = test_support::free_ports(1).start;
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let silent_port = silent.local_addr().unwrap().port();
    let options = Options {
        connect_timeout: Duration::from_millis(300),
        ..Options::default()
    };
    for port in [port, silent_port] {
        let text = format!("tikv://127.0.0.1:{port}/nobody");
        let address: Address = text.parse().unwrap();
        let error = TikvEngine::connect_with(&address, &options).unwrap_err();
        assert!(matches!(error, Error::Unreachable { .. }), "{error}");
        let message = error.to_string();
        assert!(
            message.contains(&text) && message.contains("kvs-node dev"),
            "{message}"
        );
    }
}

#[test]
fn redis_port_is_refused_with_the_option_to_use() {
    let cluster = TikvCluster::start(1);
    let port = cluster.nodes.port(1);
    test_support::ask(port, &["PING"]);
    let address = format!("tikv://127.0.0.1:{port}/shop").parse().unwrap();
    let options = Options {
        connect_timeout: DEADLINE,
        ..Options::default()
    };
    let error = TikvEngine::connect_with(&address, &options).unwrap_err();
    assert!(error.to_string().contains("--peer-addr"), "{error}");
}

#[test]
fn addresses_of_different_clusters_are_refused() {
    let clusters = [TikvCluster::start(1), TikvCluster::start(1)];
    let nodes = clusters.each_ref().map(|cluster| {
        cluster.engine("shop");
        cluster.endpoints().remove(0)
    });
    let address = format!("tikv://{}/shop", nodes.join(",")).parse().unwrap();
    // On a busy machine, the second answer can be too late for the check.
    wait_until("the address is refused", || {
        TikvEngine::connect(&address)
            .is_err_and(|error| error.to_string().contains("different clusters"))
    });
}

#[test]
fn other_cluster_at_a_known_address_is_not_used() {
    let mut cluster = TikvCluster::start(1);
    let options = Options {
        timeout: Duration::from_secs(1),
        ..Options::default()
    };
    let engine = cluster.engine_with("shop", &options);
    let view = until("the engine gets a timestamp", || engine.view().ok());

    // Without its data, the node creates a new cluster at the same address.
    cluster.nodes.kill(1);
    std::fs::remove_dir_all(cluster.nodes.data_dir(1)).unwrap();
    cluster.run(1);
    let other = cluster.engine("shop");

    // The first read uses the known route, without the placement driver.
    assert!(view.get(b"k").is_err());
    wait_until("the error names the cause", || {
        engine
            .put(b"k", b"v")
            .unwrap_err()
            .to_string()
            .contains("another cluster")
    });
    assert_eq!(other.get(b"k").unwrap(), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn engine_learns_members_that_join_later() {
    let mut cluster = TikvCluster::reserve(3);
    cluster.nodes = Cluster::new(env!("CARGO_BIN_EXE_test-node"), 3, 1);
    cluster.run(1);
    let first: Address = format!("tikv://{}/shop", cluster.nodes.peer_addr(1))
        .parse()
        .unwrap();
    let engine = until("the engine connects", || TikvEngine::connect(&first).ok());

    for id in [2, 3] {
        cluster.nodes.join(id as usize, "1/TOKEN", "");
        let promote = async || {
            cluster
                .operator()
                .execute(AdminCommand::Promote(id))
                .await
                .ok()
        };
        crate::support::until("the node gets a vote", promote).await;
    }

    // The engine asks for the members with its first request after one second.
    let promoted = Instant::now();
    wait_until("a request begins a second later", || {
        let is_later = promoted.elapsed() > Duration::from_secs(1);
        engine.put(b"k", b"v").is_ok() && is_later
    });

    cluster.nodes.kill(1);
    wait_until("another node answers", || engine.get(b"k").is_ok());
}

#[test]
fn locks_count_towards_the_size_of_a_transaction() {
    let changes = storage_tikv::Changes {
        locks: (0..3000)
            .map(|number| format!("{number:4000}").into())
            .collect(),
        ..Default::default()
    };
    assert!(matches!(changes.check(), Err(Error::BatchTooLarge { .. })));
}

#[test]
fn acknowledged_batches_survive_killed_nodes() {
    let mut cluster = TikvCluster::start(3);
    let engine = cluster.engine("killed");
    let stop = AtomicBool::new(false);
    let written = AtomicU32::new(0);
    let acknowledged = Mutex::new(Vec::new());

    std::thread::scope(|scope| {
        for writer in 0..3_u8 {
            let engine = &engine;
            let stop = &stop;
            let written = &written;
            let acknowledged = &acknowledged;
            scope.spawn(move || {
                for number in 0_u32.. {
                    if stop.load(Ordering::Relaxed) {
                        return;
                    }
                    let name = [&[writer][..], &number.to_be_bytes()].concat();
                    match engine.write(&pair_of(&name, &name)) {
                        Ok(()) => {
                            acknowledged.lock().unwrap().push(name);
                            written.fetch_add(1, Ordering::Relaxed);
                        }
                        // It is unknown whether the batch was written. The comparison below accepts
                        // both cases.
                        Err(Error::Undetermined { .. }) => {}
                        Err(error) => panic!("{error}"),
                    }
                }
            });
        }

        for id in [1, 2, 3] {
            let more = || {
                let before = written.load(Ordering::Relaxed);
                let grown = || written.load(Ordering::Relaxed) >= before + 20;
                wait_until("writes go on", grown);
            };
            more();
            cluster.nodes.kill(id);
            more();
            cluster.run(id);
            more();
        }
        stop.store(true, Ordering::Relaxed);
    });

    for name in acknowledged.into_inner().unwrap() {
        for side in [&b"left/"[..], b"right/"] {
            let found = get(&engine, &[side, &name].concat());
            assert_eq!(found.as_ref(), Some(&name), "acknowledged");
        }
    }

    let sides = ["left/", "right/"].map(|side| {
        let pairs = pairs(
            &engine,
            &KeyRange::prefix(side.as_bytes()),
            Direction::Forward,
        );
        pairs
            .into_iter()
            .map(|(_, value)| value)
            .collect::<Vec<_>>()
    });
    assert!(
        sides[0] == sides[1],
        "every batch must be stored completely or not at all"
    );
}

/// Kills the node under load, again and again, until the outcome of some commit is unknown.
#[test]
fn batch_interrupted_by_a_crash_is_written_whole_or_not_at_all() {
    let mut cluster = TikvCluster::start(1);
    let options = Options {
        timeout: Duration::from_millis(700),
        ..Options::default()
    };
    let began = Instant::now();
    let mut doubtful = Vec::new();
    for round in 0_u8.. {
        assert!(
            began.elapsed() < DEADLINE,
            "no node was killed during a commit"
        );

        let engine = cluster.engine_with("doubtful", &options);
        let errors = Mutex::new(Vec::new());
        let started = AtomicU32::new(0);
        std::thread::scope(|scope| {
            for writer in 0..8_u8 {
                let engine = &engine;
                let errors = &errors;
                let started = &started;
                scope.spawn(move || {
                    for number in 0_u32.. {
                        let name = [&[round, writer][..], &number.to_be_bytes()].concat();
                        if let Err(error) = engine.write(&pair_of(&name, &name)) {
                            return errors.lock().unwrap().push((name, error));
                        }
                        started.fetch_add(1, Ordering::Relaxed);
                    }
                });
            }
            wait_until("writes go on", || started.load(Ordering::Relaxed) > 16);
            cluster.nodes.kill(1);
        });

        cluster.run(1);
        for (name, error) in errors.into_inner().unwrap() {
            match error {
                Error::Undetermined { ref address, .. } => {
                    assert!(error.to_string().contains(address));
                    doubtful.push(name);
                }
                Error::Unreachable { .. } => {}
                error => panic!("{error}"),
            }
        }
        if !doubtful.is_empty() {
            break;
        }
    }

    let engine = cluster.engine("doubtful");
    for name in doubtful {
        let sides = [&b"left/"[..], b"right/"].map(|side| get(&engine, &[side, &name].concat()));
        assert_eq!(
            sides[0], sides[1],
            "the batch must be stored completely or not at all"
        );
    }
}

#[test]
fn batch_with_a_long_primary_key_is_written() {
    let cluster = TikvCluster::start(1);
    let options = Options {
        timeout: DEADLINE,
        ..Options::default()
    };
    let engine = cluster.engine_with("long", &options);
    let mut batch = Batch::new();
    batch.put(vec![b'!'; storage_tikv::MAX_KEY_BYTES], "");
    for number in 0..14_000 {
        batch.put(number.to_string(), "");
    }
    engine.write(&batch).unwrap();
}

#[test]
fn failure_of_a_node_is_learned_for_all_its_regions() {
    let mut cluster = TikvCluster::start_with(3, vec!["--split-at=keyproof/shop%00m".into()]);
    let engine = cluster.engine("shop");
    engine.multi_get(&[b"a", b"z"]).unwrap();
    assert!(engine.known_region(b"z").is_some());
    cluster.nodes.kill(cluster.nodes.leader());
    wait_until("another node answers", || engine.get(b"a").is_ok());
    assert_eq!(engine.known_region(b"z"), None);
}
