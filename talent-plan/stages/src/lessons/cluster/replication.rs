//! The stages of the lab `cluster`.

use std::path::Path;
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use simulation::Random;
use simulation::history::Operation::{self, Delete, Get, Increment, Set};

use super::clients::{Key, expect_result};
use super::network::Cut;
use super::processes::{Cluster, NODES, Reply, others};
use crate::{Hint, Rule, StageResult, Trial, strace};

const ELECTION: Rule = Rule {
    why: "each node listens on `--addr`, answers PING and ROLE itself, also in lower case, and exchanges Raft's messages with the addresses in `--nodes`.",
    hint: Hint {
        question: "In the Raft labs, the simulator woke your server and delivered its messages. Which code does that now?",
        idea: "Wait for a job until the time in `wake`. Then give Raft `Event::Wake` if this time has come, even if jobs are waiting. Send each message of an answer as a request to its node, on another thread.",
        solution: ("cluster/rust/src/node/mod.rs", "pub fn run"),
    },
};

pub(super) fn election(trial: &Trial) -> StageResult {
    let mut cluster = Cluster::new(trial, &ELECTION)?;
    for node in NODES {
        cluster.expect(node, &["PING"], &Reply::Status("PONG".into()))?;

        let role = cluster.call(node, &["role"])?;
        if !matches!(role, Reply::Status(_)) {
            return Err(cluster.fail("+leader, +follower or +candidate", &role));
        }
    }
    cluster.leader()?;
    Ok(None)
}

const ANY_NODE: Rule = Rule {
    why: "a client may send each command to any node, and gets the reply that a single server would give.",
    hint: Hint {
        question: "A follower gets a request. How does it know the leader, and is its own map up to date?",
        idea: "The leader proposes each request, and replies when it applies the entry. A follower forwards each request, also GET, to the node that sends it AppendEntries in the current term.",
        solution: ("cluster/rust/src/node/mod.rs", "fn serve"),
    },
};

pub(super) fn any_node(trial: &Trial) -> StageResult {
    let cluster = &mut Cluster::new(trial, &ANY_NODE)?;
    let leader = cluster.leader()?;

    let mut key = Key::new("a");
    for node in [leader].into_iter().chain(others(leader)) {
        for operation in [Set(10), Increment, Delete] {
            key.execute(cluster, node, operation)?;

            // The leader comes last: its read would tell the followers about the commit.
            for reader in others(leader).into_iter().chain([leader]) {
                key.execute(cluster, reader, Get)?;
            }
        }
    }

    // Raft uses some of these keys on its disk. They must not mix with those of clients.
    let values = [
        ("snapshot", "café \"1\"\r\n\0"),
        ("vote", ""),
        ("a b", "null"),
    ];
    for (node, (key, value)) in NODES.into_iter().zip(values) {
        // The reply is the learner's choice, but the node must survive.
        let _damaged = cluster.send(node, &["RAFT", value])?;

        expect_result(cluster, node, &["set", key, value], &Reply::ok())?;
        for wrong in [&["INCR", key][..], &["SET", key], &["COMMAND", "DOCS"]] {
            expect_result(cluster, node, wrong, &Reply::Error("ERR".into()))?;
        }
        expect_result(cluster, node, &["GET", key], &Reply::Bulk(value.into()))?;
    }
    Ok(None)
}

const DEAD_LEADER: Rule = Rule {
    why: "any two nodes serve clients, and have all acknowledged writes. A node that starts again rejoins the cluster.",
    hint: Hint {
        question: "What happens to a connection when its peer dies? And do followers execute the entries too?",
        idea: "After an error, drop the message, and connect again for the next one. Each node executes each applied entry, even if no client waits there.",
        solution: ("cluster/rust/src/node/peers.rs", "fn deliver_all"),
    },
};

pub(super) fn dead_leader(trial: &Trial) -> StageResult {
    let cluster = &mut Cluster::new(trial, &DEAD_LEADER)?;
    let mut key = Key::new("a");
    for _ in 0..3 {
        let leader = cluster.leader()?;
        key.execute(cluster, leader, Increment)?;

        cluster.kill(leader);
        key.read_everywhere(cluster)?;

        cluster.start(leader)?;
        key.execute(cluster, leader, Increment)?;
    }
    Ok(None)
}

const RESTART: Rule = Rule {
    why: "after a restart of all nodes, each acknowledged write has taken effect exactly once.",
    hint: Hint {
        question: "Where does the field `write` of an answer go? Where does the field `disk` of `Start` come from?",
        idea: "Save `write` in your store as one batch, and read all keys back at the start. Keep the state machine only in memory, because Raft applies its log again.",
        solution: ("cluster/rust/src/node/disk.rs", "pub fn save"),
    },
};

