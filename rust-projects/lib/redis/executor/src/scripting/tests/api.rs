//! Tests that coroutines, `loadstring` and settings stay inside the sandbox.
//! `tests/scenarios/api.txt` has the replies of Redis.

use super::*;

#[test]
fn coroutines_and_loaded_code_cannot_evade_the_time_limit() {
    let store = Store::new(fast_clock);
    for code in [
        "coroutine.wrap(spin)()",
        "coroutine.resume(coroutine.create(spin))",
        "pcall(coroutine.wrap(function() pcall(spin) end))",
        // No coroutine executes enough instructions for the hook.
        "local function fork(n) for _ = 1, n > 0 and 2 or 0 do coroutine.wrap(fork)(n - 1) end end fork(12)",
        "pcall(loadstring('while true do end'))",
        "load(spin)",
    ] {
        let code = format!("local function spin() while true do end end {code}");
        store.expect_stop(&code, Limit::Time);
    }
}

#[test]
fn coroutines_and_loaded_code_cannot_evade_the_memory_limit() {
    let store = Store::new(stopped_clock);
    for code in [
        "coroutine.resume(coroutine.create(string.rep), big, 999)",
        "load(function() return big:rep(999) end)",
        // The memory ends while a coroutine gets its many arguments.
        "local all, values = {}, {big:byte(1, 7000)}
        for i = 1, 1e6 do all[i] = coroutine.create(coroutine.yield) coroutine.resume(all[i], unpack(values)) end",
        "local all, values = {}, {big:byte(1, 7000)}
        for i = 1, 2e4 do all[i] = coroutine.wrap(function() coroutine.yield(coroutine.yield()) end) all[i]() end
        for i = 1, 2e4 do all[i](unpack(values)) end",
    ] {
        store.expect_stop(&format!("local big = ('a'):rep(1e6) {code}"), Limit::Memory);
    }
}

#[test]
fn nested_coroutines_end_before_the_stack_does() {
    let code = "local function descend() return coroutine.wrap(descend)() end descend()";
    let reply = Store::new(stopped_clock).eval(code);
    assert!(reply.contains("stack overflow"), "{reply}");
}

#[test]
fn loaded_code_is_text_and_stays_in_the_sandbox() {
    let store = Store::new(stopped_clock);
    for (code, message) in [
        (r"assert(loadstring('\27LuaQ'))", "binary chunk"),
        (
            r"local parts = {'LuaQ', '\27'} assert(load(function() return table.remove(parts) end))",
            "binary chunk",
        ),
        ("loadstring((' '):rep(1e5))", "--max-script-size"),
        ("loadstring('return getfenv')()", "nonexistent global"),
        (
            "coroutine.wrap(loadstring('return getfenv'))()",
            "nonexistent global",
        ),
    ] {
        let reply = store.eval(code);
        assert!(reply.contains(message), "{code}: {reply}");
    }
}

#[test]
fn settings_end_with_their_script() {
    let store = Store::new(stopped_clock);
    store.eval("redis.setresp(3) cjson.encode_sparse_array(true) collectgarbage('stop')");

    assert_eq!(store.eval("return redis.call('get', 'k') == false"), ":1");
    assert_eq!(
        store.eval("return (pcall(cjson.encode, {[20] = 1}))"),
        "$-1"
    );
    let code = "local weak = setmetatable({{}}, {__mode = 'v'})
        for i = 1, 1e5 do local _ = {} end
        return #weak";
    assert_eq!(store.eval(code), ":0");
}

#[test]
fn script_with_resp3_returns_booleans() {
    let code = "redis.setresp(3) return {true, false}";
    let reply = Store::new(stopped_clock).execute(&["EVAL", code, "0"]);
    assert_eq!(
        reply,
        Reply::Array([true, false].map(Reply::Boolean).into())
    );
}
