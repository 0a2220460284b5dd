//! A leader whose system calls are slow transfers its leadership. strace delays the calls.

use std::process::Command;

use test_support::{Process, is_installed, leader, until};
use wire::Reply;

use crate::support::place;

fn check_transfer(system_call: &str) {
    let scope = std::fs::read_to_string("/proc/sys/kernel/yama/ptrace_scope");
    if !is_installed("strace") || scope.is_ok_and(|scope| scope.trim() != "0") {
        println!("SKIPPED: strace is not installed, or may not attach to a process");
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
    let mut strace = Command::new("strace");
    strace.args([
        "-fqq",
        "-o/dev/null",
        &format!("-p{}", nodes[slow - 1].id()),
    ]);
    strace.arg(format!("--trace={system_call}"));
    strace.arg(format!("--inject={system_call}:delay_exit=1100000"));
    let _strace = Process::start(strace).unwrap();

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
