//! A leader whose system calls are slow transfers its leadership, and one whose calls hang sends its clients away. strace delays the calls.

use std::process::Command;
use std::time::Duration;

use proto::tikv::pdpb::{GetMembersRequest, TsoRequest, pd_client::PdClient};
use test_support::{DEADLINE, Process, call, connect, is_installed, leader, until};
use wire::{ClientError, Reply};

use crate::support::place;

fn can_trace() -> bool {
    let scope = std::fs::read_to_string("/proc/sys/kernel/yama/ptrace_scope");
    let can = is_installed("strace") && !scope.is_ok_and(|scope| scope.trim() != "0");
    if !can {
        println!("SKIPPED: strace is not installed, or may not attach to a process");
    }
    can
}

/// Delays a system call of `node` until the result is dropped.
fn delay(node: &Process, system_call: &str, by: Duration) -> Process {
    let mut strace = Command::new("strace");
    strace.args(["-fqq", "-o/dev/null", &format!("-p{}", node.id())]);
    strace.arg(format!("--trace={system_call}"));
    let micros = by.as_micros();
    strace.arg(format!("--inject={system_call}:delay_exit={micros}"));
    Process::start(strace).unwrap()
}

fn check_transfer(system_call: &str) {
    if !can_trace() {
        return;
    }
    let place = place(3, 3);
    let nodes: Vec<_> = (1..=3).map(|id| place.start(id)).collect();
    // Each value is read only once, so that the cache does not hide the disk.
    let keys = Vec::from_iter((0..30).map(|number| format!("key{number}")));
    for key in &keys {
        assert_eq!(place.ask(1, &["SET", key, &"v".repeat(5000)]), Reply::OK);
    }
    let slow = leader(place.port(1));
    let _strace = delay(&nodes[slow - 1], system_call, Duration::from_millis(1100));

    let (other, mut keys) = (slow % 3 + 1, keys.iter().cycle());
    until("another node leads", || {
        place.ask(other, &["APPEND", keys.next().unwrap(), "v"]);
        (leader(place.port(other)) != slow).then_some(())
    });
}

#[test]
fn leader_with_slow_statfs_transfers_its_leadership() {
    check_transfer("statfs");
}

#[test]
fn leader_with_slow_reads_transfers_its_leadership() {
    check_transfer("pread64");
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_whose_disk_hangs_sends_its_clients_away_until_it_continues() {
    if !can_trace() {
        return;
    }
    let place = place(3, 3);
    let nodes: Vec<_> = (1..=3).map(|id| place.start(id)).collect();
    assert_eq!(place.ask(1, &["SET", "key", "before"]), Reply::OK);
    let stuck = leader(place.port(1));
    let url = format!("http://{}", place.peer_addr(stuck));
    let mut tikv = PdClient::connect(url).await.unwrap();
    let no_requests = tokio_stream::pending::<TsoRequest>();
    let mut timestamps = tikv.tso(no_requests).await.unwrap().into_inner();
    let mut redis = connect(place.port(stuck));

    let strace = delay(&nodes[stuck - 1], "fdatasync", 10 * DEADLINE);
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
    let refusal = call(&mut connect(place.port(stuck)), &["SET", "key", "refused"]);
    assert!(
        format!("{refusal:?}").contains("CLUSTERDOWN"),
        "{refusal:?}"
    );

    drop(strace);
    assert_eq!(
        place.ask(stuck, &["GET", "key"]),
        Reply::Bulk("before".into())
    );
    assert!(tikv.get_members(GetMembersRequest::default()).await.is_ok());
}
