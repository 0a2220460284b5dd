//! Tests of a replica's limits: requests beyond a limit are refused as busy, and have no effect.

mod space;

use std::time::Duration;

use raft::{NodeId, Refused};
use redis_replica::Answer;
use replica::{Client, Event, WINDOW};
use resp::Reply;
use storage::WriteStall;

use crate::support::{Cluster, READ_THREADS, command, single_reply};

const BUSY: Option<Answer> = Some(Answer::Refused(Refused::Busy));

/// Returns a SET command whose value has `bytes` bytes.
fn set(bytes: usize) -> String {
    format!("SET large {}", "x".repeat(bytes))
}

fn assert_count(cluster: &mut Cluster, expected: &str) {
    cluster.advance_ms(1000);
    let node = cluster.leader();
    let read = cluster.read(node, "GET count");
    cluster.advance_ms(1000);
    assert_eq!(
        cluster.answer(read),
        Some(single_reply(Reply::bulk(expected.to_owned())))
    );
}

fn applied(cluster: &mut Cluster, client: Client) -> bool {
    matches!(cluster.answer(client), Some(Answer::Replies(_)))
}

fn stall(cluster: &Cluster, node: NodeId, is_urgent: bool) {
    let delay = Duration::from_millis(10);
    cluster.engines[&node].set_write_stall(Some(WriteStall { delay, is_urgent }));
}

#[test]
fn write_stall_of_the_leader_delays_only_writes() {
    let mut cluster = Cluster::new(|_| {});
    let leader = cluster.leader();
    let follower = cluster.follower();
    cluster.writes(leader, &["SET count 1", "SET lease 1 PX 1500"]);

    stall(&cluster, leader, false);
    let writes = [leader, follower].map(|node| cluster.write(node, "INCR count"));
    // The writes outlast their usual timeout.
    cluster.advance_ms(8000);
    for node in [leader, follower] {
        // The read of an expired key needs a log entry.
        for (command, expected) in [("GET count", Reply::bulk("1")), ("GET lease", Reply::Null)] {
            let read = cluster.read(node, command);
            assert_eq!(cluster.answer(read), Some(single_reply(expected)));
        }
    }
    assert_eq!(cluster.leader(), leader);

    cluster.engines[&leader].set_write_stall(None);
    cluster.advance_ms(100);
    assert!(writes.iter().all(|&write| applied(&mut cluster, write)));
    assert_count(&mut cluster, "3");
}

#[test]
fn follower_without_memory_takes_entries_later() {
    let mut cluster = Cluster::new(|_| {});
    let leader = cluster.leader();
    let follower = cluster.follower();
    let term = cluster.server(leader).core().hard_state().term;
    let mut count_after_write = |is_urgent| {
        stall(&cluster, follower, is_urgent);
        let write = cluster.write(leader, "INCR count");
        cluster.advance_ms(2000);
        assert!(applied(&mut cluster, write));
        cluster.read_stale(follower, "GET count")
    };

    assert_eq!(count_after_write(false), Reply::bulk("1"));
    assert_eq!(count_after_write(true), Reply::bulk("1"));
    assert_eq!(count_after_write(false), Reply::bulk("3"));
    assert_eq!(cluster.server(follower).core().hard_state().term, term);
}

#[test]
fn requests_wait_at_the_uncommitted_bytes_limit() {
    let mut cluster = Cluster::new(|settings| settings.raft.max_uncommitted_bytes = 1000);
    let leader = cluster.leader();
    let follower = cluster.follower();
    for node in 1..=3 {
        cluster.hold_disk(node);
    }

    let large = cluster.write(leader, &set(2000));
    assert_eq!(cluster.answer(large), None);
    let last_index = cluster.server(leader).core().last().index;
    let small = cluster.write(leader, "INCR count");
    assert_eq!(cluster.answer(small), None);
    let forwarded = cluster.write(follower, "INCR count");
    assert_eq!(cluster.answer(forwarded), None);
    assert_eq!(cluster.server(leader).core().last().index, last_index);

    for node in 1..=3 {
        cluster.release_disk(node);
    }
    cluster.advance_ms(1000);
    for request in [large, small, forwarded] {
        assert!(applied(&mut cluster, request));
    }
    assert_count(&mut cluster, "2");
}

