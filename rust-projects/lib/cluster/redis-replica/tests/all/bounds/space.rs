//! Tests with full disks.

use std::path::Path;
use std::sync::Arc;

use commands::eviction::{MemoryLimit, Policy};
use raft::{Configuration, NodeId, Refused};
use redis_replica::Answer;
use replica::{AdminCommand, Changes, Event, Recovered, Replica, Settings, Space};
use resp::Reply;
use storage::file::fault::FaultFs;
use storage::kvs::{LogEngine, Options};
use storage::{Batch, Direction, KeyRange};

use super::set;
use crate::support::{Cluster, next_node, single_reply, transaction, with_redis};

const FULL: Option<Answer> = Some(Answer::Refused(Refused::DiskFull));
const AMPLE_BYTES: u64 = 1 << 40;

/// Tells `nodes` that their disks have `available` bytes.
fn report_free_space(cluster: &mut Cluster, nodes: &[NodeId], available: u64) {
    let space = Space {
        available,
        reserved: 4000,
        reserved_for_deletions: 2000,
        reserved_for_consumers: 1000,
        data_bytes: 0,
        log_bytes: 2 << 20,
    };
    for &node in nodes {
        cluster.step(node, Event::Space(space));
    }
    cluster.advance_ms(100);
}

fn write(cluster: &mut Cluster, node: NodeId, words: &str) -> Option<Answer> {
    let client = cluster.write(node, words);
    cluster.advance_ms(100);
    cluster.answer(client)
}

#[test]
fn full_disks_refuse_values_but_accept_deletions() {
    let mut cluster = Cluster::new(|_| {});
    let leader = cluster.leader();
    let follower = cluster.follower();
    write(&mut cluster, leader, &set(5000));

    report_free_space(&mut cluster, &[1, 2, 3], 8000);
    assert_eq!(write(&mut cluster, leader, &set(5000)), FULL);
    assert_eq!(write(&mut cluster, follower, "SETRANGE key 3000 x"), FULL);

    report_free_space(&mut cluster, &[1, 2, 3], 0);
    assert_eq!(
        write(&mut cluster, follower, "DEL large"),
        Some(single_reply(Reply::Integer(1)))
    );
    assert_eq!(
        write(&mut cluster, leader, "FLUSHALL"),
        Some(single_reply(Reply::OK))
    );
    assert_eq!(cluster.leader(), leader);

    report_free_space(&mut cluster, &[1, 2, 3], 1 << 20);
    assert_eq!(
        write(&mut cluster, follower, &set(5000)),
        Some(single_reply(Reply::OK))
    );
}

#[test]
fn full_disks_let_a_queue_shrink_but_not_grow() {
    let mut cluster = Cluster::new(|_| {});
    let follower = cluster.follower();
    write(&mut cluster, follower, "RPUSH queue a b");
    report_free_space(&mut cluster, &[1, 2, 3], 0);
    assert_eq!(write(&mut cluster, follower, "RPUSH queue c"), FULL);
    let popped = write(&mut cluster, follower, "LPOP queue");
    assert_eq!(popped, Some(single_reply(Reply::bulk("a"))));
}

#[test]
fn deletions_keep_their_share_when_consumers_have_used_theirs() {
    let mut cluster = Cluster::with_members(1, 1..=1, |_| {});
    let elements = format!(" {:0500}", 0).repeat(100);
    write(&mut cluster, 1, &format!("RPUSH log{elements}"));
    let capped_push = |cluster: &mut Cluster, reserved_for_consumers| {
        let space = Space {
            reserved: 200_000,
            reserved_for_deletions: 100_000,
            reserved_for_consumers,
            ..Space::default()
        };
        cluster.step(1, Event::Space(space));
        let push = format!("LPUSH log {:0600}", 1);
        let request = transaction(&[&push, "LTRIM log 0 99"], Vec::new());
        cluster.ask(|client| Event::Write(vec![(client, request)]))
    };

    assert_ne!(Some(capped_push(&mut cluster, 50_000)), FULL);
    assert_eq!(Some(capped_push(&mut cluster, 0)), FULL);

    assert_eq!(
        write(&mut cluster, 1, "LTRIM log 0 89"),
        Some(single_reply(Reply::OK))
    );
    assert_eq!(
        write(&mut cluster, 1, "DEL log"),
        Some(single_reply(Reply::Integer(1)))
    );
}

