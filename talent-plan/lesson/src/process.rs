//! Starts the learner's program, waits for it with a time limit, and ends it.

use std::fmt;
use std::fs::{self, File};
use std::io::{self, Read, Seek};
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{Pid, PidfdFlags, Signal, kill_process, pidfd_open};

/// The command that starts the learner's program. It works in every directory.
#[derive(Clone, Debug)]
pub struct Program {
    /// The program and its first arguments, as the learner would type them.
    words: Vec<String>,
    /// The file that is started for the first word.
    executable: PathBuf,
}

impl Program {
    /// Returns the program that `words` start in the directory `base`, or `None` if there are no words.
    ///
    /// A word that names a file in `base` becomes an absolute path.
    pub fn new(words: &[impl AsRef<str>], base: &Path) -> Option<Self> {
        let absolute = |word: &str| match std::path::absolute(base.join(word)) {
            Ok(path) if path.is_file() => path.to_string_lossy().into_owned(),
            _ => word.to_owned(),
        };
        let words: Vec<_> = words.iter().map(|word| absolute(word.as_ref())).collect();
        let first = words.first()?;
        let executable = python_executable(first, base).unwrap_or_else(|| first.into());
        Some(Self { words, executable })
    }

    /// Returns a command that starts the program.
    pub fn command(&self) -> Command {
        let mut command = Command::new(&self.executable);
        command.args(&self.words[1..]);
        command
    }

    /// Returns a command that starts the program under `strace` with these options. It also traces threads and child processes.
    pub fn under_strace(&self, options: &[&str]) -> Command {
        let mut command = Command::new("strace");
        command.args(["-f", "-qq"]).args(options);
        command.arg(&self.executable).args(&self.words[1..]);
        command
    }
}

impl fmt::Display for Program {
    /// Writes the command for a shell.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let words: Vec<_> = self.words.iter().map(|word| quote(word)).collect();
        formatter.write_str(&words.join(" "))
    }
}

/// Returns the interpreter that `name` starts, if it is Python. Version managers put a slow script in front of it.
fn python_executable(name: &str, base: &Path) -> Option<PathBuf> {
    if !matches!(name, "python" | "python3") {
        return None;
    }
    let mut command = Command::new(name);
    command.args(["-c", "import sys; print(sys.executable)"]);
    let output = command.current_dir(base).output().ok()?;
    let path = PathBuf::from(String::from_utf8(output.stdout).ok()?.trim_end());
    path.is_file().then_some(path)
}

/// Returns `word` as one word for a shell.
pub fn quote(word: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "_-+=./:,@%".contains(c);
    if !word.is_empty() && word.chars().all(is_plain) {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', r"'\''"))
}

/// How a process ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    /// It exited with this code.
    Code(i32),
    /// This signal ended it.
    Signal(i32),
    /// It was still running after this time.
    TimedOut(Duration),
}

impl fmt::Display for Status {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Code(code) => write!(formatter, "exit code {code}"),
            Self::Signal(signal) => write!(formatter, "killed by signal {signal}"),
            Self::TimedOut(limit) => write!(formatter, "still running after {} s", limit.as_secs()),
        }
    }
}

/// What a process printed, and how it ended.
#[derive(Clone, Debug)]
pub struct Output {
    /// How it ended.
    pub status: Status,
    /// Its standard output.
    pub stdout: String,
    /// Its standard error.
    pub stderr: String,
}

/// A running process. Dropping it kills the process and all its descendants.
pub struct Process {
    /// The process itself.
    pub child: Child,
}

impl Process {
    /// Starts `command`. If the program does not exist, the error says what to do.
    pub fn start(command: &mut Command) -> io::Result<Self> {
        let child = command.spawn().map_err(|error| {
            let name = command.get_program().to_string_lossy();
            let advice = match &*name {
                "strace" => "install it, for example with `sudo apt install strace`",
                _ => "install it, or correct `build` and `program` in lesson.toml",
            };
            io::Error::new(
                error.kind(),
                format!("cannot start {name}: {error}; {advice}"),
            )
        })?;
        Ok(Self { child })
    }

    /// Runs `command` without input, and kills it after `limit`.
    pub fn run(command: &mut Command, limit: Duration) -> io::Result<Output> {
        let (stdout, stderr) = (tempfile::tempfile()?, tempfile::tempfile()?);
        command.stdin(Stdio::null());
        command
            .stdout(stdout.try_clone()?)
            .stderr(stderr.try_clone()?);
        let status = Self::start(command)?.wait(limit)?;
        Ok(Output {
            status,
            stdout: text(stdout)?,
            stderr: text(stderr)?,
        })
    }

    /// Waits until the process ends, but not longer than `limit`.
    pub fn wait(&mut self, limit: Duration) -> io::Result<Status> {
        if self.child.try_wait()?.is_none() {
            let process = pidfd_open(Pid::from_child(&self.child), PidfdFlags::empty())?;
            let limit = Timespec::try_from(limit).map_err(io::Error::other)?;
            poll(&mut [PollFd::new(&process, PollFlags::IN)], Some(&limit))?;
        }
        Ok(match self.child.try_wait()? {
            Some(status) => match status.code() {
                Some(code) => Status::Code(code),
                None => Status::Signal(status.signal().unwrap_or_default()),
            },
            None => Status::TimedOut(limit),
        })
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if let Ok(None) = self.child.try_wait() {
            for process in with_descendants(Pid::from_child(&self.child))
                .into_iter()
                .rev()
            {
                // The process may have ended in the meantime.
                let _ = kill_process(process, Signal::KILL);
            }
            let _ = self.child.wait();
        }
    }
}

/// Returns `root` and all its descendants, parents first.
pub(crate) fn with_descendants(root: Pid) -> Vec<Pid> {
    let child_and_parent = |entry: io::Result<fs::DirEntry>| {
        let entry = entry.ok()?;
        let child = Pid::from_raw(entry.file_name().to_str()?.parse().ok()?)?;
        // The format is `id (name) state parent ...`, see proc_pid_stat(5).
        let stat = fs::read_to_string(entry.path().join("stat")).ok()?;
        let parent = stat.rsplit_once(") ")?.1.split(' ').nth(1)?;
        Some((child, Pid::from_raw(parent.parse().ok()?)?))
    };
    let entries = fs::read_dir("/proc").into_iter().flatten();
    let all: Vec<_> = entries.filter_map(child_and_parent).collect();
    let mut found = vec![root];
    let mut next = 0;
    while let Some(&process) = found.get(next) {
        let children = all.iter().filter(|(_, parent)| *parent == process);
        found.extend(children.map(|(child, _)| *child));
        next += 1;
    }
    found
}

/// Returns the first 16 MiB of `file`.
fn text(mut file: File) -> io::Result<String> {
    let mut bytes = Vec::new();
    file.rewind()?;
    file.take(16 << 20).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}
