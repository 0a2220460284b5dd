//! Talks to a program that reads one JSON event in each line, and answers each event with one line.

use std::fs::File;
use std::io::{self, BufWriter, PipeReader, PipeWriter, Read, Write};
use std::os::fd::AsFd;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::process::{end_of_file, last_lines};
use crate::{Failure, Hint, Process, StageResult, Stop, Trial, quote};

/// The time for one answer. It includes the start of the program on a busy machine.
const TIME_LIMIT: Duration = Duration::from_secs(60);
/// The maximum length of an answer in bytes.
const LONGEST_ANSWER: usize = 16 << 20;
/// A pipe that is ready for writing accepts this many bytes without blocking.
const PIPE_BUF: usize = 4096;

const ONE_LINE: Hint = Hint {
    question: "What does your program write to standard output for the last event in the file?",
    idea: "Read a line, print exactly one JSON object in one line, and flush. Print debugging output to standard error. Never wait or sleep.",
    solution: ("../starters/raft/python/main.py", "def main"),
};

const CRASH: Hint = Hint {
    question: "Which line does the error message name, and what is special about the last event in the file?",
    idea: "Run the command above in a debugger: the file repeats the same events. Your program must ignore events and fields that it does not know, and read until its input ends.",
    solution: ("../starters/raft/python/main.py", "def main"),
};

/// One process of the learner's program. Dropping it kills the process.
///
/// The events are recorded in the file `NAME.jsonl` in the directory of the trial, and standard
/// error in `NAME.stderr`.
pub struct JsonLines {
    process: Process,
    input: PipeWriter,
    output: PipeReader,
    events: BufWriter<File>,
    stderr: PathBuf,
    /// The program for a shell.
    program: String,
    /// The name of the file of the events, for a shell.
    file: String,
}

impl JsonLines {
    /// Starts the program. It replaces the files of an earlier process with the same `name`.
    pub fn start(trial: &Trial, name: &str) -> StageResult<Self> {
        let file = format!("{name}.jsonl");
        let stderr = trial.directory.join(format!("{name}.stderr"));
        let (stdin, input) = io::pipe()?;
        let (output, stdout) = io::pipe()?;

        let mut command = trial.program.command();
        command.current_dir(&trial.directory);
        command.stdin(stdin).stdout(stdout);

        Ok(Self {
            process: Process::start(command.stderr(File::create(&stderr)?))?,
            input,
            output,
            events: BufWriter::new(File::create(trial.directory.join(&file))?),
            stderr,
            program: trial.program.to_string(),
            file: quote(&file),
        })
    }

    /// Returns a shell command that gives the program all events so far, and prints its last
    /// answer.
    pub fn replay(&self) -> String {
        format!("{} < {} | tail -n 1", self.program, self.file)
    }

    /// Sends an event, and returns the answer. `Answer` can be [`Value`], or a type that describes
    /// the fields.
    ///
    /// # Errors
    ///
    /// Returns a [`Failure`] without a timeline if the program ends, does not answer in time, or
    /// prints something else than one such JSON object.
    pub fn ask<Answer: DeserializeOwned>(&mut self, event: &Value) -> StageResult<Answer> {
        let event = format!("{event}\n");
        self.events.write_all(event.as_bytes())?;
        let line = match self.exchange(event.as_bytes()) {
            Ok(line) => line,
            Err(error) => return Err(self.no_answer(&error, event.trim_end())?.into()),
        };

        let line = String::from_utf8_lossy(&line);
        let why = match serde_json::from_str(&line) {
            Ok(answer) if line.trim_start().starts_with('{') => return Ok(answer),
            Err(error) if error.is_data() && line.trim_start().starts_with('{') => {
                format!("a field of the answer is missing or has the wrong type: {error}")
            }
            _ => "standard output is only for answers; print other text to standard error".into(),
        };
        Err(Stop::from(Failure {
            timeline: Vec::new(),
            commands: vec![format!("{} < {} | tail", self.program, self.file)],
            expected: format!("one JSON object as the answer to {:.300}", event.trim_end()),
            got: format!("{:.300}", Vec::from_iter(line.lines().take(3)).join("\n")),
            why,
            hint: ONE_LINE,
        }))
    }

    /// Writes `event`, and reads until the output ends with a line break.
    fn exchange(&mut self, event: &[u8]) -> io::Result<Vec<u8>> {
        let deadline = Instant::now() + TIME_LIMIT;
        for chunk in event.chunks(PIPE_BUF) {
            wait_for(&self.input, PollFlags::OUT, deadline)?;
            self.input.write_all(chunk)?;
        }

        let mut line = Vec::new();
        let mut buffer = [0; PIPE_BUF];
        while !line.ends_with(b"\n") && line.len() < LONGEST_ANSWER {
            wait_for(&self.output, PollFlags::IN, deadline)?;
            match self.output.read(&mut buffer)? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                length => line.extend(&buffer[..length]),
            }
        }
        Ok(line)
    }

    /// Returns the failure for a program that has ended or does not answer.
    fn no_answer(&mut self, error: &io::Error, event: &str) -> io::Result<Failure> {
        let program = &self.program;
        let file = &self.file;
        let mut failure = Failure {
            timeline: Vec::new(),
            commands: vec![format!(
                "(cat {file}; sleep 3) | timeout 2 {program} | wc -l; wc -l {file}"
            )],
            expected: format!("an answer to {event:.300}"),
            got: format!("no complete line within {} s", TIME_LIMIT.as_secs()),
            why: "each event needs one line as its answer, and the line must be flushed. A loop that takes too long or never ends has the same effect".into(),
            hint: ONE_LINE,
        };

        if error.kind() != io::ErrorKind::TimedOut {
            failure.commands = vec![self.replay()];
            failure.got = self.process.wait(TIME_LIMIT)?.to_string();
            failure.why = "the program must run until its input ends".into();
            failure.hint = CRASH;
        }
        failure.got += &last_lines(&end_of_file(&self.stderr)?, 12, "");
        Ok(failure)
    }
}

/// Waits until `pipe` is ready or closed. Fails at the deadline.
fn wait_for(pipe: &impl AsFd, ready: PollFlags, deadline: Instant) -> io::Result<()> {
    loop {
        let left = deadline.saturating_duration_since(Instant::now());
        let left = Timespec::try_from(left).map_err(io::Error::other)?;
        match poll(&mut [PollFd::new(pipe, ready)], Some(&left)) {
            Ok(0) => return Err(io::ErrorKind::TimedOut.into()),
            Err(rustix::io::Errno::INTR) => {}
            other => return Ok(other.map(drop)?),
        }
    }
}