pub(super) fn restart(trial: &Trial) -> StageResult {
    let cluster = &mut Cluster::new(trial, &RESTART)?;
    let mut key = Key::new("a");
    for operation in [Increment, Delete] {
        let leader = cluster.leader()?;
        key.execute(cluster, leader, operation)?;

        cluster.restart_all()?;
        key.read_everywhere(cluster)?;
    }
    Ok(None)
}

const SLOW_DISK: Rule = Rule {
    why: "a write is acknowledged only when two nodes have synced it. Otherwise a power failure can lose it.",
    hint: Hint {
        question: "An answer has a new entry in `write`, and its confirmation in `send`. Which do you carry out first?",
        idea: "Save `write` first, and wait for the sync. Only then send, install and apply. Skip an empty `write`, or each heartbeat costs a sync.",
        solution: ("cluster/rust/src/node/mod.rs", "fn step"),
    },
};

pub(super) fn slow_disk(trial: &Trial) -> StageResult {
    const DELAY: Duration = Duration::from_millis(80);
    const SYNCS: &str = "fsync,fdatasync,sync,syncfs";
    let trace = format!("-etrace={SYNCS}");
    let inject = format!("-einject={SYNCS}:delay_enter={}", DELAY.as_micros());
    let options = [trace.as_str(), &inject, "-o/dev/null"];
    strace::check(&options)?;

    // Only two nodes run, so each majority includes the slow one.
    let cluster = &mut Cluster::new(trial, &SLOW_DISK)?;
    let leader = cluster.leader()?;
    let [slow, dead] = others(leader);
    cluster.kill(slow);
    cluster.start_with(slow, trial.program.under_strace(&options))?;
    cluster.note(&format!("each sync of node-{slow} takes {DELAY:?} longer"));
    cluster.kill(dead);

    let mut key = Key::new("a");
    for value in 1..=6 {
        // An earlier sync that is still running would hide the mistake.
        thread::sleep(2 * DELAY);

        let start = Instant::now();
        key.execute(cluster, leader, Set(value))?;
        if start.elapsed() < DELAY {
            let expected = format!("+OK after the sync of node-{slow}, which takes {DELAY:?}");
            return Err(cluster.fail(&expected, &"+OK before that sync can have ended"));
        }
    }
    Ok(None)
}

const FULL_DISK: Rule = Rule {
    why: "a node must not confirm an entry that it could not save.",
    hint: Hint {
        question: "What does your node do with the messages of an answer whose write has failed?",
        idea: "Return the error from `run`, which ends the node. Raft believes that the entry is on the disk, so it must not get another event.",
        ..SLOW_DISK.hint
    },
};

pub(super) fn full_disk(trial: &Trial) -> StageResult {
    let cluster = &mut Cluster::new(trial, &FULL_DISK)?;
    let leader = cluster.leader()?;
    let [full, dead] = others(leader);
    cluster.limit_disk(full, 100_000)?;
    cluster.kill(dead);

    let reply = cluster.call(leader, &["SET", "large", &"x".repeat(200_000)])?;
    if reply.is_result() {
        return Err(cluster.fail("-UNKNOWN or -TRYAGAIN", &reply));
    }
    Ok(None)
}

const CUT_OFF: Rule = Rule {
    why: "a node without a majority replies with an error: it acknowledges no write, and returns no old value. The other two go on.",
    hint: Hint {
        question: "The old leader does not know that it was replaced. What does it reply? And does any node wait for its silent peer?",
        idea: "Send reads through the log too, and reply only when the entry is applied. Reply UNKNOWN after two seconds. Give each peer its own thread and queue, and each socket a timeout.",
        solution: ("cluster/rust/src/node/mod.rs", "fn serve"),
    },
};

pub(super) fn cut_off(trial: &Trial) -> StageResult {
    let cluster = &mut Cluster::new(trial, &CUT_OFF)?;
    let mut key = Key::new("a");
    let old = cluster.leader()?;
    key.execute(cluster, old, Set(1))?;

    cluster.cut(Cut::Both(old));
    let write = cluster.send(old, &["SET", "b", "1"])?;

    // So many messages fill a short queue for the silent node.
    let new = cluster.leader()?;
    for value in 2..=40 {
        key.execute(cluster, new, Set(value))?;
    }
    key.attempt(cluster, old, Get)?;

    let reply = cluster.receive(write)?;
    if reply.is_result() {
        return Err(cluster.fail("-UNKNOWN or -TRYAGAIN", &reply));
    }
    cluster.heal();
    key.read_everywhere(cluster)?;
    Ok(None)
}

