//! Anonymous membership, and the Merkle path that later lessons use too.

use constraints::{Element, poseidon};

use super::stages::{audit, binds, enforces, inputs};
use super::statement::{Code, Example, Rule, Statement, large};
use crate::{Lesson, Stage};

pub(super) const LESSON: Lesson = Lesson {
    name: "membership",
    title: "Zero knowledge: anonymous membership",
    page: "zk-merkle.md",
    series: "membership",
    stages: &[
        Stage {
            name: "inputs",
            title: "public and private inputs",
            run: |trial| inputs(trial, STATEMENT),
        },
        Stage {
            name: "path",
            title: "only members have a path to the root",
            run: |trial| enforces(trial, STATEMENT, &[&PATH]),
        },
        Stage {
            name: "bits",
            title: "each position bit is 0 or 1",
            run: |trial| enforces(trial, STATEMENT, &[&BITS]),
        },
        Stage {
            name: "nullifier",
            title: "a member has one nullifier in each scope",
            run: |trial| enforces(trial, STATEMENT, &[&NULLIFIER]),
        },
        Stage {
            name: "message",
            title: "a proof is valid for one message",
            run: |trial| binds(trial, STATEMENT, "message", &MESSAGE),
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
    declare_member(example);
    example.public("message", large(2));
    example.require(&MESSAGE, true);
}

/// Declares a member's secret, path and nullifier.
pub(super) fn declare_member(example: &mut Example) {
    let secret = example.private("secret", large(1));
    declare_path(example, poseidon(&[secret]), &PATH);
    declare_nullifier(example, secret);
}

/// Declares `siblings`, `bits` and `root`, for a tree with eight leaves.
pub(super) fn declare_path(example: &mut Example, leaf: Element, rule: &'static Rule) {
    let siblings = example.private_array("siblings", [10, 11, 12].map(large));
    let bits = example.private_array("bits", [1, 0, 0]);
    example.require(&BITS, bits.iter().all(|bit| bit.fits(1)));
    example.result("root", root(leaf, &siblings, &bits), rule);
}

/// Declares `scope` and `nullifier`.
pub(super) fn declare_nullifier(example: &mut Example, secret: Element) {
    let scope = example.public("scope", 7);
    example.result("nullifier", poseidon(&[secret, scope]), &NULLIFIER);
}

/// Returns the root as a circuit computes it, even if the bits are not 0 or 1.
pub(super) fn root(leaf: Element, siblings: &[Element], bits: &[Element]) -> Element {
    siblings
        .iter()
        .zip(bits)
        .fold(leaf, |node, (&sibling, &bit)| {
            // The left child is `node` for the bit 0, and `sibling` for the bit 1.
            let left = node + bit * (sibling - node);
            poseidon(&[left, node + sibling - left])
        })
}

const MAIN: Code = Code {
    circom: ("membership/circom/circuit.circom", "template Membership("),
    rust: ("membership/rust/src/main.rs", "fn membership("),
};

const PARENT: Code = Code {
    circom: ("membership/circom/merkle.circom", "template Parent("),
    rust: ("membership/rust/src/merkle.rs", "fn parent("),
};

pub(super) const PATH: Rule = Rule {
    formula: "the leaf is Poseidon(secret), and each parent is Poseidon(left, right).\nA node is the left child if its bit is 0. The last parent must be `root`.",
    danger: "Otherwise a person who is not a member is accepted.",
    honest: &[
        ("Ben has the last leaf.", &[("bits[1]", 1), ("bits[2]", 1)]),
        (
            "Cleo has the third leaf.",
            &[("bits[0]", 0), ("bits[1]", 1)],
        ),
    ],
    attacks: &[],
    question: "A circuit has no `if` for its values. Which formula gives `node` if the bit is 0, and `sibling` if it is 1?",
    idea: "The left child is `node + bit * (sibling - node)`. The right child is the sum of both, minus the left child. Hash them at each level, beginning with level 0, and compare the last hash with the root.",
    code: PARENT,
};

pub(super) const BITS: Rule = Rule {
    formula: "each element of `bits` must be 0 or 1.",
    danger: "Otherwise an attacker can reach the root from a leaf that is not in the tree.",
    honest: &[(
        "Dan has the first leaf, and an empty leaf beside it.",
        &[("bits[0]", 0), ("siblings[0]", 0)],
    )],
    attacks: &[
        ("Eve uses 19 as the bit of level 0.", &[("bits[0]", 19)]),
        ("Eve uses -1 as the bit of level 1.", &[("bits[1]", -1)]),
        ("Eve uses 2 as the bit of level 2.", &[("bits[2]", 2)]),
    ],
    question: "An input can be any number. Which equation holds only for 0 and 1?",
    idea: "Require that `bit * (bit - 1)` is 0 at every level.",
    code: PARENT,
};

pub(super) const NULLIFIER: Rule = Rule {
    formula: "`nullifier` must be Poseidon(secret, scope).",
    danger: "Otherwise one person can act as any number of persons in one scope.",
    honest: &[(
        "The scope is 0, and the secret is the largest number.",
        &[("scope", 0), ("secret", -1)],
    )],
    attacks: &[],
    question: "The verifier recognises a nullifier that it has seen. What stops a member from choosing a new one?",
    idea: "Hash the secret of the leaf and the scope, and require that the result is equal to the nullifier.",
    code: MAIN,
};

const MESSAGE: Rule = Rule {
    formula: "`message` can be any number.",
    danger: "With such a key, an attacker can attach a copied proof to another message.",
    honest: &[
        ("The message is 0.", &[("message", 0)]),
        ("The message is the largest number.", &[("message", -1)]),
    ],
    attacks: &[],
    question: "How did you bind the proof of a login to its context?",
    idea: "Multiply the message by itself. In Circom, assign the product to a new signal with `<==`.",
    code: MAIN,
};