#[test]
fn requests_are_refused_at_the_unapplied_entries_limit() {
    let mut cluster = Cluster::new(|settings| settings.max_unapplied_entries = 3);
    let leader = cluster.leader();
    cluster.hold_disk(leader);
    let waiting: Vec<_> = (0..4)
        .map(|_| cluster.write(leader, "INCR count"))
        .collect();
    let core = cluster.servers[&leader].core();
    assert_eq!(core.committed() - core.applied(), 4, "by the others");

    let refused = cluster.write(leader, "INCR count");
    assert_eq!(cluster.answer(refused), BUSY);
    let forwarded = cluster.write(cluster.follower(), "INCR count");
    assert_eq!(cluster.answer(forwarded), BUSY);

    cluster.release_disk(leader);
    for client in waiting {
        assert!(applied(&mut cluster, client));
    }
    assert_count(&mut cluster, "4");
}

#[test]
fn requests_are_refused_at_the_unapplied_bytes_limit() {
    let mut cluster = Cluster::new(|settings| settings.max_unapplied_bytes = 1000);
    let leader = cluster.leader();
    cluster.hold_disk(leader);
    let small = cluster.write(leader, "INCR count");
    let large = cluster.write(leader, &set(2000));
    let refused = cluster.write(leader, "INCR count");
    assert_eq!(cluster.answer(refused), BUSY);
    cluster.release_disk(leader);
    assert!(applied(&mut cluster, small) && applied(&mut cluster, large));
    assert_count(&mut cluster, "1");
}

#[test]
fn follower_with_a_slow_disk_is_busy_while_the_leader_serves() {
    let mut cluster = Cluster::new(|settings| settings.max_unapplied_entries = 3);
    let leader = cluster.leader();
    let follower = cluster.follower();
    cluster.hold_disk(follower);
    for _ in 0..6 {
        let done = cluster.write(leader, "INCR count");
        assert!(applied(&mut cluster, done));
    }
    let refused = cluster.write(follower, "INCR count");
    assert_eq!(cluster.answer(refused), BUSY);
    cluster.release_disk(follower);
    assert_count(&mut cluster, "6");
}

#[test]
fn number_of_unanswered_requests_is_limited() {
    let mut cluster = Cluster::new(|_| {});
    let leader = cluster.leader();
    let follower = cluster.follower();
    cluster.cut_off.insert(follower);
    cluster.advance_ms(1000);

    let window = usize::try_from(WINDOW).unwrap();
    let mut clients = cluster.writes(follower, &vec!["INCR count"; window + 3]);
    let refused = clients.split_off(window);
    for client in refused {
        assert_eq!(cluster.answer(client), BUSY);
    }
    assert_eq!(
        cluster.answer(clients[0]),
        None,
        "the request must wait until there is a leader"
    );

    cluster.cut_off.clear();
    cluster.advance_ms(2000);
    assert!(
        clients
            .into_iter()
            .all(|client| applied(&mut cluster, client))
    );
    assert_eq!(cluster.leader(), leader, "the leader must not have changed");
    assert_count(&mut cluster, &WINDOW.to_string());
}

#[test]
fn committed_entries_are_applied_over_several_steps() {
    let mut cluster = Cluster::new(|settings| settings.apply_bytes = 1);
    let leader = cluster.leader();
    cluster.hold_disk(leader);
    let clients = cluster.writes(leader, &["INCR count"; 5]);
    cluster.release_disk(leader);

    let server = &cluster.servers[&leader];
    let handed_out = server.core().applied();
    let applied = server.machine().applied().index;
    assert_eq!(handed_out - applied, 4);
    assert_eq!(
        server.deadline(),
        Some(cluster.now.time),
        "the server must ask for another step at once"
    );

    for _ in 0..4 {
        cluster.step(leader, Event::Tick);
    }
    for (client, count) in clients.into_iter().zip(1..) {
        assert_eq!(
            cluster.answer(client),
            Some(single_reply(Reply::Integer(count)))
        );
    }
}

#[test]
fn entries_from_before_a_restart_count_for_the_log_limit() {
    let limits = |settings: &mut replica::Settings| {
        settings.flush_bytes = 5000;
        settings.compact_bytes = 10_000;
        settings.keep_bytes = 100;
    };
    let mut cluster = Cluster::with_members(1, 1..=1, limits);
    cluster.write(1, &set(6000));
    assert_eq!(cluster.servers[&1].core().compacted().index, 0);
    cluster.restart(1, limits);
    cluster.advance_ms(2000);
    cluster.write(1, &set(6000));
    assert!(cluster.servers[&1].core().compacted().index > 0);
}

