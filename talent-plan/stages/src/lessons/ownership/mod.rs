//! The lesson `ownership`: small exercises in Rust, each in its own file.
//!
//! The learner's program is a directory. A stage compiles one of its files together with our file
//! of the same name in `checks`, and runs the result. So the learner cannot edit the checks, and an
//! exercise that does not compile does not affect the others.

mod exercises;

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use self::exercises::{
    BUFFER, CACHE, FOLDER, INTERLEAVE, LONGEST, LOOKUP, PAIR, PARALLEL, STACK, SUM, TRANSFER, WORDS,
};
use crate::process::last_lines;
use crate::{Failure, Lesson, Process, Rule, Stage, StageResult, Status, Stop, Trial};

pub(super) const LESSONS: &[Lesson] = &[Lesson {
    name: "ownership",
    title: "Rust: ownership, pointers and errors",
    page: "rust-ownership.md",
    series: "ownership",
    stages: &[
        Stage {
            name: "moves",
            title: "values move to a new owner",
            run: |trial| check_all(trial, &[BUFFER, INTERLEAVE]),
        },
        Stage {
            name: "borrows",
            title: "shared and mutable references",
            run: |trial| check_all(trial, &[LONGEST, PAIR]),
        },
        Stage {
            name: "lifetimes",
            title: "a result borrows from an argument",
            run: |trial| check_all(trial, &[LOOKUP, WORDS]),
        },
        Stage {
            name: "pointers",
            title: "Box, Rc, Weak and RefCell",
            run: |trial| check_all(trial, &[STACK, FOLDER]),
        },
        Stage {
            name: "threads",
            title: "scoped threads, Arc and Mutex",
            run: |trial| check_all(trial, &[PARALLEL, CACHE]),
        },
        Stage {
            name: "errors",
            title: "Result, ? and error types",
            run: |trial| check_all(trial, &[TRANSFER, SUM]),
        },
    ],
}];

/// The source of the functions `main` and `expect` of each check.
pub(super) const CHECK_MAIN: &str = include_str!("checks/main.rs");

const RUSTC_OPTIONS: &str = "--edition=2024 -Awarnings -Funsafe-code check.rs";
const COMPILE_LIMIT: Duration = Duration::from_secs(300);
/// The largest check writes and syncs about 500 MB.
const RUN_LIMIT: Duration = Duration::from_secs(120);

struct Exercise {
    /// The name of the learner's file.
    file: &'static str,
    /// The source of the function `check`, which calls the module `exercise`.
    check: &'static str,
    rule: Rule,
}

fn check_all(trial: &Trial, exercises: &[Exercise]) -> StageResult {
    for exercise in exercises {
        exercise.compile(trial)?;
        let failure = |expected: &str, got: &str| exercise.failure(expected, got);
        run_check(trial, &trial.directory.join("check"), failure)?;
    }
    Ok(None)
}

impl Exercise {
    fn compile(&self, trial: &Trial) -> StageResult<()> {
        let path = Path::new(trial.program.command().get_program()).join(self.file);
        if !path.is_file() {
            return Err(Stop::CannotTest(format!(
                "{} does not exist; create the exercises with `lesson new DIR --from ownership`",
                path.display()
            )));
        }

        let check = self.check;
        let source = format!("{check}\n{CHECK_MAIN}\n#[path = {path:?}]\nmod exercise;\n");
        fs::write(trial.directory.join("check.rs"), source)?;

        let mut rustc = trial.program.with_environment(Command::new("rustc"));
        rustc.args(RUSTC_OPTIONS.split(' '));
        let output = Process::run(rustc.current_dir(&trial.directory), COMPILE_LIMIT)?;
        if output.status == Status::Code(0) {
            return Ok(());
        }

        let first_error = output.stderr.split("\n\n").next().unwrap_or_default();
        Err(self.failure("compiles with our check.rs, which calls it", first_error))
    }

    fn failure(&self, expected: &str, got: &str) -> Stop {
        Stop::from(Failure {
            timeline: Vec::new(),
            commands: vec![format!("rustc {RUSTC_OPTIONS} && ./check")],
            expected: format!("src/{}: {expected}", self.file),
            got: got.into(),
            why: self.rule.why.into(),
            hint: self.rule.hint,
        })
    }
}

/// Runs a compiled check. `failure` gets the expected and the actual behaviour.
pub(super) fn run_check(
    trial: &Trial,
    program: &Path,
    failure: impl Fn(&str, &str) -> Stop,
) -> StageResult<()> {
    let mut check = trial.program.with_environment(Command::new(program));
    let output = Process::run(check.current_dir(&trial.directory), RUN_LIMIT)?;
    if output.status == Status::Code(0) && output.stdout.ends_with("\npassed\n") {
        return Ok(());
    }

    let field = |name| {
        output
            .stdout
            .lines()
            .find_map(|line| line.strip_prefix(name))
    };
    if let (Some(expected), Some(got)) = (field("expected: "), field("got: ")) {
        return Err(failure(expected, got));
    }
    let got = format!("{}{}", output.status, last_lines(&output.stderr, 4, ""));
    Err(failure("each call returns", &got))
}
