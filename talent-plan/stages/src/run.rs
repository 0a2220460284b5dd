//! Runs stages, and formats their results.

use std::fmt;
use std::fs;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use crate::{Failure, Lesson, Program, Stage, StageResult, Stop, Trial, lessons, quote};

/// The result of one stage.
pub struct Report {
    /// The result that the stage returned.
    pub outcome: StageResult,
    /// The directory with the files of a failure.
    directory: PathBuf,
}

/// Runs one stage. If it fails, its files stay in a subdirectory of `failures`.
pub fn stage(lesson: &Lesson, stage: &Stage, program: &Program, failures: &Path) -> Report {
    stage_with_seeds(lesson, stage, program, failures, None)
}

/// Like [`stage`], but a stage with random inputs tries at least this number of `seeds`.
pub fn stage_with_seeds(
    lesson: &Lesson,
    stage: &Stage,
    program: &Program,
    failures: &Path,
    seeds: Option<u64>,
) -> Report {
    let directory = failures.join(format!("{}-{}", lesson.name, stage.name));
    // The directory may not exist. A symbolic link is removed, not followed.
    let _ = fs::remove_dir_all(&directory);
    let trial = Trial {
        program: program.marked(&directory),
        directory: directory.clone(),
        seeds,
    };

    let created = fs::create_dir_all(&directory).map_err(Stop::from);
    let mut outcome = created.and_then(|()| (stage.run)(&trial));
    if let Err(Stop::Failed(failure)) = &mut outcome {
        failure.timeline.iter_mut().for_each(shorten_lines);
        shorten_lines(&mut failure.got);
    }

    trial.program.kill_all();
    if !matches!(outcome, Err(Stop::Failed(_))) {
        let _ = fs::remove_dir_all(&directory);
    }
    Report { outcome, directory }
}

/// Cuts off each line of `text` after 1000 characters. It may contain the output of the learner's
/// program.
fn shorten_lines(text: &mut String) {
    *text = Vec::from_iter(text.lines().map(|line| format!("{line:.1000}"))).join("\n");
}

/// The stages of milestones 1 to 5 that need strace or redis-cli, by lesson.
const EXTERNAL_STAGES: &[(&str, &[&str])] = &[
    ("2", &["killed", "power", "torn-write", "file-names"]),
    ("3", &["redis-cli"]),
    (
        "5",
        &[
            "sync-before-reply",
            "shared-syncs",
            "one-batch",
            "durable-reads",
            "blocking",
        ],
    ),
];

/// A selection of the stages of a milestone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tier {
    /// The stages that need no other program.
    SelfContained,
    /// The stages that need strace or redis-cli.
    External,
}

impl Tier {
    fn of(lesson: &Lesson, stage: &Stage) -> Self {
        let is_external = EXTERNAL_STAGES
            .iter()
            .any(|(name, stages)| *name == lesson.name && stages.contains(&stage.name));
        if is_external {
            Self::External
        } else {
            Self::SelfContained
        }
    }
}

/// Checks that the program `words` passes one `tier` of the lesson `name`. This function is for the
/// tests of other crates.
///
/// # Panics
///
/// Panics with the report of the first stage that does not pass.
pub fn assert_passes(name: &str, tier: Tier, words: &[&str]) {
    let lesson = lessons::find(name).expect("the lesson exists");
    let program = Program::new(words, Path::new(".")).expect("there is a program");

    // The program is only a binary, whose language is unknown.
    for stage in lesson.stages_in("") {
        if Tier::of(lesson, stage) == tier {
            assert_passes_stage(lesson, stage, &program);
        }
    }
}

/// Like [`assert_passes`], but for one stage.
pub fn assert_passes_stage(lesson: &Lesson, tested: &Stage, program: &Program) {
    let failures = tempfile::tempdir().expect("a temporary directory");
    let report = stage(lesson, tested, program, failures.path());
    if report.outcome.is_err() {
        let _ = failures.keep();
        panic!("stage {} of lesson {}: {report}", tested.name, lesson.name);
    }
}

impl Report {
    /// Returns the failure, if the program is wrong.
    pub fn failure(&self) -> Option<&Failure> {
        match &self.outcome {
            Err(Stop::Failed(failure)) => Some(failure),
            _ => None,
        }
    }

    /// Returns the shell commands that show the failure. They work in every directory, and return
    /// to it.
    pub fn commands(&self) -> Vec<String> {
        let Some(failure) = self.failure() else {
            return Vec::new();
        };
        let enter = format!("cd {}", quote(&self.directory.to_string_lossy()));
        [&[enter], &failure.commands[..], &["cd -".to_owned()]].concat()
    }

    /// Returns the report for `--json`.
    pub fn to_json(&self, lesson: &Lesson, stage: &Stage) -> Value {
        let mut value = match &self.outcome {
            Ok(remark) => json!({"result": "ok", "remark": remark}),
            Err(Stop::CannotTest(reason) | Stop::NotInstalled(reason)) => {
                json!({"result": "not tested", "why": reason})
            }
            Err(Stop::Failed(failure)) => json!({
                "result": "failed",
                "timeline": failure.timeline,
                "commands": self.commands(),
                "expected": failure.expected,
                "got": failure.got,
                "why": failure.why,
            }),
        };

        value["lesson"] = lesson.name.into();
        value["stage"] = stage.name.into();
        value
    }
}

impl fmt::Display for Report {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let field = |name: &str, text: &str| {
            format!(
                "\n      {name:10}{}",
                text.replace('\n', "\n                ")
            )
        };

        match &self.outcome {
            Ok(None) => write!(formatter, "ok"),
            Ok(Some(remark)) => write!(formatter, "ok  {remark}"),
            Err(Stop::CannotTest(reason) | Stop::NotInstalled(reason)) => {
                write!(formatter, "NOT TESTED{}", field("why", reason))
            }
            Err(Stop::Failed(failure)) => {
                write!(formatter, "FAILED")?;
                for line in &failure.timeline {
                    write!(formatter, "\n      {line}")?;
                }
                for command in self.commands() {
                    write!(formatter, "\n      $ {command}")?;
                }
                formatter.write_str(&field("expected", &failure.expected))?;
                formatter.write_str(&field("got", &failure.got))?;
                formatter.write_str(&field("why", &failure.why))
            }
        }
    }
}
