//! Tests the programs that learners write for the course, in any language.
//!
//! A [`Lesson`] is a list of [`Stage`]s. A stage starts the learner's [`Program`], and tests it as
//! a black box. If the program is wrong, the stage returns a [`Failure`] with commands that
//! reproduce the mistake without this tool.
//!
//! This crate has the lessons on the key-value store, whose stages also test our own milestones.
//! The others are in the crate `lesson`, so that testing a milestone compiles no cryptography.

pub mod course;
mod hint;
mod json_lines;
pub mod lessons;
pub mod process;
pub mod run;
mod stage;
mod strace;
pub mod tools;
mod viewer;

pub use hint::Hint;
pub use json_lines::JsonLines;
pub use lessons::Lesson;
pub use process::{Output, Process, Program, Status, quote, start_cleaner};
pub use stage::{Failure, Rule, Stage, StageResult, Stop, Trial};

/// An error of this tool or of its use. The message says what to do.
pub type Error = Box<dyn std::error::Error + Send + Sync>;
