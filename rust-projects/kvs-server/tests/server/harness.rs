//! Starts the programs of this build.

use std::path::Path;
use std::process::{Command, Output, Stdio};

use tempfile::TempDir;
use test_support::{Server, private_file, wait_until};

pub(crate) const SERVER: &str = env!("CARGO_BIN_EXE_kvs-server");
pub(crate) const CLIENT: &str = env!("CARGO_BIN_EXE_kvs-client");

/// Returns those of `names` that are engines of this build.
pub(crate) fn engines<const N: usize>(names: [&str; N]) -> impl Iterator<Item = &str> {
    let is_built = |name: &&str| *name != "fjall" || cfg!(feature = "fjall");
    names.into_iter().filter(is_built)
}

/// Returns the command that runs `program` in `dir`. The arguments are separated by spaces.
pub(crate) fn command(program: &str, dir: &Path, arguments: &str) -> Command {
    let mut command = Command::new(program);
    command.current_dir(dir).args(arguments.split_whitespace());
    command
}

/// Runs a [`command`] to its end.
pub(crate) fn run(program: &str, dir: &Path, arguments: &str) -> Output {
    command(program, dir, arguments).output().unwrap()
}

/// Starts a server that runs in `dir` and keeps its data there.
pub(crate) fn start(dir: &Path, flags: &[&str]) -> Server {
    let mut command = command(SERVER, dir, "--data-dir");
    command.arg(dir).args(flags);
    Server::start(command)
}

/// Starts a server on a new directory, and returns both.
pub(crate) fn on_disk(flags: &[&str]) -> (Server, TempDir) {
    let dir = tempfile::tempdir().unwrap();
    (start(dir.path(), flags), dir)
}

/// Does the same as [`on_disk`], without waiting for fsync.
pub(crate) fn without_sync(flags: &[&str]) -> (Server, TempDir) {
    on_disk(&[&["--sync=never"], flags].concat())
}

/// Starts a server that requires the password `s3cret`, from the file `password` in the directory.
pub(crate) fn start_with_password() -> (Server, TempDir) {
    let dir = tempfile::tempdir().unwrap();
    private_file(&dir.path().join("password"), "s3cret\n");
    let command = command(
        SERVER,
        dir.path(),
        "--password-file=password --data-dir=data",
    );
    (Server::start(command), dir)
}

/// Kills a server after its writers have sent some hundred commands, more in later rounds.
pub(crate) fn kill_under_load(server: Server, round: usize) {
    let commands = || server.info("total_commands_processed");
    let mut goal = commands() + 100 * (round as u64 % 20 + 1);
    wait_until("the writers make progress", || {
        // This INFO does not count.
        goal += 1;
        commands() >= goal
    });
    server.kill();
}

/// Runs `kvs-client` against `server`.
pub(crate) fn client(server: &Server, args: &[&str]) -> Output {
    Command::new(CLIENT)
        .args(args)
        .args(["--addr", &server.addr.to_string()])
        .stdin(Stdio::null())
        .output()
        .unwrap()
}
