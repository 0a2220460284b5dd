//! The memory budget of real nodes, at its limit.

use std::ops::Range;

use resp::Reply;
use test_support::memory_budget::{self, OPTION};
use test_support::{Cluster, call, connect, info_number, memory_bytes, wait_until};

use crate::support::{operator, start_cluster};

#[test]
#[ignore = "slow"]
fn no_command_exceeds_the_budget_of_a_full_node() {
    let cluster = start_cluster(1, OPTION);
    memory_budget::check_every_command(cluster.port(1), cluster.pid(1), 80 << 20);
}

#[test]
#[ignore = "slow"]
fn unacknowledged_stream_entries_have_a_ceiling() {
    let cluster = start_cluster(1, OPTION);
    memory_budget::check_pending_entries(cluster.port(1), cluster.pid(1));
}

#[test]
fn start_with_too_many_keys_logs_a_warning() {
    let mut cluster = start_cluster(1, OPTION);
    for number in 0..200 {
        let key = format!("{number}:{}", "x".repeat(40_000));
        assert_eq!(cluster.ask(1, &["SET", &key, "1"]), Reply::OK);
    }

    // The stored limit overrides the option.
    cluster.ask(1, &["CONFIG", "SET", "maxmemory", "1mb"]);
    cluster.stop(1);
    cluster.restart(1);
    cluster.wait_for_log(1, "raise --max-memory or delete keys");
}

#[test]
fn node_suspends_an_implied_limit_that_its_data_exceeds() {
    let mut cluster = start_cluster(1, "");
    let value = "x".repeat(100_000);
    let write = |cluster: &Cluster, keys: Range<u32>| {
        for key in keys {
            cluster.ask(1, &["SET", &key.to_string(), &value]);
        }
    };
    write(&cluster, 0..30);
    cluster.stop(1);

    cluster.start(1, "--max-memory=1mb --max-memory-policy=allkeys-lru");
    write(&cluster, 30..40);
    assert_eq!(cluster.ask(1, &["DBSIZE"]), Reply::Integer(40));
    cluster.wait_for_log(1, "pass a larger --max-data-size");

    cluster.ask(1, &["FLUSHALL"]);
    cluster.wait_for_log(1, "no longer suspended");
    write(&cluster, 0..30);
    cluster.wait_for_log(1, "evicting keys");
    wait_until("the metric counts the evicted keys", || {
        cluster.metrics(1).get("kvs_evicted_keys_total") == 20.0
    });
}

#[test]
fn error_for_a_large_value_names_the_option() {
    let cluster = start_cluster(1, "--max-memory=1mb");
    cluster.ask(1, &["SET", "small", "1"]);

    let reply = call(
        &mut connect(cluster.port(1)),
        &["SET", "large", &"x".repeat(15 << 20)],
    );
    let Reply::Error(message) = reply else {
        panic!("{reply:?}");
    };
    assert!(
        message.contains("raise --max-memory") && !message.contains("batches"),
        "{message}"
    );
}

#[test]
fn burst_of_large_requests_waits_instead_of_failing() {
    let cluster = start_cluster(1, OPTION);
    memory_budget::check_burst(cluster.port(1), cluster.pid(1));
}

#[test]
#[ignore = "slow"]
fn full_node_installs_a_snapshot_within_its_budget() {
    let mut cluster = start_cluster(3, &format!("{OPTION} --election-timeout-ms=5000"));
    let leader = cluster.leader();
    let follower = leader % 3 + 1;
    let mut client = connect(cluster.port(leader));

    let key = |number: u32| format!("{number}:{}", "x".repeat(8000));
    let keys =
        (0..).take_while(|&number| call(&mut client, &["SET", &key(number), "1"]) == Reply::OK);
    let keys = keys.count() as u32;
    let applied = |port| info_number(port, "raft_applied");
    let goal = applied(cluster.port(leader));
    wait_until("the follower is full", || {
        applied(cluster.port(follower)) >= goal
    });

    // The follower misses more entries than the leader's log keeps.
    cluster.kill(follower);
    call(&mut client, &["DEL", &key(0), &key(1), &key(2)]);
    for _ in 0..100 {
        assert_eq!(
            call(&mut client, &["SET", "large", &"x".repeat(1 << 19)]),
            Reply::OK
        );
    }
    cluster.restart(follower);

    assert_eq!(
        cluster.ask(follower, &["DBSIZE"]),
        Reply::Integer(i64::from(keys) - 2)
    );
    assert!(cluster.data_dir(follower).join("STATE").exists());
    let peak_mib = memory_bytes(cluster.pid(follower), "VmHWM") >> 20;
    assert!(peak_mib <= 220, "{peak_mib} MiB");
}

/// Number of long keys that fill more than half of a node's index.
const LONG_KEYS: u32 = 2200;

fn long_key(number: u32) -> String {
    format!("{number}:{}", "x".repeat(40_000))
}

/// Calls `change` with a leader and a follower, whose backup has stalled and must be cancelled.
fn check_stalled_backup(change: impl FnOnce(&mut Cluster, usize, usize)) {
    let mut cluster = start_cluster(3, &format!("{OPTION} --election-timeout-ms=5000"));
    let leader = cluster.leader();
    let follower = leader % 3 + 1;
    let mut client = connect(cluster.port(leader));
    for number in 0..LONG_KEYS {
        assert_eq!(
            call(&mut client, &["SET", &long_key(number), "1"]),
            Reply::OK
        );
    }

    let runtime = tokio::runtime::Runtime::new().unwrap();
    let operator = operator(&cluster, follower);
    let (_, mut backup) = runtime.block_on(operator.backup(false)).unwrap();

    change(&mut cluster, leader, follower);
    assert_eq!(call(&mut client, &["SET", "last", "1"]), Reply::OK);
    wait_until("the follower has the last key", || {
        cluster.ask(follower, &["GET", "last"]) == Reply::bulk("1")
    });
    let peak_mib = memory_bytes(cluster.pid(follower), "VmHWM") >> 20;
    assert!(peak_mib <= 256, "{peak_mib} MiB");

    let error = loop {
        match runtime.block_on(backup.message()) {
            Ok(part) => assert!(part.is_some(), "the backup is complete"),
            Err(error) => break error,
        }
    };
    assert!(error.message().contains("back up the leader"), "{error}");
}

#[test]
#[ignore = "slow"]
fn follower_cancels_a_stalled_backup_that_keeps_too_many_keys() {
    check_stalled_backup(|cluster, leader, _| {
        let mut client = connect(cluster.port(leader));
        for number in 0..LONG_KEYS {
            let request = ["RENAME", &long_key(number), &long_key(number + LONG_KEYS)];
            assert_eq!(call(&mut client, &request), Reply::OK);
        }
    });
}

#[test]
#[ignore = "slow"]
fn follower_cancels_a_stalled_backup_to_install_a_snapshot() {
    check_stalled_backup(|cluster, leader, follower| {
        // The follower misses more entries than the leader's log keeps.
        assert!(cluster.node(follower).pause());
        for _ in 0..150 {
            let reply = cluster.ask(leader, &["SET", "large", &"x".repeat(1 << 19)]);
            assert_eq!(reply, Reply::OK);
        }
        assert!(cluster.node(follower).resume());
        cluster.wait_for_log(follower, "snapshot installed");
    });
}
