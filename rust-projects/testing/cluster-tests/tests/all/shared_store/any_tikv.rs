//! Tests of the server that also run on the cluster in `TEST_STORE`.

use cluster_tests::Regions;
use proto::tikv::kvrpcpb::{BatchGetRequest, BatchGetResponse};
use test_support::waiting::{Players, PublishCounts, check_waiting_clients};

use super::*;

#[test]
fn changes_count_once_while_a_server_is_killed() {
    assert_changes_count_once(TikvCluster::any_tikv(changing_regions()), |_| ());
}

#[test]
fn watchers_of_an_unchanged_key_do_not_abort_each_other() {
    let cluster = TikvCluster::any_tikv(Vec::new());
    let (_server, port) = server(&cluster);
    let [mut first, mut second] = [port; 2].map(connect);
    let commits = |client: &mut Client<_>| {
        matches!(
            pipeline(client, &["MULTI", "INCR a", "EXEC"]),
            Some(Reply::Array(_))
        )
    };
    call(&mut first, &["SET", "k", "1"]);
    // Without commit timestamps, the other watcher's lock record looks like a change.
    let is_exact = reports_commit_ts(&cluster, b"rk");
    for (between, is_unchanged) in [("GET k", is_exact), ("SET k 1", false)] {
        call(&mut first, &["WATCH", "k"]);
        pipeline(&mut second, &[between, "WATCH k"]).unwrap();
        assert!(commits(&mut second));
        assert_eq!(commits(&mut first), is_unchanged, "{between}");
    }
}

/// Returns true if a read of this existing key honours `need_commit_ts`, as TiKV does since 8.5.6.
fn reports_commit_ts(cluster: &TikvCluster, key: &[u8]) -> bool {
    let regions = Regions::connect(&cluster.address("shop"), DEADLINE).unwrap();
    let key = regions.key(key);
    let request = |context| BatchGetRequest {
        context,
        keys: vec![key.clone()],
        version: u64::MAX,
        need_commit_ts: true,
    };
    let reply: BatchGetResponse = regions.call("KvBatchGet", &key, request).unwrap();
    reply.pairs[0].commit_ts > 0
}

#[test]
fn key_of_4_kib_can_have_a_ttl() {
    let cluster = TikvCluster::any_tikv(Vec::new());
    let (_server, port) = server(&cluster);
    let client = &mut connect(port);

    let key = "k".repeat(4 << 10);
    assert_eq!(call(client, &["SET", &key, "1", "EX", "1000"]), Reply::OK);
    assert_eq!(call(client, &["INCR", &key]), Reply::Integer(2));
}

#[test]
fn watch_sees_changes_through_another_server() {
    let cluster = TikvCluster::any_tikv(Vec::new());
    let servers = [server(&cluster), server(&cluster)];
    let [mut watcher, mut other] = servers.each_ref().map(|(_, port)| connect(*port));
    for (changes, is_aborted) in [
        (&["GET k"][..], false),
        (&["SET k 1", "PING", "DEL k"], true),
        (&["SET a 1"], false),
    ] {
        call(&mut watcher, &["WATCH", "k"]);
        pipeline(&mut other, changes).unwrap();
        let reply = pipeline(&mut watcher, &["MULTI", "INCR a", "EXEC"]).unwrap();
        assert_eq!(
            !matches!(reply, Reply::Array(_)),
            is_aborted,
            "{changes:?}: {reply:?}"
        );
    }
}

#[test]
fn pipeline_of_slow_scripts_lets_other_clients_write() {
    let cluster = TikvCluster::any_tikv(changing_regions());
    let (_server, port) = server(&cluster);
    let mut slow = connect(port);
    let mut other = connect(port);
    let short_time = ["CONFIG", "SET", "max-script-time-ms", "1000"];
    assert_eq!(call(&mut slow, &short_time), Reply::OK);

    let script = ["EVAL", "while true do end", "2", "x", "y"].map(str::as_bytes);
    (0..200).for_each(|_| slow.send(&script).unwrap());
    slow.send(&["MSET", "last", "1", "y", "1"].map(str::as_bytes))
        .unwrap();
    assert!(matches!(slow.receive().unwrap(), Reply::Error(_)));

    // The other client is served before the pipeline has reached its last command.
    assert_eq!(pipeline(&mut other, &["MSET a 1 b 2"]), Some(Reply::OK));
    assert_eq!(call(&mut other, &["GET", "last"]), Reply::Null);
}

