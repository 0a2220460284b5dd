//! Tests of the ways in which TiKV differs from `kvs-node`, with `kvs-node --imitate-tikv`.
//!
//! `cluster.inject` takes lines of the form `METHOD[@REGION] FAULT [ARGUMENT]`, where `METHOD` may
//! be a prefix. `docs/internals/testing.md` lists the faults. The server stores the Redis key `a`
//! as `ra`.

use std::time::Duration;

use proto::tikv::kvrpcpb::{self as kv, ApiVersion, Op};
use proto::tikv::pdpb::UpdateGcSafePointRequest;
use proto::tikv::tikvpb::tikv_client::TikvClient;
use storage::{Batch, Engine, Error};
use storage_tikv::{Changes, Options, TikvEngine, WaitLimits};
use test_support::certificates::{Authority, CertificateFiles};

use super::*;
use crate::support::requests::{channel, context, driver};

/// One millisecond in a timestamp, whose low 18 bits are a logical counter.
const MILLISECOND: u64 = 1 << 18;
/// Lifetime of a lock that has expired when the test meets it.
const SHORT_TTL_MS: u64 = 1;
/// Lifetime of a lock that outlasts the test.
const LONG_TTL_MS: u64 = 100_000;

const NO_LOCK_WAIT: WaitLimits = WaitLimits {
    lock: Duration::ZERO,
    region: Duration::MAX,
};

/// Starts a node with a region for each of `starts`, and opens the namespace `shop`. The first of
/// these regions has the id 2.
pub(super) fn start_with_regions(starts: &[String]) -> (TikvCluster, TikvEngine) {
    let splits = starts
        .iter()
        .map(|key| format!("--split-at=keyproof/shop%00{key}"));
    let cluster = TikvCluster::imitation(1, splits.collect());
    let engine = cluster.engine("shop");
    (cluster, engine)
}

/// Returns an engine for operations that must fail.
fn engine_with_timeout(cluster: &TikvCluster, ms: u64) -> TikvEngine {
    let timeout = Duration::from_millis(ms);
    cluster.engine_with(
        "shop",
        &Options {
            timeout,
            ..Options::default()
        },
    )
}

fn now(engine: &TikvEngine) -> u64 {
    engine.view().unwrap().timestamp().0
}

/// Returns a timestamp of one minute ago.
fn minute_ago(engine: &TikvEngine) -> u64 {
    now(engine) - 60_000 * MILLISECOND
}

fn batch_of(keys: &[String]) -> Batch {
    let put = |key: &String| storage::Op::Put {
        key: key.clone().into(),
        value: "v".into(),
    };
    keys.iter().map(put).collect()
}

pub(super) fn request_count(cluster: &TikvCluster, kind: &str, outcome: &str) -> u64 {
    cluster.nodes.metrics(1).tikv_requests(kind, outcome) as u64
}

/// Sends a request of another application to the first region.
macro_rules! send {
    ($cluster:expr, $method:ident, $request:ident { $($fields:tt)* }) => {{
        let mut context = context(&$cluster, 1).await;
        context.set_api_version(ApiVersion::V1);
        #[allow(clippy::needless_update, reason = "some requests have further fields")]
        let request = kv::$request { context: Some(context), $($fields)*, ..Default::default() };
        let mut store = TikvClient::new(channel(&$cluster, 1).await);
        let reply = store.$method(request).await.unwrap().into_inner();
        assert_eq!(reply.region_error, None);
        reply
    }};
}

fn stored_key(name: impl AsRef<[u8]>) -> bytes::Bytes {
    [b"keyproof/shop\0", name.as_ref()].concat().into()
}

fn mutation(op: Op, key: bytes::Bytes) -> kv::Mutation {
    kv::Mutation {
        op: op.into(),
        key,
        value: "v".into(),
        ..Default::default()
    }
}

/// Locks `names`, of which the first is the primary key.
async fn prewrite(
    cluster: &TikvCluster,
    names: &[impl AsRef<[u8]>],
    start_version: u64,
    lock_ttl: u64,
) {
    let mutations = names
        .iter()
        .map(|name| mutation(Op::Put, stored_key(name)))
        .collect();
    let reply = send!(
        cluster,
        kv_prewrite,
        PrewriteRequest {
            mutations,
            primary_lock: stored_key(&names[0]),
            start_version,
            lock_ttl
        }
    );
    assert_eq!(reply.errors, []);
}

