//! Writes that change nothing, which the leader answers like reads.

use resp::Reply;

use crate::support::Cluster;

fn last_index(cluster: &Cluster) -> raft::Index {
    cluster.servers[&cluster.leader()].core().last().index
}

#[test]
fn write_that_changes_nothing_waits_for_no_disk() {
    let mut cluster = Cluster::new(|_| {});
    let last = last_index(&cluster);
    (1..=3).for_each(|node| cluster.hold_disk(node));

    let client = cluster.write(cluster.leader(), "DEL absent");
    assert_eq!(cluster.reply(client), Reply::Integer(0));
    assert_eq!(last_index(&cluster), last);
}

#[test]
fn reply_waits_for_the_writes_that_it_has_seen() {
    let mut cluster = Cluster::new(|_| {});
    let leader = cluster.leader();
    (1..=3).for_each(|node| cluster.hold_disk(node));

    cluster.write(leader, "SET lock first");
    let client = cluster.write(leader, "SETNX lock second");
    assert_eq!(cluster.answer(client), None);
    (1..=3).for_each(|node| cluster.release_disk(node));
    assert_eq!(cluster.reply(client), Reply::Integer(0));
}

#[test]
fn deposed_leader_asks_the_next_one_instead() {
    let mut cluster = Cluster::new(|_| {});
    let old = cluster.leader();
    cluster.cut_off.insert(old);
    let client = cluster.write(old, "DEL key");
    cluster.advance_ms(1500);
    assert_eq!(cluster.answer(client), None);

    cluster.write(cluster.leader(), "SET key value");
    cluster.cut_off.clear();
    cluster.advance_ms(1500);
    assert_eq!(cluster.reply(client), Reply::Integer(1));
}

#[test]
fn reply_that_depends_on_an_expiry_puts_its_time_into_the_log() {
    let mut cluster = Cluster::new(|_| {});
    let leader = cluster.leader();
    cluster.write(leader, "SET key value PX 1");
    cluster.now.time += std::time::Duration::from_millis(2);
    let last = last_index(&cluster);

    let client = cluster.write(leader, "SET key other XX");
    assert_eq!(cluster.reply(client), Reply::Null);
    assert!(last_index(&cluster) > last);
}
