//! The lessons on circuits. The learner writes a circuit in Circom or with arkworks, and the stages
//! attack it.

mod audit;
mod budget;
mod capstone;
mod circuit;
mod forge;
mod input;
mod login;
mod membership;
mod mixer;
mod password;
mod rollup;
mod stages;
mod statement;
mod token;
mod vote;

pub use input::Input;
use serde_json::{Map, Value};

use self::statement::Statement;
use crate::{Error, Lesson};

pub(super) const LESSONS: &[Lesson] = &[
    password::LESSON,
    membership::LESSON,
    mixer::LESSON,
    vote::LESSON,
    budget::LESSON,
    token::LESSON,
    rollup::LESSON,
    login::LESSON,
    capstone::LESSON,
    forge::LESSON,
    audit::LESSON,
];

/// The statements of the first [`LESSONS`], in which the learner writes a circuit from scratch.
const STATEMENTS: [Statement; 8] = [
    password::STATEMENT,
    membership::STATEMENT,
    mixer::STATEMENT,
    vote::STATEMENT,
    budget::STATEMENT,
    token::STATEMENT,
    rollup::STATEMENT,
    login::STATEMENT,
];

/// Returns the input for the circuit of `lesson` that has the `chosen` values. Each other value is
/// computed from them, or else is that of the lesson's example.
///
/// # Errors
///
/// Fails if the lesson has no circuit, or if a name or a value does not fit it.
pub fn complete_input(lesson: &Lesson, chosen: &Map<String, Value>) -> Result<Input, Error> {
    let names = Vec::from_iter(LESSONS[..STATEMENTS.len()].iter().map(|it| it.name));
    let Some(position) = names.iter().position(|name| *name == lesson.name) else {
        let names = names.join(", ");
        return Err(format!(
            "lesson {} has no such input; use one of {names}",
            lesson.name
        )
        .into());
    };
    input::complete(STATEMENTS[position], chosen)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::{Hint, course};

    fn all_statements() -> impl Iterator<Item = Statement> {
        STATEMENTS.into_iter().chain([audit::STATEMENT])
    }

    #[test]
    fn honest_examples_are_true_and_attacks_are_false() {
        for statement in all_statements() {
            let ordinary = statement.ordinary();
            assert!(ordinary.broken.is_empty());
            for rule in &ordinary.rules {
                for example in statement.cases(rule.honest) {
                    assert!(example.broken.is_empty(), "{}", example.story);
                }
                for example in statement.cases(rule.attacks) {
                    assert!(example.broken == [*rule], "{}", example.story);
                }
                for (name, _) in rule.honest.iter().chain(rule.attacks).flat_map(|it| it.1) {
                    assert!(ordinary.values.iter().any(|it| it.name == *name), "{name}");
                }
            }
        }
    }

    #[test]
    fn example_inputs_of_the_starters_are_valid() {
        for (lesson, statement) in LESSONS.iter().zip(STATEMENTS) {
            for language in ["rust", "circom"] {
                let files = course::files(lesson, &[], language).unwrap();
                let input: Value = files[Path::new("input.json")].parse().unwrap();
                assert_eq!(input, statement.ordinary().to_json(), "{}", lesson.name);
            }
        }
    }

    #[test]
    fn hints_point_to_code_in_both_languages() {
        for statement in all_statements() {
            let rules = statement.ordinary().rules;
            let all = rules.iter().map(|rule| rule.code).chain([statement.code]);
            for solution in all.flat_map(|code| [code.circom, code.rust]) {
                Hint {
                    question: "",
                    idea: "",
                    solution,
                }
                .code()
                .unwrap();
            }
        }
    }
}
