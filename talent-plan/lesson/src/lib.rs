//! The course as a whole: all [lessons], and the learner's projects and portfolios.
//!
//! The crate [`stages`] runs a learner's program, and has the lessons on the key-value store. The
//! files for learners are in the directories `starters`, `solutions` and `portfolios` of the
//! course.

mod anvil;
mod edition;
pub mod lessons;
pub mod portfolio;
pub mod project;
pub mod readme;

pub use lessons::Series;
pub use stages::{
    Error, Failure, Hint, JsonLines, Lesson, Output, Process, Program, Stage, StageResult, Status,
    Stop, Trial, course, quote, run, start_cleaner, tools,
};
use stages::{Rule, process};
