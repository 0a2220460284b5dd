//! Snapshots for a node that was stopped for a long time, so that the other nodes have already
//! removed the log entries that it needs.

use std::fs;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use resp::Reply;
use test_support::waiting::Players;
use test_support::{
    Cluster, DEADLINE, Signal, ask, call, connect, memory_bytes, size, until, wait_until,
};

use crate::support::{prepare_cluster, start_cluster};

/// Number of bytes that [`fill`] writes: several times the maximum size of the log.
const FILL_BYTES: usize = 3_600_000;
/// Size of the values in the test that measures memory.
const LARGE_VALUE_BYTES: usize = 1 << 20;
/// Number of those values. The data must dwarf the program and its fixed buffers, which take about
/// 50 MiB when the queues are full.
const LARGE_VALUES: usize = 300;
/// Maximum number of attempts to kill a node while it receives a snapshot.
const ATTEMPTS: usize = 20;

const SMALL_LOG: &str = "--segment-mib=1";

/// Returns the number of values that [`fill`] writes.
fn value_count() -> usize {
    size(30, 200)
}

fn fill(cluster: &Cluster, id: usize, round: usize) {
    for key in 0..value_count() {
        let pattern = format!("{round}-{key}-");
        let value = pattern.repeat(FILL_BYTES / value_count() / pattern.len());
        let key = format!("key-{key}");
        assert_eq!(cluster.ask(id, &["SET", &key, &value]), Reply::OK);
    }
}

/// Stops the writing thread when dropped, also if the test fails.
struct StopOnDrop<'a>(&'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

fn is_used(dir: &Path) -> bool {
    fs::read_dir(dir).is_ok_and(|mut files| files.next().is_some())
}

/// Returns whether a node is receiving a snapshot that it has not installed yet. `before` is the
/// content of the file `STATE` when the node started.
fn is_receiving(dir: &Path, before: &Option<Vec<u8>>) -> bool {
    let others = ["state", "state-1", "state-2"].map(|name| dir.join(name));
    let used = others.iter().filter(|dir| is_used(dir)).count();
    used > 1 && fs::read(dir.join("STATE")).ok() == *before
}

#[test]
#[ignore = "slow"]
fn lagging_node_catches_up_by_snapshot_after_crash() {
    let mut cluster = start_cluster(3, SMALL_LOG);
    let away = cluster.leader() % 3 + 1;
    let there = away % 3 + 1;
    let dir = cluster.data_dir(away);
    let in_use = || fs::read(dir.join("STATE")).ok();
    let stop = AtomicBool::new(false);
    let written = AtomicUsize::new(0);
    let port = cluster.port(there);

    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !stop.load(Ordering::Relaxed) {
                let key = format!("count-{}", written.load(Ordering::Relaxed));
                assert_eq!(ask(port, &["SET", &key, "x"]), Reply::OK);
                written.fetch_add(1, Ordering::Relaxed);
            }
        });
        let _stop_on_drop = StopOnDrop(&stop);

        // Kill the node while it receives a snapshot. If `STATE` has changed, the snapshot was
        // already installed, so try again.
        let caught = (0..ATTEMPTS).find(|&round| {
            cluster.kill(away);
            fill(&cluster, there, round);
            let before = in_use();
            cluster.restart(away);
            // The transfer is short, so the growing pauses of `until` could miss it.
            let began = Instant::now();
            while !is_receiving(&dir, &before) && in_use() == before {
                assert!(began.elapsed() < DEADLINE, "the node gets no snapshot");
                std::thread::sleep(Duration::from_millis(5));
            }
            cluster.kill(away);
            let caught = in_use() == before;
            cluster.restart(away);
            caught
        });
        assert!(
            caught.is_some(),
            "the node always installed the snapshot before it was killed"
        );
        until("the snapshot is installed", in_use);
    });

    assert!(written.load(Ordering::Relaxed) > 0);
    for key in 0..value_count() {
        let key = format!("key-{key}");
        let expected = cluster.ask(there, &["GET", &key]);
        assert_eq!(cluster.ask(away, &["GET", &key]), expected);
    }
    for count in 0..written.load(Ordering::Relaxed) {
        let key = format!("count-{count}");
        assert_eq!(cluster.ask(away, &["GET", &key]), Reply::bulk("x"));
    }
    wait_until("the unused engines are removed", || {
        let states = ["state", "state-1", "state-2"].map(|name| is_used(&dir.join(name)));
        states.iter().filter(|&&used| used).count() == 1
    });
}

