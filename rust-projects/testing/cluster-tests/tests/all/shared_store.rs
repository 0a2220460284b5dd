//! Tests of `kvs-server --store`: servers that keep their data in a cluster, while its regions
//! split and merge.

mod any_tikv;
mod differential;
mod imitation;
mod monitoring;
mod progress;
mod scenarios;
mod tombstones;

use std::net::TcpStream;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::SeqCst};
use std::time::SystemTime;

use commands::keyspace::namespace;
use resp::{Client, Reply};
use storage::{Batch, Direction, Engine, KeyRange, Reader};
use test_support::client_commands::exchange;
use test_support::{
    DEADLINE, FakeClock, Process, call, connect, free_ports, info_number, memory_bytes, until,
};

use crate::support::TikvCluster;
use crate::support::requests::ManualTransaction;

/// Returns the options for regions in the namespace `shop` that change every 300 ms.
fn changing_regions() -> Vec<String> {
    let keys = ["account2", "account5", "b", "counter1", "k"];
    let splits = keys.map(|key| format!("--split-at=keyproof/shop%00r{key}"));
    [&splits[..], &["--split-interval-ms=300".into()]].concat()
}

fn cluster(nodes: usize) -> TikvCluster {
    TikvCluster::imitation(nodes, changing_regions())
}

fn server_command(cluster: &TikvCluster, port: u16) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_test-server"));
    command.arg(format!("--store={}", cluster.address("shop")));
    command
        .arg(format!("--addr=127.0.0.1:{port}"))
        .stdin(Stdio::piped());
    command
}

fn server(cluster: &TikvCluster) -> (Process, u16) {
    server_with(cluster, &[])
}

fn server_with(cluster: &TikvCluster, options: &[&str]) -> (Process, u16) {
    let port = free_ports(1).start;
    let mut command = server_command(cluster, port);
    command.args(options);
    let process = Process::start(command).unwrap();
    connect(port);
    (process, port)
}

/// Sends all requests, and returns the last reply, or `None` if the connection fails.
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
        other => test_support::number(other),
    }
}

const READ_ACCOUNTS: &str =
    "MGET account0 account1 account2 account3 account4 account5 account6 account7";

/// The numbers of changes that clients have sent.
#[derive(Default)]
struct Counts {
    acknowledged: AtomicI64,
    unknown: AtomicI64,
    stop: AtomicBool,
}

/// Increments counters and moves money, until the test stops or the server is killed. Each change
/// adds 1 to one counter.
fn run_client(number: usize, port: u16, counts: &Counts) {
    let mut client = Client::connect(("127.0.0.1", port), DEADLINE).unwrap();
    for round in (number..).take_while(|_| !counts.stop.load(SeqCst)) {
        let count = format!("INCR counter{}", number % 4);
        let take = format!("DECRBY account{} 7", round % 8);
        let give = format!("INCRBY account{} 7", round * 3 % 7);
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
                    .then(|| pipeline(&mut client, &[READ_ACCOUNTS]))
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
    assert_changes_count_once(cluster(3), |cluster| {
        cluster.nodes.kill(cluster.nodes.leader());
    });
}

/// Lets clients work on three servers. Meanwhile calls `fault`, and kills one server.
fn assert_changes_count_once(mut cluster: TikvCluster, fault: impl FnOnce(&mut TikvCluster)) {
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
            scope.spawn(move || run_client(number, port, counts));
        }
        // Stop the clients after a panic too: otherwise the scope would wait for them forever.
        let faults = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            progress();
            fault(&mut cluster);
            progress();
            servers.pop();
            progress();
        }));
        counts.stop.store(true, SeqCst);
        faults.unwrap();
    });

    // Each acknowledged change counts once, and each with an unknown outcome at most once.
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
    assert_eq!(read(READ_ACCOUNTS), 0);
}

#[test]
fn script_fetches_its_undeclared_keys_together() {
    let cluster = cluster(1);
    let (_server, port) = server(&cluster);
    let client = &mut connect(port);
    pipeline(client, &["MSET k7 1 k70 2"]);

    let add_up = "local sum = 0
        for n = 1, 200 do sum = sum + (redis.call('GET', 'k' .. n) or 0) end
        return sum";
    assert_eq!(call(client, &["EVAL", add_up, "0"]), Reply::Integer(3));

    // The server's own tasks read too.
    let reads = info_number(port, "store_reads");
    assert!(reads < 100, "{reads} reads");
}