/// The slow script reads `hot`, which a client of another server changes all the time.
#[test]
fn script_that_keeps_conflicting_lets_other_clients_write() {
    let cluster = TikvCluster::any_tikv(changing_regions());
    let [(_server, port), (_second, second_port)] = [(); 2].map(|()| server(&cluster));
    let mut slow = connect(port);
    let mut other = connect(port);
    let stop = AtomicBool::new(false);
    let script = "redis.call('get', 'hot') for i = 1, 1e6 do end return redis.call('incr', 'x')";

    let replies = std::thread::scope(|scope| {
        scope.spawn(|| {
            let mut hot = connect(second_port);
            while !stop.load(SeqCst) {
                call(&mut hot, &["INCR", "hot"]);
            }
        });
        until("the key is being written", || {
            (call(&mut other, &["GET", "hot"]) != Reply::Null).then_some(())
        });
        slow.send(&["EVAL", script, "2", "x", "y"].map(str::as_bytes))
            .unwrap();
        slow.flush().unwrap();
        let replies = [(); 5].map(|()| pipeline(&mut other, &["MSET a 1 b 2"]));
        stop.store(true, SeqCst);
        replies
    });

    assert_eq!(replies, [const { Some(Reply::OK) }; 5]);
    // The others have not waited until the script failed.
    assert_eq!(slow.receive().unwrap(), Reply::Integer(1));
}

#[test]
fn transaction_does_not_keep_keys_that_are_too_long() {
    let cluster = TikvCluster::any_tikv(changing_regions());
    let (_server, port) = server(&cluster);
    // Locks for these keys would exceed the size of a transaction.
    let keys = ["a", "b", "c"].map(|letter| letter.repeat(3 << 20));
    let request = ["DEL", &keys[0], &keys[1], &keys[2]];
    assert_eq!(call(&mut connect(port), &request), Reply::Integer(0));
}

#[test]
fn large_flushall_deletes_its_keys_in_parts() {
    let cluster = TikvCluster::any_tikv(changing_regions());
    let (_server, port) = server(&cluster);
    let mut client = connect(port);
    for part in 0..17 {
        let pairs = (0..1000).map(|number| format!(" {}{part}.{number} 1", ["a", "z"][part % 2]));
        let reply = pipeline(
            &mut client,
            &[&format!("MSET{}", pairs.collect::<String>())],
        );
        assert_eq!(reply, Some(Reply::OK));
    }

    assert_eq!(call(&mut client, &["DBSIZE"]), Reply::Integer(17_000));
    let before = info_number(port, "store_transactions");
    assert_eq!(
        pipeline(&mut client, &["FLUSHALL", "SET z 1", "DBSIZE"]),
        Some(Reply::Integer(1))
    );
    assert!(info_number(port, "store_transactions") - before > 100);
}

#[test]
fn expired_keys_are_removed_from_the_cluster() {
    let cluster = TikvCluster::any_tikv(changing_regions());
    let (_server, port) = server(&cluster);
    assert_eq!(
        call(&mut connect(port), &["SET", "k", "1", "PX", "1"]),
        Reply::OK
    );
    let engine = cluster.engine("shop");
    until("the key is removed", || {
        engine
            .scan_keys(&KeyRange::all(), Direction::Forward)
            .all(|key| key.unwrap() == namespace::FORMAT_KEY)
            .then_some(())
    });
}

/// Calls `check` while another client repeats a pipeline.
pub(super) fn while_repeating(port: u16, requests: &[&str], check: impl FnOnce()) {
    let (running, stopped) = std::sync::mpsc::channel::<()>();
    std::thread::scope(|scope| {
        scope.spawn(move || {
            let mut client = connect(port);
            while stopped.try_recv() == Err(std::sync::mpsc::TryRecvError::Empty) {
                let reply = pipeline(&mut client, requests).unwrap();
                assert!(!matches!(reply, Reply::Error(_)), "{reply:?}");
            }
        });
        check();
        drop(running);
    });
}

#[test]
fn expired_key_is_removed_while_another_one_is_rewritten() {
    let cluster = TikvCluster::any_tikv(changing_regions());
    let (_server, port) = server(&cluster);
    let engine = cluster.engine("shop");
    let head = b"rcold";
    while_repeating(port, &["SET hot 1 PX 1"], || {
        pipeline(&mut connect(port), &["SET cold 1"]).unwrap();
        assert!(engine.contains(head).unwrap());
        pipeline(&mut connect(port), &["PEXPIRE cold 100"]).unwrap();
        until("the key is removed", || {
            (!engine.contains(head).unwrap()).then_some(())
        });
    });
}

#[test]
fn users_apply_on_all_servers() {
    let cluster = TikvCluster::any_tikv(Vec::new());
    let servers = [server(&cluster), server(&cluster)];
    test_support::administration::check_users(servers.each_ref().map(|(_, port)| *port));
}

#[test]
fn scripts_see_their_server() {
    let cluster = TikvCluster::any_tikv(Vec::new());
    let (_server, port) = server(&cluster);
    test_support::administration::check_scripts_see_server(port);
}

#[test]
fn clients_wait_and_receive_on_all_servers() {
    let cluster = TikvCluster::any_tikv(Vec::new());
    let servers = [server(&cluster), server(&cluster)];
    let ports = servers.each_ref().map(|(_, port)| *port);
    check_waiting_clients(ports, PublishCounts::OwnServer);
    Players::new(ports).play("a1 CLIENT TRACKING ON => -ERR CLIENT TRACKING does not work with");
}
