//! Tests that a queue does not read the tombstones of its finished work.
//!
//! A scan that passes a deleted key also meets a lock on it. So these tests lock deleted keys, and
//! expect that commands still succeed.

use std::collections::BTreeSet;

use bytes::Bytes;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use storage_tikv::TikvEngine;

use super::imitation::{lock_for_good, start_with_regions};
use super::*;

/// Returns the engine keys of the records of all large collections in database 0.
fn records(engine: &TikvEngine) -> BTreeSet<Bytes> {
    let keys = engine.scan_keys(&KeyRange::prefix(&[0xd0]), Direction::Forward);
    keys.map(Result::unwrap).collect()
}

/// Runs `command` in one script, for each `n` from `first` to `last`.
fn repeat(client: &mut Client<TcpStream>, first: u32, last: u32, command: &str) {
    let script = format!("for n = {first}, {last} do redis.call({command}) end");
    assert_eq!(call(client, &["EVAL", &script, "0"]), Reply::Null);
}

/// Locks those of the `earlier` records that no longer exist.
async fn lock_deleted(cluster: &TikvCluster, engine: &TikvEngine, earlier: &BTreeSet<Bytes>) {
    let existing = records(engine);
    let deleted = Vec::from_iter(earlier.difference(&existing).map(AsRef::as_ref));
    lock_for_good(cluster, engine, &deleted).await;
}

fn assert_replies(client: &mut Client<TcpStream>, requests: &[&str]) {
    for request in requests {
        let reply = pipeline(client, &[request]).unwrap();
        assert!(!matches!(reply, Reply::Error(_)), "{request}: {reply:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn ends_of_a_sorted_set_are_read_without_their_tombstones() {
    for size in [200, 3000] {
        let (cluster, engine) = start_with_regions(&[]);
        let (_server, port) = server(&cluster);
        let client = &mut connect(port);
        repeat(client, 1, size, "'ZADD', 'z', n, n");
        let earlier = records(&engine);

        repeat(client, 1, 20, "'ZPOPMIN', 'z'");
        let has_several_buckets = size > 1000;
        if has_several_buckets {
            repeat(client, 1, 20, "'ZPOPMAX', 'z'");
        }
        lock_deleted(&cluster, &engine, &earlier).await;
        assert_replies(
            client,
            &[
                "ZRANGE z 0 0",
                "ZRANGEBYSCORE z -inf 30 LIMIT 0 1",
                "ZCOUNT z -inf 30",
                "ZRANK z 25",
                "ZPOPMIN z",
                "ZREMRANGEBYSCORE z 0 30",
                "ZREMRANGEBYRANK z 0 3",
            ],
        );

        if has_several_buckets {
            assert_replies(client, &["ZREVRANGE z 0 0", "ZPOPMAX z"]);
        }
    }
}

/// A small set has tombstones between its members too, so it must move away from them.
#[tokio::test(flavor = "multi_thread")]
async fn small_collection_that_changes_often_leaves_its_tombstones_behind() {
    let (cluster, engine) = start_with_regions(&[]);
    let (_server, port) = server(&cluster);
    let client = &mut connect(port);
    let long = "x".repeat(200);
    repeat(client, 1, 200, &format!("'SADD', 's', n .. '{long}'"));
    let earlier = records(&engine);

    for _ in 0..5 {
        repeat(client, 1, 200, &format!("'SREM', 's', n % 100 .. '{long}'"));
        repeat(client, 1, 200, &format!("'SADD', 's', n % 100 .. '{long}'"));
    }
    until("the old records are reclaimed", || {
        records(&engine).is_disjoint(&earlier).then_some(())
    });

    lock_deleted(&cluster, &engine, &earlier).await;
    let Reply::Array(members) = call(client, &["SMEMBERS", "s"]) else {
        panic!("SMEMBERS has failed");
    };
    assert_eq!(members.len(), 201);
}

/// The set grows to several buckets and shrinks to one. The node's own Redis port reads it without
/// segments.
#[test]
fn sorted_set_that_is_consumed_at_both_ends_matches_a_node() {
    let (cluster, engine) = start_with_regions(&[]);
    let (_server, port) = server(&cluster);
    let mut clients = [port, cluster.nodes.port(1)].map(connect);
    let mut random = StdRng::seed_from_u64(1);

    for round in 0..100 {
        let added = if round < 25 { 100 } else { 3 };
        let mut score = || round * 4 + random.random_range(0..400);
        let members = String::from_iter((0..added).map(|n| format!(" {} m{round}-{n}", score())));
        let [low, high] = [score() - 300, score()];
        let rank = random.random_range(0..600);
        let count = random.random_range(1..25);

        for request in [
            format!("ZADD z{members}"),
            format!("ZPOPMIN z {count}"),
            format!("ZPOPMAX z {count}"),
            format!("ZRANGE z {rank} {}", rank + count),
            format!("ZREVRANGE z {rank} {}", rank + count),
            format!("ZRANGEBYSCORE z {low} {high} LIMIT 0 {count}"),
            format!("ZREVRANGEBYSCORE z {high} {low}"),
            format!("ZCOUNT z {low} {high}"),
            format!("ZREMRANGEBYRANK z {rank} {rank}"),
        ] {
            let [ours, node] = clients.each_mut().map(|it| pipeline(it, &[&request]));
            assert_eq!(ours, node, "round {round}: {request}");
        }
    }
    assert_eq!(
        commands::integrity::check(&engine.view().unwrap()).unwrap(),
        []
    );
}
