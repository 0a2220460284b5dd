//! The tour of three nodes in README.md. One shell runs its commands, and the test compares their
//! output.
//!
//! The tour uses the programs of this build, an empty directory and free ports.

use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use test_support::{free_ports, is_installed, matches, session, skip, until};

const README: &str = include_str!("../../../../README.md");
const NODE: &str = env!("CARGO_BIN_EXE_kvs-node");

/// The line that the shell prints before the output of each command.
const MARK: &str = "@@ next";

/// The shell and all processes that it started; killed when dropped.
struct Shell(Child);

impl Drop for Shell {
    fn drop(&mut self) {
        let group = i32::try_from(self.0.id()).ok();
        if let Some(group) = group.and_then(rustix::process::Pid::from_raw) {
            // Kills the whole process group, so that no node is left.
            let _ = rustix::process::kill_process_group(group, rustix::process::Signal::KILL);
        }
        let _ = self.0.wait();
    }
}

/// Runs a script, and returns the output of each command.
fn run(script: &str, dir: &Path) -> Vec<String> {
    let programs = Path::new(NODE).parent().unwrap().display();
    let path = std::env::var("PATH").unwrap_or_default();
    let output = dir.join("output.txt");
    let mut shell = Shell(
        Command::new("sh")
            .args(["-c", script])
            .current_dir(dir)
            .env("PATH", format!("{programs}:{path}"))
            .env_remove("RUST_LOG")
            .stdin(Stdio::null())
            .stdout(std::fs::File::create(&output).unwrap())
            // The tour does not show the nodes' logs.
            .stderr(Stdio::null())
            .process_group(0)
            .spawn()
            .unwrap(),
    );
    until("the tour ends", || shell.0.try_wait().unwrap());
    let printed = std::fs::read_to_string(&output).unwrap();
    printed.split(MARK).skip(1).map(str::to_owned).collect()
}

#[test]
fn readme_tour_prints_the_documented_output() {
    let steps = session(README, "console tour of three nodes", "$ ");
    assert!(
        steps.len() > 5,
        "the tour was not found in README.md: {steps:?}"
    );
    if !is_installed("redis-cli") {
        skip("redis-cli is not installed");
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let [port, peer_port] = [3, 3].map(|nodes| free_ports(nodes).start);
    let mut script = String::new();
    for (command, _) in &steps {
        let mut command = command
            .replace(
                "kvs-node dev >",
                &format!("kvs-node dev --port {port} --peer-port {peer_port} >"),
            )
            // At a terminal, redis-cli formats its output. `--no-raw` has the same effect without a
            // terminal.
            .replace("redis-cli", "redis-cli --no-raw");
        for offset in 0..3 {
            command = command.replace(&format!("{}", 4000 + offset), &format!("{}", port + offset));
        }
        script.push_str(&format!("echo '{MARK}'\n{command}\n"));
    }
    let printed = run(&script, dir.path());
    for (position, (command, expected)) in steps.iter().enumerate() {
        let printed = printed
            .get(position)
            .map_or("", String::as_str)
            .trim_start_matches('\n');
        let printed = (0..3).fold(printed.to_owned(), |text, offset| {
            text.replace(
                &format!("-p {}", port + offset),
                &format!("-p {}", 4000 + offset),
            )
            .replace(
                &format!("127.0.0.1:{}", peer_port + offset),
                &format!("127.0.0.1:{}", 2379 + offset),
            )
        });
        assert!(
            matches(expected, &printed),
            "$ {command}\n{printed}instead of\n{expected}"
        );
    }
}
