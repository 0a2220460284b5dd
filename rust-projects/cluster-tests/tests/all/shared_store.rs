//! Tests of `kvs-server --store`: servers that keep their data in a cluster, while its regions split and merge.

use std::collections::BTreeMap;
use std::net::TcpStream;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::SeqCst};

use storage::{Direction, KeyRange, Reader};
use test_support::{DEADLINE, Process, call, connect, free_ports, leader, until};
use wire::{Client, Protocol, Reply, RequestParser};

use crate::support::Cluster;

/// Starts a cluster whose regions in the namespace `shop` change every 100 ms.
fn cluster(nodes: usize) -> Cluster {
    let keys = ["account2", "account5", "b", "counter1", "k"];
    let splits = keys.map(|key| format!("--split-at=keyproof/shop%00r{key}"));
    let cluster = Cluster::start_with(
        nodes,
        [&splits[..], &["--split-interval-ms=100".into()]].concat(),
    );
    cluster.engine("shop");
    cluster
}

fn server_command(cluster: &Cluster, port: u16) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_test-server"));
    command.arg(format!("--store={}", cluster.address("shop")));
    command
        .arg(format!("--addr=127.0.0.1:{port}"))
        .stdin(Stdio::piped());
    command
}

fn server(cluster: &Cluster) -> (Process, u16) {
    let port = free_ports(1).start;
    let process = Process::start(server_command(cluster, port)).unwrap();
    connect(port);
    (process, port)
}

fn pipeline(client: &mut Client<TcpStream>, requests: &[&str]) -> Option<Reply> {
    for request in requests {
        client
            .send(&request.split(' ').map(str::as_bytes).collect::<Vec<_>>())
            .ok()?;
    }
    requests
        .iter()
        .try_fold(Reply::OK, |_, _| client.receive().ok())
}

fn sum(reply: &Reply) -> i64 {
    match reply {
        Reply::Array(items) => items.iter().map(sum).sum(),
        Reply::Bulk(text) => str::from_utf8(text).unwrap().parse().unwrap(),
        Reply::Null => 0,
        other => panic!("{other:?}"),
    }
}

const ACCOUNTS: &str =
    "MGET account0 account1 account2 account3 account4 account5 account6 account7";

/// The numbers of changes that clients have sent.
#[derive(Default)]
struct Counts {
    acknowledged: AtomicI64,
    unknown: AtomicI64,
    stop: AtomicBool,
}

/// Increments counters and moves money, until the test stops or the server is killed. Each change adds 1 to one counter.
fn work(number: usize, port: u16, counts: &Counts) {
    let mut client = Client::connect(("127.0.0.1", port), DEADLINE).unwrap();
    for round in (number..).take_while(|_| !counts.stop.load(SeqCst)) {
        let count = format!("INCR counter{}", number % 4);
        let (take, give) = (
            format!("DECRBY account{} 7", round % 8),
            format!("INCRBY account{} 7", round * 3 % 7),
        );
        let reply = match number % 2 {
            0 => pipeline(&mut client, &[&count]),
            _ => pipeline(&mut client, &["MULTI", &take, &give, &count, "EXEC"]),
        };
        match reply {
            Some(Reply::Error(text))
                if text.starts_with("BUSY") || text.starts_with("CLUSTERDOWN") =>
            {
                continue;
            }
            Some(Reply::Error(text)) => assert!(text.starts_with("UNKNOWN"), "{text}"),
            Some(_) => {
                counts.acknowledged.fetch_add(1, SeqCst);
                if let Some(balances @ Reply::Array(_)) = (round % 8 == 0)
                    .then(|| pipeline(&mut client, &[ACCOUNTS]))
                    .flatten()
                {
                    assert_eq!(sum(&balances), 0);
                }
                continue;
            }
            None => {}
        }
        counts.unknown.fetch_add(1, SeqCst);
        return;
    }
}

#[test]
fn changes_count_once_while_a_server_and_a_node_are_killed() {
    let mut cluster = cluster(3);
    let mut servers: Vec<_> = (0..3).map(|_| server(&cluster)).collect();
    let counts = &Counts::default();
    let progress = || {
        let goal = counts.acknowledged.load(SeqCst) + 300;
        until("the clients make progress", || {
            (counts.acknowledged.load(SeqCst) >= goal).then_some(())
        });
    };
    std::thread::scope(|scope| {
        for number in 0..64 {
            let port = servers[number % 3].1;
            scope.spawn(move || work(number, port, counts));
        }
        let faults = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            progress();
            cluster.kill(leader(cluster.place.port(1)));
            progress();
            servers.pop();
            progress();
        }));
        counts.stop.store(true, SeqCst);
        faults.unwrap();
    });
    let read = |request: &str| {
        sum(&test_support::ask(
            servers[0].1,
            &request.split(' ').collect::<Vec<_>>(),
        ))
    };
    let extra = read("MGET counter0 counter1 counter2 counter3") - counts.acknowledged.load(SeqCst);
    assert!(
        (0..=counts.unknown.load(SeqCst)).contains(&extra),
        "{extra}"
    );
    assert_eq!(read(ACCOUNTS), 0);
}

#[test]
fn watch_sees_changes_through_another_server() {
    let cluster = cluster(1);
    let servers = [server(&cluster), server(&cluster)];
    let [mut watcher, mut other] = servers.each_ref().map(|(_, port)| connect(*port));
    for (changes, is_aborted) in [
        (&["GET k"][..], false),
        (&["SET k 1", "PING", "DEL k"], true),
        (&["SET a 1"], false),
    ] {
        call(&mut watcher, &["WATCH", "k"]);
        pipeline(&mut other, changes).unwrap();
        let reply = pipeline(&mut watcher, &["MULTI", "INCR a", "EXEC"]).unwrap();
        assert_eq!(
            !matches!(reply, Reply::Array(_)),
            is_aborted,
            "{changes:?}: {reply:?}"
        );
    }
}

