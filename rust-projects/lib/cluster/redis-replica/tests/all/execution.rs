//! The execution on the leader, over its pending state. `raft-sim` tests it with random faults.

use executor::Watch;
use raft::{NodeId, Refused};
use redis_replica::{Answer, encode};
use replica::{AdminCommand, Client, Event, Space};
use resp::Reply;

use crate::support::{Cluster, READ_THREADS, arguments, transaction};

const INCREMENT: &str = "EVAL return(redis.call('incr','n')) 0";

#[track_caller]
fn integer_reply(cluster: &mut Cluster, client: Client) -> i64 {
    match cluster.reply(client) {
        Reply::Integer(number) => number,
        other => panic!("expected a number, got {other:?}"),
    }
}

fn watch(cluster: &mut Cluster) -> Vec<Watch> {
    let request = [executor::Request::watch(Default::default(), &["n".into()])];
    let client = cluster.request(cluster.follower(), encode(&request));
    request[0].watches(&cluster.reply(client)).unwrap()
}

fn exec_succeeds(cluster: &mut Cluster, watches: Vec<Watch>) -> bool {
    let client = cluster.request(1, transaction(&["SET n 100"], watches));
    cluster.reply(client) != Reply::NullArray
}

fn transfer(cluster: &mut Cluster, to: NodeId) {
    cluster.ask(|client| Event::Transfer { client, to });
    assert_eq!(cluster.leader(), to);
}

/// Returns a cluster whose scripts run until [`Cluster::release_tasks`], its leader and a follower.
fn with_slow_scripts() -> (Cluster, NodeId, NodeId) {
    let mut cluster = Cluster::new(|_| {});
    cluster.tasks = Some(Vec::new());
    let leader = cluster.leader();
    let follower = cluster.follower();
    (cluster, leader, follower)
}

#[test]
fn requests_see_uncommitted_effects_but_clients_do_not() {
    let mut cluster = Cluster::new(|_| {});
    let leader = cluster.leader();
    let last = cluster.servers[&leader].core().last().index;
    (1..=3).for_each(|node| cluster.hold_disk(node));

    let clients = [
        (1, "INCR n"),
        (2, INCREMENT),
        (3, "SETNX n 9"),
        (1, "INCR n"),
    ]
    .map(|(node, words)| cluster.write(node, words));
    // SETNX changes nothing, so it needs no entry on the leader.
    let entries = if leader == 3 { 3 } else { 4 };
    assert_eq!(cluster.servers[&leader].core().last().index, last + entries);
    assert_eq!(cluster.read_stale(leader, "GET n"), Reply::Null);
    assert!(clients.iter().all(|&id| cluster.answer(id).is_none()));

    (1..=3).for_each(|node| cluster.release_disk(node));
    assert_eq!(
        clients.map(|id| integer_reply(&mut cluster, id)),
        [1, 2, 0, 3]
    );
}

#[test]
fn leader_whose_disk_stalls_answers_what_the_followers_have_committed() {
    let mut cluster = Cluster::new(|_| {});
    let leader = cluster.leader();
    cluster.hold_disk(leader);
    let [push, pop] = ["RPUSH jobs job", "LPOP jobs"].map(|words| cluster.write(leader, words));
    (1..=3).for_each(|node| cluster.hold_disk(node));
    let uncommitted = cluster.write(leader, "INCR n");

    cluster.step(leader, Event::Stalled);
    assert_eq!(integer_reply(&mut cluster, push), 1);
    assert_eq!(cluster.reply(pop), Reply::bulk("job"));
    assert!(cluster.answer(uncommitted).is_none());

    (1..=3).for_each(|node| cluster.release_disk(node));
    assert!(cluster.answer(pop).is_none());
    assert_eq!(integer_reply(&mut cluster, uncommitted), 1);
}

#[test]
fn slow_script_runs_once_and_does_not_delay_reads() {
    let (mut cluster, leader, follower) = with_slow_scripts();
    let script = cluster.write(follower, INCREMENT);
    let read = cluster.read(follower, "GET n");
    // The follower forwards the script several times.
    cluster.advance_ms(2000);
    assert_eq!(cluster.reply(read), Reply::Null);
    let next = cluster.write(leader, INCREMENT);
    cluster.release_tasks();
    assert_eq!(
        [script, next].map(|id| integer_reply(&mut cluster, id)),
        [1, 2]
    );
}

#[test]
fn clients_of_all_servers_wait_for_a_long_script() {
    let (mut cluster, leader, follower) = with_slow_scripts();
    let script = cluster.write(follower, INCREMENT);
    let writes = [follower, leader].map(|node| cluster.write(node, "INCR n"));

    cluster.advance_ms(20_000);
    assert_eq!(cluster.leader(), leader);
    cluster.release_tasks();

    assert_eq!(integer_reply(&mut cluster, script), 1);
    assert_eq!(writes.map(|id| integer_reply(&mut cluster, id)), [2, 3]);
}

