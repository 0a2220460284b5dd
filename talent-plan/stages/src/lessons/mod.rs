//! The lessons that lead to a replicated key-value store, with their stages.

mod cluster;
mod command_line;
mod library;
mod ownership;
mod percolator;
mod raft;
pub mod server;

use crate::viewer::Run;
use crate::{Stage, StageResult, Stop, Trial};

/// A page of the course with stages.
pub struct Lesson {
    /// The name on the command line, such as `2` or `2a`. It is also the name of its directory in
    /// `solutions`.
    pub name: &'static str,
    /// The title of the page.
    pub title: &'static str,
    /// The file name of the page.
    pub page: &'static str,
    /// The name of its directory in `starters` and in a portfolio. In the lessons of one series,
    /// the learner extends the same program.
    pub series: &'static str,
    /// The stages, in the order in which a learner passes them.
    pub stages: &'static [Stage],
}

/// The lessons of each module, in the order of the course.
const GROUPS: &[&[Lesson]] = &[
    // Exercises in Rust
    ownership::LESSONS,
    // Milestones 1 and 2
    command_line::LESSONS,
    // Milestones 3 to 6, Bitcask and metrics
    server::LESSONS,
    // Raft
    raft::LESSONS,
    // Percolator
    percolator::LESSONS,
    // The store, Raft and Percolator together
    cluster::LESSONS,
];

/// Returns the lessons of this crate, in the order of the course.
pub fn all() -> impl Iterator<Item = &'static Lesson> {
    GROUPS.iter().copied().flatten()
}

/// Returns the lesson of this crate with this name.
pub fn find(name: &str) -> Option<&'static Lesson> {
    all().find(|lesson| lesson.name == name)
}

/// One simulated run, for a reader.
pub struct Story {
    /// The events that changed something, one in each line.
    pub lines: Vec<String>,
    /// A self-contained web page that steps through the run.
    pub page: String,
    /// The result of the run.
    pub outcome: StageResult<()>,
}

impl Story {
    fn new(lines: Vec<String>, run: Run, outcome: StageResult<()>) -> Self {
        let failure = match &outcome {
            Err(Stop::Failed(failure)) => Some(&**failure),
            _ => None,
        };

        Self {
            lines,
            page: run.page(failure),
            outcome,
        }
    }
}

/// Runs a typical scenario of `lesson`. Returns `None` if the lesson has no simulator.
pub fn story(lesson: &Lesson, trial: &Trial, seed: u64) -> Option<Story> {
    match lesson.series {
        "percolator" => Some(percolator::story(trial, seed)),
        _ => raft::story(lesson, trial, seed),
    }
}

impl Lesson {
    /// Returns false if a learner who writes in `language` skips this lesson, because it uses the
    /// earlier programs as Rust crates.
    pub fn allows(&self, language: &str) -> bool {
        language == "rust"
            || !matches!(
                self.name,
                "library" | "bitcask" | "cluster" | "transactions"
            )
    }

    /// Returns the stages for a program in `language`. Some of them call a Rust crate.
    pub fn stages_in(&self, language: &str) -> Vec<&'static Stage> {
        let needs_rust = |stage: &Stage| {
            library::in_rust::STAGES.iter().any(|(lesson, stages)| {
                *lesson == self.name && stages.iter().any(|it| it.name == stage.name)
            })
        };
        let stages = self.stages.iter();
        Vec::from_iter(stages.filter(|stage| language == "rust" || !needs_rust(stage)))
    }

    /// Returns the stage with this name. The error lists all names.
    pub fn stage(&self, name: &str) -> Result<&'static Stage, String> {
        self.stages
            .iter()
            .find(|stage| stage.name == name)
            .ok_or_else(|| {
                let names: Vec<_> = self.stages.iter().map(|stage| stage.name).collect();
                format!(
                    "lesson {} has no stage `{name}`; use one of {}, or choose another lesson with --lesson",
                    self.name,
                    names.join(", ")
                )
            })
    }
}
