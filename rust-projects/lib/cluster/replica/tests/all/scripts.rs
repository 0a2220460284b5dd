//! Scripts and watched transactions, which only the leader executes. The simulation in `raft-sim`
//! tests them with random faults.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use commands::{Context, Scripts};
use raft::{NodeId, Refused};
use replica::{Answer, Client, Event, JobResult, Space, exec_command};
use resp::Reply;
use scripting::Interpreter;
use storage::Batch;

use crate::support::{Cluster, one, request};

const INCREMENT: &str = "EVAL return(redis.call('incr','n')) 0";

fn run_job(cluster: &mut Cluster, node: NodeId) -> Option<JobResult> {
    let job = cluster.servers.get_mut(&node).unwrap().take_job()?;
    Some(job.run(&Interpreter::new(|| Duration::ZERO)))
}

/// Executes all waiting scripts, and returns the number of jobs.
fn run_jobs(cluster: &mut Cluster) -> usize {
    let (leader, mut jobs) = (cluster.leader(), 0);
    while let Some(result) = run_job(cluster, leader) {
        cluster.step(leader, Event::Executed(result));
        cluster.pass(100);
        jobs += 1;
    }
    jobs
}

fn number(cluster: &mut Cluster, client: Client) -> i64 {
    match cluster.answer(client) {
        Some(Answer::Replies(replies)) if let [Reply::Integer(number)] = replies[..] => number,
        other => panic!("expected a number, got {other:?}"),
    }
}

fn watch(cluster: &mut Cluster, node: NodeId) -> u64 {
    let client = cluster.write(node, "WATCH n");
    cluster.pass(100);
    number(cluster, client).cast_unsigned()
}

fn send_exec(cluster: &mut Cluster, node: NodeId, watch: u64) -> Client {
    let client = u64::MAX - watch;
    let commands = [request("SET n 100"), vec![exec_command(&[watch])]].concat();
    cluster.step(node, Event::Write(vec![(client, commands)]));
    cluster.pass(10);
    client
}

fn was_executed(cluster: &mut Cluster, client: Client) -> bool {
    run_jobs(cluster);
    match cluster.answer(client) {
        Some(Answer::Replies(replies)) if replies == [Reply::OK; 2] => true,
        Some(Answer::Replies(replies)) if replies == [Reply::Null, Reply::Null] => false,
        other => panic!("unexpected answer {other:?}"),
    }
}

#[test]
fn scripts_and_writes_on_one_key_share_replication_rounds() {
    let mut cluster = Cluster::new(|_| {});
    let send = |turn: u64| cluster.writes(turn % 3 + 1, &[INCREMENT, "INCR n"]);
    let clients: Vec<_> = (0..50).flat_map(send).collect();
    assert_eq!(run_jobs(&mut cluster), 2);
    let mut numbers: Vec<_> = clients
        .into_iter()
        .map(|client| number(&mut cluster, client))
        .collect();
    numbers.sort_unstable();
    assert_eq!(numbers, Vec::from_iter(1..=100));
}

#[test]
fn slow_script_runs_once_and_does_not_delay_reads() {
    let mut cluster = Cluster::new(|_| {});
    let (leader, follower) = (cluster.leader(), cluster.follower());
    let script = cluster.write(follower, INCREMENT);
    let read = cluster.read(follower, "GET n");
    // The follower forwards the script several times.
    cluster.pass(2000);
    assert_eq!(cluster.answer(read), Some(one(Reply::Null)));
    assert_eq!(cluster.leader(), leader);
    let next = cluster.write(leader, INCREMENT);
    run_jobs(&mut cluster);
    assert_eq!(
        [script, next].map(|client| number(&mut cluster, client)),
        [1, 2]
    );
}

#[test]
fn script_that_has_waited_too_long_is_refused() {
    let mut cluster = Cluster::new(|_| {});
    cluster.write(cluster.leader(), INCREMENT);
    let late = cluster.write(cluster.leader(), INCREMENT);
    cluster.pass(2700);
    assert_eq!(run_jobs(&mut cluster), 1);
    assert_eq!(cluster.answer(late), Some(Answer::Refused(Refused::Busy)));
}

