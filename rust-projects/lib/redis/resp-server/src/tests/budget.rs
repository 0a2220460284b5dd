//! A request above any limit gets one error, and changes nothing.

use std::cell::Cell;
use std::time::Duration;

use commands::eviction::{MemoryLimit, Policy};
use executor::Budget;
use resp::Reply;

use super::support::{Client, Store, assert_error, words};

/// A clock that advances by two seconds each time it is read.
fn fast_clock() -> Duration {
    thread_local!(static READS: Cell<u64> = const { Cell::new(0) });
    Duration::from_secs(READS.replace(READS.get() + 2))
}

#[test]
fn transaction_above_its_budget_changes_nothing() {
    let check = |limit: fn(&mut Budget), commands: &str, error: &str| {
        let mut client = Client::new(&Store::new(), 1);
        client.send(&format!("SET big {}", "x".repeat(100_000)));
        let unlimited = *client.budget();
        limit(client.budget());
        let request = format!("MULTI; INCR a; {commands}; INCR b; SELECT 1; EXEC");
        assert_error(&client.send(&request), error);
        *client.budget() = unlimited;
        assert_eq!(client.send("DBSIZE"), Reply::Integer(1), "{commands}");
    };
    check(
        |budget| budget.limits.batch_bytes = 50_000,
        "COPY big c",
        "write more",
    );
    check(|budget| budget.read_bytes = 50_000, "GET big", "read more");
    check(
        |budget| budget.reply_bytes = 150_000,
        "GET big; GET big",
        "return more",
    );
    check(
        |budget| budget.reply_bytes = 50_000,
        "GETDEL big",
        "reply would take",
    );
    let little_time = |budget: &mut Budget| {
        budget.clock = fast_clock;
        budget.scripts.time = Duration::from_secs(5);
    };
    check(little_time, "GET a; GET a", "--max-script-time-ms");
    let slow_reads =
        |budget: &mut Budget| (budget.clock, budget.read_time) = (fast_clock, Some(Duration::ZERO));
    check(slow_reads, "GET a", "read for more");
    check(
        |budget| budget.scripts.memory_bytes = 1 << 20,
        "EVAL return(string.rep('x',2^25)) 0",
        "Work in batches",
    );
    let catches = "EVAL pcall(redis.pcall,'GET','big') 0";
    check(|budget| budget.read_bytes = 50_000, catches, "read more");
}

#[test]
fn reply_of_a_script_must_fit_into_the_budget() {
    let mut client = Client::new(&Store::new(), 1);
    *client.budget() = Budget::within(1 << 20, Default::default());

    let script = "EVAL redis.call('set','a',1)return(('x'):rep(2^21)) 0";
    assert_error(&client.send(script), "--max-client-memory-mib");
    assert_eq!(client.send("GET a"), Reply::Null);
}

#[test]
fn script_that_exceeds_any_size_limit_names_a_way_to_delete() {
    let limits: [fn(&mut Budget); 3] = [
        |budget| budget.reply_bytes = 50_000,
        |budget| budget.read_bytes = 50_000,
        |budget| budget.limits.batch_bytes = 50_000,
    ];

    for limit in limits {
        let mut client = Client::new(&Store::new(), 1);
        client.send(&format!("RPUSH jobs {}", "x".repeat(100_000)));
        limit(client.budget());

        let script = "EVAL redis.call('rpush','done',redis.call('lrange','jobs',0,-1)[1]) 0";
        assert_error(&client.send(script), "DEL and FLUSHDB");
    }
}

#[test]
fn consumer_too_large_for_a_request_is_deleted_in_batches() {
    let mut client = Client::new(&Store::new(), 1);
    client.send("SELECT 1; XGROUP CREATE s g 0 MKSTREAM");
    let deliver = "for id = 1, 9000 do
        redis.call('xadd', 's', id, 'job', id)
        redis.call('xreadgroup', 'group', 'g', id % 2 == 0 and 'even' or 'odd', 'streams', 's', '>')
    end";
    client.call(vec!["EVAL".into(), deliver.into(), "0".into()]);
    client.budget().limits.batch_bytes = 150_000;

    // A transaction stays atomic.
    assert_error(
        &client.send("MULTI; XGROUP DELCONSUMER s g even; EXEC"),
        "nothing was done",
    );

    let commands = [
        "XGROUP DELCONSUMER s g even",
        "XACK s g 8999 9000",
        "XGROUP DELCONSUMER s g odd",
    ];
    let replies = client.pipeline(commands.map(words).into());
    let replies = Vec::from_iter(replies.into_iter().map(|(reply, _)| reply));
    assert_eq!(replies, [4500, 1, 4499].map(Reply::Integer));
    assert_eq!(client.send("XINFO CONSUMERS s g"), Reply::Array(Vec::new()));
}

