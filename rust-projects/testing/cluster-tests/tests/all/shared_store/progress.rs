//! Tests that neither another server nor an unavailable region stops work that could be done.
//!
//! The server stores the Redis key `a` as `ra`, expiry entries under `e`, and messages under `M`.

use super::imitation::{request_count, start_with_regions};
use super::*;

/// With this option, a request waits for an unavailable region for longer than a test may take.
const NO_TIMEOUT: &str = "--store-timeout=3600";

/// Sends a request on a new connection, and leaves its reply to the caller.
fn begin(port: u16, request: &str) -> Client<TcpStream> {
    let mut client = connect(port);
    let arguments = Vec::from_iter(request.split(' ').map(str::as_bytes));
    client.send(&arguments).unwrap();
    client.flush().unwrap();
    client
}

fn reply_to(port: u16, request: &str) -> Reply {
    begin(port, request).receive().unwrap()
}

/// Counts reads as well as writes, because an open circuit breaker lets only its probing reads
/// pass.
fn wait_for_refusals(cluster: &TikvCluster) {
    let refused = |kind| request_count(cluster, kind, "region_error");
    until("the region refuses requests", || {
        (refused("prewrite") + refused("batch_get") >= 4).then_some(())
    });
}

/// The consumer's transaction takes several times as long as the producer's, so it loses every
/// optimistic race.
#[test]
fn producer_does_not_starve_a_consumer_on_another_server() {
    let (cluster, _) = start_with_regions(&["rq".into(), "s".into()]);
    let [(_first, producer), (_second, consumer)] = [(); 2].map(|()| server(&cluster));
    let members = String::from_iter((0..300).map(|number| format!(" {number} {number}")));
    reply_to(producer, &format!("LPUSH queue{members}"));
    reply_to(producer, &format!("ZADD active{members}"));
    cluster.inject("kv_ delay 20");

    let take = "redis.call('RPOP', 'queue') return redis.call('ZADD', 'active', 1, ARGV[1])";
    super::any_tikv::while_repeating(producer, &["LPUSH queue job"], || {
        let client = &mut connect(consumer);
        for number in 0..4 {
            let declared = ["EVAL", take, "2", "queue", "active", &format!("a{number}")];
            let undeclared = ["EVAL", take, "0", &format!("b{number}")];
            assert_eq!(call(client, &declared), Reply::Integer(1));
            assert_eq!(call(client, &undeclared), Reply::Integer(1));
        }
    });
}

/// Each script reads an undeclared key, which takes a slow round trip.
#[test]
fn scripts_share_commits_on_a_slow_cluster() {
    const SCRIPTS: u64 = 8;
    let (cluster, _) = start_with_regions(&[]);
    let (_server, port) = server_with(&cluster, &[NO_TIMEOUT]);
    let commits = || request_count(&cluster, "prewrite", "answered");
    reply_to(port, "GET job");
    let commits_before = commits();
    cluster.inject("kv_batch_get delay 350");

    let script = "return(redis.call('INCR',ARGV[1]))";
    let requests =
        String::from_iter((0..SCRIPTS).map(|job| format!("EVAL \"{script}\" 0 {job}\r\n")));
    let replies = exchange(port, &format!("{requests}QUIT\r\n"));

    assert_eq!(replies.matches(":1").count() as u64, SCRIPTS);
    assert!(commits() - commits_before <= SCRIPTS / 2);
}

#[test]
fn writes_that_need_an_unavailable_region_do_not_delay_their_neighbours() {
    let (cluster, _) = start_with_regions(&["e".into(), "f".into()]);
    let (_server, port) = server_with(&cluster, &[NO_TIMEOUT]);

    // The second fault hits only writes, as a stalled disk does.
    for fault in ["kv_@2 refuse not_leader", "kv_prewrite@2 refuse not_leader"] {
        cluster.inject(fault);
        let stalled = ["a", "b", "c"].map(|key| {
            let client = begin(port, &format!("SET {key} 1 EX 1000"));
            wait_for_refusals(&cluster);
            assert_eq!(reply_to(port, "SET plain 1"), Reply::OK);
            client
        });

        cluster.inject("");
        for mut client in stalled {
            assert_eq!(client.receive().unwrap(), Reply::OK);
        }
    }
}

