//! `redis.call` and its relatives, as functions of Lua's C interface.
//!
//! With a limit on memory, `mlua` wraps each new string or table in a protected call, and keeps
//! each argument in a second stack. A job queue makes dozens of calls for each job, so these
//! functions use Lua's stack directly.
//!
//! # Safety
//!
//! Lua raises an error with `longjmp`, for example when its memory is used up. That skips
//! destructors. So while a function here calls Lua, its frame holds only references and numbers.
//! All else belongs to the [`Bridge`], which lives outside of the protected call that runs the
//! script.
//!
//! Lua calls none of these functions while another one is active: scripts cannot create finalizers,
//! and the pushes here use no metamethods.

#![allow(unsafe_code, reason = "the safe interface is too slow for job queues")]

use std::any::Any;
use std::cell::Cell;
use std::ffi::{CStr, c_int};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::ptr::NonNull;

use bytes::{Bytes, BytesMut};
use mlua::{Lua, Table, ffi, lua_CFunction, lua_State};
use resp::{Protocol, Reply};

use super::calls::Calls;
use super::limits::{Guard, ITEM_BYTES, Limit};

const INVALID_ARGUMENT: &str = "ERR Lua redis lib command arguments must be strings or integers";
/// Number of stack slots for one level of a reply: two tables, a key and a value.
const SLOTS_PER_LEVEL: c_int = 4;
/// Length in bytes from which an argument gets memory of its own. A change can keep such an
/// argument, and must not keep more memory than the limits count.
const LONG_ARGUMENT_BYTES: usize = 128;

thread_local! {
    /// The bridge of the script that runs on this thread.
    static CURRENT: Cell<Option<NonNull<Bridge<'static, 'static>>>> = const { Cell::new(None) };
}