/// Each script follows a chain of two keys, as a worker does that fetches its next job.
#[test]
fn scripts_of_a_batch_fetch_their_undeclared_keys_together() {
    let cluster = cluster(1);
    let (_server, port) = server(&cluster);
    let client = &mut connect(port);
    let chains = String::from_iter((0..200).map(|n| format!(" next{n} job{n} job{n} {n}")));
    pipeline(client, &[&format!("MSET{chains}")]);
    let reads_before = info_number(port, "store_reads");

    let follow = "EVAL return(redis.call('INCR',redis.call('GET',ARGV[1]))) 0";
    let scripts = Vec::from_iter((0..200).map(|n| format!("{follow} next{n}")));
    let last = pipeline(client, &Vec::from_iter(scripts.iter().map(String::as_str)));
    assert_eq!(last, Some(Reply::Integer(200)));

    // The server's own tasks read too.
    let reads = info_number(port, "store_reads") - reads_before;
    assert!(reads < 100, "{reads} reads");
}

/// A queue trims its set of completed jobs once for each job.
#[test]
fn repeated_trims_of_a_sorted_set_share_one_scan() {
    let cluster = cluster(1);
    let (_server, port) = server(&cluster);
    let client = &mut connect(port);
    let fill = "for n = 1, 2000 do redis.call('ZADD', KEYS[1], n, n) end";
    call(client, &["EVAL", fill, "1", "z"]);
    let reads_before = info_number(port, "store_reads");

    let trim = "for n = 1, 200 do redis.call('ZREMRANGEBYRANK', KEYS[1], 0, 0) end
        return redis.call('ZCARD', KEYS[1])";
    assert_eq!(
        call(client, &["EVAL", trim, "1", "z"]),
        Reply::Integer(1800)
    );

    // The server's own tasks read too.
    let reads = info_number(port, "store_reads") - reads_before;
    assert!(reads < 100, "{reads} reads");
}

#[test]
fn wrong_guesses_about_a_scripts_keys_have_no_effect() {
    let cluster = cluster(1);
    let (_server, port) = server(&cluster);
    let client = &mut connect(port);
    pipeline(client, &["MSET a b b c c d d e e f f g g end"]);

    // This chain is longer than the number of runs that may guess.
    let follow = "local key = 'a'
        while key ~= 'end' do
            key = redis.call('GET', key) or redis.call('SET', 'lost', key) and 'end'
        end
        return redis.call('INCR', 'runs')";
    assert_eq!(call(client, &["EVAL", follow, "0"]), Reply::Integer(1));
    assert_eq!(pipeline(client, &["EXISTS lost"]), Some(Reply::Integer(0)));

    let wait = "while redis.call('EXISTS', 'a') == 0 do end return 1";
    assert_eq!(call(client, &["EVAL", wait, "0"]), Reply::Integer(1));
}

/// A draw that hits an existing ticket has guessed wrong, and runs again.
#[test]
fn reruns_do_not_change_the_odds_of_a_random_draw() {
    let cluster = cluster(1);
    let (_server, port) = server(&cluster);
    let fill = "for n = 1, 2000 do
            redis.call('SADD', 'numbers', n)
            if n % 2 == 0 then redis.call('SET', 'ticket' .. n, 'win') end
        end";
    let client = &mut connect(port);
    call(client, &["EVAL", fill, "0"]);

    for number in ["math.random(2000)", "redis.call('SRANDMEMBER', KEYS[1])"] {
        let draw = format!("return redis.call('GET', 'ticket' .. {number})");
        let replies = (0..200).map(|_| call(client, &["EVAL", &draw, "1", "numbers"]));
        let wins = replies
            .filter(|reply| matches!(reply, Reply::Bulk(_)))
            .count();

        // The standard deviation is 7.
        assert!((50..=150).contains(&wins), "{number}: {wins} wins");
    }
}

