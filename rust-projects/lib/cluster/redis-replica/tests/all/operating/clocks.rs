//! Tests of the cluster's time while wall clocks are wrong.

use std::time::Duration;

use raft::NodeId;
use redis_replica::Answer;
use resp::Reply;

use super::settings;
use crate::support::{Cluster, single_reply};

const HOUR_MS: i64 = 3_600_000;

/// Returns a cluster with the key `lock`, which has just got a TTL of one minute.
fn with_lock() -> Cluster {
    let mut cluster = Cluster::new(settings);
    cluster.write(cluster.leader(), "SET lock me EX 60");
    cluster
}

fn set_all_clocks(cluster: &mut Cluster, skew_ms: i64) {
    cluster.skews_ms = (1..=3).map(|node| (node, skew_ms)).collect();
}

fn ttl_ms(cluster: &mut Cluster, key: &str) -> i64 {
    let read = cluster.read(cluster.leader(), &format!("PTTL {key}"));
    match cluster.answer(read) {
        Some(Answer::Replies(replies)) => match replies[..] {
            [Reply::Integer(ms)] => ms,
            _ => panic!("{replies:?}"),
        },
        other => panic!("{other:?}"),
    }
}

/// Returns the skew of a server's wall clock, rounded to seconds.
fn skew_s(cluster: &Cluster, node: NodeId) -> i64 {
    (cluster.servers[&node].clock_skew_ms().unwrap() + 500).div_euclid(1000)
}

/// The cluster delivers messages after up to 10 ms, so the clock of a new leader can differ by that
/// much, plus 1 ms for rounding.
#[track_caller]
fn assert_lock_has(cluster: &mut Cluster, expected_ms: i64) {
    let found_ms = ttl_ms(cluster, "lock");
    assert!(found_ms.abs_diff(expected_ms) <= 11, "{found_ms} ms");
}

#[test]
fn leader_with_a_wrong_clock_transfers_its_leadership() {
    for skew_ms in [HOUR_MS, -HOUR_MS] {
        let mut cluster = with_lock();
        let wrong = cluster.leader();
        cluster.skews_ms.insert(wrong, skew_ms);
        cluster.write(wrong, "SET other value");
        cluster.advance_ms(8000);
        assert_ne!(cluster.leader(), wrong);
        assert_eq!(skew_s(&cluster, wrong), skew_ms / 1000);
        assert_eq!(skew_s(&cluster, cluster.leader()), 0);
        assert_lock_has(&mut cluster, 52_000);
    }
}

#[test]
fn jump_of_all_clocks_changes_only_the_unix_time() {
    for skew_ms in [HOUR_MS, -HOUR_MS] {
        let mut cluster = with_lock();
        let leader = cluster.leader();
        set_all_clocks(&mut cluster, skew_ms);
        cluster.advance_ms(10_000);
        assert_eq!((cluster.leader(), skew_s(&cluster, leader)), (leader, 0));
        assert_lock_has(&mut cluster, 50_000);
        (1..=3).for_each(|node| cluster.restart(node, settings));
        cluster.advance_ms(5000);
        assert_lock_has(&mut cluster, 45_000);
    }
}

#[test]
fn absolute_expiry_follows_the_clocks_of_a_majority() {
    let mut cluster = Cluster::new(settings);
    let set = format!("SET key value PXAT {}", cluster.now.wall_ms + 60_000);
    cluster.write(cluster.leader(), &set);
    for (node, exists) in [(1, true), (2, false)] {
        cluster.skews_ms.insert(node, HOUR_MS);
        cluster.advance_ms(9000);
        assert_eq!(ttl_ms(&mut cluster, "key") > 0, exists);
    }
}

#[test]
fn restarted_cluster_ignores_one_wrong_clock() {
    for wrong in 1..=3 {
        for skew_ms in [HOUR_MS, -HOUR_MS] {
            let mut cluster = with_lock();
            cluster.skews_ms.insert(wrong, skew_ms);
            cluster.now.wall_ms += 20_000;
            (1..=3).for_each(|node| cluster.restart(node, settings));
            cluster.advance_ms(4000);
            assert_lock_has(&mut cluster, 36_000);
        }
    }
}

