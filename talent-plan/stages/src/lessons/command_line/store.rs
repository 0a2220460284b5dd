//! Runs the learner's program in a directory, and remembers the commands for a failure.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use std::{fmt, fs, io};

use tempfile::TempDir;

use crate::process::last_lines;
use crate::{Failure, Hint, Output, Process, StageResult, Status, Stop, Trial, quote};

/// The contents of a directory: relative paths, and the bytes of a file or `None` for a
/// subdirectory.
pub(super) type Files = BTreeMap<PathBuf, Option<Vec<u8>>>;

/// After this number of calls of [`Store::overwrite`], a store must have compacted its files.
pub(super) const OVERWRITES: usize = 100;

const LARGE_LENGTH: usize = 100_000;
const TIME_LIMIT: Duration = Duration::from_secs(30);
/// The time limit for a process that executes hundreds of commands.
const BATCH_TIME_LIMIT: Duration = Duration::from_secs(120);

/// Returns a value of 100 kB: `number` with leading zeros.
pub(super) fn large(number: usize) -> String {
    let digits = number.to_string();
    "0".repeat(LARGE_LENGTH - digits.len()) + &digits
}

/// Returns the bytes in all files.
pub(super) fn size(files: &Files) -> usize {
    files.values().flatten().map(Vec::len).sum()
}

/// Returns the arguments for a shell.
pub(super) fn for_shell(arguments: &[&str]) -> String {
    let word = |word: &&str| match word.len() {
        LARGE_LENGTH => format!(
            "\"$(printf %0{LARGE_LENGTH}d {})\"",
            word.trim_start_matches('0')
        ),
        _ if word.contains(char::is_control) => format!("$'{}'", word.escape_default()),
        _ => quote(word),
    };
    arguments.iter().map(word).collect::<Vec<_>>().join(" ")
}

/// The standard output and the exit code of a correct program.
pub(super) struct Reply {
    stdout: String,
    code: i32,
}

impl Reply {
    pub(super) fn silent(code: i32) -> Self {
        let stdout = String::new();
        Self { stdout, code }
    }

    pub(super) fn not_found(code: i32) -> Self {
        let stdout = "Key not found\n".to_owned();
        Self { stdout, code }
    }

    /// Returns the reply of `get`.
    pub(super) fn value(value: Option<&str>) -> Self {
        let stdout = value.map(|value| format!("{value}\n"));
        stdout.map_or(Self::not_found(0), |stdout| Self { stdout, code: 0 })
    }

    pub(super) fn matches(&self, output: &Output) -> bool {
        output.status == Status::Code(self.code) && self.is_printed_as(&output.stdout)
    }

    pub(super) fn is_printed_as(&self, stdout: &str) -> bool {
        stdout == self.stdout
    }
}

impl fmt::Display for Reply {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "{}, exit code {}",
            quote_output(&self.stdout),
            self.code
        )
    }
}

/// Returns `stdout` in quotes. Of a long text, it shows only the end.
fn quote_output(stdout: &str) -> String {
    let line = stdout.strip_suffix('\n').unwrap_or(stdout);
    let text = match line.char_indices().rev().nth(60) {
        Some((start, _)) => format!(
            "{} bytes that end with {:?}",
            line.len(),
            &line[line.ceil_char_boundary(start + 50)..]
        ),
        None => format!("{line:?}"),
    };

    match stdout {
        "" => "no output".to_owned(),
        _ if line == stdout => format!("{text} without a line break at the end"),
        _ => text,
    }
}

/// The learner's program with a directory of its own.
pub(super) struct Store<'a> {
    trial: &'a Trial,
    directory: TempDir,
    /// The files before the first command.
    initial: Files,
    /// The number of commands that have got standard input.
    inputs: usize,
    /// The following fields become those of the [`Failure`].
    pub(super) timeline: Vec<String>,
    pub(super) commands: Vec<String>,
    pub(super) why: String,
    pub(super) hint: Hint,
}

impl<'a> Store<'a> {
    pub(super) fn empty(trial: &'a Trial, why: &str, hint: Hint) -> io::Result<Self> {
        Self::new(trial, Files::new(), why, hint)
    }

    pub(super) fn new(trial: &'a Trial, files: Files, why: &str, hint: Hint) -> io::Result<Self> {
        let directory = tempfile::tempdir_in(trial.directory.canonicalize()?)?;
        write_files(&files, directory.path())?;
        Ok(Self {
            trial,
            directory,
            initial: files,
            inputs: 0,
            timeline: Vec::new(),
            commands: Vec::new(),
            why: why.to_owned(),
            hint,
        })
    }