#[test]
#[ignore = "slow"]
fn snapshot_wakes_waiting_clients_and_invalidates_caches() {
    let mut cluster = start_cluster(3, SMALL_LOG);
    let away = cluster.leader() % 3 + 1;
    let there = away % 3 + 1;
    let pointer = cluster.data_dir(away).join("STATE");
    let in_use = || fs::read(&pointer).ok();
    cluster.ask(away, &["SET", "has", "started"]);
    let mut players = Players::new([away, there].map(|id| cluster.port(id)));
    players.play(
        "
        a1 BLPOP q 0 => waits
        a2 HELLO 3 => ...
        a2 CLIENT TRACKING ON
        a2 LLEN q => :0
        ",
    );

    let before = in_use();
    cluster.node(away).signal(Signal::STOP);
    // Exceed the 16 MiB that the leader may have in flight, so that the stopped node never gets the
    // entry with `q`.
    (0..6).for_each(|round| fill(&cluster, there, round));
    assert_eq!(cluster.ask(there, &["RPUSH", "q", "x"]), Reply::Integer(1));
    (6..8).for_each(|round| fill(&cluster, there, round));

    cluster.node(away).signal(Signal::CONT);
    players.play("a1 => *2 q x\n a2 => *2 invalidate $-1");
    assert_ne!(in_use(), before, "the node has installed a snapshot");
}

#[test]
#[ignore = "slow"]
fn snapshot_transfer_uses_bounded_memory_on_both_nodes() {
    let mut cluster = start_cluster(3, SMALL_LOG);
    let leads = cluster.leader();
    let away = leads % 3 + 1;
    cluster.kill(away);
    let value = "x".repeat(LARGE_VALUE_BYTES);
    for key in 0..LARGE_VALUES {
        let key = format!("key-{key}");
        assert_eq!(cluster.ask(leads, &["SET", &key, &value]), Reply::OK);
    }

    let peak_bytes = |pid| memory_bytes(pid, "VmHWM") as usize;
    let before = peak_bytes(cluster.pid(leads));
    cluster.restart(away);
    let pointer = cluster.data_dir(away).join("STATE");
    until("the snapshot is installed", || {
        pointer.exists().then_some(())
    });

    let all = LARGE_VALUES * LARGE_VALUE_BYTES;
    // Linux updates the peak only from time to time, so a later reading can be lower.
    let sent = peak_bytes(cluster.pid(leads)).saturating_sub(before);
    let received = peak_bytes(cluster.pid(away));
    assert!(sent < all / 4 && received < all / 2, "{sent} {received}");
    assert_eq!(
        cluster.ask(away, &["STRLEN", "key-7"]),
        Reply::Integer(1 << 20)
    );
}

#[test]
#[ignore = "needs root"]
fn cluster_restarts_on_full_disks_and_flushall_frees_them() {
    let mut cluster = prepare_cluster(3, 3);
    if !(1..=3).all(|id| cluster.mount(&cluster.data_dir(id), 32)) {
        return;
    }
    cluster.start_all("");
    let value = "x".repeat(200_000);
    for key in 0..30 {
        cluster.ask(1, &["SET", &key.to_string(), &value]);
    }
    for id in 1..=3 {
        assert_eq!(cluster.ask(id, &["DBSIZE"]), Reply::Integer(30));
    }

    for id in 1..=3 {
        cluster.kill(id);
        cluster.disks()[id - 1].fill().unwrap();
    }
    cluster.start_all("");
    assert_eq!(cluster.ask(2, &["GET", "0"]), Reply::bulk(value.clone()));
    let refused = call(
        &mut connect(cluster.port(2)),
        &["SET", "large", &value.repeat(10)],
    );
    assert!(format!("{refused:?}").contains("disk full"), "{refused:?}");
    assert_eq!(cluster.ask(3, &["FLUSHALL"]), Reply::OK);
    assert_eq!(
        cluster.ask(1, &["SET", "after", &value.repeat(3)]),
        Reply::OK
    );
}

