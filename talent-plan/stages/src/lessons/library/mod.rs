//! Milestone 6, and the other stages that use the learner's store as a Rust library.
//!
//! Each stage builds one file of `checks` as a package that depends on the learner's crate. So a
//! stage needs only its own part of the interface.

pub(super) mod bitcask;
pub(super) mod in_rust;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use super::ownership::{CHECK_MAIN, run_check};
use crate::process::Output;
use crate::{Failure, Hint, Lesson, Process, Rule, Stage, StageResult, Status, Stop, Trial, quote};

pub(super) const LESSON: Lesson = Lesson {
    name: "library",
    title: "Milestone 6: the store and the server as a library",
    page: "project-6.md",
    series: "store",
    stages: &[
        Stage {
            name: "commands",
            title: "commands run on any engine, even a failing one",
            run: |trial| COMMANDS.run(trial),
        },
        Stage {
            name: "listen",
            title: "the server hands its requests to the caller",
            run: |trial| LISTEN.run(trial),
        },
        Stage {
            name: "torn-batch",
            title: "a batch is cut off at each byte",
            run: |trial| TORN_BATCH.run(trial),
        },
    ],
};

const TORN_BATCH: Check = Check {
    name: "torn-batch",
    source: include_str!("checks/torn_batch.rs"),
    rule: Rule {
        why: "if the power fails during `write`, the store has all changes of the batch or none.",
        hint: Hint {
            question: "Only the first change of a batch has reached the disk. How can the store see that more should follow?",
            idea: "Write the whole batch as one record, with one checksum. Your recovery already removes an incomplete record.",
            solution: ("2/rust/src/store.rs", "fn encode"),
        },
    },
};

const COMMANDS: Check = Check {
    name: "commands",
    source: include_str!("checks/commands.rs"),
    rule: Rule {
        why: "`execute` runs the commands of milestone 5 on any engine. A wrong request gives `Reply::Error`, and a failing engine gives `Err`.",
        hint: Hint {
            question: "Which errors are the client's mistakes, and which must stop the server?",
            idea: "Use only the methods of the trait, and pass their errors on with `?`. No request may cause a panic: use `first` for the name, and `checked_add` for INCR.",
            solution: ("library/rust/src/commands.rs", "pub fn execute"),
        },
    },
};

const LISTEN: Check = Check {
    name: "listen",
    source: include_str!("checks/listen.rs"),
    rule: Rule {
        why: "`listen` binds the address and returns. Each request becomes a job, which any thread can answer at any later time.",
        hint: Hint {
            question: "What happens to the tasks when `listen` returns, and drops its variables?",
            idea: "Bind first, so that the caller gets the error. Then move the runtime into a new thread, which accepts connections. A job holds the request and the sender of a oneshot channel.",
            solution: ("library/rust/src/server.rs", "pub fn listen"),
        },
    },
};

/// Cargo may have to wait for another build.
const BUILD_LIMIT: Duration = Duration::from_secs(1800);

struct Check {
    name: &'static str,
    /// The source of the function `check`, which calls the crate `kvs`.
    source: &'static str,
    rule: Rule,
}

impl Check {
    fn run(&self, trial: &Trial) -> StageResult {
        let repository = repository(trial)?;
        let manifest = self.write_package(trial, &repository)?;
        let program = repository.join(format!("target/debug/check-{}", self.name));

        // In the repository, Cargo finds the learner's settings and the compiled dependencies.
        let options = format!("--target-dir target --manifest-path {}", word(&manifest));
        let build = in_directory(&repository, &format!("cargo build -q {options}"));
        let command = format!("{build} && {}", word(&program));
        let failure = |expected: &str, got: &str| failure(&self.rule, &command, expected, got);

        let output = run_cargo(trial, &build)?;
        if output.status != Status::Code(0) {
            let expected = "a library that compiles with our check.rs, which calls it";
            return Err(failure(expected, compiler_error(&output)));
        }

        run_check(trial, &program, failure)?;
        Ok(None)
    }

    /// Writes the package of this check, and returns the path of its manifest.
    fn write_package(&self, trial: &Trial, repository: &Path) -> StageResult<PathBuf> {
        let Self { name, source, .. } = self;
        let source = format!("#![allow(warnings)]\n{source}\n{CHECK_MAIN}");
        fs::write(trial.directory.join("check.rs"), source)?;
        fs::copy(
            repository.join("Cargo.lock"),
            trial.directory.join("Cargo.lock"),
        )?;

        let store = serde_json::json!(repository.join("store"));
        let manifest = format!(
            "package = {{ name = 'check-{name}', edition = '2024' }}\n\
             bin = [{{ name = 'check-{name}', path = 'check.rs' }}]\n\
             dependencies.kvs.path = {store}\n\
             profile.dev = {{ opt-level = 1, debug = false, package.check-{name}.opt-level = 0 }}\n\
             [workspace]\n"
        );
        let path = trial.directory.join("Cargo.toml");
        fs::write(&path, manifest)?;
        Ok(path)
    }
}

/// Quotes a path for the shell.
fn word(path: &Path) -> String {
    quote(&path.to_string_lossy())
}

fn in_directory(directory: &Path, command: &str) -> String {
    format!("(cd {} && {command})", word(directory))
}

fn run_cargo(trial: &Trial, command: &str) -> StageResult<Output> {
    let mut shell = trial.program.with_environment(Command::new("sh"));
    Ok(Process::run(shell.args(["-c", command]), BUILD_LIMIT)?)
}

/// Returns the first compiler error, or all of standard error if there is none.
fn compiler_error(output: &Output) -> &str {
    let mut messages = output.stderr.split("\n\n");
    let error = messages.find(|message| message.starts_with("error"));
    error.unwrap_or(&output.stderr)
}

fn failure(rule: &Rule, command: &str, expected: &str, got: &str) -> Stop {
    Stop::from(Failure {
        timeline: Vec::new(),
        commands: vec![command.into()],
        expected: expected.into(),
        got: got.into(),
        why: rule.why.into(),
        hint: rule.hint,
    })
}

/// Returns the portfolio in which the learner's program was built.
fn repository(trial: &Trial) -> StageResult<PathBuf> {
    let command = trial.program.command();
    let mut directories = Path::new(command.get_program()).ancestors();
    let found = directories.find(|directory| directory.join("store/Cargo.toml").is_file());
    found.map(Path::to_owned).ok_or_else(|| {
        Stop::CannotTest(
            "this stage needs a Rust crate in the directory `store`; create one with `lesson new DIR --from LESSON`".into(),
        )
    })
}
