//! Snapshots for a node that was stopped for a long time, so that the other nodes have already
//! removed the log entries that it needs.

use std::fs;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use resp::Reply;
use test_support::waiting::Players;
use test_support::{Place, Process, Signal, SmallDisk, call, connect, leader, memory_bytes, until};

use crate::support::place;

const VALUE_BYTES: usize = 32 << 10;
/// Number of values that the test writes. Together they take 6 MiB, six times the maximum size of
/// the log.
const VALUES: usize = 200;
/// Size of the values in the test that measures memory.
const LARGE_VALUE_BYTES: usize = 1 << 20;
const LARGE_VALUES: usize = 100;
/// Maximum number of attempts to kill a node while it receives a snapshot.
const ATTEMPTS: usize = 20;

fn start(place: &Place, id: usize) -> Process {
    place.found_with(id, &["--segment-mib=1".to_owned()])
}

fn fill(place: &Place, id: usize, round: usize) {
    for key in 0..VALUES {
        let value = format!("{round}-{key}-").repeat(VALUE_BYTES / 10);
        let key = format!("key-{key}");
        assert_eq!(place.ask(id, &["SET", &key, &value]), Reply::OK);
    }
}

/// Stops the writing thread when dropped, also if the test fails.
struct Ends<'a>(&'a AtomicBool);

impl Drop for Ends<'_> {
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
fn lagging_node_catches_up_by_snapshot_after_crash() {
    let place = place(3, 3);
    let mut nodes: Vec<_> = (1..=3).map(|id| Some(start(&place, id))).collect();
    let away = leader(place.port(1)) % 3 + 1;
    let there = away % 3 + 1;
    let dir = place.data_dir(away);
    let in_use = || fs::read(dir.join("STATE")).ok();
    let (stop, written) = (AtomicBool::new(false), AtomicUsize::new(0));
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !stop.load(Ordering::Relaxed) {
                let key = format!("count-{}", written.load(Ordering::Relaxed));
                assert_eq!(place.ask(there, &["SET", &key, "x"]), Reply::OK);
                written.fetch_add(1, Ordering::Relaxed);
            }
        });
        let _ends = Ends(&stop);
        let caught = (0..ATTEMPTS).find(|&round| {
            nodes[away - 1].take().unwrap().kill();
            fill(&place, there, round);
            let before = in_use();
            nodes[away - 1] = Some(start(&place, away));
            until("the node receives a snapshot", || {
                (is_receiving(&dir, &before) || in_use() != before).then_some(())
            });
            nodes[away - 1].take().unwrap().kill();
            let caught = in_use() == before;
            nodes[away - 1] = Some(start(&place, away));
            caught
        });
        assert!(
            caught.is_some(),
            "the node always installed the snapshot before it was killed"
        );
        until("the snapshot is installed", in_use);
    });
    assert!(written.load(Ordering::Relaxed) > 0);
    for key in 0..VALUES {
        let key = format!("key-{key}");
        let expected = place.ask(there, &["GET", &key]);
        assert_eq!(place.ask(away, &["GET", &key]), expected);
    }
    for count in 0..written.load(Ordering::Relaxed) {
        let key = format!("count-{count}");
        assert_eq!(place.ask(away, &["GET", &key]), Reply::bulk("x"));
    }
    until("the unused engines are removed", || {
        let states = ["state", "state-1", "state-2"].map(|name| is_used(&dir.join(name)));
        (states.iter().filter(|&&used| used).count() == 1).then_some(())
    });
}

