//! Checks of the memory budget, which both servers must pass. Each needs a new server that runs
//! with [`OPTION`].

use std::net::TcpStream;

use resp::{Client, Reply};

use crate::costs::{Scenarios, expand};
use crate::{call, connect, info_number, memory_bytes};

/// The option that gives a server the smallest budget that it keeps.
pub const OPTION: &str = "--max-memory=256mb";
const BUDGET_BYTES: u64 = 256 << 20;
/// Resident code of the larger server, `kvs-node`, in a release build.
const RELEASE_CODE_BYTES: u64 = 13 << 20;

/// Number of elements with which the scenarios create their keys.
const SCENARIO_LEN: usize = 100;
const LARGE_ELEMENT_BYTES: usize = 256 << 10;
/// The collections of the scenarios, each with a command that adds the element `#`.
const COLLECTIONS: [&str; 5] = [
    "HSET h {id} #",
    "LPUSH l #",
    "SADD s #",
    "ZADD z 50 #",
    "XADD x * job #",
];
/// A command that exceeds the limit on replies without using memory. A transaction that ends with
/// it is executed, and then rolled back.
const ROLL_BACK: [&str; 3] = ["SRANDMEMBER", "t", "-1000000000"];

type Connection = Client<TcpStream>;

/// Runs each scenario of the command table on a full store, whose collections have
/// `collection_bytes` each. A test of the crate `commands` ensures that each data command has one.
///
/// # Panics
/// Panics if the resident memory of `process` exceeds the budget, or if a write is still accepted
/// far above the limit.
pub fn check_every_command(port: u16, process: u32, collection_bytes: usize) {
    let mut client = connect(port);
    let scenarios = Scenarios::read();
    for key in &scenarios.keys {
        for command in expand(&key.creation, SCENARIO_LEN, 0) {
            run(&mut client, &command);
        }
    }
    enlarge_collections(&mut client, collection_bytes);
    fill(&mut client);
    check_peak(process, "filling the store");

    send_large_requests_together(port);
    check_peak(process, "concurrent large requests");

    let cases = scenarios
        .cases
        .iter()
        .filter(|case| !case.is_benchmark_only);
    let commands =
        Vec::from_iter(cases.map(|case| expand(&case.command, SCENARIO_LEN, 0).remove(0)));
    let mut variants = Vec::from_iter(
        commands
            .iter()
            .flat_map(|command| with_large_counts(command)),
    );
    variants.sort();
    variants.dedup();

    for command in &variants {
        call(&mut client, &["MULTI"]);
        run(&mut client, command);
        call(&mut client, &ROLL_BACK);
        let reply = call(&mut client, &["EXEC"]);

        assert!(
            matches!(reply, Reply::Error(_)),
            "{command:?} was not rolled back"
        );
        check_peak(process, &command.join(" "));
    }

    // Now the commands take effect. Those that delete much come last in each family.
    for command in &commands {
        run(&mut client, command);
        check_peak(process, &command.join(" "));
    }
}

/// Lets a consumer read a stream without acknowledging it, on a store that is nearly full.
///
/// # Panics
/// Panics unless the server stops the consumer within the budget, and lets it go on after XACK.
pub fn check_pending_entries(port: u16, process: u32) {
    const READ: [&str; 9] = [
        "XREADGROUP",
        "GROUP",
        "mail",
        "worker",
        "COUNT",
        "5000",
        "STREAMS",
        "events",
        ">",
    ];
    let mut client = connect(port);
    let add = "for i = ARGV[1] + 1, ARGV[1] + 5000 do redis.call('xadd', 'events', i, 'n', i) end";
    for first in (0..200_000).step_by(5000) {
        assert_eq!(
            call(&mut client, &["EVAL", add, "0", &first.to_string()]),
            Reply::Null
        );
    }
    call(&mut client, &["XGROUP", "CREATE", "events", "mail", "0"]);
    fill_with_long_keys(&mut client);

    // Without a count, the server delivers only as many entries as its free memory allows.
    let without_count = [&READ[..4], &READ[6..]].concat();
    assert!(matches!(call(&mut client, &without_count), Reply::Array(_)));

    let last_reply = std::iter::repeat_with(|| call(&mut client, &READ))
        .find(|reply| !matches!(reply, Reply::Array(_)));
    assert!(
        last_reply.as_ref().is_some_and(is_out_of_memory),
        "{last_reply:?}"
    );
    assert!(info_number(port, "used_memory") > info_number(port, "maxmemory"));
    check_peak(process, "XREADGROUP");

    let acknowledge = "for i = 1, 10000 do redis.call('xack', 'events', 'mail', i) end";
    assert_eq!(call(&mut client, &["EVAL", acknowledge, "0"]), Reply::Null);
    assert!(matches!(call(&mut client, &READ), Reply::Array(_)));
}