/// The state of one run of a script.
pub(super) struct Bridge<'a, 'data> {
    calls: &'a mut Calls<'data>,
    guard: &'a Guard,
    /// The keys and the other arguments of the script.
    inputs: [&'a [Bytes]; 2],
    /// The protocol that the script has chosen with `redis.setresp`.
    protocol: Protocol,
    /// The arguments of the current command, and the memory that the short ones share.
    args: Vec<Bytes>,
    arg_bytes: BytesMut,
    /// The reply to the current command.
    reply: Reply,
    /// The text of the number that is being pushed.
    digits: Vec<u8>,
    /// A panic of a command. It continues once Lua has returned.
    panic: Option<Box<dyn Any + Send>>,
}

/// Adds the functions of this module to the table `host` of `sandbox.lua`.
pub(super) fn register(lua: &Lua, host: &Table) -> mlua::Result<()> {
    let functions: [(&str, lua_CFunction); 5] = [
        ("call", call),
        ("pcall", pcall),
        ("acl_check_cmd", acl_check_cmd),
        ("inputs", inputs),
        ("use_resp3", use_resp3),
    ];
    for (name, function) in functions {
        // SAFETY: each of these functions follows the rules of Lua's C interface.
        host.raw_set(name, unsafe { lua.create_c_function(function) }?)?;
    }
    Ok(())
}

/// Calls `script` while the functions of this module work on `calls`. Returns its result, and the
/// protocol that it has chosen.
pub(super) fn connect<T>(
    calls: &mut Calls<'_>,
    guard: &Guard,
    inputs: [&[Bytes]; 2],
    script: impl FnOnce() -> T,
) -> (T, Protocol) {
    /// Takes the bridge away again, also after a panic.
    struct Connection;
    impl Drop for Connection {
        fn drop(&mut self) {
            CURRENT.set(None);
        }
    }

    let mut bridge = Bridge {
        calls,
        guard,
        inputs,
        protocol: Protocol::Resp2,
        args: Vec::new(),
        arg_bytes: BytesMut::with_capacity(1 << 10),
        reply: Reply::Null,
        digits: Vec::new(),
        panic: None,
    };

    CURRENT.set(Some(NonNull::from(&mut bridge).cast()));
    let connection = Connection;
    let result = script();
    drop(connection);

    if let Some(panic) = bridge.panic {
        resume_unwind(panic);
    }
    (result, bridge.protocol)
}

/// `redis.call`: executes a command. Raises an error reply as a Lua error.
unsafe extern "C-unwind" fn call(state: *mut lua_State) -> c_int {
    // SAFETY: Lua has called this function with its state.
    let (stack, bridge) = unsafe { enter(state) };
    bridge.execute(stack, Calls::call);
    bridge.push_reply(stack, bridge.protocol);

    if matches!(bridge.reply, Reply::Error(_)) {
        stack.raise();
    }
    1
}

/// `redis.pcall`: executes a command. Returns an error reply as a value.
unsafe extern "C-unwind" fn pcall(state: *mut lua_State) -> c_int {
    // SAFETY: Lua has called this function with its state.
    let (stack, bridge) = unsafe { enter(state) };
    bridge.execute(stack, Calls::call);
    bridge.push_reply(stack, bridge.protocol);
    1
}

/// `redis.acl_check_cmd`: returns true if the user may send a command.
unsafe extern "C-unwind" fn acl_check_cmd(state: *mut lua_State) -> c_int {
    // SAFETY: Lua has called this function with its state.
    let (stack, bridge) = unsafe { enter(state) };
    bridge.execute(stack, |calls, args, _| Some(calls.is_permitted(args)));
    // Only RESP3 keeps a truth value.
    bridge.push_reply(stack, Protocol::Resp3);

    if matches!(bridge.reply, Reply::Error(_)) {
        stack.raise();
    }
    1
}

/// Returns the tables `KEYS` and `ARGV`.
unsafe extern "C-unwind" fn inputs(state: *mut lua_State) -> c_int {
    // SAFETY: Lua has called this function with its state.
    let (stack, bridge) = unsafe { enter(state) };
    for strings in bridge.inputs {
        stack.push_list(strings.len(), strings, |text| stack.push_string(text));
    }
    2
}

/// Chooses RESP3 for the following replies if its argument is true, and otherwise RESP2.
unsafe extern "C-unwind" fn use_resp3(state: *mut lua_State) -> c_int {
    // SAFETY: Lua has called this function with its state.
    let (_, bridge) = unsafe { enter(state) };
    // SAFETY: the index 1 is acceptable in each C function.
    bridge.protocol = match unsafe { ffi::lua_toboolean(state, 1) } {
        0 => Protocol::Resp2,
        _ => Protocol::Resp3,
    };
    0
}

/// Returns the stack and the bridge of a call from Lua. Raises an error if no script runs.
///
/// # Safety
/// Lua must have called the caller with `state`. The results must not outlive this call.
unsafe fn enter<'a>(state: *mut lua_State) -> (Stack, &'a mut Bridge<'a, 'a>) {
    let stack = Stack(state);
    let Some(bridge) = CURRENT.get() else {
        stack.push_string(b"no script is running");
        stack.raise();
    };
    // SAFETY: `connect` keeps the bridge alive and does not use it meanwhile, and no other function
    // of this module is active.
    (stack, unsafe { bridge.cast().as_mut() })
}

impl<'data> Bridge<'_, 'data> {
    /// Passes the arguments on the stack to `command`, and keeps its reply. Raises an error if the
    /// script must stop, which `command` says with `None`.
    fn execute(
        &mut self,
        stack: Stack,
        command: fn(&mut Calls<'data>, &[Bytes], &Guard) -> Option<Reply>,
    ) {
        let run = AssertUnwindSafe(|| {
            self.reply = if self.read_arguments(stack)? {
                command(self.calls, &self.args, self.guard)?
            } else {
                Reply::error(INVALID_ARGUMENT)
            };
            Some(())
        });

        let may_continue = match catch_unwind(run) {
            Ok(done) => done.is_some(),
            Err(panic) => {
                self.panic = Some(panic);
                self.guard.fail();
                false
            }
        };

        // A command can have so many arguments that the stack has no room for its reply.
        stack.clear();
        if !may_continue {
            stack.push_string(b"the script was stopped");
            stack.raise();
        }
    }

    /// Copies the arguments from the stack. Returns false unless all are strings or numbers, and
    /// `None` if the script must stop. Calls nothing in Lua that can raise an error.
    fn read_arguments(&mut self, stack: Stack) -> Option<bool> {
        self.guard.check().ok()?;
        self.args.clear();

        let mut bytes = 0;
        for index in 1..=stack.len() {
            let Some(arg) = stack.copy_text(index, &mut self.arg_bytes) else {
                return Some(false);
            };

            bytes += ITEM_BYTES + arg.len();
            self.args.push(arg);
            if bytes > self.guard.max_bytes() {
                self.guard.stop(Limit::Command);
                return None;
            }
        }
        Some(true)
    }

    fn push_reply(&mut self, stack: Stack, protocol: Protocol) {
        let mut converter = Converter {
            stack,
            digits: &mut self.digits,
        };
        match protocol {
            Protocol::Resp2 => converter.push_resp2(&self.reply),
            Protocol::Resp3 => converter.push_resp3(&self.reply),
        }
    }
}