#[test]
fn snapshot_wakes_waiting_clients_and_invalidates_caches() {
    let place = place(3, 3);
    let nodes = [1, 2, 3].map(|id| start(&place, id));
    let away = leader(place.port(1)) % 3 + 1;
    let there = away % 3 + 1;
    let in_use = || fs::read(place.data_dir(away).join("STATE")).ok();
    place.ask(away, &["SET", "has", "started"]);
    let mut players = Players::new([away, there].map(|id| place.port(id)));
    players.play(
        "
        a1 BLPOP q 0 => waits
        a2 HELLO 3 => ...
        a2 CLIENT TRACKING ON
        a2 LLEN q => :0
        ",
    );
    let before = in_use();
    nodes[away - 1].signal(Signal::STOP);
    // The sockets may still hold the first entries for the stopped node, but not the one with `q`.
    (0..3).for_each(|round| fill(&place, there, round));
    assert_eq!(place.ask(there, &["RPUSH", "q", "x"]), Reply::Integer(1));
    (3..5).for_each(|round| fill(&place, there, round));
    nodes[away - 1].signal(Signal::CONT);
    players.play("a1 => *2 q x\n a2 => *2 invalidate $-1");
    assert_ne!(in_use(), before, "the node has installed a snapshot");
}

#[test]
fn snapshot_transfer_uses_bounded_memory_on_both_nodes() {
    let place = place(3, 3);
    let mut nodes: Vec<_> = (1..=3).map(|id| Some(start(&place, id))).collect();
    let leads = leader(place.port(1));
    let away = leads % 3 + 1;
    nodes[away - 1].take().unwrap().kill();
    let value = "x".repeat(LARGE_VALUE_BYTES);
    for key in 0..LARGE_VALUES {
        let key = format!("key-{key}");
        assert_eq!(place.ask(leads, &["SET", &key, &value]), Reply::OK);
    }
    let leader = nodes[leads - 1].as_ref().unwrap();
    let peak_bytes = |node: &Process| memory_bytes(node.id(), "VmHWM") as usize;
    let before = peak_bytes(leader);
    let receiver = start(&place, away);
    let pointer = place.data_dir(away).join("STATE");
    until("the snapshot is installed", || {
        pointer.exists().then_some(())
    });
    let all = LARGE_VALUES * LARGE_VALUE_BYTES;
    // Linux updates the peak only from time to time, so a later reading can be lower.
    let sent = peak_bytes(leader).saturating_sub(before);
    let received = peak_bytes(&receiver);
    eprintln!(
        "snapshot of {all} bytes: the sender needed {sent} bytes more, the receiver {received} bytes"
    );
    assert!(sent < all / 4 && received < all / 2, "{sent} {received}");
    assert_eq!(
        place.ask(away, &["STRLEN", "key-7"]),
        Reply::Integer(1 << 20)
    );
}

#[test]
fn cluster_restarts_on_full_disks_and_flushall_frees_them() {
    let place = place(3, 3);
    let disks = (1..=3).map(|id| SmallDisk::mount(&place.data_dir(id), 32));
    let disks = match disks.collect::<Result<Vec<_>, _>>() {
        Ok(disks) => disks,
        Err(why) => return test_support::skip(&format!("no disk can be mounted: {why}")),
    };
    let start = || [1, 2, 3].map(|id| place.start(id));
    let (mut nodes, value) = (start(), "x".repeat(200_000));
    for key in 0..30 {
        place.ask(1, &["SET", &key.to_string(), &value]);
    }
    for id in 1..=3 {
        assert_eq!(place.ask(id, &["DBSIZE"]), Reply::Integer(30));
    }
    for (node, disk) in nodes.iter_mut().zip(&disks) {
        node.kill();
        disk.fill().unwrap();
    }
    let _nodes = start();
    assert_eq!(place.ask(2, &["GET", "0"]), Reply::bulk(value.clone()));
    let refused = call(
        &mut connect(place.port(2)),
        &["SET", "large", &value.repeat(10)],
    );
    assert!(format!("{refused:?}").contains("disk full"), "{refused:?}");
    assert_eq!(place.ask(3, &["FLUSHALL"]), Reply::OK);
    assert_eq!(place.ask(1, &["SET", "after", &value.repeat(3)]), Reply::OK);
}

