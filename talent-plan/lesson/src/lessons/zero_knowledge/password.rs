//! A login without sending the password.

use constraints::poseidon;

use super::stages::{audit, binds, enforces, inputs};
use super::statement::{Code, Example, Rule, Statement, large};
use crate::{Lesson, Stage};

pub(super) const LESSON: Lesson = Lesson {
    name: "password",
    title: "Zero knowledge: log in without sending the password",
    page: "zk-password.md",
    series: "password",
    stages: &[
        Stage {
            name: "inputs",
            title: "public and private inputs",
            run: |trial| inputs(trial, STATEMENT),
        },
        Stage {
            name: "commitment",
            title: "a wrong password is rejected",
            run: |trial| enforces(trial, STATEMENT, &[&COMMITMENT]),
        },
        Stage {
            name: "context",
            title: "a proof is valid for one login",
            run: |trial| binds(trial, STATEMENT, "context", &CONTEXT),
        },
        Stage {
            name: "audit",
            title: "a forged witness is rejected",
            run: |trial| audit(trial, STATEMENT),
        },
    ],
};

pub(super) const STATEMENT: Statement = Statement {
    declare,
    code: MAIN,
};

fn declare(example: &mut Example) {
    let password = example.private("password", 1234);
    let key = example.private("key", large(1));
    example.result("commitment", poseidon(&[password, key]), &COMMITMENT);
    declare_context(example);
}

/// Declares the public input `context`, which can be any number.
pub(super) fn declare_context(example: &mut Example) {
    example.public("context", large(2));
    example.require(&CONTEXT, true);
}

const MAIN: Code = Code {
    circom: ("password/circom/circuit.circom", "template Login("),
    rust: ("password/rust/src/main.rs", "fn login("),
};

const COMMITMENT: Rule = Rule {
    formula: "`commitment` must be Poseidon(password, key).",
    danger: "Otherwise an attacker can log in without the password and the key.",
    honest: &[
        (
            "Ben has the largest password, and the key 0.",
            &[("password", -1), ("key", 0)],
        ),
        ("Cleo has the password 0.", &[("password", 0)]),
    ],
    attacks: &[],
    question: "Which line of your circuit fails if the password is wrong?",
    idea: "Hash the password and the key, and require that the hash is equal to the commitment: with `===` in Circom, or with `enforce_equal` in Rust.",
    code: MAIN,
};

pub(super) const CONTEXT: Rule = Rule {
    formula: "`context` can be any number.",
    danger: "With such a key, an attacker can use a copied proof for another purpose.",
    honest: &[
        ("The context is 0.", &[("context", 0)]),
        ("The context is the largest number.", &[("context", -1)]),
    ],
    attacks: &[],
    question: "The circuit does not need to know what the context means. What is the cheapest constraint that contains it, and allows every value?",
    idea: "Multiply the context by itself. In Circom, assign the product to a new signal with `<==`.",
    code: MAIN,
};
