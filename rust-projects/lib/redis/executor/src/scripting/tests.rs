use commands::{Command, Database, LocalState, RequestMemory};
use proptest::prelude::*;
use resp::Protocol;
use storage::pool::{Ceilings, count_allocation};
use storage::{Direction, Engine, KeyRange, Limits, MemoryEngine, Reader};

use super::*;

mod api;
mod functions;

/// A clock that advances by one millisecond each time it is read.
fn fast_clock() -> Duration {
    thread_local!(static READS: Cell<u64> = const { Cell::new(0) });
    Duration::from_millis(READS.replace(READS.get() + 1))
}

fn stopped_clock() -> Duration {
    Duration::ZERO
}

/// Limits that a test reaches quickly.
const LIMITS: ScriptLimits = ScriptLimits {
    text_bytes: 64 << 10,
    memory_bytes: 32 << 20,
    time: Duration::from_secs(1),
};

fn is_stopped_by(reply: &str, limit: Limit) -> bool {
    reply.ends_with(&limit.to_error(LIMITS).to_string())
}

struct Store {
    engine: MemoryEngine,
    scripts: Interpreter,
    local: LocalState,
    is_full: bool,
    /// What each request seems to allocate. The allocator of these tests counts nothing.
    request_bytes: i64,
}

impl Store {
    fn new(clock: Clock) -> Self {
        let scripts = Interpreter::new(clock);
        scripts.begin_request(LIMITS);
        Self {
            engine: MemoryEngine::new(),
            scripts,
            local: LocalState::default(),
            is_full: false,
            request_bytes: 0,
        }
    }

    fn execute(&self, args: &[impl AsRef<[u8]>]) -> Reply {
        let args: Vec<_> = args
            .iter()
            .map(|arg| Bytes::copy_from_slice(arg.as_ref()))
            .collect();

        let memory = RequestMemory::new(self.local.memory());
        count_allocation(self.request_bytes);

        let context = Context {
            reader: &self.engine,
            now: commands::clock::StoreTime::at(1),
            limits: Limits::default(),
            user: None,
            scripts: Some(&self.scripts),
            max_reply_bytes: usize::MAX,
            database: Database::default(),
            memory: Some(&memory),
            is_full: self.is_full,
            touches_keys: true,
            local: &self.local,
            random_numbers: None,
        };
        let mut batch = Batch::new();
        let reply = commands::execute(&Command::parse(&args).unwrap(), &context, &mut batch);
        self.engine.write(&batch).unwrap();
        reply.unwrap_or_else(|error| error.to_reply())
    }

    /// Returns the reply in RESP2, with spaces for line breaks.
    fn send(&self, args: &[impl AsRef<[u8]>]) -> String {
        let mut text = Vec::new();
        self.execute(args).encode(Protocol::Resp2, &mut text);
        String::from_utf8_lossy(&text)
            .trim_end()
            .replace("\r\n", " ")
    }

    fn eval(&self, code: &str) -> String {
        self.scripts.begin_request(LIMITS);
        self.send(&["EVAL", code, "0"])
    }

    /// Checks that `code` exceeds `limit`, that its write is undone, and that the next script
    /// works.
    fn expect_stop(&self, code: &str, limit: Limit) {
        let reply = self.eval(&format!("redis.call('set', 'written', 1) {code}"));
        assert!(is_stopped_by(&reply, limit), "{code}: {reply}");
        assert_eq!(self.eval("return redis.call('exists', 'written')"), ":0");
    }
}

#[test]
fn script_cannot_evade_the_time_limit() {
    let store = Store::new(fast_clock);
    for code in [
        "spin()",
        "while true do pcall(spin) end",
        "return pcall(pcall, pcall, spin)",
        "xpcall(spin, spin)",
        "xpcall(error, spin)",
        "local function again() return again() end again()",
        "local t = {} for i = 1, 15 do t = {t, t, t} end pcall(cmsgpack.pack, t)",
        "pcall(cmsgpack.unpack, '\\221\\1\\1\\1\\1' .. ('\\192'):rep(1e5))",
        "pcall(struct.size, ('x'):rep(1e5))",
        "string.find(('a'):rep(99), ('a*'):rep(50) .. 'b')",
        "local _ = ('a'):rep(99):gsub(('.-'):rep(50) .. 'b', '')",
    ] {
        let code = format!("local function spin() while true do end end {code}");
        store.expect_stop(&code, Limit::Time);
    }
}