/// Pushes replies as Lua values, by the rules of Redis.
struct Converter<'a> {
    stack: Stack,
    digits: &'a mut Vec<u8>,
}

impl Converter<'_> {
    fn push_resp2(&mut self, reply: &Reply) {
        let stack = self.stack;
        match reply {
            Reply::Simple(text) => stack.push_tagged(c"ok", || stack.push_string(text.as_bytes())),
            Reply::Error(text) => stack.push_tagged(c"err", || stack.push_string(text.as_bytes())),
            Reply::Integer(number) => stack.push_number(*number as f64),
            Reply::Boolean(is_true) => stack.push_number(f64::from(*is_true)),
            Reply::Double(number) => {
                *self.digits = resp::format_double(*number);
                stack.push_string(self.digits);
            }
            Reply::Bulk(text) | Reply::BigNumber(text) | Reply::Verbatim { text, .. } => {
                stack.push_string(text);
            }
            Reply::Null | Reply::NullArray => stack.push_boolean(false),
            Reply::Array(items)
            | Reply::Set(items)
            | Reply::Push(items)
            | Reply::Several(items) => {
                stack.push_list(items.len(), items, |item| self.push_resp2(item));
            }
            Reply::Map(pairs) | Reply::Pairs(pairs) => {
                let items = (0..2 * pairs.len()).map(|at| pair_items(&pairs[at / 2])[at % 2]);
                stack.push_list(items.len(), items, |item| self.push_resp2(item));
            }
            Reply::NestedMap(pairs) => stack.push_list(pairs.len(), pairs, |pair| {
                stack.push_list(2, &pair_items(pair), |item| self.push_resp2(item));
            }),
        }
    }

    fn push_resp3(&mut self, reply: &Reply) {
        let stack = self.stack;
        match reply {
            Reply::Simple(_) | Reply::Error(_) | Reply::Integer(_) | Reply::Bulk(_) => {
                self.push_resp2(reply);
            }
            Reply::Null | Reply::NullArray => stack.push_nil(),
            Reply::Boolean(is_true) => stack.push_boolean(*is_true),
            Reply::Double(number) => stack.push_tagged(c"double", || stack.push_number(*number)),
            Reply::BigNumber(digits) => {
                stack.push_tagged(c"big_number", || stack.push_string(digits));
            }
            Reply::Verbatim { format, text } => stack.push_tagged(c"verbatim_string", || {
                let fields: [(&[u8], &[u8]); 2] = [(b"format", format), (b"string", text)];
                stack.push_map(&fields, |(name, value)| {
                    stack.push_string(name);
                    stack.push_string(value);
                });
            }),
            Reply::Array(items) | Reply::Push(items) | Reply::Several(items) => {
                stack.push_list(items.len(), items, |item| self.push_resp3(item));
            }
            Reply::Pairs(pairs) => stack.push_list(pairs.len(), pairs, |pair| {
                stack.push_list(2, &pair_items(pair), |item| self.push_resp3(item));
            }),
            Reply::Set(members) => stack.push_tagged(c"set", || {
                stack.push_map(members, |member| {
                    self.push_resp3(member);
                    stack.push_boolean(true);
                });
            }),
            Reply::Map(pairs) | Reply::NestedMap(pairs) => stack.push_tagged(c"map", || {
                stack.push_map(pairs, |(key, value)| {
                    self.push_resp3(key);
                    self.push_resp3(value);
                });
            }),
        }
    }
}

fn pair_items((first, second): &(Reply, Reply)) -> [&Reply; 2] {
    [first, second]
}

/// The stack of the running C function. Only [`enter`] creates it.
///
/// Lua gives each C function 20 free slots, and each new table reserves those for its contents. A
/// method that pushes can raise an error: see the [module](self).
#[derive(Clone, Copy)]
struct Stack(*mut lua_State);

impl Stack {
    fn len(self) -> c_int {
        // SAFETY: the state is valid.
        unsafe { ffi::lua_gettop(self.0) }
    }

