//! A leader whose system calls are slow transfers its leadership, and one whose calls hang sends
//! its clients away. strace delays the calls.

use std::process::Command;
use std::time::Duration;

use proto::tikv::kvrpcpb::{Context, RawGetRequest, RawPutRequest};
use proto::tikv::pdpb::{GetMembersRequest, GetRegionRequest, TsoRequest, pd_client::PdClient};
use proto::tikv::tikvpb::tikv_client::TikvClient;
use resp::{ClientError, Reply};
use test_support::{DEADLINE, Process, call, connect, info_number, leader, until, wait_until};

use crate::support::start_cluster;

/// A delay that counts as slow.
const SLOW_DELAY: Duration = Duration::from_millis(1100);

fn can_trace() -> bool {
    test_support::require("strace");
    let scope = std::fs::read_to_string("/proc/sys/kernel/yama/ptrace_scope");
    let can = !scope.is_ok_and(|scope| scope.trim() != "0");
    if !can {
        test_support::skip("strace may not attach to a process");
    }
    can
}

/// Delays a system call of a process until the result is dropped.
fn delay(pid: u32, system_call: &str, by: Duration) -> Process {
    let mut strace = Command::new("strace");
    strace.args(["-fqq", "-o/dev/null", &format!("-p{pid}")]);
    strace.arg(format!("--trace=preadv2,{system_call}"));
    // The node finds nothing in the cache of the operating system.
    strace.arg("--inject=preadv2:error=EAGAIN");
    let micros = by.as_micros();
    strace.arg(format!("--inject={system_call}:delay_exit={micros}"));
    let strace = Process::start(strace).unwrap();

    // Reads that overtake strace would fill the node's cache, and then never reach the disk again.
    until("strace has attached to all threads", || {
        let threads = std::fs::read_dir(format!("/proc/{pid}/task")).unwrap();
        threads
            .filter_map(|thread| std::fs::read_to_string(thread.ok()?.path().join("status")).ok())
            .all(|status| !status.contains("TracerPid:\t0\n"))
            .then_some(())
    });
    strace
}

/// Delays a system call of the leader `by` a time, and sends `command` with a key and one more
/// argument until another node leads.
fn check_transfer(system_call: &str, by: Duration, command: &[&str]) {
    if !can_trace() {
        return;
    }
    let cluster = start_cluster(3, "");
    // Each value is read only once, so that the cache does not hide the disk.
    let keys = Vec::from_iter((0..30).map(|number| format!("key{number}")));
    for key in &keys {
        assert_eq!(cluster.ask(1, &["SET", key, &"v".repeat(5000)]), Reply::OK);
    }
    let slow = cluster.leader();
    let _strace = delay(cluster.pid(slow), system_call, by);

    let other = slow % 3 + 1;
    let mut keys = keys.iter().cycle();
    until("another node leads", || {
        let request = [command, &[keys.next().unwrap(), "v"]].concat();
        let request = Vec::from_iter(request.iter().map(|word| word.as_bytes()));
        // The command may fail while the disk is slow.
        let _ = connect(cluster.port(other)).call(&request);
        (leader(cluster.port(other)) != slow).then_some(())
    });
}

#[test]
#[ignore = "needs strace"]
fn leader_with_slow_statfs_transfers_its_leadership() {
    check_transfer("statfs", SLOW_DELAY, &["APPEND"]);
}

#[test]
#[ignore = "needs strace"]
fn leader_with_slow_reads_transfers_its_leadership() {
    check_transfer("pread64", SLOW_DELAY, &["APPEND"]);
}