/// This server runs at most eight transactions at a time.
#[test]
fn many_unavailable_regions_leave_room_for_other_transactions() {
    let keys = Vec::from_iter((10..30).map(|number| number.to_string()));
    let (cluster, _) = start_with_regions(&Vec::from_iter(
        keys.iter()
            .map(|key| format!("r{key}"))
            .chain(["r4".into()]),
    ));
    let (_server, port) = server_with(&cluster, &[NO_TIMEOUT, "--max-client-memory-mib=64"]);
    reply_to(port, &format!("MGET {}", keys.join(" ")));

    let faults = (2..22).map(|region| format!("kv_@{region} refuse not_leader\n"));
    cluster.inject(&String::from_iter(faults));
    let stalled = Vec::from_iter(keys.iter().map(|key| begin(port, &format!("INCR {key}"))));
    wait_for_refusals(&cluster);
    assert_eq!(reply_to(port, "INCR healthy"), Reply::Integer(1));

    cluster.inject("");
    for mut client in stalled {
        assert_eq!(client.receive().unwrap(), Reply::Integer(1));
    }
}

#[test]
fn blocked_client_is_woken_while_another_awaits_an_unavailable_key() {
    let (cluster, _) = start_with_regions(&["ra".into(), "rb".into()]);
    let [(_first, port), (_second, other_port)] =
        [(); 2].map(|()| server_with(&cluster, &[NO_TIMEOUT]));
    let mut stalled = begin(port, "BLPOP a 0");
    let mut healthy = begin(port, "BLPOP b 0");
    until("both clients wait", || {
        (info_number(port, "blocked_clients") == 2).then_some(())
    });

    cluster.inject("kv_@2 refuse not_leader");
    wait_for_refusals(&cluster);
    reply_to(other_port, "LPUSH b job");
    assert!(matches!(healthy.receive().unwrap(), Reply::Array(_)));

    cluster.inject("");
    reply_to(other_port, "LPUSH a job");
    assert!(matches!(stalled.receive().unwrap(), Reply::Array(_)));
}

#[test]
fn unavailable_message_log_delays_only_publishers() {
    let (cluster, _) = start_with_regions(&["M".into(), "N".into()]);
    let (_server, port) = server_with(&cluster, &[NO_TIMEOUT]);

    cluster.inject("kv_@2 refuse not_leader");
    let script = "redis.call('PUBLISH','news','x')return(redis.call('INCR',KEYS[1]))";
    let mut publisher = begin(port, &format!("EVAL {script} 1 k"));
    wait_for_refusals(&cluster);
    assert_eq!(reply_to(port, "INCR k"), Reply::Integer(2));

    cluster.inject("");
    assert_eq!(publisher.receive().unwrap(), Reply::Integer(1));
}

#[test]
fn request_for_a_region_that_stays_down_has_no_effect() {
    let (cluster, engine) = start_with_regions(&["e".into(), "f".into()]);
    let (_server, port) = server_with(&cluster, &["--store-timeout=4"]);

    cluster.inject("kv_@2 refuse not_leader");
    let reply = reply_to(port, "SET k 1 EX 1000");
    assert!(matches!(reply, Reply::Error(_)), "{reply:?}");
    assert_eq!(engine.get(b"rk").unwrap(), None);
}

/// The placement driver keeps naming a dead store as the leader, as it does for a hibernated
/// region.
#[test]
fn other_peers_are_tried_if_the_supposed_leader_does_not_answer() {
    let mut cluster = TikvCluster::imitation(3, Vec::new());
    // The fault names the follower with the lowest id.
    cluster.nodes.kill(1);
    cluster.inject("get_region old_leader");
    cluster.engine("shop").put(b"k", b"v").unwrap();
}