#[test]
fn client_stops_waiting_for_a_script_without_a_leader() {
    let (mut cluster, _, follower) = with_slow_scripts();
    let script = cluster.write(follower, INCREMENT);
    cluster.advance_ms(10_000);

    // The last notice announces 3 s, and a request may take 5 s.
    cluster.cut_off.insert(follower);
    cluster.advance_ms(9000);
    assert_eq!(cluster.answer(script), Some(Answer::Unknown));
}

#[test]
fn write_that_reads_much_moves_to_another_thread() {
    let mut cluster = Cluster::new(|_| {});
    for _ in 0..5 {
        cluster.write(1, &format!("APPEND big {}", "x".repeat(1 << 20)));
    }
    cluster.tasks = Some(Vec::new());

    let [copy, next] = ["COPY big copy", "STRLEN copy"].map(|words| cluster.write(1, words));
    cluster.advance_ms(100);
    assert_eq!(cluster.answer(copy), None);

    cluster.release_tasks();
    assert_eq!(
        [copy, next].map(|id| integer_reply(&mut cluster, id)),
        [1, 5 << 20]
    );
}

#[test]
fn clients_wait_longer_for_the_commit_of_a_large_entry() {
    let mut cluster = Cluster::new(|settings| settings.raft.max_uncommitted_bytes = 1 << 20);
    let follower = cluster.follower();
    (1..=3).for_each(|node| cluster.hold_disk(node));

    let script = "EVAL return(redis.call('append','big',('x'):rep(2^24))) 0";
    let [large, next] = [script, "INCR n"].map(|words| cluster.write(follower, words));
    cluster.advance_ms(3500);
    assert_eq!(cluster.answer(next), None);

    (1..=3).for_each(|node| cluster.release_disk(node));
    cluster.advance_ms(100);
    assert_eq!(
        [large, next].map(|id| integer_reply(&mut cluster, id)),
        [1 << 24, 1]
    );
}

#[test]
fn result_from_an_earlier_term_is_dropped() {
    let (mut cluster, first, second) = with_slow_scripts();
    let script = cluster.write(first, INCREMENT);
    let outdated = cluster.tasks.take();

    // The new leader runs the script, while the task of the old leader is held back.
    transfer(&mut cluster, second);
    assert_eq!(integer_reply(&mut cluster, script), 1);
    cluster.write(second, INCREMENT);

    // The old task ends when its server leads again. It must not set `n` back to 1.
    transfer(&mut cluster, first);
    cluster.tasks = outdated;
    cluster.release_tasks();
    let script = cluster.write(first, INCREMENT);
    assert_eq!(integer_reply(&mut cluster, script), 3);
}

#[test]
fn entry_that_overtakes_a_script_does_not_expire_its_key() {
    let (mut cluster, leader, follower) = with_slow_scripts();
    cluster.write(leader, "SET n 1 PX 100");
    cluster.write(leader, "EVAL return(redis.call('persist','n')) 0");
    cluster.advance_ms(500);
    cluster.step(
        leader,
        Event::AdminCommand(1000, AdminCommand::Attest(None, 0)),
    );
    cluster.advance_ms(100);
    let read = cluster.read(follower, "GET n");
    cluster.release_tasks();
    assert_eq!(cluster.reply(read), Reply::bulk("1"));
}

#[test]
fn new_leader_knows_which_keys_have_an_expiry_record() {
    let mut cluster = Cluster::new(|_| {});
    let to = cluster.follower();
    cluster.write(to, "SET n 1 EX 100");
    transfer(&mut cluster, to);
    cluster.write(to, "SET n 2");
    let stored = cluster.servers[&to].machine().engine().latest();
    assert_eq!(
        commands::keyspace::next_expiry(stored, Default::default()).unwrap(),
        None
    );
}

#[test]
fn watch_notices_exactly_the_changes_of_its_key() {
    for (before, between, expected) in [
        ("SET n 1", &["SET other 1", "SETNX n 2"][..], true),
        ("SET n 1", &["INCR n", "DECR n"], false),
        ("DEL n", &["SET n 1", "DEL n"], false),
        ("SET n 1", &["FLUSHALL"], false),
        ("SET n 1", &[INCREMENT], false),
        ("SET n 1 PX 1000", &[], false),
    ] {
        let mut cluster = Cluster::new(|_| {});
        cluster.write(1, before);
        let watches = watch(&mut cluster);
        cluster.writes(2, between);
        cluster.advance_ms(2000);
        assert_eq!(
            exec_succeeds(&mut cluster, watches),
            expected,
            "{between:?}"
        );
    }
}

