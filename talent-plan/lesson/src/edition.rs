//! The order of the stages in a repository from before the second edition of the course.
//!
//! The first edition had the client, the engines, sled, the benchmark and the thread pool after
//! milestone 5. A store that has passed milestone 3 without them keeps that order. Otherwise its
//! finished lessons would begin to fail.

use crate::{Lesson, Stage, lessons};

/// The lines with which `lesson.toml` chooses the current edition.
pub(crate) const SETTING: &str = "\n# The version of the course's order of stages.\nedition = 2\n";

/// The first edition's stages of two lessons. Each has the name of the lesson that defines it.
const FIRST_ORDER: [(&str, &[(&str, &str)]); 2] = [
    (
        "library",
        &[
            ("3", "engines"),
            ("library", "torn-batch"),
            ("library", "commands"),
            ("library", "listen"),
            ("3", "client"),
            ("4", "pool"),
        ],
    ),
    (
        "bitcask",
        &[
            ("bitcask", "merge"),
            ("bitcask", "bit-rot"),
            ("3", "sled"),
            ("3", "benchmark"),
        ],
    ),
];

/// Returns the stages that `lesson` has in the first edition.
pub(crate) fn first_stages(lesson: &Lesson) -> Vec<&'static Stage> {
    let find = |(lesson, stage): &(&str, &str)| {
        let found = lessons::find(lesson).and_then(|lesson| lesson.stage(stage));
        found.expect("the order names only stages that exist")
    };

    match FIRST_ORDER.iter().find(|(name, _)| *name == lesson.name) {
        Some((_, stages)) => stages.iter().map(find).collect(),
        // Its other lessons had only the stages that accept any language.
        None => lesson.stages_in(""),
    }
}
