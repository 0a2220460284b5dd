//! Connects a running script to Rust: `redis.call` and its relatives, and the state that they share
//! with the libraries. All of them follow the rules of [`super::stack`].

#![allow(unsafe_code, reason = "the safe interface is too slow for job queues")]

use std::any::Any;
use std::cell::Cell;
use std::ffi::{c_int, c_void};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::ptr::NonNull;

use bytes::{Bytes, BytesMut};
use mlua::{Function, Lua, Table, ffi, lua_State};
use resp::{Protocol, Reply};

use super::calls::Calls;
use super::convert;
use super::limits::{Guard, ITEM_BYTES, Limit};
use super::stack::{Stack, Value, as_integer};
use super::standard::Random;

const INVALID_ARGUMENT: &str = "ERR Lua redis lib command arguments must be strings or integers";
/// Number of values that a library converts between two checks of the time.
const CHECK_STEPS: u64 = 64;
/// Length in bytes from which an argument gets memory of its own. A change can keep such an
/// argument, and must not keep more memory than the limits count.
const LONG_ARGUMENT_BYTES: usize = 128;

/// A function that a script can call. It pushes its results, and returns their number.
pub(super) type Native = fn(Stack<'_>, &mut Bridge<'_, '_>) -> c_int;

/// The functions of this module, for the table `host` of `sandbox.lua`.
pub(super) const FUNCTIONS: &[(&str, Native)] = &[
    ("call", call),
    ("pcall", pcall),
    ("acl_check_cmd", acl_check_cmd),
    ("inputs", inputs),
    ("set_result", set_result),
    ("use_resp3", use_resp3),
];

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
    /// The reply to the current command, and finally that of the script.
    reply: Reply,
    /// The string that a function is building. It is empty at the start of each call.
    pub(super) buffer: Vec<u8>,
    pub(super) random: Random,
    /// Number of calls of [`Bridge::step`].
    steps: u64,
    /// A panic of a command. It continues once Lua has returned.
    panic: Option<Box<dyn Any + Send>>,
}

/// Returns a table of `functions`. They work only during [`connect`].
pub(super) fn library(lua: &Lua, functions: &[(&str, Native)]) -> mlua::Result<Table> {
    let library = lua.create_table()?;
    for &(name, body) in functions {
        // SAFETY: the stack has a free slot, and the upvalue has the type that `dispatch` expects.
        let function: Function = unsafe {
            lua.exec_raw((), |state| {
                ffi::lua_pushlightuserdata(state, body as *mut c_void);
                ffi::lua_pushcclosure(state, dispatch, 1);
            })
        }?;
        library.raw_set(name, function)?;
    }
    Ok(library)
}

/// Calls `script` while the functions of this module work on `calls`. Returns its result, and the
/// reply for the value that it has passed to `set_result`.
pub(super) fn connect<T>(
    calls: &mut Calls<'_>,
    guard: &Guard,
    inputs: [&[Bytes]; 2],
    random: Random,
    script: impl FnOnce() -> T,
) -> (T, Reply) {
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
        buffer: Vec::new(),
        random,
        steps: 0,
        panic: None,
    };

    CURRENT.set(Some(NonNull::from(&mut bridge).cast()));
    let connection = Connection;
    let result = script();
    drop(connection);

    if let Some(panic) = bridge.panic {
        resume_unwind(panic);
    }
    (result, bridge.reply)
}

/// Calls [`Calls::reserve_heap`] for the script that runs on this thread, if there is one. Only
/// Lua's hook may call this function.
pub(super) fn reserve_heap(heap_bytes: usize) {
    if let Some(mut bridge) = CURRENT.get() {
        // SAFETY: As in `dispatch`. The hook runs between two instructions of Lua code.
        let bridge = unsafe { bridge.as_mut() };
        bridge.calls.reserve_heap(heap_bytes, bridge.guard);
    }
}

/// `redis.call`: executes a command. Raises an error reply as a Lua error.
fn call(stack: Stack<'_>, bridge: &mut Bridge<'_, '_>) -> c_int {
    bridge.execute(stack, Calls::call);
    bridge.push_reply(stack, bridge.protocol);

    if matches!(bridge.reply, Reply::Error(_)) {
        stack.raise();
    }
    1
}

/// `redis.pcall`: executes a command. Returns an error reply as a value.
fn pcall(stack: Stack<'_>, bridge: &mut Bridge<'_, '_>) -> c_int {
    bridge.execute(stack, Calls::call);
    bridge.push_reply(stack, bridge.protocol);
    1
}

/// `redis.acl_check_cmd`: returns true if the user may send a command.
fn acl_check_cmd(stack: Stack<'_>, bridge: &mut Bridge<'_, '_>) -> c_int {
    bridge.execute(stack, |calls, args, _| Some(calls.is_permitted(args)));
    // Only RESP3 keeps a truth value.
    bridge.push_reply(stack, Protocol::Resp3);

    if matches!(bridge.reply, Reply::Error(_)) {
        stack.raise();
    }
    1
}