#[test]
fn follower_repeats_large_writes_later_than_small_ones() {
    for (bytes, earliest_ms) in [(10, 400), (1 << 20, 2400)] {
        let mut cluster = Cluster::new(|_| {});
        let follower = cluster.follower();
        cluster.cut_off.insert(follower);
        let write = cluster.write(follower, &set(bytes));
        cluster.cut_off.clear();
        cluster.advance_ms(earliest_ms);
        assert_eq!(cluster.answer(write), None, "{bytes} bytes");
        cluster.advance_ms(200);
        assert!(applied(&mut cluster, write), "{bytes} bytes");
    }
}

#[test]
fn slow_write_through_a_follower_is_in_the_log_once() {
    let mut cluster = Cluster::new(|_| {});
    let leader = cluster.leader();
    let follower = cluster.follower();
    let large_entries = |cluster: &Cluster| {
        let entries = cluster.servers[&leader].core().entries();
        entries.filter(|entry| entry.size() > 2000).count()
    };
    cluster.hold_disk(follower);
    let write = cluster.write(follower, &set(2000));
    cluster.advance_ms(2000);
    assert_eq!(cluster.answer(write), None);
    cluster.release_disk(follower);
    assert!(applied(&mut cluster, write));
    assert_eq!(large_entries(&cluster), 1);
}

#[test]
fn expiry_keeps_up_with_writes_if_commits_are_slow() {
    let mut cluster = Cluster::new(|_| {});
    cluster.latency = std::time::Duration::from_millis(50);
    let leader = cluster.leader();
    // One log entry removes 32 keys of this length.
    for round in 0..15 {
        let sets = (0..200).map(|n| format!("SET {round:02}{n:04094} 1 PX 1"));
        let sets: Vec<_> = sets.collect();
        cluster.writes(leader, &sets.iter().map(String::as_str).collect::<Vec<_>>());
        cluster.advance_ms(100);
    }
    let count = cluster.read_stale(leader, "DBSIZE");
    assert!(matches!(count, Reply::Integer(..1000)), "{count:?}");
}

#[test]
fn long_reads_run_as_tasks_and_are_answered_in_parts() {
    let mut cluster = Cluster::with_members(1, 1..=1, |_| {});
    cluster.write(1, "SETRANGE large 2000000 x");
    cluster.tasks = Some(Vec::new());
    let reader = 1000;
    cluster
        .server(1)
        .prepare_read(reader, vec![command("GET large"); 3]);
    cluster.step(1, Event::Read(vec![reader]));

    // Short requests overtake the long read, which still sees the deleted value.
    let short = [
        cluster.write(1, "DEL large"),
        cluster.read(1, "EXISTS large"),
    ];
    assert_eq!(
        short.map(|client| cluster.reply(client)),
        [1, 0].map(Reply::Integer)
    );
    assert_eq!(cluster.answer(reader), None);

    cluster.release_tasks();
    assert!(matches!(cluster.reply(reader), Reply::Bulk(value) if value.len() == 2_000_001));
}

#[test]
fn long_read_that_has_waited_too_long_is_refused() {
    let mut cluster = Cluster::with_members(1, 1..=1, |_| {});
    cluster.write(1, "SETRANGE large 2000000 x");
    cluster.tasks = Some(Vec::new());
    let reads = [(); READ_THREADS + 1].map(|()| cluster.read(1, "GET large"));
    cluster.advance_ms(6000);
    assert_eq!(cluster.answer(reads[READ_THREADS]), BUSY);
}

#[test]
fn only_large_replies_wait_for_the_end_of_a_pause() {
    let mut cluster = Cluster::with_members(1, 1..=1, |_| {});
    cluster.write(1, "SETRANGE large 99999 x");
    cluster.server(1).pause_long_reads(true);
    let [large, small] = ["GET large", "STRLEN large"].map(|words| cluster.read(1, words));
    assert_eq!(cluster.reply(small), Reply::Integer(100_000));
    cluster.advance_ms(6000);
    assert_eq!(cluster.answer(large), None);

    cluster.server(1).pause_long_reads(false);
    cluster.advance_ms(10);
    assert!(matches!(cluster.reply(large), Reply::Bulk(_)));
}