/// Removes most records of several large collections, each with one command on a full store.
///
/// # Panics
/// Panics if a removal fails, or if the server exceeds the budget.
pub fn check_removals(port: u16, process: u32) {
    const LEN: i64 = 300_000;
    const DELIVER: &str = "redis.pcall('xgroup', 'create', 'k', 'g', 0, 'mkstream')
        for _ = 1, 1000 do redis.call('xadd', 'k', '*', 'n', 1) end
        redis.call('xreadgroup', 'group', 'g', 'a', 'streams', 'k', '>')";
    const ADD: &str = "for i = ARGV[1], ARGV[1] + 999 do redis.call('zadd', 'k', i, i) end";
    // Each of these entries fills a page.
    const APPEND: &str =
        "for _ = 1, 1000 do redis.call('xadd', 'k', '*', 'n', ('x'):rep(1100)) end";

    let mut client = connect(port);
    for (add_thousand, removal, expected) in [
        (DELIVER, "XGROUP DESTROY k g", 1),
        (DELIVER, "XGROUP DELCONSUMER k g a", LEN),
        (ADD, "ZREMRANGEBYRANK k 5 -6", LEN - 10),
        (APPEND, "XTRIM k MAXLEN 10", LEN - 10),
    ] {
        for first in (0..LEN).step_by(1000) {
            let add = ["EVAL", add_thousand, "0", &first.to_string()];
            assert_eq!(call(&mut client, &add), Reply::Null);
        }
        fill_with_long_keys(&mut client);

        let reply = call(&mut client, &Vec::from_iter(removal.split(' ')));
        assert_eq!(reply, Reply::Integer(expected), "{removal}");
        check_peak(process, removal);
        assert_eq!(call(&mut client, &["FLUSHDB"]), Reply::OK);
    }
}

/// Lets 100 producers each send a job of 1 MiB at the same time.
///
/// # Panics
/// Panics if a producer gets an error, or if the server exceeds the budget.
pub fn check_burst(port: u16, process: u32) {
    let job = "x".repeat(1 << 20);
    let start = std::sync::Barrier::new(100);
    std::thread::scope(|scope| {
        for _ in 0..100 {
            scope.spawn(|| {
                let mut client = connect(port);
                start.wait();
                let reply = client.call(&[b"RPUSH", b"jobs", job.as_bytes()]);
                assert!(matches!(reply, Ok(Reply::Integer(_))), "{reply:?}");
            });
        }
    });
    check_peak(process, "a burst of jobs");
}

/// Sends a request while another client is stuck in the middle of a much larger one.
///
/// # Panics
/// Panics if the request is not answered, or if the slow client cannot finish afterwards.
pub fn check_slow_sender(port: u16) {
    const LEN: usize = 8 << 20;
    let mut slow = crate::RawConnection::open(port);
    slow.send(format!("*3\r\n$3\r\nSET\r\n$4\r\nslow\r\n${LEN}\r\n").as_bytes());
    slow.send(&vec![b'x'; LEN - 1000]);
    crate::wait_until("the bytes have arrived", || {
        info_number(port, "mem_clients_normal") > 7 << 20
    });

    let mut client = connect(port);
    for _ in 0..1000 {
        slow.send(b"x");
        assert_eq!(
            call(&mut client, &["SET", "job", &"x".repeat(20_000)]),
            Reply::OK
        );
    }
    slow.ask(b"\r\n", b"+OK\r\n");
}

