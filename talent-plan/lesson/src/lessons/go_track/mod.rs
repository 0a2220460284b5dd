//! The Go track: three programs that read files and compute a result. Their times are reported, but
//! not judged.

mod join;
mod mapreduce;
mod sort;

use std::time::{Duration, Instant};

use crate::{Failure, Hint, Lesson, Process, StageResult, Status, Stop, Trial};

pub(super) const LESSONS: &[Lesson] = &[sort::LESSON, mapreduce::LESSON, join::LESSON];

/// The size of an input. It decides what a run that does not end means.
#[derive(Clone, Copy)]
enum Size {
    /// Every correct program needs less than a second.
    Small,
    /// A correct program can be too slow for this input.
    Large,
}

/// One run of the learner's program that ended with exit code 0.
struct Run {
    /// The shell command that repeats the run.
    command: String,
    stdout: String,
    seconds: f64,
}

impl Run {
    /// Runs the program with `arguments`, which are separated by spaces. `hint` is for a program
    /// that crashes.
    fn new(trial: &Trial, arguments: &str, size: Size, hint: Hint) -> StageResult<Self> {
        let mut process = trial.program.command();
        process
            .args(arguments.split(' '))
            .current_dir(&trial.directory);
        let limit = Duration::from_secs(match size {
            Size::Small => 60,
            Size::Large => 600,
        });

        let began = Instant::now();
        let output = Process::run(&mut process, limit)?;
        let seconds = began.elapsed().as_secs_f64();

        let mut command = format!("{} {arguments}", trial.program);
        let why = match (output.status, size) {
            (Status::Code(0), _) => {
                let stdout = output.stdout;
                return Ok(Self {
                    command,
                    stdout,
                    seconds,
                });
            }
            (Status::TimedOut(_), Size::Large) => {
                return Err(Stop::CannotTest(format!(
                    "the program was {}; look for an endless loop, or for time that grows with the square of the input",
                    output.status
                )));
            }
            (Status::TimedOut(_), Size::Small) => {
                command = format!("timeout 10 {command}");
                "the input is small, so the program is in an endless loop or a deadlock."
            }
            _ => "the input is valid, so the program must not fail.",
        };

        let lines: Vec<_> = output.stderr.lines().collect();
        // Go and Rust print the cause first, and Python prints it last.
        let errors = match lines.len() {
            ..=12 => lines,
            length => [&lines[..6], &["..."], &lines[length - 5..]].concat(),
        };
        Err(Stop::from(Failure {
            timeline: Vec::new(),
            commands: vec![command],
            expected: "exit code 0".into(),
            got: format!("{}\n{}", output.status, errors.join("\n").trim())
                .trim_end()
                .into(),
            why: why.into(),
            hint,
        }))
    }

    /// Returns the failure for a wrong result of this run.
    fn wrong(&self, expected: &str, got: &str, why: &str, hint: Hint) -> Failure {
        Failure {
            timeline: Vec::new(),
            commands: vec![self.command.clone()],
            expected: expected.into(),
            got: got.into(),
            why: why.into(),
            hint,
        }
    }

    /// Checks that the program printed `expected`. The failure shows the first line that differs.
    fn prints(&self, expected: &[String], why: &str, hint: Hint) -> Result<(), Box<Failure>> {
        let got: Vec<_> = self.stdout.trim_end().lines().map(str::trim_end).collect();
        for index in 0..got.len().max(expected.len()) {
            let number = index + 1;
            let expected = expected.get(index).map(String::as_str);
            let got = got.get(index).copied();

            let show = |line: Option<&str>| match line {
                Some(line) => format!("`{line:.200}` in line {number}"),
                None => format!("no line {number}"),
            };
            if expected != got {
                return Err(self.wrong(&show(expected), &show(got), why, hint).into());
            }
        }
        Ok(())
    }
}