#[test]
fn consumers_need_their_share_on_a_majority() {
    let mut cluster = Cluster::new(|_| {});
    let leader = cluster.leader();
    write(&mut cluster, leader, "RPUSH waiting a b");

    report_free_space(&mut cluster, &[leader], AMPLE_BYTES);
    let without_share = Space {
        reserved: 4000,
        reserved_for_deletions: 2000,
        ..Space::default()
    };
    for follower in (1..=3).filter(|&node| node != leader) {
        cluster.step(follower, Event::Space(without_share));
    }
    cluster.advance_ms(100);

    assert_eq!(
        write(&mut cluster, leader, "RPOPLPUSH waiting active"),
        FULL
    );
    let popped = write(&mut cluster, leader, "LPOP waiting");
    assert_eq!(popped, Some(single_reply(Reply::bulk("a"))));
}

#[test]
fn full_disks_accept_changes_that_are_marked_as_freeing_space() {
    for frees_space in [false, true] {
        let mut cluster = Cluster::new(|_| {});
        let Answer::Leads(lead) = cluster.ask(Event::ConfirmLeadership) else {
            panic!("there is no leader");
        };
        let term = lead.term;
        let server = &cluster.servers[&cluster.leader()];
        let epoch = server.machine().epoch();
        report_free_space(&mut cluster, &[1, 2, 3], 0);

        let mut batch = Batch::new();
        batch.put("write", "rollback");
        let changes = Changes {
            term,
            epoch,
            batch,
            frees_space,
        };
        match cluster.ask(|client| Event::Changes(vec![(client, changes)])) {
            Answer::Done(_) => assert!(frees_space),
            answer => assert_eq!((Some(answer), frees_space), (FULL, false)),
        }
    }
}

#[test]
fn writes_need_disk_space_on_a_majority() {
    let mut cluster = Cluster::new(|_| {});
    let leader = cluster.leader();
    let full = cluster.follower();
    report_free_space(&mut cluster, &[leader], AMPLE_BYTES);
    report_free_space(&mut cluster, &[full], 0);
    assert_eq!(
        write(&mut cluster, leader, &set(5000)),
        Some(single_reply(Reply::OK))
    );
    assert_eq!(cluster.read_stale(full, "STRLEN large"), Reply::Integer(0));

    report_free_space(&mut cluster, &[next_node(full)], 0);
    assert_eq!(write(&mut cluster, leader, "SET other 1"), FULL);

    report_free_space(&mut cluster, &[full], AMPLE_BYTES);
    cluster.advance_ms(2000);
    assert_eq!(
        cluster.read_stale(full, "STRLEN large"),
        Reply::Integer(5000)
    );
}

#[test]
fn leader_with_a_full_disk_transfers_its_leadership() {
    let mut cluster = Cluster::new(|_| {});
    let leader = cluster.leader();
    let follower = cluster.follower();
    report_free_space(&mut cluster, &[leader], 0);
    assert_eq!(write(&mut cluster, follower, &set(1)), FULL);
    report_free_space(&mut cluster, &[leader], 0);
    assert_eq!(
        write(&mut cluster, follower, &set(1)),
        Some(single_reply(Reply::OK))
    );
}

#[test]
fn leader_with_a_full_disk_does_not_choose_a_dead_successor() {
    for position in 0..4 {
        let mut cluster = Cluster::with_members(5, 1..=5, |_| {});
        let leader = cluster.leader();
        let dead = (1..=5).filter(|&node| node != leader).nth(position);
        cluster.cut_off.extend(dead);
        cluster.advance_ms(2000);
        report_free_space(&mut cluster, &[leader], 0);
        assert_eq!(write(&mut cluster, leader, &set(1)), FULL);
        report_free_space(&mut cluster, &[leader], 0);
        assert_ne!(cluster.leader(), leader);
    }
}

#[test]
fn entries_for_a_lagging_follower_stay_until_the_disk_is_full() {
    let mut cluster = Cluster::new(|_| {});
    let leader = cluster.leader();
    let follower = cluster.follower();
    let common = cluster.servers[&follower].core().last();
    cluster.cut_off.insert(follower);
    write(&mut cluster, leader, &set(1));
    for _ in 0..30 {
        report_free_space(&mut cluster, &[1, 2, 3], AMPLE_BYTES);
    }
    assert_eq!(cluster.servers[&leader].core().compacted(), common);
    for _ in 0..10 {
        report_free_space(&mut cluster, &[leader], 0);
    }
    assert!(cluster.servers[&leader].core().compacted().index > common.index);
}

/// Returns a cluster of one server, which does not know that its disk has only 50 kB.
fn with_small_disk(change: fn(&mut Settings)) -> (Cluster, FaultFs) {
    with_small_first_disk(1, change)
}