/// Locks `names` until the end of the test.
pub(super) async fn lock_for_good(cluster: &TikvCluster, engine: &TikvEngine, names: &[&[u8]]) {
    prewrite(cluster, names, now(engine), LONG_TTL_MS).await;
}

async fn locks(cluster: &TikvCluster) -> Vec<kv::LockInfo> {
    send!(
        cluster,
        kv_scan_lock,
        ScanLockRequest {
            max_version: u64::MAX,
            limit: 10
        }
    )
    .locks
}

/// Another collector moves the safe point past a view, although the view holds it back. TiKV still
/// answers such reads, so the engine itself must notice that versions may be missing.
#[tokio::test(flavor = "multi_thread")]
async fn reads_fail_after_a_collector_has_ignored_their_hold() {
    let (cluster, engine) = start_with_regions(&[]);
    engine
        .write(&batch_of(&Vec::from_iter((0..100).map(|n| n.to_string()))))
        .unwrap();

    // This is how `kvs-admin copy` reads.
    let view = engine.view_at(engine.view().unwrap().timestamp());
    assert!(view.keep("copy", 3600).unwrap());
    let mut scan = view.walk(
        &KeyRange::all(),
        Direction::Forward,
        storage_tikv::Fetch::Pairs,
    );
    scan.next().unwrap().unwrap();

    let update = UpdateGcSafePointRequest {
        header: None,
        safe_point: now(&engine),
    };
    driver(&cluster, 1)
        .await
        .update_gc_safe_point(update)
        .await
        .unwrap();

    // The store still answers, and the key has no prefix of API version 2.
    let old = send!(
        cluster,
        kv_get,
        GetRequest {
            key: stored_key("7"),
            version: view.timestamp().0
        }
    );
    assert_eq!(old.value, "v");
    for error in [scan.find_map(Result::err), view.get(b"7").err()] {
        assert!(error.unwrap().to_string().contains("safe point"));
    }
    assert!(!view.keep("copy", 3600).unwrap());
}

/// The pessimistic lock on `a` still names `b` as its primary, but the transaction has committed
/// through `c`. Resolving `a` must not roll back `b`.
#[tokio::test(flavor = "multi_thread")]
async fn collection_keeps_a_transaction_that_has_changed_its_primary_key() {
    let (cluster, engine) = start_with_regions(&[]);
    let start_version = minute_ago(&engine);
    send!(
        cluster,
        kv_pessimistic_lock,
        PessimisticLockRequest {
            mutations: vec![mutation(Op::PessimisticLock, stored_key("a"))],
            primary_lock: stored_key("b"),
            start_version,
            for_update_ts: start_version
        }
    );
    prewrite(&cluster, &["c", "b"], start_version, SHORT_TTL_MS).await;
    send!(
        cluster,
        kv_commit,
        CommitRequest {
            keys: vec![stored_key("c")],
            start_version,
            commit_version: now(&engine)
        }
    );

    assert_eq!(locks(&cluster).await.len(), 2);
    engine.collect_garbage(Duration::ZERO).unwrap();
    assert_eq!(locks(&cluster).await.len(), 0);
    assert_eq!(
        engine.multi_get(&[b"a", b"b", b"c"]).unwrap(),
        [None, Some("v".into()), Some("v".into())]
    );
}

/// The store reports an old lock as a shared lock, which the engine cannot resolve. The lock and
/// the safe point must both stay.
#[tokio::test(flavor = "multi_thread")]
async fn collection_stops_at_a_lock_of_an_unknown_type() {
    let (cluster, engine) = start_with_regions(&[]);
    let view = engine.view_at(storage_tikv::Timestamp(minute_ago(&engine)));
    prewrite(&cluster, &["a"], view.timestamp().0, SHORT_TTL_MS).await;

    cluster.inject("kv_scan_lock shared_locks");
    let error = engine.collect_garbage(Duration::ZERO).unwrap_err();
    assert!(error.to_string().contains("unknown type"), "{error}");
    assert_eq!(locks(&cluster).await.len(), 1);
    view.get(b"b").expect("the safe point has not moved");
}

