//! Tests of stored functions. `tests/scenarios/functions.txt` has the replies of Redis.

use super::*;

/// Returns a library with the function `name`, which executes `body`.
fn library(name: &str, body: &str) -> String {
    format!("#!lua name={name}\nredis.register_function('{name}', function() {body} end)")
}

fn load(store: &Store, code: &str) -> String {
    store.scripts.begin_request(LIMITS);
    store.send(&["FUNCTION", "LOAD", "REPLACE", code])
}

fn fcall(store: &Store, name: &str) -> String {
    store.scripts.begin_request(LIMITS);
    store.send(&["FCALL", name, "0"])
}

#[test]
fn call_leaves_nothing_for_the_next_call() {
    let store = Store::new(stopped_clock);
    let code = "#!lua name=state
        local count, list, api = 0, {}, redis
        redis.register_function('change', function()
            local seen = {count, #list, rawget(_G, 'x') or 0, rawget(api, 'x') or 0, cjson.encode(0.25)}
            count, list[#list + 1] = 1, 1
            rawset(_G, 'x', 1) rawset(api, 'x', 1) cjson.encode_number_precision(1)
            return seen
        end)";
    load(&store, code);

    for _ in 0..2 {
        assert_eq!(fcall(&store, "change"), "*5 :0 :0 :0 :0 $4 0.25");
    }
}

/// Loads a library with the variable `n`, the code `top` and a function that executes `body`.
fn load_with_variable(top: &str, body: &str) -> String {
    let code = format!(
        "#!lua name=a\nlocal step, n = 1, 0 {top}\nredis.register_function('f', function() {body} end)"
    );
    load(&Store::new(stopped_clock), &code)
}

#[test]
fn library_that_counts_across_calls_is_refused() {
    for (top, body, line) in [
        ("", "n = n + 1 return n", 3),
        ("", "n = 1 + n", 3),
        ("", "n = (n + step) % 4", 3),
        ("", "n = n .. 'x' .. 'y'", 3),
        ("", "local next = n + 1 n = next", 3),
        ("", "pcall(function() n = n - 0.5 end)", 3),
        (
            "local function id() n = n + 1 return n end",
            "return id()",
            2,
        ),
    ] {
        let reply = load_with_variable(top, body);
        let expected = format!("-ERR line {line} counts in the library variable 'n'");
        assert!(reply.starts_with(&expected), "{body}: {reply}");
    }
}

#[test]
fn library_may_use_its_variables_within_a_call() {
    let long_list = format!("local list = {{a = true, {}}}", "1,".repeat(28_000));
    for (top, body) in [
        ("", "n = 0 for _ = 1, 3 do n = n + 1 end"),
        ("", "n = n + 1 n = n - 1"),
        ("", "n = step + 1"),
        ("", "local n = 0 pcall(function() n = n + 1 end)"),
        ("local json", "json = json or cjson"),
        ("local cache = {}", "cache.a = 1"),
        ("n = n + 1", "return n"),
        (
            "local function id() n = n + 1 return n end local A = id()",
            "return A",
        ),
        (&long_list, "return #list"),
    ] {
        assert_eq!(load_with_variable(top, body), "$1 a", "{body}");
    }
}

#[test]
fn call_runs_the_version_that_is_in_the_data() {
    let mut store = Store::new(stopped_clock);
    let mut other = Store::new(stopped_clock);
    load(&store, &library("version", "return 1"));
    load(&other, &library("version", "return 2"));
    assert_eq!(fcall(&store, "version"), ":1");

    // Another server has replaced the library.
    std::mem::swap(&mut store.engine, &mut other.engine);
    assert_eq!(fcall(&store, "version"), ":2");

    // The changes of this command are discarded.
    std::mem::swap(&mut store.engine, &mut other.engine);
    load(&store, &library("version", "return 3"));
    std::mem::swap(&mut store.engine, &mut other.engine);
    assert_eq!(fcall(&store, "version"), ":2");
}

#[test]
fn each_name_calls_its_own_function() {
    let store = Store::new(stopped_clock);
    let code = "#!lua name=numbers
        local named = {}
        for n = 12, 1, -1 do
            named.function_name, named.callback = 'n' .. n, function() return n end
            redis.register_function(named)
            redis.register_function('m' .. n, function() return -n end)
        end";
    load(&store, code);

    for n in 1..=12 {
        assert_eq!(fcall(&store, &format!("n{n}")), format!(":{n}"));
        assert_eq!(fcall(&store, &format!("m{n}")), format!(":-{n}"));
    }
}

#[test]
fn limits_stop_libraries_and_functions() {
    let store = Store::new(fast_clock);
    let endless = load(&store, "#!lua name=a\nwhile true do end");
    assert!(is_stopped_by(&endless, Limit::Time), "{endless}");

    load(
        &store,
        &library("spin", "redis.call('set', 'k', 1) while true do end"),
    );
    assert!(is_stopped_by(&fcall(&store, "spin"), Limit::Time));
    assert_eq!(store.send(&["EXISTS", "k"]), ":0");

    let long = library("long", &" ".repeat(LIMITS.text_bytes));
    assert!(is_stopped_by(&load(&store, &long), Limit::Text(long.len())));

    let code = "#!lua name=a
        local named = {description = ('a'):rep(1e6), callback = function() end}
        for n = 1, 99 do named.function_name = n redis.register_function(named) end";
    assert!(load(&store, code).contains("descriptions take more than"));
}

#[test]
fn memory_limit_admits_functions_by_their_flags() {
    let mut store = Store::new(stopped_clock);
    let code = "#!lua name=flags
        local function increment() return redis.call('incr', 'n') end
        redis.register_function('plain', function() return 0 end)
        redis.register_function{function_name = 'reads', callback = function() return 0 end, flags = {'no-writes'}}
        redis.register_function{function_name = 'grows', callback = increment, flags = {'allow-oom'}}";
    load(&store, code);
    store.is_full = true;

    assert!(fcall(&store, "plain").starts_with("-OOM"));
    assert_eq!(fcall(&store, "reads"), ":0");
    assert_eq!(fcall(&store, "grows"), ":1");
    assert!(load(&store, &library("more", "")).starts_with("-OOM"));
    assert_eq!(store.send(&["FUNCTION", "DELETE", "flags"]), "+OK");
}

#[test]
fn restore_stores_all_libraries_or_none() {
    let source = Store::new(stopped_clock);
    load(&source, &library("first", "return 1"));
    load(&source, &library("second", "return 2"));
    let Reply::Bulk(payload) = source.execute(&["FUNCTION", "DUMP"]) else {
        panic!("no payload");
    };
    let target = Store::new(stopped_clock);
    let restore = |policy: &[u8]| target.send(&[b"FUNCTION", &b"RESTORE"[..], &payload, policy]);
    let list = |store: &Store| store.send(&["FUNCTION", "LIST", "WITHCODE"]);
    load(
        &target,
        "#!lua name=own\nredis.register_function('SECOND', function() end)",
    );

    let before = list(&target);
    assert_eq!(restore(b"REPLACE"), "-ERR Function second already exists");
    assert_eq!(list(&target), before);

    assert_eq!(restore(b"FLUSH"), "+OK");
    assert_eq!(list(&target), list(&source));
    assert!(list(&target).ends_with(&library("second", "return 2")));
}

#[test]
fn loading_again_repairs_each_lost_record() {
    let store = Store::new(stopped_clock);
    let code = library("one", "return 1") + " redis.register_function('two', function() end)";
    load(&store, &code);
    let records = || {
        let pairs = store.engine.scan(&KeyRange::all(), Direction::Forward);
        Vec::from_iter(pairs.map(|pair| pair.unwrap()))
    };
    let complete = records();

    for (key, _) in &complete {
        store
            .engine
            .write(Batch::new().delete(key.clone()))
            .unwrap();
        load(&store, &code);
        assert_eq!(records(), complete);
    }
}
