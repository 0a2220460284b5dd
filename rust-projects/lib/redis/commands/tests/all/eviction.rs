//! The choice of keys by each eviction policy.

use commands::clock::StoreTime;
use commands::eviction::{MemoryLimit, Policy};
use resp::Reply;
use storage::file::fault::SplitMix64;
use storage::pool::Part;
use storage::{Batch, Engine};

use crate::support::store::Store;
use crate::support::words;

/// Sets a limit that allows three of the values that [`run`] writes.
fn limit_to_three_values(store: &Store, policy: Policy) {
    store
        .local
        .limit_memory(Some(MemoryLimit::new(350_000, policy)));
}

/// Executes commands and evicts keys after each of them. The word `V` stands for a value of 100 kB.
/// Returns the last reply.
fn run(store: &mut Store, lines: &str) -> Reply {
    let mut last = Reply::Null;
    for line in lines.split(", ") {
        last = execute(store, &line.replace('V', &"v".repeat(100_000)));
        evict(store);
    }
    last
}

fn execute(store: &mut Store, line: &str) -> Reply {
    let (reply, changes) = store.run(&words(line));
    store.local.record(changes.ops());
    reply
}

fn evict(store: &mut Store) {
    let eviction = store
        .local
        .plan_eviction(&store.data, StoreTime::at(store.now_ms))
        .unwrap();
    let mut removals = Batch::new();
    eviction.apply(&store.data, &mut removals).unwrap();
    store.data.write(&removals).unwrap();
    store.local.record(removals.ops());

    store.is_full = eviction.is_full;
}

fn keys(names: &str) -> Reply {
    Reply::Array(words(names).into_iter().map(Reply::Bulk).collect())
}

fn is_out_of_memory(reply: &Reply) -> bool {
    matches!(reply, Reply::Error(text) if text.starts_with("OOM "))
}

#[test]
fn memory_evicts_only_if_the_operator_has_limited_it() {
    for is_budget_chosen in [true, false] {
        let mut limit = MemoryLimit::new(u64::MAX, Policy::AllKeysLru);
        limit.max.memory = 2000;
        limit.is_budget_chosen = is_budget_chosen;
        let store = &mut Store::new();
        store.local.limit_memory(Some(limit));

        let replies = (0..1000).map(|key| run(store, &format!("SET {key} 1")));
        let rejected = replies.filter(is_out_of_memory).count();
        assert_eq!(rejected == 0, is_budget_chosen);
        if !is_budget_chosen {
            assert_eq!(run(store, "DBSIZE"), Reply::Integer(1000 - rejected as i64));
        }
    }
}

#[test]
fn noeviction_refuses_growth_until_a_key_is_deleted() {
    let store = &mut Store::new();
    limit_to_three_values(store, Policy::NoEviction);
    run(store, "MSET a V b V c V d V");
    for line in [
        "SET e 1",
        "APPEND a 1",
        "INCR n",
        "COPY a e",
        "SETBIT a 1 1",
        "RENAME a longer",
        "RENAMENX a longer",
    ] {
        assert!(is_out_of_memory(&run(store, line)), "{line}");
    }
    assert_eq!(run(store, "EXPIRE b 9"), Reply::Integer(1));
    assert_eq!(run(store, "RENAME a f"), Reply::OK);
    assert_eq!(run(store, "DEL f, SET e 1, KEYS *"), keys("b c d e"));
}

#[test]
fn lru_evicts_the_key_that_was_unused_for_the_longest_time() {
    let store = &mut Store::new();
    limit_to_three_values(store, Policy::AllKeysLru);
    assert_eq!(
        run(
            store,
            "MSET a V b V c V, GET a, TTL b, SCAN 0, SET d V, KEYS *"
        ),
        keys("a c d")
    );
    assert_eq!(
        run(store, "TOUCH c, SELECT 1, SET e V, SELECT 0, KEYS *"),
        keys("c d")
    );
    assert_eq!(
        run(store, "FLUSHALL, MSET z V y V x V w V, KEYS *"),
        keys("w x y")
    );
}

#[test]
fn lru_first_evicts_keys_that_are_unused_since_the_start() {
    let store = &mut Store::new();
    run(store, "SELECT 2, MSET b V c V d V");
    limit_to_three_values(store, Policy::AllKeysLru);
    assert_eq!(run(store, "GET b, SET a V, SET e V, KEYS *"), keys("a b e"));
    assert_eq!(run(store, "SET f V, KEYS *"), keys("a e f"));
}

#[test]
fn volatile_lru_evicts_the_least_used_key_with_an_expiry() {
    let store = &mut Store::new();
    run(store, "SET queue V, SET a V EX 5, SET b V EX 9");
    limit_to_three_values(store, Policy::VolatileLru);

    // At first, `b` is unused since the start.
    assert_eq!(run(store, "GET a, SET c V EX 9, KEYS *"), keys("a c queue"));
    assert_eq!(run(store, "GET a, SET d V EX 9, KEYS *"), keys("a d queue"));
    assert_eq!(
        run(store, "PERSIST a, SET e V EX 9, KEYS *"),
        keys("a e queue")
    );

    assert!(is_out_of_memory(&run(store, "SET f V, SET g V, SET h V")));
    assert_eq!(run(store, "KEYS *"), keys("a f g queue"));
}

