//! Runs `kvs-admin` as a process.

use std::path::Path;
use std::process::{Command, Output};

use commands::Database;
use commands::rdb::{Value, Writer};
use test_support::Server;

pub(crate) const ADMIN: &str = env!("CARGO_BIN_EXE_kvs-admin");

/// Returns the command that runs `kvs-admin` in `dir`. The arguments are separated by spaces.
pub(crate) fn admin(dir: &Path, arguments: &str) -> Command {
    let mut command = Command::new(ADMIN);
    command.current_dir(dir).args(arguments.split(' '));
    command
}

/// Starts a `kvs-server` on the data in `dir`. The error is its message if it refuses to start.
pub(crate) fn serve(dir: &Path) -> Result<Server, String> {
    serve_with(dir, &[])
}

/// Works like [`serve`], with further `options`.
pub(crate) fn serve_with(dir: &Path, options: &[&str]) -> Result<Server, String> {
    let mut command = Command::new(test_support::sibling_program(ADMIN, "kvs-server"));
    command.arg("--dir").arg(dir).args(options);
    Server::try_start(command, |_| {})
}

/// Returns the RDB file that Redis would save at the time `taken_at_s`, with so many `keys` that
/// have `value`.
pub(crate) fn redis_file(taken_at_s: u64, keys: u32, value: &str) -> Vec<u8> {
    let mut writer = Writer::new(Vec::new(), taken_at_s, &[]).unwrap();
    let value = Value::String(value.to_owned().into());
    for number in 0..keys {
        let key = format!("key:{number}");
        writer
            .add(Database::default(), key.as_bytes(), &value, None)
            .unwrap();
    }

    // Rename the property by which keyproof knows its own files, and turn the checksum off.
    let mut file = writer.finish().unwrap();
    let property = file.windows(8).position(|bytes| bytes == b"keyproof");
    file[property.unwrap()] = b'_';
    *file.last_chunk_mut().unwrap() = [0; 8];
    file
}

pub(crate) fn run(arguments: &[&str]) -> Output {
    Command::new(ADMIN)
        .args(arguments)
        .output()
        .expect("kvs-admin starts")
}

pub(crate) fn assert_code(output: &Output, code: i32) {
    assert_eq!(output.status.code(), Some(code), "{output:?}");
}
