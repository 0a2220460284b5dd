//! Direct access to Lua's stack, for the functions that scripts call often.
//!
//! With a limit on memory, `mlua` wraps each new string or table in a protected call, and keeps
//! each value in a second stack. That takes several times as long as the work of these functions.
//!
//! # Safety
//!
//! Lua raises an error with `longjmp`, for example when its memory is used up. That skips
//! destructors. So while a function uses a [`Stack`], its frame holds only references and numbers.
//! All else belongs to the [`Bridge`](super::bridge::Bridge), which lives outside of the protected
//! call that runs the script.
//!
//! No method here runs Lua code: scripts cannot create finalizers, and metamethods are ignored.

#![allow(unsafe_code, reason = "the safe interface is too slow for job queues")]

use std::convert::Infallible;
use std::ffi::{CStr, c_int};
use std::fmt::Arguments;
use std::io::{Cursor, Write};
use std::marker::PhantomData;

use mlua::{ffi, lua_State};

/// Number of stack slots for one level of nested tables: two tables, a key and a value.
pub(super) const SLOTS_PER_LEVEL: c_int = 4;

/// The stack of the running C function, whose call lasts for `'a`.
///
/// Lua gives each C function 20 free slots, and each table reserves those for its contents. A
/// function with more results must [reserve](Stack::reserve) their slots.
#[derive(Clone, Copy)]
pub(super) struct Stack<'a>(*mut lua_State, PhantomData<&'a lua_State>);

/// A value that stays on the stack for `'a`.
#[derive(Clone, Copy)]
pub(super) enum Value<'a> {
    Nil,
    /// `cjson.null`.
    Null,
    Boolean(bool),
    Number(f64),
    String(&'a [u8]),
    Table(Table<'a>),
    Function,
    /// A coroutine.
    Thread,
}

/// A table on the stack. Reading it raises no error if [`SLOTS_PER_LEVEL`] slots are free.
#[derive(Clone, Copy)]
pub(super) struct Table<'a> {
    stack: Stack<'a>,
    index: c_int,
}

/// Methods that read the arguments, whose positions count from 1.
impl<'a> Stack<'a> {
    /// # Safety
    /// Lua must have called the caller with `state`, and `'a` must not outlast this call.
    pub(super) unsafe fn new(state: *mut lua_State) -> Self {
        Self(state, PhantomData)
    }

    pub(super) fn len(self) -> c_int {
        // SAFETY: the state is valid.
        unsafe { ffi::lua_gettop(self.0) }
    }

    /// Removes all but the first `len` values.
    ///
    /// # Safety
    /// The stack must have `len` values, and the removed ones must no longer be borrowed.
    pub(super) unsafe fn truncate(self, len: c_int) {
        // SAFETY: the stack does not grow.
        unsafe { ffi::lua_settop(self.0, len) }
    }

    /// Returns the value at `position`; nil beyond the top. Raises no error.
    #[inline]
    pub(super) fn get(self, position: c_int) -> Value<'a> {
        // SAFETY: Lua 5.1 compares each positive index with the top.
        unsafe {
            match ffi::lua_type(self.0, position) {
                ffi::LUA_TNONE | ffi::LUA_TNIL => Value::Nil,
                ffi::LUA_TLIGHTUSERDATA => Value::Null,
                ffi::LUA_TBOOLEAN => Value::Boolean(ffi::lua_toboolean(self.0, position) != 0),
                ffi::LUA_TNUMBER => Value::Number(ffi::lua_tonumber(self.0, position)),
                ffi::LUA_TSTRING => Value::String(self.string(position)),
                ffi::LUA_TTABLE => Value::Table(Table {
                    stack: self,
                    index: position,
                }),
                ffi::LUA_TFUNCTION => Value::Function,
                _ => Value::Thread,
            }
        }
    }

    /// Returns an argument as a string. Raises an error unless it is a string or a number.
    pub(super) fn string(self, position: c_int) -> &'a [u8] {
        let mut len = 0;
        // SAFETY: the string stays on the stack, so the garbage collector keeps it.
        unsafe {
            let text = ffi::luaL_checklstring(self.0, position, &raw mut len);
            std::slice::from_raw_parts(text.cast(), len)
        }
    }

    /// Returns an argument as a number. Raises an error unless Lua can convert it.
    pub(super) fn number(self, position: c_int) -> f64 {
        // SAFETY: the state is valid.
        unsafe { ffi::luaL_checknumber(self.0, position) }
    }

    /// Works like [`Stack::number`], but returns `None` for nil.
    pub(super) fn optional_number(self, position: c_int) -> Option<f64> {
        (!matches!(self.get(position), Value::Nil)).then(|| self.number(position))
    }

    /// Returns an argument as a table. Raises an error if it has another type.
    pub(super) fn table(self, position: c_int) -> Table<'a> {
        // SAFETY: the state is valid.
        unsafe { ffi::luaL_checktype(self.0, position, ffi::LUA_TTABLE) };
        Table {
            stack: self,
            index: position,
        }
    }
}