#[test]
#[ignore = "needs root"]
fn write_that_does_not_fit_into_the_log_blocks_no_others() {
    for count in [1, 3] {
        let mut cluster = start_cluster(count, SMALL_LOG);
        // The nodes measure only the disk of their state. Move each log to another disk, so that
        // the leader accepts a write that its log refuses.
        for id in 1..=count {
            cluster.ask(id, &["DBSIZE"]);
            cluster.stop(id);
            let log = cluster.data_dir(id).join("log");
            let old = cluster.path().join(format!("log-{id}"));
            fs::rename(&log, &old).unwrap();
            if !cluster.mount(&log, 64) {
                return;
            }
            for file in fs::read_dir(old).unwrap().flatten() {
                fs::copy(file.path(), log.join(file.file_name())).unwrap();
            }
            cluster.restart(id);
        }
        for id in 1..=count {
            assert_eq!(cluster.ask(id, &["SET", &id.to_string(), "x"]), Reply::OK);
        }

        for disk in cluster.disks() {
            disk.forbid_new_files().unwrap();
        }
        // The leader accepts this value, but it needs a new segment of the log.
        let request = ["SET", "large", &"x".repeat(2 << 20)];
        let reply = call(&mut connect(cluster.port(cluster.leader())), &request);
        assert!(format!("{reply:?}").contains("UNKNOWN"), "{reply:?}");
        assert_eq!(cluster.ask(1, &["DBSIZE"]), Reply::Integer(count as i64));
        assert_eq!(cluster.ask(count, &["FLUSHALL"]), Reply::OK);
    }
}

#[test]
#[ignore = "needs root"]
fn keys_expire_and_can_be_deleted_on_a_disk_without_inodes() {
    let mut cluster = prepare_cluster(1, 1);
    if !cluster.mount(&cluster.data_dir(1), 64) {
        return;
    }
    cluster.start(1, SMALL_LOG);
    assert_eq!(cluster.ask(1, &["SET", "a", "1"]), Reply::OK);
    assert_eq!(cluster.ask(1, &["SET", "b", "1", "EX", "2"]), Reply::OK);
    cluster.disks()[0].forbid_new_files().unwrap();
    let mut client = connect(cluster.port(1));
    wait_until("writes are refused", || {
        call(&mut client, &["SET", "a", "2"]) != Reply::OK
    });
    assert_eq!(call(&mut client, &["DEL", "a"]), Reply::Integer(1));
    wait_until("the key has expired", || {
        call(&mut client, &["GET", "b"]) == Reply::Null
    });
}

#[test]
#[ignore = "needs root"]
fn old_state_is_deleted_only_if_a_majority_has_the_data() {
    let mut cluster = prepare_cluster(3, 3);
    if !cluster.mount(&cluster.data_dir(3), 32) {
        return;
    }
    cluster.start_all(SMALL_LOG);
    // The values take more than half of the disk.
    let write_all = |port, value: &str| {
        for key in 0..68 {
            assert_eq!(ask(port, &["SET", &key.to_string(), value]), Reply::OK);
        }
    };
    let [old, new] = ["o", "n"].map(|letter| letter.repeat(256 << 10));
    write_all(cluster.port(3), &old);
    cluster.stop(3);
    write_all(cluster.port(1), &new);

    // Node 3 has no room for both states. While node 2 is down, it must keep the old one.
    cluster.stop(2);
    cluster.restart(3);
    cluster.wait_for_log(3, "keeping the old state");
    let log = cluster.log(3);
    assert!(!log.contains("deleting the old state"), "{log}");

    cluster.restart(2);
    cluster.wait_for_log(3, "deleting the old state");
    assert!(cluster.ask(3, &["GET", "0"]) == Reply::bulk(new));
}