#[test]
fn volatile_lru_keeps_a_key_whose_expiry_was_discarded() {
    let store = &mut Store::new();
    limit_to_three_values(store, Policy::VolatileLru);
    run(store, "SET queue V");
    let (_, discarded) = store.dry_run(&store.data, &["EXPIRE", "queue", "9"]);
    store.local.record(discarded.ops());

    let lines = "SET a V EX 9, SET b V EX 9, SET c V EX 9, KEYS *";
    assert_eq!(run(store, lines), keys("b c queue"));
}

#[test]
fn volatile_ttl_evicts_only_keys_with_an_expiry() {
    let store = &mut Store::new();
    limit_to_three_values(store, Policy::VolatileTtl);
    run(
        store,
        "SELECT 1, SET soon V EX 5, SELECT 0, SET late V EX 9, SET a V",
    );
    assert_eq!(run(store, "SET b V, KEYS *"), keys("a b late"));
    assert!(is_out_of_memory(&run(store, "SET c V, SET d V, SET e V")));
    assert_eq!(run(store, "KEYS *"), keys("a b c d"));
}

#[test]
fn key_chosen_for_eviction_stays_if_its_ttl_is_removed() {
    let store = &mut Store::new();
    run(store, "MSET a V b V c V, SET d V EX 9");
    limit_to_three_values(store, Policy::VolatileTtl);
    let eviction = store
        .local
        .plan_eviction(&store.data, StoreTime::at(store.now_ms))
        .unwrap();
    assert_eq!(eviction.apply(&store.data, &mut Batch::new()).unwrap(), 1);
    store.call("PERSIST d");
    assert_eq!(eviction.apply(&store.data, &mut Batch::new()).unwrap(), 0);
}

/// A script can write and read keys, and then fail.
#[test]
fn lru_takes_bounded_memory_for_keys_that_were_never_stored() {
    let store = &mut Store::new();
    limit_to_three_values(store, Policy::AllKeysLru);
    run(store, "PING");

    let mut unwritten = Store::new();
    for number in 0..30_000 {
        let key = number.to_string();
        unwritten.run(&["SET", &key, ""]);
        store.dry_run(&unwritten.data, &["GET", &key]);
    }
    run(store, "PING");
    assert!(store.local.memory().used(Part::LruTable) <= 64 << 10);
}

#[test]
fn replica_reports_each_of_its_latest_reads_once() {
    let store = &mut Store::new();
    store
        .local
        .limit_memory(Some(MemoryLimit::new(u64::MAX, Policy::AllKeysLru)));
    store.local.take_reads();

    run(store, "MSET a 1 b 1 c 1, MGET a b a");
    assert_eq!(store.local.take_reads(), ["rb", "ra"]);

    for number in 0..30 {
        run(
            store,
            &format!("SET {number:050000} 1, GET {number:050000}"),
        );
    }
    let reads = store.local.take_reads();
    assert_eq!(reads.len(), 20);
    assert!(reads[19].ends_with(b"29"));
}

/// One eviction takes at most 4 MiB of keys.
#[test]
fn writes_are_refused_until_eviction_has_caught_up() {
    let store = &mut Store::new();
    limit_to_three_values(store, Policy::AllKeysLru);
    let pairs: String = (0..150).map(|n| format!(" {n:060000} 1")).collect();
    run(store, &format!("MSET{pairs}"));
    assert!(is_out_of_memory(&run(store, "SET a 1")));
    assert_eq!(run(store, "PING, SET a 1"), Reply::OK);
    assert_eq!(store.call("DBSIZE"), Reply::Integer(6));
}

#[test]
fn data_far_above_a_new_limit_shrinks_in_equal_steps() {
    let store = &mut Store::new();
    let pairs: String = (0..300).map(|n| format!(" {n:010000} 1")).collect();
    run(store, &format!("MSET{pairs}"));
    limit_to_three_values(store, Policy::AllKeysLru);
    run(store, "PING, PING, PING");
    assert_eq!(store.call("DBSIZE"), Reply::Integer(300 - 3 * 27));
}

#[test]
fn volatile_ttl_searches_once_for_several_writes() {
    let store = &mut Store::new();
    for number in 0..2000 {
        store.call(&format!("SET {number:04} 1 EX 9"));
    }
    store.local.limit_memory(Some(MemoryLimit::new(
        commands::keyspace::used_bytes(&store.data).unwrap(),
        Policy::VolatileTtl,
    )));
    let count = Reply::Integer;
    assert_eq!(run(store, "SET new1 1 EX 99, DBSIZE"), count(1999));
    assert_eq!(run(store, "SET new2 1 EX 99, DBSIZE"), count(2000));
}

