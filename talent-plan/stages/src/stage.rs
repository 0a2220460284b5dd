//! The input and the result of a stage.

use std::ops::RangeInclusive;
use std::path::PathBuf;

use serde::Serialize;

use crate::{Hint, Program};

/// One test of a lesson.
pub struct Stage {
    /// The name for `--stage`. It is unique in the lesson.
    pub name: &'static str,
    /// The subject of the stage, in at most 48 characters.
    pub title: &'static str,
    /// Runs the stage.
    pub run: fn(&Trial) -> StageResult,
}

/// One run of a stage.
pub struct Trial {
    /// The learner's program.
    pub program: Program,
    /// An empty directory with an absolute path. It is kept if the stage fails, so the commands of
    /// the failure can use its files.
    pub directory: PathBuf,
    /// The number from `--seeds`.
    pub seeds: Option<u64>,
}

impl Trial {
    /// Returns the seeds of a stage with random inputs: the `usual` number, or more if the learner
    /// asks for them.
    pub fn seeds(&self, usual: u64) -> RangeInclusive<u64> {
        1..=usual.max(self.seeds.unwrap_or(0))
    }
}

/// The result of a stage. A stage that passes may return a remark, such as a measured time.
pub type StageResult<T = Option<String>> = Result<T, Stop>;

/// The reason why a stage did not pass.
#[derive(Debug)]
pub enum Stop {
    /// The program is wrong.
    Failed(Box<Failure>),
    /// The stage cannot judge the program, for example because it uses memory-mapped files. The
    /// text says what to do.
    CannotTest(String),
    /// The stage needs a tool such as `strace`, which is missing or does not work. The text says
    /// how to install it.
    NotInstalled(String),
}

/// A rule that a program must follow, and the help if it does not.
pub struct Rule {
    /// The rule, for the field `why` of a failure.
    pub why: &'static str,
    /// The help for a program that breaks it.
    pub hint: Hint,
}

/// A mistake of the learner's program.
#[derive(Debug, Serialize)]
pub struct Failure {
    /// The events before the mistake, one in each line. It may be empty.
    pub timeline: Vec<String>,
    /// Shell commands that show the mistake without this tool. They start in the directory of the
    /// [`Trial`].
    pub commands: Vec<String>,
    /// The behaviour of a correct program.
    pub expected: String,
    /// The behaviour of this program.
    pub got: String,
    /// The rule that the program broke.
    pub why: String,
    /// The help for this mistake.
    pub hint: Hint,
}

impl From<Failure> for Stop {
    fn from(failure: Failure) -> Self {
        Self::Failed(Box::new(failure))
    }
}

impl From<std::io::Error> for Stop {
    fn from(error: std::io::Error) -> Self {
        Self::CannotTest(error.to_string())
    }
}