#[test]
#[ignore = "needs strace"]
fn leader_whose_script_hangs_in_a_read_transfers_its_leadership() {
    let script = ["EVAL", "return #redis.call('GET', KEYS[1])", "1"];
    check_transfer("pread64", 2 * DEADLINE, &script);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs strace"]
async fn leader_whose_disk_hangs_sends_its_clients_away_until_it_continues() {
    if !can_trace() {
        return;
    }
    let cluster = start_cluster(3, "");
    assert_eq!(cluster.ask(1, &["SET", "key", "before"]), Reply::OK);
    let stuck = cluster.leader();
    let url = format!("http://{}", cluster.peer_addr(stuck));
    let mut tikv = PdClient::connect(url).await.unwrap();
    let no_requests = tokio_stream::pending::<TsoRequest>();
    let mut timestamps = tikv.tso(no_requests).await.unwrap().into_inner();
    let mut redis = connect(cluster.port(stuck));

    let strace = delay(cluster.pid(stuck), "fdatasync", 2 * DEADLINE);
    let error = until("the node closes the connection of a waiting write", || {
        redis.call(&[b"SET", b"other", b"value"]).err()
    });
    assert!(!matches!(error, ClientError::TimedOut), "{error}");
    let ended = tokio::time::timeout(DEADLINE, timestamps.message()).await;
    assert!(ended.unwrap().is_err());
    assert!(
        tikv.get_members(GetMembersRequest::default())
            .await
            .is_err()
    );
    let refusal = call(
        &mut connect(cluster.port(stuck)),
        &["SET", "key", "refused"],
    );
    assert!(
        format!("{refusal:?}").contains("CLUSTERDOWN"),
        "{refusal:?}"
    );

    drop(strace);
    assert_eq!(
        cluster.ask(stuck, &["GET", "key"]),
        Reply::Bulk("before".into())
    );
    assert!(tikv.get_members(GetMembersRequest::default()).await.is_ok());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs strace"]
async fn read_that_hangs_does_not_delay_other_tikv_requests() {
    if !can_trace() {
        return;
    }
    let cluster = start_cluster(1, "");
    assert_eq!(cluster.ask(1, &["SET", "key", "value"]), Reply::OK);
    let url = format!("http://{}", cluster.peer_addr(1));
    let mut driver = PdClient::connect(url.clone()).await.unwrap();
    let reply = driver.get_region(GetRegionRequest::default()).await;
    let reply = reply.unwrap().into_inner();
    let context = reply.region.map(|region| Context {
        region_id: region.id,
        region_epoch: region.region_epoch,
        peer: reply.leader,
        ..Context::default()
    });
    let mut tikv = TikvClient::connect(url).await.unwrap();
    let put = |number: u32| RawPutRequest {
        context: context.clone(),
        key: number.to_be_bytes().to_vec().into(),
        value: vec![b'v'; 5000].into(),
        ..RawPutRequest::default()
    };
    let get = |number: u32| RawGetRequest {
        context: context.clone(),
        key: put(number).key,
        ..RawGetRequest::default()
    };

    let _strace = delay(cluster.pid(1), "pread64", 2 * DEADLINE);
    // Each value is read only once, so that no cache hides the disk.
    for number in 0.. {
        let stored = tikv.raw_put(put(number)).await.unwrap().into_inner();
        assert_eq!(stored.region_error, None);
        let read = tokio::time::timeout(Duration::from_secs(1), tikv.raw_get(get(number)));
        if read.await.is_err() {
            break;
        }
        assert!(number < 10_000, "no read hangs");
    }
    let missing = tokio::time::timeout(DEADLINE, tikv.raw_get(get(u32::MAX))).await;
    assert!(missing.unwrap().unwrap().into_inner().not_found);
}

#[test]
#[ignore = "needs strace"]
fn job_is_not_lost_if_the_follower_of_a_waiting_worker_hangs() {
    if !can_trace() {
        return;
    }
    let cluster = start_cluster(3, "");
    assert_eq!(cluster.ask(1, &["SET", "key", "value"]), Reply::OK);
    let healthy = cluster.leader();
    let stuck = healthy % 3 + 1;

    let mut worker = connect(cluster.port(stuck));
    let popped = std::thread::spawn(move || worker.call(&[b"BLPOP", b"jobs", b"0"]));
    wait_until("the worker blocks", || {
        info_number(cluster.port(stuck), "blocked_clients") == 1
    });
    let _strace = delay(cluster.pid(stuck), "fdatasync", 2 * DEADLINE);
    let pushed = cluster.ask(healthy, &["RPUSH", "jobs", "job"]);

    assert!(!matches!(popped.join().unwrap(), Ok(Reply::Array(_))));
    assert_eq!(cluster.ask(healthy, &["LLEN", "jobs"]), pushed);
}

#[test]
#[ignore = "needs strace"]
fn leader_without_a_majority_pops_no_job() {
    if !can_trace() {
        return;
    }
    let mut cluster = start_cluster(3, "");
    assert_eq!(cluster.ask(1, &["SET", "key", "value"]), Reply::OK);
    let leader = cluster.leader();
    let followers = [leader % 3 + 1, (leader + 1) % 3 + 1];

    // Only a leader with a slow disk wakes its workers before the commit.
    let _strace = delay(cluster.pid(leader), "fdatasync", Duration::from_millis(4));
    for _ in 0..100 {
        cluster.ask(leader, &["INCR", "writes"]);
    }
    let mut worker = connect(cluster.port(leader));
    worker.send(&[b"BLPOP", b"jobs", b"0"]).unwrap();
    worker.flush().unwrap();
    wait_until("the worker blocks", || {
        info_number(cluster.port(leader), "blocked_clients") == 1
    });

    for id in followers {
        assert!(cluster.node(id).pause());
    }
    let push = b"redis.call('RPUSH', 'jobs', 'job'); redis.call('RPUSH', 'pushed', 'job')";
    let reply = connect(cluster.port(leader)).call(&[b"EVAL", push, b"0"]);
    assert!(matches!(reply, Ok(Reply::Error(_)) | Err(_)), "{reply:?}");
    drop(worker);
    wait_until("the worker has gone", || {
        info_number(cluster.port(leader), "blocked_clients") == 0
    });

    for id in followers {
        assert!(cluster.node(id).resume());
    }
    assert_eq!(cluster.ask(leader, &["SET", "key", "again"]), Reply::OK);
    let [jobs, pushed] = ["jobs", "pushed"].map(|key| cluster.ask(leader, &["LLEN", key]));
    assert_eq!(jobs, pushed);
}