/// Methods that push values. Each of them can raise an error.
impl Stack<'_> {
    /// Makes room for `slots` more values.
    pub(super) fn reserve(self, slots: c_int) {
        // SAFETY: the state is valid.
        unsafe { ffi::luaL_checkstack_(self.0, slots, c"too many values".as_ptr()) }
    }

    /// Removes the value that the caller has just pushed. Returns it if it converts to a number.
    pub(super) fn pop_number(self) -> Option<f64> {
        let mut is_number = 0;
        // SAFETY: each caller has pushed a value.
        unsafe {
            let number = ffi::lua_tonumberx(self.0, -1, &raw mut is_number);
            ffi::lua_pop(self.0, 1);
            (is_number != 0).then_some(number)
        }
    }

    /// Inserts `number` below the last `count` pushed values.
    pub(super) fn insert_number(self, number: f64, count: c_int) {
        self.push_number(number);
        // SAFETY: the caller has pushed `count` values.
        unsafe { ffi::lua_insert(self.0, -1 - count) }
    }

    /// Pushes `cjson.null`.
    pub(super) fn push_null(self) {
        // SAFETY: the stack has a free slot.
        unsafe { ffi::lua_pushlightuserdata(self.0, std::ptr::null_mut()) }
    }

    pub(super) fn push_nil(self) {
        // SAFETY: the stack has a free slot.
        unsafe { ffi::lua_pushnil(self.0) }
    }

    pub(super) fn push_boolean(self, is_true: bool) {
        // SAFETY: the stack has a free slot.
        unsafe { ffi::lua_pushboolean(self.0, is_true.into()) }
    }

    pub(super) fn push_number(self, number: f64) {
        // SAFETY: the stack has a free slot.
        unsafe { ffi::lua_pushnumber(self.0, number) }
    }

    pub(super) fn push_string(self, text: &[u8]) {
        // SAFETY: the stack has a free slot, and Lua copies the bytes.
        unsafe { ffi::lua_pushlstring(self.0, text.as_ptr().cast(), text.len()) };
    }

    /// Pushes a table with room for `list_len` items and `map_len` other keys.
    fn push_table(self, list_len: usize, map_len: usize) {
        let [list_len, map_len] = [list_len, map_len].map(|len| len.try_into().unwrap_or(0));
        self.reserve(SLOTS_PER_LEVEL);
        // SAFETY: the stack has a free slot.
        unsafe { ffi::lua_createtable(self.0, list_len, map_len) };
    }

    /// Pushes a table that grows as one in Redis does, which decides the order of its keys. `push`
    /// gets the number of entries so far. It must push a key and a value, or else return false.
    pub(super) fn push_entries(self, mut push: impl FnMut(u32) -> bool) {
        self.push_table(0, 0);
        for _ in (0..u32::MAX).take_while(|&count| push(count)) {
            // SAFETY: the table lies below the new key and value.
            unsafe { ffi::lua_rawset(self.0, -3) };
        }
    }

    /// Pushes a list with room for `len` items. `push` must push one value for each of `items`.
    pub(super) fn push_list<T>(
        self,
        len: usize,
        items: impl IntoIterator<Item = T>,
        mut push: impl FnMut(T),
    ) {
        self.push_table(len, 0);
        for (position, item) in (1..).zip(items) {
            push(item);
            // SAFETY: the table lies below the new value.
            unsafe { ffi::lua_rawseti_(self.0, -2, position) };
        }
    }

    /// Pushes a table. `push` must push a key and a value for each of `entries`.
    pub(super) fn push_map<'a, T>(self, entries: &'a [T], mut push: impl FnMut(&'a T)) {
        self.push_table(0, entries.len());
        for entry in entries {
            push(entry);
            // SAFETY: the table lies below the new key and value.
            unsafe { ffi::lua_rawset(self.0, -3) };
        }
    }

    /// Pushes a table whose only key names the type of the one value that `push` pushes.
    pub(super) fn push_tagged(self, tag: &CStr, push: impl FnOnce()) {
        self.push_table(0, 1);
        push();
        // SAFETY: the table lies below the new value, and has no metatable.
        unsafe { ffi::lua_setfield(self.0, -2, tag.as_ptr()) };
    }

    /// Raises an error with the beginning of `message`.
    #[cold]
    pub(super) fn fail(self, message: Arguments<'_>) -> ! {
        let mut text = Cursor::new([0; 128]);
        let _ = text.write_fmt(message);
        self.push_string(&text.get_ref()[..text.position() as usize]);
        self.raise()
    }

    /// Raises the value on top of the stack as an error.
    pub(super) fn raise(self) -> ! {
        // SAFETY: each caller has pushed a value.
        unsafe { ffi::lua_error(self.0) }
    }
}