/// Each loop ends only when a key turns out to exist. Each turn is a miss, and the server counts
/// those of all runs.
#[test]
fn loop_that_waits_for_a_guessed_key_is_interrupted() {
    let cluster = cluster(1);
    let (_server, port) = server(&cluster);
    let client = &mut connect(port);
    let members = String::from_iter((0..200).map(|n| format!(" {n} member{n}")));
    pipeline(client, &[&format!("ZADD z{members}"), "SET a 1"]);

    let trim = "while redis.call('ZCARD', KEYS[1]) > 197 do
            redis.call('GET', KEYS[2])
            redis.call('ZREM', KEYS[1], redis.call('ZRANGE', KEYS[1], 0, 0)[1])
        end
        return redis.call('ZCARD', KEYS[1])";
    let wait = "while not pcall(function() assert(redis.call('GET', 'a')) end) do end return 197";

    for script in [trim, wait] {
        let misses_before = info_number(port, "keyspace_misses");
        let reply = call(client, &["EVAL", script, "2", "z", "absent"]);
        assert_eq!(reply, Reply::Integer(197));

        let turns = info_number(port, "keyspace_misses") - misses_before;
        assert!((1..500).contains(&turns), "{turns} turns");
    }
}

#[test]
fn script_that_reads_many_fields_of_each_key_fetches_them_together() {
    let cluster = cluster(1);
    let (_server, port) = server(&cluster);
    let client = &mut connect(port);
    let users = String::from_iter((1..=100).map(|n| format!(" user{n} data")));
    pipeline(client, &[&format!("MSET{users}")]);
    let reads_before = info_number(port, "store_reads");

    let count = "local found = 0
        for n = 1, 200 do
            for _ = 1, 20 do found = found + redis.call('EXISTS', 'user' .. n) end
        end
        return found";
    assert_eq!(call(client, &["EVAL", count, "0"]), Reply::Integer(2000));

    // The server's own tasks read too.
    let reads = info_number(port, "store_reads") - reads_before;
    assert!(reads < 100, "{reads} reads");
}

/// BullMQ deletes five absent keys with each old job, in the script that completes a new one.
#[test]
fn script_cleans_up_many_keys_with_few_reads() {
    let cluster = TikvCluster::imitation(1, Vec::new());
    let (_server, port) = server(&cluster);
    let client = &mut connect(port);
    let jobs = String::from_iter((1..=3000).map(|n| format!(" job{n} data")));
    pipeline(client, &[&format!("MSET{jobs}")]);
    let reads_before = info_number(port, "store_reads");

    let clean = "local deleted = 0
        for n = 1, 3000 do
            local job = 'job' .. n
            for _, suffix in ipairs({'', ':a', ':b', ':c', ':d', ':e'}) do
                deleted = deleted + redis.call('DEL', job .. suffix)
            end
        end
        return deleted";
    assert_eq!(call(client, &["EVAL", clean, "0"]), Reply::Integer(3000));
    assert_eq!(pipeline(client, &["DBSIZE"]), Some(Reply::Integer(0)));

    // A read fetches up to 256 of the 18,000 keys, and the server's own tasks read too.
    let reads = info_number(port, "store_reads") - reads_before;
    assert!(reads < 1000, "{reads} reads");
}

/// The first script guesses that the set is absent. The last one finds it among the changes of the
/// transaction, and scans its stored members.
#[test]
fn wrong_guess_does_not_hide_the_members_of_a_sorted_set() {
    let cluster = cluster(1);
    let (_server, port) = server(&cluster);
    let client = &mut connect(port);
    let members = String::from_iter((0..200).map(|n| format!(" {n} member{n}")));
    pipeline(client, &[&format!("ZADD z{members}")]);

    let requests = [
        "EVAL return(redis.call('EXISTS','z')) 0",
        "MULTI",
        "DBSIZE",
        "ZADD z 1000 new",
        "EXEC",
        "EVAL return(redis.call('ZPOPMIN',KEYS[1])[1]) 1 z",
    ];
    let popped = pipeline(client, &requests);
    assert_eq!(popped, Some(Reply::Bulk("member0".into())));
}

/// The reads take longer than a script may run on guesses.
#[test]
fn slow_transaction_has_the_whole_time_limit() {
    let cluster = TikvCluster::imitation(1, Vec::new());
    let (_server, port) = server_with(&cluster, &["--max-script-time-ms=600000"]);
    cluster.inject("kv_scan delay 400");
    let requests = [
        "MULTI", "KEYS a*", "KEYS b*", "KEYS c*", "KEYS d*", "INCR n", "EXEC",
    ];
    let reply = pipeline(&mut connect(port), &requests);
    assert!(matches!(reply, Some(Reply::Array(_))), "{reply:?}");
}