/// Like [`with_small_disk`], but with `size` servers. Only server 1 has the small disk.
fn with_small_first_disk(size: NodeId, change: fn(&mut Settings)) -> (Cluster, FaultFs) {
    let disk = FaultFs::new();
    disk.set_capacity(Some(50_000));
    let options = Options {
        files: Arc::new(disk.clone()),
        background: false,
        ..Options::small()
    };
    let engine = Arc::new(LogEngine::open(Path::new("/state"), options).unwrap());

    let log = Recovered {
        configuration: Configuration::from_voters(1..=size),
        ..Recovered::default()
    };
    let mut settings = Settings::new(1);
    settings.apply_bytes = 1000;
    change(&mut settings);

    let mut cluster = Cluster::with_members(size, 2..=size, |_| {});
    let (replica, _) = Replica::open(settings, engine, log, 1, cluster.now, 1).unwrap();
    cluster.servers.insert(1, with_redis(replica));
    cluster.advance_ms(2000);
    report_free_space(&mut cluster, &[1], AMPLE_BYTES);
    (cluster, disk)
}

#[test]
fn entry_that_does_not_fit_waits_for_space_or_a_deletion() {
    for deletion in [None, Some("DEL large"), Some("FLUSHALL")] {
        let (mut cluster, disk) = with_small_disk(|_| {});
        let client = cluster.write(1, &set(100_000));
        report_free_space(&mut cluster, &[1], AMPLE_BYTES);
        assert_eq!(write(&mut cluster, 1, "SET other 1"), FULL);
        assert_eq!(cluster.answer(client), None);

        match deletion {
            Some(words) => assert_eq!(write(&mut cluster, 1, words), None),
            None => disk.set_capacity(None),
        }
        cluster.advance_ms(2000);
        assert_eq!(cluster.answer(client), Some(single_reply(Reply::OK)));
        let exists = Reply::Integer(deletion.is_none().into());
        assert_eq!(cluster.read_stale(1, "EXISTS large"), exists);
    }
}

#[test]
fn leader_that_cannot_apply_transfers_its_leadership_without_a_refused_write() {
    let (mut cluster, _disk) = with_small_first_disk(3, |_| {});
    cluster.ask(|client| Event::AdminCommand(client, AdminCommand::Transfer(Some(1))));
    cluster.advance_ms(1000);
    assert_eq!(cluster.leader(), 1);
    write(&mut cluster, 1, &set(100_000));
    report_free_space(&mut cluster, &[1, 2, 3], AMPLE_BYTES);
    assert_ne!(cluster.leader(), 1);
}

#[test]
fn copying_an_unapplied_value_needs_free_disk_space() {
    let mut cluster = Cluster::new(|_| {});
    report_free_space(&mut cluster, &[1, 2, 3], 64_000);
    let clients = cluster.writes(cluster.leader(), &[&set(5000), "COPY large other"]);
    assert_eq!(cluster.answer(clients[0]), Some(single_reply(Reply::OK)));
    assert_eq!(cluster.answer(clients[1]), super::BUSY);
}

#[test]
fn deletion_after_a_restart_makes_room_for_an_entry() {
    for deletion in ["DEL large", "FLUSHALL"] {
        let (mut cluster, _) = with_small_disk(|_| {});
        cluster.write(1, &set(100_000));
        cluster.restart(1, |_| {});
        report_free_space(&mut cluster, &[1], AMPLE_BYTES);
        cluster.advance_ms(2000);
        let client = cluster.write(1, deletion);
        cluster.advance_ms(2000);
        assert!(super::applied(&mut cluster, client), "{deletion}");
        assert_eq!(cluster.read_stale(1, "EXISTS large"), Reply::Integer(0));
    }
}

#[test]
fn flushall_frees_space_while_many_entries_wait_for_disk_space() {
    let (mut cluster, _) = with_small_disk(|settings| settings.max_unapplied_entries = 2);
    cluster.writes(1, &[&set(100_000), "DEL a", "DEL b"]);
    let client = cluster.write(1, "FLUSHALL");
    cluster.advance_ms(2000);
    assert_eq!(cluster.answer(client), Some(single_reply(Reply::OK)));
}

#[test]
fn changing_an_expiry_needs_disk_space_for_the_whole_value() {
    let mut cluster = Cluster::new(|_| {});
    let follower = cluster.follower();
    write(&mut cluster, follower, &set(60_000));
    write(&mut cluster, follower, "SET small 1");
    report_free_space(&mut cluster, &[1, 2, 3], 80_000);
    for words in ["EXPIRE large 99", "PEXPIRE large 9999", "GETEX large EX 9"] {
        assert_eq!(write(&mut cluster, follower, words), FULL, "{words}");
    }
    let answer = write(&mut cluster, follower, "EXPIRE small 99");
    assert_eq!(answer, Some(single_reply(Reply::Integer(1))));
}

