//! Checks that the stages do not depend on the choices of our solutions, such as their timeouts.
//!
//! One version of a solution has the low end of all choices, and another the high end. Both must
//! pass, and each bug must still fail when it is planted into them.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use lesson::{Lesson, Series, course, lessons, run};

use crate::bugs::{Bug, Bugs, Choice, bugs};
use crate::solutions::{Version, build, create, for_each_lesson, is_thorough};

/// An end of the range of a choice.
#[derive(Clone, Copy, Debug)]
pub(crate) enum End {
    Low,
    High,
}

impl End {
    /// Moves the program in `directory` to this end of each choice. A choice has no effect if a bug
    /// or a later lesson has replaced its text.
    pub(crate) fn apply(self, lesson: &'static Lesson, language: &str, directory: &Path) {
        for choice in choices(lesson) {
            let path = directory.join(&choice.file);
            if choice.language.as_deref() == Some(language)
                && let Some(new) = self.text(&choice)
                && let Ok(source) = fs::read_to_string(&path)
            {
                fs::write(path, source.replace(&choice.old, new)).unwrap();
            }
        }
    }

    fn text(self, choice: &Choice) -> Option<&str> {
        match self {
            Self::Low => choice.low.as_deref(),
            Self::High => choice.high.as_deref(),
        }
    }
}

/// Returns the choices of `lesson` and of the earlier lessons of its program, with their languages.
fn choices(lesson: &'static Lesson) -> Vec<Choice> {
    let files = lesson.with_earlier().into_iter().map(bugs);
    let with_language = |file: Bugs| {
        file.choice.into_iter().map(move |choice| Choice {
            language: choice.language.or(Some(file.language.clone())),
            ..choice
        })
    };
    files.flat_map(with_language).collect()
}

/// Returns the reports of the stages that reject the correct program.
fn rejections(lesson: &'static Lesson, language: &str, end: End) -> Vec<String> {
    let (directory, program) = build(lesson, language, Version::AtEnd(end, None));
    let rejection = |stage| {
        let report = run::stage(lesson, stage, &program, &directory.path().join(".lesson"));
        let text = format!("{end:?}, {language}: stage {}: {report}", stage.name);
        report.outcome.is_err().then_some(text)
    };
    let stages = lesson.stages_in(language);
    stages.into_iter().filter_map(rejection).collect()
}

/// Returns true if the bug fails at its stage, or at an earlier one.
fn is_caught(lesson: &'static Lesson, language: &str, end: End, bug: &Bug) -> bool {
    let (directory, program) = build(lesson, language, Version::AtEnd(end, Some(bug)));
    let stages = lesson.stages.iter().rev();
    stages
        .skip_while(|stage| stage.name != bug.stage)
        .map(|stage| run::stage(lesson, stage, &program, &directory.path().join(".lesson")))
        .any(|report| report.failure().is_some())
}

/// Returns the wrong verdicts of the stages at one end of the choices.
fn wrong_verdicts(lesson: &'static Lesson, end: End) -> Vec<String> {
    let file = bugs(lesson);
    let solution = course::path("solutions").unwrap().join(lesson.name);
    let mut choices = choices(lesson);
    choices.retain(|choice| end.text(choice).is_some());
    let mut languages = BTreeSet::from_iter(choices.into_iter().filter_map(|it| it.language));
    languages.retain(|language| solution.join(language).exists());

    let mut verdicts = Vec::new();
    for language in &languages {
        verdicts.extend(rejections(lesson, language, end));
    }
    for bug in &file.bug {
        let language = bug.language.as_ref().unwrap_or(&file.language);
        if languages.contains(language) && !is_caught(lesson, language, end, bug) {
            let Bug {
                stage, old, new, ..
            } = bug;
            verdicts.push(format!("{end:?}: stage {stage} misses {old:?} -> {new:?}"));
        }
    }
    verdicts
}

/// Checks that the solution has the text of each of the lesson's own choices exactly once.
fn assert_choices_fit(lesson: &'static Lesson) {
    let file = bugs(lesson);
    for choice in &file.choice {
        let repository = tempfile::tempdir().unwrap();
        let language = choice.language.as_ref().unwrap_or(&file.language);
        let directory = create(repository.path(), lesson, language, Version::Solution);

        let source = fs::read_to_string(directory.join(&choice.file)).unwrap();
        let old = &choice.old;
        assert_eq!(source.matches(old).count(), 1, "{}: {old}", lesson.name);
    }
}

#[test]
fn each_choice_fits_the_solution() {
    lessons::all().for_each(assert_choices_fit);
}

#[test]
#[ignore = "slow"]
fn stages_judge_both_ends_of_each_choice() {
    for_each_lesson(|lesson| {
        assert_choices_fit(lesson);
        if is_thorough() {
            let ends = [End::Low, End::High];
            let verdicts = ends.map(|end| wrong_verdicts(lesson, end)).concat();
            let name = lesson.name;
            assert!(verdicts.is_empty(), "{name}:\n{}", verdicts.join("\n"));
        }
    });
}