#[test]
fn idle_cluster_does_not_return_an_expired_key() {
    let mut cluster = Cluster::new(settings);
    for node in 1..=3 {
        cluster.write(node, "SET key value PX 5");
        cluster.advance_ms(20);
        let read = cluster.read(node, "GET key");
        assert_eq!(cluster.answer(read), Some(single_reply(Reply::Null)));
    }
}

#[test]
fn key_does_not_expire_while_its_renewal_is_uncommitted() {
    let mut cluster = Cluster::new(settings);
    let leader = cluster.leader();
    cluster.write(leader, "SET key value PX 15");
    cluster.advance_ms(10);
    (1..=3).for_each(|node| cluster.hold_disk(node));
    cluster.write(leader, "PERSIST key");
    cluster.advance_ms(20);
    let read = cluster.read(leader, "GET key");
    (1..=3).for_each(|node| cluster.release_disk(node));
    assert_eq!(
        cluster.answer(read),
        Some(single_reply(Reply::bulk("value")))
    );
}

#[test]
fn one_fast_monotonic_clock_does_not_shorten_ttls() {
    for fast in 1..=3 {
        let mut cluster = with_lock();
        for _ in 0..100 {
            *cluster.gained.entry(fast).or_default() += Duration::from_millis(8);
            cluster.write(fast, "SET other value");
            cluster.advance_ms(100);
        }
        cluster.advance_ms(2000);
        assert_lock_has(&mut cluster, 48_000);
    }
}

#[test]
fn restart_with_clocks_set_back_does_not_reset_ttls() {
    let mut cluster = with_lock();
    // The leader saves the time every five seconds after the last check of the hashes.
    cluster.advance_ms(13_000);
    set_all_clocks(&mut cluster, -HOUR_MS);
    (1..=3).for_each(|node| cluster.restart(node, settings));
    cluster.advance_ms(2000);
    assert!((45_000..=50_000).contains(&ttl_ms(&mut cluster, "lock")));
}

#[test]
fn deleted_key_does_not_return_when_clocks_are_set_back() {
    let mut cluster = Cluster::new(|settings| settings.expiry_interval = Duration::from_secs(3600));
    let leader = cluster.leader();
    cluster.write(
        leader,
        &format!("SET key value PXAT {}", cluster.now.wall_ms + 50),
    );
    cluster.advance_ms(100);
    cluster.write(leader, "DEL key");
    set_all_clocks(&mut cluster, -HOUR_MS);
    cluster.advance_ms(9000);
    assert_eq!(ttl_ms(&mut cluster, "key"), -2);
}

/// Returns a cluster with `count` keys that have expired but are still stored.
fn with_expired_keys(count: usize) -> Cluster {
    let mut cluster = Cluster::new(rare_expiry);
    let at_ms = cluster.now.wall_ms + 50;
    let sets: Vec<_> = (0..count)
        .map(|key| format!("SET {key} value PXAT {at_ms}"))
        .collect();
    let sets: Vec<_> = sets.iter().map(String::as_str).collect();
    cluster.writes(cluster.leader(), &sets);
    cluster.advance_ms(100);
    cluster.write(cluster.leader(), "SET other value");
    cluster
}

fn rare_expiry(settings: &mut replica::Settings) {
    settings.expiry_interval = Duration::from_secs(20);
}

#[test]
fn expired_keys_stay_gone_when_clocks_are_set_back() {
    for (count, restarts) in [(1, false), (1, true), (2500, false), (2500, true)] {
        let mut cluster = with_expired_keys(count);
        set_all_clocks(&mut cluster, -HOUR_MS);
        if restarts {
            (1..=3).for_each(|node| cluster.restart(node, rare_expiry));
        }
        cluster.advance_ms(30_000);
        assert_eq!(skew_s(&cluster, 1), 0);
        assert_eq!(cluster.read_stale(1, "DBSIZE"), Reply::Integer(1));
    }
}

#[test]
fn thousands_of_expired_keys_are_removed_in_one_cleanup() {
    let mut cluster = with_expired_keys(2500);
    cluster.advance_ms(21_000);
    let stored = cluster.servers[&1].machine().engine().latest();
    let next = commands::keyspace::next_expiry(stored, Default::default());
    assert_eq!(next.unwrap(), None);
}
