//! Clients that wait in a blocking command, or for messages.

use resp::Reply;
use test_support::tracking::check_tracking;
use test_support::waiting::{Players, PublishCounts, check_waiting_clients};
use test_support::{ask, connect, info_number, wait_until};

use crate::support::start_cluster;

#[test]
#[ignore = "slow"]
fn clients_wait_and_receive_on_all_nodes() {
    let cluster = start_cluster(3, "");
    for id in 1..=3 {
        cluster.ask(id, &["SET", "has", "started"]);
    }
    let id = cluster.leader();
    let ports = [id % 3 + 1, id].map(|id| cluster.port(id));
    check_tracking(ports);
    check_waiting_clients(ports, PublishCounts::AllServers);
}

#[test]
#[ignore = "slow"]
fn nodes_count_the_clients_of_the_other_nodes() {
    let mut cluster = start_cluster(3, "");
    let leader = cluster.leader();
    let [first, second] = [leader % 3 + 1, (leader + 1) % 3 + 1];
    let port = cluster.port(second);
    let publish = || ask(port, &["PUBLISH", "news", "x"]);
    cluster.ask(first, &["SET", "has", "started"]);

    let mut players = Players::new([cluster.port(first), cluster.port(leader)]);
    players.play(
        "
        a1 CLIENT SETNAME worker
        a1 PSUBSCRIBE n* => *3 psubscribe n* :1
        b1 PUBLISH news x => :1
        b1 CLIENT LIST TYPE pubsub => id=...
        b1 CLIENT KILL ID #a1 => :0
        ",
    );

    // A node that starts learns the numbers from the others.
    cluster.kill(second);
    cluster.restart(second);
    wait_until("the subscriber is counted", || {
        publish() == Reply::Integer(1)
    });

    cluster.kill(first);
    wait_until("the subscriber of the dead node is not counted", || {
        publish() == Reply::Integer(0)
    });
}

#[test]
fn waiting_clients_survive_the_death_of_the_leader() {
    let mut cluster = start_cluster(3, "");
    let dead = cluster.leader();
    let ports = [dead, dead + 1].map(|id| cluster.port(id % 3 + 1));
    let mut players = Players::new(ports);
    players.play(
        "
        a1 BLPOP q 0 => waits
        a2 SUBSCRIBE news => *3 subscribe news :1
        a3 HELLO 3 => ...
        a3 CLIENT TRACKING ON
        a3 GET cached => $-1
        ",
    );

    cluster.kill(dead);
    ask(ports[1], &["SET", "has", "a leader"]);
    players.play(
        "
        b1 RPUSH q x => :1
        b1 PUBLISH news x => :1
        b1 SET cached 1
        a3 => *2 invalidate *1 cached
        a1 => *2 q x
        a2 => *3 message news x
        ",
    );
}

#[test]
fn waiting_for_an_empty_list_adds_no_log_entries() {
    const CALLS: u64 = 200;
    let cluster = start_cluster(1, "");
    let port = cluster.port(cluster.leader());
    let before = info_number(port, "raft_applied");
    Players::new([port; 2]).play(&"a1 BLPOP q 0.001 => *-1\n".repeat(CALLS as usize));
    assert!(info_number(port, "raft_applied") < before + CALLS / 2);
}

#[test]
fn pipelined_subscriptions_share_log_entries() {
    const CHANNELS: u64 = 500;
    let cluster = start_cluster(3, "");
    let port = cluster.port(cluster.leader());
    let before = info_number(port, "raft_applied");

    let mut subscriber = connect(port);
    for channel in 1..=CHANNELS {
        subscriber
            .send(&[b"SUBSCRIBE", channel.to_string().as_bytes()])
            .unwrap();
    }
    for _ in 1..=CHANNELS {
        assert!(matches!(subscriber.receive(), Ok(Reply::Array(_))));
    }
    assert!(info_number(port, "raft_applied") < before + CHANNELS / 2);
}

#[test]
#[ignore = "slow"]
fn node_with_a_small_budget_moves_a_large_job() {
    let cluster = start_cluster(1, "--max-memory=256mb");
    let job = "x".repeat(9 << 20);
    cluster.ask(1, &["LPUSH", "waiting", &job]);
    assert!(cluster.ask(1, &["RPOPLPUSH", "waiting", "active"]) == Reply::bulk(job));
}
