//! A transfer of a shielded token: one note becomes a payment and its change.

use constraints::{Element, poseidon};

use super::membership::{BITS, declare_path};
use super::stages::{audit, enforces, inputs};
use super::statement::{Code, Example, Rule, Statement, large};
use super::vote::SPLIT;
use crate::{Lesson, Stage};

pub(super) const LESSON: Lesson = Lesson {
    name: "token",
    title: "Zero knowledge: a shielded token",
    page: "zk-token.md",
    series: "token",
    stages: &[
        Stage {
            name: "inputs",
            title: "public and private inputs",
            run: |trial| inputs(trial, STATEMENT),
        },
        Stage {
            name: "spend",
            title: "the owner spends a note once",
            run: |trial| enforces(trial, STATEMENT, &[&OWNED, &BITS, &NULLIFIER]),
        },
        Stage {
            name: "notes",
            title: "the new notes contain their amounts",
            run: |trial| enforces(trial, STATEMENT, &[&NOTES]),
        },
        Stage {
            name: "balance",
            title: "a transfer creates no tokens",
            run: |trial| enforces(trial, STATEMENT, &[&BALANCE, &RANGE]),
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
    let note = |amount, owner, blinding| poseidon(&[poseidon(&[amount, owner]), blinding]);
    let secret = example.private("secret", large(1));
    let amount = example.private("amount", 9);
    let paid = example.private("paid", 7);
    let kept = example.private("kept", amount - paid);
    let recipient = example.private("recipient", large(2));
    let blindings: [Element; 3] = example.private_array("blindings", [3, 4, 5].map(large));

    let owner = poseidon(&[secret]);
    let spent = note(amount, owner, blindings[0]);
    declare_path(example, spent, &OWNED);
    example.result("nullifier", poseidon(&[secret, spent]), &NULLIFIER);

    example.result("payment", note(paid, recipient, blindings[1]), &NOTES);
    example.result("change", note(kept, owner, blindings[2]), &NOTES);

    example.require(&BALANCE, paid + kept == amount);
    example.require(&RANGE, paid.fits(32) && kept.fits(32));
}

const MAIN: Code = Code {
    circom: ("token/circom/circuit.circom", "template Transfer("),
    rust: ("token/rust/src/main.rs", "fn transfer("),
};

const NOTE: Code = Code {
    circom: ("token/circom/circuit.circom", "template Note("),
    rust: ("token/rust/src/main.rs", "fn note("),
};

const OWNED: Rule = Rule {
    formula: "Note(amount, Poseidon(secret), blindings[0]) must be a leaf below `root`.",
    danger: "Otherwise an attacker can invent a note, or spend that of another owner.",
    honest: &[("Ben's secret is 0.", &[("secret", 0)])],
    attacks: &[],
    question: "The sender of a note knows its amount, its owner and its blinding. What does only the owner know?",
    idea: "Compute the owner from `secret`, and then the commitment. Use it as the leaf of the path.",
    code: NOTE,
};

const NULLIFIER: Rule = Rule {
    formula: "`nullifier` must be Poseidon(secret, commitment of the old note).",
    danger: "Otherwise the owner can spend one note many times.",
    honest: &[("Cleo's note has the blinding 0.", &[("blindings[0]", 0)])],
    attacks: &[],
    question: "The contract refuses a nullifier that it has stored. What ties this number to the note?",
    idea: "Hash `secret` with the same commitment that is the leaf, and compare the result with `nullifier`.",
    code: MAIN,
};

const NOTES: Rule = Rule {
    formula: "`payment` must be Note(paid, recipient, blindings[1]), and `change` must be Note(kept, Poseidon(secret), blindings[2]).",
    danger: "Otherwise the new notes can contain other amounts than those that the circuit adds.",
    honest: &[("Ann pays nothing.", &[("paid", 0)])],
    attacks: &[],
    question: "The contract adds `payment` and `change` to its tree. Who checks what is in them?",
    idea: "Compute both commitments with the function for the old note, and compare them with the public inputs.",
    code: MAIN,
};

const BALANCE: Rule = Rule {
    formula: "`paid` + `kept` must be `amount`.",
    danger: "Otherwise a transfer creates or destroys tokens.",
    honest: &[("Ann pays all that she has.", &[("paid", 9)])],
    attacks: &[
        ("Eve pays 7 of 9 tokens, and keeps 9.", &[("kept", 9)]),
        ("Eve pays 7 of 9 tokens, and keeps 1.", &[("kept", 1)]),
    ],
    question: "The contract sees no amount. Who does the accounting?",
    idea: "Require that the sum of the new amounts is equal to the old amount.",
    code: MAIN,
};

const RANGE: Rule = Rule {
    formula: "`paid` and `kept` must be below 2^32.",
    danger: "Otherwise one new note can be negative, and the other one worth more than the old note.",
    honest: &[
        (
            "Dan pays the largest amount.",
            &[("amount", (1 << 32) - 1), ("paid", (1 << 32) - 1)],
        ),
        (
            "Dan keeps the largest amount.",
            &[("amount", (1 << 32) - 1), ("paid", 0)],
        ),
        (
            "Dan pays and keeps the largest amount.",
            &[("amount", (1 << 33) - 2), ("paid", (1 << 32) - 1)],
        ),
    ],
    attacks: &[
        ("Eve pays 15 of 9 tokens, and keeps -6.", &[("paid", 15)]),
        ("Eve pays -6 of 9 tokens, and keeps 15.", &[("paid", -6)]),
        (
            "Eve pays 2^32 tokens.",
            &[("amount", 1 << 32), ("paid", 1 << 32)],
        ),
        (
            "Eve keeps 2^32 tokens.",
            &[("amount", 1 << 32), ("paid", 0)],
        ),
    ],
    question: "The sums are equal in the field. Which of the two new amounts could be r - 6?",
    idea: "Either one. Split each of them into 32 bits.",
    code: SPLIT,
};
