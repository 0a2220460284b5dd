//! Helpers for tests that repeat the console sessions in Markdown pages, and for the output of
//! programs.

use std::io::Write;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Output, Stdio};

use rustix::process::{Pid, Signal, kill_process_group};

use crate::{DEADLINE, free_ports, poll};

/// The ports in the documentation: those of three servers for clients, and for their peers.
const DOCUMENTED_PORTS: [&str; 6] = ["4000", "4001", "4002", "2379", "2380", "2381"];

/// The line that the shell prints before the output of each command.
const SEPARATOR: &str = "@@ next\n";

/// Runs the `steps` of a [`session`] with the store in one shell, in an empty directory.
///
/// The shell finds `program` and the programs next to it. `adapt` turns a documented command into
/// the one to run. After that, free ports replace the documented ones. The test needs redis-cli.
///
/// # Panics
/// Panics unless the standard output of each command [`matches()`] the documented one.
pub fn check_session(program: &str, steps: &[(&str, String)], adapt: impl Fn(&str) -> String) {
    crate::require("redis-cli");
    let first_port = free_ports(DOCUMENTED_PORTS.len() as u16).start;

    let mut script = String::new();
    for (command, _) in steps {
        // With `--no-raw`, redis-cli prints replies as on a terminal.
        let command = adapt(command).replace("redis-cli", "redis-cli --no-raw");
        script += &format!("printf '{SEPARATOR}'\n{command}\n");
    }
    let printed = run_shell(program, &replace_ports(&script, first_port));

    let mut outputs = printed.split(SEPARATOR).skip(1);
    for (command, expected) in steps {
        let output = outputs.next().expect(command);
        let is_expected = matches(&replace_ports(expected, first_port), output);
        assert!(is_expected, "$ {command}\n{output}instead of\n{expected}");
    }
}

/// Returns the commands in those code blocks of a Markdown page that are marked with `marker`, each
/// with its expected output. `prompt` is the text before each command.
pub fn session(page: &'static str, marker: &str, prompt: &str) -> Vec<(&'static str, String)> {
    let mut steps: Vec<(&str, String)> = Vec::new();
    let mut inside = false;
    for line in page.lines() {
        if let Some(found) = line.strip_prefix("```") {
            inside = found == marker;
        } else if let Some(command) = line.strip_prefix(prompt).filter(|_| inside) {
            steps.push((command, String::new()));
        } else if inside {
            let (_, expected) = steps.last_mut().expect("a block begins with a command");
            expected.push_str(line);
            expected.push('\n');
        }
    }
    steps
}

/// Returns true if `text` matches `pattern`, in which `...` stands for any text.
pub fn matches(pattern: &str, text: &str) -> bool {
    let pattern = pattern.trim_end();
    let text = text.trim_end();
    let Some((first, others)) = pattern.split_once("...") else {
        return text == pattern;
    };
    let Some(mut rest) = text.strip_prefix(first) else {
        return false;
    };

    // Taking the earliest match of each middle part leaves the most text for the others.
    let mut others: Vec<_> = others.split("...").collect();
    let last = others.pop().unwrap_or_default();
    for part in others {
        let Some((_, after)) = rest.split_once(part) else {
            return false;
        };
        rest = after;
    }
    rest.ends_with(last)
}

/// Returns what a program wrote to its standard output.
pub fn stdout(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Returns what a program wrote to its standard error.
pub fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// Checks that a program has exited with `code`, and that its standard error contains `message`.
#[track_caller]
pub fn assert_failure(output: &Output, code: i32, message: &str) {
    assert_eq!(output.status.code(), Some(code), "{output:?}");
    assert!(stderr(output).contains(message), "{message}: {output:?}");
}

/// Prints that the current test is skipped for lack of a privilege, which no installation can
/// provide. The line appears even if the test passes.
pub fn skip(reason: &str) {
    let thread = std::thread::current();
    let test = thread.name().unwrap_or("a test");
    let line = format!("SKIPPED: {reason}: {test}\n");
    // Write to stderr directly, because the test runner hides the output of `eprintln!` if a test
    // passes. Ignore errors.
    let _ = std::io::stderr().write_all(line.as_bytes());
}

/// Replaces the documented ports by consecutive ones.
fn replace_ports(text: &str, first_port: u16) -> String {
    let is_delimiter = |letter: char| !letter.is_ascii_digit();
    let mut replaced = String::new();
    for part in text.split_inclusive(is_delimiter) {
        let digits = part.trim_end_matches(is_delimiter);
        replaced += &match DOCUMENTED_PORTS.iter().position(|port| *port == digits) {
            Some(offset) => part.replace(digits, &(first_port + offset as u16).to_string()),
            None => part.to_owned(),
        };
    }
    replaced
}

/// Runs a script, kills the processes that it leaves behind, and returns its standard output.
fn run_shell(program: &str, script: &str) -> String {
    let programs = Path::new(program).parent().expect("a file has a folder");
    let path = std::env::var("PATH").unwrap_or_default();
    let dir = tempfile::tempdir().expect("a temporary directory can be created");
    let output = tempfile::NamedTempFile::new().expect("a temporary file can be created");
    let mut shell = Command::new("sh")
        .args(["-c", script])
        .current_dir(&dir)
        .env("PATH", format!("{}:{path}", programs.display()))
        .env_remove("RUST_LOG")
        .stdin(Stdio::null())
        .stdout(output.reopen().expect("the file exists"))
        .stderr(Stdio::null())
        .process_group(0)
        .spawn()
        .expect("sh is installed");

    let status = poll(DEADLINE, || shell.try_wait().ok()?);
    // The group is empty if the script has stopped its servers.
    let _ = kill_process_group(Pid::from_child(&shell), Signal::KILL);
    shell.wait().expect("the shell is a child of this process");

    let printed = std::fs::read_to_string(output).expect("the output is text");
    assert!(status.is_some(), "the session hangs after:\n{printed}");
    printed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_pattern_must_match_the_whole_text() {
        assert!(matches("a ... c ...\n", "a b c d\n"));
        assert!(matches("a (...) b\n", "a (x y) b\n"));
        assert!(matches("", ""));
        assert!(matches("...b", "a\nb\n"));
        assert!(!matches("a", "a b\n"));
        assert!(!matches("a", "a\nb"));
        assert!(!matches("", "noise\n"));
        assert!(!matches("a ... c", "a b d\n"));
    }
}