#[test]
fn watch_notices_a_change_under_another_leader() {
    let mut cluster = Cluster::new(|_| {});
    let first = cluster.leader();
    let second = cluster.follower();
    cluster.write(first, "SET n 1");
    let watches = watch(&mut cluster);
    transfer(&mut cluster, second);
    cluster.write(second, "SET n 2");
    transfer(&mut cluster, first);
    watch(&mut cluster);
    assert!(!exec_succeeds(&mut cluster, watches));
}

#[test]
fn transaction_too_large_for_one_log_entry_changes_nothing() {
    let mut cluster = Cluster::new(|_| {});
    cluster.write(1, &format!("SET big {}", "x".repeat(4 << 20)));
    for (copies, reads) in [(9, 0), (0, 9), (7, 7)] {
        let copies: Vec<_> = (0..copies).map(|copy| format!("COPY big {copy}")).collect();
        let commands = [
            vec!["INCR n"],
            copies.iter().map(String::as_str).collect(),
            vec!["GET big"; reads],
        ];
        let client = cluster.request(1, transaction(&commands.concat(), Vec::new()));
        assert!(
            matches!(cluster.reply(client), Reply::Error(text) if text.contains("nothing was done"))
        );
        assert_eq!(cluster.read_stale(1, "DBSIZE"), Reply::Integer(1));
    }
}

#[test]
fn full_disk_refuses_only_the_scripts_that_add_data() {
    let mut cluster = Cluster::with_members(1, 1..=1, |_| {});
    let delete = "EVAL return(redis.call('del','n','lock')) 0";
    cluster.write(1, delete);
    cluster.write(1, "SET lock 1");
    let full = Space {
        reserved: 8000,
        reserved_for_deletions: 4000,
        ..Space::default()
    };
    cluster.step(1, Event::Space(full));
    let clients = cluster.writes(1, &[INCREMENT, delete]);
    assert_eq!(
        cluster.answer(clients[0]),
        Some(Answer::Refused(Refused::DiskFull))
    );
    assert_eq!(integer_reply(&mut cluster, clients[1]), 1);
}

#[test]
fn each_long_read_gets_a_task_up_to_the_limit() {
    let (mut cluster, leader, follower) = with_slow_scripts();
    cluster.write(leader, "SETRANGE large 2000000 x");

    let reads = [(); READ_THREADS + 1].map(|()| cluster.read(follower, "GET large"));
    cluster.advance_ms(100);
    assert_eq!(cluster.tasks.as_ref().unwrap().len(), READ_THREADS);

    // A short script does not queue behind them.
    let held = cluster.tasks.take();
    assert_eq!(
        cluster.read_stale(follower, "FCALL_RO absent 0"),
        Reply::error("ERR Function not found")
    );

    cluster.tasks = held;
    cluster.release_tasks();
    for read in reads {
        assert!(matches!(cluster.reply(read), Reply::Bulk(_)));
    }
}

#[test]
fn read_only_script_does_not_delay_writes() {
    let (mut cluster, leader, _) = with_slow_scripts();
    let script = cluster.read(leader, "EVAL_RO return(redis.call('get','n')) 0");
    let write = cluster.write(leader, "INCR n");
    assert_eq!(integer_reply(&mut cluster, write), 1);

    cluster.release_tasks();
    assert_eq!(cluster.reply(script), Reply::Null);
}

#[test]
fn read_only_script_needs_the_log_only_to_be_cached() {
    let mut cluster = Cluster::new(|_| {});
    let leader = cluster.leader();
    let follower = cluster.follower();
    let first = cluster.read(follower, "EVAL_RO return(7) 0");
    assert_eq!(integer_reply(&mut cluster, first), 7);

    (1..=3).for_each(|node| cluster.hold_disk(node));
    for words in [
        "EVAL_RO return(7) 0",
        "EVALSHA_RO bc70ae583496ef68242126e5f723b4224435af02 0",
    ] {
        let again = cluster.read(leader, words);
        assert_eq!(integer_reply(&mut cluster, again), 7);
    }
}

#[test]
fn leader_validates_the_watches_of_a_read_on_a_follower() {
    for (write, expected) in [
        ("SET other 2", Reply::Array(vec![Reply::bulk("1")])),
        ("SET n 2", Reply::NullArray),
    ] {
        let mut cluster = Cluster::new(|_| {});
        cluster.write(1, "SET n 1");
        let watches = watch(&mut cluster);
        cluster.write(1, write);

        let commands = vec![arguments("GET n")];
        let request = executor::Request::transaction(Default::default(), commands, watches);
        let read = cluster.read_request(cluster.follower(), request.unwrap());
        assert_eq!(cluster.reply(read), expected);
    }
}