#[test]
fn killed_script_changes_nothing_and_cannot_catch_the_error() {
    let running = RunningScripts::default();
    let mut store = Store::new(stopped_clock);
    store.scripts = store.scripts.listed_in(running.clone());
    assert!(!running.kill());

    std::thread::scope(|scope| {
        scope.spawn(|| test_support::until("a script runs", || running.kill().then_some(())));
        let endless = "while true do pcall(function() while true do end end) end";
        store.expect_stop(endless, Limit::Killed);
    });
    assert!(!running.kill());
}

/// Lua gives colliding keys the last free places, so `pairs` would return them one after another.
#[test]
fn long_strings_that_differ_in_few_bytes_do_not_collide() {
    let code = "local t, neighbours, previous = {}, 0, 0
        for i = 1, 1100 do t[1000 + i .. ('a'):rep(252)] = i end
        for _, i in pairs(t) do
            if math.abs(i - previous) == 1 then neighbours = neighbours + 1 end
            previous = i
        end
        return neighbours < 550";
    assert_eq!(Store::new(stopped_clock).eval(code), ":1");
}

#[test]
fn deepest_json_inside_the_deepest_calls_fits_on_the_stack() {
    let code = "local array, object = {}, {}
        array[1], object.a = array, object
        local function descend(depth)
            if depth < 190 then return (('a'):gsub('a', function() return descend(depth + 1) end)) end
            pcall(cjson.decode, ('['):rep(2000))
            pcall(cjson.encode, object)
            pcall(cmsgpack.unpack, ('\\129'):rep(2000))
            return select(2, pcall(cjson.encode, array))
        end
        return descend(1)";
    let reply = Store::new(stopped_clock).eval(code);
    assert!(reply.contains("excessive nesting"), "{reply}");
}

#[test]
fn invalid_big_number_becomes_a_string() {
    // The other nodes of a cluster must be able to parse the reply in RESP3.
    let reply = Store::new(stopped_clock).execute(&["EVAL", "return {big_number = 'x'}", "0"]);
    assert_eq!(reply, Reply::Bulk("x".into()));
}

#[test]
fn function_in_pcall_can_return_many_values() {
    let code = "return select('#', pcall(string.byte, ('a'):rep(100), 1, -1))";
    assert_eq!(Store::new(stopped_clock).eval(code), ":101");
}