#[test]
fn disk_space_stays_reserved_until_the_request_is_applied() {
    let mut cluster = Cluster::new(|_| {});
    let leader = cluster.leader();
    report_free_space(&mut cluster, &[1, 2, 3], 54_000);
    (1..=3).for_each(|node| cluster.hold_disk(node));
    assert_eq!(write(&mut cluster, leader, "SETRANGE a 4000 x"), None);
    report_free_space(&mut cluster, &[1, 2, 3], 54_000);
    assert_eq!(
        write(&mut cluster, leader, "SETRANGE b 4000 x"),
        super::BUSY
    );
    (1..=3).for_each(|node| cluster.release_disk(node));
    report_free_space(&mut cluster, &[1, 2, 3], 54_000);
    let answer = write(&mut cluster, leader, "SETRANGE b 4000 x");
    assert_eq!(answer, Some(single_reply(Reply::Integer(4001))));
}

/// Returns a cluster of one server with 200 keys of 4 kB, which expire after `ttl_ms`. Its disk has
/// room to delete about 50 of them.
fn with_long_keys(ttl_ms: u64) -> (Cluster, FaultFs) {
    let (mut cluster, disk) = with_small_disk(|_| {});
    disk.set_capacity(None);
    for number in 0..200 {
        cluster.write(1, &format!("SET {number:04000} v PX {ttl_ms}"));
    }
    cluster.advance_ms(100);
    disk.set_capacity(Some(disk.used_bytes() + 400_000));
    (cluster, disk)
}

/// Checks that the server removes only as many long keys as its disk allows, and the others once it
/// has space.
fn assert_long_keys_are_removed_in_steps(cluster: &mut Cluster, disk: &FaultFs) {
    let stored = |cluster: &Cluster| {
        let engine = cluster.servers[&1].machine().engine().latest();
        let heads = engine.scan_keys(&KeyRange::prefix(b"r0"), Direction::Forward);
        heads.count()
    };

    let space = Space {
        reserved: 1_600_000,
        reserved_for_deletions: 800_000,
        ..Space::default()
    };
    cluster.step(1, Event::Space(space));
    cluster.advance_ms(5000);
    let read = cluster.read(1, "EXISTS other");
    cluster.advance_ms(100);
    assert_eq!(cluster.answer(read), Some(single_reply(Reply::Integer(0))));
    assert!((1..200).contains(&stored(cluster)), "{}", stored(cluster));

    disk.set_capacity(None);
    report_free_space(cluster, &[1], AMPLE_BYTES);
    cluster.advance_ms(2000);
    assert_eq!(stored(cluster), 0);
}

#[test]
fn long_keys_expire_in_steps_that_fit_on_the_disk() {
    let (mut cluster, disk) = with_long_keys(2000);
    assert_long_keys_are_removed_in_steps(&mut cluster, &disk);
}

#[test]
fn long_keys_are_evicted_in_steps_that_fit_on_the_disk() {
    let (mut cluster, disk) = with_long_keys(1_000_000);
    cluster.server(1).configure(executor::DataSettings {
        memory_limit: Some(MemoryLimit::new(1000, Policy::VolatileTtl)),
        ..Default::default()
    });
    assert_long_keys_are_removed_in_steps(&mut cluster, &disk);
}

#[test]
fn flushall_makes_room_for_waiting_deletions_of_long_keys() {
    let (mut cluster, _) = with_long_keys(2000);
    cluster.advance_ms(5000);
    let client = cluster.write(1, "FLUSHALL");
    cluster.advance_ms(2000);
    assert_eq!(cluster.answer(client), Some(single_reply(Reply::OK)));
}

#[test]
fn value_with_many_chunks_expires_on_a_full_disk() {
    let mut cluster = Cluster::with_members(1, 1..=1, |_| {});
    // The deletions of this value take more than half of the reserve for deletions.
    for page in 8..50 {
        cluster.write(1, &format!("SETRANGE large {} x", page * 8192));
    }
    cluster.write(1, "PEXPIRE large 1000");
    cluster.write(1, "SET small v PX 1001");
    for _ in 0..20 {
        report_free_space(&mut cluster, &[1], 0);
    }
    let read = cluster.read(1, "GET small");
    cluster.advance_ms(100);
    assert_eq!(cluster.answer(read), Some(single_reply(Reply::Null)));
}

