//! Compiles Lua with the changes in `src/scripting/lua_changes.h`.
//!
//! The Lua that `mlua` bundles hashes only about 32 bytes of a string. With it, a script that gets
//! 20,000 similar JSON records as arguments exceeds its time limit.

#![allow(unsafe_code, reason = "lua-src reads flags only from the environment")]

use std::env;

fn main() {
    println!("cargo:rerun-if-changed=src/scripting/lua_changes.h");
    let flags = env::var("CFLAGS").unwrap_or_default();
    let flags = format!("{flags} -Isrc/scripting -DLUA_USER_H=<lua_changes.h>");
    // SAFETY: this program has only one thread.
    unsafe { env::set_var("CFLAGS", flags) };
    // A debug build of Lua has an assertion that aborts the process if `pcall` returns about 20
    // values or more.
    let lua = lua_src::Build::new().debug(false).build(lua_src::Lua51);
    println!("cargo:rustc-link-search=native={}", lua.lib_dir().display());
    // The linker reads this crate before `mlua`, so it does not know yet which functions are
    // needed.
    println!("cargo:rustc-link-lib=static:+whole-archive=lua5.1");
}