    /// Returns the path of the directory, without symbolic links.
    pub(super) fn path(&self) -> &Path {
        self.directory.path()
    }

    /// Returns the current contents of the directory.
    pub(super) fn files(&self) -> io::Result<Files> {
        let mut files = Files::new();
        let mut directories = vec![PathBuf::new()];
        while let Some(directory) = directories.pop() {
            for entry in fs::read_dir(self.path().join(&directory))? {
                let entry = entry?;
                let name = directory.join(entry.file_name());
                if entry.file_type()?.is_dir() {
                    directories.push(name.clone());
                    files.insert(name, None);
                } else if entry.path().is_file() {
                    files.insert(name, Some(fs::read(entry.path())?));
                } else {
                    return Err(io::Error::other(format!(
                        "this stage cannot copy {}; use only regular files and directories",
                        name.display()
                    )));
                }
            }
        }
        Ok(files)
    }

    pub(super) fn run(&mut self, arguments: &[&str]) -> io::Result<Output> {
        self.run_as(self.trial.program.command(), arguments)
    }

    /// Runs `program`, which starts the learner's program in some way.
    pub(super) fn run_as(
        &mut self,
        mut program: Command,
        arguments: &[&str],
    ) -> io::Result<Output> {
        let output = Process::run(program.args(arguments).current_dir(self.path()), TIME_LIMIT)?;
        self.commands.push(self.command_line(arguments));
        if output.stdout.len() > 1000 {
            self.show_only_end();
        }
        Ok(output)
    }

    /// Returns the shell command that executes the commands on its standard input.
    pub(super) fn batch(&self) -> String {
        self.command_line(&["batch"])
    }

    /// Runs the shell command `line` with this standard input.
    pub(super) fn run_with_input(&mut self, line: &str, input: &str) -> io::Result<Output> {
        self.inputs += 1;
        self.write_input(input)?;
        self.commands
            .push(format!("{line} < {}", self.input_file()));

        let mut shell = self.trial.program.with_environment(Command::new("bash"));
        shell.args(["-c", line]).current_dir(self.path());
        shell.stdin(fs::File::open(
            self.trial.directory.join(self.input_file()),
        )?);
        Process::run_with_input(&mut shell, BATCH_TIME_LIMIT)
    }

    /// Returns the file in the directory of the trial that has the last input.
    fn input_file(&self) -> String {
        format!("commands-{}.txt", self.inputs)
    }

    /// Replaces the input that the last command of a failure reads.
    pub(super) fn write_input(&self, input: &str) -> io::Result<()> {
        fs::write(self.trial.directory.join(self.input_file()), input)
    }

    /// Lets the last command of a failure print only the end of its output.
    pub(super) fn show_only_end(&mut self) {
        if let Some(last) = self.commands.last_mut() {
            *last += " | tail -c 20";
        }
    }

    /// Runs the program with a limit of 64 KiB on the size of files.
    pub(super) fn run_with_small_disk(&mut self, arguments: &[&str]) -> io::Result<Output> {
        let line = format!(
            "(trap '' XFSZ; ulimit -f 64; {})",
            self.command_line(arguments)
        );
        self.commands.push(format!("{line}; echo \"exit code $?\""));
        Process::run(
            Command::new("bash")
                .args(["-c", &line])
                .current_dir(self.path()),
            TIME_LIMIT,
        )
    }

    fn command_line(&self, arguments: &[&str]) -> String {
        let line = format!("{} {}", self.trial.program, for_shell(arguments));
        line.trim_end().to_owned()
    }

    /// Runs the program, and fails unless it gives one of the `allowed` replies.
    pub(super) fn expect(&mut self, arguments: &[&str], allowed: &[Reply]) -> StageResult<()> {
        let output = self.run(arguments)?;
        self.check(&output, allowed)
    }

    pub(super) fn check(&mut self, output: &Output, allowed: &[Reply]) -> StageResult<()> {
        if allowed.iter().any(|reply| reply.matches(output)) {
            return Ok(());
        }
        let allowed: Vec<_> = allowed.iter().map(Reply::to_string).collect();
        Err(self.wrong_output(&allowed.join("\nor "), output))
    }

    pub(super) fn set(&mut self, key: &str, value: &str) -> StageResult<()> {
        self.expect(&["set", key, value], &[Reply::silent(0)])
    }

    /// Fails unless the key has one of the `allowed` values.
    pub(super) fn get(&mut self, key: &str, allowed: &[Option<&str>]) -> StageResult<()> {
        let allowed: Vec<_> = allowed.iter().copied().map(Reply::value).collect();
        self.expect(&["get", key], &allowed)
    }