#[test]
fn json_numbers_are_rounded_to_the_nearest_value() {
    let code = r#"local text = '10.112345678901234567890'
        local list = cjson.decode([[ [{"1\"2\\": -3}, true, 4e0, ]] .. text .. ']')
        return {list[1]['1"2\\'], list[3], list[4] == tonumber(text)}"#;
    assert_eq!(Store::new(stopped_clock).eval(code), "*3 :-3 :4 :1");
}

#[test]
fn scripts_of_one_request_share_the_time_limit() {
    let store = Store::new(fast_clock);
    let code = "for i = 1, 600000 do end return 1";
    assert_eq!([store.eval(code), store.eval(code)], [":1", ":1"]);
    assert!(store.send(&["EVAL", code, "0"]).contains("took more than"));
}

#[test]
fn time_can_end_at_any_step_of_a_script() {
    for end in ["return {{ok = 'a'}, {map = {1}}}", "redis.call('unknown')"] {
        let code = format!("redis.call('set', 'k', 1) pcall(cjson.decode, '[1,') {end}");
        let is_stopped = |millis| {
            let store = Store::new(fast_clock);
            let used = LIMITS.time.saturating_sub(Duration::from_millis(millis));
            store.scripts.used.set(used);
            let reply = store.send(&["EVAL", &code, "0"]);
            let is_stopped = is_stopped_by(&reply, Limit::Time);
            assert_eq!(store.send(&["EXISTS", "k"]) == ":0", is_stopped, "{reply}");
            is_stopped
        };
        assert!(!(0..1000).all(is_stopped));
    }
}

#[test]
fn time_before_a_script_runs_counts_towards_the_limit() {
    let store = Store::new(fast_clock);
    let mut replies = (0..2000).map(|_| store.send(&["EVAL", "#!lua flags=unknown\n", "0"]));
    assert!(replies.any(|reply| reply.contains("took more than")));
}

#[test]
fn script_cannot_evade_the_memory_limits() {
    let store = Store::new(stopped_clock);
    for (code, limit) in [
        ("pcall(string.rep, big, 99)", Limit::Memory),
        (
            "local t = big for i = 1, 25 do t = {t, t} end pcall(cjson.encode, t)",
            Limit::Memory,
        ),
        (
            "local t = big for i = 1, 15 do t = {t, t} end pcall(cmsgpack.pack, t)",
            Limit::Memory,
        ),
        (
            "local t = {} for i = 1, 999 do t[i] = big end pcall(struct.pack, ('s'):rep(999), unpack(t))",
            Limit::Memory,
        ),
        (
            "local t = {} for i = 1, 99 do t[i] = select(2, pcall(redis.call, 'echo', i .. big)) end",
            Limit::Memory,
        ),
        (
            "for i = 1, 40 do pcall(redis.pcall, 'set', i, big) end",
            Limit::Changes,
        ),
        (
            "local t = {} for i = 1, 999 do t[i] = big end redis.pcall('del', unpack(t))",
            Limit::Command,
        ),
        (
            "local t = big for i = 1, 25 do t = {t, t} end return t",
            Limit::Reply,
        ),
        ("local t = {} t[1] = t return t", Limit::Depth),
        ("local t = {} t.map = t return t", Limit::Depth),
    ] {
        store.expect_stop(&format!("local big = ('a'):rep(1e6) {code}"), limit);
    }
}

#[test]
fn heap_needs_free_memory_even_if_the_script_calls_no_command() {
    let many_small = "local all = {} for i = 1, 400 do all[i] = {i} end return 1";
    let one_large = "local text = ('x'):rep(1e4) return 1";
    let caught = "pcall(function() return #('x'):rep(1e4) end) return 1";

    for code in [many_small, one_large, caught] {
        let reply_within = |total| {
            let mut store = Store::new(stopped_clock);
            store.request_bytes = 100 << 20;
            let ceilings = Ceilings { total, resident: 0 };
            store.local.memory().set_ceilings(ceilings);
            store.eval(code)
        };

        assert_eq!(reply_within(200 << 20), ":1");
        let reply = reply_within(50 << 20);
        assert!(reply.contains("the 50 MiB of memory"), "{code}: {reply}");
    }
}

/// Each error contains the name of the called function, and is stored outside of Lua's memory.
#[test]
fn state_with_many_errors_is_not_reused() {
    let name = "f".repeat(30_000);
    let code = format!("#!lua name=a\nlocal {name} = redis.register_function {name}()");
    let mut store = Store::new(stopped_clock);
    assert!((0..1000).any(|_| {
        store.send(&["FUNCTION", "LOAD", &code]);
        store.scripts.sandbox.get_mut().is_none()
    }));
}

#[test]
fn script_cannot_reach_dangerous_functions() {
    let store = Store::new(stopped_clock);
    let names = "loadfile dofile require package io os debug print newproxy getfenv setfenv";
    for name in names.split(' ') {
        let reply = store.eval(&format!("return _G.{name}"));
        assert!(reply.contains("nonexistent global variable"), "{name}");
    }
    let hidden = "return string.dump or ('').dump or getmetatable('') or getmetatable(_G) or 7";
    assert_eq!(store.eval(hidden), ":7");
}

/// Runs `code` with `args` as ARGV, and checks that it returns true.
fn assert_returns_true(code: &str, args: &[&[u8]]) {
    let request = [&[b"EVAL", code.as_bytes(), b"0"], args].concat();
    assert_eq!(Store::new(stopped_clock).send(&request), ":1");
}

proptest! {
    #[test]
    fn unpacking_random_bytes_gives_values_or_an_error(
        format in "[ <>!bBhHlLTiIfdcsx0-9]{0,8}",
        bytes in prop::collection::vec(any::<u8>(), 0..40),
    ) {
        let code = "pcall(cmsgpack.unpack, ARGV[2]) pcall(struct.size, ARGV[1])
            local values = {pcall(struct.unpack, ARGV[1], ARGV[2])}
            pcall(struct.pack, ARGV[1], unpack(values, 2))
            return not values[1] or values[#values] <= #ARGV[2] + 1";
        assert_returns_true(code, &[format.as_bytes(), &bytes]);
    }

    #[test]
    fn damaged_messagepack_gives_values_or_an_error(at in 1..60_u8, byte: u8) {
        let code = "local at, value = ARGV[1]:byte(), {1, -300, 2 ^ 40, 0.1, {a = {true}}, ('x'):rep(40)}
            local packed = cmsgpack.pack(value)
            pcall(cmsgpack.unpack, packed:sub(1, at - 1) .. ARGV[2] .. packed:sub(at + 1))
            return not pcall(cmsgpack.unpack, packed:sub(1, at))";
        assert_returns_true(code, &[&[at], &[byte]]);
    }
}

#[test]
fn known_attacks_on_the_interpreter_get_an_error() {
    let store = Store::new(stopped_clock);
    for (code, message) in [
        ("\x1bLuaQ", "binary chunk"),
        ("unpack({}, -2 ^ 31, 2 ^ 31 - 1)", "too many results"),
        ("unpack({}, 0, 2 ^ 31 - 1)", "too many results"),
        (
            "string.find(('a'):rep(3e5), ('a?'):rep(3e5))",
            "too complex",
        ),
        (
            "local function f() return tostring(setmetatable({}, {__tostring = f})) end f()",
            "stack overflow",
        ),
        (
            "error(setmetatable({}, {__index = error, __tostring = error}))",
            "unknown error",
        ),
        (&"(".repeat(9000), "too many syntax levels"),
        (&" ".repeat(70_000), "the limit is 65536"),
    ] {
        let reply = store.eval(code);
        assert!(
            reply.starts_with("-ERR") && reply.contains(message),
            "{reply}"
        );
    }
}

/// Lua does not count the variables of an assignment as syntax levels, but the parser recurses for
/// each one. This needs more than 1 MB of stack.
#[test]
fn deepest_recursion_of_the_parser_fits_on_the_stack() {
    let levels = (0..95).map(|level| "a,".repeat(190 - 2 * level) + "a = function() ");
    let code = levels.collect::<String>() + &"end ".repeat(95);
    assert!(Store::new(stopped_clock).eval(&code).contains("readonly"));
}

#[test]
fn script_leaves_nothing_for_the_next_script() {
    let store = Store::new(stopped_clock);
    let code =
        "local seen = {rawget(_G, 'x') or 0, #table, string.len('ab'), redis.call('echo', 'a')}
        rawset(_G, 'x', 1) table.insert(table, 1) string.len = error redis.call = error
        return seen";
    assert_eq!(
        [store.eval(code), store.eval(code)],
        ["*4 :0 :0 :2 $1 a"; 2]
    );
    let code = "local number = math.random(1e9) math.randomseed(1) return number";
    store.eval(code);
    assert_ne!(store.eval(code), store.eval(code));
}

#[test]
fn script_cache_is_bounded_and_keeps_loaded_scripts() {
    let store = Store::new(stopped_clock);
    store.send(&["SCRIPT", "LOAD", "return 1"]);
    for number in 0..150 {
        store.eval(&format!("return {number:60000}"));
    }
    let stored = store.engine.scan(&KeyRange::all(), Direction::Forward);
    assert!(stored.map(|pair| pair.unwrap().1.len()).sum::<usize>() < 8 << 20);
    assert_eq!(
        store.send(&["EVALSHA", &script::sha1_hex(b"return 1"), "0"]),
        ":1"
    );
}

#[test]
fn script_that_has_written_may_exceed_the_memory_limit() {
    let mut store = Store::new(stopped_clock);
    store.send(&["SET", "a", "1"]);
    store.is_full = true;
    assert!(store.eval("redis.call('set', 'b', 2)").starts_with("-OOM"));
    store.eval("redis.call('set', 'b', redis.call('getdel', 'a'))");
    assert_eq!(store.send(&["GET", "b"]), "$1 1");
    assert!(
        store
            .eval("#!lua\nredis.call('del', 'b')")
            .starts_with("-OOM")
    );
    assert_eq!(store.eval("#!lua flags=no-writes\nreturn 1"), ":1");
    assert_eq!(
        store.eval("#!lua flags=allow-oom\nreturn redis.call('incr', 'b')"),
        ":2"
    );
}

#[test]
fn command_with_a_full_stack_of_arguments_gets_its_reply() {
    let code = "local args = {} for i = 1, 7990 do args[i] = i end
        return redis.call('MSET', unpack(args))";
    assert_eq!(Store::new(stopped_clock).eval(code), "+OK");
}

#[test]
fn number_beyond_64_bits_is_not_passed_as_the_greatest_integer() {
    let reply = Store::new(stopped_clock).eval("return redis.call('INCRBY', 'k', 2^63)");
    assert!(reply.contains("not an integer"), "{reply}");
}

#[test]
fn reply_that_exceeds_the_memory_limit_stops_the_script() {
    let store = Store::new(stopped_clock);
    store.send(&["SET", "large", &"x".repeat(1 << 20)]);

    // Each string differs, so that Lua cannot share them.
    let code = "local kept = {}
        for i = 1, 100 do pcall(function() kept[i] = redis.call('GETRANGE', 'large', i, -1) end) end";
    store.expect_stop(code, Limit::Memory);
}
