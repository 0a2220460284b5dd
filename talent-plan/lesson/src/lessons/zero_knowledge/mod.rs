//! The lessons on circuits. The learner writes a circuit in Circom or with arkworks, and the stages
//! attack it.

mod audit;
mod budget;
mod capstone;
mod circuit;
mod forge;
mod login;
mod membership;
mod mixer;
mod password;
mod rollup;
mod stages;
mod statement;
mod token;
mod vote;

use crate::Lesson;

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

#[cfg(test)]
mod tests {
    use std::path::Path;

    use serde_json::Value;

    use super::*;
    use crate::{Hint, course};

    const STATEMENTS: [statement::Statement; 9] = [
        password::STATEMENT,
        membership::STATEMENT,
        mixer::STATEMENT,
        vote::STATEMENT,
        budget::STATEMENT,
        token::STATEMENT,
        rollup::STATEMENT,
        login::STATEMENT,
        audit::STATEMENT,
    ];

    #[test]
    fn honest_examples_are_true_and_attacks_are_false() {
        for statement in STATEMENTS {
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
        // The last statement is that of `audit`, which has no example.
        for (lesson, statement) in LESSONS.iter().zip(&STATEMENTS[..8]) {
            for language in ["rust", "circom"] {
                let files = course::files(lesson, &[], language).unwrap();
                let input: Value = files[Path::new("input.json")].parse().unwrap();
                assert_eq!(input, statement.ordinary().to_json(), "{}", lesson.name);
            }
        }
    }

    #[test]
    fn hints_point_to_code_in_both_languages() {
        for statement in STATEMENTS {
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