#[test]
fn replies_about_the_server_in_a_transaction_are_limited() {
    let cluster = cluster(1);
    let (_server, port) = server_with(&cluster, &["--max-client-memory-mib=16"]);
    let requests = [
        &["MULTI", "INCR k"][..],
        &["COMMAND"; 400],
        &["INCR k", "EXEC"],
    ]
    .concat();
    let Some(Reply::Array(replies)) = pipeline(&mut connect(port), &requests) else {
        panic!("EXEC has failed");
    };
    assert!(matches!(replies[1], Reply::Array(_)));
    assert!(matches!(&replies[400], Reply::Error(text) if text.contains("asks too much")));
    assert_eq!(replies[401], Reply::Integer(2));
}

/// Runs `prepare` on a server with a budget of 64 MiB. Then sends `command` for a key in each of 40
/// regions at once, from two connections each. The command gets `further_keys` too. Returns the
/// server's peak memory in MiB.
#[cfg(target_os = "linux")]
fn peak_mib(prepare: &[String], command: &str, further_keys: &[&str]) -> u64 {
    let regions = || (10..50).map(|number| number.to_string());
    let splits = regions().map(|key| format!("--split-at=keyproof/shop%00r{key}"));
    let cluster = TikvCluster::start_with(1, splits.collect());
    cluster.engine("shop");
    let (server, port) = server_with(&cluster, &["--max-client-memory-mib=64"]);
    let prepare = Vec::from_iter(prepare.iter().map(String::as_str));
    pipeline(&mut connect(port), &prepare).unwrap();

    let keys = regions().chain(regions());
    let mut clients = Vec::from_iter(keys.map(|key| (key, connect(port))));
    // A task gets the queue of its region only if the server knows this region.
    for (key, client) in &mut clients {
        call(client, &["GET", key]);
    }

    for (key, client) in &mut clients {
        let request = [&[command, key], further_keys].concat();
        let request = Vec::from_iter(request.into_iter().map(str::as_bytes));
        client.send(&request).unwrap();
        client.flush().unwrap();
    }

    // The server closes connections that exceed the budget.
    for (_, client) in &mut clients {
        drop(client.receive());
    }
    memory_bytes(server.id(), "VmHWM") >> 20
}

#[test]
#[cfg(target_os = "linux")]
fn memory_for_fetched_values_does_not_grow_with_the_number_of_regions() {
    let keys = Vec::from_iter((0..250).map(|number| format!("z{number}")));
    let sets = keys
        .iter()
        .map(|key| format!("SET {key} {}", "x".repeat(65_000)));
    let keys = Vec::from_iter(keys.iter().map(String::as_str));
    let peak = peak_mib(&Vec::from_iter(sets), "EXISTS", &keys);
    assert!(peak < 400, "{peak}");
}

/// The node starts with a clock that is an hour ahead. By that clock, a key that expires in half an
/// hour would be gone at once.
#[test]
#[ignore = "needs libfaketime"]
fn absolute_expiry_uses_the_corrected_clock_of_the_cluster() {
    let cluster = TikvCluster::reserve(1);
    let nodes = &cluster.nodes;
    let clock = FakeClock::new(&nodes.path().join("clock")).expect("libfaketime is installed");
    clock.set_offset(3600).unwrap();
    let mut command = nodes.command(1, "");
    clock.attach(&mut command);
    let _node = Process::start(command).unwrap();
    cluster.engine("shop");
    clock.set_offset(0).unwrap();

    let (_server, port) = server(&cluster);
    let mut client = connect(port);
    let soon = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs() + 1800;
    until("the cluster accepts the corrected clock", || {
        call(&mut client, &["SET", "k", "1", "EXAT", &soon.to_string()]);
        (call(&mut client, &["EXISTS", "k"]) == Reply::Integer(1)).then_some(())
    });
    let ttl = call(&mut client, &["TTL", "k"]);
    assert!(matches!(ttl, Reply::Integer(1500..=1800)), "{ttl:?}");
}

