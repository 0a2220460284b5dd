//! Writes that follow an uncommitted one of the same connection.

use redis_replica::{Answer, encode};
use replica::Client;
use resp::Reply;

use crate::support::{Cluster, command};

fn is_refused(cluster: &mut Cluster, client: Client) -> bool {
    matches!(cluster.answer(client), Some(Answer::Refused(_)))
}

#[test]
fn successors_enter_the_log_before_the_first_commit() {
    let mut cluster = Cluster::new(|_| {});
    let leader = cluster.leader();
    let last = cluster.servers[&leader].core().last().index;
    (1..=3).for_each(|node| cluster.hold_disk(node));

    let first = cluster.write(leader, "INCR n");
    let second = cluster.write_after(leader, "SETNX n 9", first);
    let third = cluster.write_after(leader, "INCR n", second);
    assert_eq!(cluster.servers[&leader].core().last().index, last + 3);

    (1..=3).for_each(|node| cluster.release_disk(node));
    let replies = [first, second, third].map(|client| cluster.reply(client));
    assert_eq!(replies, [1, 0, 2].map(Reply::Integer));
}

#[test]
fn successor_needs_the_whole_earlier_request_in_the_log() {
    let mut cluster = Cluster::new(|_| {});
    let (leader, follower) = (cluster.leader(), cluster.follower());

    // The job ends after the large write, so the connection must send the INCR again.
    let large = format!("APPEND large {}", "x".repeat(5_000_001));
    let group = [command(&large), command("INCR n")];
    let partial = cluster.request(leader, encode(&group));
    assert_eq!(cluster.reply(partial), Reply::Integer(5_000_001));
    let without_entry = cluster.write(leader, "DEL absent");
    let forwarded = cluster.write(follower, "SET key value");

    for (node, after) in [
        (leader, partial),
        (leader, without_entry),
        (follower, forwarded),
    ] {
        let successor = cluster.write_after(node, "INCR n", after);
        let next = cluster.write_after(node, "INCR n", successor);
        assert!(is_refused(&mut cluster, successor) && is_refused(&mut cluster, next));
    }
    assert_eq!(cluster.read_stale(leader, "GET n"), Reply::Null);
}

#[test]
fn successor_is_not_repeated_after_a_change_of_the_leader() {
    // The next leader has this number of the old one's three entries.
    for replicated in 0..=3 {
        let mut cluster = Cluster::new(|_| {});
        let old = cluster.leader();
        (1..=3).for_each(|node| cluster.hold_disk(node));

        let mut clients = Vec::new();
        for number in 0..3 {
            cluster
                .cut_off
                .extend((number >= replicated).then_some(old));
            clients.push(match clients.last() {
                None => cluster.write(old, "INCR n"),
                Some(&after) => cluster.write_after(old, "INCR n", after),
            });
        }
        cluster.cut_off.insert(old);
        (1..=3).for_each(|node| cluster.release_disk(node));
        cluster.advance_ms(1500);
        cluster.cut_off.clear();
        cluster.advance_ms(1500);
        assert_ne!(cluster.leader(), old);

        // Only the first request is repeated.
        let executed = replicated.max(1);
        for (count, client) in (1..).zip(clients) {
            if count <= executed {
                assert_eq!(cluster.reply(client), Reply::Integer(count));
            } else {
                assert!(is_refused(&mut cluster, client), "{replicated}: {count}");
            }
        }
        assert_eq!(
            cluster.read_stale(old, "GET n"),
            Reply::bulk(executed.to_string())
        );
    }
}