/// Number of keys in the caches of the following tests: several times as many as a sample has.
const CACHED_KEYS: usize = 1000;
/// Number of requests between two evictions. As in a large cache, each then takes many keys.
const STEP: usize = 50;

/// Limits `store` to the size of its data.
fn limit_to_present_size(store: &Store, policy: Policy) {
    let bytes = commands::keyspace::used_bytes(&store.data).unwrap();
    let limit = MemoryLimit::new(bytes, policy);
    store.local.limit_memory(Some(limit));
}

/// Returns a full cache with the keys `old0000` and so on, none of which was used since the start.
fn full_cache(policy: Policy) -> Store {
    let mut store = Store::new();
    for number in 0..CACHED_KEYS {
        store.call(&format!("SET old{number:04} 1 EX 999"));
    }
    limit_to_present_size(&store, policy);
    store
}

/// Returns true if `key` exists, without using it.
fn exists(store: &mut Store, key: &str) -> bool {
    store.call(&format!("EXISTS {key}")) == Reply::Integer(1)
}

#[test]
fn sampled_lru_hits_nearly_as_often_as_exact_lru() {
    const REQUESTS: usize = 8000;

    // With a shift, the popular keys change all the time.
    for (policy, shift_percent) in [(Policy::AllKeysLru, 0), (Policy::VolatileLru, 2)] {
        let store = &mut full_cache(policy);
        let mut exact = vec![usize::MAX; CACHED_KEYS];
        let mut random = SplitMix64::new(1);
        let (mut hits, mut exact_hits) = (0, 0);

        for request in 0..REQUESTS {
            // Zipf's distribution with the exponent 1, over 20,000 keys.
            let rank = 20_000f64.powf(random.below(1 << 20) as f64 / f64::from(1 << 20));
            let key = rank as usize + request * shift_percent / 100;

            if execute(store, &format!("GET {key:07}")) == Reply::Null {
                execute(store, &format!("SET {key:07} 1 EX 999"));
            } else {
                hits += 1;
            }

            if let Some(position) = exact.iter().rposition(|&cached| cached == key) {
                exact.remove(position);
                exact_hits += 1;
            }
            exact.push(key);

            if request % STEP == 0 {
                evict(store);
                exact.drain(..exact.len() - CACHED_KEYS);
            }
        }
        assert!(hits + REQUESTS / 200 >= exact_hits, "{hits} {exact_hits}");
    }
}

#[test]
fn sampled_lru_spares_new_keys_whose_order_is_their_age() {
    // With as many prefixes as a sample has runs, evenly spaced runs would all have the same age.
    for (databases, prefixes) in [(1, 1), (1, 16), (16, 1)] {
        let store = &mut Store::new();
        let select = |number: usize| format!("SELECT {}", number % databases);
        let key = |number: usize| format!("{:02}:{number:04}", number % prefixes);

        for number in 0..2 * CACHED_KEYS {
            execute(store, &select(number));
            execute(store, &format!("SET {} 1", key(number)));
            if number == CACHED_KEYS {
                limit_to_present_size(store, Policy::AllKeysLru);
            } else if number % STEP == 0 {
                evict(store);
            }
        }

        for number in 3 * CACHED_KEYS / 2..2 * CACHED_KEYS {
            execute(store, &select(number));
            assert!(exists(store, &key(number)), "{databases} {prefixes}");
        }
    }
}

#[test]
fn sampled_lru_prefers_keys_that_are_unused_since_the_start() {
    let store = &mut full_cache(Policy::AllKeysLru);
    let used = Vec::from_iter((0..100).map(|number| format!("old{number:04}")));
    run(store, &format!("MGET {}", used.join(" ")));

    for number in 0..700 {
        execute(store, &format!("SET new{number:04} 1 EX 999"));
        if number % STEP == 0 {
            evict(store);
        }
    }
    assert!(used.iter().all(|key| exists(store, key)));
}

#[test]
fn sampled_key_is_spared_if_it_is_used_before_its_turn() {
    let store = &mut Store::new();
    for number in 10..50 {
        store.call(&format!("SET {number} 1"));
    }
    limit_to_present_size(store, Policy::AllKeysLru);

    run(store, "SET 50 1, GET 11, DEL 12, SET 51 1, SET 52 1");
    assert_eq!(run(store, "KEYS 1[0-4]"), keys("11 14"));
}

#[test]
fn value_that_displaces_nearly_all_keys_stays() {
    let store = &mut full_cache(Policy::AllKeysLru);
    let bytes = commands::keyspace::used_bytes(&store.data).unwrap();
    let value = "v".repeat(bytes as usize * 98 / 100);
    run(store, &format!("SET new {value}"));

    assert!(!store.is_full);
    assert!(exists(store, "new"));
}