#[test]
fn script_that_does_not_end_blocks_only_other_scripts() {
    let mut cluster = Cluster::new(|_| {});
    let (leader, follower) = (cluster.leader(), cluster.follower());
    let endless = cluster.write(follower, INCREMENT);
    cluster.pass(100);
    let late_result = run_job(&mut cluster, leader).unwrap();
    let write = cluster.write(follower, "INCRBY n 10");
    cluster.pass(4000);
    assert_eq!(number(&mut cluster, write), 10);
    let next = cluster.write(leader, INCREMENT);
    for script in [endless, next] {
        assert_eq!(cluster.answer(script), Some(Answer::Refused(Refused::Busy)));
    }
    cluster.step(leader, Event::Executed(late_result));
    let script = cluster.write(leader, INCREMENT);
    run_jobs(&mut cluster);
    assert_eq!(number(&mut cluster, script), 11);
}

#[test]
fn script_result_from_an_earlier_term_is_dropped() {
    let mut cluster = Cluster::new(|_| {});
    let (first, second) = (cluster.leader(), cluster.follower());
    let script = cluster.write(first, INCREMENT);
    let outdated = run_job(&mut cluster, first).unwrap();
    cluster.ask(|client| Event::Transfer { client, to: second });
    run_jobs(&mut cluster);
    assert_eq!(number(&mut cluster, script), 1);
    cluster.ask(|client| Event::Transfer { client, to: first });
    let script = cluster.write(first, INCREMENT);
    cluster.step(first, Event::Executed(outdated));
    run_jobs(&mut cluster);
    assert_eq!(number(&mut cluster, script), 2);
}

#[test]
fn watch_notices_exactly_the_changes_of_its_key() {
    for (before, between, holds) in [
        ("SET n 1", &["SET other 1", "SETNX n 2"][..], true),
        ("SET n 1", &["INCR n", "DECR n"], false),
        ("DEL n", &["SET n 1", "DEL n"], false),
        ("SET n 1", &["FLUSHALL"], false),
        ("SET n 1", &[INCREMENT], false),
        ("SET n 1 PX 1000", &[], false),
    ] {
        let mut cluster = Cluster::new(|_| {});
        let (node, to) = (cluster.leader(), cluster.follower());
        cluster.write(node, before);
        let watch = watch(&mut cluster, node);
        cluster.writes(to, between);
        run_jobs(&mut cluster);
        cluster.ask(|client| Event::Transfer { client, to });
        let exec = send_exec(&mut cluster, node, watch);
        assert_eq!(was_executed(&mut cluster, exec), holds, "{between:?}");
    }
}

#[test]
fn watch_detects_a_change_by_an_exec_in_the_same_script_job() {
    let mut cluster = Cluster::new(|_| {});
    let watches = [watch(&mut cluster, 1), watch(&mut cluster, 1)];
    cluster.write(1, "EVAL return 0");
    let execs = watches.map(|watch| send_exec(&mut cluster, 1, watch));
    assert_eq!(
        execs.map(|exec| was_executed(&mut cluster, exec)),
        [true, false]
    );
}

#[test]
fn watch_notices_a_change_that_arrived_in_a_snapshot() {
    let mut cluster = Cluster::new(|settings| {
        (
            settings.flush_bytes,
            settings.compact_bytes,
            settings.keep_bytes,
        ) = (1, 500, 100);
    });
    let (node, to) = (cluster.leader(), cluster.follower());
    let watch = watch(&mut cluster, node);
    cluster.cut_off.insert(to);
    cluster.write(node, "SET n 1");
    cluster.writes(node, &["INCR other"; 50]);
    cluster.cut_off.clear();
    cluster.pass(2000);
    cluster.ask(|client| Event::Transfer { client, to });
    assert_eq!((cluster.snapshots, cluster.leader()), (1, to));
    let exec = send_exec(&mut cluster, node, watch);
    assert!(!was_executed(&mut cluster, exec));
}

#[test]
fn oldest_watch_is_forgotten_when_watches_need_much_memory() {
    let mut cluster = Cluster::of(1, 1..=1, |_| {});
    let oldest = watch(&mut cluster, 1);
    let large = format!("WATCH {}", "k".repeat(60_000));
    cluster.writes(1, &[large.as_str(); 600]);
    let newest = watch(&mut cluster, 1);
    let execs = [oldest, newest].map(|watch| send_exec(&mut cluster, 1, watch));
    assert_eq!(
        execs.map(|exec| was_executed(&mut cluster, exec)),
        [false, true]
    );
}