#[test]
fn large_request_with_flushall_cannot_use_the_whole_reserve() {
    let mut cluster = Cluster::with_members(1, 1..=1, |_| {});
    report_free_space(&mut cluster, &[1], 0);
    let large = transaction(&["FLUSHALL", &format!("ECHO {:050000}", 0)], Vec::new());
    let answer = cluster.ask(|client| Event::Write(vec![(client, large)]));
    assert_eq!(Some(answer), FULL);
}

#[test]
fn flood_of_flushdb_cannot_use_the_whole_reserve() {
    let mut cluster = Cluster::with_members(1, 1..=1, |_| {});
    report_free_space(&mut cluster, &[1], 0);
    let clients = cluster.writes(1, &["FLUSHDB"; 100]);
    assert_eq!(cluster.answer(clients[0]), Some(single_reply(Reply::OK)));
    assert_eq!(cluster.answer(clients[99]), super::BUSY);
    assert_eq!(write(&mut cluster, 1, "FLUSHDB"), super::BUSY);
    report_free_space(&mut cluster, &[1], 0);
    assert_eq!(
        write(&mut cluster, 1, "FLUSHDB"),
        Some(single_reply(Reply::OK))
    );
}

#[test]
fn deletions_behind_a_waiting_entry_share_the_reserve() {
    let (mut cluster, _) = with_small_disk(|_| {});
    cluster.write(1, &format!("MSET {:0600} v {:0600} v", 0, 1));
    cluster.write(1, &set(100_000));
    let [first, del] = [0, 1].map(|key| format!("DEL {key:0600}"));
    let clients = cluster.writes(1, &[&first, &del]);
    assert_eq!(cluster.answer(clients[0]), None);
    assert_eq!(cluster.answer(clients[1]), super::BUSY);
    report_free_space(&mut cluster, &[1], AMPLE_BYTES);
    assert_eq!(write(&mut cluster, 1, &del), None);
}

/// Lets `node` send a write that the leader accepts just after the disks of its followers have
/// become full.
fn write_while_followers_fill_up(cluster: &mut Cluster, node: NodeId) {
    let leader = cluster.leader();

    // Cut the leader off, so that it misses the reports of the full disks.
    let cut_off = std::mem::replace(&mut cluster.cut_off, [leader].into());
    for follower in (1..=3).filter(|&node| node != leader) {
        cluster.step(follower, Event::Space(Space::default()));
    }
    cluster.advance_ms(0);
    cluster.cut_off = cut_off;
    cluster.write(node, &set(50_000));
}

/// Lets `ms` milliseconds pass while all disks are full.
fn stay_full(cluster: &mut Cluster, ms: u64) {
    for _ in 0..ms / 100 {
        report_free_space(cluster, &[1, 2, 3], 0);
    }
}

#[test]
fn entry_that_no_follower_can_store_blocks_no_deletions() {
    for case in ["leader", "forwarded", "one is down", "earlier term"] {
        let mut cluster = Cluster::new(|_| {});
        let leader = cluster.leader();
        let follower = cluster.follower();
        write(&mut cluster, leader, "SET small 1");
        if case == "one is down" {
            cluster.cut_off.insert(next_node(follower));
        }

        let origin = if case == "forwarded" {
            follower
        } else {
            leader
        };
        write_while_followers_fill_up(&mut cluster, origin);
        if case == "earlier term" {
            cluster.restart(leader, |settings| {
                settings.raft.election_timeout /= 2;
                settings.raft.election_spread /= 100;
            });
        }

        stay_full(&mut cluster, 3000);
        let answer = write(&mut cluster, follower, "DEL small");
        assert_eq!(answer, Some(single_reply(Reply::Integer(1))), "{case}");
        let read = cluster.read(leader, "DBSIZE");
        cluster.advance_ms(100);
        assert_eq!(
            cluster.answer(read),
            Some(single_reply(Reply::Integer(0))),
            "{case}"
        );
    }
}

#[test]
fn leader_stays_if_a_full_follower_lacks_committed_entries() {
    let mut cluster = Cluster::new(|_| {});
    let leader = cluster.leader();
    let full = cluster.follower();
    report_free_space(&mut cluster, &[full], 0);
    write(&mut cluster, leader, &set(50_000));
    cluster.cut_off.insert(next_node(full));
    cluster.write(leader, "FLUSHALL");
    stay_full(&mut cluster, 3000);
    let read = cluster.read(leader, "DBSIZE");
    cluster.advance_ms(100);
    assert_eq!(cluster.answer(read), Some(single_reply(Reply::Integer(1))));
}