/// Only TiDB knows which versions its transactions need. The engine recognises TiDB by the key of
/// its counter `NextGlobalID`, which this test writes.
#[tokio::test(flavor = "multi_thread")]
async fn collection_is_refused_beside_tidb() {
    let (cluster, engine) = start_with_regions(&[]);
    let key = bytes::Bytes::from_static(b"mNextGlob\xffalID\0\0\0\0\xfb\0\0\0\0\0\0\0s");
    send!(
        cluster,
        kv_prewrite,
        PrewriteRequest {
            mutations: vec![mutation(Op::Put, key.clone())],
            primary_lock: key,
            start_version: now(&engine),
            try_one_pc: true
        }
    );
    let error = engine.collect_garbage(Duration::ZERO).unwrap_err();
    assert!(error.to_string().contains("without --store-gc"), "{error}");
}

/// The store executes a commit, but answers with a region error. The server must find out that the
/// increment took effect, and must not repeat it.
#[test]
fn commit_with_a_region_error_is_never_reported_as_undone() {
    let (cluster, _) = start_with_regions(&[]);
    let (_server, port) = server(&cluster);
    let errors = [
        "region_not_found",
        "not_leader",
        "stale_command",
        "undetermined_result",
    ];
    for (count, error) in (1..).zip(errors) {
        cluster.inject(&format!("kv_prewrite execute_and_refuse {error}"));
        assert_eq!(
            call(&mut connect(port), &["INCR", "k"]),
            Reply::Integer(count)
        );
    }

    // If the status of the transaction cannot be checked either, the outcome is unknown.
    let (_hasty, hasty_port) = server_with(&cluster, &["--store-timeout=2"]);
    cluster.inject("kv_prewrite execute_and_refuse region_not_found\nkv_check refuse not_leader");
    let reply = call(&mut connect(hasty_port), &["INCR", "k"]);
    assert!(
        matches!(&reply, Reply::Error(text) if text.starts_with("UNKNOWN")),
        "{reply:?}"
    );
    assert_eq!(sum(&call(&mut connect(port), &["GET", "k"])), 5);
}

/// A lock that is a millisecond older than the read will probably go away by itself. So the engine
/// repeats the read six times before it asks for the status of the transaction.
#[tokio::test(flavor = "multi_thread")]
async fn young_lock_is_read_again_before_its_status_is_checked() {
    let (cluster, engine) = start_with_regions(&[]);
    let view = engine.with_wait_limits(NO_LOCK_WAIT).view().unwrap();
    prewrite(
        &cluster,
        &["hot"],
        view.timestamp().0 - MILLISECOND,
        LONG_TTL_MS,
    )
    .await;
    assert!(matches!(view.get(b"hot"), Err(Error::KeyLocked { .. })));
    assert!(request_count(&cluster, "batch_get", "key_error") > 6);
    assert_eq!(request_count(&cluster, "check_txn_status", "answered"), 1);
}

/// Removes all pessimistic locks, as an election does in TiKV.
async fn lose_locks(cluster: &TikvCluster) {
    for lock in locks(cluster).await {
        send!(
            cluster,
            kv_pessimistic_rollback,
            PessimisticRollbackRequest {
                keys: vec![lock.key],
                start_version: lock.lock_version,
                for_update_ts: u64::MAX
            }
        );
    }
}

/// A transaction joins the values of its inputs, while a rival overwrites them. The first run is
/// optimistic, the second loses its lock, and the third reads a key that it has not locked.
#[test]
fn pessimistic_transaction_misses_no_write() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let (cluster, engine) = start_with_regions(&[]);
    let rival = cluster.engine("shop");

    let mut run = 0;
    let join = |view: &storage_tikv::View| {
        run += 1;
        let inputs: &[&'static [u8]] = if run < 3 { &[b"x"] } else { &[b"x", b"y"] };
        let values = view.multi_get(inputs)?;

        match run {
            1 => rival.put(b"x", b"1")?,
            2 => {
                assert_eq!(runtime.block_on(locks(&cluster)).len(), 1);
                runtime.block_on(lose_locks(&cluster));
                rival.put(b"x", b"2")?;
            }
            3 => rival.put(b"y", b"3")?,
            _ => {}
        }

        let joined = values.into_iter().flatten().flatten().collect();
        let changes = Changes {
            writes: [("joined".into(), Some(joined))].into(),
            locks: inputs.iter().map(|&key| key.into()).collect(),
        };
        Ok::<_, Error>(((), changes))
    };

    engine.transact(&[], join).unwrap();
    assert_eq!(engine.get(b"joined").unwrap().unwrap(), "23");
    assert_eq!(runtime.block_on(locks(&cluster)), []);
}