#[test]
fn flushall_deletes_more_keys_than_one_transaction_holds() {
    let cluster = cluster(1);
    let (_server, port) = server(&cluster);
    let mut client = connect(port);
    for part in 0..17 {
        let pairs = (0..1000).map(|number| format!(" {}{part}.{number} 1", ["a", "z"][part % 2]));
        let reply = pipeline(
            &mut client,
            &[&format!("MSET{}", pairs.collect::<String>())],
        );
        assert_eq!(reply, Some(Reply::OK));
    }
    assert_eq!(call(&mut client, &["DBSIZE"]), Reply::Integer(17_000));
    assert_eq!(
        pipeline(&mut client, &["FLUSHALL", "SET z 1", "DBSIZE"]),
        Some(Reply::Integer(1))
    );
}

#[test]
fn expired_keys_are_removed_from_the_cluster() {
    let cluster = cluster(1);
    let (_server, port) = server(&cluster);
    assert_eq!(
        call(&mut connect(port), &["SET", "k", "1", "PX", "1"]),
        Reply::OK
    );
    let engine = cluster.engine("shop");
    until("the key is removed", || {
        engine
            .scan(&KeyRange::all(), Direction::Forward)
            .next()
            .is_none()
            .then_some(())
    });
}

#[test]
fn garbage_collection_keeps_what_a_view_needs() {
    let cluster = cluster(1);
    let engine = cluster.engine("shop");
    let view = engine.view().unwrap();
    let collect = || {
        until("the cluster's time advances", || {
            (engine.view().unwrap().timestamp().physical_ms() > view.timestamp().physical_ms())
                .then_some(())
        });
        engine.collect_garbage(std::time::Duration::ZERO).unwrap();
        view.get(b"k")
    };
    assert!(view.keep("test", 600).unwrap());
    assert_eq!(collect().unwrap(), None);
    view.keep("test", 0).unwrap();
    assert!(collect().unwrap_err().to_string().contains("safe point"));
}

/// The scenarios of the crate `commands` that do not depend on the settings of its test server.
const SCENARIOS: &str = "bits compare counters databases expiry keys rename_and_inspect scan set_options strings transactions";

#[test]
fn scenarios_of_commands_get_the_same_replies() {
    let cluster = cluster(1);
    let (engine, port, clock) = (
        cluster.engine("shop"),
        free_ports(1).start,
        cluster.place.path().join("clock"),
    );
    let mut command = server_command(&cluster, port);
    command.env("TEST_CLOCK", &clock);
    let _server = Process::start(command).unwrap();
    let (mut times, mut wrong) = (String::new(), String::new());
    let mut set_time = |ms: u64| {
        times += &format!("{} {ms}\n", engine.view().unwrap().timestamp());
        std::fs::write(&clock, &times).unwrap();
    };
    for name in SCENARIOS.split(' ') {
        let path =
            test_support::root().join(format!("rust-projects/commands/tests/scenarios/{name}.txt"));
        let text = std::fs::read_to_string(path).unwrap();
        let (mut clients, mut now_ms, mut cursor) =
            (BTreeMap::new(), 1_700_000_000_000, String::new());
        set_time(now_ms);
        assert_eq!(call(&mut connect(port), &["FLUSHALL"]), Reply::OK);
        let mut lines = text.lines().peekable();
        while let Some(line) = lines.next() {
            let expected: String =
                std::iter::from_fn(|| lines.next_if(|line| line.starts_with("  ")))
                    .map(|line| format!("{line}\n"))
                    .collect();
            if let Some(ms) = line.strip_prefix("@ +") {
                now_ms += ms.parse::<u64>().unwrap();
                set_time(now_ms);
            } else if let Some(id) = line.strip_prefix("@ close ") {
                clients.remove(id);
            } else if let Some((id, request)) =
                line.split_once("> ").filter(|_| !line.starts_with('#'))
            {
                let client = clients
                    .entry(if id.is_empty() { "1" } else { id })
                    .or_insert_with(|| connect(port));
                let reply = play(client, &request.replace("$cursor", &cursor));
                if request.starts_with("SCAN")
                    && let Some(next) = reply.split('"').nth(1).filter(|next| *next != "0")
                {
                    cursor = next.to_owned();
                }
                // The client's parser has one value for both kinds of null.
                if reply.replace("*-1", "$-1")
                    != expected.replace("*-1", "$-1").replace("  (closed)\n", "")
                {
                    wrong += &format!("{name}: {line}\nexpected\n{expected}got\n{reply}");
                }
                if expected.contains("(closed)") {
                    clients.remove(if id.is_empty() { "1" } else { id });
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong}");
}

/// Sends a request in the syntax of redis-cli, and returns the reply in the format of a scenario.
fn play(client: &mut Client<TcpStream>, request: &str) -> String {
    let mut line = format!("{request}\r\n").as_str().into();
    let args = RequestParser::new(wire::Limits::default())
        .parse(&mut line)
        .unwrap()
        .unwrap()
        .args;
    let reply = client
        .call(&args.iter().map(AsRef::as_ref).collect::<Vec<_>>())
        .unwrap();
    test_support::show_reply(&reply, Protocol::Resp2)
}