const REPLACED_ENTRY: Rule = Rule {
    why: "a client gets the result of its own request, even if another leader has put another request at the same index.",
    hint: Hint {
        question: "An entry is applied. How does the node know that it is the entry for which a client waits?",
        idea: "An index, an order or a counter of one node is not enough. Put an id into the command that no other request can have, such as the leader's term together with a counter.",
        solution: ("cluster/rust/src/node/waiting.rs", "pub fn add"),
    },
};

pub(super) fn replaced_entry(trial: &Trial) -> StageResult {
    let cluster = &mut Cluster::new(trial, &REPLACED_ENTRY)?;
    let old = cluster.leader()?;
    cluster.cut(Cut::Both(old));

    let new = cluster.leader()?;
    let mut committed = Key::new("a");
    for _ in 0..5 {
        committed.execute(cluster, new, Increment)?;
    }

    let mut replaced = Key::new("b");
    let mut pending = Vec::new();
    for value in 1..=3 {
        pending.push(replaced.send(cluster, old, Set(value))?);
    }
    // This gives the old leader the time to append the entries.
    cluster.call(old, &["ROLE"])?;
    cluster.heal();

    for pending in pending {
        replaced.receive(cluster, pending)?;
    }
    replaced.read_everywhere(cluster)?;
    Ok(None)
}

const LOST_REPLY: Rule = Rule {
    why: "a request takes effect at most once. TRYAGAIN promises that it never takes effect. If a node cannot know, it replies UNKNOWN.",
    hint: Hint {
        question: "A node has passed INCR on, and gets no answer. Has the counter changed?",
        idea: "The node cannot know. It must not forward the request again, and must not reply TRYAGAIN. The same holds for a leader that has appended the entry.",
        solution: ("cluster/rust/src/node/peers.rs", "fn ask_leader"),
    },
};

pub(super) fn lost_reply(trial: &Trial) -> StageResult {
    let cluster = &mut Cluster::new(trial, &LOST_REPLY)?;
    let mut key = Key::new("a");

    // First a follower misses the leader's reply. Then the leader misses those of the followers.
    for is_leader in [false, true] {
        let leader = cluster.leader()?;
        let id = if is_leader { leader } else { others(leader)[0] };
        key.execute(cluster, id, Get)?;

        cluster.cut(Cut::Incoming { id, pieces: 0 });
        key.attempt(cluster, id, Increment)?;
        cluster.heal();
        key.read_everywhere(cluster)?;
    }

    // A closed connection says as little as a silent one.
    let [follower, _] = others(cluster.leader()?);
    key.execute(cluster, follower, Get)?;
    cluster.cut(Cut::Closing(follower));
    key.attempt(cluster, follower, Increment)?;
    cluster.heal();
    key.read_everywhere(cluster)?;
    Ok(None)
}

const CATCH_UP: Rule = Rule {
    why: "snapshots keep the files small. A node restores its state from the leader's snapshot, and from its own after a restart.",
    hint: Hint {
        question: "When does your Raft get `Event::Snapshot`? What do you do with `install`, and with a `None` in `write`?",
        idea: "After every 50 applied entries, give Raft the encoded state machine, and carry out that answer too. `install` replaces the state machine, before `apply`. `None` removes a key from your store.",
        solution: ("cluster/rust/src/node/mod.rs", "fn step"),
    },
};

pub(super) fn catch_up(trial: &Trial) -> StageResult {
    const SIZE_LIMIT: u64 = 8_000_000;
    let cluster = &mut Cluster::new(trial, &CATCH_UP)?;
    let leader = cluster.leader()?;
    let [lagging, third] = others(leader);
    let mut removed = Key::new("removed");
    removed.execute(cluster, lagging, Set(1))?;
    removed.read_everywhere(cluster)?;

    cluster.kill(lagging);
    let mut counter = Key::new("counter");
    removed.execute(cluster, leader, Delete)?;
    let large = "x".repeat(40_000);
    for _ in 0..220 {
        expect_result(cluster, leader, &["SET", "large", &large], &Reply::ok())?;
    }
    // These requests span a snapshot, so the counter shows if its index is wrong.
    for _ in 0..60 {
        counter.execute(cluster, leader, Increment)?;
    }

    // The third node misses the next entry, so only the lagging node can win the next election.
    cluster.kill(third);
    cluster.start(lagging)?;
    counter.execute(cluster, lagging, Increment)?;
    cluster.kill(leader);

    for node in [leader, third] {
        let size = size(&cluster.directory(node).join("data"))?;
        if size > SIZE_LIMIT {
            let expected = format!("at most {SIZE_LIMIT} bytes in node-{node}/data");
            return Err(cluster.fail(&expected, &format!("{size} bytes")));
        }
    }

    cluster.start(third)?;
    counter.read_everywhere(cluster)?;
    removed.read_everywhere(cluster)?;

    cluster.restart_all()?;
    counter.read_everywhere(cluster)?;
    Ok(None)
}