/// A worker reads a queue and its next job, which a rival takes first. The retry will use another
/// job, so a lock on the old one would only obstruct the rival.
#[test]
fn first_retry_locks_only_the_expected_keys() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let (cluster, engine) = start_with_regions(&[]);
    let rival = cluster.engine("shop");

    let take_job = |view: &storage_tikv::View| {
        if view.get(b"queue")?.is_none() {
            rival.write(&batch_of(&["job".into(), "queue".into()]))?;
        }

        let changes = Changes {
            writes: [("queue".into(), None)].into(),
            locks: ["job".into(), "queue".into()].into(),
        };
        Ok::<_, Error>((runtime.block_on(locks(&cluster)), changes))
    };

    let held = engine.transact(&["queue".into()], take_job).unwrap();
    let keys = Vec::from_iter(held.into_iter().map(|lock| lock.key));
    assert_eq!(keys, [stored_key("queue")]);
}

/// The lock lives longer than the pipeline's first wait for it.
#[tokio::test(flavor = "multi_thread")]
async fn pipeline_on_a_locked_key_still_shares_one_commit() {
    let (cluster, engine) = start_with_regions(&[]);
    let (_server, port) = server(&cluster);
    call(&mut connect(port), &["GET", "k"]);
    prewrite(&cluster, &["rk"], now(&engine), 2000).await;
    let commits_before = request_count(&cluster, "prewrite", "answered");

    assert_eq!(
        pipeline(&mut connect(port), &["INCR k"; 8]),
        Some(Reply::Integer(8))
    );
    assert_eq!(
        request_count(&cluster, "prewrite", "answered"),
        commits_before + 1
    );
}

/// `MSET a 1 n 1` locks `a`, and then waits, because the region of `n` has no leader. Heartbeats
/// must keep the lock alive, and writes to the other regions must continue.
#[test]
fn commit_outlasts_an_election_and_the_first_lifetime_of_its_locks() {
    let (cluster, engine) = start_with_regions(&["rm".into(), "rz".into()]);
    let (_server, port) = server(&cluster);
    cluster.inject("kv_prewrite@2 refuse not_leader");
    let wait_for_heartbeats = |count| {
        until("the transaction sends heartbeats", || {
            (request_count(&cluster, "txn_heart_beat", "answered") >= count).then_some(())
        });
    };

    std::thread::scope(|scope| {
        let writer = scope.spawn(|| pipeline(&mut connect(port), &["MSET a 1 n 1"]));
        wait_for_heartbeats(1);
        // This reader would roll back a transaction whose lock has expired.
        scope.spawn(|| engine.get(b"ra").unwrap());
        assert_eq!(
            pipeline(&mut connect(port), &["MSET b 1 z 1"]),
            Some(Reply::OK)
        );

        wait_for_heartbeats(6);
        cluster.inject("");
        assert_eq!(writer.join().unwrap(), Some(Reply::OK));
    });
}

/// Each of 96 keys has its own region, and each request to the store takes 450 ms.
#[test]
fn slow_regions_are_visited_in_parallel() {
    let keys = Vec::from_iter((1904..2000).map(|number| number.to_string()));
    let (cluster, engine) = start_with_regions(&keys);
    // One region after the other, each phase would exceed the time limit of 40 s.
    cluster.inject("kv_ delay 450");
    engine.write(&batch_of(&keys)).unwrap();
    let values = engine.multi_get(&Vec::from_iter(keys.iter().map(String::as_bytes)));
    assert!(values.unwrap().iter().all(Option::is_some));

    // A new engine looks up only the regions near the keys that a short scan returns.
    let engine = cluster.engine("shop");
    let last = engine
        .scan_keys(&KeyRange::all(), Direction::Reverse)
        .take(3);
    assert_eq!(
        Vec::from_iter(last.map(Result::unwrap)),
        ["1999", "1998", "1997"]
    );
    assert_eq!(engine.known_region(b"1950"), None);
}

/// The placement driver names the wrong leader, so the engine must follow the stores' replies.
#[test]
fn stores_lead_to_a_leader_that_the_placement_driver_does_not_know() {
    let cluster = TikvCluster::imitation(3, Vec::new());
    cluster.inject("get_region old_leader");
    cluster.engine("shop").put(b"k", b"v").unwrap();
}

