//! An encrypted ballot. The group of the encryption consists of the powers of 5 in the field.

use constraints::Element;

use super::membership::{BITS, NULLIFIER, PATH, declare_member};
use super::stages::{audit, enforces, inputs};
use super::statement::{Code, Example, Rule, Statement, large};
use crate::{Lesson, Stage};

pub(super) const LESSON: Lesson = Lesson {
    name: "vote",
    title: "Zero knowledge: private voting",
    page: "zk-vote.md",
    series: "vote",
    stages: &[
        Stage {
            name: "inputs",
            title: "public and private inputs",
            run: |trial| inputs(trial, STATEMENT),
        },
        Stage {
            name: "voter",
            title: "each member has one ballot",
            run: |trial| enforces(trial, STATEMENT, &[&PATH, &BITS, &NULLIFIER]),
        },
        Stage {
            name: "choice",
            title: "a ballot contains 0 or 1",
            run: |trial| enforces(trial, STATEMENT, &[&CHOICE]),
        },
        Stage {
            name: "range",
            title: "the random number has 32 bits",
            run: |trial| enforces(trial, STATEMENT, &[&RANGE]),
        },
        Stage {
            name: "encryption",
            title: "the ciphertext contains the vote",
            run: |trial| enforces(trial, STATEMENT, &[&ENCRYPTION]),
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
    let key = example.public("key", large(4));
    let vote = example.private("vote", 1);
    let randomness = example.private("randomness", 2_718_281_828);
    example.require(&CHOICE, vote.fits(1));
    example.require(&RANGE, randomness.fits(32));

    // ElGamal encryption of 5^vote, which is 1 + 4 * vote for the votes 0 and 1.
    let exponent = randomness.low() % (1 << 32);
    let message = Element::ONE + vote * Element::from(4);
    example.result("ephemeral", Element::from(5).power(exponent), &ENCRYPTION);
    example.result("masked", key.power(exponent) * message, &ENCRYPTION);
}

const MAIN: Code = Code {
    circom: ("vote/circom/circuit.circom", "template Ballot("),
    rust: ("vote/rust/src/main.rs", "fn ballot("),
};

const POWER: Code = Code {
    circom: ("vote/circom/circuit.circom", "template Power("),
    rust: ("vote/rust/src/main.rs", "fn power("),
};

pub(super) const SPLIT: Code = Code {
    circom: ("vote/circom/bits.circom", "template Bits("),
    rust: ("vote/rust/src/bits.rs", "fn to_bits("),
};

const CHOICE: Rule = Rule {
    formula: "`vote` must be 0 or 1.",
    danger: "Otherwise one ballot can contain many votes, or cancel the vote of another member.",
    honest: &[("Ben votes no.", &[("vote", 0)])],
    attacks: &[
        (
            "Eve's vote is 6, so that 1 + 4 * vote is 25. This counts as two votes.",
            &[("vote", 6)],
        ),
        ("Eve's vote is -1.", &[("vote", -1)]),
    ],
    question: "The trustees decrypt only the total. Who checks what a single ballot contains?",
    idea: "Require that `vote * (vote - 1)` is 0.",
    code: MAIN,
};

const RANGE: Rule = Rule {
    formula: "`randomness` must be below 2^32.",
    danger: "Otherwise the bits that the encryption uses are not those of this number.",
    honest: &[
        ("The random number is 0.", &[("randomness", 0)]),
        (
            "The random number is 2^32 - 1.",
            &[("randomness", (1 << 32) - 1)],
        ),
    ],
    attacks: &[
        ("Eve's random number is 2^32.", &[("randomness", 1 << 32)]),
        ("Eve's random number is -1.", &[("randomness", -1)]),
    ],
    question: "The circuit has no operator `<`. Which numbers are a sum of some of 1, 2, 4, ..., 2^31?",
    idea: "Let the prover compute 32 bits. Require that each is 0 or 1, and that their weighted sum is the number.",
    code: SPLIT,
};

const ENCRYPTION: Rule = Rule {
    formula: "`ephemeral` must be 5^randomness, and `masked` must be key^randomness * 5^vote.",
    danger: "Otherwise the ciphertext can contain any number of votes.",
    honest: &[
        (
            "Cleo votes no, with another key and the random number 1.",
            &[("vote", 0), ("key", 125), ("randomness", 1)],
        ),
        ("Dan's random number is 2^31.", &[("randomness", 1 << 31)]),
    ],
    attacks: &[],
    question: "You know base^n. How do you get base^(2n) and base^(2n + 1)?",
    idea: "Begin with 1 and the highest bit. For each bit, square the result, and multiply it by `1 + bit * (base - 1)`. 5^vote is `1 + 4 * vote`.",
    code: POWER,
};
