//! One round of SHA-256 (FIPS 180-4, section 6.2.2), with few constraints.

use constraints::Element;

use super::stages::{Check, audit, enforces, inputs};
use super::statement::{Code, Example, Rule, Statement, large};
use super::vote::SPLIT;
use crate::{Failure, Hint, Lesson, Stage, StageResult, Stop, Trial};

pub(super) const LESSON: Lesson = Lesson {
    name: "budget",
    title: "Zero knowledge: circuit optimisation",
    page: "zk-budget.md",
    series: "budget",
    stages: &[
        Stage {
            name: "inputs",
            title: "public and private inputs",
            run: |trial| inputs(trial, STATEMENT),
        },
        Stage {
            name: "words",
            title: "each word has 32 bits",
            run: |trial| enforces(trial, STATEMENT, &[&WORDS]),
        },
        Stage {
            name: "round",
            title: "the results are those of SHA-256",
            run: |trial| enforces(trial, STATEMENT, &[&NEW_E, &NEW_A]),
        },
        Stage {
            name: "budget",
            title: "at most 750 constraints",
            run: |trial| fits(trial, &SUMS),
        },
        Stage {
            name: "tight",
            title: "at most 590 constraints",
            run: |trial| fits(trial, &FUNCTIONS),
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
    let state: [_; 8] = example.private_array("state", std::array::from_fn(word));
    let input = example.private("word", word(8));
    example.require(
        &WORDS,
        state.iter().chain([&input]).all(|word| word.fits(32)),
    );

    let [a, b, c, d, e, f, g, h] = state.map(|word| word.low() as u32);
    let sigma =
        |x: u32, [i, j, k]: [u32; 3]| x.rotate_right(i) ^ x.rotate_right(j) ^ x.rotate_right(k);
    let sum = |words: &[u32]| words.iter().map(|&word| i128::from(word)).sum::<i128>();
    let choose = (e & f) ^ (!e & g);
    let majority = (a & b) ^ (a & c) ^ (b & c);
    // The standard calls this sum T1.
    let shared = sum(&[h, sigma(e, [6, 11, 25]), choose, input.low() as u32]);
    let new_e = shared + sum(&[d]);
    let new_a = shared + sum(&[sigma(a, [2, 13, 22]), majority]);

    example.result("new_e", Element::from(new_e % (1 << 32)), &NEW_E);
    example.result("new_a", Element::from(new_a % (1 << 32)), &NEW_A);
}

fn word(seed: usize) -> i128 {
    i128::from(large(seed).low() as u32)
}

/// A largest number of constraints, and the help to reach it.
struct Budget {
    limit: usize,
    question: &'static str,
    idea: &'static str,
    code: Code,
}

fn fits(trial: &Trial, budget: &Budget) -> StageResult {
    let circuit = Check::start(trial, STATEMENT)?.circuit;
    let count = circuit.system.products();
    let got = format!("{count} constraints");
    if count <= budget.limit {
        return Ok(Some(got));
    }

    Err(Stop::from(Failure {
        timeline: Vec::new(),
        commands: Vec::new(),
        expected: format!("at most {} constraints with a product", budget.limit),
        got,
        why: "the prover's work grows with the number of constraints.".to_owned(),
        hint: Hint {
            question: budget.question,
            idea: budget.idea,
            solution: circuit.solution(budget.code),
        },
    }))
}

const MAIN: Code = Code {
    circom: ("budget/circom/circuit.circom", "template Round("),
    rust: ("budget/rust/src/main.rs", "fn round("),
};

const LOW: Code = Code {
    circom: ("budget/circom/circuit.circom", "template LowWord("),
    rust: ("budget/rust/src/main.rs", "fn low_word("),
};

const CHOOSE: Code = Code {
    circom: ("budget/circom/circuit.circom", "template Choose("),
    rust: ("budget/rust/src/main.rs", "fn choose("),
};

const SUMS: Budget = Budget {
    limit: 750,
    question: "Adding is free, but each bit of a sum costs a constraint. How many sums do you split into bits?",
    idea: "Split each input only once. Add all words of a result as numbers of the field, and split only this sum, into 35 bits.",
    code: LOW,
};

const FUNCTIONS: Budget = Budget {
    limit: 590,
    question: "Ch selects one of two bits. How many products did a selection cost in the Merkle path? And is the majority of three bits a selection too?",
    idea: "Ch(e, f, g) is `g + e * (f - g)`. If a and b differ, the majority is c, and otherwise a. So it is Ch(a xor b, c, a).",
    code: CHOOSE,
};

const WORDS: Rule = Rule {
    formula: "each element of `state`, and `word`, must be below 2^32.",
    danger: "Otherwise a sum can wrap around the prime, and the circuit computes another function.",
    honest: &[(
        "All words are 0.",
        &[
            ("state[0]", 0),
            ("state[1]", 0),
            ("state[2]", 0),
            ("state[3]", 0),
            ("state[4]", 0),
            ("state[5]", 0),
            ("state[6]", 0),
            ("state[7]", 0),
            ("word", 0),
        ],
    )],
    attacks: &[
        ("Eve uses 2^32 as the word a.", &[("state[0]", 1 << 32)]),
        ("Eve uses 2^32 as the word b.", &[("state[1]", 1 << 32)]),
        ("Eve uses 2^32 as the word c.", &[("state[2]", 1 << 32)]),
        ("Eve uses 2^32 as the word d.", &[("state[3]", 1 << 32)]),
        ("Eve uses 2^32 as the word e.", &[("state[4]", 1 << 32)]),
        ("Eve uses 2^32 as the word f.", &[("state[5]", 1 << 32)]),
        ("Eve uses 2^32 as the word g.", &[("state[6]", 1 << 32)]),
        ("Eve uses 2^32 as the word h.", &[("state[7]", 1 << 32)]),
        ("Eve uses 2^32 as `word`.", &[("word", 1 << 32)]),
        ("Eve uses -1 as `word`.", &[("word", -1)]),
    ],
    question: "Which words does your circuit split into bits, and which does it only add?",
    idea: "Split all nine words into 32 bits, even if you do not need the bits.",
    code: SPLIT,
};

const NEW_E: Rule = Rule {
    formula: "`new_e` must be d + h + S1(e) + Ch(e, f, g) + word, modulo 2^32.",
    danger: "Otherwise the prover can claim any hash.",
    honest: &[(
        "All words are 2^32 - 1, so the sums are as large as possible.",
        &[
            ("state[0]", MAX),
            ("state[1]", MAX),
            ("state[2]", MAX),
            ("state[3]", MAX),
            ("state[4]", MAX),
            ("state[5]", MAX),
            ("state[6]", MAX),
            ("state[7]", MAX),
            ("word", MAX),
        ],
    )],
    attacks: &[],
    question: "How large can the sum be, and which of its bits do you keep?",
    idea: "A rotation to the right by n takes bit (i + n) % 32 as bit i. The xor of two bits is `x + y - 2 * x * y`. Split the sum into bits, and add up the lowest 32 again.",
    code: MAIN,
};

const NEW_A: Rule = Rule {
    formula: "`new_a` must be h + S1(e) + Ch(e, f, g) + word + S0(a) + Maj(a, b, c), modulo 2^32.",
    danger: "Otherwise the prover can claim any hash.",
    honest: &[
        (
            "Only the lowest bit of a and the highest bit of e are set.",
            &[("state[0]", 1), ("state[4]", 1 << 31)],
        ),
        (
            "The words a and c differ in each bit, and so do f and g.",
            &[
                ("state[0]", 0),
                ("state[2]", MAX),
                ("state[5]", MAX),
                ("state[6]", 0),
            ],
        ),
    ],
    attacks: &[],
    question: "Which words does this sum share with `new_e`, and which word must it not contain?",
    idea: "Maj is 1 where at least two of the three bits are 1. S0 rotates by 2, 13 and 22.",
    code: MAIN,
};

/// The largest word.
const MAX: i128 = (1 << 32) - 1;
