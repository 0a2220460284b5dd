//! The withdrawal of a mixer.

use constraints::{Element, poseidon};

use super::circuit::Circuit;
use super::membership::{BITS, declare_path};
use super::password::{CONTEXT, declare_context};
use super::stages::{audit, binds, enforces, inputs};
use super::statement::{Code, Example, Rule, Statement, large};
use crate::{Lesson, Stage, StageResult, Trial};

pub(super) const LESSON: Lesson = Lesson {
    name: "mixer",
    title: "Zero knowledge: a mixer",
    page: "zk-mixer.md",
    series: "mixer",
    stages: &[
        Stage {
            name: "inputs",
            title: "public and private inputs",
            run: |trial| inputs(trial, form(trial)?.statement),
        },
        Stage {
            name: "deposit",
            title: "only a deposited note can be withdrawn",
            run: |trial| {
                let form = form(trial)?;
                enforces(trial, form.statement, &[&DEPOSIT, form.position])
            },
        },
        Stage {
            name: "nullifier",
            title: "a note has one nullifier hash",
            run: |trial| enforces(trial, form(trial)?.statement, &[&NULLIFIER_HASH]),
        },
        Stage {
            name: "recipient",
            title: "a proof is valid for one recipient",
            run: |trial| binds(trial, form(trial)?.statement, "context", &CONTEXT),
        },
        Stage {
            name: "audit",
            title: "a forged witness is rejected",
            run: |trial| audit(trial, form(trial)?.statement),
        },
    ],
};

pub(super) const STATEMENT: Statement = Statement {
    declare,
    code: MAIN,
};

fn declare(example: &mut Example) {
    let leaf = declare_note(example);
    declare_path(example, leaf, &DEPOSIT);
}

/// A version of the task.
struct Form {
    statement: Statement,
    /// The rule for the position in the tree.
    position: &'static Rule,
}

/// Returns the form of the learner's circuit: that of the page, or that of
/// `zk-projects/mixer-circom`.
fn form(trial: &Trial) -> StageResult<Form> {
    // Only the large tree has this input: the last sibling of its last level.
    if !Circuit::open(trial)?.wires.contains_key("path[9][2]") {
        return Ok(Form {
            statement: STATEMENT,
            position: &BITS,
        });
    }

    let statement = Statement {
        declare: declare_large_tree,
        ..STATEMENT
    };
    Ok(Form {
        statement,
        position: &POSITION,
    })
}

/// Declares all inputs that are not about the tree, and returns the leaf.
fn declare_note(example: &mut Example) -> Element {
    let nullifier = example.private("nullifier", large(3));
    let secret = example.private("secret", large(1));
    example.result("nullifier_hash", poseidon(&[nullifier]), &NULLIFIER_HASH);
    declare_context(example);
    poseidon(&[nullifier, secret])
}

/// Declares a tree with ten levels, and four children in each node.
fn declare_large_tree(example: &mut Example) {
    let mut node = declare_note(example);
    let position = example.private("position", 111_025);
    example.require(&POSITION, position.fits(20));

    for level in 0..10 {
        let siblings = [10, 20, 30].map(|seed| large(seed + level));
        let mut children = example
            .private_array(&format!("path[{level}]"), siblings)
            .to_vec();
        // Two bits of the position choose among the four children.
        children.insert((position.low() >> (2 * level)) as usize % 4, node);
        node = poseidon(&children);
    }
    example.result("root", node, &DEPOSIT);
}

const MAIN: Code = Code {
    circom: ("mixer/circom/circuit.circom", "template Withdraw("),
    rust: ("mixer/rust/src/main.rs", "fn withdraw("),
};

const DEPOSIT: Rule = Rule {
    formula: "the leaf is Poseidon(nullifier, secret), and its path must lead to `root`.",
    danger: "Otherwise an attacker can withdraw money without a deposit.",
    honest: &[("Ben's secret is 0.", &[("secret", 0)])],
    attacks: &[],
    question: "What does a user publish with a deposit, and where does the contract store it?",
    idea: "Hash both numbers of the note. Use the result as the leaf of the path from the membership lesson, and compare the last hash with the root.",
    code: MAIN,
};

const NULLIFIER_HASH: Rule = Rule {
    formula: "`nullifier_hash` must be Poseidon(nullifier).",
    danger: "Otherwise a user can withdraw one note many times, with a new hash each time.",
    honest: &[("Cleo's nullifier is 0.", &[("nullifier", 0)])],
    attacks: &[],
    question: "The contract refuses a nullifier hash that it has stored. What stops a user from sending another one for the same note?",
    idea: "Hash the same `nullifier` that is in the leaf, and require that the result is equal to `nullifier_hash`.",
    code: MAIN,
};

const POSITION: Rule = Rule {
    formula: "`position` must be below 2^20.",
    honest: &[("Dan has the last leaf.", &[("position", (1 << 20) - 1)])],
    attacks: &[("Eve uses the position 2^20.", &[("position", 1 << 20)])],
    ..BITS
};
