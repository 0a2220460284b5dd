//! The lesson `properties`: the learner writes the tests, and we supply the code.
//!
//! The learner's program is the manifest of a library. A stage links this library to `planted.rs`,
//! and runs one property with the correct component and with each planted bug.

mod bugs;

use std::fs;
use std::hash::{BuildHasher, RandomState};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use self::bugs::{Bug, CORRECT, DAMAGE, MERKLE, MODEL, NO_RESULT, ROUND_TRIP, SHRINKING};
use crate::process::last_lines;
use crate::{Failure, Lesson, Process, Stage, StageResult, Status, Stop, Trial, quote};

pub(super) const LESSONS: &[Lesson] = &[Lesson {
    name: "properties",
    title: "Rust: property tests",
    page: "rust-properties.md",
    series: "properties",
    stages: &[
        Stage {
            name: "round-trip",
            title: "find four bugs in a record codec",
            run: |trial| find_bugs(trial, "round-trip", ROUND_TRIP),
        },
        Stage {
            name: "damage",
            title: "find four ways to accept damaged records",
            run: |trial| find_bugs(trial, "damage", DAMAGE),
        },
        Stage {
            name: "model",
            title: "find four bugs in a store, with a model",
            run: |trial| find_bugs(trial, "model", MODEL),
        },
        Stage {
            name: "shrinking",
            title: "a failure shrinks to a few operations",
            run: shrinking,
        },
        Stage {
            name: "merkle",
            title: "find four bugs in a Merkle tree",
            run: |trial| find_bugs(trial, "merkle", MERKLE),
        },
    ],
}];

const MANIFEST: &str = r#"[package]
name = "planted"
edition = "2024"

[[bin]]
name = "planted"
path = "planted.rs"

[dependencies]
properties = { path = "../.." }

[workspace]
"#;

/// Makes each run of proptest repeatable, and keeps it from writing files.
const ENVIRONMENT: &str = "PROPTEST_RNG_SEED=1 PROPTEST_DISABLE_FAILURE_PERSISTENCE=1";
const BUILD_LIMIT: Duration = Duration::from_secs(1200);
const RUN_LIMIT: Duration = Duration::from_secs(120);
/// The most operations that a counterexample may have after shrinking.
const MAX_LENGTH: usize = 10;

/// Checks that the property of `stage` accepts the correct component, and fails for each bug.
fn find_bugs(trial: &Trial, stage: &str, bugs: &[Bug]) -> StageResult {
    let planted = build(trial)?;

    // The order is random, so a property cannot recognise the correct component by counting runs.
    let mut versions: Vec<_> = [&CORRECT].into_iter().chain(bugs).enumerate().collect();
    let random = RandomState::new();
    versions.sort_by_key(|(index, _)| random.hash_one(index));
    let mut runs = Vec::new();
    for (index, bug) in versions {
        runs.push((index, bug, Run::new(trial, &planted, stage, bug)?));
    }
    runs.sort_by_key(|(index, ..)| *index);

    // Index 0 is the correct component.
    let mut found = String::new();
    for (index, bug, run) in runs {
        match (index, run.line("failed: ")) {
            (0, None) => {}
            (0, Some(reason)) => return Err(run.failure("your property passes", reason, bug)),
            (_, None) => return Err(run.failure("your property fails", "it passes", bug)),
            (_, Some(reason)) => {
                let input = reason.rsplit("minimal failing input: ").next();
                let input = input.unwrap_or(reason);
                let rest = if input.chars().count() > 80 {
                    " ..."
                } else {
                    ""
                };
                found += &format!("\n{:9}{:16}{input:.80}{rest}", "", bug.name);
            }
        }
    }
    Ok(Some(found))
}

fn shrinking(trial: &Trial) -> StageResult {
    let run = Run::new(trial, &build(trial)?, "shrinking", &SHRINKING)?;
    let found = run.line("counterexample: ");
    let length = found.and_then(|text| text.split(' ').next()?.parse().ok());
    if length.is_some_and(|length: usize| length <= MAX_LENGTH) {
        return Ok(found.map(String::from));
    }

    let expected =
        format!("`counterexample` returns at most {MAX_LENGTH} operations that show the bug");
    let got = found.or(run.line("failed: "));
    let got = got.unwrap_or("no operations that show the bug");
    Err(run.failure(&expected, &format!("{got:.300}"), &SHRINKING))
}

/// Builds `planted.rs` in the learner's directory `target`. Returns the path of the program.
fn build(trial: &Trial) -> StageResult<PathBuf> {
    let mut repository = PathBuf::from(trial.program.command().get_program());
    if !repository.ends_with("Cargo.toml") || !repository.pop() {
        let advice = "this lesson needs its starter; run `lesson new DIR --from properties`";
        return Err(Stop::CannotTest(advice.into()));
    }

    let package = repository.join("target/planted");
    fs::create_dir_all(&package)?;
    fs::write(package.join("Cargo.toml"), MANIFEST)?;
    fs::copy(repository.join("Cargo.lock"), package.join("Cargo.lock"))?;
    let path = package.join("planted.rs");
    let source = include_str!("planted.rs");
    // Cargo would compile the file again after each write.
    if !fs::read_to_string(&path).is_ok_and(|old| old == source) {
        fs::write(path, source)?;
    }

    let mut cargo = trial.program.with_environment(Command::new("cargo"));
    cargo.args(["build", "--quiet", "--offline", "--target-dir", "target"]);
    cargo.args(["--manifest-path", "target/planted/Cargo.toml"]);
    let output = Process::run(cargo.current_dir(&repository), BUILD_LIMIT)?;
    if output.status != Status::Code(0) {
        return Err(Stop::CannotTest(format!(
            "our components do not compile with your library; restore lib.rs and the signatures of the public functions{}",
            last_lines(&output.stderr, 20, "")
        )));
    }
    Ok(repository.join("target/debug/planted"))
}

/// One run of a property, with one version of the component.
struct Run {
    command: String,
    stdout: String,
}

impl Run {
    fn new(trial: &Trial, planted: &Path, stage: &str, bug: &Bug) -> StageResult<Self> {
        let (name, mut sender) = io::pipe()?;
        writeln!(sender, "{}", bug.name)?;
        drop(sender);

        let mut command = trial.program.with_environment(Command::new(planted));
        let variables = ENVIRONMENT
            .split(' ')
            .filter_map(|entry| entry.split_once('='));
        command.arg(stage).envs(variables);
        command.current_dir(&trial.directory);
        let output = Process::run_with_input(command.stdin(name), RUN_LIMIT)?;

        let planted = quote(&planted.to_string_lossy());
        let run = Self {
            command: format!("echo {} | {ENVIRONMENT} {planted} {stage}", bug.name),
            stdout: output.stdout,
        };
        if output.status != Status::Code(0) {
            let got = format!("{}{}", output.status, last_lines(&output.stderr, 6, ""));
            return Err(run.failure("your property returns or panics", &got, &NO_RESULT));
        }
        Ok(run)
    }

    /// Returns the rest of the last line of the output that begins with `prefix`.
    fn line(&self, prefix: &str) -> Option<&str> {
        let mut lines = self.stdout.lines().rev();
        lines.find_map(|line| line.strip_prefix(prefix))
    }

    fn failure(&self, expected: &str, got: &str, bug: &Bug) -> Stop {
        Stop::from(Failure {
            timeline: Vec::new(),
            commands: vec![self.command.clone()],
            expected: expected.into(),
            got: got.into(),
            why: bug.why.into(),
            hint: bug.hint,
        })
    }
}