#[test]
fn only_the_last_version_of_a_record_counts_as_written() {
    let mut client = Client::new(&Store::new(), 1);
    client.send(&format!("SET big {}", "x".repeat(1000)));
    client.budget().limits.batch_bytes = 20_000;

    let script = "for _ = 1, 50 do redis.call('append', 'big', 'x') end";
    client.call(vec!["EVAL".into(), script.into(), "0".into()]);
    client.send(&format!("MULTI; {}EXEC", "APPEND big x; ".repeat(50)));
    assert_eq!(client.send("STRLEN big"), Reply::Integer(1100));
}

#[test]
fn transaction_above_the_memory_limit_changes_nothing() {
    let store = Store::new();
    let mut client = Client::new(&store, 1);
    let limit = MemoryLimit::new(1, Policy::NoEviction);
    store.lock().unwrap().local.limit_memory(Some(limit));
    assert_error(&client.send("SET a 1; MULTI; DEL a; SET b 1; EXEC"), "OOM");
    store.lock().unwrap().local.limit_memory(None);
    assert_eq!(client.send("INCR a"), Reply::Integer(2));
}

#[test]
fn only_workers_may_exceed_the_memory_limit_slightly() {
    // Each request is accepted up to this excess over the limit, in percent.
    for (request, allowed_percent) in [
        ("MULTI; HSET job state done; LPOP jobs; EXEC", 4),
        ("MULTI; HSET new state idle; EXPIRE new 60; EXEC", 4),
        ("HSET worker job a", 4),
        ("HSET job state active", 4),
        ("HSET new state waiting", 2),
        ("EVAL redis.call('SADD','bindings','a') 0", 2),
        ("MULTI; HSET new state waiting; INCR id; EXEC", 0),
        ("MULTI; ZADD index 1 a; HSET unacked a 1; EXEC", 2),
        ("MULTI; SET new 1 EX 60; RPUSH jobs new; EXEC", 0),
        ("EVAL redis.call('SET','lock','1','PX',500) 0", 4),
        ("RPUSH jobs c", 0),
        ("MULTI; LPOP empty; RPUSH jobs c; EXEC", 0),
        ("EVAL redis.call('RPUSH','jobs','c') 0", 0),
    ] {
        for (max_bytes, excess_percent) in [(100_000, 1), (97_500, 3), (90_000, 12)] {
            let store = Store::new();
            let mut client = Client::new(&store, 1);
            client.send("RPUSH jobs a b; HSET job state waiting");
            client.send("HSET worker state idle; EXPIRE worker 60");
            client.send(&format!("SET big {}", "x".repeat(100_000)));
            let limit = MemoryLimit::new(max_bytes, Policy::NoEviction);
            store.lock().unwrap().local.limit_memory(Some(limit));

            let reply = client.send(request);
            if excess_percent <= allowed_percent {
                assert!(!format!("{reply:?}").contains("OOM"), "{request}");
            } else {
                assert_error(&reply, "OOM");
                assert_eq!(client.send("LLEN jobs"), Reply::Integer(2), "{request}");
            }
        }
    }
}

#[test]
fn queue_drains_and_settings_change_far_above_the_ceiling() {
    let store = Store::new();
    let mut client = Client::new(&store, 1);
    client.send(&format!(
        "RPUSH jobs{}",
        format!(" {}", "x".repeat(100)).repeat(3000)
    ));
    client.send("XADD events 1 a 1; XGROUP CREATE events group 0; SET plain 1");
    client.send(&format!("SET large {}", "x".repeat(5 << 20)));
    let limit = MemoryLimit::new(1, Policy::NoEviction);
    store.lock().unwrap().local.limit_memory(Some(limit));

    for request in [
        "XREADGROUP GROUP group worker STREAMS events >",
        "EXPIRE plain 100",
        "EVAL redis.call('DEL','plain')redis.call('MSET','a',1,'b',1) 0",
    ] {
        assert_error(&client.send(request), "OOM");
    }

    for _ in 0..1000 {
        for pop in ["LPOP jobs", "RPOP jobs", "RPOPLPUSH jobs active"] {
            assert!(matches!(client.send(pop), Reply::Bulk(_)), "{pop}");
        }
    }
    for (request, expected) in [
        ("XGROUP SETID events group $", Reply::OK),
        ("XGROUP DELCONSUMER events group worker", Reply::Integer(0)),
        ("XGROUP DESTROY events group", Reply::Integer(1)),
    ] {
        assert_eq!(client.send(request), expected);
    }
    assert_error(&client.send("XGROUP CREATE events group 0"), "OOM");
    assert_eq!(client.send("EVAL return(2) 0"), Reply::Integer(2));
    assert_eq!(client.send("ACL SETUSER operator on"), Reply::OK);
}