#[test]
fn namespace_of_another_version_is_refused() {
    let cluster = cluster(1);
    let engine = cluster.engine("shop");
    for key in [&b"rkey"[..], namespace::FORMAT_KEY] {
        engine.write(Batch::new().put(key, "99")).unwrap();

        let (errors, writer) = std::io::pipe().unwrap();
        let mut command = server_command(&cluster, free_ports(1).start);
        command.stderr(writer);
        let status = Process::start(command).unwrap().wait().unwrap();

        assert!(!status.success());
        let errors = std::io::read_to_string(errors).unwrap();
        assert!(errors.contains("UnknownFormat"), "{errors}");
    }
}

#[test]
fn garbage_collection_keeps_what_a_view_needs() {
    let cluster = cluster(1);
    let engine = cluster.engine("shop");
    let view = engine.view_at(engine.view().unwrap().timestamp());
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

#[tokio::test(flavor = "multi_thread")]
async fn garbage_collection_passes_many_locks_with_long_keys() {
    let cluster = TikvCluster::start(1);
    let engine = cluster.engine("shop");
    let lost = ManualTransaction::begin(&cluster).await;
    let keys: Vec<_> = (0..300)
        .map(|number| format!("keyproof/shop\0r{number:08170}"))
        .collect();
    for part in keys.chunks(50) {
        let part: Vec<_> = part.iter().map(String::as_str).collect();
        lost.prewrite(&keys[0], &part, 0).await;
    }
    engine.collect_garbage(std::time::Duration::ZERO).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn locked_key_fails_no_command_for_other_keys() {
    let cluster = TikvCluster::start(1);
    cluster.engine("shop");
    let (_server, port) = server_with(&cluster, &["--store-timeout=4"]);
    let lost = ManualTransaction::begin(&cluster).await;
    let key = "keyproof/shop\0rlocked";
    lost.prewrite(key, &[key], 600_000).await;

    let mut clients = Vec::new();
    for key in ["locked", "a", "d", "locked", "b", "e", "locked", "c", "f"] {
        for name in ["GET", "INCR"] {
            let mut client = connect(port);
            client.send(&[name.as_bytes(), key.as_bytes()]).unwrap();
            client.flush().unwrap();
            clients.push((key, client));
        }
    }

    for (key, mut client) in clients {
        let reply = client.receive().unwrap();
        assert_eq!(
            matches!(reply, Reply::Error(_)),
            key == "locked",
            "{key}: {reply:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn scan_that_times_out_fails_no_other_command() {
    let cluster = TikvCluster::start(1);
    cluster.engine("shop");
    let (_server, port) = server_with(&cluster, &["--store-timeout=4"]);
    let lost = ManualTransaction::begin(&cluster).await;
    let key = "keyproof/shop\0rlocked";
    lost.prewrite(key, &[key], 60_000).await;
    // The commands of a pipeline share a transaction.
    let replies = exchange(port, "DBSIZE\r\nEXISTS other\r\nQUIT\r\n");
    assert!(
        replies.starts_with("-BUSY") && replies.contains(":0"),
        "{replies}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn expired_keys_that_are_locked_are_skipped() {
    let cluster = TikvCluster::start(1);
    let engine = cluster.engine("shop");
    namespace::claim(&engine).unwrap();
    let mut batch = storage::Batch::new();
    commands::keyspace::set(&mut batch, b"used", b"", Some(1));
    commands::keyspace::set(&mut batch, b"written", b"", Some(1));
    commands::keyspace::set(&mut batch, b"later", b"", Some(2));
    storage::Engine::write(&engine, &batch).unwrap();

    // Lock the two keys that expire first: one pessimistically, the other with a prewrite.
    let lost = ManualTransaction::begin(&cluster).await;
    let key = "keyproof/shop\0rused";
    assert_eq!(lost.lock(key, &[key], 600_000).await, []);
    let lost = ManualTransaction::begin(&cluster).await;
    let key = "keyproof/shop\0rwritten";
    lost.prewrite(key, &[key], 600_000).await;

    let _server = server(&cluster);
    until("the other key is removed", || {
        (!engine.contains(b"rlater").unwrap()).then_some(())
    });
    assert!(engine.contains(b"rused").unwrap());
}
