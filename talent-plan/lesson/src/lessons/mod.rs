//! All lessons, with their stages.

mod go_track;
mod halo2;
mod light_client;
mod mixer_contract;
mod noir;
mod pairing;
mod properties;
mod protocols;
mod table;
mod zero_knowledge;

pub use stages::lessons::{server, story};
pub use zero_knowledge::{Input, complete_input};

use crate::Lesson;

/// The lessons that follow those of [`stages`], in the order of the course.
const GROUPS: &[&[Lesson]] = &[
    // Property tests
    properties::LESSONS,
    // A table with indexes
    table::LESSONS,
    // Zero knowledge
    zero_knowledge::LESSONS,
    mixer_contract::LESSONS,
    noir::LESSONS,
    halo2::LESSONS,
    // A light client
    light_client::LESSONS,
    // Fiat-Shamir, PLONK and FRI
    protocols::LESSONS,
    // A proof system with pairings
    pairing::LESSONS,
    // The Go track
    go_track::LESSONS,
];

/// Returns all lessons, in the order of the course.
pub fn all() -> impl Iterator<Item = &'static Lesson> {
    stages::lessons::all().chain(GROUPS.iter().copied().flatten())
}

/// Returns the lesson with this name. The error lists all names.
pub fn find(name: &str) -> Result<&'static Lesson, String> {
    let found = all().find(|lesson| lesson.name.eq_ignore_ascii_case(name));
    found.ok_or_else(|| {
        let names: Vec<_> = all().map(|lesson| lesson.name).collect();
        format!(
            "there is no lesson `{name}`; use one of {}",
            names.join(", ")
        )
    })
}

/// The position of a lesson among those that extend the same program.
pub trait Series {
    /// Returns the lessons of the same series that come before this one.
    fn earlier(&self) -> Vec<&'static Lesson>;

    /// Returns the lessons of the same series, up to and including this one.
    fn with_earlier(&'static self) -> Vec<&'static Lesson>;

    /// Returns the next lesson of the same series for a program in `language`.
    fn next(&self, language: &str) -> Option<&'static Lesson>;
}

impl Series for Lesson {
    fn earlier(&self) -> Vec<&'static Lesson> {
        of_series(self.series)
            .take_while(|other| other.name != self.name)
            .collect()
    }

    fn with_earlier(&'static self) -> Vec<&'static Lesson> {
        [self.earlier(), vec![self]].concat()
    }

    fn next(&self, language: &str) -> Option<&'static Lesson> {
        let mut later = of_series(self.series).skip(self.earlier().len() + 1);
        later.find(|lesson| lesson.allows(language))
    }
}

fn of_series(series: &str) -> impl Iterator<Item = &'static Lesson> {
    all().filter(move |lesson| lesson.series == series)
}
