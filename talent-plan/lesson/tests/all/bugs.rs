//! Reads the directory `bugs`, whose files describe other versions of each lesson's solution.

use std::fs;
use std::path::Path;

use lesson::Lesson;
use serde::Deserialize;

/// The file `bugs/LESSON.toml`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Bugs {
    /// The language of the solution into which the bugs are planted.
    pub language: String,
    /// True if the lesson takes too long for CI, for example to compile its dependencies.
    #[serde(default)]
    pub slow: bool,
    pub bug: Vec<Bug>,
    #[serde(default)]
    pub choice: Vec<Choice>,
}

/// A realistic mistake: the text `old` in a file of the solution is replaced by `new`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Bug {
    /// The language of this bug, if it differs from that of the file.
    pub language: Option<String>,
    /// The first stage that fails.
    pub stage: String,
    /// True if an earlier stage can also find the bug, depending on which process wins an
    /// election.
    #[serde(default)]
    pub may_fail_earlier: bool,
    pub file: String,
    pub old: String,
    pub new: String,
    /// A text that the commands of the failure print when they are pasted into a shell. `[..]`
    /// stands for any text.
    pub shows: String,
}

/// A decision that the lesson's page leaves to the learner, such as a timeout. `low` and `high`
/// replace the text `old` with the two ends of the allowed range. An end is omitted if the
/// solution already has it.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Choice {
    /// The language of this choice, if it differs from that of the file.
    pub language: Option<String>,
    pub file: String,
    pub old: String,
    pub low: Option<String>,
    pub high: Option<String>,
}

pub(crate) fn bugs(lesson: &Lesson) -> Bugs {
    let path =
        Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/bugs/{}.toml", lesson.name));
    toml::from_str(&fs::read_to_string(path).expect("each lesson has bugs")).expect("valid bugs")
}