/// The store refuses every scan. The final error must name the cause, and the cached route must
/// survive the errors that only ask the client to wait.
#[test]
fn region_errors_are_named_and_keep_routes_that_are_right() {
    let (cluster, _) = start_with_regions(&[]);
    for (fault, name, keeps_route) in [
        ("refuse server_is_busy", "server_is_busy", true),
        // The store knows the deadline, and drops the request.
        ("delay 60000", "server_is_busy", true),
        (
            "refuse max_timestamp_not_synced",
            "max_timestamp_not_synced",
            true,
        ),
        (
            "refuse proposal_in_merging_mode",
            "proposal_in_merging_mode",
            true,
        ),
        ("refuse key_not_in_region", "key_not_in_region", false),
        ("refuse disk_full", "disk_full", false),
    ] {
        cluster.inject(&format!("kv_scan {fault}"));
        let engine = engine_with_timeout(&cluster, 100);
        // If the time limit ends an attempt, the error says only that.
        until(name, || {
            let error = engine.count_keys(&KeyRange::all()).unwrap_err();
            error.to_string().contains(name).then_some(())
        });
        assert_eq!(engine.known_region(b"").is_some(), keeps_route, "{name}");
    }
}

/// The keys have 5 MiB together. TiKV limits the size of a Raft entry, and a commit request that it
/// refuses would leave locks behind.
#[tokio::test(flavor = "multi_thread")]
async fn commit_of_long_keys_leaves_no_locks() {
    let (cluster, engine) = start_with_regions(&[]);
    let keys = Vec::from_iter((0..1300).map(|number| format!("{number:04096}")));
    engine.write(&batch_of(&keys)).unwrap();
    let are_gone = async || locks(&cluster).await.is_empty().then_some(());
    crate::support::until("the locks are gone", are_gone).await;
}

/// The gRPC call succeeds, and only the header of the reply contains the error.
#[test]
fn errors_in_the_headers_of_the_placement_driver_are_reported() {
    let (cluster, _) = start_with_regions(&["m".into()]);
    let engine = engine_with_timeout(&cluster, 300);
    for method in ["get_region", "update_gc_safe_point"] {
        cluster.inject(&format!("{method} not_bootstrapped"));
        until("the error is named", || {
            let error = engine.collect_garbage(Duration::ZERO).unwrap_err();
            error.to_string().contains("NOT_BOOTSTRAPPED").then_some(())
        });
    }
}

/// The server starts before the node, and answers `LOADING` in the meantime.
#[test]
fn server_waits_for_a_cluster_that_is_starting() {
    let mut cluster = TikvCluster::reserve(1);
    let port = free_ports(1).start;
    let _server = Process::start(server_command(&cluster, port)).unwrap();
    until("the server listens", || {
        TcpStream::connect(("127.0.0.1", port)).ok()
    });
    assert!(exchange(port, "GET k\r\nQUIT\r\n").starts_with("-LOADING"));
    cluster.run(1);
    assert_eq!(call(&mut connect(port), &["GET", "k"]), Reply::Null);
}

#[test]
fn cluster_with_tls_needs_certificates_in_the_address() {
    let mut cluster = TikvCluster::reserve(1);
    let [trusted, other] = ["trusted", "other"].map(Authority::new);
    let node = trusted.issue(cluster.nodes.path(), "node");
    cluster.nodes.start(1, &node.options());
    let open = |files: &CertificateFiles| {
        let [ca, cert, key] = [&files.ca, &files.cert, &files.key].map(|path| path.display());
        let address = format!("{}?ca={ca}&cert={cert}&key={key}", cluster.address("shop"));
        TikvEngine::connect(&address.parse().unwrap())
    };

    let files = trusted.issue(cluster.nodes.path(), "client");
    until("the engine connects", || open(&files).ok())
        .put(b"k", b"v")
        .unwrap();

    // The client no longer trusts the authority that has signed the node's certificate.
    files.trust(&[&other]);
    let error = open(&files).unwrap_err();
    assert!(error.to_string().contains("certificate"), "{error}");

    // This address names no certificates.
    let error = TikvEngine::connect(&cluster.address("shop")).unwrap_err();
    assert!(error.to_string().contains("?ca=FILE"), "{error}");
}