/// Returns the tables `KEYS` and `ARGV`.
fn inputs(stack: Stack<'_>, bridge: &mut Bridge<'_, '_>) -> c_int {
    for strings in bridge.inputs {
        stack.push_list(strings.len(), strings, |text| stack.push_string(text));
    }
    2
}

/// Chooses RESP3 for the following replies if its argument is true, and otherwise RESP2.
fn use_resp3(stack: Stack<'_>, bridge: &mut Bridge<'_, '_>) -> c_int {
    bridge.protocol = match stack.get(1) {
        Value::Boolean(true) => Protocol::Resp3,
        _ => Protocol::Resp2,
    };
    0
}

/// Converts its argument to the reply of the script.
fn set_result(stack: Stack<'_>, bridge: &mut Bridge<'_, '_>) -> c_int {
    stack.reserve(convert::STACK_SLOTS);
    // After a failure, the guard knows the exceeded limit, whose error replaces the reply.
    bridge.reply =
        convert::to_reply(stack.get(1), bridge.protocol, bridge.guard).unwrap_or(Reply::Null);
    0
}

/// Calls the [`Native`] function in the upvalue. Raises an error if no script runs.
unsafe extern "C-unwind" fn dispatch(state: *mut lua_State) -> c_int {
    // SAFETY: Lua has called this function with its state.
    let stack = unsafe { Stack::new(state) };
    let Some(mut bridge) = CURRENT.get() else {
        stack.fail(format_args!("no script is running"));
    };

    // SAFETY: `library` has stored such a function, and scripts cannot change upvalues.
    let body: Native =
        unsafe { std::mem::transmute(ffi::lua_touserdata(state, ffi::lua_upvalueindex(1))) };
    // SAFETY: `connect` keeps the bridge alive and does not use it meanwhile. No other call is
    // active, because these functions run no Lua code.
    let bridge = unsafe { bridge.as_mut() };
    bridge.buffer.clear();
    body(stack, bridge)
}

impl<'data> Bridge<'_, 'data> {
    /// Counts a value that a library converts. Raises an error if the time is over, or if the
    /// buffer is too large: a small table can contain the same string or table many times.
    #[inline]
    pub(super) fn step(&mut self, stack: Stack<'_>) {
        let is_too_large = self.buffer.len() > self.guard.max_bytes();
        if is_too_large {
            self.guard.stop(Limit::Memory);
        }

        self.steps += 1;
        let is_late = self.steps.is_multiple_of(CHECK_STEPS) && self.guard.check().is_err();
        if is_too_large || is_late {
            stack.fail(format_args!("the script was stopped"));
        }
    }

    /// Passes the arguments on the stack to `command`, and keeps its reply. Raises an error if the
    /// script must stop, which `command` says with `None`.
    fn execute(
        &mut self,
        stack: Stack<'_>,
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
        // SAFETY: the arguments were copied.
        unsafe { stack.truncate(0) };
        if !may_continue {
            stack.fail(format_args!("the script was stopped"));
        }
    }

    /// Copies the arguments from the stack. Returns false unless all are strings or numbers, and
    /// `None` if the script must stop. Calls nothing in Lua that can raise an error.
    fn read_arguments(&mut self, stack: Stack<'_>) -> Option<bool> {
        self.guard.check().ok()?;
        self.args.clear();

        let mut bytes = 0;
        for index in 1..=stack.len() {
            let Some(arg) = copy_text(stack.get(index), &mut self.arg_bytes) else {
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

    fn push_reply(&mut self, stack: Stack<'_>, protocol: Protocol) {
        let mut converter = Converter {
            stack,
            digits: &mut self.buffer,
        };
        match protocol {
            Protocol::Resp2 => converter.push_resp2(&self.reply),
            Protocol::Resp3 => converter.push_resp3(&self.reply),
        }
    }
}

/// Pushes replies as Lua values, by the rules of Redis.
struct Converter<'a> {
    stack: Stack<'a>,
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

/// Returns the text of `value`; `None` unless it is a string or a number. A short text takes its
/// memory from `shared`.
fn copy_text(value: Value<'_>, shared: &mut BytesMut) -> Option<Bytes> {
    let mut copy = |text: &[u8]| {
        if text.len() >= LONG_ARGUMENT_BYTES {
            return Bytes::copy_from_slice(text);
        }
        shared.extend_from_slice(text);
        shared.split().freeze()
    };

    match value {
        Value::String(text) => Some(copy(text)),
        Value::Number(number) => Some(match as_integer(number) {
            Some(integer) => copy(itoa::Buffer::new().format(integer).as_bytes()),
            None => copy(&resp::format_double(number)),
        }),
        _ => None,
    }
}