    fn clear(self) {
        // SAFETY: the state is valid.
        unsafe { ffi::lua_settop(self.0, 0) }
    }

    /// Returns the text of the value at `index`; `None` unless it is a string or a number. A short
    /// text takes its memory from `shared`.
    fn copy_text(self, index: c_int, shared: &mut BytesMut) -> Option<Bytes> {
        let mut copy = |text: &[u8]| {
            if text.len() >= LONG_ARGUMENT_BYTES {
                return Bytes::copy_from_slice(text);
            }
            shared.extend_from_slice(text);
            shared.split().freeze()
        };

        // SAFETY: the caller passes an index on the stack. A string is not converted, so nothing is
        // allocated, and it stays on the stack while it is copied.
        unsafe {
            match ffi::lua_type(self.0, index) {
                ffi::LUA_TSTRING => {
                    let mut len = 0;
                    let text = ffi::lua_tolstring(self.0, index, &raw mut len);
                    Some(copy(std::slice::from_raw_parts(text.cast(), len)))
                }
                ffi::LUA_TNUMBER => Some(with_digits(ffi::lua_tonumber(self.0, index), copy)),
                _ => None,
            }
        }
    }

    fn push_nil(self) {
        // SAFETY: the stack has a free slot.
        unsafe { ffi::lua_pushnil(self.0) }
    }

    fn push_boolean(self, is_true: bool) {
        // SAFETY: the stack has a free slot.
        unsafe { ffi::lua_pushboolean(self.0, is_true.into()) }
    }

    fn push_number(self, number: f64) {
        // SAFETY: the stack has a free slot.
        unsafe { ffi::lua_pushnumber(self.0, number) }
    }

    fn push_string(self, text: &[u8]) {
        // SAFETY: the stack has a free slot, and Lua copies the bytes.
        unsafe { ffi::lua_pushlstring(self.0, text.as_ptr().cast(), text.len()) };
    }

    /// Pushes a table with room for `list_len` items and `map_len` other keys.
    fn push_table(self, list_len: usize, map_len: usize) {
        let [list_len, map_len] = [list_len, map_len].map(|len| len.try_into().unwrap_or(0));
        // SAFETY: the first call makes room on the stack, or raises an error.
        unsafe {
            ffi::luaL_checkstack(self.0, SLOTS_PER_LEVEL, std::ptr::null());
            ffi::lua_createtable(self.0, list_len, map_len);
        }
    }

    /// Pushes a list of `len` items. `push` must push one value for each of them.
    fn push_list<T>(self, len: usize, items: impl IntoIterator<Item = T>, mut push: impl FnMut(T)) {
        self.push_table(len, 0);
        for (position, item) in (1..).zip(items) {
            push(item);
            // SAFETY: the table lies below the new value.
            unsafe { ffi::lua_rawseti(self.0, -2, position) };
        }
    }

    /// Pushes a table. `push` must push a key and a value for each of `entries`.
    fn push_map<'a, T>(self, entries: &'a [T], mut push: impl FnMut(&'a T)) {
        self.push_table(0, entries.len());
        for entry in entries {
            push(entry);
            // SAFETY: the table lies below the new key and value.
            unsafe { ffi::lua_rawset(self.0, -3) };
        }
    }

    /// Pushes a table whose only key names the type of the one value that `push` pushes.
    fn push_tagged(self, tag: &CStr, push: impl FnOnce()) {
        self.push_table(0, 1);
        push();
        // SAFETY: the table lies below the new value, and has no metatable.
        unsafe { ffi::lua_setfield(self.0, -2, tag.as_ptr()) };
    }

    /// Raises the value on top of the stack as an error.
    fn raise(self) -> ! {
        // SAFETY: each caller has pushed a value.
        unsafe { ffi::lua_error(self.0) }
    }
}

/// Passes the decimal text of `number` to `copy`.
fn with_digits(number: f64, copy: impl FnOnce(&[u8]) -> Bytes) -> Bytes {
    // The cast gives `i64::MAX` for 2^63, which converts back to the same number.
    let integer = number as i64;
    if (integer as f64).to_bits() == number.to_bits() && integer != i64::MAX {
        copy(itoa::Buffer::new().format(integer).as_bytes())
    } else {
        copy(number.to_string().as_bytes())
    }
}
