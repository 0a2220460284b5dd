//! Tests of stale reads. A server answers them at once from the state that it has applied, even if
//! it cannot reach the other servers.

use std::time::Duration;

use redis_replica::Answer;
use resp::Reply;

use crate::support::{Cluster, single_reply};

#[test]
fn isolated_follower_answers_stale_but_not_linearizable_reads() {
    let mut cluster = Cluster::new(|_| {});
    let leader = cluster.leader();
    let follower = cluster.follower();
    let done = cluster.write(leader, "SET key old");
    cluster.advance_ms(100);
    assert_eq!(cluster.answer(done), Some(single_reply(Reply::OK)));
    cluster.cut_off.insert(follower);
    let done = cluster.write(leader, "SET key new");
    cluster.advance_ms(1000);
    assert_eq!(cluster.answer(done), Some(single_reply(Reply::OK)));

    let linearizable = cluster.read(follower, "GET key");
    assert_eq!(cluster.read_stale(follower, "GET key"), Reply::bulk("old"));
    assert_eq!(cluster.read_stale(leader, "GET key"), Reply::bulk("new"));
    cluster.advance_ms(1000);
    assert_eq!(
        cluster.answer(linearizable),
        None,
        "the linearizable read must wait until there is a leader"
    );
    cluster.advance_ms(10_000);
    assert_eq!(cluster.answer(linearizable), Some(Answer::NoLeader));

    let linearizable = cluster.read(follower, "GET key");
    cluster.cut_off.clear();
    cluster.advance_ms(1000);
    assert_eq!(
        cluster.answer(linearizable),
        Some(single_reply(Reply::bulk("new"))),
        "the linearizable read must return the new value"
    );
    assert_eq!(cluster.read_stale(follower, "GET key"), Reply::bulk("new"));
}

#[test]
fn key_expires_for_stale_reads_without_a_leader() {
    let mut cluster = Cluster::new(|_| {});
    let leader = cluster.leader();
    let follower = cluster.follower();
    cluster.write(leader, "SET key value PX 1000");
    cluster.advance_ms(500);
    assert_eq!(
        cluster.read_stale(follower, "GET key"),
        Reply::bulk("value")
    );
    cluster.cut_off.insert(follower);
    cluster.advance_ms(510);
    assert_eq!(cluster.read_stale(follower, "GET key"), Reply::Null);
}

#[test]
fn stale_read_sees_earlier_writes_sent_to_the_same_server() {
    let mut cluster = Cluster::new(|_| {});
    let follower = cluster.follower();
    for count in 1..=20 {
        let done = cluster.write(follower, "INCR count");
        cluster.advance_ms(100);
        assert_eq!(
            cluster.answer(done),
            Some(single_reply(Reply::Integer(count)))
        );
        let seen = cluster.read_stale(follower, "GET count");
        assert_eq!(seen, Reply::bulk(count.to_string()));
    }
}

#[test]
fn linearizable_reads_succeed_on_a_slow_network() {
    let mut cluster = Cluster::new(|settings| settings.retry = Duration::from_millis(50));
    let leader = cluster.leader();
    let follower = cluster.follower();
    cluster.write(leader, "SET key value");
    cluster.latency = Duration::from_millis(40);
    let reads = [leader, follower].map(|node| cluster.read(node, "GET key"));
    cluster.advance_ms(1000);
    for read in reads {
        assert_eq!(
            cluster.answer(read),
            Some(single_reply(Reply::bulk("value")))
        );
    }
}
