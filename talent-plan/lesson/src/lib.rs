//! Tests the programs that learners write for the course, in any language.
//!
//! A [`Lesson`] is a list of [`Stage`]s. A stage starts the learner's [`Program`], and judges only
//! what it can see from outside. If the program is wrong, the stage returns a [`Failure`] with
//! commands that show the mistake without this tool.
//!
//! The files for learners are in the directories `starters`, `solutions` and `portfolios` of the
//! course.

mod anvil;
pub mod course;
mod diagram;
mod hint;
mod json_lines;
pub mod lessons;
pub mod portfolio;
mod process;
pub mod project;
pub mod run;
mod stage;
mod strace;
pub mod tools;

pub use hint::Hint;
pub use json_lines::JsonLines;
pub use lessons::Lesson;
pub use process::{Output, Process, Program, Status, quote, start_cleaner};
use stage::Rule;
pub use stage::{Failure, Stage, StageResult, Stop, Trial};

/// An error of this tool or of its use. The message says what to do.
pub type Error = Box<dyn std::error::Error + Send + Sync>;