fn expect_errors(answer: Option<Answer>, text: &str) {
    let Some(Answer::Replies(replies)) = answer else {
        panic!("{answer:?}")
    };
    let is_expected =
        |reply: &Reply| matches!(reply, Reply::Error(message) if message.contains(text));
    assert!(!replies.is_empty() && replies.iter().all(is_expected));
}

#[test]
fn scripts_too_large_for_one_log_entry_change_nothing() {
    let mut cluster = Cluster::new(|_| {});
    let large = "EVAL return{map={('a'):rep(12e6)}} 0";
    let commands = [INCREMENT, large, large, large].map(request).concat();
    cluster.step(cluster.leader(), Event::Write(vec![(1, commands)]));
    run_jobs(&mut cluster);
    expect_errors(cluster.answer(1), "would write and return more than");
    assert_eq!(cluster.read_stale(1, "GET n"), Reply::Null);
}

/// An interpreter that gives the same reply to every script.
struct FixedReply(Reply);

impl Scripts for FixedReply {
    fn execute(&self, _: &[Bytes], _: &Context<'_>, _: &mut Batch) -> commands::Result<Reply> {
        Ok(self.0.clone())
    }

    fn end_request(&self) -> Duration {
        Duration::ZERO
    }
}

#[test]
fn script_replies_of_all_types_count_towards_the_limit() {
    let mut cluster = Cluster::of(1, 1..=1, |_| {});
    let mebibyte = Reply::bulk("a".repeat(1 << 20));
    for reply in [
        Reply::Map(vec![(Reply::Null, mebibyte.clone()); 65]),
        Reply::Set(vec![mebibyte; 65]),
        Reply::Error("a".repeat(65 << 20).into()),
        Reply::Simple("a".repeat(65 << 20).into()),
    ] {
        let client = cluster.write(1, "EVAL return 0");
        let job = cluster.servers.get_mut(&1).unwrap().take_job().unwrap();
        cluster.step(1, Event::Executed(job.run(&FixedReply(reply))));
        cluster.pass(100);
        // This error means that the reply was dropped at once, and not kept until the end of the
        // request.
        expect_errors(cluster.answer(client), "would write more than 67108864");
    }
}

#[test]
fn full_disk_refuses_only_the_scripts_that_add_data() {
    let mut cluster = Cluster::of(1, 1..=1, |_| {});
    let delete = "EVAL return(redis.call('del','n','lock')) 0";
    cluster.write(1, delete);
    cluster.write(1, "SET lock 1");
    run_jobs(&mut cluster);
    let full = Space {
        reserved: 8000,
        reserved_for_deletions: 4000,
        ..Space::default()
    };
    cluster.step(1, Event::Space(full));
    let clients = cluster.writes(1, &[INCREMENT, delete]);
    run_jobs(&mut cluster);
    assert_eq!(
        cluster.answer(clients[0]),
        Some(Answer::Refused(Refused::DiskFull))
    );
    assert_eq!(number(&mut cluster, clients[1]), 1);
}

#[test]
fn script_that_cannot_start_does_not_block_writes_forever() {
    let mut cluster = Cluster::of(1, 1..=1, |_| {});
    cluster.hold_disk(1);
    cluster.write(1, "SET n 1");
    let last = cluster.servers[&1].core().last().index;
    let script = cluster.write(1, INCREMENT);
    cluster.write(1, "FLUSHALL");
    cluster.pass(3000);
    assert_eq!(cluster.answer(script), Some(Answer::Refused(Refused::Busy)));
    assert_eq!(cluster.servers[&1].core().last().index, last + 1);
}

#[test]
fn abandoned_job_executes_no_further_command() {
    static HAS_RUN: AtomicBool = AtomicBool::new(false);
    let scripts = Interpreter::new(|| {
        HAS_RUN.store(true, Relaxed);
        Duration::ZERO
    });
    let mut cluster = Cluster::of(1, 1..=1, |_| {});
    cluster.write(1, INCREMENT);
    let job = cluster.servers.get_mut(&1).unwrap().take_job().unwrap();
    cluster.pass(10_000);
    HAS_RUN.store(false, Relaxed);
    cluster.step(1, Event::Executed(job.run(&scripts)));
    assert!(!HAS_RUN.load(Relaxed));
    let client = cluster.write(1, INCREMENT);
    run_jobs(&mut cluster);
    assert_eq!(number(&mut cluster, client), 1);
}