/// Lets several clients each send the requests that need the most memory, at the same time. The
/// server may reject any of them.
fn send_large_requests_together(port: u16) {
    const CLIENTS: usize = 6;
    const HOARD: &str =
        "local all, part = {}, ('x'):rep(2^18) for i = 1, 2^11 do all[i] = part .. i end";

    let value = "x".repeat(8 << 20);
    let read_many = [&["HMGET", "h"][..], &["large-0"; 2000]].concat();
    let requests: [&[&str]; 5] = [
        &["EVAL_RO", HOARD, "0"],
        &["EVAL", HOARD, "0"],
        &["SET", "large", &value, "EX", "1000"],
        &read_many,
        &["DEL", "large"],
    ];

    std::thread::scope(|scope| {
        for first in 0..CLIENTS {
            let requests = requests.iter().cycle().skip(first).take(requests.len());
            scope.spawn(move || {
                let mut client = connect(port);
                requests.for_each(|request| drop(call(&mut client, request)));
            });
        }
    });
    call(&mut connect(port), &["DEL", "large"]);
}

fn run(client: &mut Connection, command: &[String]) -> Reply {
    let arguments = Vec::from_iter(command.iter().map(String::as_bytes));
    let reply = client.call(&arguments);
    reply.unwrap_or_else(|error| panic!("{}: {error}", command[0]))
}

/// Checks the peak resident memory of `process`, which `cause` may have raised.
///
/// The budget is sized for a release build. The additional code of a debug build would take nearly
/// all of its margin for short peaks, so it does not count.
///
/// # Panics
/// Panics if the peak exceeds the budget.
pub fn check_peak(process: u32, cause: &str) {
    let debug_code = memory_bytes(process, "RssFile").saturating_sub(RELEASE_CODE_BYTES);
    let peak = memory_bytes(process, "VmHWM") - debug_code;
    assert!(
        peak <= BUDGET_BYTES,
        "{} MiB after {cause:.200}",
        peak >> 20
    );
}

fn is_out_of_memory(reply: &Reply) -> bool {
    matches!(reply, Reply::Error(text) if text.starts_with("OOM"))
}

/// Adds large elements until each collection has `bytes`.
fn enlarge_collections(client: &mut Connection, bytes: usize) {
    for template in COLLECTIONS {
        for id in 0..bytes / LARGE_ELEMENT_BYTES {
            let element = format!("large-{id}-{}", "x".repeat(LARGE_ELEMENT_BYTES));
            let argument = |word| match word {
                "#" => element.clone(),
                "{id}" => format!("large-{id}"),
                word => word.to_owned(),
            };
            let reply = run(client, &Vec::from_iter(template.split(' ').map(argument)));
            assert!(!matches!(reply, Reply::Error(_)), "{reply:?}");
        }
    }
}

/// Adds many small elements to the collections that have no large ones, and then fills the rest.
fn fill(client: &mut Connection) {
    let add = "for i = ARGV[1], ARGV[1] + 9999 do
        redis.call('sadd', 'tags', 'tag:' .. i)
        redis.call('zadd', 'e', 0, 'member:' .. i)
    end";
    for first in (0..150_000).step_by(10_000) {
        assert_eq!(
            call(client, &["EVAL", add, "0", &first.to_string()]),
            Reply::Null
        );
    }
    fill_with_long_keys(client);
}

/// Adds keys until the server rejects one. Long keys do that with few requests.
///
/// # Panics
/// Panics if the server rejects a key for another reason than its memory.
pub fn fill_with_long_keys(client: &mut Connection) {
    let padding = "x".repeat(4000);
    for first in (0..).step_by(50) {
        let pairs =
            (first..first + 50).flat_map(|id| [format!("filler:{id}:{padding}"), "1".into()]);
        let reply = run(
            client,
            &Vec::from_iter(["MSET".to_owned()].into_iter().chain(pairs)),
        );
        if reply != Reply::OK {
            return assert!(is_out_of_memory(&reply), "{reply:?}");
        }
    }
}

/// Returns `command`, and variants of it that ask for as many elements as possible. Many of them
/// have a wrong syntax, which does no harm.
fn with_large_counts(command: &[String]) -> Vec<Vec<String>> {
    const LARGE: &str = "1000000";
    let mut variants = vec![command.to_vec()];
    if command.len() > 12 || command[0].starts_with("EVAL") {
        return variants;
    }

    for suffix in [&[LARGE][..], &["COUNT", LARGE]] {
        let suffix = suffix.iter().map(|&word| word.to_owned());
        variants.push(command.iter().cloned().chain(suffix).collect());
    }
    for at in (1..command.len()).filter(|&at| command[at].parse::<i64>().is_ok()) {
        for number in [LARGE.to_owned(), format!("-{LARGE}")] {
            let mut variant = command.to_vec();
            variant[at] = number;
            variants.push(variant);
        }
    }
    variants
}