    /// Sets the key `a` to a [`large`] value. The numbers count up from 1, and a failure shows all
    /// these commands as one loop.
    pub(super) fn overwrite(&mut self, number: usize) -> StageResult<()> {
        let output = self.run(&["set", "a", &large(number)])?;
        // Remove this command and, from the second call on, the loop of the previous call.
        self.commands.truncate(self.commands.len() - number.min(2));
        let set = format!(
            "{} set a \"$(printf %0{LARGE_LENGTH}d $i)\"",
            self.trial.program
        );
        self.commands
            .push(format!("for i in $(seq {number}); do {set}; done"));
        self.check(&output, &[Reply::silent(0)])
    }

    /// Sets the key `number` to a [`large`] value, and removes it. The numbers count up from 1, and
    /// a failure shows all these commands as one loop.
    pub(super) fn set_and_remove(&mut self, number: usize) -> StageResult<()> {
        let key = number.to_string();
        let outputs = [
            self.run(&["set", &key, &large(number)])?,
            self.run(&["rm", &key])?,
        ];

        // Remove these commands and, from the second call on, the loop of the previous call.
        self.commands
            .truncate(self.commands.len() - 1 - number.min(2));
        let program = &self.trial.program;
        let set = format!("{program} set $i \"$(printf %0{LARGE_LENGTH}d $i)\"");
        self.commands.push(format!(
            "for i in $(seq {number}); do {set}; {program} rm $i; done"
        ));

        let mut outputs = outputs.iter();
        outputs.try_for_each(|output| self.check(output, &[Reply::silent(0)]))
    }

    /// Sets each of the `keys` to its [`large`] value. A failure shows these commands as one loop.
    pub(super) fn fill(&mut self, keys: RangeInclusive<usize>) -> StageResult<()> {
        let earlier = self.commands.len();
        let program = &self.trial.program;
        let set = format!("{program} set $i \"$(printf %0{LARGE_LENGTH}d $i)\"");

        for number in keys.clone() {
            let output = self.run(&["set", &number.to_string(), &large(number)])?;
            self.commands.truncate(earlier);
            let first = keys.start();
            self.commands
                .push(format!("for i in $(seq {first} {number}); do {set}; done"));
            self.check(&output, &[Reply::silent(0)])?;
        }
        Ok(())
    }

    /// Returns the peak resident memory of `get`, in bytes, for a key of [`Self::fill`].
    pub(super) fn peak_memory_of_get(&mut self, number: usize) -> StageResult<u64> {
        /// The peak of a garbage collector varies with the load of the machine.
        const RUNS: usize = 3;

        let key = number.to_string();
        self.get(&key, &[Some(&large(number))])?;

        let mut lowest = u64::MAX;
        for _ in 0..RUNS {
            let mut get = self.trial.program.command();
            get.args(["get", &key]).current_dir(self.path());
            lowest = lowest.min(Process::peak_memory_at_output(&mut get, TIME_LIMIT)?);
        }
        Ok(lowest)
    }

    /// Returns the failure for the `output` of the last command.
    pub(super) fn wrong_output(&mut self, expected: &str, output: &Output) -> Stop {
        let errors = last_lines(&output.stderr, 5, "standard error: ");
        let got = format!(
            "{}, {}{errors}",
            quote_output(&output.stdout),
            output.status
        );

        match output.status {
            Status::Code(_) => {}
            Status::Signal(_) => {
                self.why += "\nThe program must also end by itself, with an exit code.";
            }
            Status::TimedOut(_) => {
                self.why += "\nThe program hangs: look for an endless loop, or for a lock that it waits for.";
            }
        }

        if let Some(last) = self
            .commands
            .last_mut()
            .filter(|last| !last.ends_with("tail -c 20"))
        {
            *last += "; echo \"exit code $?\"";
        }
        self.failure(expected, &got)
    }

    /// Returns a failure, and stores the files on which its commands run.
    pub(super) fn failure(&self, expected: &str, got: &str) -> Stop {
        if let Err(error) = write_files(&self.initial, &self.trial.directory) {
            return error.into();
        }
        Stop::from(Failure {
            timeline: self.timeline.clone(),
            commands: self.commands.clone(),
            expected: expected.to_owned(),
            got: got.to_owned(),
            why: self.why.clone(),
            hint: self.hint,
        })
    }
}

fn write_files(files: &Files, directory: &Path) -> io::Result<()> {
    files.iter().try_for_each(|(name, bytes)| match bytes {
        Some(bytes) => fs::write(directory.join(name), bytes),
        None => fs::create_dir(directory.join(name)),
    })
}