#[test]
fn write_that_does_not_fit_into_the_log_blocks_no_others() {
    for count in [1, 3] {
        let place = place(count, count);
        let mut disks = Vec::new();
        let mut nodes: Vec<_> = (1..=count).map(|id| start(&place, id)).collect();
        // The nodes measure only the disk of their state. Move each log to another disk, so that
        // the leader accepts a write that its log refuses.
        for (id, node) in (1..).zip(&mut nodes) {
            place.ask(id, &["DBSIZE"]);
            node.terminate().unwrap();
            let (log, old) = (
                place.data_dir(id).join("log"),
                place.path().join(format!("log-{id}")),
            );
            fs::rename(&log, &old).unwrap();
            let Ok(disk) = SmallDisk::mount(&log, 64) else {
                return test_support::skip("no small disk can be mounted");
            };
            disks.push(disk);
            for file in fs::read_dir(old).unwrap().flatten() {
                fs::copy(file.path(), log.join(file.file_name())).unwrap();
            }
            node.restart().unwrap();
        }
        for id in 1..=count {
            assert_eq!(place.ask(id, &["SET", &id.to_string(), "x"]), Reply::OK);
        }
        for disk in &disks {
            disk.forbid_new_files().unwrap();
        }
        // The leader accepts this value, but it needs a new segment of the log.
        let request = ["SET", "large", &"x".repeat(2 << 20)];
        let reply = call(&mut connect(place.port(leader(place.port(1)))), &request);
        assert!(format!("{reply:?}").contains("UNKNOWN"), "{reply:?}");
        assert_eq!(place.ask(1, &["DBSIZE"]), Reply::Integer(count as i64));
        assert_eq!(place.ask(count, &["FLUSHALL"]), Reply::OK);
    }
}

#[test]
fn keys_expire_and_can_be_deleted_on_a_disk_without_inodes() {
    let place = place(1, 1);
    let Ok(disk) = SmallDisk::mount(&place.data_dir(1), 64) else {
        return test_support::skip("no small disk can be mounted");
    };
    let _node = start(&place, 1);
    assert_eq!(place.ask(1, &["SET", "a", "1"]), Reply::OK);
    assert_eq!(place.ask(1, &["SET", "b", "1", "EX", "2"]), Reply::OK);
    disk.forbid_new_files().unwrap();
    let mut client = connect(place.port(1));
    until("writes are refused", || {
        (call(&mut client, &["SET", "a", "2"]) != Reply::OK).then_some(())
    });
    assert_eq!(call(&mut client, &["DEL", "a"]), Reply::Integer(1));
    until("the key has expired", || {
        (call(&mut client, &["GET", "b"]) == Reply::Null).then_some(())
    });
}

#[test]
fn old_state_is_deleted_only_if_a_majority_has_the_data() {
    let place = place(3, 3);
    let Ok(_disk) = SmallDisk::mount(&place.data_dir(3), 32) else {
        return test_support::skip("no small disk can be mounted");
    };
    let mut nodes: Vec<_> = (1..=3).map(|id| start(&place, id)).collect();
    // The values take more than half of the disk.
    let write_all = |id, value: &str| {
        for key in 0..68 {
            assert_eq!(place.ask(id, &["SET", &key.to_string(), value]), Reply::OK);
        }
    };
    let [old, new] = ["o", "n"].map(|letter| letter.repeat(256 << 10));
    write_all(3, &old);
    nodes[2].terminate().unwrap();
    write_all(1, &new);
    nodes[1].terminate().unwrap();
    nodes[2].restart().unwrap();
    place.logs(3, "keeping the old state");
    let log = fs::read_to_string(place.log(3)).unwrap();
    assert!(!log.contains("deleting the old state"), "{log}");
    nodes[1].restart().unwrap();
    place.logs(3, "deleting the old state");
    assert!(place.ask(3, &["GET", "0"]) == Reply::bulk(new));
}