impl Table<'_> {
    /// Returns the result of Lua's operator `#`.
    pub(super) fn len(self) -> usize {
        // SAFETY: the table is on the stack.
        unsafe { ffi::lua_rawlen(self.stack.0, self.index) }
    }

    /// Pushes the value of the key `position`.
    pub(super) fn push_item(self, position: c_int) {
        // SAFETY: the table is on the stack, which has a free slot.
        unsafe { ffi::lua_rawgeti_(self.stack.0, self.index, position) }
    }

    /// Passes the value of the key `position` to `read`.
    pub(super) fn with_item<T>(self, position: c_int, read: impl FnOnce(Value<'_>) -> T) -> T {
        let stack = self.stack;
        let top = stack.len();
        stack.reserve(SLOTS_PER_LEVEL);

        self.push_item(position);
        let result = read(stack.get(top + 1));
        // SAFETY: the result cannot borrow the value.
        unsafe { stack.truncate(top) };
        result
    }

    /// Passes each key and its value to `visit`, until it returns a result.
    pub(super) fn find_map<T>(
        self,
        mut visit: impl FnMut(Value<'_>, Value<'_>) -> Option<T>,
    ) -> Option<T> {
        let stack = self.stack;
        let top = stack.len();
        stack.reserve(SLOTS_PER_LEVEL);

        let mut result = None;
        stack.push_nil();
        // SAFETY: the previous key is on top in each step. The result cannot borrow from the stack.
        unsafe {
            while result.is_none() && ffi::lua_next(stack.0, self.index) != 0 {
                result = visit(stack.get(top + 1), stack.get(top + 2));
                stack.truncate(top + 1);
            }
            stack.truncate(top);
        }
        result
    }

    /// Passes each key and its value to `visit`.
    pub(super) fn for_each(self, mut visit: impl FnMut(Value<'_>, Value<'_>)) {
        self.find_map::<Infallible>(|key, value| {
            visit(key, value);
            None
        });
    }
}

impl Value<'_> {
    /// Returns the position in a list for which this key stands, if it is a positive integer.
    pub(super) fn as_position(self) -> Option<i64> {
        match self {
            Self::Number(number) => as_integer(number).filter(|&position| position > 0),
            _ => None,
        }
    }

    pub(super) fn type_name(self) -> &'static str {
        match self {
            Self::Nil => "nil",
            Self::Null => "userdata",
            Self::Boolean(_) => "boolean",
            Self::Number(_) => "number",
            Self::String(_) => "string",
            Self::Table(_) => "table",
            Self::Function => "function",
            Self::Thread => "thread",
        }
    }
}

/// Returns `number` as an integer if this loses nothing.
pub(super) fn as_integer(number: f64) -> Option<i64> {
    // The cast gives `i64::MAX` for 2^63, which converts back to the same number.
    let integer = number as i64;
    ((integer as f64).to_bits() == number.to_bits() && integer != i64::MAX).then_some(integer)
}

/// Appends `number` with at most `precision` digits, in the format that Lua uses: C's `%g`.
pub(super) fn write_number(number: f64, precision: u8, out: &mut Vec<u8>) {
    let mut text = [0_u8; 32];
    let precision = c_int::from(precision);
    // SAFETY: the arguments match the format, and `snprintf` writes at most `text.len()` bytes.
    unsafe {
        libc::snprintf(
            text.as_mut_ptr().cast(),
            text.len(),
            c"%.*g".as_ptr(),
            precision,
            number,
        )
    };
    out.extend(text.iter().take_while(|&&byte| byte != 0));
}