const TORN_SNAPSHOT: Rule = Rule {
    why: "a node that stops during a snapshot has either the snapshot or the entries that it replaces.",
    hint: Hint {
        question: "One answer removes 50 entries, and saves a snapshot. What is on the disk if the node stops between the two?",
        idea: "Collect all changes of an answer, and pass them to one `Engine::write`. Your store then keeps all of them or none.",
        ..RESTART.hint
    },
};

pub(super) fn torn_snapshot(trial: &Trial) -> StageResult {
    const FREE_BYTES: u64 = 100_000;
    let cluster = &mut Cluster::new(trial, &TORN_SNAPSHOT)?;
    let leader = cluster.leader()?;
    let [_, lagging] = others(leader);
    cluster.kill(lagging);

    let mut key = Key::new("a");
    key.execute(cluster, leader, Set(1))?;
    let large = "x".repeat(2 * FREE_BYTES as usize);
    expect_result(cluster, leader, &["SET", "large", &large], &Reply::ok())?;

    // Small entries still fit on the disks, but a snapshot with the large value does not.
    for node in others(lagging) {
        let used = size(&cluster.directory(node).join("data"))?;
        cluster.limit_disk(node, used + FREE_BYTES)?;
    }

    // The leader applies each entry first, so it is the first node that fails at a snapshot.
    // It then ends, so an error is expected here.
    let leader = cluster.leader()?;
    for _ in 0..60 {
        if expect_result(cluster, leader, &["SET", "b", "1"], &Reply::ok()).is_err() {
            break;
        }
    }

    // In the next majority, only this node has ever seen the key.
    for node in others(lagging) {
        cluster.kill(node);
    }
    cluster.start(leader)?;
    cluster.start(lagging)?;
    key.read_everywhere(cluster)?;
    Ok(None)
}

/// Returns the bytes of a file, or of all files in a directory.
fn size(path: &Path) -> io::Result<u64> {
    if path.is_dir() {
        fs::read_dir(path)?.map(|entry| size(&entry?.path())).sum()
    } else {
        Ok(path.metadata()?.len())
    }
}

const HISTORY: Rule = Rule {
    why: "each request seems to take effect at one moment between its sending and its reply, also with many clients and during faults.",
    hint: Hint {
        question: "Several requests wait at the same time. When is the result of each one computed, and which client gets it?",
        idea: "Put the request into the log, and not its result. Execute it when its entry is applied, and find the client by the id in this entry. Follow the key in timeline.txt.",
        solution: ("cluster/rust/src/node/mod.rs", "fn apply"),
    },
};

pub(super) fn history(trial: &Trial) -> StageResult {
    let cluster = &mut Cluster::new(trial, &HISTORY)?;
    let random = &mut Random::new(1);
    let key = &mut Key::new("a");
    key.read_everywhere(cluster)?;

    let leader = cluster.leader()?;
    load(cluster, key, random, |cluster| {
        cluster.kill(leader);
        Ok(())
    })?;
    load(cluster, key, random, |cluster| cluster.start(leader))?;

    let key = &mut Key::new("b");
    let leader = cluster.leader()?;
    load(cluster, key, random, |cluster| {
        cluster.cut(Cut::Both(leader));
        Ok(())
    })?;
    load(cluster, key, random, |cluster| {
        cluster.heal();
        Ok(())
    })?;

    load(cluster, &mut Key::new("c"), random, Cluster::restart_all)?;
    Ok(None)
}

/// Runs rounds of concurrent requests. `fault` happens while those of the last round are waiting.
fn load<'a>(
    cluster: &mut Cluster<'a>,
    key: &mut Key,
    random: &mut Random,
    fault: impl Fn(&mut Cluster<'a>) -> StageResult<()>,
) -> StageResult<()> {
    const ROUNDS: usize = 5;
    const CLIENTS: usize = 6;

    for round in 1..=ROUNDS {
        let mut pending = Vec::new();
        for node in cluster.connected().into_iter().cycle().take(CLIENTS) {
            pending.push(key.send(cluster, node, any_operation(random))?);
        }
        if round == ROUNDS {
            fault(cluster)?;
        }

        for pending in pending {
            key.receive(cluster, pending)?;
        }
        key.read_everywhere(cluster)?;
    }
    Ok(())
}

fn any_operation(random: &mut Random) -> Operation {
    match random.below(8) {
        0 => Delete,
        1 => Set(100 * random.below(1000) as i64),
        2 | 3 => Get,
        _ => Increment,
    }
}
